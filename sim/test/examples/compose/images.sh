#!/bin/sh
# Makes the images of compose.yaml from Debian's packages, as the OCI layout target/images.
# It needs mmdebstrap, umoci and musl-tools, and no registry.
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p target
[ -d target/images ] || umoci init --layout target/images

# Makes the image $1 of the Debian packages $2, if any, and of the folder $work/$1. The other
# arguments are its settings.
image() {
  name=target/images:$1
  umoci new --image "$name"
  if [ -n "$2" ]; then
    mmdebstrap --quiet --variant=essential --include="$2" bookworm - > "$work/layer.tar"
    umoci raw add-layer --image "$name" "$work/layer.tar"
  fi
  tar --create --owner 0 --group 0 --file "$work/layer.tar" --directory "$work/$1" .
  umoci raw add-layer --image "$name" "$work/layer.tar"
  shift 2
  umoci config --image "$name" "$@"
}

install -D -t "$work/likes/lib" /lib/ld-musl-x86_64.so.1
musl-gcc -O2 -g -o target/likes likes.c
install -t "$work/likes" target/likes
image likes '' --config.cmd /likes --config.user 10001 --config.exposedports 8080/tcp

install -d "$work/nginx/var/log/nginx"
ln -s /dev/stdout "$work/nginx/var/log/nginx/access.log"
ln -s /dev/stderr "$work/nginx/var/log/nginx/error.log"
image nginx nginx --config.cmd nginx --config.cmd=-g --config.cmd 'daemon off;' \
  --config.stopsignal SIGQUIT

install -D -t "$work/postgres" entrypoint.sh
image postgres postgresql-15,gosu --config.entrypoint /entrypoint.sh \
  --config.cmd postgres --config.cmd=-i --config.stopsignal SIGINT \
  --config.env PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin \
  --config.env PGDATA=/var/lib/postgresql/data --config.exposedports 5432/tcp
