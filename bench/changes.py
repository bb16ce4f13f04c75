#!/usr/bin/env python3
"""Tests prepared changes against their bases, on one core each, and prints a row for each.

    bench/changes.py WHITEWATER DIR CASE...

A case is a directory with the builds `new` and `old`, and a file `args` with other flags, such as `--system nats`.
A row has the exit codes with and without --allow-doubts. A soak is stopped once it has blamed the change.
A second invocation reuses the finished soaks in DIR.
"""

import argparse
import json
import shlex
import subprocess
import time
from pathlib import Path


def is_blamed(summary: Path) -> bool:
    return summary.exists() and json.loads(summary.read_text())["outcome"] == "failed"


def soak(arguments: argparse.Namespace, case: Path, out: Path) -> None:
    builds = [*shlex.split((case / "args").read_text()), "--binary", f"{case}/new", "--base", f"{case}/old"]
    fixed = ["--for", arguments.length, "--allow-doubts", "--jobs", "1", "--pack", "none", "--fresh", "--out", out]
    with subprocess.Popen([arguments.whitewater, "soak", *builds, *fixed], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None and not is_blamed(out / "latest/summary.json"):
            time.sleep(1)
        process.terminate()


def row(arguments: argparse.Namespace, case: Path) -> str:
    out = arguments.dir / case.name
    path = out / "latest/summary.json"
    if not path.exists() or (json.loads(path.read_text())["state"] != "ended" and not is_blamed(path)):
        soak(arguments, case, out)

    summary = json.loads(path.read_text())
    if "change" not in summary:
        raise SystemExit(f"{case}: {summary['problem']}")

    # The flag changes only the verdict, which a merge gives anew.
    merge = [arguments.whitewater, "soak", "merge", out / "latest", "--out", out / "strict"]
    strict = subprocess.run(merge, capture_output=True, check=False).returncode

    failures = "; ".join(f"{it['signature']} ({it['standing']})" for it in summary["change"]["failures"])
    effort = f"{summary['runs']} runs, {summary['violations']} failed, {(summary['cpu_ms'] or 0) // 1000} CPU s"
    return f"| {case.name} | {summary['exit_code']}, {strict} | {effort} | {summary['change']['verdict']} | {failures} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("whitewater")
    parser.add_argument("dir", type=Path)
    parser.add_argument("cases", type=Path, nargs="+")
    parser.add_argument("--for", dest="length", default="10m")

    arguments = parser.parse_args()
    for case in arguments.cases:
        print(row(arguments, case), flush=True)


if __name__ == "__main__":
    main()
