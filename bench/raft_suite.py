#!/usr/bin/env python3
"""Runs `conform --raft` on the Raft libraries, and rewrites the table in docs/evidence/bugs.md."""

import argparse
from pathlib import Path

from measure import cached, output

PAGE = Path(__file__).resolve().parent.parent / "docs/evidence/bugs.md"
MARKER = "<!-- The rest is generated: bench/raft_suite.py WHITEWATER DIR -->\n"
SYSTEMS = ["raft", "etcd-raft", "hashicorp-raft", "openraft", "raft-rs", "pysyncobj", "ratis"]
CELLS = {"pass": "held", "fail": "**failed**", "known": "**failed**", "not-offered": "skipped", "not-reached": "inconclusive"}


def rows(whitewater: str, directory: Path, system: str) -> dict[str, dict[str, str]]:
    """Returns a system's rows by id, from its saved report or a new one."""
    command = [whitewater, "conform", system, "--raft", "--out", str(directory)]
    report = cached(directory / f"{system}.json", lambda: output(*command))
    return {row["id"]: row for row in report["rows"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    parser.add_argument("directory", type=Path, help="for runs and reports; an existing SYSTEM.json is reused")
    arguments = parser.parse_args()
    reports = {system: rows(arguments.whitewater, arguments.directory, system) for system in SYSTEMS}
    lines = ["", f"| scenario | {' | '.join(SYSTEMS)} |", "|---" * (len(SYSTEMS) + 1) + "|"]
    for case in reports["raft"]:
        cells = (CELLS[report[case]["status"]] if case in report else "not run" for report in reports.values())
        lines.append(f"| `{case}` | {' | '.join(cells)} |")
    PAGE.write_text(PAGE.read_text().partition(MARKER)[0] + MARKER + "\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
