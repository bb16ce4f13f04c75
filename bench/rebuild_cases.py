#!/usr/bin/env python3
"""Compiles a server once for each change in bench/rebuilds.toml, as a case of bench/rebuilds.py.

Each file NAME.patch in the case's directory, such as an upstream commit, gives a further build without that patch.
The measurements use the commits 975fdff16 and 1161b41fc of NATS.
"""

import argparse
import fnmatch
import os
import re
import subprocess
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def shell(script: str, case: Path, **variables: str) -> None:
    environment = {**os.environ, "ROOT": str(ROOT), "CASE": str(case), **variables}
    subprocess.run(["sh", "-ec", script], cwd=case, env=environment, check=True)


def insert(path: Path, head: str, code: str) -> None:
    """Inserts code at the start of the function whose declaration contains `head`, or else at the file's end."""
    pattern = rf"{re.escape(head)}[^{{;]*\{{" if head else r"\Z"
    text = path.read_text()
    ends = [it.end() for it in re.finditer(pattern, text)]
    if len(ends) != 1:
        raise SystemExit(f"{path}: {head!r} occurs {len(ends)} times")
    path.write_text(f"{text[:ends[0]]}\n{code}\n{text[ends[0]:]}")


def main() -> None:
    servers = tomllib.loads((ROOT / "bench/rebuilds.toml").read_text())
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", choices=servers)
    parser.add_argument("case", type=lambda it: Path(it).resolve())
    parser.add_argument("--builds", default="*", help="a pattern for the names of the changes")
    arguments = parser.parse_args()

    server, case = servers[arguments.server], arguments.case
    case.mkdir(parents=True, exist_ok=True)
    if not (case / "source/.git").exists():
        shell(f"{server['prepare']}\nchmod -R u+w source; cd source; git init -q; git add -f .", case)
    (case / "args").write_text(server["args"].format(root=ROOT, case=case))

    patches = [it.stem for it in sorted(case.glob("*.patch"))]
    for name in ["old", *fnmatch.filter([*server["changes"], *patches], arguments.builds)]:
        if (case / name).exists():
            continue

        shell("git -C source checkout -q .", case)
        if name in patches:
            shell('git -C source apply --reverse "$CASE/$NAME.patch"', case, NAME=name)
        for file, head, code in server["changes"].get(name, []):
            insert(case / "source" / file, head, code)
        shell(server["build"], case, NAME=name)


if __name__ == "__main__":
    main()
