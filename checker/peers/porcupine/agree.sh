#!/bin/sh
# Compares this checker with Porcupine on random histories of 10 to 200
# operations, for every model. Prints the first disagreement and stops. Needs
# cargo and Go.
#
# Usage: agree.sh [HISTORIES [SEED [SECONDS [MODEL...]]]]
#
# HISTORIES of each model (1000), from SEED on (1). Where Porcupine has not
# decided within SECONDS (0.2) the history is counted as undecided.
set -eu

histories=${1:-1000}
seed=${2:-1}
seconds=${3:-0.2}
[ $# -le 3 ] && set -- - - - cas-register multi-register kv-append mutex set counter queue log
shift 3
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

(cd "$here" && go build -o "$work/porcupine" .)
cargo build --quiet --release --manifest-path "$here/../../Cargo.toml" --example peers
target=${CARGO_TARGET_DIR:-"$here/../../../target"}

mkfifo "$work/histories"
for model in "$@"; do
    # A pipe would hide the first command's exit status.
    "$target/release/examples/peers" agree "$model" "$histories" "$seed" > "$work/histories" &
    ours=$!
    "$work/porcupine" agree "$seconds" < "$work/histories"
    wait "$ours"
done
