#!/bin/sh
# Installs whitewater into .whitewater/bin for the CI jobs, which cache that directory until this file changes.
# Also installs the Debian packages that apt-packages.txt lists, one per line, if that file exists.
set -eu

# FILL IN: the Git repository of whitewater, such as your fork, and the commit to build.
repository=""
revision=""

# A release archive saves the build. Its URL can stand here, or in a variable of the CI.
# Pull requests from forks get no variables, so they need it here.
archive=${WHITEWATER_URL:-}

if [ -f apt-packages.txt ]; then
  sudo=sudo
  [ "$(id -u)" -ne 0 ] || sudo=""
  $sudo apt-get update
  sed 's/#.*//' apt-packages.txt | xargs $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y
fi

bin=$PWD/.whitewater/bin
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [ -n "$archive" ]; then
  cd "$work"
  curl -fsSL -O "$archive" -O "$archive.sha256"
  sha256sum --check ./*.sha256
  tar -xzf ./*.tar.gz --strip-components 1
  install -D whitewater "$bin/whitewater"
elif [ ! -x "$bin/whitewater" ]; then
  git clone --quiet --no-checkout "${repository:?set it in $0}" "$work"
  cd "$work"
  git checkout --quiet --detach "${revision:?set it in $0}"

  # The runner's own Rust may be too old.
  if command -v rustup >/dev/null; then
    RUSTUP_TOOLCHAIN=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    export RUSTUP_TOOLCHAIN
    rustup toolchain install --profile minimal --no-self-update "$RUSTUP_TOOLCHAIN"
  fi
  cargo install --locked --path harness --root "$bin/.."
fi
"$bin/whitewater" --version
