#!/bin/sh
# Installs PySyncObj from PyPI into ./lib: fetch.sh VERSION
set -eu
case $1 in
  0.3.1[1-7]) ;;
  *) echo "the adapter supports PySyncObj 0.3.11 to 0.3.17, not $1: it reads private attributes" >&2; exit 1 ;;
esac
python3 -m pip --version >/dev/null || { echo "Python 3 with pip is needed to install PySyncObj" >&2; exit 1; }
rm -rf new
python3 -m pip install --quiet --disable-pip-version-check --no-deps --target new "pysyncobj==$1"
mv new lib
