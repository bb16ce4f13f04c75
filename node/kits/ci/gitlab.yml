# Checks the contract and runs seeded fault schedules on every change.
# Set the CI/CD variable WHITEWATER_URL to the URL of a release archive of whitewater.
whitewater:
  # Any image that has curl and can build your node.
  image: rust:1.95
  timeout: 45m
  script:
    - if [ -f go.mod ] || [ -f client/go.mod ]; then apt-get update && apt-get install -y golang-go; fi
    - if [ -f Main.java ]; then apt-get update && apt-get install -y default-jdk-headless; fi
    - |
      (
        cd "$(mktemp -d)"
        curl -fsSL -O "${WHITEWATER_URL:?set this variable}" -O "$WHITEWATER_URL.sha256"
        sha256sum --check ./*.sha256
        tar -xzf ./*.tar.gz --strip-components 1
        install whitewater /usr/local/bin/
      )
    - whitewater conform system.toml
    - whitewater run --system system.toml --mode lockstep --seed 1..101 --until violation
  after_script:
    - mkdir -p results && tar -czf results.tar.gz results
  artifacts:
    when: on_failure
    paths:
      - results.tar.gz
