#!/usr/bin/env python3
"""Counts the seeds of traced lockstep that give the same digest on an idle and on a loaded machine.

Each seed runs once with one run per CPU. It then runs again beside ten busy processes per CPU, with all seeds at
once, so that the runs also disturb each other. The same command resumes.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from measure import cached, counts

# The runtime of each product, and its flags.
PRODUCTS = {
    "etcd": ("Go", "--nodes 3"),
    "zookeeper": ("JVM", "--nodes 3"),
    "postgres": ("C", ""),
    "pysyncobj": ("Python", "--nodes 3"),
    "rabbitmq": ("Erlang", "--nodes 1"),
}
# Load must not end a run at its wall-clock limit.
FLAGS = (
    "--mode lockstep --time-limit 3s --faults kill,pause --fault-interval 2s --fault-duration 300ms --rate 10 "
    "--min-ok 1 --wall-limit 1h"
)
BUSY_PER_CPU = 10
# Ends by itself if the parent dies.
BUSY = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: pass"


@contextmanager
def busy_processes(count: int) -> Iterator[None]:
    processes = [subprocess.Popen([sys.executable, "-c", BUSY]) for _ in range(count)]
    try:
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()


def run(command: list[str]) -> None:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode not in (0, 1, 3):
        raise SystemExit(f"{' '.join(command)}: exit code {result.returncode}\n{result.stdout[-2000:]}{result.stderr}")


def series(command: list[str], seeds: list[str], out: Path, busy: int) -> dict[str, Any]:
    """Runs one process for each item of `seeds`, and returns the verdict, the digest and the caveats of each seed."""
    shutil.rmtree(out, ignore_errors=True)
    with busy_processes(busy), ThreadPoolExecutor(len(seeds)) as pool:
        list(pool.map(run, ([*command, "--seed", it, "--out", str(out)] for it in seeds)))
    runs = {}
    for directory in sorted(out.glob("2*")):
        manifest, verdict = (json.loads((directory / it).read_text()) for it in ("run.json", "verdict.json"))
        runs[str(manifest["seed"])] = {
            "verdict": verdict["verdict"],
            "digest": manifest["digest"]["run"],
            "may_not_repeat": any("may not repeat" in it for it in manifest.get("caveats", [])),
        }
    return runs


def measure(arguments: argparse.Namespace, product: str, arm: str) -> dict[str, Any]:
    flags = f"{FLAGS} {PRODUCTS.get(product, ('', ''))[1]}".split()
    command, last = [arguments.whitewater, "run", "--system", product, *flags], arguments.seeds
    out = arguments.directory / f"{Path(product).name}-{arm}"
    seeds, busy = [f"1..{last + 1}"], 0
    if arm == "loaded":
        seeds, busy = [str(it + 1) for it in range(last)], BUSY_PER_CPU * len(os.sched_getaffinity(0))
    return cached(out.with_name(f"{out.name}.json"), lambda: series(command, seeds, out, busy))


def row(product: str, idle: dict[str, Any], loaded: dict[str, Any]) -> list[str]:
    same = sum(it["digest"] == loaded[seed]["digest"] for seed, it in idle.items())
    caveats = sum(it["may_not_repeat"] or loaded[seed]["may_not_repeat"] for seed, it in idle.items())
    verdicts = counts(it["verdict"] for it in idle.values())
    return [f"`{product}`", PRODUCTS.get(product, ("", ""))[0], f"{same} of {len(idle)}", str(caveats), verdicts]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("directory", type=lambda it: Path(it).resolve(), help="for runs and measurements")
    parser.add_argument("systems", nargs="*", default=list(PRODUCTS))
    parser.add_argument("--seeds", type=int, default=20)
    arguments = parser.parse_args()
    arguments.directory.mkdir(parents=True, exist_ok=True)
    print("| product | runtime | seeds with equal digests | seeds with a caveat | verdicts |\n|---|---|---|---|---|")
    idle = {product: measure(arguments, product, "idle") for product in arguments.systems}
    for product, runs in idle.items():
        print(f"| {' | '.join(row(product, runs, measure(arguments, product, 'loaded')))} |", flush=True)


if __name__ == "__main__":
    main()
