"""The settings and their checks. Nothing here declares a resource or asks a server."""
