#!/bin/sh
# Usage: build.sh ROOT PACKAGE OUT WHITEWATER
# Checks Go's version, and runs ./builder.
set -eu
cd "$(dirname "$0")"
# The user's settings are for their own module.
export GO111MODULE=on GOWORK=off GOFLAGS= GOOS= GOARCH= CGO_ENABLED=0

if ! (cd / && go list -f '{{context.ReleaseTags}}' runtime) | grep -qw 'go1\.18'; then
  echo "this needs Go 1.18 or later, and found $(go version): see https://go.dev/doc/install" >&2
  exit 1
fi
go build -buildvcs=false -o "$3/builder" ./builder
exec "$3/builder" "$PWD" "$@"
