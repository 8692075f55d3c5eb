"""The settings and their checks. Nothing here uses Pulumi or asks a server."""
