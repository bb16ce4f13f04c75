#!/usr/bin/env python3
"""Prints the CPU cost of code coverage and of stalls, against the same seeds without breakpoints."""

import argparse
import json
import tempfile
from pathlib import Path

from measure import output

WITHOUT_STALLS = "kill,pause,partition"


def run(whitewater: str, system: Path, faults: str, seed: int) -> tuple[float, float, str]:
    """The CPU seconds, virtual seconds and digest of a run."""
    with tempfile.TemporaryDirectory() as out:
        flags = ["--mode", "lockstep", "--faults", faults, "--seed", str(seed), "--out", out]
        verdict = output(whitewater, "run", "--system", str(system), *flags)
        manifest = json.loads(Path(out, "latest", "run.json").read_text())
    return verdict["stats"]["cpu_ms"] / 1e3, manifest["times"]["end"] / 1e9, manifest["digest"]["run"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("system", type=Path, help="a system file without [sites]")
    parser.add_argument("--seeds", type=int, default=4)
    args = parser.parse_args()
    system = args.system.resolve()
    # Put the copy next to the system file, so that {system_dir} expands to the same directory.
    with tempfile.NamedTemporaryFile("w", dir=system.parent, suffix=".toml") as plain:
        plain.write(system.read_text() + '\n[sites]\nexclude = [""]\n')
        plain.flush()
        setups = {
            "no breakpoints": (Path(plain.name), WITHOUT_STALLS),
            "coverage": (system, WITHOUT_STALLS),
            "coverage and stalls": (system, f"{WITHOUT_STALLS},stall"),
        }
        # Alternating the setups spreads any drift of the machine over all of them.
        seeds = [[run(args.whitewater, *it, seed) for it in setups.values()] for seed in range(1, args.seeds + 1)]
    baseline = sum(runs[0][0] for runs in seeds)
    print("| setup | CPU s per run | virtual s per run | CPU ratio | same digest |\n|---|---|---|---|---|")
    for at, name in enumerate(setups):
        cpu_s, virtual_s = sum(runs[at][0] for runs in seeds), sum(runs[at][1] for runs in seeds)
        same = sum(runs[at][2] == runs[0][2] for runs in seeds)
        count = len(seeds)
        print(f"| {name} | {cpu_s / count:.1f} | {virtual_s / count:.1f} | {cpu_s / baseline:.2f} | {same} of {count} |")


if __name__ == "__main__":
    main()
