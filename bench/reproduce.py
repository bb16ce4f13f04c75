#!/usr/bin/env python3
"""Records failures, keeps only their histories, and compares `reproduce` with plain seeds in CPU time.

The failures are those of seeded bugs, of mutants of etcd's raft and of products. A search uses other seeds than
the recording, so other nodes lead. Plain seeds are the ordinary runs of a soak. Both sides have the same CPU time, and
must find the history's anomaly or a violation that explains it. The same command resumes.
"""

import argparse
import re
import shutil
import statistics
import tempfile
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import mutants
from measure import cached, output
from saved_forms import etcd_traffic, save_as_etcd_report, save_as_jepsen

REDIS = (Path(__file__).resolve().parent.parent / "docs/examples/redis/replicated.toml").read_text()
SYSTEMS = {
    "redis.toml": REDIS,
    "snapshots.toml": REDIS.replace('"--appendonly", "yes"', '"--save", "1", "1"'),
    "primary.toml": 'client.nodes = ["primary"]\n' + REDIS,
}
MUTANTS = "mutants/system.toml"
GUIDED = "all,no-consequences,no-lulls"  # The heuristics of a soak in protocol lockstep.
WALL_FACTOR = 1.5
# By the start of an anomaly's name, the violations that explain it: see docs/internals/triage.md#the-same-anomaly.
EXPLANATIONS = {"lost-": "missing-entry|state-machine-safety: different|truncated-commit", "stale-read": "read-safety",
                "dirty-read": "state-machine-safety: different", "duplicate": "exactly-once"}


@dataclass
class Case:
    system: str  # The flags that every command gets.
    safe: str  # The same, for a fixed release or a safe configuration.
    test: str  # The cluster and the workload, which `reproduce` infers.
    recording: str
    signature: str
    has_nemesis: bool = True
    public: Path | None = None  # A history that is not recorded here.


def seeded(bug: str, test: str, faults: str, signature: str, has_nemesis: bool = True) -> Case:
    return Case(f"raft --bug {bug}", "raft", test, f"--mode lockstep --no-trace --faults {faults}", signature, has_nemesis)


def mutant(number: int, test: str, faults: str, signature: str, has_nemesis: bool = True) -> Case:
    return Case(f"{MUTANTS} --env MUTANT={number}", MUTANTS, test, f"--mode lockstep --no-trace --faults {faults}", signature, has_nemesis)


