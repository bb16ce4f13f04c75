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
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: .ci/products ${{ matrix.part }}
      # upload-artifact rejects file names with a colon, and dqlite names a directory IP:PORT.
      - if: failure()
        run: mkdir -p target/ci-runs && tar -czf ci-runs.tar.gz -C target ci-runs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: runs-${{ matrix.part }}
          path: ci-runs.tar.gz
