#!/usr/bin/env python3
"""Soaks the current release of each built-in product and library, and prints a table.

Each soak continues from the previous one in DIRECTORY, and an interrupted one resumes. Without --for,
nothing runs. Exit code 1: a soak did not start, or whitewater failed. To shard, give each machine other
names or another directory, and copy the results together.
"""

import argparse
import json
import shutil
import subprocess
from collections import Counter
from pathlib import Path

PASSED, FAILED, UNDECIDED = 0, 1, 3
# The flags avoid known bugs that are frequent enough to hide others. nats@2.15.4 needs Go 1.27.
LOCKSTEP = "--mode lockstep"
LIBRARY = "--vary nodes=3,5 --vary faults=all,kill+membership+partition+delay"
SYSTEMS = {
    "etcd@3.7.5": f"{LOCKSTEP} --nodes 3 --env ETCD_VERIFY= --time-limit 15s",
    "nats@2.15.4": f"{LOCKSTEP} --rate 10",
    "zookeeper": f"{LOCKSTEP} --nodes 3",
    "consul": f"{LOCKSTEP} --nodes 3",
    "cometbft@0.40.1": LOCKSTEP,
    "btcd": LOCKSTEP,
    "rabbitmq": LOCKSTEP,
    "kafka@4.4.0": LOCKSTEP,
    "vault": LOCKSTEP,
    "mongodb": LOCKSTEP,
    "dqlite": LOCKSTEP,
    "postgres": LOCKSTEP,
    "etcd-raft": LIBRARY,
    "hashicorp-raft": f"{LOCKSTEP} --nodes 3 --option async_heartbeats=false --time-limit 10s",
    "openraft@0.10.2": f"{LOCKSTEP} --nodes 3 --time-limit 8s",
    "raft-rs": LIBRARY,
    "pysyncobj": "--option snapshot_entries=5000 --option batch=true --faults kill,pause,partition,delay,clock",
    "omnipaxos": "--vary nodes=3,5",
}


def table(directory: Path) -> None:
    print("| system | runs | undecided | CPU minutes | failing runs |\n|---|---|---|---|---|")
    total: Counter[str] = Counter()
    for system in sorted(it for it in directory.iterdir() if it.is_dir()):
        paths = {it.resolve() for it in system.glob("*/summary.json")}
        counts: Counter[str] = Counter()
        for summary in (json.loads(it.read_text()) for it in paths):
            counts.update({key: summary.get(key) or 0 for key in ("runs", "undecided", "cpu_ms", "violations")})
            counts["undecided"] += summary["harness_failures"]
        print(row(system.name, counts))
        total.update(counts)
    print(row("all", total))


def row(name: str, counts: Counter[str]) -> str:
    cells = [name, counts["runs"], counts["undecided"], f"{counts['cpu_ms'] / 60e3:.1f}", counts["violations"]]
    return f"| {' | '.join(map(str, cells))} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("directory", type=Path)
    parser.add_argument("systems", nargs="*", metavar="NAME[@VERSION]", help="default: all")
    parser.add_argument("--for", dest="time", help="the duration of each soak, such as 20m")
    arguments = parser.parse_args()
    by_name = {system.partition("@")[0]: system for system in SYSTEMS}
    if unknown := [it for it in arguments.systems if it.partition("@")[0] not in by_name]:
        parser.error(f"no such system: {', '.join(unknown)}")
    if arguments.time:
        arguments.directory.mkdir(parents=True, exist_ok=True)
    if not arguments.directory.is_dir() or not shutil.which(arguments.whitewater):
        parser.error(f"{arguments.whitewater} must be a program, and {arguments.directory} a directory")
    broken = []
    for chosen in (arguments.systems or by_name) if arguments.time else []:
        system, flags = by_name.get(chosen, chosen), SYSTEMS[by_name[chosen.partition("@")[0]]]
        soak = ["soak", "--system", system, *flags.split(), "--for", arguments.time, "--shrink", "0s"]
        ended = subprocess.run([arguments.whitewater, *soak, "--out", arguments.directory / system], check=False)
        if ended.returncode not in (PASSED, FAILED, UNDECIDED):
            broken.append(f"{system} (exit code {ended.returncode})")
    table(arguments.directory)
    if broken:
        raise SystemExit(f"not tested: {', '.join(broken)}")


if __name__ == "__main__":
    main()
