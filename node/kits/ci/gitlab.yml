# A merge request fails only for what it introduced. The main branch must meet the contract, and pass seeded fault schedules.
whitewater:
  # Any image that has curl and can build your node.
  image: rust:1.95
  timeout: 45m
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" || $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  variables:
    # The URL of a release archive of whitewater. It stands here because a fork lacks the project's variables.
    WHITEWATER_URL: "" # FILL IN: https://HOST/PATH/ARCHIVE.tar.gz
    # The merge base may be any number of commits back.
    GIT_DEPTH: "0"
  script:
    # Lockstep keeps the nodes' data in /dev/shm, which Docker limits to 64 MB. GitLab.com's privileged runners can remount it.
    - |
      if [ "$(df -k --output=size /dev/shm | tail -n 1)" -le 65536 ]; then
        mount -o remount,size=50% /dev/shm || echo "warning: /dev/shm may fill up; raise shm_size in the runner's [runners.docker]"
      fi
    - if [ -f go.mod ] || [ -f client/go.mod ]; then apt-get update && apt-get install -y golang-go; fi
    - if [ -f Main.java ]; then apt-get update && apt-get install -y default-jdk-headless; fi
    - |
      (
        cd "$(mktemp -d)"
        curl -fsSL -O "${WHITEWATER_URL:?set it in .gitlab-ci.yml}" -O "$WHITEWATER_URL.sha256"
        sha256sum --check ./*.sha256
        tar -xzf ./*.tar.gz --strip-components 1
        install whitewater /usr/local/bin/
      )
    - |
      base=$(mktemp -d)
      # A merged results pipeline tests the merge with the target branch, and the others test the source branch.
      commit=${CI_MERGE_REQUEST_TARGET_BRANCH_SHA:-${CI_MERGE_REQUEST_DIFF_BASE_SHA:-}}
      if [ -n "$commit" ]; then git worktree add --detach "$base" "$commit"; fi
      if [ -f "$base/system.toml" ]; then
        whitewater soak --for 5m --system system.toml --base "$base/system.toml" --allow-doubts
      else
        whitewater conform system.toml
        whitewater run --system system.toml --mode lockstep --seed 1..101 --until violation
      fi
  after_script:
    - mkdir -p results && tar -czf results.tar.gz results
  artifacts:
    when: on_failure
    paths:
      - results.tar.gz
    reports:
      junit: results/soaks/2*/junit.xml
