#!/usr/bin/env python3
"""Shrinks the failures that soaks have kept, with each build of whitewater, and prints what is left.

Record the soaks with `--shrink 0s`. A shrink has one job, so on an idle core its budget is CPU time.
Results are kept in OUT, and a later call resumes.
"""

import argparse
import json
import re
import statistics
from functools import partial
from pathlib import Path
from typing import Any

from measure import cached, children_cpu_s, output


def recorded_steps(run: Path) -> int:
    """The operations and faults of a run."""
    operations = (run / "history.jsonl").read_text().count('"type":"invoke"')
    return operations + (run / "faults.jsonl").read_text().count('"op":"inject"')


def shrink(program: str, run: Path, signature: str, budget: str, scenario: Path) -> dict[str, Any]:
    before = children_cpu_s()
    flags = [f"--check={signature}", "--jobs=1", f"--budget={budget}", f"--out={scenario}"]
    try:
        result = output(program, "shrink", str(run), *flags)
    except SystemExit:
        result = {"operations": 0, "runs": 0, "traced_cpu_ms": 0}

    # A workload that is still generated has no known size.
    steps = result["operations"] + result["fault_events"] if result["operations"] else recorded_steps(run)
    return {"steps": steps, "runs": result["runs"], "cpu": children_cpu_s() - before + result["traced_cpu_ms"] / 1000}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    parser.add_argument("failures", nargs="+", metavar="SOAK[=TEXT]", help="TEXT selects signatures")
    parser.add_argument("--program", action="append", required=True, help="a build; give one for each column")
    parser.add_argument("--budget", default="60s")
    arguments = parser.parse_args()

    steps: dict[str, list[int]] = {program: [] for program in arguments.program}
    for soak, _, text in (it.partition("=") for it in arguments.failures):
        groups = json.loads(Path(soak, "summary.json").read_text())["groups"]
        for group in (it for it in groups if it["kept"] and text in it["signature"]):
            run, signature = Path(soak, group["kept"]), group["signature"]
            name = re.sub(r"\W+", "-", f"{signature} {run.name[-8:]}")
            cells = [f"`{signature}`", f"{recorded_steps(run):,}"]

            for program, left in steps.items():
                scenario = arguments.out / Path(program).name / f"{name}.toml"
                measure = partial(shrink, program, run, signature, arguments.budget, scenario)
                result = cached(scenario.with_suffix(".json"), measure)
                left.append(result["steps"])
                cells.append(f"{result['steps']:,} ({result['runs']} runs, {result['cpu']:.0f} s)")
            print("|", " | ".join(cells), "|", flush=True)

    for program, left in steps.items():
        print(f"{program}: median {statistics.median(left)}; {sum(it <= 25 for it in left)} of {len(left)} at most 25")


if __name__ == "__main__":
    main()
