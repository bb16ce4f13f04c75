"""Print statements for a replay. Each result is a line of JSON on stdout, after a marker."""

from __future__ import annotations

import json
import re
from typing import TypedDict

import gdb

NAMES_MAX = 10


class Statement(TypedDict):
    location: str
    expressions: list[str]
    condition: str | None


def emit(**record: object) -> None:
    print("\nwhitewater " + json.dumps(record))


def evaluate(expression: str) -> gdb.Value:
    """Go names a variable that has escaped to the heap by its pointer, `&name`."""
    try:
        return gdb.parse_and_eval(expression)
    except gdb.error as error:
        missing = re.match(r'No symbol "(\w+)"', str(error))
        if not missing or not gdb.lookup_symbol(f"&{missing[1]}")[0]:
            raise
        return evaluate(re.sub(rf"""(?<![\w.$"])(?<!'&){missing[1]}\b""", f"(*'&{missing[1]}')", expression))


def show(expression: str) -> str:
    try:
        return str(evaluate(expression))
    except (gdb.error, UnicodeError) as error:
        return f"<{error}>"


def arguments() -> list[str]:
    try:
        block: gdb.Block | None = gdb.newest_frame().block()
    except RuntimeError:
        return []
    while block and not block.function:
        block = block.superblock
    # Go lists unnamed results as arguments.
    return [it.name.lstrip("&") for it in block or [] if it.is_argument and not it.name.startswith("~")]


class Probe(gdb.Breakpoint):
    def __init__(self, location: str, index: int, statement: Statement) -> None:
        super().__init__(location, internal=True)
        self.index, self.statement = index, statement
        self.remarks: list[str] = []

    def stop(self) -> bool:
        condition, values = self.statement["condition"], self.remarks.copy()
        try:
            if condition and not evaluate(condition):
                return False
        except gdb.error as error:
            # Omitting the hit would claim that the condition was false.
            values.append(f"condition=<{error}>")

        values += [f"{it}={show(it)}" for it in self.statement["expressions"] or arguments()]
        frame = gdb.newest_frame()
        time, node = round(float(frame.read_register("now")) * 1e9), int(frame.read_register("node"))
        emit(hit={"statement": self.index, "time": time, "node": node, "values": " ".join(values)})
        return False


def resolve(location: str) -> str:
    """gdb knows a Go function only with its whole package path, so a suffix is looked up here."""
    if gdb.lookup_global_symbol("runtime.allglen") and not re.search(r"[:']|^\*", location):
        suffix = re.sub(r"[.*\[\]^$\\]", r"\\\g<0>", location)
        listing = gdb.execute(f"with language c -- info functions -q {suffix}$", to_string=True)
        names = sorted(set(re.findall(rf"\s((?:\S*[./])?{re.escape(location)})(?:[(;]|$)", listing, re.MULTILINE)))
        if len(names) > 1 and location not in names:
            raise gdb.error("It may be " + " or ".join(names[:NAMES_MAX]))
        if not names and "/" not in location:
            raise gdb.error("There is no such function. If it is inlined everywhere, name its FILE:LINE.")
        location = f"'{names[0] if len(names) == 1 else location}'"

    rest, places = gdb.decode_line(location)
    if rest or not places:
        raise gdb.error("That is not a function or FILE:LINE.")
    return location


def add(index: int, statement: Statement) -> None:
    location = resolve(statement["location"])
    probe = Probe(location, index, statement)

    # gdb 13 added `locations`. A line without code gets the breakpoint of a later one.
    lines = {it.source[1] for it in getattr(probe, "locations", []) if it.source}
    wanted = re.search(r":(\d+)$", location)
    if probe.pending:
        raise gdb.error("It has no code.")
    if wanted and lines and int(wanted[1]) not in lines:
        probe.remarks.append(f"(at line {min(lines)}, the next with code)")


def run_prints(statements: list[Statement]) -> None:
    for index, statement in enumerate(statements):
        try:
            add(index, statement)
        except gdb.error as error:
            emit(refused=f"cannot print at {statement['location']}: {error}")
            return

    gdb.execute("handle all nostop noprint")
    gdb.execute("continue")
    emit(complete=not gdb.selected_inferior().threads())
