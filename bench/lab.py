#!/usr/bin/env python3
"""Soaks solutions of MIT's Raft lab, and prints how many build, get all invariants and show a bug.

Each solution gets one soak on one core, with the defaults and without shrinking, up to its first failure. The cost of a finding is
the CPU time of all runs up to the first that fails, including the nodes and excluding the build. Results
stay in OUT, and a second call resumes. It fetches nothing: SOLUTION is a directory of yours.
"""

import argparse
import json
import signal
import statistics
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from measure import cached

INVARIANTS = {"election-safety", "leader-append-only", "log-matching", "leader-completeness", "state-machine-safety"}


def wait(process: subprocess.Popen[str], runs: Path) -> str:
    """Interrupts a soak at its first failure, and returns its standard error."""
    while True:
        try:
            return process.communicate(timeout=0.5)[1]
        except subprocess.TimeoutExpired:
            if runs.exists() and '"verdict":"violation"' in runs.read_text():
                process.send_signal(signal.SIGINT)
                return process.communicate()[1]


def soak(arguments: argparse.Namespace, solution: str, out: Path) -> dict[str, Any]:
    command = [arguments.whitewater, "soak", "--system", solution, "--for", arguments.length, "--seed", str(arguments.seed),
               "--jobs", "1", "--shrink", "0s", "--out", str(out)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        errors = wait(process, out / "latest" / "runs.jsonl")
    summary = out / "latest" / "summary.json"
    if not (out / "latest" / "runs.jsonl").exists():
        return {"error": " ".join(errors.partition("error:")[2].split())[:120]}

    lines = [json.loads(line) for line in (out / "latest" / "runs.jsonl").read_text().splitlines()]
    checks = {name for line in lines if line["about"] == "checks" for name in line["checks"]}
    cpu_s, first_s = 0.0, None
    for run in (line for line in lines if line["about"] == "run"):
        cpu_s += run.get("cpu_ms", 0) / 1000
        if first_s is None and run["verdict"] == "violation":
            first_s = cpu_s

    totals = json.loads(summary.read_text())
    return {"has_invariants": INVARIANTS <= checks, "cpu_s": cpu_s, "first_s": first_s, "runs": totals["runs"],
            "undecided": totals["undecided"], "signatures": [group["signature"] for group in totals["groups"]]}


def row(solution: str, result: dict[str, Any]) -> str:
    if "error" in result:
        return f"{solution}: {result['error']}"
    invariants = "all invariants" if result["has_invariants"] else "some invariants"
    first = "no finding" if result["first_s"] is None else f"first finding after {result['first_s']:.1f} s"
    counts = f"{result['runs']} runs in {result['cpu_s']:.0f} CPU s, {result['undecided']} undecided"
    return "\n    ".join([f"{solution}: {invariants}, {counts}, {first}", *result["signatures"]])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("out", type=Path)
    parser.add_argument("solutions", nargs="+", metavar="solution")
    parser.add_argument("--for", dest="length", default="1m", help="the length of each soak (default: 1m)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=1, help="soaks at once")
    arguments = parser.parse_args()
    arguments.out.mkdir(parents=True, exist_ok=True)

    def measure(solution: str) -> dict[str, Any]:
        name = solution.strip("/").replace("/", "-")
        result = cached(arguments.out / f"{name}.json", lambda: soak(arguments, solution, arguments.out / name))
        print(row(solution, result), flush=True)
        return result

    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = list(pool.map(measure, arguments.solutions))
    built = [it for it in results if "error" not in it]
    costs = [it["first_s"] for it in built if it["first_s"] is not None]
    print(f"\n{len(built)} of {len(results)} build, {sum(it['has_invariants'] for it in built)} get all invariants, {len(costs)} show a bug")
    if costs:
        print(f"first finding: median {statistics.median(costs):.1f} CPU s, highest {max(costs):.1f}")


if __name__ == "__main__":
    main()
