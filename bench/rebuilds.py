#!/usr/bin/env python3
"""Replays runs on other builds of their server, and prints how many keep their history and their finding.

A case is a directory with the build `old`, further builds, and a file `args` with the flags of `whitewater run`.
bench/rebuild_cases.py makes such cases. The same command resumes. For an unequal pair, the first record that differs
goes to stderr.
"""

import argparse
import json
import os
import shlex
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from measure import cached, output


def read(run: Path) -> dict[str, Any]:
    """Reads the run's files, so that versions of whitewater are measured alike."""
    events = [json.loads(it) for it in (run / "history.jsonl").read_text().splitlines()]
    return {
        "operations": [[it.get(field) for field in ("process", "type", "f", "key", "value")] for it in events],
        "times": [it["time"] for it in events],
        "signatures": json.loads((run / "verdict.json").read_text())["stats"].get("signatures", []),
    }


def compare(whitewater: str, recorded: Path, build: Path, out: Path) -> dict[str, Any]:
    replay = output(whitewater, "replay", str(recorded), "--binary", str(build), "--out", str(out))
    old, new = read(recorded), read(Path(replay["directory"]))
    is_equal = old["operations"] == new["operations"]
    return {
        "equal": is_equal,
        "same_times": is_equal and old["times"] == new["times"],
        "kept": old["signatures"][0] in new["signatures"] if old["signatures"] else None,
        "difference": replay["difference"],
    }


def pairs(arguments: argparse.Namespace, case: Path, builds: list[Path], seed: int) -> list[dict[str, Any]]:
    """Runs a seed on the old build, and replays it on each of the others."""
    out = arguments.directory / case.name / str(seed)
    out.mkdir(parents=True, exist_ok=True)
    flags = shlex.split(f"{(case / 'args').read_text()} {arguments.flags} --mode lockstep --seed {seed}")
    command = [arguments.whitewater, "run", *flags, "--binary", str(case / "old"), "--out", str(out / "old")]
    cached(out / "old.json", partial(output, *command))

    results = []
    for build in builds:
        measure = partial(compare, arguments.whitewater, out / "old/latest", build, out / build.name)
        results.append(cached(out / f"{build.name}.json", measure))
        if not results[-1]["equal"]:
            print(f"{case.name} {build.name}, seed {seed}: {results[-1]['difference']}", file=sys.stderr)
    return results


def row(name: str, results: list[dict[str, Any]]) -> str:
    columns = [[it[field] for it in results if it[field] is not None] for field in ("equal", "same_times", "kept")]
    return f"| {name} | {' | '.join(f'{sum(it)} of {len(it)}' for it in columns)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("whitewater")
    parser.add_argument("directory", type=lambda it: Path(it).resolve(), help="for runs and measurements")
    parser.add_argument("cases", type=lambda it: Path(it).resolve(), nargs="+")
    parser.add_argument("--builds", default="*", help="a pattern for the names of the builds")
    parser.add_argument("--seeds", type=int, nargs="+", default=range(1, 11))
    parser.add_argument("--flags", default="", help="further flags of `whitewater run`")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)))
    arguments = parser.parse_args()

    print("| change | equal histories | with equal times | failures kept |\n|---|---|---|---|")
    everything = []
    for case in arguments.cases:
        programs = (it for it in case.glob(arguments.builds) if it.is_file() and os.access(it, os.X_OK))
        builds = sorted(it for it in programs if it.name != "old")
        with ThreadPoolExecutor(arguments.jobs) as pool:
            by_seed = list(pool.map(partial(pairs, arguments, case, builds), arguments.seeds))

        for build, results in zip(builds, zip(*by_seed, strict=True), strict=True):
            print(row(f"{case.name} {build.name}", list(results)), flush=True)
            everything += list(results)
    print(row("all", everything))


if __name__ == "__main__":
    main()
