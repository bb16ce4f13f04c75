name: release
on:
  push:
    tags: ["v*"]
  pull_request:
    paths: [.github/workflows/release.yml, .ci/archive, Containerfile, .dockerignore]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  binaries:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - name: Install Redis and allow user namespaces, for the trial of the tracer
        if: runner.arch == 'X64'
        run: |
          sudo apt-get update
          sudo apt-get install -y redis-server
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/archive
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/dist/*
          if-no-files-found: error

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: docker build --file Containerfile --tag whitewater .
      - run: docker run --rm --init whitewater run --time-limit 5s || [ $? -eq 3 ]

  publish:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: [binaries, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes whitewater-*.tar.gz*
        env:
          GH_TOKEN: ${{ github.token }}
