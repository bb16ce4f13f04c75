#!/usr/bin/env python3
"""Reads results/bugs/bugs.tsv, and prints NAME|FILE|SYSTEM for each of its rows."""

import argparse
import re
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TABLE = "results/bugs/bugs.tsv"
ROW = re.compile(r"([^\t|]+)\t(published|new|jepsen)\t([^\t]+)\t(found|missed|-)\t.*")


@dataclass(frozen=True)
class Bug:
    name: str
    kind: str
    file: str
    real_time: str
    system: str
    has_rate: bool


def read() -> Iterator[Bug]:
    names, files = set[str](), set[str]()
    for number, line in enumerate((ROOT / TABLE).read_text().splitlines(), start=1):
        if not line or line.startswith("#"):
            continue
        if not (row := ROW.fullmatch(line)):
            raise SystemExit(f"{TABLE}:{number}: expected the columns that the top of the file lists, with tabs between them")
        if row[1] in names or row[3] in files:
            raise SystemExit(f"{TABLE}:{number}: an earlier row has this name or this file")
        names.add(row[1])
        files.add(row[3])

        try:
            test = tomllib.loads((ROOT / row[3]).read_text())
            yield Bug(row[1], row[2], row[3], row[4], test["system"], "evidence" in test.get("expect", {}))
        except (OSError, KeyError, tomllib.TOMLDecodeError) as error:
            raise SystemExit(f"{TABLE}:{number}: {row[3]} is no test with a `system`: {error}") from None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", nargs="?", default=".*", help="only the rows whose real-time result matches this regular expression")
    parser.add_argument("--without-rate", action="store_true", help="only the rows whose test has no `expect.evidence`")
    args = parser.parse_args()
    for bug in list(read()):
        if re.fullmatch(args.results, bug.real_time) and not (args.without_rate and bug.has_rate):
            print(bug.name, bug.file, bug.system, sep="|")


if __name__ == "__main__":
    main()
