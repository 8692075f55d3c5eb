name: honeydue
description: The whole honeyDue production, one stack
# Older ones lack the resource hooks and options of this program, or could replace a server.
requiredPulumiVersion: ">=3.226.0"
runtime:
  name: python
  options:
    virtualenv: .venv
config:
  # A forgotten `provider=` is an error, never a surprise login with the laptop's own credentials.
  # Not docker: its provider asks for a Docker that runs, so only a build starts it.
  pulumi:disable-default-providers:
    value: [cloudflare, command, hcloud, kubernetes, random, tls]
