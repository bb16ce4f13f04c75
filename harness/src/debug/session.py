"""Extends gdb for a replay: node names, the values and expressions of Go and Rust, `lbreak` and `lwatch`."""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys

import gdb

NAMES_MAX = 10
NO_GO_FUNCTION = "There is no such function. If it is inlined everywhere, name its FILE:LINE."
OPERAND = r"\*?[\w$][\w.\[\]]*"
STRING = r'"(?:[^"\\]|\\.)*"'
ELEMENTS_MAX = 1 << 20
RUST_TEXT = r"&(mut )?(str|\[u8\])$|alloc::(string::String|vec::Vec<u8,|boxed::Box<(str|\[u8\]),)"


class Text:
    def __init__(self, text: str) -> None:
        self.text = text

    def to_string(self) -> str:
        return self.text


def read(address: gdb.Value, length: int) -> bytes:
    return bytes(gdb.selected_inferior().read_memory(int(address), length)) if length > 0 else b""


def go_bytes(value: gdb.Value) -> str:
    """Go's own printers list the numbers of a []byte, and drop the bytes of a string that are not UTF-8."""
    length = int(value["len"])
    shown = min(length, int(gdb.parameter("print elements") or length))
    return repr(read(value[value.type.fields()[0]], shown)) + ("..." if shown < length else "")


def go_error(value: gdb.Value) -> str:
    """The dynamic type is the receiver of the only method, whose address ends the itab."""
    if not value["tab"]:
        return "nil"
    itab = value["tab"].dereference()
    method = gdb.execute(f"info symbol {int(itab[itab.type.fields()[-1]][0])}", to_string=True).split(" in section")[0]
    name = re.sub(r"\(\*|\)|(\.Error|\[Error\])$", "", method)
    dynamic, data = gdb.lookup_type(name), value["data"]
    # An interface holds a value directly if that is a single pointer, and then calls its own method.
    held = data.cast(dynamic.pointer()).dereference() if "(*" in method else data.cast(dynamic)
    return f"{name} {held.format_string(max_depth=2)}"


def is_named_go_string(kind: gdb.Type) -> bool:
    """Go's printers miss a type such as `type Path string`, so gdb would read on to the next NUL."""
    is_named = kind.code == gdb.TYPE_CODE_STRUCT and kind.name != "string"
    return is_named and [it.name for it in kind.fields()] == ["str", "len"] and is_go()


def find_go_printer(value: gdb.Value) -> Text | None:
    name = value.type.strip_typedefs().name or ""
    try:
        if is_named_go_string(value.type.strip_typedefs()):
            return Text(go_bytes(value))
        if name.startswith("[]") or name == "string":
            # Go's printers show nothing if a field is unavailable.
            data, length = (value[it] for it in value.type.fields()[:2])
            if data.is_optimized_out or length.is_optimized_out:
                return Text("<optimized out>")
            if name == "[]uint8" or (name == "string" and "\ufffd" in read(data, min(int(length), 4096)).decode(errors="replace")):
                return Text(go_bytes(value))
            if name != "string" and (value["cap"].is_optimized_out or not 0 < int(length) <= int(value["cap"])):
                count = min(int(length), int(gdb.parameter("print elements") or ELEMENTS_MAX))
                return Text(f"{name} of length {length} = {{{', '.join(str(data[it]) for it in range(count))}}}")
        return Text(go_error(value)) if value.type.name == "error" and name == "runtime.iface" else None
    except (gdb.error, TypeError, ValueError) as error:
        return Text(f"<{error}>") if is_go() else None


def is_go() -> bool:
    return gdb.lookup_global_symbol("runtime.allglen") is not None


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


