# A check of pull requests on GitHub Actions: the stored regressions, then a soak that fails only for what
# the change introduced.
name: whitewater
on: pull_request
permissions:
  contents: read
env:
  # The URL of a release archive of whitewater. It stands here because pull requests from forks get no `vars`.
  WHITEWATER_URL: "" # FILL IN: https://HOST/PATH/ARCHIVE.tar.gz
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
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
      - name: Build the change and its base
        # Replace `make` and `bin/server` with your own. Both builds need the same compiler and flags.
        run: |
          git worktree add --detach ../base HEAD^1
          make
          make -C ../base
      - name: Run the stored regressions
        if: hashFiles('regressions/*.toml') != ''
        # On a changed build, a test needs other seeds. If the time runs out, it is undecided.
        run: whitewater run --regressions regressions --for 5m --system ./system.toml --binary bin/server
      - name: Compare the change with its base
        # Without --allow-doubts, a failure that did not recur, or that no time was left for, fails the job too.
        run: exec whitewater soak --for 10m --min-runs 10 --system ./system.toml --binary bin/server --base ../base/bin/server --allow-doubts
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
          name: results
          path: results.tar.gz
