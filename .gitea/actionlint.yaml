self-hosted-runner:
  labels: [honeydue-production] # docs/advanced/ci.md
