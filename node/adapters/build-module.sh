#!/bin/sh
# Builds the Go module in DIRECTORY into a binary there, named like the directory: build-module.sh DIRECTORY
# Does nothing if the binary is up to date. Concurrent builds are safe.
set -eu
cd "${1:?usage: build-module.sh DIRECTORY}"
name=${PWD##*/}
if [ -x "$name" ] && [ -z "$(find -L . \( -name '*.go' -o -name go.mod -o -name go.sum \) -newer "$name")" ]; then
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
