#!/usr/bin/env python3
"""Applies the Rust snippets of docs/internals/extending.md to a copy of the sources, and compiles the result."""

import os
import re
import shutil
import subprocess
import tempfile
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def insert(path: Path, pattern: str, text: str) -> None:
    """Inserts `text` after the first match of `pattern`."""
    source = path.read_text()
    anchor = re.search(pattern, source, re.MULTILINE)
    if not anchor:
        raise SystemExit(f"{path.name} no longer matches {pattern!r}: update the recipe")
    path.write_text(source[: anchor.end()] + "\n" + text + source[anchor.end() :])


def main() -> int:
    page = (ROOT / "docs/internals/extending.md").read_text()
    fault, row, check = map(textwrap.dedent, re.findall(r"```rust\n(.*?) *```", page, re.DOTALL))
    # The copy keeps the files' times and the profile of .ci/run, so only the changed crates and their dependants are checked.
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder)
        for file in subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines():
            (copy / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / file, copy / file, follow_symlinks=False)
        insert(copy / "harness/cluster/src/nemesis/kinds/pause.rs", r" KINDS: .* = &\[", fault)
        invariants = copy / "checker/src/invariants"
        insert(invariants / "table.rs", r"^ +LeaderLog .* \{", row)
        insert(invariants / "rules/leader_append_only.rs", r"fn before\(.* \{", check)
        return subprocess.call(["cargo", "check", "--quiet", "--workspace", "--profile", "ci", "--target-dir", str(target)], cwd=copy)


if __name__ == "__main__":
    raise SystemExit(main())
