#!/usr/bin/env python3
"""Checks one register history as JSON Lines and as EDN, and prints the ratio of their CPU times."""

import argparse
import json
import tempfile
from pathlib import Path

from measure import children_cpu_s, output


def cost(whitewater: str, path: Path) -> float:
    before = children_cpu_s()
    if output(whitewater, "check", str(path))["verdict"] != "valid":
        raise SystemExit(f"{path.name} is not valid")
    return children_cpu_s() - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    whitewater = parser.parse_args().whitewater

    with tempfile.TemporaryDirectory() as directory:
        lines, edn = Path(directory, "history.jsonl"), Path(directory, "history.edn")
        with lines.open("w") as as_lines, edn.open("w") as as_edn:
            for at in range(400_000):
                kind, f, key = ("invoke", "ok")[at % 2], ("write", "read")[at // 2 % 2], at // 200
                value, process = None if at % 4 == 2 else at // 4 + 1, at // 2 % 5
                print(json.dumps({"time": at * 10**6, "process": process, "type": kind, "f": f, "key": key, "value": value}), file=as_lines)
                print(f"{{:time {at * 10**6}, :process {process}, :type :{kind}, :f :{f}, :value [{key} {value or 'nil'}]}}", file=as_edn)
        fast, slow = (min(cost(whitewater, path) for _ in range(5)) for path in (lines, edn))

    print(f"200,000 operations: {fast:.2f} s as JSON Lines, {slow:.2f} s as EDN, a ratio of {slow / fast:.1f}")


if __name__ == "__main__":
    main()