NATS = "nats@2.10.{} --no-trace --option sync_interval={}"
POWER = " --disk forget-unsynced"
BRISK = "--fault-interval 500ms --fault-duration 100ms --time-limit 8s"
REGISTERS, SETS, LOGS = (f"--nodes 3 --workload {it}" for it in ("read-write", "set", "log"))
STALE, ANY = "stale-read", "linearizable"
CASES = {
    "read-without-quorum": seeded("read-without-quorum", REGISTERS, "partition,pause", STALE),
    "read-before-own-commit": seeded("read-before-own-commit", REGISTERS, "partition,kill", STALE, has_nemesis=False),
    "ack-before-sync": seeded("ack-before-sync", LOGS, "kill", ANY),
    "quorum-one-short": seeded("quorum-one-short", SETS, "partition", ANY, has_nemesis=False),
    "prev-term-unchecked": seeded("prev-term-unchecked", LOGS, "partition", ANY, has_nemesis=False),
    "retry-applied-twice": seeded("retry-applied-twice", LOGS, "kill,partition", ANY, has_nemesis=False),
    "counter-adds-again": seeded("counter-adds-again", "--nodes 3 --workload counter", "partition,client-links", ANY, has_nemesis=False),
    "txn-in-two-steps": seeded("txn-in-two-steps", "--nodes 3 --workload list-append", "partition", "G1b"),
    "ack-before-write": seeded("ack-before-write", SETS, "kill", ANY),
    "mutant-314": mutant(314, REGISTERS, "partition,kill", STALE),
    "redis-replica": Case("redis.toml", "primary.toml", "--workload read-write", "--mode tcp --faults partition --time-limit 10s", "stale-read"),
    "redis-snapshots": Case("snapshots.toml", "redis.toml", "--workload write-verify",
                            "--mode tcp --faults kill --time-limit 10s --recovery-limit 15s", "durability: lost-write"),
    "etcd-15220": Case("etcd@3.5.4", "etcd@3.5.8", "--nodes 3", "--mode tcp", "watch-bookmarkable"),
    "etcd-18089": Case("etcd@3.5.8", "etcd", "--nodes 3", "--mode tcp", "watch-resumable"),
    "nats-6888": Case(NATS.format(22, "2m"), NATS.format(23, "2m"), "--nodes 3 --workload set",
                      "--mode tcp --rate 10 --faults kill-all --time-limit 10s", "lost-element"),
    "redis-power": Case("redis.toml" + POWER, "redis.toml", "--workload write-verify",
                        "--mode lockstep --faults kill --time-limit 10s", "durability: lost-write"),
    "etcd-14370": Case("etcd@3.5.4", "etcd@3.5.8", "--nodes 1 --workload register",
                       f"--mode lockstep --faults kill --rate 100 {BRISK}", "linearizable"),
    "nats-7564": Case(NATS.format(23, "2m") + POWER, NATS.format(23, "2m"), "--nodes 3 --workload set",
                      "--mode lockstep --rate 10 --faults kill --time-limit 20s", "lost-element"),
    "pysyncobj-kills": Case("pysyncobj@0.3.12", "pysyncobj --option snapshot_entries=5000", "--nodes 3",
                            "--faults kill,partition --no-trace --op-timeout 5s", "linearizable"),
    "pysyncobj-partitions": Case("pysyncobj --option snapshot_entries=10", "pysyncobj --option snapshot_entries=5000", "--nodes 3",
                                 "--faults partition --no-trace --op-timeout 5s", "linearizable"),
}
HELD_BACK = {
    "lease-outlives-leadership": seeded("lease-outlives-leadership", REGISTERS, "partition,pause", STALE, has_nemesis=False),
    "read-round-mixed-up": seeded("read-round-mixed-up", REGISTERS, "partition,pause,delay", STALE),
    "vote-by-last-index": seeded("vote-by-last-index", SETS, "partition,kill", ANY),
    "vote-without-log-check": seeded("vote-without-log-check", SETS, "partition,kill", ANY, has_nemesis=False),
    "commit-beyond-verified": seeded("commit-beyond-verified", LOGS, "partition", ANY),
    "queue-delivers-again": seeded("queue-delivers-again", "--nodes 3 --workload queue", "partition,client-links", ANY, has_nemesis=False),
    "single-answers-before-sync": seeded("single-answers-before-sync", "--nodes 1 --workload set", "kill", ANY),
    "mutant-822": mutant(822, REGISTERS, "partition,kill", STALE),
    "mutant-392": mutant(392, REGISTERS, f"partition,kill --rate 100 {BRISK}", STALE),
    "etcd-raft-leases": Case("etcd-raft --option lease_reads=true", "etcd-raft", REGISTERS,
                             "--mode lockstep --no-trace --faults partition,pause", STALE),
}


@dataclass
class Result:
    is_found: bool  # In at least half of the trials.
    speedup: float


