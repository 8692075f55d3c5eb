# Keep this name, because the settings and the state use it.
name: honeydue
description: The whole production, one stack
# Older versions lack resource hooks and options that this program uses, or could replace a server.
requiredPulumiVersion: ">=3.226.0"
runtime:
  name: python
  options:
    toolchain: uv
    virtualenv: .venv
config:
  # Make a missing `provider=` an error, so that ambient credentials are never used by accident.
  # Docker is exempt: its provider needs a running daemon, so it is started only for a build.
  pulumi:disable-default-providers:
    value: [cloudflare, command, hcloud, kubernetes, random, tls]
