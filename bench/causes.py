#!/usr/bin/env python3
"""Counts the causes to which the failures of `night.py` were attributed.

A cause in results/bugs/nights/*.toml has these fields:

kind              `published` if we found it upstream, otherwise `new`; or `false-alarm`
upstream          the closest report or fix, which may have another trigger or cover only part of the cause
duplicate_of      a cause with the same fix, mistake or origin
doubt             why a maintainer may not call it a bug: `design-limit` or `assertion-only`
known_before      we had met it, or listed its upstream report, before the soak
runs, minute      the number of failing runs, and the CPU minute of the first
evidence          `reproduced` if the script `scenario` fails; otherwise `inferred` from the records and the source
fixed_in          the earliest release in which we saw a fix
script_shows_fix  the script fails on the soak's release, and passes on NATS 2.15.3 or etcd 3.7.5 because of that fix
retest            the seeds that were tried, usually two or three, and their results
"""

import tomllib
from collections import Counter
from pathlib import Path
from typing import Any

NIGHTS = Path(__file__).resolve().parent.parent / "results/bugs/nights"


def figures(causes: list[dict[str, Any]]) -> dict[str, int]:
    real = [it for it in causes if it["kind"] in ("published", "new")]
    distinct = [it for it in real if "duplicate_of" not in it]
    doubts = Counter(it["doubt"] for it in distinct if "doubt" in it)
    bugs = [it for it in distinct if "doubt" not in it]
    signatures = Counter(signature for it in causes for signature in it["signatures"])

    return {
        "signatures that the soak reported": len(signatures),
        "false alarms, since corrected": sum(it["kind"] == "false-alarm" for it in causes),
        "causes in the product": len(real),
        "causes without a script": sum("scenario" not in it for it in real),
        "causes that we knew beforehand": sum(it.get("known_before", False) for it in real),
        "duplicates of another cause": len(real) - len(distinct),
        "design limits": doubts["design-limit"],
        "failed assertions without other harm": doubts["assertion-only"],
        "**bugs**: the causes less the last three rows": len(bugs),
        "bugs found within 5 CPU minutes": sum(it["minute"] <= 5 for it in bugs),
        "bugs found within 30 CPU minutes": sum(it["minute"] <= 30 for it in bugs),
        "bugs that we knew beforehand": sum(it.get("known_before", False) for it in bugs),
        "bugs with a script": sum("scenario" in it for it in bugs),
        "bugs whose script shows a later fix": sum(it.get("script_shows_fix", False) for it in bugs),
        "further bugs whose fix we read in the source": sum("fixed_in" in it and not it.get("script_shows_fix") for it in bugs),
        "signatures with several causes": sum(count > 1 for count in signatures.values()),
        "causes with several signatures": sum(len(it["signatures"]) > 1 for it in real),
    }


def main() -> None:
    paths = sorted(NIGHTS.glob("*.toml"))
    columns = [figures(tomllib.loads(path.read_text(encoding="utf-8"))["cause"]) for path in paths]

    print(f"| | {' | '.join(path.stem for path in paths)} | total |\n|---|---|{'---|' * len(paths)}")
    for name in columns[0]:
        counts = [it[name] for it in columns]
        print(f"| {name} | {' | '.join(map(str, counts))} | {sum(counts)} |")


if __name__ == "__main__":
    main()
