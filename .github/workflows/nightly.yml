name: nightly
on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: sudo apt-get install -y gdb gcc-aarch64-linux-gnu libjansson-dev libraft-dev libuv1-dev
      - run: .ci/nightly --part ${{ matrix.part }}/4
      # upload-artifact rejects file names with a colon, and dqlite names a directory IP:PORT.
      - if: failure()
        run: mkdir -p target/ci-runs target/ci-turns target/ci-fuzz/failures && tar -czf ci-runs.tar.gz -C target ci-runs ci-turns ci-fuzz/failures
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: runs-${{ matrix.part }}
          path: ci-runs.tar.gz
