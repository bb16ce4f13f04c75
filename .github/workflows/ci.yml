name: ci
on:
  push:
  pull_request:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        steps: [format lint clippy doc recipes, test --part 1/2 smoke, test --part 2/2 tutorial, turns]
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ strategy.job-index }}
      - name: Install gdb, without which the debugger's tests are skipped
        if: startsWith(matrix.steps, 'test') || matrix.steps == 'turns'
        run: sudo apt-get update && sudo apt-get install -y gdb
      - if: matrix.steps == 'turns'
        run: sudo apt-get install -y gcc-aarch64-linux-gnu libjansson-dev libraft-dev libuv1-dev
      - if: contains(matrix.steps, 'lint')
        run: sudo apt-get update && sudo apt-get install -y cppcheck libjansson-dev
      - name: Fail if the tracer's tests would be skipped
        if: startsWith(matrix.steps, 'test')
        run: |
          .ci/run build
          target/ci/whitewater doctor --format json |
            jq -e 'map(select(.name == "traced-programs" or .name == "network-namespace").available) == [true, true]'
      - run: .ci/run ${{ matrix.steps }}
      - if: failure() && matrix.steps == 'turns'
        uses: actions/upload-artifact@v7
        with:
          name: failing-fuzz-inputs
          path: target/ci-fuzz/failures
          if-no-files-found: ignore

  # The README's commands with the minimum Rust version, for an unprivileged user in a container that
  # has no other language and forbids namespaces.
  minimum:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          docker run --rm --init --user "$(id -u)" --env HOME=/tmp --volume "$PWD:/source" --workdir /source \
            "rust:$version-slim" sh -ec '
              cargo test --locked --workspace
              .ci/decided target/debug/whitewater
              cargo run -- run --mode lockstep --seed 1
              cargo run -- soak --mode lockstep --seed 1 --runs 2'
      - run: test -z "$(git status --porcelain)"

  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    env:
      CARGO_PROFILE_TEST_OPT_LEVEL: 1
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --workspace -- --include-ignored