def find_rust_printers() -> None:
    """A Rust executable names the toolchain's script, which gdb loads if it is in its path."""
    try:
        environment = {**os.environ, "RUSTUP_AUTO_INSTALL": "0"}
        root = subprocess.check_output(["rustc", "--print=sysroot"], env=environment, stderr=subprocess.DEVNULL, text=True)
    except (OSError, subprocess.CalledProcessError):
        return
    scripts = f"{root.strip()}/lib/rustlib/etc"
    sys.path.append(scripts)
    gdb.execute(f"set directories {gdb.parameter('directories')}:{scripts}")
    gdb.execute(f"add-auto-load-safe-path {scripts}")


def referent(value: gdb.Value) -> gdb.Value:
    while value.type.strip_typedefs().code == gdb.TYPE_CODE_PTR:
        value = value.dereference()
    return value


def find_field(value: gdb.Value, *names: str) -> gdb.Value:
    """The outermost field with one of these names that is no structure."""
    pending = [referent(value)]
    for outer in pending:
        for field in outer.type.fields() if outer.type.strip_typedefs().code == gdb.TYPE_CODE_STRUCT else []:
            if field.name in names and outer[field].type.strip_typedefs().code != gdb.TYPE_CODE_STRUCT:
                return outer[field]
            pending.append(outer[field])
    raise gdb.error(f"{value.type} is no string, slice or interface.")


def length_of(value: gdb.Value) -> int:
    if is_go() and value.type.strip_typedefs().code == gdb.TYPE_CODE_PTR and not value:
        return 0
    return int(find_field(value, "len", "length", "items", "used", "count"))


def has_text(value: gdb.Value, text: bytes) -> bool:
    if referent(value).type.strip_typedefs().code != gdb.TYPE_CODE_STRUCT:
        return value.string("latin-1").encode("latin-1").split(b"\0")[0] == text
    if not is_go() and not re.match(RUST_TEXT, str(referent(value).type)):
        raise gdb.error(f"Cannot compare {value.type} with a string.")
    return length_of(value) == len(text) and read(find_field(value, "str", "array", "data_ptr", "pointer"), len(text)) == text


def variants_of(enum: gdb.Type) -> str:
    """The type of a value has only its active variant."""
    return " ".join(it.name or "" for it in gdb.lookup_type(enum.name or "").fields())


def evaluate_term(term: re.Match[str]) -> str:
    if term["sized"]:
        return str(length_of(evaluate(term["sized"])))
    if not term["left"] or (term["right"] == "nil" and not is_go()):
        return term[0]

    value, right = evaluate(term["left"]), term["right"]
    if term["variant"]:
        shown = referent(value).format_string(raw=True, max_depth=1)
        if shown.startswith("<"):
            raise gdb.error(shown)
        if not re.search(rf"\b{term['variant']}\b", variants_of(referent(value).type)):
            raise gdb.error(f"{value.type} has no variant {term['variant']}.")
        holds = bool(re.search(rf"::{term['variant']}(?:[({{]|$)", shown))
    elif right == "nil":
        is_struct = value.type.strip_typedefs().code == gdb.TYPE_CODE_STRUCT
        holds = not int(find_field(value, "tab", "_type", "array") if is_struct else value)
    else:
        holds = has_text(value, ast.literal_eval("b" + right.encode().decode("ascii", "backslashreplace")))
    return "(1 == 1)" if holds != (term["operator"] == "!=") else "(1 == 0)"


def evaluate(expression: str) -> gdb.Value:
    """Adds what gdb lacks, or would need to call a function for: `== "text"`, `== nil`, `is Variant` and `len()`."""
    comparison = rf"(?P<left>{OPERAND}(?:->{OPERAND})*)\s*(?:(?P<operator>[=!]=)\s*(?P<right>nil\b|{STRING})| is (?P<variant>\w+))"
    terms = rf"{comparison}|(?<![\w$.])len\((?P<sized>{OPERAND})\)|{STRING}"

    # The left side may guard the right one.
    operator = "||" if "||" in expression else "&&"
    first, *rest = expression.split(operator, 1)
    is_whole = first.count("(") == first.count(")") and first.count('"') % 2 == 0
    if rest and is_whole and "?" not in expression:
        holds = bool(evaluate(first))
        return gdb.Value(holds if holds == (operator == "||") else bool(evaluate(rest[0])))
    return evaluate_plain(re.sub(terms, evaluate_term, expression))


