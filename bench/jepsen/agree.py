#!/usr/bin/env python3
"""Compares the verdicts of `whitewater check` with those of Elle and Knossos.

    bench/jepsen/agree.py WHITEWATER DIR

You supply the peers: Clojure, Elle, Knossos and their dependencies, as JAR files in DIR/jars or as sources in DIR/src.
DIR/data may hold the `good` and `bad` directories of Knossos's `data/cas-register`.

It lists each disagreement, and keeps the histories in DIR/histories.

A simulated history has 10 to 60 operations of two to five clients, and about a tenth are indeterminate. Transactions come
from seven stores, and are checked at six levels. Elle gets `:wfr-keys?`, and also `:sequential-keys?` at the session
levels and `:linearizable-keys?` at the strict one. Knossos uses its WGL search, and half of the simulated registers serve
stale reads. Its own histories are under the Eclipse Public License 1.0. The names of anomalies are not compared.
"""

import argparse
import json
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random

import stores


@dataclass
class Check:
    column: str
    kind: str
    level: str
    path: Path
    must_hold: bool
    ours: str = ""
    theirs: str = ""
    has_no_order: bool = False
    is_confirmed: bool = False


def planned(folder: Path, seeds: range) -> Iterator[Check]:
    """Writes the simulated histories, and yields a check for each history and level."""
    histories = folder / "histories"
    histories.mkdir(exist_ok=True)

    for seed in seeds:
        store = stores.STORES[seed % len(stores.STORES)]
        for kind in ("list-append", "rw-register"):
            path = histories / f"{kind}-{seed}.edn"
            path.write_text(stores.transactions(store, kind, Random(seed)))
            for level in stores.LEVELS:
                yield Check(f"Elle, {kind}", kind, level, path, must_hold=level in store.guarantees)

        has_stale_reads = seed % 2 == 1
        path = histories / f"cas-register-{seed}.edn"
        path.write_text(stores.register(has_stale_reads, Random(seed)))
        yield Check("Knossos, simulated", "cas-register", "linearizable", path, must_hold=not has_stale_reads)

    for path in sorted(folder.glob("data/*/*.edn")):
        yield Check("Knossos, its own", "cas-register", "linearizable", path, must_hold=path.parent.name == "good")


def ask_whitewater(whitewater: str, checks: list[Check]) -> None:
    batches: dict[str, list[Check]] = defaultdict(list)
    for check in checks:
        batches["--model=cas-register" if check.kind == "cas-register" else f"--consistency={check.level}"].append(check)

    for flag, batch in batches.items():
        command = [whitewater, "check", "--format=json", "--verify", flag, *(str(it.path) for it in batch)]
        output = subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout
        results = {it["subject"]: it for it in json.loads(output)}
        for check in batch:
            result = results[str(check.path)]
            if result["harness_failures"]:
                raise SystemExit(f"{check.path}, {check.level}: {result['harness_failures']}")

            check.ours = result["verdict"]
            evidence = result["checks"][0]["evidence"] or {}
            check.has_no_order = any(it.get("anomaly") == "no-order" for it in [evidence, *evidence.get("others", [])])
            verified = [it["reason"] for it in result["checks"] if (it["name"], it["verdict"]) == ("verified", "valid")]
            check.is_confirmed = any("no-order" in it for it in verified)


def ask_peers(folder: Path, checks: list[Check]) -> None:
    program = Path(__file__).resolve().with_name("verdicts.clj")
    # The optimising compiler costs more than it saves on histories this short.
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", "src:jars/*", "clojure.main", str(program)]
    requests = "".join(f"{it.level} {it.kind} {it.path.relative_to(folder)}\n" for it in checks)
    output = subprocess.run(command, cwd=folder, input=requests, stdout=subprocess.PIPE, text=True, check=True).stdout
    for check, verdict in zip(checks, output.split(), strict=True):
        check.theirs = verdict


def figures(checks: list[Check]) -> dict[str, int]:
    verdicts = [(it.ours, it.theirs) for it in checks]
    correct = [it for it in checks if it.must_hold]
    return {
        "histories": len({it.path for it in checks}),
        "checks": len(checks),
        "both valid": verdicts.count(("valid", "valid")),
        "both a violation": verdicts.count(("violation", "violation")),
        "a violation only for whitewater": verdicts.count(("violation", "valid")),
        "a violation only for the peer": verdicts.count(("valid", "violation")),
        "whitewater undecided": sum(it.ours == "unknown" for it in checks),
        "the peer undecided": sum(it.theirs == "unknown" for it in checks),
        "violations with `no-order`": sum(it.has_no_order for it in checks),
        "of these, confirmed by `--verify`": sum(it.has_no_order and it.is_confirmed for it in checks),
        "checks that are known to be valid": len(correct),
        "of these, rejected by whitewater": sum(it.ours == "violation" for it in correct),
        "rejected by the peer": sum(it.theirs == "violation" for it in correct),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("whitewater")
    parser.add_argument("dir", type=Path)
    parser.add_argument("--histories", type=int, default=70, help="simulated histories of each kind")
    arguments = parser.parse_args()

    checks = list(planned(arguments.dir, range(arguments.histories)))
    ask_whitewater(arguments.whitewater, checks)
    ask_peers(arguments.dir, checks)

    for check in checks:
        if check.ours != check.theirs:
            print(f"{check.path}, {check.level}: whitewater {check.ours}, peer {check.theirs}")

    titles = sorted({it.column for it in checks})
    columns = [figures([it for it in checks if it.column == title]) for title in titles]
    print(f"\n| | {' | '.join(titles)} |\n|---|{'---|' * len(titles)}")
    for name in columns[0]:
        print(f"| {name} | {' | '.join(f'{it[name]:,}' for it in columns)} |")


if __name__ == "__main__":
    main()
