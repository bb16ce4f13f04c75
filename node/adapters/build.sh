#!/bin/sh
# Builds one version of a Go package into the working directory: build.sh PROGRAM PACKAGE VERSION
set -eu
command -v go >/dev/null || { echo "Go is needed to build $1: https://go.dev/doc/install" >&2; exit 1; }
mkdir -p source
cd source
[ -f go.mod ] || go mod init whitewater-build
go get "$2@v$3"
# The binary depends on the Go version, but not on the user or the C library, so seeds carry over to other machines.
case ${GOFLAGS:-} in *-race*) ;; *) export CGO_ENABLED="${CGO_ENABLED:-0}" ;; esac
go build -v -trimpath -buildvcs=false -o ../"$1.new" "$2"
mv ../"$1.new" ../"$1"
