# Checks the contract and runs seeded fault schedules on every change.
# Set the repository variable WHITEWATER_GIT to the URL of whitewater's repository.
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
          WHITEWATER_GIT: ${{ vars.WHITEWATER_GIT }}
        run: cargo install --locked --git "${WHITEWATER_GIT:?set this repository variable}" whitewater
      - name: Allow user namespaces, which Ubuntu 24.04 restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: whitewater conform system.toml
      - run: whitewater run --system system.toml --mode lockstep --seed 1..101 --until violation
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: runs
          path: results
