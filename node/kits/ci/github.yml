# A pull request fails only for what it introduced. The main branch must meet the contract, and pass seeded fault schedules.
# It needs install-whitewater.sh, in which you name the source of whitewater.
name: whitewater
on:
  pull_request:
  push:
    branches: [main, master]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 70
    steps:
      - uses: actions/checkout@v7
        with:
          # A pull request is checked out as a merge commit, whose first parent is the base.
          fetch-depth: 2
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
      - if: github.event_name == 'pull_request'
        run: git worktree add --detach ../base HEAD^1
      - name: Test the change, or without a base the whole node
        # A failure that only the change has shown fails the job, unless known.toml lists it.
        run: |
          if [ -f ../base/system.toml ]; then
            exec whitewater soak --for 5m --system system.toml --base ../base/system.toml --known known.toml
          fi
          whitewater conform system.toml
          whitewater soak --for 5m --system system.toml --mode lockstep --known known.toml
      - name: Show the summary
        if: ${{ !cancelled() }}
        run: test ! -f results/soaks/latest/summary.md || cat results/soaks/latest/summary.md >> "$GITHUB_STEP_SUMMARY"
      - name: Archive the results
        # The copy lacks the secrets. It needs the variables that the runs had, so set those for the whole job.
        if: failure()
        run: mkdir -p results && whitewater export results --format masked --out results.tar.gz
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: runs
          path: results.tar.gz
