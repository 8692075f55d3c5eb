name: honeydue-extras
description: Your own resources. No deploy, rollback or rebuild runs this project
runtime:
  name: python
  options:
    toolchain: uv
    virtualenv: ../../.venv
config:
  pulumi:disable-default-providers:
    value: [kubernetes] # It would use your current kubectl context.
