#!/usr/bin/env python3
"""Compares state lines with events: false alarms on correct Rafts, seeded bugs found, and CPU time."""

import argparse
import json
import shutil
import subprocess
import tempfile
from pathlib import Path

from measure import children_cpu_s, counts

ROOT = Path(__file__).resolve().parent.parent
FLAGS = ["--mode", "lockstep", "--time-limit", "5s", "--rate", "60", "--min-ok", "10"]
SEEDS = {"raft": 1000, "etcd-raft": 200, "raft-rs": 200}
BUG_SEEDS = 4


def with_lines(system: str, directory: Path) -> list[str]:
    """The flags for a copy of a built-in system that prints state lines."""
    adapter, path = ROOT / "node/adapters" / system, directory / system / "system.toml"
    if not path.exists():
        shutil.copytree(adapter if adapter.exists() else ROOT / "harness/systems", path.parent)
        path.write_text("observer.state_lines = true\n" + (path if adapter.exists() else path.with_name("raft.toml")).read_text())
    return ["--system", str(path), "--env", "STATE_LINES=1"]


def verdicts(whitewater: str, seeds: range, *flags: str) -> list[str]:
    with tempfile.TemporaryDirectory() as out:
        command = [whitewater, "run", *FLAGS, *flags, "--seed", f"{seeds.start}..{seeds.stop}", "--out", out]
        subprocess.run(command, capture_output=True, check=False)
        return [json.loads(path.read_text())["verdict"] for path in Path(out).glob("2*/verdict.json")]


def false_alarms(whitewater: str, directory: Path) -> None:
    for system, count in SEEDS.items():
        batches = (verdicts(whitewater, range(first, first + 100), *with_lines(system, directory)) for first in range(1, count, 100))
        print(f"{system}: {counts(it for batch in batches for it in batch)}", flush=True)


def bugs(whitewater: str, directory: Path) -> None:
    seeded = json.loads(subprocess.check_output([whitewater, "reference-node", "describe"]))["bugs"]
    for name, flags in (("events", []), ("state lines", with_lines("raft", directory))):
        missed = [bug["name"] for bug in seeded if "violation" not in verdicts(
            whitewater, range(1, BUG_SEEDS + 1), *flags, "--bug", bug["name"], "--faults", ",".join(bug["faults"]) or "none", "--until", "violation")]
        print(f"{name}: {len(seeded) - len(missed)} of {len(seeded)} bugs in {BUG_SEEDS} seeds each; missed: {' '.join(missed)}", flush=True)


def cost(whitewater: str, directory: Path) -> None:
    times = []
    for flags in ([], with_lines("raft", directory)):
        before = children_cpu_s()
        verdicts(whitewater, range(1, 31), *flags)
        times.append(children_cpu_s() - before)
    print(f"state lines cost {times[1] / times[0]:.2f} times as much as events")


def main() -> None:
    parts = {"false-alarms": false_alarms, "bugs": bugs, "cost": cost}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    parser.add_argument("directory", type=Path, help="for copies of the systems")
    parser.add_argument("parts", nargs="*", default=list(parts), help=", ".join(parts))
    arguments = parser.parse_args()

    for part in arguments.parts:
        parts[part](arguments.whitewater, arguments.directory)


if __name__ == "__main__":
    main()
