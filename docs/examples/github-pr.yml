# A check of pull requests on GitHub Actions: the stored regressions, then fresh seeds.
# Set the repository variable WHITEWATER_URL to the URL of a release archive.
name: whitewater
on: pull_request
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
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
      - name: Run the stored regressions
        if: hashFiles('regressions/*.toml') != ''
        # On a changed build, a test needs other seeds. If the time runs out, it is undecided.
        run: whitewater run --regressions regressions --for 5m --system ./system.toml
      - name: Search with fresh seeds
        # Shrinking can take minutes, so do that on the uploaded run.
        run: exec whitewater soak --for 4m --shrink 0s --system ./system.toml --mode lockstep
      - name: Archive the results
        # upload-artifact rejects a file name with a colon, which a node may create.
        if: failure()
        run: mkdir -p results && tar -czf results.tar.gz results
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: results
          path: results.tar.gz
