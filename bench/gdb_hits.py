#!/usr/bin/env python3
"""Compares the cost of a conditional breakpoint under the stub with its cost in a native gdb.

Usage: bench/gdb_hits.py WHITEWATER, with cc and gdb in PATH. Both run on one CPU, where they are fastest.
"""

import argparse
import os
import subprocess
import tempfile
import time
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1] / "harness/tests/fixtures/gdb/loops.c"
HITS = 20_000


def seconds(debugger: list[str], program: list[str], hits: int) -> float:
    """The real time of a session that stops at the last of so many hits."""
    commands = ["--ex", f"break mix if index == {hits - 1}", "--ex", "continue", "--ex", "print index"]
    began = time.monotonic()
    done = subprocess.run([*debugger, *commands, *program, str(hits)], capture_output=True, text=True, check=True)
    if f"$1 = {hits - 1}\n" not in done.stdout:
        raise SystemExit(f"{debugger[0]} did not stop at the last hit:\n{done.stdout}")
    return time.monotonic() - began


def hit_ms(debugger: list[str], program: list[str]) -> float:
    return (seconds(debugger, program, HITS + 1) - seconds(debugger, program, 1)) / HITS * 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    whitewater: str = parser.parse_args().whitewater
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])

    with tempfile.TemporaryDirectory() as folder:
        program = f"{folder}/loops"
        subprocess.run(["cc", "-O2", "-g", "-pthread", "-o", program, SOURCE, "-ldl"], check=True)
        stub = hit_ms([whitewater, "exec", "--seed", "1", "--at", "0"], [program])
        native = hit_ms(["gdb", "-batch", "--ex", "start"], ["--args", program])
    print(f"a conditional hit costs {stub:.2f} ms, {stub / native:.1f} times the {native:.2f} ms of a native gdb")


if __name__ == "__main__":
    main()
