# A check of merge requests and a nightly soak on GitLab. Add a pipeline schedule to the project for the nights.
# It needs install-whitewater.sh, in which you name the source of whitewater.
.whitewater:
  # Any image that has Rust and can build your node.
  image: rust:1.100
  before_script:
    # Lockstep keeps the nodes' data in /dev/shm, which Docker limits to 64 MB. GitLab.com's privileged runners can remount it.
    - |
      if [ "$(df -k --output=size /dev/shm | tail -n 1)" -le 65536 ]; then
        mount -o remount,size=50% /dev/shm || echo "warning: /dev/shm may fill up; raise shm_size in the runner's [runners.docker]"
      fi
    # The starter kits and the built-in adapters need these versions. Remove what you do not use.
    - export PATH="$HOME/.local/bin:/usr/local/go/bin:$PATH"
    - apt-get update && apt-get install -y pipx && pipx install uv && uv python install --default 3.15
    - if [ -f go.mod ] || [ -f client/go.mod ]; then curl -fsSL "https://go.dev/dl/go1.27.5.linux-$(dpkg --print-architecture).tar.gz" | tar -xzC /usr/local; fi
    - if [ -f pom.xml ]; then apt-get install -y openjdk-25-jdk-headless; fi
    - if [ -f pom.xml ]; then curl -fsSL https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xzC /usr/local --strip-components=1; fi
    # This image has an older GCC. For the C kit, use the image gcc:16, and install Rust in it.
    - if [ -f CMakeLists.txt ]; then pipx install 'cmake==4.4.*'; fi
    - sh install-whitewater.sh
    - export PATH="$PWD/.whitewater/bin:$PATH"
  cache:
    - &program
      key:
        files: [install-whitewater.sh]
      when: always
      paths: [.whitewater]

# A merge request fails only for what it introduced. The main branch must meet the contract, and pass seeded fault schedules.
whitewater:
  extends: .whitewater
  timeout: 70m
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
      when: never
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" || $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  variables:
    # The merge base may be any number of commits back.
    GIT_DEPTH: "0"
  script:
    - |
      base=$(mktemp -d)
      # A merged results pipeline tests the merge with the target branch, and the others test the source branch.
      commit=${CI_MERGE_REQUEST_TARGET_BRANCH_SHA:-${CI_MERGE_REQUEST_DIFF_BASE_SHA:-}}
      if [ -n "$commit" ]; then git worktree add --detach "$base" "$commit"; fi
      if [ -f "$base/system.toml" ]; then
        # A failure that only the change has shown fails the job, unless known.toml lists it.
        whitewater soak --for 5m --system system.toml --base "$base/system.toml" --known known.toml
      else
        whitewater conform system.toml
        whitewater soak --for 5m --system system.toml --mode lockstep --known known.toml
      fi
  after_script:
    # The copy lacks the secrets. It needs the variables that the runs had, so set those for the whole job.
    - mkdir -p results
    - .whitewater/bin/whitewater export results --format masked --out results.tar.gz
  artifacts:
    when: on_failure
    paths:
      - results.tar.gz
    reports:
      junit: results/soaks/2*/junit.xml

soak:
  extends: .whitewater
  # GitLab.com's hosted runners end every job after 3 hours. One is left for builds and the upload.
  timeout: 3h
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  cache:
    - *program
    # Earlier nights. A key must not contain a slash, which a branch's name may.
    - key: soak-$CI_COMMIT_REF_SLUG
      when: always
      paths: [earlier]
  script:
    # To accept a red night, commit the copy that its summary names.
    - touch known.toml
    - whitewater soak --for 2h --min-runs 50 --system ./system.toml --mode lockstep --out soaks --earlier earlier --known known.toml
  after_script:
    # The copy lacks the secrets. It needs the variables that the runs had, so set those for the whole job.
    - mkdir -p soaks
    - .whitewater/bin/whitewater export soaks --format masked --out soak.tar.gz
    # The cache is uploaded too, so it gets its files from that copy. A soak that could not start has a
    # summary but no plan, and must not replace the history.
    - |
      copy=$(mktemp -d)
      tar -xzf soak.tar.gz -C "$copy"
      night=$copy/soaks/latest
      if [ -f "$night/plan.json" ] && [ -f "$night/summary.json" ]; then
        mkdir -p earlier
        cp "$night/plan.json" "$night/summary.json" "$night/runs.jsonl" earlier/
      fi
  artifacts:
    when: always
    expire_in: 2 weeks
    paths:
      - soak.tar.gz
    reports:
      junit: soaks/2*/junit.xml
