"""The models of the settings, and the values that are derived from them."""
