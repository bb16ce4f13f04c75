#!/bin/sh
# For `git bisect run`: finds the commit that introduced the failure of a recorded lockstep run.
# Fill in your build command, the run directory and the binary. Exit code 125 skips a commit.
make build || exit 125
present=1 absent=0 # Swap these to find the commit that fixed it.

# If the recorded seed still fails, one replay is enough.
whitewater replay /path/to/failing-run --binary ./bin/etcd --format json | grep -q '"same_failure": true' && exit $present

# `--same-failure` keeps other bugs from marking the commit as bad. They may still end reruns early,
# so try more seeds before skipping the commit.
for count in 40 160; do
  whitewater replay /path/to/failing-run --binary ./bin/etcd --variants $count --same-failure
  case $? in 0) exit $absent ;; 1) exit $present ;; esac
done
exit 125
