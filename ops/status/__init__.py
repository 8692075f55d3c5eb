"""`ops status`: one snapshot of production, the checks that read it, and the screen."""
