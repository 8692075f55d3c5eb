"""The variables and secrets of a stack file, as `ops config` lists and edits them."""