def evaluate_plain(expression: str) -> gdb.Value:
    """Go names a variable that has escaped to the heap by its pointer, `&name`."""
    try:
        return gdb.parse_and_eval(expression)
    except gdb.error as error:
        # At the end of a replay there is no frame, and so a library's symbol may hide the program's.
        if "unknown type" in str(error) and (symbol := gdb.lookup_global_symbol(expression)):
            return symbol.value()
        missing = re.match(r'No symbol "(\w+)"', str(error))
        pointer = missing and gdb.lookup_symbol(f"&{missing[1]}")[0]
        if not missing or not pointer:
            raise
        gdb.set_convenience_variable(f"heap_{missing[1]}", pointer.value(gdb.selected_frame()))
        return evaluate_plain(re.sub(rf'(?<![\w.$"]){missing[1]}\b', f"(*$heap_{missing[1]})", expression))


def escape_basic(text: str) -> str:
    """Escapes a text for gdb's basic regular expressions."""
    return re.sub(r"[.*\[\]^$\\]", r"\\\g<0>", text)


def functions_ending_in(suffix: str) -> list[str]:
    listing = gdb.execute(f"with language c -- info functions -q {escape_basic(suffix)}$", to_string=True)
    return sorted(set(re.findall(rf"[\s*]((?:[^\s*]\S*[./:])?{re.escape(suffix)})(?:[(;]|$)", listing, re.MULTILINE)))


def rust_methods(location: str) -> list[str]:
    """The instances of a generic function, and the methods of traits, whose paths have `{impl#N}` in place of the type."""
    *path, name = location.split("::")
    listing = gdb.execute(f"with language rust -- info functions -q ::{name}", to_string=True) if name.isidentifier() else ""
    found = re.findall(rf"fn (.*?::{re.escape(name)}(?:<.*?>)?)(\(.*)", listing)
    return sorted({function for function, rest in found if not path or re.search(rf"\b{re.escape(path[-1])}\b", function + rest)})


def elide_type_arguments(name: str) -> str:
    """Writes each list of a Go name's type arguments as `[...]`, as `list sites` does."""
    name, count = re.sub(r'"(?:\\.|[^"\\])*"', "", name), 1
    while count:
        name, count = re.subn(r"\[[^][]*\]", "\0", name)
    return name.replace("\0", "[...]")


def go_instances(location: str) -> list[str]:
    """The copies of a generic function: Go compiles one for each shape of its type arguments."""
    pattern = ".*".join(map(escape_basic, location.split("[...]")))
    listing = gdb.execute(f"with language c -- info functions -q -n {pattern}", to_string=True)
    instances: dict[str, set[str]] = {}
    for declaration in re.findall(r"void (.*go\.shape\..*;)$", listing, re.MULTILINE):
        # The name ends at its parameters, if gdb lists any.
        for name in (declaration[: it.start()] for it in re.finditer(r"(?<!\.)\(|;$", declaration)):
            function = elide_type_arguments(name)
            # An instance without a shape only calls one of these.
            if "go.shape." in name and re.search(rf"(^|[./]){re.escape(location)}$", function):
                instances.setdefault(function, set()).add(name)

    function = only_match(location, sorted(instances))
    if function not in instances:
        raise gdb.error(NO_GO_FUNCTION)
    return sorted(instances[function])


def only_match(location: str, names: list[str]) -> str:
    if len(names) > 1 and location not in names:
        raise gdb.error("It may be " + " or ".join(names[:NAMES_MAX]))
    return names[0] if len(names) == 1 else location


