"""Simulated stores, whose histories meet known consistency levels by construction."""

from collections import defaultdict
from collections.abc import Callable, Generator
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Any

# An operation yields its function and argument, then None wherever others may run. It returns its type and result.
Operation = Generator[Any, None, tuple[str, Any]]

INDETERMINATE = 0.1
LAG_MAX = 3

LEVELS = (
    "read-committed",
    "snapshot-isolation",
    "strong-session-snapshot-isolation",
    "serializable",
    "strong-session-serializable",
    "strict-serializable",
)


@dataclass(frozen=True)
class Store:
    """A multi-version store with optimistic transactions."""

    guarantees: tuple[str, ...]
    # A writer aborts if a key that it accessed with one of these functions has changed since its snapshot.
    validates: tuple[str, ...] = ()
    has_stale_snapshots: bool = False
    reads_latest: bool = False
    leaks_aborts: bool = False


STORES = (
    Store(LEVELS, validates=("r", "w", "append")),
    Store(("read-committed", "snapshot-isolation", "serializable"), ("r", "w", "append"), has_stale_snapshots=True),
    Store(("read-committed", "snapshot-isolation", "strong-session-snapshot-isolation"), ("w", "append")),
    Store(("read-committed", "snapshot-isolation"), ("w", "append"), has_stale_snapshots=True),
    Store(("read-committed",), ("w", "append"), reads_latest=True),
    Store(()),
    Store((), ("w", "append"), leaks_aborts=True),
)


def transactions(store: Store, kind: str, draw: Random) -> str:
    """A history of `list-append` or `rw-register` transactions, as EDN."""
    write = "append" if kind == "list-append" else "w"
    keys, values = draw.randint(2, 5), count(1)
    commits: list[dict[int, list[int]]] = []

    def step() -> list[Any]:
        key = draw.randrange(keys)
        return ["r", key, None] if draw.random() < 0.5 else [write, key, next(values)]

    def transaction() -> Operation:
        steps = [step() for _ in range(draw.randint(1, 4))]
        yield "txn", steps

        lag = draw.randint(0, LAG_MAX) if store.has_stale_snapshots else 0
        snapshot = max(0, len(commits) - lag)
        own: dict[int, list[int]] = defaultdict(list)
        results = []
        for function, key, value in steps:
            yield None
            if function == "r":
                visible = commits if store.reads_latest else commits[:snapshot]
                seen = [it for writes in [*visible, own] for it in writes.get(key, [])]
                value = (seen if kind == "list-append" else seen[-1]) if seen else None
            else:
                own[key].append(value)
            results.append([function, key, value])

        changed = {key for writes in commits[snapshot:] for key in writes}
        aborts = bool(own) and any(function in store.validates and key in changed for function, key, _ in steps)
        if own and (store.leaks_aborts or not aborts):
            commits.append(own)
        yield None
        return ("fail", steps) if aborts else ("ok", results)

    return interleave(transaction, draw)


def register(has_stale_reads: bool, draw: Random) -> str:
    """A history of a `cas-register` with five values, as EDN."""
    versions: list[int | None] = [None]

    def operation() -> Operation:
        function, old, new = draw.choice(["read", "write", "cas"]), draw.randrange(5), draw.randrange(5)
        value: Any = {"read": None, "write": new, "cas": [old, new]}[function]
        yield function, value

        outcome = "ok"
        if function == "read":
            # Knossos accepts a read of nil in any state, so no stale read goes back that far.
            recent = versions[1:][-LAG_MAX:]
            value = draw.choice(recent) if has_stale_reads and recent else versions[-1]
        elif function == "write" or versions[-1] == old:
            versions.append(new)
        else:
            outcome = "fail"
        yield None
        return outcome, value

    return interleave(operation, draw)


def interleave(begin: Callable[[], Operation], draw: Random) -> str:
    clients, remaining = draw.randint(2, 5), draw.randint(10, 60)
    processes = list(range(clients))
    running: dict[int, tuple[Operation, str, Any]] = {}
    events: list[str] = []

    def record(client: int, outcome: str, function: str, value: Any) -> None:
        position = f":index {len(events)}, :time {len(events)}, :process {processes[client]}"
        events.append(f"{{{position}, :type :{outcome}, :f :{function}, :value {edn(value)}}}")

    while remaining or running:
        client = draw.randrange(clients)
        if client in running:
            operation, function, argument = running[client]
            try:
                next(operation)
            except StopIteration as end:
                del running[client]
                if draw.random() < INDETERMINATE:
                    record(client, "info", function, argument)
                    processes[client] += clients
                else:
                    outcome, result = end.value
                    record(client, outcome, function, result)
        elif remaining:
            remaining -= 1
            operation = begin()
            function, argument = next(operation)
            running[client] = operation, function, argument
            record(client, "invoke", function, argument)

    return "[" + "\n".join(events) + "]\n"


def edn(value: Any) -> str:
    if isinstance(value, list):
        return "[" + " ".join(map(edn, value)) + "]"
    if isinstance(value, str):
        return f":{value}"
    return "nil" if value is None else str(value)
