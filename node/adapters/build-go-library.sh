#!/bin/sh
# Builds the adapter in this directory as CACHE/node, against one version of a Go module.
# Usage: build.sh CACHE MODULE VERSION SERIES...
# SERIES are the supported minor versions, such as 3.6. The one in use is a build tag, such as v3.6.
set -eu
cache=$1 module=$2 version=${3#v}
shift 3
series=
for supported; do
  case $version in "$supported".*) series=$supported ;; esac
done
[ -n "$series" ] || { echo "$module $version is not supported; supported versions:$(printf ' %s.x' "$@")" >&2; exit 1; }

mkdir -p "$cache"
cache=$(cd "$cache" && pwd)
cd "$(dirname "$0")"
exec 9>"$cache/build.lock"
flock 9
sources=$(cat build.sh go.mod go.sum ./*.go whitewater/*.go | sha256sum)
if [ -x "$cache/node" ] && [ "$(cat "$cache/sources" 2>/dev/null)" = "$sources" ]; then exit 0; fi

command -v go >/dev/null || { echo "Go is needed to build $module: https://go.dev/doc/install" >&2; exit 1; }
rm -f "$cache/sources"
cat go.sum >"$cache/go.sum"
if grep -q "$module v$version\$" go.mod; then
  cat go.mod
else
  # Another version brings its own dependencies; the pinned ones may be incompatible with it.
  grep -E '^(module|go) ' go.mod
  echo "require $module v$version"
fi >"$cache/go.mod"
GOWORK=off go build -modfile "$cache/go.mod" -mod=mod -buildvcs=false -tags "v$series" \
  -ldflags "-X main.version=$version" -o "$cache/node.new" .
mv "$cache/node.new" "$cache/node"
echo "$sources" >"$cache/sources"
