name: toolchains
description: Installs the toolchains that the project targets, and allows user namespaces, which Ubuntu 24.04 restricts.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with: { go-version: "1.27", cache: false }
    - uses: actions/setup-python@v7
      with: { python-version-file: .python-version }
    - uses: actions/setup-java@v6
      with: { distribution: temurin, java-version: "25" }
    - uses: actions/setup-node@v7
      with: { node-version: "26" }
    - shell: bash
      run: |
        rustup toolchain install 1.100 --profile minimal --component rustfmt,clippy && rustup default 1.100
        sudo add-apt-repository -y ppa:ubuntu-toolchain-r/test && sudo apt-get install -y g++-16
        for link in cc:gcc gcc:gcc c++:g++ g++:g++; do sudo ln -s "/usr/bin/${link#*:}-16" "/usr/local/bin/${link%:*}"; done
        pip install 'cmake==4.4.*'
        curl -fsSL https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xzC "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
        sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
