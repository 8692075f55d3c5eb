# Runs .ci/run on each pull request and each push to main. The code may be unreviewed, so the job
# gets no secrets. It shares no runner and no concurrency group with a deploy, which never waits.
name: check
on:
  pull_request:
  push:
    branches: [main]
    paths-ignore: ["Pulumi.*.yaml"] # Every deploy ends with such a push.

jobs:
  test:
    runs-on: ubuntu-latest
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          fetch-depth: 0 # A test upgrades from the previous version.
      - run: .ci/run
