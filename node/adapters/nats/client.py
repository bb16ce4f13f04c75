#!/usr/bin/env python3
"""Client program for NATS JetStream: sets whose elements are subjects of streams.

Usage: client.py NODE,NODE,... [SNAPSHOT_MESSAGES SNAPSHOT_BELOW [SMALL_BLOCKS]]
"""

import contextlib
import itertools
import json
import re
import socket
import sys
import threading
import time
from typing import Any

from clients import exchange, refusal, serve

REPLICAS = min(5, len(sys.argv[1].split(",")))
SNAPSHOT_MESSAGES, SNAPSHOT_BELOW = (int(sys.argv[2]), sys.argv[3]) if sys.argv[2:] else (0, "")
SMALL_BLOCKS = sys.argv[4:] == ["true"]
# A stream that is created with this limit gets blocks of 32 kB instead of 8 MB, until the server restarts.
INITIAL_LIMIT = {"max_bytes": 127_000, "discard": "new"} if SMALL_BLOCKS else {}
PAYLOAD = {"padding": "x" * 4000} if SMALL_BLOCKS else None
SYSTEM_USER = {"user": "admin", "pass": "admin"}
TRANSFER_SECONDS = 2
NOT_FOUND = 10059
NO_RESPONDERS = {"error": {"description": "no responders"}}
INBOXES, NUMBERS, STORED = itertools.count(), itertools.count(), itertools.count(1)
# The streams in use, and when each was there last. New elements go to the last one.
STREAMS: dict[str, float] = {}
CREATING = threading.Lock()

Json = dict[str, Any]


def ask(node: str, subject: str, request: "Json | None" = None, header: str = "", system: bool = False) -> Json:
    """The answer to a message, which may be an error."""
    headers = f"NATS/1.0\r\n{header}\r\n\r\n".encode() if header else b""
    body = headers + (json.dumps(request).encode() if request else b"")
    verb, sizes = (b"HPUB", b"%d %d" % (len(headers), len(body))) if header else (b"PUB", b"%d" % len(body))
    with socket.create_connection((node, 4222), timeout=1) as connection:
        connection.settimeout(8)
        lines, inbox = connection.makefile("rb"), b"answer.%d" % next(INBOXES)
        lines.readline()
        options = {"verbose": False, "headers": True, "no_responders": True, **(SYSTEM_USER if system else {})}
        connection.sendall(b"CONNECT %s\r\nSUB %s 1\r\n" % (json.dumps(options).encode(), inbox))
        connection.sendall(b"%s %s %s %s\r\n%s\r\n" % (verb, subject.encode(), inbox, sizes, body))
        while line := lines.readline():
            kind, *words = line.split()
            if kind == b"PING":
                connection.sendall(b"PONG\r\n")
            if kind == b"HMSG":
                status = lines.readline()
                if status.split() != [b"NATS/1.0", b"503"]:
                    raise OSError(f"unexpected status {status!r}")
                return NO_RESPONDERS
            if kind == b"MSG":
                return dict(json.loads(lines.read(int(words[-1]))))
    raise OSError("the connection ended")


def create(node: str, stream: str) -> None:
    """Makes a stream. One that is gone for good is made anew, so that what it had is seen to be missing."""
    settings = {"name": stream, "subjects": [stream + ".>"], "num_replicas": REPLICAS, "storage": "file"}
    made = ask(node, "$JS.API.STREAM.CREATE." + stream, {**settings, **INITIAL_LIMIT})
    if "error" in made:
        raise OSError(json.dumps(made))
    STREAMS[stream] = time.monotonic()
    if SMALL_BLOCKS:
        ask(node, "$JS.API.STREAM.UPDATE." + stream, settings)


def elements(node: str, stream: str, key: str) -> list[int]:
    found = ask(node, "$JS.API.STREAM.INFO." + stream, {"subjects_filter": f"{stream}.{key}.>"})
    if "state" in found:
        STREAMS[stream] = time.monotonic()
        return [int(subject.rsplit(".")[-1]) for subject in found["state"].get("subjects") or {}]
    with CREATING:
        if found["error"].get("err_code") == NOT_FOUND and time.monotonic() - STREAMS[stream] > 10:
            create(node, stream)
    raise OSError(json.dumps(found))


