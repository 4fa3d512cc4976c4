# The tests and lints, as on a developer's machine. A release waits for them too.
name: verify
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions: {}

jobs:
  verify:
    runs-on: ubuntu-24.04
    # Debian has Chromium as a package. Ubuntu has it only as a snap.
    container: rust:1.100-trixie # zizmor: ignore[unpinned-images]
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - uses: actions/setup-node@v6 # zizmor: ignore[unpinned-uses]
        with:
          node-version: 26
          package-manager-cache: false
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          .ci/run
