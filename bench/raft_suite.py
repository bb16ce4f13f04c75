#!/usr/bin/env python3
"""Runs `conform --raft` on the Raft libraries, and rewrites their columns of results/bugs/raft-suite.tsv, or checks them.

A run of Ratis takes about 25 CPU seconds, and a case has several runs.
"""

import argparse
from pathlib import Path

from measure import cached, output

MATRIX = Path(__file__).resolve().parent.parent / "results/bugs/raft-suite.tsv"
RESULTS = {"pass": "held", "fail": "failed", "known": "failed", "not-offered": "skipped", "not-reached": "inconclusive"}
NOT_RUN = "not-run"
# Each library has open bugs, which a case meets by chance, and chance leaves others inconclusive. If many cases no longer hold,
# the suite has stopped testing, or accuses correct code.
HELD_SHARE_MIN = 0.6
# No case may fail on this one.
CORRECT = "raft"

# The results of one system, by case.
Column = dict[str, str]


def read_matrix() -> dict[str, Column]:
    """Returns the recorded results, by system."""
    header, *rows = (line.split("\t") for line in MATRIX.read_text().splitlines() if not line.startswith("#"))
    return {system: {row[0]: row[index] for row in rows} for index, system in enumerate(header[1:], start=1)}


def write_matrix(matrix: dict[str, Column]) -> None:
    """Replaces the rows, and keeps the comments. The first system, the built-in Raft, gives the order of the cases."""
    lines = [line for line in MATRIX.read_text().splitlines() if line.startswith("#")]
    lines.append("\t".join(["case", *matrix]))
    for case in dict.fromkeys(case for column in matrix.values() for case in column):
        lines.append("\t".join([case, *(column.get(case, NOT_RUN) for column in matrix.values())]))
    MATRIX.write_text("\n".join(lines) + "\n")


def run_suite(whitewater: str, directory: Path, system: str, cases: list[str]) -> Column:
    """Returns a system's results for these cases or all, from its saved report or a new one."""
    command = [whitewater, "conform", system, "--raft", "--out", str(directory), *(f"--case={it}" for it in cases)]
    report = cached(directory / f"{system}.json", lambda: output(*command))
    return {row["id"]: RESULTS[row["status"]] for row in report["rows"]}


def check(system: str, recorded: Column, current: Column) -> bool:
    """Prints the differences, and returns whether the system passes."""
    for case in recorded | current:
        before, now = recorded.get(case, NOT_RUN), current.get(case, NOT_RUN)
        if before != now:
            print(f"{system}: {case}: {before} -> {now}")

    results = [current.get(case) for case, before in recorded.items() if before == "held"]
    held, failed = results.count("held"), results.count("failed")
    print(f"{system}: of {len(results)} cases that held, {held} still hold and {failed} fail", flush=True)
    return (failed == 0 or system != CORRECT) and held >= max(1, HELD_SHARE_MIN * len(results))


def main() -> int:
    matrix = read_matrix()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    parser.add_argument("directory", type=Path, help="for runs and reports; an existing SYSTEM.json is reused")
    parser.add_argument("system", nargs="?", choices=list(matrix), help="only this system")
    parser.add_argument("--check", action="store_true", help="keep the file, and fail if many cases no longer hold, or the built-in Raft fails one")
    arguments = parser.parse_args()

    passes = True
    for system in [arguments.system] if arguments.system else list(matrix):
        if arguments.check:
            held = {case: result for case, result in matrix[system].items() if result == "held"}
            passes &= check(system, held, run_suite(arguments.whitewater, arguments.directory, system, list(held)))
        else:
            matrix[system] = run_suite(arguments.whitewater, arguments.directory, system, [])
            write_matrix(matrix)
    return 0 if passes else 1


if __name__ == "__main__":
    raise SystemExit(main())
