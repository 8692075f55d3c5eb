"""`make picture`: regenerates the screens that the pages show."""
