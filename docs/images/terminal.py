#!/usr/bin/env python3
"""Usage: terminal.py WHITEWATER

Runs the README's commands for etcd, and records them in terminal.svg. Omitted lines of output are shown as "…".
"""

import re
import shlex
import subprocess
import sys
import tempfile
from html import escape
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The lines of each command's output that are shown.
SHOWN = {
    "soak": r"^failed .*\n|^violation .*\n(?: .*\n)+|^may be .*\n.*\n|^smallest .*\n",
    "run": r"^violation .*\n|^ +[\d.]+s client \w+: compact .*\n",
    "export": r"^note: packed .*\n(?: .*\n)*",
    "replay": r"^(?:replay|gone) .*\n(?: .*\n)*",
}
RED, GREEN = "#ff7b72", "#7ee787"
COLOURS = {"$": "#79c0ff", "failed": RED, "violation": RED, "replay": GREEN, "gone": GREEN, "…": "#8b949e"}
COLUMNS, CHARACTER_PX, LINE_PX, MARGIN_PX = 96, 8.4, 18, 14
COMMAND_S, LINE_S = 1.5, 0.1


def excerpt(output: str, pattern: str) -> list[str]:
    lines, end = [], 0
    for found in re.finditer(pattern, output, re.MULTILINE):
        lines += ["…"] * bool(output[end : found.start()].strip()) + found[0].splitlines()
        end = found.end()
    if not lines:
        raise SystemExit(f"nothing matches {pattern!r} in:\n{output}")
    return lines


def record(whitewater: Path) -> list[str]:
    section = (HERE.parent.parent / "README.md").read_text().partition("## Find a bug")[2]
    lines = []
    with tempfile.TemporaryDirectory() as directory:
        for command in section.split("```")[1].splitlines()[1:]:
            _, *arguments = shlex.split(command, comments=True)
            result = subprocess.run([whitewater, *arguments], cwd=directory, capture_output=True, check=False)
            shown = excerpt((result.stdout + result.stderr).decode(), SHOWN[arguments[0]])
            lines += [f"$ whitewater {shlex.join(arguments)}", *shown, ""]
    return lines[:-1]


def svg(lines: list[str]) -> str:
    """Each line appears after a delay. A viewer without animations shows all of them."""
    texts, delay = [], 0.0
    for number, line in enumerate(lines):
        colour = COLOURS.get(line.partition(" ")[0], "#e6edf3")
        shown = line if len(line) <= COLUMNS else line[: COLUMNS - 1] + "…"
        place = f'x="{MARGIN_PX}" y="{MARGIN_PX + LINE_PX * (number + 1) - 4}"'
        texts.append(f'<text {place} fill="{colour}" style="animation-duration:{delay:.1f}s">{escape(shown)}</text>\n')
        delay += COMMAND_S if line[:1] in ("$", "") else LINE_S
    size = f"{COLUMNS * CHARACTER_PX + 2 * MARGIN_PX:.0f} {len(lines) * LINE_PX + 2 * MARGIN_PX}"
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {size}" xml:space="preserve">\n'
        "<style>text{font:14px ui-monospace,Menlo,Consolas,monospace;white-space:pre;animation:wait step-end}\n"
        "@keyframes wait{from{opacity:0}}@media (prefers-reduced-motion){text{animation:none}}</style>\n"
        f'<rect width="100%" height="100%" rx="6" fill="#0d1117"/>\n{"".join(texts)}</svg>\n'
    )


if __name__ == "__main__":
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    (HERE / "terminal.svg").write_text(svg(record(Path(sys.argv[1]).resolve())))
