#!/usr/bin/env python3
"""Follows a page of the manual as a reader would, and checks the exit codes and violated checks of its commands.

It runs the blocks `sh` and `console`, in a copy of the examples. A `text` block before the next of those shows their output.
A command must exit with 1 if it has `--until violation` or shows a violation, and otherwise with 0. Comments before a block
change that:

    <!-- ci skip: WHY -->           the block cannot run here
    <!-- ci before: COMMAND -->     makes what the reader would have
    <!-- ci replace: OLD -> NEW --> changes the commands' text
    <!-- ci exit: 1 0|3 -->         the allowed exit codes of each command

In the tutorial, a `python` block replaces node.py or, if it is indented, methods of its class.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TUTORIAL = ROOT / "docs/start/tutorial.md"
END_OF_CLASS = '\n\nif __name__ == "__main__":'
# What the commands of the manual read from a checkout.
COPIED = ["docs/examples", "node", "results/corpus"]
# A soak or a search for minutes or hours gets this long.
SHORT = "20s"
TIMEOUT_S = 1800
BLOCK = re.compile(r"^((?:<!-- ci .*\n)*)```(\w*)\n((?s:.*?))^```$", re.MULTILINE)
STRAY = re.compile(r"<!--\s*ci\b|(```|~~~) *(sh|bash|zsh|shell|console)\b", re.IGNORECASE)


@dataclass
class Block:
    line: int
    language: str
    text: str
    comments: list[tuple[str, str]]
    shown: str = ""

    def said(self, key: str) -> list[str]:
        return [value for name, value in self.comments if name == key]


@dataclass
class Command:
    text: str
    shown: str = ""


def files(*patterns: str) -> list[str]:
    """The files that a commit of the working tree would have."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *patterns]
    return [it for it in subprocess.check_output(command, cwd=ROOT, text=True).split("\0")[:-1] if os.path.lexists(ROOT / it)]


def blocks(page: Path) -> list[Block]:
    text, found = page.read_text(), list[Block]()
    # What looks like commands, or like a comment on them, must not be ignored.
    rest = BLOCK.sub(lambda it: "\n" * it[0].count("\n"), text)
    if stray := STRAY.search(rest):
        line = rest.count("\n", 0, stray.start()) + 1
        raise SystemExit(f"{page}:{line}: only a closed block `sh` or `console` runs, without indentation and right after its comments")

    for it in BLOCK.finditer(text):
        comments = re.findall(r"<!-- ci (\w+): (.*) -->", it[1])
        block = Block(text.count("\n", 0, it.start(2)) + 1, it[2], it[3], comments)
        if len(comments) != it[1].count("\n") or {name for name, _ in comments} - {"skip", "before", "replace", "exit"}:
            raise SystemExit(f"{page}:{block.line}: a comment is not understood")
        if re.search(r"(?m)^```", block.text):
            raise SystemExit(f"{page}:{block.line}: this block is not closed before the next one")
        if not block.language:
            raise SystemExit(f"{page}:{block.line}: name the block's language: `sh` for commands, or `text` for output")
        is_ignored = block.language not in ("sh", "console") and STRAY.match(f"```{block.language}")
        if is_ignored or block.language == "console" and not block.text.startswith("$ "):
            raise SystemExit(f"{page}:{block.line}: put commands into a block `sh`, or after `$ ` in a block `console`")
        if any(replacement.count(" -> ") != 1 for replacement in block.said("replace")):
            raise SystemExit(f"{page}:{block.line}: a replacement is OLD -> NEW")
        if any(replacement.split(" -> ")[0] not in block.text for replacement in block.said("replace")):
            raise SystemExit(f"{page}:{block.line}: a replacement matches nothing")

        if block.language == "text" and found and found[-1].language == "sh" and not found[-1].shown:
            found[-1].shown = block.text
        found.append(block)
    return found


def runnable(page: Path) -> list[Block]:
    return [it for it in blocks(page) if it.language in ("sh", "console") and not it.said("skip")]


def commands(block: Block) -> Iterator[Command]:
    if block.language == "console":
        for session in re.split(r"^\$ ", block.text, flags=re.MULTILINE)[1:]:
            yield Command(*session.split("\n", 1))
        return

    lines, text = block.text.splitlines(keepends=True), ""
    for number, line in enumerate(lines, start=1):
        text += line
        # bash only warns about a here-document without its end.
        if not line.endswith("\\\n") and not subprocess.run(["bash", "-n"], input=text, capture_output=True, text=True).stderr:
            yield Command(text.strip(), block.shown if number == len(lines) else "")
            text = ""
    if text:
        raise SystemExit(f"line {block.line}: this is no command: {text}")


