# Checks the contract and runs seeded fault schedules on every change.
# Set the repository variable WHITEWATER_URL to the URL of a release archive of whitewater.
name: whitewater
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - name: Install whitewater
        env:
          WHITEWATER_URL: ${{ vars.WHITEWATER_URL }}
        run: |
          cd "$(mktemp -d)"
          curl -fsSL -O "${WHITEWATER_URL:?set this repository variable}" -O "$WHITEWATER_URL.sha256"
          sha256sum --check ./*.sha256
          tar -xzf ./*.tar.gz --strip-components 1
          pwd >> "$GITHUB_PATH"
      - name: Allow user namespaces, which Ubuntu 24.04 restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: whitewater conform system.toml
      - run: whitewater run --system system.toml --mode lockstep --seed 1..101 --until violation
      - name: Archive the results
        # upload-artifact rejects a file name with a colon, which a node may create.
        if: failure()
        run: mkdir -p results && tar -czf results.tar.gz results
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: runs
          path: results.tar.gz
