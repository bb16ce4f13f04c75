# Checks the contract and runs seeded fault schedules on every change.
# Set the CI/CD variable WHITEWATER_GIT to the URL of whitewater's repository.
whitewater:
  image: rust:1.95
  timeout: 45m
  script:
    - if [ -f go.mod ] || [ -f client/go.mod ]; then apt-get update && apt-get install -y golang-go; fi
    - cargo install --locked --git "${WHITEWATER_GIT:?set this variable}" whitewater
    - whitewater conform system.toml
    - whitewater run --system system.toml --mode lockstep --seed 1..101 --until violation
  artifacts:
    when: on_failure
    paths:
      - results
