#!/bin/sh
# build.sh VERSION CACHE_DIR
set -eu
case $1 in
  0.9.*) crate=openraft api=v0_9 ;;
  0.10.0-alpha.37) crate=openraft-next api=v0_10 ;;
  0.10.[0-9] | 0.10.[0-9][0-9]) crate=openraft-next api=v0_10_release ;;
  *) echo "the openraft adapter supports 0.9.x, 0.10.x and 0.10.0-alpha.37, not $1" >&2; exit 1 ;;
esac
exec sh "$(dirname "$0")/build-crate.sh" "$crate" "$1" "$2" --no-default-features --features "$api"
