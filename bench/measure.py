"""Helpers shared by the measurement scripts."""

import json
import resource
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any


def children_cpu_s() -> float:
    """The CPU time of reaped children. Traced programs are not among them; see `traced_cpu_ms` in run.json."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def output(*command: str) -> Any:
    """Runs a whitewater command and returns its JSON output, whatever the verdict."""
    result = subprocess.run([*command, "--format", "json"], capture_output=True, text=True, check=False)
    if not result.stdout:
        raise SystemExit(f"{' '.join(command)}: exit code {result.returncode}\n{result.stderr[-2000:]}")
    return json.loads(result.stdout)


def cached(path: Path, measure: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Returns the measurement saved at `path`, or takes and saves it, so that a series can resume."""
    if not path.exists():
        path.write_text(json.dumps(measure()))
    result: dict[str, Any] = json.loads(path.read_text())
    return result


def counts(verdicts: Iterable[str]) -> str:
    """Summarises verdicts, as in `98 valid, 2 unknown`."""
    return ", ".join(f"{count:,} {verdict}" for verdict, count in Counter(verdicts).most_common())
