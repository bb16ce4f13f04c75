#!/usr/bin/env python3
"""Estimates what each heuristic adds to the guided search, and prints a table.

`score --ablate` spends its trials on one heuristic at a time. Here each trial switches off a random quarter of
them, so every trial informs about all. A Poisson regression then fits the finds per CPU second as the product of
a factor for the bug and one for each active heuristic. The same command resumes.
"""

import argparse
import hashlib
import json
import math
import random
import subprocess
from dataclasses import dataclass
from pathlib import Path

# The seeded bugs that take 2 to 20 CPU seconds to find. Easier and harder ones do not distinguish
# between heuristics.
BUGS = """vote-by-last-index late-answer-bumps-term old-answers-count rollback-after-rejection commit-beyond-verified
boot-demands-commit commit-ahead-of-log damage-believed purged-prev-is-conflict old-snapshot-installed
snapshot-without-membership sessions-not-in-snapshot membership-not-rolled-back membership-before-own-commit
membership-when-applied learner-refuses-vote lease-outlives-leadership lease-during-transfer read-answer-lost""".split()
# `rolling-crashes` has no effect in protocol lockstep.
HEURISTICS = """focus moments consequences joins early-heal leader-bias halts action-crash rush follow-ups aim lulls""".split()
OFF_SHARE = 0.25


@dataclass
class Trial:
    factors: set[str]
    """The bug and the active heuristics."""
    cpu_s: float
    found: bool


def design(trials: int, heuristics: list[str], off_share: float) -> dict[str, tuple[str, list[str]]]:
    """The bug and the inactive heuristics of each trial, by name. More trials extend the same design."""
    draw = random.Random(0)
    return {
        f"trial {number}": (BUGS[number % len(BUGS)], [it for it in heuristics if draw.random() < off_share])
        for number in range(trials)
    }


def fit(trials: list[Trial], heuristics: list[str]) -> dict[str, tuple[float, float]]:
    """The factor of each heuristic and the standard error of its logarithm, by iterative proportional fitting."""
    expected = [it.cpu_s for it in trials]
    factors = dict.fromkeys(BUGS + heuristics, 1.0)
    for name in list(factors) * 1000:
        members = [at for at, trial in enumerate(trials) if name in trial.factors]
        if total := sum(expected[at] for at in members):
            step = sum(trials[at].found for at in members) / total
            factors[name] *= step
            for at in members:
                expected[at] *= step
    names = list(factors)
    information = [
        [sum(mean for mean, it in zip(expected, trials, strict=True) if {a, b} <= it.factors) for b in names]
        for a in names
    ]
    variances = dict(zip(names, inverse_diagonal(information), strict=True))
    return {name: (factors[name], math.sqrt(variances[name])) for name in heuristics}


def inverse_diagonal(matrix: list[list[float]]) -> list[float]:
    """The diagonal of a positive semidefinite matrix's inverse, by Gauss-Jordan elimination; large if singular."""
    size = len(matrix)
    rows = [row + [0.0] * size for row in matrix]
    for i in range(size):
        rows[i][i] += 1e-3
        rows[i][size + i] = 1.0
    for i in range(size):
        pivot = [it / rows[i][i] for it in rows[i]]
        rows = [[a - row[i] * b for a, b in zip(row, pivot, strict=True)] for row in rows]
        rows[i] = pivot
    return [rows[i][size + i] for i in range(size)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", type=lambda it: Path(it).resolve())
    parser.add_argument("directory", type=Path)
    parser.add_argument("--trials", type=int, default=304)
    parser.add_argument("--heuristics", nargs="+", default=HEURISTICS)
    parser.add_argument("--off-share", type=float, default=OFF_SHARE)
    arguments = parser.parse_args()
    planned = design(arguments.trials, arguments.heuristics, arguments.off_share)
    entries = (
        f'[[bug]]\nname = "{name}"\nscenario.bug = ["{bug}"]\n'
        f"scenario.heuristics = {json.dumps(['all', *(f'no-{it}' for it in off)])}\n"
        for name, (bug, off) in planned.items()
    )
    # Trial names do not depend on the design or the build, so each combination gets its own directory.
    settings = repr((BUGS, arguments.heuristics, arguments.off_share)).encode()
    out = arguments.directory / hashlib.sha256(settings + arguments.whitewater.read_bytes()).hexdigest()[:12]
    out.mkdir(parents=True, exist_ok=True)
    (out / "list.toml").write_text("\n".join(entries))
    flags = ["--search", "guided", "--repeat", "1", "--cpu", "12s", "--jobs", "1", "--out", out]
    subprocess.run([arguments.whitewater, "score", out / "list.toml", *flags], stdout=subprocess.DEVNULL, check=True)
    lines = (json.loads(it) for it in (out / "trials.1-of-1.jsonl").read_text().splitlines() if it.endswith("}"))
    results = {it["bug"]: it for it in lines}
    trials = []
    for name, (bug, off) in planned.items():
        active = {bug, *arguments.heuristics} - set(off)
        trials.append(Trial(active, results[name]["cpu_s"], bool(results[name]["checks"])))
    print("| heuristic | finds per CPU second, on to off | ± 2 standard errors |\n|---|---|---|")
    for name, (factor, error) in fit(trials, arguments.heuristics).items():
        low, high = (factor * math.exp(sign * 2 * error) for sign in (-1, 1))
        print(f"| `{name}` | {factor:.2f} | {low:.2f} to {high:.2f} |")
    finds, cpu_s = sum(it.found for it in trials), sum(it.cpu_s for it in trials)
    print(f"\n{len(trials)} trials, {finds} finds, {cpu_s / 60:.0f} CPU minutes.")


if __name__ == "__main__":
    main()
