#!/bin/sh
# Usage: debian-root.sh DIR
#
# Downloads a minimal Debian 12 system into DIR, unless DIR exists. An interrupted download leaves no DIR.
set -eu
dir=$1
[ ! -d "$dir" ] || exit 0

rm -rf --one-file-system "$dir.new"
mmdebstrap --quiet --variant=apt --include=systemd-sysv,sudo,curl bookworm "$dir.new"
mv "$dir.new" "$dir"
