#!/usr/bin/env python3
"""Prints how many times as fast a build is as another, in random runs and in the Raft suite.

The builds take turns on one core, and each uses its own adapters. The cost is the time for which that core was busy,
because getrusage(2) misses traced nodes. So keep it idle, and choose it with taskset(1). The figure for random runs is
the median of three pairs of soaks, and that for the suite is of one pair. The same command resumes.
"""

import argparse
import os
import statistics
import tempfile
from pathlib import Path
from typing import Any

from measure import cached, output

FIXTURES = Path(__file__).resolve().parent.parent / "harness/tests/fixtures"
SYSTEMS = {
    "etcd-raft": "etcd-raft",
    "raft-rs": "raft-rs",
    "python": str(FIXTURES / "paper_raft.toml"),
    "hashicorp-raft": "hashicorp-raft",
    "lab": str(FIXTURES / "lab"),
    "raft": "raft",
}
RANDOM = "--search random --nodes 5 --time-limit 4s --rate 100 --runs 8 --jobs 1 --shrink 0s --pack none"
PAIRS = 3


def busy_s(core: int) -> float:
    """The time that a core has spent on processes and interrupts, from proc_stat(5)."""
    line = next(it for it in Path("/proc/stat").read_text().splitlines() if it.startswith(f"cpu{core} "))
    user, nice, system, _idle, _iowait, irq, softirq = map(int, line.split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def cost_s(directory: Path, name: str, command: list[str]) -> float:
    """The cost of a command. Its report is saved with it."""

    def measure() -> dict[str, Any]:
        [core] = os.sched_getaffinity(0)
        with tempfile.TemporaryDirectory(dir=directory) as out:
            before = busy_s(core)
            report = output(*command, "--mode", "lockstep", "--out", out)
            return {"cpu_s": busy_s(core) - before, "report": report}

    return float(cached(directory / f"{name}.json", measure)["cpu_s"])


def compare(builds: dict[str, str], directory: Path, name: str, arguments: list[str]) -> tuple[float, float]:
    """The costs of a command with the baseline, and with the new build."""
    costs = []
    for arm, whitewater in builds.items():
        # With one cache, the builds would replace each other's adapters.
        os.environ["WHITEWATER_CACHE"] = str(directory / f"{arm}-cache")
        costs.append(cost_s(directory, f"{name}-{arm}", [whitewater, *arguments]))
    return costs[0], costs[1]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("baseline", help="the build to compare with")
    parser.add_argument("directory", type=lambda it: Path(it).resolve(), help="for adapters and measurements")
    parser.add_argument("systems", nargs="*", choices=SYSTEMS, help="default: all")
    arguments = parser.parse_args()
    builds, directory = {"baseline": arguments.baseline, "new": arguments.whitewater}, arguments.directory
    directory.mkdir(parents=True, exist_ok=True)
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})

    print("| system | random runs | suite | CPU time of the suite |\n|---|---|---|---|")
    for name in arguments.systems or SYSTEMS:
        system = SYSTEMS[name]
        # This builds the adapters, and is not counted.
        compare(builds, directory, f"{name}-build", ["run", "--system", system, "--time-limit", "1s", "--seed", "1"])

        soaks = [["soak", "--system", system, *RANDOM.split(), "--seed", str(100 * it + 1)] for it in range(PAIRS)]
        pairs = [compare(builds, directory, f"{name}-random-{at}", soak) for at, soak in enumerate(soaks)]
        random = statistics.median(before / after for before, after in pairs)

        before, after = compare(builds, directory, f"{name}-suite", ["conform", system, "--raft"])
        print(f"| {name} | {random:.2f} | {before / after:.2f} | {after:.0f} s |", flush=True)


if __name__ == "__main__":
    main()
