# What takes too long for a pull request, and the sweeps of guests. A guest's schedule depends on its
# executable, so even fixed seeds are new ones after each build or update of a package.
name: nightly
on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions: {}

jobs:
  verify-all:
    runs-on: ubuntu-24.04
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
          PROPTEST_RNG_SEED=$GITHUB_RUN_NUMBER .ci/run --all --keep-going

  # All packages of starling-test, and the action as a workflow uses it.
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./sim/action # zizmor: ignore[self-repository]
        with:
          run: explore --faults kill -- sed -i s/Starling/starling/ README.md
          working-directory: sim/test/packaging
      - run: |
          sudo apt-get update
          sudo apt-get install -y gdb mmdebstrap umoci skopeo uidmap debian-archive-keyring
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          sim/test/packaging/build
          sim/test/packaging/check target/packages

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
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - run: STARLING_SIM="sweep --count 500" cargo programs --workspace
      - run: STARLING_SIM=demo cargo programs --workspace --exclude likes

  # The program and its clients as guests: tests/shipped/README.md.
  shipped:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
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
      image: rust:1.100-bookworm # zizmor: ignore[unpinned-images]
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
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - run: |
          sed -i 's/bookworm-updates/& bookworm-backports/' /etc/apt/sources.list.d/debian.sources
          apt-get update
          apt-get install -y --no-install-recommends etcd-server valkey-server nginx postgresql \
            python3-psycopg2 libpython3.11-testsuite golang-go iproute2 haproxy openssl \
            mariadb-server python3-pymysql rabbitmq-server python3-pika mmdebstrap umoci musl-tools \
            redis-server python3-django gunicorn python3-pytest python3-venv
      - uses: actions/setup-dotnet@v4 # zizmor: ignore[unpinned-uses]
        with:
          dotnet-version: 10.0.x
      - run: cargo test --profile sim -p starling-guest --test servers --test cpython --test golang -- --nocapture
      - run: cargo test --profile sim -p starling-test --test examples -- --test-threads 1

  # Runs under qemu-user have their native digests.
  emulated:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm # zizmor: ignore[unpinned-images]
      # mmdebstrap makes the images.
      options: --cap-add SYS_ADMIN
    timeout-minutes: 60
    permissions:
      contents: read
    env:
      RUSTFLAGS: --cfg madsim
      QEMU_USER: /opt/qemu/usr/bin/qemu-x86_64
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      # This QEMU is linked statically, so it runs on the older Debian too.
      - run: |
          sed -i 's/bookworm-updates/& trixie-backports/' /etc/apt/sources.list.d/debian.sources
          apt-get update
          apt-get install -y --no-install-recommends python3 golang-go nodejs default-jdk-headless \
            mmdebstrap umoci musl-tools
          apt-get download qemu-user/trixie-backports
          dpkg -x qemu-user_*.deb /opt/qemu
      - run: cargo test --profile sim -p starling-test --test emulated -- --test-threads 1 --nocapture

  bugs:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm # zizmor: ignore[unpinned-images]
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/cache # zizmor: ignore[self-repository]
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends etcd-server nats-server redis-server \
            postgresql zookeeper libslf4j-java python3-kazoo python3-psycopg2 python3-pip \
            python3-venv nodejs npm
      - uses: mamba-org/setup-micromamba@v2 # zizmor: ignore[unpinned-uses]
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: sim/test/bugs/run.py
      - run: |
          rustup component add clippy
          cargo clippy --locked --all-features --manifest-path sim/test/bugs/crates/buggy/Cargo.toml -- -D warnings
