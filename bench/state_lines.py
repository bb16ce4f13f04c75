#!/usr/bin/env python3
"""Compares state lines with events: false alarms on correct Rafts, seeded bugs found, and CPU time."""

import argparse
import json
import random
import shutil
import subprocess
import tempfile
from pathlib import Path

from measure import children_cpu_s, counts

ROOT = Path(__file__).resolve().parent.parent
FLAGS = ["--mode", "lockstep", "--time-limit", "5s", "--rate", "60", "--min-ok", "10"]
SEEDS = {"raft": 1000, "etcd-raft": 200, "raft-rs": 200}
BUG_SEEDS = 4
EXCERPTS = 2


def with_lines(system: str, directory: Path) -> list[str]:
    """The flags for a copy of a built-in system that prints state lines."""
    adapter, path = ROOT / "node/adapters" / system, directory / system / "system.toml"
    if not path.exists():
        shutil.copytree(adapter if adapter.exists() else ROOT / "harness/systems", path.parent)
        path.write_text("observer.state_lines = true\n" + (path if adapter.exists() else path.with_name("raft.toml")).read_text())
    return ["--system", str(path), "--env", "STATE_LINES=1"]


def record(whitewater: str, seeds: range, out: str, *flags: str) -> list[Path]:
    command = [whitewater, "run", *FLAGS, *flags, "--seed", f"{seeds.start}..{seeds.stop}", "--out", out]
    subprocess.run(command, capture_output=True, check=False)
    return sorted(path.parent for path in Path(out).glob("2*/verdict.json"))


def verdict(run: Path) -> str:
    return str(json.loads((run / "verdict.json").read_text())["verdict"])


def verdicts(whitewater: str, seeds: range, *flags: str) -> list[str]:
    with tempfile.TemporaryDirectory() as out:
        return [verdict(run) for run in record(whitewater, seeds, out, *flags)]


def excerpt(lines: list[str], draw: random.Random) -> list[str]:
    """A log without its beginning, its end, some of its middle, or all of it."""
    for _ in range(draw.randrange(4)):
        first, last = sorted(draw.randint(0, len(lines)) for _ in range(2))
        lines = draw.choice([lines[first:], lines[:last], lines[:first] + lines[last:], lines[:first] + lines[first + 1:]])
    return lines if draw.random() > 0.1 else []


def check_logs(whitewater: str, run: Path, draw: random.Random | None) -> str:
    """The verdict on a run's logs alone, or on excerpts of them. Accused logs are kept."""
    directory = Path(tempfile.mkdtemp())
    for log in sorted(run.glob("nodes/*/log")):
        lines = log.read_text().splitlines(keepends=True)
        (directory / f"{log.parent.name}.log").write_text("".join(excerpt(lines, draw) if draw else lines))

    code = subprocess.run([whitewater, "check", str(directory)], capture_output=True, check=False).returncode
    if code not in (0, 2, 3):
        return f"FAILED in {directory}"
    shutil.rmtree(directory)
    return {0: "valid", 2: "empty", 3: "unknown"}[code]


def false_alarms(whitewater: str, directory: Path) -> None:
    for system, count in SEEDS.items():
        runs, logs, excerpts = [], [], []
        for first in range(1, count, 100):
            with tempfile.TemporaryDirectory() as out:
                for seed, run in enumerate(record(whitewater, range(first, first + 100), out, *with_lines(system, directory)), first):
                    draw = random.Random(seed)
                    runs.append(verdict(run))
                    logs.append(check_logs(whitewater, run, None))
                    excerpts.extend([check_logs(whitewater, run, draw) for _ in range(EXCERPTS)])
        print(f"{system}: {counts(runs)}; logs: {counts(logs)}; excerpts: {counts(excerpts)}", flush=True)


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
