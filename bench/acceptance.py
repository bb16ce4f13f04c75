#!/usr/bin/env python3
"""Accepts a night's early causes as whitewater suggests, and counts the later ones that this hides.

    bench/acceptance.py WHITEWATER DIR nats@2.12.2

It soaks the script of each cause of the first half hour, and collects the suggested entries in DIR/known.toml. It then
soaks every script with those entries, under other seeds. Run it from the project's root. A second
invocation reuses the finished soaks in DIR.
"""

import argparse
import json
import os
import re
import subprocess
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

EARLY_MINUTES = 30

Json = dict[str, Any]


def soak(arguments: argparse.Namespace, cause: Json, stage: str, flags: list[str]) -> Path:
    """Soaks a cause's script, and returns the soak's directory."""
    out: Path = arguments.dir / stage / cause["name"]
    summary = out / "latest/summary.json"
    if not summary.exists() or json.loads(summary.read_text())["state"] != "ended":
        command = [arguments.whitewater, "soak", cause["scenario"], "--system", arguments.system, "--out", str(out)]
        fixed = ["--jobs", "1", "--pack", "none", "--no-known-bugs"]
        done = subprocess.run([*command, *fixed, *flags], capture_output=True, text=True, check=False)
        if done.returncode not in (0, 1, 3):
            raise SystemExit(f"{cause['name']}: {done.stderr}")
    return out / "latest"


def suggested(arguments: argparse.Namespace, cause: Json) -> str:
    folder = soak(arguments, cause, "accept", ["--seed", "1", "--runs", "2", "--shrink", arguments.shrink])
    entries = "".join(re.findall(r"```toml\n(.*?)```", (folder / "summary.md").read_text(), re.DOTALL))
    return re.sub(r"(?m)^reason = .*", f'reason = "{cause["name"]}"', entries)


def outcome(arguments: argparse.Namespace, cause: Json) -> tuple[str, str]:
    """What becomes of a cause's script: with the entries, and with their signatures alone."""
    known = arguments.dir / "known.toml"
    # The budget allows for experiments, and cuts the shrinking of a red soak short.
    folder = soak(arguments, cause, "test", ["--seed", "101", "--runs", "3", "--shrink", "4s", "--known", str(known)])
    groups = json.loads((folder / "summary.json").read_text())["groups"]
    planned = [it for it in groups if "experiment" not in it["first"]]
    if not planned:
        return "did not fail", "did not fail"

    has_signatures = all(it["is_known"] or "remarks" in it for it in planned)
    return "red" if any(it["counting"] for it in groups) else "accepted", "accepted" if has_signatures else "red"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("whitewater")
    parser.add_argument("dir", type=Path)
    parser.add_argument("system")
    parser.add_argument("--shrink", default="1m", help="the budget for each signature of an early cause")
    arguments = parser.parse_args()

    night = Path("results/bugs/nights", arguments.system.replace("@", "-") + ".toml")
    causes = [it for it in tomllib.loads(night.read_text())["cause"] if "scenario" in it]
    early = [it for it in causes if it["minute"] <= EARLY_MINUTES]

    totals: Counter[str] = Counter()
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        entries = "\n".join(pool.map(lambda it: suggested(arguments, it), early))
        (arguments.dir / "known.toml").write_text(entries)

        for cause, (result, by_symptom) in zip(causes, pool.map(lambda it: outcome(arguments, it), causes), strict=True):
            age = "early" if cause in early else "later"
            print(f"{age} {cause['name']}: {result}; by symptom alone, {by_symptom}", flush=True)
            totals.update([f"{age}, {result}", f"{age}, by symptom alone {by_symptom}"])

    for name, count in sorted(totals.items()):
        print(f"{name}: {count}")


if __name__ == "__main__":
    main()
