name: Lint and tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # .ci/run looks for the last release
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # root has its own
      - name: Let root and postgres use the checkout
        run: |
          chmod o+x "$HOME"
          sudo git config --system --add safe.directory "$PWD"
      # Only root can create network namespaces.
      - name: make lint and make test-all
        run: sudo env "PATH=$PATH" .ci/run
