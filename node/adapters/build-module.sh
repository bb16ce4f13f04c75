#!/bin/sh
# Builds the Go module in DIRECTORY into a binary there, named like the directory: build-module.sh DIRECTORY
# Does nothing if the binary is up to date. Concurrent builds are safe.
set -eu
cd "${1:?usage: build-module.sh DIRECTORY}"
name=${PWD##*/}
# Times would miss a deleted file, and one that was restored with its old time.
sources=$(find -L . -name '.?*' -prune -o -type f ! -path "./$name" -exec cksum {} + | LC_ALL=C sort)
if [ -x "$name" ] && [ "$(cat .build.sources 2>/dev/null)" = "$sources" ]; then
  exit 0
fi
command -v go >/dev/null || {
  echo "Go is needed to build the $name: https://go.dev/doc/install" >&2
  exit 1
}
scratch=$(mktemp -d .build.XXXXXX)
trap 'rm -rf "$scratch"' EXIT
# The build is reproducible for a given Go version, so that lockstep runs replay on other machines.
CGO_ENABLED=0 GOAMD64=v1 GOFLAGS=-mod=readonly GOWORK=off go build -trimpath -buildvcs=false -o "$scratch/$name" .
mv -f "$scratch/$name" "$name"
printf '%s\n' "$sources" >"$scratch/sources"
mv -f "$scratch/sources" .build.sources
