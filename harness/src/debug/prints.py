"""Print statements for a replay. Each result is a line of JSON on stdout, after a marker."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, TypedDict

import gdb

if TYPE_CHECKING:
    # gdb has already run that file in this namespace.
    from session import evaluate, resolve


class Statement(TypedDict):
    location: str
    expressions: list[str]
    condition: str | None


def emit(**record: object) -> None:
    print("\nwhitewater " + json.dumps(record))


def show(expression: str) -> str:
    try:
        # A printer that fails gives no text.
        return str(evaluate(expression)) or "<unavailable>"
    except (gdb.error, UnicodeError) as error:
        return f"<{error}>"


def arguments() -> list[str]:
    try:
        block: gdb.Block | None = gdb.newest_frame().block()
    except RuntimeError:
        return []
    while block and not block.function:
        block = block.superblock
    # Go lists unnamed results as arguments, and the dictionary of a generic function.
    return [it.name.lstrip("&") for it in block or [] if it.is_argument and not it.name.startswith(("~", "."))]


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


def add(location: str, index: int, statement: Statement) -> None:
    probe = Probe(location, index, statement)

    # gdb 13 added `locations`. A line without code gets the breakpoint of a later one.
    lines = {it.source[1] for it in getattr(probe, "locations", []) if it.source}
    wanted = re.search(r":(\d+)$", location)
    if probe.pending:
        raise gdb.error("It has no code.")
    if wanted and lines and int(wanted[1]) not in lines:
        probe.remarks.append(f"(at line {min(lines)}, the next with code)")


def refusal(index: int, statement: Statement) -> str | None:
    try:
        for location in resolve(statement["location"]):
            add(location, index, statement)
    except gdb.error as error:
        return str(error)
    return None


def run_prints(statements: list[Statement], continues: bool) -> None:
    # The user's gdbinit may have changed the first two.
    for setting in "print pretty off", "print array off", "may-call-functions off":
        gdb.execute(f"set {setting}")
    refusals = [refusal(*it) for it in enumerate(statements)]
    nodes = [it.name for it in gdb.selected_inferior().threads()]
    imports = gdb.execute("info functions -q ^dlopen@plt$", to_string=True) if any(refusals) else ""
    emit(survey={"refusals": refusals, "nodes": nodes, "loads_libraries": "dlopen@plt" in imports})

    if continues:
        gdb.execute("handle all nostop noprint")
        gdb.execute("continue")
    # At the end of the replay, the stub shows a thread without registers.
    emit(complete=not gdb.selected_inferior().threads() or gdb.newest_frame().pc() == 0)