def violations(output: str) -> set[str]:
    first = re.findall(r"^violation +([a-z-]+)", output, re.MULTILINE)
    return {*first, *re.findall(r"^  ([a-z-]+) ", output.partition("Also violated")[2], re.MULTILINE)}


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


@dataclass
class Shell:
    """Keeps the working directory and the variables from one command to the next."""

    variables: dict[str, str]
    verdicts: set[Path] = field(default_factory=set)

    @property
    def cwd(self) -> Path:
        return Path(self.variables["PWD"])

    def run(self, command: str) -> tuple[int, str]:
        with tempfile.NamedTemporaryFile("r") as saved:
            script = f"set -a -o pipefail\n{command}\nset -- $?; env -0 >{saved.name}; exit $1"
            done = subprocess.run(
                ["bash", "-c", script],
                cwd=self.cwd,
                env=self.variables,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
                timeout=TIMEOUT_S,
            )
            self.variables = dict(it.split("=", 1) for it in saved.read().split("\0") if it) or self.variables
        return done.returncode, done.stderr + done.stdout

    def newly_violated(self) -> set[str]:
        new = set(self.cwd.glob("results/runs/*/verdict.json")) - self.verdicts
        self.verdicts |= new
        return {it["name"] for path in new for it in json.loads(path.read_text())["checks"] if it["verdict"] == "violation"}


def check(block: Block, shell: Shell, verbose: bool) -> Iterator[str]:
    """Runs a block, and yields how its outcome differs from the page."""
    for preparation in block.said("before"):
        code, output = shell.run(preparation)
        if code != 0:
            yield f"{output}\n`{preparation}` exited with {code}"

    steps = list(commands(block))
    by_default = [str(int("--until violation" in it.text or bool(violations(it.shown)))) for it in steps]
    allowed = " ".join(block.said("exit")).split() or by_default
    if len(allowed) != len(steps):
        raise SystemExit(f"line {block.line}: there are {len(steps)} commands, and exit codes for {len(allowed)}")

    for command, codes in zip(steps, allowed, strict=True):
        text = re.sub(r"(--for|--budget) \d+[mh]\b", rf"\1 {SHORT}", command.text)
        for replacement in block.said("replace"):
            old, new = replacement.split(" -> ")
            text = text.replace(old, new)
        print("$", text, flush=True)

        code, output = shell.run(text)
        expected, violated = violations(command.shown), shell.newly_violated() | violations(output)
        print(output if verbose else "".join(re.findall(r"(?m)^SKIPPED .*\n", output)), end="")
        if str(code) not in codes.split("|") or not expected <= violated:
            yield f"{output}\n`{text}` must exit with {codes} and violate {sorted(expected)}, but gave {code} and {sorted(violated)}"


def follow(page: Path, shell: Shell, verbose: bool) -> Iterator[str]:
    if not runnable(page):
        raise SystemExit(f"{page} has no command to run")
    for block in blocks(page):
        if why := block.said("skip"):
            print(f"line {block.line} is not run: {why[0]}")
        elif block.language in ("sh", "console"):
            yield from (f"{it} ({page.name}, line {block.line})" for it in check(block, shell, verbose))
        elif page == TUTORIAL and block.language == "python":
            node = shell.cwd / "node.py"
            node.write_text(edit(node.read_text(), block.text))
        elif page == TUTORIAL and block.language == "toml":
            system = shell.cwd / "system.toml"
            system.write_text(system.read_text().replace(f"# {block.text}", block.text))


def open_shell(whitewater: Path, folder: Path) -> Shell:
    for file in files(*COPIED):
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / file, folder / file, follow_symlinks=False)

    # Nodes start often, so bypass version managers' slow shims for python3.
    path = os.pathsep.join([str(whitewater.parent), str(Path(sys.executable).parent), os.environ["PATH"]])
    variables = {**os.environ, "PATH": path, "PWD": str(folder), "CHECKOUT": str(ROOT), "WHITEWATER_DEFAULT_SEED": "1"}
    for name in "PYTHONDONTWRITEBYTECODE", "CARGO_TARGET_DIR":
        variables.pop(name, None)
    return Shell(variables)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("whitewater", type=Path, help="path of the binary")
    parser.add_argument("pages", type=Path, nargs="*", default=[TUTORIAL], help="default: the tutorial")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="work in DIR, and leave the results there")
    parser.add_argument("--verbose", action="store_true", help="print the outputs, to update the page")
    args = parser.parse_args()

    has_failed = False
    for page in args.pages:
        with tempfile.TemporaryDirectory() as temporary:
            shell = open_shell(args.whitewater.resolve(), (args.keep or Path(temporary)).resolve())
            for difference in follow(page.resolve(), shell, args.verbose):
                print(difference, file=sys.stderr, flush=True)
                has_failed = True
    return int(has_failed)


if __name__ == "__main__":
    raise SystemExit(main())
