#!/usr/bin/env python3
"""Runs `conform --raft` on the Raft libraries, and rewrites the table in docs/RAFT-SUITE.md."""

import argparse
import json
import subprocess
from pathlib import Path

PAGE = Path(__file__).resolve().parent.parent / "docs" / "RAFT-SUITE.md"
MARKER = "<!-- The rest is generated: .ci/raft_suite.py WHITEWATER DIR -->\n"
SYSTEMS = ["raft", "etcd-raft", "hashicorp-raft", "openraft", "raft-rs", "pysyncobj"]
CELLS = {"pass": "held", "fail": "**failed**", "not-offered": "not offered", "not-reached": "not reached"}


def rows(whitewater: str, directory: Path, system: str) -> dict[str, dict[str, str]]:
    """Returns a system's rows by id, from its saved report or a new one."""
    report = directory / f"{system}.json"
    if not report.exists():
        command = [whitewater, "conform", system, "--raft", "--format", "json", "--out", str(directory)]
        result = subprocess.run(command, stdout=subprocess.PIPE, check=False)
        if result.returncode not in (0, 1):
            raise SystemExit(f"{system}: exit code {result.returncode}")
        report.write_bytes(result.stdout)
    return {row["id"]: row for row in json.loads(report.read_text())["rows"]}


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
    lines.append("")
    for system, report in reports.items():
        for case, row in report.items():
            if row["status"] != "pass" or "without PreVote" in row["detail"]:
                lines.append(f"- {system}, `{case}`: {row['detail'].splitlines()[0]}")
    PAGE.write_text(PAGE.read_text().partition(MARKER)[0] + MARKER + "\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
