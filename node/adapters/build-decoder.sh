#!/bin/sh
# Builds the Go module in DIRECTORY into DIRECTORY/decoder: build-decoder.sh DIRECTORY
# Does nothing if the binary is up to date. Concurrent builds are safe.
set -eu
cd "${1:?usage: build-decoder.sh DIRECTORY}"
if [ -x decoder ] && [ -z "$(find -L . \( -name '*.go' -o -name go.mod -o -name go.sum \) -newer decoder)" ]; then
  exit 0
fi
command -v go >/dev/null || {
  echo "Go is needed to build the decoder: https://go.dev/doc/install (--no-trace runs without it)" >&2
  exit 1
}
scratch=$(mktemp -d .build.XXXXXX)
trap 'rm -rf "$scratch"' EXIT
GOWORK=off go build -buildvcs=false -o "$scratch/decoder" .
mv -f "$scratch/decoder" decoder
