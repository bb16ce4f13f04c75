# A pull request fails only for what it introduced. The main branch must meet the contract, and pass seeded fault schedules.
name: whitewater
on:
  pull_request:
  push:
    branches: [main, master]
permissions:
  contents: read
env:
  # The URL of a release archive of whitewater. It stands here because pull requests from forks get no `vars`.
  WHITEWATER_URL: "" # FILL IN: https://HOST/PATH/ARCHIVE.tar.gz
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          # A pull request is checked out as a merge commit, whose first parent is the base.
          fetch-depth: 2
      - name: Install whitewater
        run: |
          cd "$(mktemp -d)"
          curl -fsSL -O "${WHITEWATER_URL:?set it in this workflow file}" -O "$WHITEWATER_URL.sha256"
          sha256sum --check ./*.sha256
          tar -xzf ./*.tar.gz --strip-components 1
          pwd >> "$GITHUB_PATH"
      - name: Allow user namespaces, which Ubuntu 24.04 restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - if: github.event_name == 'pull_request'
        run: git worktree add --detach ../base HEAD^1
      - name: Test the change, or without a base the whole node
        run: |
          if [ -f ../base/system.toml ]; then
            exec whitewater soak --for 5m --system system.toml --base ../base/system.toml --allow-doubts
          fi
          whitewater conform system.toml
          whitewater run --system system.toml --mode lockstep --seed 1..101 --until violation
      - name: Show the summary
        if: ${{ !cancelled() }}
        run: test ! -f results/soaks/latest/summary.md || cat results/soaks/latest/summary.md >> "$GITHUB_STEP_SUMMARY"
      - name: Archive the results
        # upload-artifact rejects a file name with a colon, which a node may create.
        if: failure()
        run: mkdir -p results && tar -czf results.tar.gz results
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: runs
          path: results.tar.gz
