# A nightly soak test on GitLab: add it to .gitlab-ci.yml, and a pipeline schedule to the project.
# Set the CI/CD variable WHITEWATER_URL to the URL of a release archive.
soak:
  # Any image that has curl and can build your node.
  image: buildpack-deps:bookworm
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  # Earlier nights. GitLab keeps the caches of protected branches apart from the others.
  cache:
    # A key must not contain a slash, which a branch's name may.
    key: soak-$CI_COMMIT_REF_SLUG
    when: always
    paths:
      - earlier
  # GitLab.com's hosted runners end every job after 3 hours. One is left for builds and the upload.
  timeout: 3h
  script:
    # Lockstep keeps the nodes' data in /dev/shm, which Docker limits to 64 MB. GitLab.com's privileged runners can remount it.
    - |
      if [ "$(df -k --output=size /dev/shm | tail -n 1)" -le 65536 ]; then
        mount -o remount,size=50% /dev/shm || echo "warning: /dev/shm may fill up; raise shm_size in the runner's [runners.docker]"
      fi
    - |
      (
        cd "$(mktemp -d)"
        curl -fsSL -O "${WHITEWATER_URL:?set this variable}" -O "$WHITEWATER_URL.sha256"
        sha256sum --check ./*.sha256
        tar -xzf ./*.tar.gz --strip-components 1
        install whitewater /usr/local/bin/
      )
    # To accept a red night, commit the copy that its summary names.
    - touch known.toml
    - whitewater soak --for 2h --min-runs 50 --system ./system.toml --mode lockstep --out soaks --earlier earlier --known known.toml
  after_script:
    - mkdir -p soaks && tar -czf soak.tar.gz soaks
    # A soak that could not start has a summary but no plan, and must not replace the history.
    - |
      if [ -f soaks/latest/plan.json ] && [ -f soaks/latest/summary.json ]; then
        mkdir -p earlier && cp soaks/latest/plan.json soaks/latest/summary.json soaks/latest/runs.jsonl earlier/
      fi
  artifacts:
    when: always
    expire_in: 2 weeks
    paths:
      - soak.tar.gz
    reports:
      junit: soaks/2*/junit.xml
