#!/bin/sh
# Runs the adapter: run.sh LIBRARY_DIR ARGUMENT...
# The library iterates over sets, so lockstep needs a fixed hash seed.
export PYTHONPATH="$1" PYTHONHASHSEED=0
shift
exec python3 -BS "${0%/*}/node.py" "$@"