@dataclass
class Series:
    """The measurements of one case."""

    whitewater: str
    directory: Path
    name: str
    case: Case
    limit: int
    out: str

    @property
    def history(self) -> Path:
        return self.directory / self.name

    def command(self, verb: str, system: str, *flags: str) -> Any:
        name, *more = system.split()
        if name == MUTANTS:
            (self.directory / "mutants").mkdir(exist_ok=True)
            cached(self.directory / "mutants.json", partial(mutants.build, "etcd-raft", self.directory / "mutants"))

        name = str(self.directory / name) if name.endswith(".toml") else name
        return output(self.whitewater, verb, "--system", name, *more, *flags, "--out", self.out)

    def run(self, seed: int, *flags: str) -> tuple[str, float]:
        """The signatures of a run, and its CPU seconds."""
        shutil.rmtree(self.out, ignore_errors=True)
        limits = f"--seed {seed} --wall-limit {max(self.limit, 60) if 'tcp' in flags else self.limit}s".split()
        stats = self.command("run", self.case.system, *self.case.test.split(), *flags, *limits)["stats"]
        return str(stats.get("signatures")), stats["cpu_ms"] / 1000

    def record(self) -> dict[str, Any]:
        case, script, run = self.case, self.history.with_suffix(".toml"), Path(self.out, "latest")
        is_report = case.signature.startswith("watch")
        for seed in range(1, 301):
            script.write_text(etcd_traffic(seed, progress="bookmarkable" in case.signature) if is_report else "")
            if not re.search(case.signature, self.run(seed, str(script), *case.recording.split())[0]):
                continue

            self.history.mkdir(exist_ok=True)
            if is_report:
                save_as_etcd_report(run, self.history)
            else:
                save_as_jepsen(run, self.history, case.has_nemesis)

            # Jepsen would not have seen a violation that needs late replies.
            if output(self.whitewater, "check", str(self.history))[0]["verdict"] != "valid":
                return {"seed": seed}
        raise SystemExit(f"{self.name}: no run failed")

    def reproduce(self, system: str, seed: int, *flags: str) -> dict[str, Any]:
        # `--budget` is wall-clock time, so `row` applies the limit on CPU time.
        limits = f"--seed {seed} --jobs 1 --budget {int(WALL_FACTOR * self.limit)}s --shrink 0s".split()
        found = self.command("reproduce", system, str(self.case.public or self.history), *limits, *flags)
        return {**found, "is_found": bool(found["same_kind"])}

    def plain(self, seed: int, wanted: list[dict[str, Any]]) -> dict[str, Any]:
        names = {name for anomaly in wanted for name in anomaly["names"]}
        causes = [cause for name, cause in EXPLANATIONS.items() if any(it.startswith(name) for it in names)]
        total, heuristics = 0.0, ["--heuristics", GUIDED] * self.case.system.startswith(("raft", "etcd-raft", MUTANTS))
        while total < self.limit:
            signatures, seconds = self.run(seed, "--mode", "lockstep", *heuristics)
            seed, total = seed + 1, total + seconds
            if any(re.search(it, signatures) for it in causes) or self.has_anomaly(signatures, names):
                return {"is_found": True, "cpu_seconds": total}
        return {"is_found": False, "cpu_seconds": total}

    def has_anomaly(self, signatures: str, names: set[str]) -> bool:
        """Whether `reproduce` gives the latest run's history one of these names. It prints them before its search."""
        if not re.search(self.case.signature, signatures):
            return False
        history = shutil.copy(Path(self.out, "latest/history.jsonl"), self.directory / "plain.jsonl")
        named = self.command("reproduce", self.case.safe, str(history), "--budget", "1ms", "--shrink", "0s")["wanted"]
        return not names or any(names & set(it["names"]) for it in named)

    def row(self, trials: int) -> Result:
        """Prints the case's row. A miss counts as the limit."""
        case, seeds = self.case, [1000 * (trial + 1) for trial in range(trials)]
        if case.public is None:
            cached(self.history.with_suffix(".json"), self.record)

        searches = [cached(self.history.with_suffix(f".search.{it}"), partial(self.reproduce, case.system, it)) for it in seeds]
        plains = [cached(self.history.with_suffix(f".plain.{it}"), partial(self.plain, it, searches[0]["wanted"])) for it in seeds]
        safe = cached(self.history.with_suffix(".safe"), partial(self.reproduce, case.safe, seeds[0], "--runs", "5"))

        times = [[min(it["cpu_seconds"], self.limit) if it["is_found"] else self.limit for it in series] for series in (searches, plains)]
        cells = [", ".join(f"{it:.1f}" if it < self.limit else f">{self.limit}" for it in series) for series in times]
        control = "REPRODUCED" if safe["is_found"] else "another anomaly" if safe["found"] else "none"
        print(f"| `{self.name}` | {'yes' if case.has_nemesis else 'no'} | {' | '.join(cells)} | {control} in {safe['runs']} runs |", flush=True)

        search, plain = map(statistics.median, times)
        return Result(statistics.median_low(times[0]) < self.limit, plain / search)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    parser.add_argument("directory", type=Path, help="for histories and results; existing ones are reused")
    parser.add_argument("cases", nargs="*", help="names, or files of public register histories to search on etcd with local reads")
    parser.add_argument("--held-back", action="store_true", help="adds the cases that `reproduce` was not tuned with")
    parser.add_argument("--limit", type=int, default=60, help="seconds per trial")
    parser.add_argument("--trials", type=int, default=3)
    arguments = parser.parse_intermixed_args()

    directory = arguments.directory.resolve()
    directory.mkdir(exist_ok=True)
    for name, text in SYSTEMS.items():
        (directory / name).write_text(text)

    cases = HELD_BACK.copy() if arguments.held_back else {}
    for name in arguments.cases or ([] if arguments.held_back else CASES):
        local_reads = Case("etcd --option serializable_reads=true", "etcd", "--workload register", "", "linearizable", False, Path(name))
        cases[Path(name).stem] = (CASES | HELD_BACK).get(name, local_reads)

    print("| failure | nemesis events | `reproduce` | plain seeds | fixed or safe |\n|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as scratch:
        series = [Series(arguments.whitewater, directory, name, case, arguments.limit, f"{scratch}/runs") for name, case in cases.items()]
        results = [it.row(arguments.trials) for it in series]

    found, speedup = sum(it.is_found for it in results), statistics.median(it.speedup for it in results)
    worst = min(it.speedup for it in results)
    print(f"\n`reproduce` found {found} of {len(results)}. At the median, it is {speedup:.1f} times as fast, and at worst {worst:.1f} times.")


if __name__ == "__main__":
    main()
