# A nightly soak test on GitLab: add it to .gitlab-ci.yml, and a pipeline schedule to the project.
# Set the CI/CD variable WHITEWATER_URL to the URL of a release archive.
soak:
  # Any image that has curl and can build your node.
  image: buildpack-deps:bookworm
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  # Earlier nights. GitLab keeps the caches of protected branches apart from the others.
  cache:
    key: soak-$CI_DEFAULT_BRANCH
    when: always
    paths:
      - earlier
  # GitLab.com's hosted runners end every job after 3 hours. One is left for builds and the upload.
  timeout: 3h
  script:
    - |
      (
        cd "$(mktemp -d)"
        curl -fsSL -O "${WHITEWATER_URL:?set this variable}" -O "$WHITEWATER_URL.sha256"
        sha256sum --check ./*.sha256
        tar -xzf ./*.tar.gz --strip-components 1
        install whitewater /usr/local/bin/
      )
    - whitewater soak --for 2h --min-runs 50 --system ./system.toml --mode lockstep --out soaks --earlier earlier
  after_script:
    - mkdir -p soaks && tar -czf soak.tar.gz soaks
    - mkdir -p earlier && cp soaks/latest/plan.json soaks/latest/summary.json soaks/latest/runs.jsonl earlier/
  artifacts:
    when: always
    expire_in: 2 weeks
    paths:
      - soak.tar.gz
    reports:
      junit: soaks/2*/junit.xml
