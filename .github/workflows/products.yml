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
        with: { go-version: "1.27", cache: false }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: "25" }
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      - run: rustup default stable
      - name: Allow user namespaces, which Ubuntu 24.04 restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/products ${{ matrix.part }}
      # upload-artifact rejects file names with a colon, and dqlite names a directory IP:PORT.
      - if: failure()
        run: mkdir -p target/ci-runs && tar -czf ci-runs.tar.gz -C target ci-runs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: runs-${{ matrix.part }}
          path: ci-runs.tar.gz
