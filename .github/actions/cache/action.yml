name: cache
description: >
  Keeps a job's downloaded and compiled dependencies. Our own crates are left out: a checkout gives
  their files new times, so cargo compiles them again in any case.
runs:
  using: composite
  steps:
    - id: rust
      shell: bash
      run: |
        echo "home=${CARGO_HOME:-$HOME/.cargo}" >> "$GITHUB_OUTPUT"
        echo "version=$(rustc -vV | cksum | cut -d ' ' -f 1)" >> "$GITHUB_OUTPUT"
    - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
      with:
        key: >-
          ${{ github.job }}-${{ steps.rust.outputs.version }}-${{
          hashFiles('Cargo.*', 'sim/**/Cargo.*', 'node/**/Cargo.toml', '.cargo/config.toml') }}
        path: |
          ${{ steps.rust.outputs.home }}/registry/index
          ${{ steps.rust.outputs.home }}/registry/cache
          target/*/build/*
          target/*/*/build/*
          !target/*/build/starling*
          !target/*/*/build/starling*
