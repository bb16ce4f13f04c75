name: products
on:
  schedule:
    - cron: "43 2 * * 6"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  products:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: [adapters, bugs]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      - run: rustup default stable
      - name: Allow user namespaces, which Ubuntu 24.04 restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Install the products that whitewater does not build
        if: matrix.part == 'adapters'
        run: |
          sudo apt-get update
          sudo apt-get install -y rabbitmq-server go-dqlite postgresql redis-server
          sudo systemctl stop rabbitmq-server postgresql redis-server
          "$CONDA/bin/conda" create -y -p "$RUNNER_TEMP/mongodb" --override-channels -c conda-forge mongodb
          sudo ln -s "$RUNNER_TEMP/mongodb" /opt/mongodb
          "$CONDA/bin/conda" create -y -p "$RUNNER_TEMP/vault" --override-channels -c conda-forge vault=1.21.4
          sudo ln -s "$RUNNER_TEMP/vault" /opt/vault
      - run: .ci/products ${{ matrix.part }}
      # upload-artifact rejects file names with a colon, and dqlite names a directory IP:PORT.
      - if: failure()
        run: mkdir -p target/ci-runs && tar -czf ci-runs.tar.gz -C target ci-runs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: runs-${{ matrix.part }}
          path: ci-runs.tar.gz
