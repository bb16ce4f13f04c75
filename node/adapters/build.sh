#!/bin/sh
# Builds one version of a Go package into the working directory: build.sh PROGRAM PACKAGE VERSION
set -eu
command -v go >/dev/null || { echo "Go is needed to build $1: https://go.dev/doc/install" >&2; exit 1; }
mkdir -p source
cd source
[ -f go.mod ] || go mod init whitewater-build
go get "$2@v$3"
build() { CGO_ENABLED=$1 go build -v -trimpath -buildvcs=false -o ../"$2.new" "$3"; }
# Without cgo, the binary depends on the Go version, but not on the user or the C library, so seeds carry over to other
# machines. The race detector needs cgo, and so do some releases, such as NATS 2.12.1 with its assertions.
if [ -n "${CGO_ENABLED:-}" ]; then
  build "$CGO_ENABLED" "$1" "$2"
else
  build 0 "$1" "$2" || { echo "building with cgo instead" >&2 && build 1 "$1" "$2"; }
fi
mv ../"$1.new" ../"$1"
