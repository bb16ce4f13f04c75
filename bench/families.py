#!/usr/bin/env python3
"""Measures the systems of docs/reference/families.md in lockstep, and prints the results as tables.

Exit code 1: a correct system raised an alarm, a replay differed, or a seeded bug was not found.
"""

import argparse
import json
import shutil
import tempfile
from pathlib import Path
from typing import Any

from measure import cached, children_cpu_s, counts, output

REFERENCE_NODES = ["pbft", "hotstuff", "casper-ffg"]
SEEDS = dict.fromkeys(REFERENCE_NODES, 1000) | dict.fromkeys(["omnipaxos", "zookeeper", "cometbft", "btcd"], 30)
BUG_SEEDS = 200


def run(whitewater: str, directory: Path, system: str, seed: int, bug: str | None = None) -> dict[str, Any]:
    """Runs a seed with default settings, unless it is saved. Keeps the run if it was unexpected."""
    saved = directory / f"{system}-{bug or 'correct'}-{seed}.json"

    def measure() -> dict[str, Any]:
        out = tempfile.mkdtemp(prefix=f"{saved.stem}-", dir=directory)
        flags = ["--system", system, "--mode", "lockstep", "--seed", str(seed), "--out", out]
        before = children_cpu_s()
        verdict = output(whitewater, "run", *flags, *(["--bug", bug] if bug else []))
        manifest = json.loads(Path(out, "latest/run.json").read_text())
        measured = {
            "verdict": verdict["verdict"],
            "violated": [it["name"] for it in verdict["checks"] if it["verdict"] == "violation"],
            "cpu_s": children_cpu_s() - before + manifest.get("traced_cpu_ms", 0) / 1e3,
        }
        if seed == 1 and not bug:
            output(whitewater, "replay", f"{out}/latest", "--out", f"{out}/replay")
            replayed = json.loads(Path(out, "replay/latest/run.json").read_text())
            measured["replays"] = replayed["digest"] == manifest["digest"]
        if bug or (measured["verdict"] == "valid" and measured.get("replays", True)):
            shutil.rmtree(out)
        return measured

    return cached(saved, measure)


def correct(whitewater: str, directory: Path, systems: list[str]) -> bool:
    print("| system | verdicts | seed 1 replays | CPU s per run |\n|---|---|---|---|")
    holds = True
    for system, _, count in (it.partition(":") for it in systems or SEEDS):
        runs = [run(whitewater, directory, system, seed + 1) for seed in range(int(count or SEEDS[system]))]
        verdicts = [it["verdict"] for it in runs]
        replays, cpu_s = runs[0]["replays"], sum(it["cpu_s"] for it in runs) / len(runs)
        print(f"| `{system}` | {counts(verdicts)} | {'yes' if replays else 'no'} | {cpu_s:.1f} |", flush=True)
        holds &= replays and set(verdicts) <= {"valid", "unknown"} and "valid" in verdicts
    return holds


def bugs(whitewater: str, directory: Path, systems: list[str]) -> bool:
    print("| system | seeded bug | check | first seed |\n|---|---|---|---|")
    holds = True
    for system in systems or REFERENCE_NODES:
        for bug in output(whitewater, "list", "bugs", "--system", system):
            name, check = bug["name"], bug["property"]
            seeds = range(1, BUG_SEEDS + 1)
            first = next((it for it in seeds if check in run(whitewater, directory, system, it, name)["violated"]), 0)
            print(f"| `{system}` | `{name}` | `{check}` | {first or 'not found'} |", flush=True)
            holds &= first > 0
    return holds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("table", choices=["correct", "bugs"])
    parser.add_argument("whitewater", help="the program; run each system once before, so that builds do not count")
    parser.add_argument("directory", type=Path, help="for measurements and unexpected runs; existing ones are reused")
    parser.add_argument("systems", nargs="*", help="for `correct`, each with optional seeds, as in pbft:20")
    arguments = parser.parse_args()
    arguments.directory.mkdir(parents=True, exist_ok=True)
    measure = correct if arguments.table == "correct" else bugs
    return 0 if measure(arguments.whitewater, arguments.directory, arguments.systems) else 1


if __name__ == "__main__":
    raise SystemExit(main())
