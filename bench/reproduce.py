#!/usr/bin/env python3
"""Records failures of products, keeps only their histories, and compares `reproduce` with plain seeds in CPU time."""

import argparse
import re
import statistics
import tempfile
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from measure import cached, output
from saved_forms import etcd_traffic, save_as_etcd_report, save_as_jepsen

REDIS = (Path(__file__).resolve().parent.parent / "docs/examples/redis/replicated.toml").read_text()
SYSTEMS = {
    "redis.toml": REDIS,
    "snapshots.toml": REDIS.replace('"--appendonly", "yes"', '"--save", "1", "1"'),
    "primary.toml": 'client.nodes = ["primary"]\n' + REDIS,
}
TRIALS = 3


@dataclass
class Case:
    system: str  # The flags that every command gets.
    safe: str  # The same, for a fixed release or a safe configuration.
    test: str  # The cluster and the workload, which `reproduce` infers.
    recording: str
    signature: str


NATS = "nats@2.10.{} --no-trace --option sync_interval={}"
POWER = " --disk forget-unsynced"
BRISK = "--fault-interval 500ms --fault-duration 100ms --time-limit 8s"
CASES = {
    "redis-replica": Case("redis.toml", "primary.toml", "--workload read-write", "--mode tcp --faults partition --time-limit 10s", "stale-read"),
    "redis-snapshots": Case("snapshots.toml", "redis.toml", "--workload write-verify",
                            "--mode tcp --faults kill --time-limit 10s --recovery-limit 15s", "durability: lost-write"),
    "etcd-15220": Case("etcd@3.5.4", "etcd@3.5.8", "--nodes 3", "--mode tcp", "watch-bookmarkable"),
    "etcd-18089": Case("etcd@3.5.8", "etcd@3.5.16", "--nodes 3", "--mode tcp", "watch-resumable"),
    "nats-6888": Case(NATS.format(22, "2m"), NATS.format(23, "2m"), "--nodes 3 --workload set",
                      "--mode tcp --rate 10 --faults kill-all --time-limit 10s", "lost-element"),
    "redis-power": Case("redis.toml" + POWER, "redis.toml", "--workload write-verify",
                        "--mode lockstep --faults kill --time-limit 10s", "durability: lost-write"),
    "etcd-14370": Case("etcd@3.5.4", "etcd@3.5.5", "--nodes 1 --workload register",
                       f"--mode lockstep --faults kill --rate 100 {BRISK}", "linearizable"),
    "nats-7564": Case(NATS.format(23, "2m") + POWER, NATS.format(23, "2m"), "--nodes 3 --workload set",
                      "--mode lockstep --rate 10 --faults kill --time-limit 20s", "lost-element"),
    "pysyncobj-kills": Case("pysyncobj@0.3.12", "pysyncobj --option snapshot_entries=5000", "--nodes 3",
                            "--faults kill,partition --no-trace --op-timeout 5s", "linearizable"),
    "pysyncobj-partitions": Case("pysyncobj --option snapshot_entries=10", "pysyncobj --option snapshot_entries=5000", "--nodes 3",
                                 "--faults partition --no-trace --op-timeout 5s", "linearizable"),
}


@dataclass
class Series:
    """The measurements of one case."""

    whitewater: str
    directory: Path
    name: str
    limit: int
    out: str

    @property
    def history(self) -> Path:
        return self.directory / self.name

    def command(self, verb: str, system: str, *flags: str) -> Any:
        name, *more = system.split()
        name = str(self.directory / name) if name in SYSTEMS else name
        return output(self.whitewater, verb, "--system", name, *more, *flags, "--out", self.out)

    def run(self, seed: int, *flags: str) -> tuple[bool, float]:
        """Whether a run has the anomaly, and its CPU seconds."""
        case = CASES[self.name]
        stats = self.command("run", case.system, *case.test.split(), *flags, "--seed", str(seed))["stats"]
        return bool(re.search(case.signature, str(stats.get("signatures")))), stats["cpu_ms"] / 1000

    def record(self) -> dict[str, Any]:
        case, script = CASES[self.name], Path(self.out, "traffic.toml")
        is_report = case.signature.startswith("watch")
        for seed in range(1, 61):
            script.write_text(etcd_traffic(seed, progress="bookmarkable" in case.signature) if is_report else "")
            if self.run(seed, str(script), *case.recording.split())[0]:
                self.history.mkdir(exist_ok=True)
                (save_as_etcd_report if is_report else save_as_jepsen)(Path(self.out, "latest"), self.history)
                # Jepsen would not have seen a violation that needs late replies.
                if output(self.whitewater, "check", str(self.history))[0]["verdict"] != "valid":
                    return {"seed": seed}
        raise SystemExit(f"{self.name}: no run failed")

    def reproduce(self, system: str, seed: int, *flags: str) -> dict[str, Any]:
        limits = f"--seed {seed} --jobs 1 --budget {self.limit}s".split()
        return dict(self.command("reproduce", system, str(self.history), *limits, *flags))

    def plain(self, seed: int) -> dict[str, Any]:
        found, total = False, 0.0
        while not found and total < self.limit:
            found, seconds = self.run(seed, "--mode", "lockstep")
            seed, total = seed + 1, total + seconds
        return {"same_kind": found, "cpu_seconds": total}

    def row(self) -> float:
        """Prints the case's row, and returns the ratio of its medians. A miss counts as the limit."""
        case, seeds = CASES[self.name], [1000 * (trial + 1) for trial in range(TRIALS)]
        cached(self.history.with_suffix(".json"), self.record)
        searches = [cached(self.history.with_suffix(f".search.{it}"), partial(self.reproduce, case.system, it)) for it in seeds]
        plains = [cached(self.history.with_suffix(f".plain.{it}"), partial(self.plain, it)) for it in seeds]
        safe = cached(self.history.with_suffix(".safe"), partial(self.reproduce, case.safe, seeds[0], "--runs", "4"))

        times = [[min(it["cpu_seconds"], self.limit) if it["same_kind"] else self.limit for it in trials] for trials in (searches, plains)]
        cells = [", ".join(f"{it:.1f}" if it < self.limit else f">{self.limit}" for it in trials) for trials in times]
        control = {True: "REPRODUCED", False: "another anomaly", None: "none"}[safe["same_kind"]]
        mode = "real time" if "tcp" in case.recording else "lockstep"
        print(f"| `{self.name}` | {mode} | {' | '.join(cells)} | {control} in {safe['runs']} runs |", flush=True)
        return float(statistics.median(times[1]) / statistics.median(times[0]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    parser.add_argument("directory", type=Path, help="for histories and results; existing ones are reused")
    parser.add_argument("cases", nargs="*", default=list(CASES))
    parser.add_argument("--limit", type=int, default=120, help="seconds per trial")
    arguments = parser.parse_args()

    arguments.directory.mkdir(exist_ok=True)
    for name, text in SYSTEMS.items():
        (arguments.directory / name).write_text(text)

    print("| failure | recorded in | `reproduce` | plain seeds | fixed or safe |\n|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as out:
        ratios = [Series(arguments.whitewater, arguments.directory, name, arguments.limit, out).row() for name in arguments.cases]
    print(f"\nAt the median, `reproduce` is {statistics.median(ratios):.1f} times as fast.")


if __name__ == "__main__":
    main()
