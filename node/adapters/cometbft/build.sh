#!/bin/sh
# build.sh VERSION [PROGRAM]: builds CometBFT unless PROGRAM exists, then generates the keys and settings of four
# validators, all in the working directory.
set -eu
program=${2:-./cometbft}
if [ ! -e "$program" ]; then
  command -v go >/dev/null || { echo "Go is needed to build CometBFT: https://go.dev/doc/install" >&2; exit 1; }
  mkdir -p source
  cd source
  [ -f go.mod ] || go mod init whitewater-build
  go get "github.com/cometbft/cometbft/cmd/cometbft@v$1"
  go build -o ../cometbft.new github.com/cometbft/cometbft/cmd/cometbft
  cd ..
  mv cometbft.new cometbft
fi
rm -rf new
# The nodes of a run have these addresses.
"$program" testnet --v 4 --o new --starting-ip-address 10.77.0.1 >/dev/null
for number in 1 2 3 4; do
  mv "new/node$((number - 1))" "new/n$number"
  sed -i \
    -e 's/^proxy_app = .*/proxy_app = "persistent_kvstore"/' \
    -e 's/^laddr = "tcp:\/\/127.0.0.1:26657"/laddr = "tcp:\/\/0.0.0.0:26657"/' \
    -e 's/^timeout_propose = .*/timeout_propose = "300ms"/' \
    -e 's/^timeout_\(prevote\|precommit\|commit\) = .*/timeout_\1 = "100ms"/' \
    "new/n$number/config/config.toml"
done
mv new validators
