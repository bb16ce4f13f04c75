# A nightly soak test on GitHub Actions.
# It needs install-whitewater.sh, in which you name the source of whitewater.
name: soak
on:
  schedule:
    # Each night takes four hours, or 7,200 minutes a month. GitHub may drop runs at the full hour, and
    # disables the schedules of a public repository after 60 days without activity.
    - cron: "23 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
  actions: read
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
      # The starter kits and the built-in adapters need these versions. Remove what you do not use.
      - uses: actions/setup-go@v7
        with: { go-version: "1.27", cache: false }
      - uses: actions/setup-python@v7
        with: { python-version: "3.15" }
      - uses: actions/setup-java@v6
        with: { distribution: temurin, java-version: "25" }
      - if: hashFiles('CMakeLists.txt') != ''
        run: |
          sudo add-apt-repository -y ppa:ubuntu-toolchain-r/test && sudo apt-get install -y g++-16
          for link in cc:gcc gcc:gcc c++:g++ g++:g++; do sudo ln -s "/usr/bin/${link#*:}-16" "/usr/local/bin/${link%:*}"; done
          pip install 'cmake==4.4.*'
      - if: hashFiles('pom.xml') != ''
        run: |
          curl -fsSL https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xzC "$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
      - if: hashFiles('Cargo.toml') != ''
        run: rustup default 1.100
      - uses: actions/cache/restore@v6
        id: cached
        with:
          path: .whitewater
          key: whitewater-${{ runner.arch }}-${{ hashFiles('install-whitewater.sh') }}
      - name: Install whitewater
        env:
          WHITEWATER_URL: ${{ vars.WHITEWATER_URL }}
        run: sh install-whitewater.sh && echo "$PWD/.whitewater/bin" >> "$GITHUB_PATH"
      # A job that fails later saves no cache by itself.
      - uses: actions/cache/save@v6
        if: steps.cached.outputs.cache-hit != 'true'
        with:
          path: .whitewater
          key: ${{ steps.cached.outputs.cache-primary-key }}
      - name: Allow user namespaces, which Ubuntu 24.04 restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # Build your server here, unless your system file has a `build` command.
      - name: Restore the last night
        # Only the default branch has scheduled runs. The first night has nothing to restore.
        continue-on-error: true
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # A night that failed before its soak has no history, so go back to one that has.
          nights=$(gh run list --workflow "$GITHUB_WORKFLOW" --event schedule --status completed --limit 30 --json databaseId --jq '.[].databaseId')
          mkdir -p earlier
          for night in $nights; do
            dir=$(mktemp -d)
            if gh run download "$night" --name soak --dir "$dir" && tar -xzf "$dir/soak.tar.gz" -C "$dir"; then
              for out in soaks races; do
                if [ ! -d "earlier/$out" ] && [ -f "$dir/$out/latest/plan.json" ] && [ -f "$dir/$out/latest/summary.json" ]; then
                  mv "$dir/$out" earlier/
                fi
              done
            fi
            rm -rf "$dir"
            if [ -d earlier/soaks ] && { [ -d earlier/races ] || [ ! -f server-race ]; }; then break; fi
          done
          test -d earlier/soaks || echo "::warning::There is no earlier soak to compare with."
      - name: Provide the known failures
        # To accept a red night, commit the copy that its summary names.
        run: touch known.toml known-races.toml
      - name: Soak
        # Cancellation signals only the step's own process, hence `exec`.
        run: exec whitewater soak --for 4h --min-runs 100 --system ./system.toml --mode lockstep --out soaks --earlier earlier/soaks --known known.toml
      - name: Soak a build with a race detector
        # Build it as ./server-race, with Go's -race or with -fsanitize=thread.
        if: ${{ !cancelled() && hashFiles('server-race') != '' }}
        run: exec whitewater soak --for 1h --system ./system.toml --mode lockstep --binary ./server-race --out races --earlier earlier/races --known known-races.toml
      - name: Show the summary
        if: always()
        run: for out in soaks races; do if [ -d $out/latest ]; then cat $out/latest/summary.md >> "$GITHUB_STEP_SUMMARY"; fi; done
      - name: Archive the soak
        # The copy lacks the secrets. It needs the variables that the runs had, so set those for the whole job.
        if: always()
        run: mkdir -p soaks races && whitewater export soaks races --format masked --out soak.tar.gz
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: soak
          path: soak.tar.gz
