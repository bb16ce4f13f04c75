#!/usr/bin/env python3
"""Lists the bugs, pages, examples, kits, systems and steps that no check runs, and the counts of bugs that the manual gets wrong."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import bugs
import turns
import tutorial
from tutorial import files

ROOT = turns.ROOT
EXAMPLES = "docs/examples/"
# The places that can run an example, besides the commands of the manual.
CHECKS = [".ci/*", "results/bugs/bugs.tsv", "*.rs"]


def unlisted() -> Iterator[str]:
    needed = {f"bugs {it.system}" for it in bugs.read()}
    pages = (it for it in files("README.md", "docs/*.md") if ROOT / it != tutorial.TUTORIAL)
    needed |= {f"page {it}" for it in pages if tutorial.runnable(ROOT / it)}
    needed |= {f"kit {Path(it).parent.name.removesuffix('-go')}" for it in files("node/kits/*/system.toml")}
    needed |= {f"step {it}" for it in re.findall(r"(?m)^(\w+) +in-turn ", (ROOT / ".ci/run").read_text()) if it != "kits"}
    suites = re.findall(r"(?m)^case\t(.*)", (ROOT / "results/bugs/raft-suite.tsv").read_text())[0]
    # Ratis takes minutes for each case, and docs/evidence/bugs.md says that its results are not checked.
    needed |= {f"suite {it}" for it in suites.split("\t") if it != "ratis"}
    needed |= {f"system {Path(it).parent.name}" for it in files("node/adapters/*/system.toml")}

    checks = turns.read()
    yield from (f"`{it.name}` has no cost: run .ci/nightly '^{it.name}$' --record" for it in checks if it.seconds is None)
    for name in sorted(needed - {re.sub("^(adapter|product) ", "system ", it.name) for it in checks}):
        yield f".ci/turns.tsv lacks `{name}`"

    # A row is often a copy of another.
    for check in checks:
        kind, _, subject = check.name.partition(" ")
        is_named = re.search(rf"(?<![\w.-]){re.escape(subject)}(?![\w.@-])", check.command)
        if kind in ("page", "bugs", "kit", "step", "suite", "adapter", "product", "test") and not is_named:
            yield f"the command of `{check.name}` does not name {subject}"


def unused() -> Iterator[str]:
    """A directory of examples is one program, so a check need only name a part of it."""
    texts = [(ROOT / it).read_text() for it in files(*CHECKS)]
    # A row that is commented out runs nothing.
    texts = [re.sub(r"(?m)^#.*", "", it) for it in texts]
    texts += [block.text for page in files("README.md", "docs/*.md") for block in tutorial.runnable(ROOT / page)]
    text = "\n".join(texts)
    for name in sorted({Path(it.removeprefix(EXAMPLES)).parts[0] for it in files(EXAMPLES)}):
        if not re.search(rf"examples/{re.escape(name)}(?![\w.-])", text):
            yield f"no check uses {EXAMPLES}{name}"


def miscounted() -> Iterator[str]:
    count = Counter(it.kind for it in bugs.read())
    for page, claim in [
        ("README.md", f"{count['published']} published bugs and {count['jepsen']} of Jepsen's findings"),
        ("docs/evidence/bugs.md", f"{count['published']} published bugs"),
        ("docs/evidence/bugs.md", f"{count['new']} of its own"),
        ("docs/evidence/bugs.md", f"These {count['jepsen']} findings"),
    ]:
        if claim not in (ROOT / page).read_text():
            yield f"{page} must say `{claim}`, as results/bugs/bugs.tsv does"


if __name__ == "__main__":
    raise SystemExit("\n".join([*unlisted(), *unused(), *miscounted()]) or None)
