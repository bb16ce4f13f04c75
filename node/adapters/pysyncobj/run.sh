#!/bin/sh
# Runs the adapter: run.sh CACHE_DIR LIBRARY_DIR ARGUMENT...
# The library iterates over sets, so lockstep needs a fixed hash seed.
export PYTHONPYCACHEPREFIX="$1/bytecode" PYTHONPATH="$2" PYTHONHASHSEED=0
shift 2
exec python3 -S "${0%/*}/node.py" "$@"
