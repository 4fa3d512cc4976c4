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
    container: rust:1.95-trixie # zizmor: ignore[unpinned-images]
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          .ci/run

  # Both worlds compile with the `rust-version` of Cargo.toml.
  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - run: cargo check --locked --workspace --all-targets
      - run: RUSTFLAGS="--cfg madsim" cargo check --locked --workspace --all-targets --target-dir target/sim
