#!/usr/bin/env python3
"""Runs the default soak of a product for some CPU hours, and prints its cost and its findings.

The same command resumes the soak in DIRECTORY. Once the hours are spent, it only prints the figures.
"""

import argparse
import json
import signal
import subprocess
from pathlib import Path
from typing import Any

SAMPLE_SECONDS = 20
Record = dict[str, Any]


def lines(path: Path) -> list[Record]:
    """The complete lines of a JSON Lines file, which may be absent or still growing."""
    text = path.read_bytes() if path.exists() else b""
    return [json.loads(line) for line in text.split(b"\n")[:-1]]


def runs(soak: Path) -> list[Record]:
    """The finished runs, each with the soak's CPU `minutes` at its end."""
    records = [line for line in lines(soak / "runs.jsonl") if line["about"] == "run"]
    spent = 0
    for record in records:
        spent += record["cpu_ms"]
        record["minutes"] = spent / 60e3
    return records


def minutes(soak: Path) -> float:
    return max((float(run["minutes"]) for run in runs(soak)), default=0)


def sample(pid: int, soak: Path) -> Record:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    disk = subprocess.run(["du", "-sb", "--exclude=running", f"{soak}/"], capture_output=True, check=False)
    return {
        "minutes": minutes(soak),
        "rss_mb": int(status.get("VmRSS", "0").split()[0]) * 1024 / 1e6,
        "descriptors": len(list(Path(f"/proc/{pid}/fd").iterdir())),
        "disk_mb": int((disk.stdout or b"0").split()[0]) / 1e6,
    }


def spend(command: list[str], directory: Path, hours: float) -> None:
    """Runs the soak, and samples its resources."""
    soak = directory / "latest"
    with subprocess.Popen(command) as child, (directory / "resources.jsonl").open("a") as samples:
        try:
            while minutes(soak) < hours * 60:
                try:
                    raise SystemExit(f"the soak ended early, with exit code {child.wait(SAMPLE_SECONDS)}")
                except subprocess.TimeoutExpired:
                    print(json.dumps(sample(child.pid, soak)), file=samples, flush=True)
        finally:
            child.send_signal(signal.SIGTERM)


def print_cost(records: list[Record], samples: list[Record]) -> None:
    verdicts = [run["verdict"] for run in records]
    counts = ", ".join(f"{verdicts.count(name)} {name}" for name in sorted(set(verdicts)))
    print(f"{len(records)} runs in {records[-1]['minutes']:.0f} CPU minutes: {counts}")

    faults = (fault for run in records for fault in run.get("faults", {}).items())
    actions = [counts for kind, counts in faults if kind.startswith("action-")]
    effective, injected = (sum(counts[key] for counts in actions) for key in ("effective", "injected"))
    print(f"{effective} of {injected} actions took effect ({effective / max(injected, 1):.0%})")

    costs = sorted((run.get("cost_ms", 0) for run in records), reverse=True)
    share = sum(costs[: -(-len(costs) // 20)]) / max(sum(costs), 1)
    print(f"the costliest twentieth of the runs took {share:.0%} of the runs' CPU time")

    print("\n| CPU hour | most RSS, MB | most descriptors | most disk, MB |\n|---|---|---|---|")
    for hour in sorted({int(it["minutes"] // 60) for it in samples}):
        own = [it for it in samples if it["minutes"] // 60 == hour]
        most = (f"{max(it[key] for it in own):.0f}" for key in ("rss_mb", "descriptors", "disk_mb"))
        print(f"| {hour + 1} | {' | '.join(most)} |")


def print_signatures(records: list[Record]) -> None:
    by_signature: dict[str, list[Record]] = {}
    for run in records:
        for cause in run.get("causes", []):
            by_signature.setdefault(cause["signature"], []).append(run)

    print("\n| signature | runs | first seed | CPU minutes |\n|---|---|---|---|")
    for signature, failed in by_signature.items():
        print(f"| `{signature}` | {len(failed)} | {failed[0]['seed']} | {failed[0]['minutes']:.1f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("directory", type=Path)
    parser.add_argument("system", metavar="NAME@VERSION")
    parser.add_argument("--hours", type=float, default=4, help="CPU hours, shrinking included (default: 4)")
    arguments = parser.parse_args()

    directory = arguments.directory / arguments.system
    directory.mkdir(parents=True, exist_ok=True)
    if minutes(directory / "latest") < arguments.hours * 60:
        # A soak that is limited by runs can resume on any later day.
        plan = ["--system", arguments.system, "--mode", "lockstep", "--runs", "1000000", "--seed", "20000"]
        spend([arguments.whitewater, "soak", *plan, "--out", str(directory)], directory, arguments.hours)

    if not (records := runs(directory / "latest")):
        raise SystemExit(f"{directory} has no runs")
    print_cost(records, lines(directory / "resources.jsonl"))
    print_signatures(records)


if __name__ == "__main__":
    main()
