# Builds a release when a tag such as v0.2.0 is pushed: the programs, their packages, the
# checksums, and the images. It uses no actions of third parties, and ships nothing from a cache.
# It uploads nothing to PyPI or npm.
name: release
on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  verify:
    uses: ./.github/workflows/verify.yml # zizmor: ignore[self-repository]
    permissions:
      contents: read

  build:
    needs: verify
    strategy:
      matrix:
        include:
          - { machine: ubuntu-24.04, name: linux-x86_64 }
          - { machine: ubuntu-24.04-arm, name: linux-aarch64 }
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - name: The tag is the version in Cargo.toml
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Build
        run: |
          rustup component add llvm-tools
          program=$(node/deploy/build --trained)
          mkdir out
          tar --create --gzip --file "out/starling-${{ matrix.name }}.tar.gz" \
            --directory "$(dirname "$program")" starling
          node/deploy/debian/build "$program" out
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: ${{ matrix.name }}
          path: out

  # Guests need glibc on x86-64. A build on an older glibc also runs on the newer ones.
  starling-test:
    needs: verify
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm # zizmor: ignore[unpinned-images]
      # mmdebstrap makes the image.
      options: --cap-add SYS_ADMIN
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - name: Build
        run: |
          # The program's version names the commit.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install -y --no-install-recommends python3-venv npm mmdebstrap umoci skopeo
          sim/test/packaging/build --out out
          target/sim/dist/starling-test schema > out/starling.schema.json
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: starling-test
          path: out

  # On another distribution than the one that built them, and with Docker.
  starling-test-packages:
    needs: starling-test
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: starling-test
          path: out
      - run: sudo apt-get update && sudo apt-get install -y gdb
      - run: sim/test/packaging/check out
      - run: sim/action/check out/starling-test-linux-x86_64.tar.gz
      - name: The Debian package installs
        run: |
          sudo dpkg --install out/*.deb
          cd "$(mktemp -d)"
          starling-test init
          starling-test doctor

  # The store's simulator, with the regression plans.
  starling-sim:
    needs: verify
    strategy:
      matrix:
        include:
          - { machine: ubuntu-24.04, name: linux-x86_64 }
          - { machine: ubuntu-24.04-arm, name: linux-aarch64 }
    runs-on: ${{ matrix.machine }}
    container:
      image: rust:1.100-bookworm # zizmor: ignore[unpinned-images]
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - name: Build
        run: |
          RUSTFLAGS="--cfg madsim" cargo build --locked --profile sim-fast -p starling-sim
          mkdir out
          tar --create --gzip --file "out/starling-sim-${{ matrix.name }}.tar.gz" \
            LICENSE seeds --directory target/sim-fast starling-sim
      - name: The archive works
        run: |
          cd "$(mktemp -d)"
          tar --extract --file "$GITHUB_WORKSPACE"/out/*.tar.gz
          ./starling-sim sweep --corpus --seeds 1..21
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: starling-sim-${{ matrix.name }}
          path: out

  images:
    needs: verify
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - name: Build and push
        env:
          TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker build --file node/deploy/Dockerfile --build-arg TRAINED=yes --tag "$image" .
          docker build --file node/deploy/Dockerfile --build-arg TRAINED=yes \
            --target kubernetes --tag "$image-kubernetes" .
          docker push "$image"
          docker push "$image-kubernetes"

  publish:
    needs: [build, starling-test-packages, starling-sim, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          merge-multiple: true
      - name: Write checksums, and publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- * > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes -- *
