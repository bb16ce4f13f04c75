#!/bin/sh
# Builds the Rust adapter beside this script against one version of its library, as CACHE_DIR/node:
#   build-crate.sh CRATE VERSION CACHE_DIR [CARGO-FLAG…]
# If the sources are unchanged, it needs neither cargo nor the network.
set -eu
crate=$1 version=$2
mkdir -p "$3"
cache=$(cd "$3" && pwd)
shift 3
case $version in *[!0-9A-Za-z.-]*) echo "not a version of $crate: $version" >&2; exit 1 ;; esac
cd "$(dirname "$0")"
sources=$(find -L Cargo.toml Cargo.lock ./*.sh src whitewater-node/Cargo.toml whitewater-node/src \
  -type f -exec cksum {} + | LC_ALL=C sort)

exec 9>"$cache/lock"
flock 9
if [ -x "$cache/node" ] && [ "$(cat "$cache/sources" 2>/dev/null)" = "$sources" ]; then exit 0; fi
command -v cargo >/dev/null || { echo "cargo is needed to build $crate: https://rustup.rs" >&2; exit 1; }

rm -rf "$cache/sources" "$cache/source"
mkdir -p "$cache/source/whitewater-node"
cp -RL Cargo.lock src "$cache/source"
cp -RL whitewater-node/Cargo.toml whitewater-node/src "$cache/source/whitewater-node"
sed "/^$crate = /s/\"=[^\"]*\"/\"=$version\"/" Cargo.toml >"$cache/source/Cargo.toml"
cd "$cache/source"
unset CARGO_BUILD_TARGET
# A compiler daemon such as sccache must not inherit the lock.
LIBRARY_VERSION=$version cargo build --target-dir "$cache/target" "$@" 9>&-
cp "$cache/target/debug/$(sed -n 's/^name = "\(.*\)"/\1/p' Cargo.toml)" "$cache/node.new"
mv "$cache/node.new" "$cache/node"
echo "$sources" >"$cache/sources"
