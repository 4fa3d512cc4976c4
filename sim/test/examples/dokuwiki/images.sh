#!/bin/sh
# Makes the image of compose.yaml from Debian's packages, as the OCI layout target/images.
# It needs mmdebstrap and umoci, and no registry.
set -eu
cd "$(dirname "$0")"
layer=$(mktemp)
trap 'rm -f "$layer"' EXIT
mkdir -p target
[ -d target/images ] || umoci init --layout target/images
mmdebstrap --quiet --variant=essential --include=php-fpm,nginx,dokuwiki bookworm - > "$layer"
umoci new --image target/images:dokuwiki
umoci raw add-layer --image target/images:dokuwiki "$layer"
