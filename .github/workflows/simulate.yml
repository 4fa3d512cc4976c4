# Simulated runs on every push, and more of them each night. One job builds the simulator, and eight
# share the seeds. Each run of the workflow has seeds of its own. The page of the run shows what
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
  group: simulate-${{ github.ref }}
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
        part: [1, 2, 3, 4, 5, 6, 7, 8]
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
          BUDGET: ${{ github.event_name == 'schedule' && '60m' || '10m' }}
        run: |
          chmod +x starling-sim
          ./starling-sim sweep --corpus --base "$((GITHUB_RUN_NUMBER * 1000000))" --count 1000000 \
            --shard "$PART/8" --time-budget "$BUDGET" --keep-going --minimize --floors \
            --junit junit.xml --summary "$GITHUB_STEP_SUMMARY"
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
      - run: cargo sim mixed sweep --base "$((GITHUB_RUN_NUMBER * 1000000))" --count 1000 --keep-going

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
      - run: cargo test --workspace --lib --test conformance
      - run: cargo sim sweep --corpus --count 200

  # Unmodified programs as guests: each passes its seeds, and its mistake is found.
  programs:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - run: cargo build --release -p starling-node
      - run: STARLING_SIM="sweep --count 500" cargo programs --workspace
      - run: STARLING_SIM=demo cargo programs --workspace

  # The program and its clients as guests: tests/shipped/README.md.
  shipped:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - run: |
          cargo shipped sweep --base "$((GITHUB_RUN_NUMBER * 1000000))" --count 1000000 \
            --time-budget 10m --keep-going
      # A plan replays only with the programs that ran it.
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ failure() }}
        with:
          name: shipped
          path: |
            target/shipped
            tests/shipped/target/sim-failures

  # Servers as Debian ships them, and CPython's own tests, as guests.
  servers:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95-bookworm # zizmor: ignore[unpinned-images]
      # The tests of CPython and Go on the real kernel get a network namespace of their own.
      options: --cap-add SYS_ADMIN
    timeout-minutes: 90
    permissions:
      contents: read
    env:
      RUSTFLAGS: --cfg madsim
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - run: |
          sed -i 's/bookworm-updates/& bookworm-backports/' /etc/apt/sources.list.d/debian.sources
          apt-get update
          apt-get install -y --no-install-recommends etcd-server valkey-server nginx postgresql \
            python3-psycopg2 libpython3.11-testsuite golang-go iproute2 haproxy openssl \
            mariadb-server python3-pymysql rabbitmq-server python3-pika
      - run: cargo test --profile sim -p starling-guest --test servers --test cpython --test golang -- --nocapture
      - run: cargo test --profile sim -p starling-test --test examples -- --test-threads 1

  bugs:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95-bookworm # zizmor: ignore[unpinned-images]
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends etcd-server nats-server redis-server \
            postgresql zookeeper libslf4j-java python3-kazoo python3-psycopg2 python3-pip
      - uses: mamba-org/setup-micromamba@v2 # zizmor: ignore[unpinned-uses]
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: sim/test/bugs/run.py
      - run: |
          rustup component add clippy
          cargo clippy --locked --all-features --manifest-path sim/test/bugs/crates/buggy/Cargo.toml -- -D warnings
