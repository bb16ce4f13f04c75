#!/bin/sh
# Builds etcd with the mistakes of mutate.py: build.sh [VERSION]. Writes `etcd` to the working directory.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
server=go.etcd.io/etcd/server/v3
raft=go.etcd.io/raft/v3
mkdir -p source
cd source
rm -rf go.mod raft server
go mod init etcd-mutants
go get "$server@v${1:-3.6.17}"
cp -R "$(go list -m -f '{{.Dir}}' $raft)" raft
cp -R "$(go list -m -f '{{.Dir}}' $server)" server
chmod -R u+w raft server
python3 "$here/mutate.py" .
go mod edit -replace $raft=./raft -replace $server=./server
go build -o ../etcd.new $server
mv ../etcd.new ../etcd
