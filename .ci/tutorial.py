#!/usr/bin/env python3
"""Follows docs/start/tutorial.md as a reader would, and checks the outcome of every command.

A `python` block replaces node.py or, if it is indented, methods of its class. In a `console` block, the
output under a command gives the expected exit code and violated checks. Its other text is not compared.
"""

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

PAGE = Path(__file__).resolve().parent.parent / "docs/start/tutorial.md"
END_OF_CLASS = '\n\nif __name__ == "__main__":'


def methods(code: str) -> dict[str, str]:
    return {found[1]: found[0] for found in re.finditer(r"^    def (\w+).*\n(?:\n* {8}.*\n)+", code, re.MULTILINE)}


def edit(source: str, block: str) -> str:
    """Applies a `python` block to the source of node.py."""
    if not block.startswith(" "):
        return block
    old, new = methods(source), methods(block)
    if "\n".join(new.values()) != block:
        raise SystemExit(f"an indented block must consist of methods:\n{block}")
    for name, method in new.items():
        if name in old:
            source = source.replace(old[name], method)
        else:
            source = source.replace(END_OF_CLASS, f"\n{method}{END_OF_CLASS}")
    return source


def check(whitewater: Path, args: list[str], shown: str, cwd: Path, verbose: bool) -> None:
    """Runs a command, and compares its outcome with the output that the page shows."""
    expected = set(re.findall(r"^violation +([a-z-]+)", shown, re.MULTILINE))
    expected.update(re.findall(r"^  ([a-z-]+) ", shown.partition("Also violated")[2], re.MULTILINE))
    fails = bool(expected)
    earlier = set(cwd.glob("results/runs/*/verdict.json"))
    # Nodes start often, so bypass version managers' slow shims for python3.
    env = {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    env.pop("PYTHONDONTWRITEBYTECODE", None)
    done = subprocess.run([str(whitewater), *args], cwd=cwd, env=env, capture_output=True, text=True, timeout=600)
    violated = {
        result["name"]
        for path in set(cwd.glob("results/runs/*/verdict.json")) - earlier
        for result in json.loads(path.read_text())["checks"]
        if result["verdict"] == "violation"
    }
    if verbose:
        print(done.stdout)
    if done.returncode != int(fails) or not expected <= violated:
        raise SystemExit(
            f"{done.stderr}{done.stdout}\nexpected exit code {int(fails)} and violations {sorted(expected)}, "
            f"got {done.returncode} and {sorted(violated)}"
        )


def follow(whitewater: Path, cwd: Path, verbose: bool) -> None:
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    if {language for language, _ in blocks} != {"python", "toml", "console"}:
        raise SystemExit("the page must have `python`, `toml` and `console` blocks, and no others")
    for language, block in blocks:
        if language == "python":
            node = cwd / "node.py"
            node.write_text(edit(node.read_text(), block))
            continue
        if language == "toml":
            system = cwd / "system.toml"
            system.write_text(system.read_text().replace(f"# {block}", block))
            continue
        for session in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            command, _, shown = session.partition("\n")
            print("$", command, flush=True)
            program, *args = shlex.split(command)
            if program == "cd":
                cwd /= args[0]
            elif program == "whitewater":
                check(whitewater, args, shown, cwd, verbose)
            else:
                raise SystemExit(f"unsupported command: {command}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", type=Path, help="path of the binary")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="work in DIR, and leave the finished Raft there")
    parser.add_argument("--verbose", action="store_true", help="print the outputs, to update the page")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        folder = args.keep or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        follow(args.whitewater.resolve(), folder, args.verbose)


if __name__ == "__main__":
    main()