def resolve(location: str) -> list[str]:
    """gdb knows a function of Go or Rust only with its whole path, so a suffix is looked up here."""
    if "[...]" in location:
        return [f"'{it}'" for it in go_instances(location)]

    if not re.search(r"(?<!:):(?!:)|'|^\*", location) and not gdb.lookup_global_symbol(location):
        names = functions_ending_in(location) or rust_methods(location)
        if is_go() and not names and "/" not in location:
            raise gdb.error(NO_GO_FUNCTION)
        location = f"'{only_match(location, names)}'"

    rest, places = gdb.decode_line(location)
    if rest or not places:
        raise gdb.error("That is not a function or FILE:LINE.")
    return [location]


class Conditional(gdb.Breakpoint):
    def __init__(self, location: str, test: str) -> None:
        super().__init__(location)
        self.test = test

    def stop(self) -> bool:
        return not self.test or bool(evaluate(self.test))


class LanguageBreak(gdb.Command):
    """Set a breakpoint, with the locations and conditions of "whitewater logs --print".
    Usage: lbreak LOCATION [if CONDITION]"""

    def __init__(self) -> None:
        super().__init__("lbreak", gdb.COMMAND_BREAKPOINTS, gdb.COMPLETE_LOCATION)

    def invoke(self, argument: str, from_tty: bool) -> None:
        location, _, condition = argument.partition(" if ")
        try:
            for place in resolve(location.strip()):
                Conditional(place, condition)
        except gdb.error as error:
            raise gdb.GdbError(error) from None


class LocationWatch(gdb.Command):
    """Watch the memory of an expression, on the selected thread's node.
    Usage: lwatch EXPRESSION
    Unlike "watch -l", this also works for types that have a Go package path in their names."""

    def __init__(self) -> None:
        super().__init__("lwatch", gdb.COMMAND_BREAKPOINTS, gdb.COMPLETE_EXPRESSION)

    def invoke(self, argument: str, from_tty: bool) -> None:
        try:
            value = evaluate(argument)
            if value.address is None:
                raise gdb.GdbError("That value is not in memory.")
            size = value.type.sizeof
            array = f"long (*)[{size // 8}]" if size % 8 == 0 else f"char (*)[{size}]"
            pointer = {1: "char *", 2: "short *", 4: "int *", 8: "long *"}.get(size, array)
            gdb.execute(f"with language c -- watch *({pointer}) {int(value.address):#x}")
        except gdb.error as error:
            if any(text in str(error) for text in ("has unknown type", "Cannot access memory")):
                hint = "If the replay has ended, its memory is gone: go back to a breakpoint first."
                raise gdb.GdbError(f"{error}\n{hint}") from None
            raise gdb.GdbError(error) from None


def announce() -> None:
    """The stub may have shown a watchpoint an old value, which the user must not see beside new ones."""
    if any(it.expression for it in gdb.breakpoints()) and gdb.selected_inferior().threads():
        gdb.execute("maintenance packet qAnnounced", to_string=True)
        gdb.execute("maintenance flush dcache", to_string=True)


def follow_replay(nodes: list[str], ids_per_node: int) -> None:
    """Shows the node in the names of threads, and with the time in the prompt."""

    def name_thread(event: gdb.NewThreadEvent) -> None:
        thread = event.inferior_thread
        thread.name = nodes[thread.ptid[1] // ids_per_node - 1]

    def prompt(_: str) -> str:
        try:
            return f"{gdb.selected_thread().name} {float(gdb.parse_and_eval('$now')):.6f}s (gdb) "
        except (gdb.error, AttributeError):
            return "(gdb) "

    # Unlike the event `stop`, the hook precedes the displays.
    gdb.execute("define hook-stop\npython announce()\nend")
    gdb.events.new_thread.connect(name_thread)
    gdb.prompt_hook = prompt


LanguageBreak()
LocationWatch()
find_go_sources()
find_rust_printers()
gdb.events.new_objfile.connect(add_go_printer)
