# Runs .ci/run on each pull request. The code is unreviewed, so the job gets no secrets.
name: check
on: pull_request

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
