#!/usr/bin/env python3
"""Counts the causes to which the failures of `night.py` were attributed. Needs Python 3.11."""

import tomllib
from pathlib import Path
from typing import Any

NIGHTS = Path(__file__).resolve().parent.parent / "results/bugs/nights"


def figures(causes: list[dict[str, Any]]) -> dict[str, int]:
    real = [it for it in causes if it["kind"] in ("published", "new")]
    return {
        "real causes after 5 CPU minutes": sum(it["minute"] <= 5 for it in real),
        "after 30 minutes": sum(it["minute"] <= 30 for it in real),
        "after 4 hours": len(real),
        "of these, reproduced by a script": sum(it["evidence"] == "reproduced" for it in real),
        "fixed by a later release": sum("fixed_in" in it for it in real),
        "false alarms": sum(it["kind"] == "false-alarm" for it in causes),
        "runs with an unattributed failure": sum(it["runs"] for it in causes if it["kind"] == "unattributed"),
    }


def main() -> None:
    paths = sorted(NIGHTS.glob("*.toml"))
    columns = [figures(tomllib.loads(path.read_text(encoding="utf-8"))["cause"]) for path in paths]

    print(f"| | {' | '.join(path.stem for path in paths)} |\n|---|{'---|' * len(paths)}")
    for name in columns[0]:
        print(f"| {name} | {' | '.join(str(it[name]) for it in columns)} |")


if __name__ == "__main__":
    main()
