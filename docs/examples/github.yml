# A nightly soak test on GitHub Actions.
# Set the repository variable WHITEWATER_URL to the URL of a release archive.
name: soak
on:
  schedule:
    - cron: "0 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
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
      - name: Soak
        # Cancellation signals only the step's own process, hence `exec`.
        run: exec whitewater soak --for 5h --min-runs 100 --system ./system.toml --mode lockstep --out soaks
      - name: Show the summary
        if: always()
        run: if [ -d soaks/latest ]; then cat soaks/latest/summary.md >> "$GITHUB_STEP_SUMMARY"; fi
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: soak
          # Not `latest`, which is a link to the same files.
          path: |
            soaks/2*/summary.*
            soaks/2*/failures
            soaks/2*/known
            soaks/2*/samples
            soaks/2*/cells
            soaks/2*/junit.xml
            soaks/2*/plan.json
            soaks/2*/runs.jsonl
