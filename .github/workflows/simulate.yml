# Sweeps of the store. A pull request or a push gets the regression plans and fixed seeds, so one
# commit has one verdict. Each night, eight jobs share fresh seeds. The page of the run shows what
# failed, grouped, with the command that runs it again.
name: simulate
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions: {}

concurrency:
  group: simulate-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      # `cargo sim-fast` builds the simulator, and prints the plan of a seed.
      - run: cargo sim-fast plan 1 > /dev/null
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: simulator
          path: target/sim/sim-fast/starling-sim
          retention-days: 3

  sweep:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(github.event_name == 'schedule' && '[1,2,3,4,5,6,7,8]' || '[1]') }}
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: simulator
      - name: Sweep
        env:
          PART: ${{ matrix.part }}
        run: |
          seeds=(--seeds 1..201)
          if [ "$GITHUB_EVENT_NAME" = schedule ]; then
            seeds=(--base "$((GITHUB_RUN_NUMBER * 1000000))" --count 1000000
              --shard "$PART/8" --time-budget 60m)
          fi
          chmod +x starling-sim
          ./starling-sim sweep --corpus "${seeds[@]}" --keep-going --minimize --floors \
            --junit junit.xml --summary "$GITHUB_STEP_SUMMARY"
      - name: Each protocol alone, and small clusters
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        env:
          PART: ${{ matrix.part }}
        run: |
          ./starling-sim sweep --count 100000 \
            --search gossip,handoff,anti-entropy,ring,replicas,small,disaster \
            --base "$((GITHUB_RUN_NUMBER * 1000000 + PART * 100000))" --time-budget 10m \
            --keep-going --minimize --summary "$GITHUB_STEP_SUMMARY"
      - name: Under steady load
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        env:
          PART: ${{ matrix.part }}
        run: |
          ./starling-sim sweep --search backlog,sickness --count 100000 \
            --base "$((GITHUB_RUN_NUMBER * 1000000 + PART * 100000))" --time-budget 5m \
            --keep-going --summary "$GITHUB_STEP_SUMMARY"
      - name: A page for each failure that was minimized
        if: ${{ failure() }}
        run: |
          for plan in target/sim-failures/*.min.json; do
            ./starling-sim report "$plan" || echo "$plan fails, as expected"
          done
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ !cancelled() }}
        with:
          name: results-${{ matrix.part }}
          path: |
            junit.xml
            target/sim-failures

  # The last release's node beside today's. Building both takes longer than `cargo verify` may.
  mixed:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - if: github.event_name != 'schedule'
        run: cargo sim mixed sweep --seeds 1..61 --keep-going
      - if: github.event_name == 'schedule'
        run: cargo sim mixed sweep --base "$((GITHUB_RUN_NUMBER * 1000000))" --count 1000 --keep-going

  # The portable paths of the runtime, and the simulator on another processor.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - run: cargo test --workspace --lib --test conformance
      - run: cargo sim sweep --corpus --seeds 1..201 --digests | tee macos.txt
        shell: bash
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: macos-digests
          path: macos.txt
          retention-days: 3

  # A seed of the store has the same run on Linux x86-64 and on macOS with ARM.
  same-digests:
    needs: [build, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          pattern: "{simulator,macos-digests}"
          merge-multiple: true
      - name: Compare
        run: |
          chmod +x starling-sim
          ./starling-sim sweep --seeds 1..201 --digests > linux.txt
          for host in linux macos; do
            grep -E '^[0-9]+ [0-9a-f]{32}$' "$host.txt" > "$host.digests"
          done
          test "$(wc -l < linux.digests)" = 200
          diff linux.digests macos.digests