def release(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def force_snapshot(node: str, stream: str) -> None:
    """Publishes a message whose precondition fails. Each replica takes a snapshot after rejecting it."""
    with contextlib.suppress(OSError, ValueError):
        with socket.create_connection((node, 4222), timeout=1) as connection:
            info = json.loads(connection.makefile("rb").readline().removeprefix(b"INFO"))
        if release(info["version"]) < release(SNAPSHOT_BELOW):
            ask(node, stream + ".rejected", header="Nats-Expected-Last-Msg-Id: none")


def status(node: str) -> Json:
    """The state of the meta group, the only group that spans all nodes and the whole run."""
    _, content = exchange(node, 8222, "GET", "/raftz?group=_meta_", timeout=2)
    meta = json.loads(content)["$SYS"]["_meta_"]
    names = {meta["id"]: node, **{peer: about["name"] for peer, about in meta["peers"].items()}}
    state = {"role": meta["state"].lower(), "term": meta["term"], "commit": meta["committed"]}
    if leader := names.get(meta.get("leader")):
        state["leader"] = leader
    return {**state, "applied": meta["applied"]}


def step_down(node: str, subject: str, to: str, system: bool = False) -> None:
    """Asks a leader to step down. If the server rejects the preferred successor, it picks one itself."""
    with contextlib.suppress(OSError):
        if "error" in ask(node, subject, {"placement": {"preferred": to}}, system=system):
            ask(node, subject, system=system)


def transfer_leader(node: str, to: str) -> Json:
    """Moves the leaders of the current stream and of the meta group, and waits for the latter."""
    for stream in list(STREAMS)[-1:]:
        threading.Thread(target=step_down, args=(node, "$JS.API.STREAM.LEADER.STEPDOWN." + stream, to)).start()
    step_down(node, "$JS.API.META.LEADER.STEPDOWN", to, system=True)
    # A refused connection must not escape as a definite error: the leader may have stepped down.
    with contextlib.suppress(OSError):
        deadline = time.monotonic() + TRANSFER_SECONDS
        while time.monotonic() < deadline:
            if status(to)["role"] == "leader":
                return {}
            time.sleep(0.1)
    return refusal(0, f"{to} is not the meta leader yet")


def scale(node: str, stream: str) -> Json:
    """Removes one replica of a stream, or adds it again. At least two remain."""
    if REPLICAS < 3:
        return refusal(11, "scaling needs 3 nodes")
    found = ask(node, "$JS.API.STREAM.INFO." + stream)
    if "config" not in found:
        return refusal(11, json.dumps(found))
    replicas = REPLICAS - 1 if found["config"]["num_replicas"] == REPLICAS else REPLICAS
    updated = ask(node, "$JS.API.STREAM.UPDATE." + stream, {**found["config"], "num_replicas": replicas})
    return refusal(0, json.dumps(updated)) if "error" in updated else {}


def answer(node: str, request: Json) -> Json:
    if request["type"] == "status":
        return status(node)
    if request["type"] == "transfer_leader":
        return transfer_leader(node, request["to"])
    if request["type"] == "new-stream" or not STREAMS:
        with CREATING:
            if request["type"] == "new-stream" or not STREAMS:
                create(node, f"s{next(NUMBERS)}")
        if request["type"] == "new-stream":
            return {}
    if request["type"] == "read":
        return {"value": [one for stream in list(STREAMS) for one in elements(node, stream, request["key"])]}
    current = list(STREAMS)[-1]
    if request["type"] == "scale":
        return scale(node, current)
    stored = ask(node, f"{current}.{request['key']}.{request['element']}", PAYLOAD)
    # An error response may carry `"seq": 0`.
    if "error" not in stored and stored.get("seq"):
        if SNAPSHOT_MESSAGES and next(STORED) % SNAPSHOT_MESSAGES == 0:
            threading.Thread(target=force_snapshot, args=(node, current)).start()
        return {}
    # "No responders" means that the server delivered the message to no subscriber or route. JetStream's own
    # errors with code 503 are indefinite: a replica may fail to store a message that is already committed.
    return refusal(11 if stored is NO_RESPONDERS else 0, json.dumps(stored))


ADMINISTRATION = {"status": [], "transfer_leader": ["to"], "new-stream": [], "scale": []}
serve(answer, {"read": ["key"], "add": ["key", "element"], **ADMINISTRATION})
