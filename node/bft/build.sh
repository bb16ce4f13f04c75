#!/bin/sh
# Usage: build.sh CACHE_DIR
#
# One binary serves all systems of this crate, so it is built next to their cache directories.
set -eu
mkdir -p "$1"
shared=$(dirname "$1")/bft-reference-nodes
sh "$(dirname "$0")/build-crate.sh" whitewater-bft 0 "$shared" --locked
if ! cmp -s "$shared/node" "$1/node"; then
  cp "$shared/node" "$1/node.$$"
  mv "$1/node.$$" "$1/node"
fi
