#!/bin/sh
# Restores a node's database as a new cluster of one, then runs COMMAND: restore.sh ETCDUTL DATA_DIR NAME URL COMMAND...
# It can be repeated after a power loss at any point.
set -eu
etcdutl=$1 data=$2 name=$3 url=$4
shift 4
if [ -d "$data/member" ]; then
  rm -rf "$data/new" "$data/old"
  "$etcdutl" snapshot restore "$data/member/snap/db" --skip-hash-check --data-dir="$data/new" --name="$name" \
    --initial-cluster="$name=$url" --initial-advertise-peer-urls="$url"
  sync -f "$data"
  mv "$data/member" "$data/old"
fi
mv "$data/new/member" "$data/member"
sync -f "$data"
rm -rf "$data/new" "$data/old"
exec "$@"
