#!/bin/sh
# build.sh VERSION CACHE_DIR
set -eu
case $1 in
  0.7.*) features= ;;
  0.6.*) features=v0_6 ;;
  *) echo "the raft-rs adapter supports versions 0.6.x and 0.7.x, not $1" >&2; exit 1 ;;
esac
# protobuf-build falls back to its bundled protoc, but fails if PROTOC names one that is not 3.x.
unset PROTOC
exec sh "$(dirname "$0")/build-crate.sh" raft "$1" "$2" --features "$features"
