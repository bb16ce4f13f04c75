#!/usr/bin/env python3
"""Runs products twice per seed in lockstep, and prints a table."""

import argparse
import json
import subprocess
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path

from measure import cached, children_cpu_s, counts

RUNTIMES = {
    "etcd": "Go",
    "nats": "Go",
    "consul": "Go",
    "cometbft": "Go",
    "btcd": "Go",
    "dqlite": "Go and C",
    "postgres": "C, many processes",
    "mongodb": "C++",
    "rabbitmq": "Erlang",
    "zookeeper": "JVM",
    "kafka": "JVM",
}


@dataclass
class Seed:
    """The two runs of one seed."""

    verdicts: list[str]
    repeats: bool
    may_not_repeat: bool
    virtual_s: float
    cpu_s: float


def measure(whitewater: str, system: str, seed: int, out: Path) -> Seed:
    command = [whitewater, "run", "--system", system, "--mode", "lockstep", "--seed", str(seed)]
    before = children_cpu_s()
    result = subprocess.run(
        [*command, "--repeat", "2", "--format", "json", "--out", str(out)], capture_output=True, text=True, check=False
    )
    cpu_s = children_cpu_s() - before
    (out / "stderr").write_text(result.stderr)
    runs = [path.parent for path in out.glob("*/verdict.json") if not path.parent.is_symlink()]
    if len(runs) != 2:
        raise SystemExit(f"{system}, seed {seed}: exit code {result.returncode}\n{result.stderr[-2000:]}")
    manifests = [json.loads((run / "run.json").read_text()) for run in runs]
    return Seed(
        verdicts=[json.loads((run / "verdict.json").read_text())["verdict"] for run in runs],
        repeats=manifests[0]["digest"] == manifests[1]["digest"],
        may_not_repeat=any("may not repeat" in caveat for it in manifests for caveat in it.get("caveats", [])),
        virtual_s=sum(it["times"]["end"] or 0 for it in manifests) / 1e9,
        cpu_s=cpu_s + sum(it["traced_cpu_ms"] for it in manifests) / 1e3,
    )


def load(whitewater: str, system: str, seed: int, directory: Path) -> Seed:
    """Returns the saved measurement of a seed, or a new one."""
    name = f"{system}-{seed}"

    def new() -> dict[str, object]:
        return asdict(measure(whitewater, system, seed, Path(tempfile.mkdtemp(prefix=f"{name}-", dir=directory))))

    return Seed(**cached(directory / f"{name}.json", new))


def row(system: str, seeds: list[Seed]) -> str:
    repeats = f"{sum(it.repeats for it in seeds)} of {len(seeds)}"
    if warned := sum(it.may_not_repeat for it in seeds):
        repeats += f"; {warned} warned that they may not"
    verdicts = counts(verdict for it in seeds for verdict in it.verdicts)
    speed = sum(it.virtual_s for it in seeds) / sum(it.cpu_s for it in seeds)
    return f"| `{system}` | {RUNTIMES.get(system, '')} | {repeats} | {verdicts} | {speed:.1f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program; run each system once before, so that builds do not count")
    parser.add_argument("directory", type=Path, help="for runs and measurements; existing ones are reused")
    parser.add_argument("systems", nargs="*", default=list(RUNTIMES), help="each with optional seeds, as in kafka:10")
    arguments = parser.parse_args()
    arguments.directory.mkdir(parents=True, exist_ok=True)
    print("| product | runtime | seeds that repeat | runs | virtual s per CPU s |\n|---|---|---|---|---|")
    for argument in arguments.systems:
        system, _, count = argument.partition(":")
        seeds = range(1, int(count or 2) + 1)
        print(row(system, [load(arguments.whitewater, system, it, arguments.directory) for it in seeds]), flush=True)


if __name__ == "__main__":
    main()
