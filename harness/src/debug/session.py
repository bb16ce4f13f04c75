"""Extends gdb for a replay: node names, Go's sources and values, and the command `lwatch`."""

from __future__ import annotations

import os
import subprocess

import gdb


class GoBytes:
    """Prints a []byte as a string, where Go's own printer lists its numbers."""

    def __init__(self, value: gdb.Value) -> None:
        self.value = value

    def to_string(self) -> str:
        if self.value["len"].is_optimized_out or self.value["array"].is_optimized_out:
            return "<optimized out>"

        length = int(self.value["len"])
        shown = min(length, int(gdb.parameter("print elements") or length))
        data = gdb.selected_inferior().read_memory(int(self.value["array"]), shown) if shown > 0 else b""
        return repr(bytes(data)) + ("..." if shown < length else "")


def find_go_printer(value: gdb.Value) -> GoBytes | None:
    return GoBytes(value) if value.type.strip_typedefs().name == "[]uint8" else None


def add_go_printer(event: gdb.NewObjFileEvent) -> None:
    event.new_objfile.pretty_printers.insert(0, find_go_printer)


def find_go_sources() -> None:
    """A build with -trimpath names its sources, and Go's printers, relative to the module cache and to GOROOT."""
    try:
        environment = {**os.environ, "GOTOOLCHAIN": "local"}
        modules, root = subprocess.check_output(["go", "env", "GOMODCACHE", "GOROOT"], env=environment, text=True).splitlines()
    except (OSError, ValueError, subprocess.CalledProcessError):
        return
    gdb.execute(f"set directories {gdb.parameter('directories')}:{modules}:{root}/src")
    gdb.execute(f"add-auto-load-safe-path {root}/src/runtime/runtime-gdb.py")


class LocationWatch(gdb.Command):
    """Watch the memory of an expression, on the selected thread's node.
    Usage: lwatch EXPRESSION
    Unlike "watch -l", this also works for types that have a Go package path in their names."""

    def __init__(self) -> None:
        super().__init__("lwatch", gdb.COMMAND_BREAKPOINTS, gdb.COMPLETE_EXPRESSION)

    def invoke(self, argument: str, from_tty: bool) -> None:
        try:
            value = gdb.parse_and_eval(argument)
            if value.address is None:
                raise gdb.GdbError("That value is not in memory.")
            size = value.type.sizeof
            array = f"long (*)[{size // 8}]" if size % 8 == 0 else f"char (*)[{size}]"
            pointer = {1: "char *", 2: "short *", 4: "int *", 8: "long *"}.get(size, array)
            gdb.execute(f"with language c -- watch *({pointer}) {int(value.address):#x}")
        except gdb.error as error:
            raise gdb.GdbError(error) from None


def name_nodes(nodes: list[str], ids_per_node: int) -> None:
    """Shows the node in the names of threads, and with the time in the prompt."""

    def name_thread(event: gdb.NewThreadEvent) -> None:
        thread = event.inferior_thread
        thread.name = nodes[thread.ptid[1] // ids_per_node - 1]

    def prompt(_: str) -> str:
        try:
            return f"{gdb.selected_thread().name} {float(gdb.parse_and_eval('$now')):.6f}s (gdb) "
        except (gdb.error, AttributeError):
            return "(gdb) "

    gdb.events.new_thread.connect(name_thread)
    gdb.prompt_hook = prompt


LocationWatch()
find_go_sources()
gdb.events.new_objfile.connect(add_go_printer)
