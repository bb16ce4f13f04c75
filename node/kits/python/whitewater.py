"""The node side of whitewater's contract (PROTOCOL.md). Standard library only, Python 3.9 or later.

Sans-IO code subclasses `Handler` and calls `run`; it then works in the modes tcp, stdio and lockstep.
A library with its own threads and sockets uses `Launch`, `Tracer` and `serve_clients` in the mode tcp.
"""

from __future__ import annotations

import hashlib
import json
import os
import queue
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from typing import Any, Callable, Iterable, NoReturn, Sequence

Json = dict[str, Any]
Sink = Callable[[Json], None]

# Indefinite errors: the request may still take effect.
TIMEOUT = 0
CRASH = 13
# Definite errors: the request has not taken effect and never will.
NODE_NOT_FOUND = 1
NOT_SUPPORTED = 10
UNAVAILABLE = 11
MALFORMED = 12
ABORT = 14
KEY_DOES_NOT_EXIST = 20
PRECONDITION_FAILED = 22

# The supported client requests, with their required fields.
REQUESTS = {"read": ["key"], "write": ["key", "value"], "cas": ["key", "from", "to"]}

_encode = json.JSONEncoder(separators=(",", ":")).encode
_canonical = json.JSONEncoder(separators=(",", ":"), sort_keys=True).encode


def _line(value: Any) -> bytes:
    return _encode(value).encode() + b"\n"


def _invalid(reason: str) -> NoReturn:
    print(f"invalid configuration: {reason}", file=sys.stderr)
    sys.exit(2)


def digest(value: Any) -> str:
    """Hashes a JSON value to 16 hex digits."""
    return hashlib.blake2b(_canonical(value).encode(), digest_size=8).hexdigest()


def chain(previous: str, term: int, kind: str, payload: Any) -> str:
    """Returns the chain hash of a log entry. `previous` is that of its predecessor, or ""."""
    return digest([previous, term, kind, payload])


def error(code: int, text: str, leader: str | None = None) -> Json:
    """Returns the body of an error reply."""
    return {"type": "error", "code": code, "text": text, **({"leader": leader} if leader else {})}


class Launch:
    """The configuration of one incarnation of a node."""

    def __init__(self, fields: Any) -> None:
        try:
            if fields["format"] != 1:
                _invalid(f"unknown format {fields['format']}")
            if fields.get("bugs"):
                _invalid(f"unknown bugs {fields['bugs']}; this node has none")
            self.id: str = fields["id"]
            self.incarnation: int = fields["incarnation"]
            self.data_dir: str = fields["data_dir"]
            self.client_addr: str = fields["client_addr"]
            self.peer_addr: str = fields["peer_addr"]
            self.peers: dict[str, str] = fields["peers"]
            self.voters = sorted([self.id, *self.peers])
            self.trace: str | None = fields.get("trace")
            self.election_timeout_ms_min: int = fields["timing"]["election_timeout_ms_min"]
            self.election_timeout_ms_max: int = fields["timing"]["election_timeout_ms_max"]
            self.heartbeat_ms: int = fields["timing"]["heartbeat_ms"]
            self.seed: int = fields["seed"]
            self.epoch_ns: int = fields["epoch_ns"]
            self.options: Json = fields.get("options") or {}
            self.disk: str = (fields.get("lockstep") or {}).get("disk", "real")
        except (KeyError, TypeError) as cause:
            _invalid(f"missing or malformed field: {cause}")

    @staticmethod
    def load(path: str) -> Launch:
        """Reads node.json."""
        try:
            with open(path, "rb") as file:
                return Launch(json.load(file))
        except (OSError, ValueError) as cause:
            _invalid(f"{path}: {cause}")


class Store:
    """The register state machine. `values` is its snapshot."""

    def __init__(self) -> None:
        self.values: Json = {}

    def apply(self, command: Json) -> Json:
        """Executes the body of a read, write or cas, and returns the body of the reply."""
        kind, key = command["type"], _canonical(command["key"])
        if kind == "write":
            self.values[key] = command["value"]
            return {"type": "write_ok"}
        if key not in self.values:
            return error(KEY_DOES_NOT_EXIST, "no such key")
        if kind == "read":
            return {"type": "read_ok", "value": self.values[key]}
        if _canonical(self.values[key]) != _canonical(command["from"]):  # in Python, True == 1
            return error(PRECONDITION_FAILED, "the value differs")
        self.values[key] = command["to"]
        return {"type": "cas_ok"}


class Tracer:
    """Writes trace events: `trace("hard", term, vote="n2")`. Thread-safe."""

    def __init__(self, launch: Launch, sink: Sink | None = None) -> None:
        self._launch = launch
        self._seq = 0
        self._lock = threading.Lock()
        self._sink = sink or self._write
        if launch.trace and not sink:
            self._file = open(launch.trace, "ab")

    def __call__(self, event: str, term: int, **fields: Any) -> None:
        if self._launch.trace:
            with self._lock:
                header = {"v": 1, "node": self._launch.id, "inc": self._launch.incarnation, "seq": self._seq}
                self._seq += 1
                self._sink({**header, "term": term, "ev": event, **fields})

    def start(self, term: int = 0, vote: str | None = None, tail: Sequence[Any] = (), **fields: Any) -> None:
        """Traces the recovered state. `tail` is the log, as [index, term, kind, chain hash]."""
        last, last_term = tail[-1][:2] if tail else (fields.get("snap_idx", 0), fields.get("snap_term", 0))
        derived = {"first": last + 1 - len(tail), "last": last, "last_term": last_term, "cfg": self._launch.voters}
        self("start", term, vote=vote, tail=tail, **{**derived, **fields})

    def _write(self, event: Json) -> None:
        self._file.write(_line({**event, "t_ns": max(0, time.time_ns() - self._launch.epoch_ns)}))
        self._file.flush()


class Journal:
    """An append-only file of JSON records. `recovered` holds those of earlier incarnations."""

    def __init__(self, launch: Launch, effect: Sink = lambda _: None) -> None:
        self._effect = effect
        self._forgetful = launch.disk == "forget-unsynced"
        self._unsynced: list[bytes] = []
        self._file = open(os.path.join(launch.data_dir, "journal.jsonl"), "a+b")
        self._file.seek(0)
        data = self._file.read()
        data = data[: data.rfind(b"\n") + 1]  # a crash may have torn the last record
        self.recovered: list[Any] = [json.loads(line) for line in data.splitlines()]
        self._file.truncate(len(data))
        os.fsync(self._file)
        directory = os.open(launch.data_dir, os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)

    def append(self, record: Any) -> None:
        """Adds a record. A crash may lose it until `sync` returns."""
        line = _line(record)
        self._unsynced.append(line)
        if not self._forgetful:
            self._flush()
        self._effect({"write": {"bytes": len(line)}})

    def sync(self) -> None:
        """Makes all records durable."""
        self._flush()
        os.fsync(self._file)
        self._effect({"fsync": {}})

    def _flush(self) -> None:
        self._file.writelines(self._unsynced)
        self._file.flush()
        self._unsynced.clear()


class Request:
    """A client request. Reply at most once, now or later."""

    def __init__(self, node_id: str, envelope: Json, sink: Sink) -> None:
        self.client: str = envelope["src"]
        self.body: Json = envelope["body"]
        self._node_id = node_id
        self._sink = sink

    def reply(self, body: Json) -> None:
        body = {**body, "in_reply_to": self.body.get("msg_id")}
        self._sink({"src": self._node_id, "dest": self.client, "body": body})


class Node:
    """All I/O, time and randomness of a `Handler`."""

    def __init__(self, launch: Launch, now_ns: int, sink: Sink, lockstep: bool = False) -> None:
        self.launch = launch
        self.id = launch.id
        self.peers = sorted(launch.peers)
        self.now_ns = now_ns
        self.trace = Tracer(launch, self._trace_in_band if lockstep else None)
        self.journal = Journal(launch, sink) if lockstep else Journal(launch)
        self._sink = sink
        self._draws = 0
        self._timers: dict[Callable[[], None], int] = {}

    def send(self, peer: str, body: Json) -> None:
        """Sends a message, which the network may lose, delay, duplicate or reorder."""
        self._sink({"src": self.id, "dest": peer, "body": body})

    def set_timer(self, delay_ms: float, callback: Callable[[], None]) -> None:
        """Calls `callback` once, after the delay. Replaces a pending timer with the same callback."""
        self._timers[callback] = self.now_ns + int(delay_ms * 1e6)

    def cancel_timer(self, callback: Callable[[], None]) -> None:
        self._timers.pop(callback, None)

    def random(self) -> float:
        """Returns a seeded random number in [0, 1), the same in every Python version."""
        self._draws += 1
        return (int(digest([self.launch.seed, self.id, self.launch.incarnation, self._draws]), 16) >> 11) / (1 << 53)

    def election_timeout_ms(self) -> float:
        """Draws an election timeout from the configured range."""
        low, high = self.launch.election_timeout_ms_min, self.launch.election_timeout_ms_max
        return low + (high - low) * self.random()

    def _trace_in_band(self, event: Json) -> None:
        self._sink({"trace": {**event, "t_ns": self.now_ns}})

    def _fire_timers(self) -> int | None:
        """Runs the due timers, and returns the next deadline."""
        while self._timers:
            callback, deadline = min(self._timers.items(), key=lambda timer: timer[1])
            if deadline > self.now_ns:
                return deadline
            del self._timers[callback]
            callback()
        return None


class Handler:
    """The logic of a node. `run` calls its methods and timers from one thread; they must not block."""

    requests = REQUESTS
    modes = ["lockstep", "tcp", "stdio"]
    # Add "status", "leader-hint" and "trace" as you implement them.
    # Remove "halt" and "forgetful-disk" if state is stored outside `Node.journal`.
    features = ["hello", "halt", "forgetful-disk"]
    version = "0.1.0"

    def __init__(self, node: Node) -> None:
        self.node = node

    def on_request(self, request: Request) -> None:
        """Handles a well-formed request of a type in `requests`."""
        raise NotImplementedError

    def on_message(self, peer: str, message: Json) -> None:
        """Handles a message from a peer."""
        raise NotImplementedError

    def status(self) -> Json:
        """Returns `role`, `term`, `leader`, `commit` and `applied`. Called only with the feature "status"."""
        raise NotImplementedError


class _Router:
    """Validates client requests, and answers `hello` and `status`."""

    def __init__(
        self,
        node_id: str,
        on_request: Callable[[Request], None],
        status: Callable[[], Json] | None,
        requests: dict[str, list[str]],
        features: Sequence[str],
    ) -> None:
        self.id = node_id
        self.on_request = on_request
        self.status = status
        self.requests = requests
        self.features = features

    def __call__(self, envelope: Json, sink: Sink) -> None:
        request = Request(self.id, envelope, sink)
        kind = request.body.get("type")
        if envelope.get("dest") != self.id:
            request.reply(error(NODE_NOT_FOUND, f"this is {self.id}"))
        elif not isinstance(kind, str) or not isinstance(request.body.get("msg_id"), int):
            request.reply(error(MALFORMED, "a request needs type and msg_id"))
        elif kind == "init":
            request.reply({"type": "init_ok"})
        elif kind == "hello":
            request.reply({"type": "hello_ok", "version": 1, "features": self.features})
        elif kind == "status" and self.status and "status" in self.features:
            request.reply({"type": "status_ok", **self.status()})
        elif kind not in self.requests:
            request.reply(error(NOT_SUPPORTED, f"unknown type {kind}"))
        elif any(field not in request.body for field in self.requests[kind]):
            request.reply(error(MALFORMED, f"{kind} needs {', '.join(self.requests[kind])}"))
        else:
            self.on_request(request)


def _start(handler_type: type[Handler], node: Node) -> Callable[[Json, Sink], None]:
    """Creates the handler, and returns the function that delivers an envelope to it."""
    handler = handler_type(node)
    route = _Router(node.id, handler.on_request, handler.status, handler.requests, handler.features)

    def deliver(envelope: Json, sink: Sink) -> None:
        if envelope["src"] in node.launch.voters:
            handler.on_message(envelope["src"], envelope["body"])
        else:
            route(envelope, sink)

    return deliver


def _spawn(target: Callable[..., None], *args: Any) -> None:
    threading.Thread(target=target, args=args, daemon=True).start()


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    return host, int(port)


def _envelopes(lines: Iterable[bytes]) -> Iterable[Json]:
    """Parses lines until EOF or a connection error, and skips those that are not envelopes."""
    with suppress(OSError):
        for line in lines:
            with suppress(ValueError, KeyError, TypeError, RecursionError):
                envelope = json.loads(line)
                if isinstance(envelope["src"], str) and isinstance(envelope["body"], dict):
                    yield envelope


class _Outbox:
    """Writes to a socket from its own thread, so that a stalled connection cannot block the node."""

    LIMIT = 4096  # further messages are dropped

    def __init__(self, connect: Callable[[], socket.socket]) -> None:
        self._lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        _spawn(self._write, connect)

    def send(self, envelope: Json) -> None:
        if self._lines.qsize() < self.LIMIT:
            self._lines.put(_line(envelope))

    def close(self) -> None:
        self._lines.put(b"")

    def _write(self, connect: Callable[[], socket.socket]) -> None:
        connection = None
        while line := self._lines.get():
            try:
                if connection is None:
                    connection = connect()
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.sendall(line)
            except OSError:
                connection = None


def _dial(address: str) -> _Outbox:
    return _Outbox(lambda: socket.create_connection(_address(address), timeout=1))


def _listen(address: str, deliver: Callable[[Json, Sink], None]) -> None:
    listener = socket.create_server(_address(address))  # sets SO_REUSEADDR

    def read(connection: socket.socket) -> None:
        outbox = _Outbox(lambda: connection)
        for envelope in _envelopes(connection.makefile("rb")):
            deliver(envelope, outbox.send)
        outbox.close()

    def accept() -> None:
        while True:
            with suppress(ConnectionError):
                _spawn(read, listener.accept()[0])

    _spawn(accept)


def _print(envelope: Json) -> None:
    data = _line(envelope)
    while data:
        data = data[os.write(1, data) :]


def _run_real_time(handler_type: type[Handler], config: str | None) -> None:
    """Runs the mode tcp, or without `config` the mode stdio."""
    inbox: queue.Queue[tuple[Json, Sink] | None] = queue.Queue(4096)

    def read(envelopes: Iterable[Json]) -> None:
        for envelope in envelopes:
            inbox.put((envelope, _print))
        inbox.put(None)

    if config:
        launch = Launch.load(config)
        links = {peer: _dial(address) for peer, address in {**launch.peers, launch.id: launch.peer_addr}.items()}
        node = Node(launch, time.monotonic_ns(), lambda envelope: links[envelope["dest"]].send(envelope))
        for address in (launch.client_addr, launch.peer_addr):
            _listen(address, lambda envelope, sink: inbox.put((envelope, sink)))
    else:
        stdin = iter(_envelopes(open(0, "rb")))
        init = next(stdin, None)
        if init is None:
            return
        node = Node(Launch(init["body"].get("launch")), time.monotonic_ns(), _print)
        Request(node.id, init, _print).reply({"type": "init_ok"})
        _spawn(read, stdin)
    deliver = _start(handler_type, node)
    while True:
        node.now_ns = time.monotonic_ns()
        wake = node._fire_timers()
        try:
            item = inbox.get(timeout=None if wake is None else (wake - node.now_ns) / 1e9)
        except queue.Empty:
            continue
        if item is None:
            return
        node.now_ns = time.monotonic_ns()
        deliver(*item)


def _run_lockstep(handler_type: type[Handler]) -> None:
    stdout = open(1, "wb", closefd=False)
    effects = 0

    def halt_if_due() -> None:
        if effects == step.get("halt_after"):
            stdout.flush()
            sys.stdin.buffer.read()  # blocks until SIGKILL
            os._exit(0)

    def effect(line: Json) -> None:
        nonlocal effects
        stdout.write(_line(line))
        effects += 1
        halt_if_due()

    for line in sys.stdin.buffer:
        step: Json = json.loads(line)
        effects = 0
        halt_if_due()
        if step["step"] == 0:
            node = Node(Launch(step["deliver"][0]["body"].get("launch")), step["now_ns"], effect, lockstep=True)
            deliver = _start(handler_type, node)
        node.now_ns = step["now_ns"]
        for envelope in step["deliver"]:
            deliver(envelope, effect)
        stdout.write(_line({"idle": {"step": step["step"], "wake_ns": node._fire_timers()}}))
        stdout.flush()


def run(handler_type: type[Handler]) -> None:
    """The main function of a sans-IO node. The program's arguments are `describe` or `{mode} {config}`."""
    mode, config = (sys.argv[1:] + ["", ""])[:2]
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    sys.stdout = sys.stderr  # print() goes to the node's log
    if mode == "describe":
        declared = {key: getattr(handler_type, key) for key in ("version", "modes", "features")}
        _print({**declared, "protocol": 1, "family": "raft", "bugs": []})
    elif mode == "lockstep":
        _run_lockstep(handler_type)
    elif mode == "stdio":
        _run_real_time(handler_type, None)
    elif mode == "tcp" and config:
        _run_real_time(handler_type, config)
    else:
        _invalid("expected the arguments `describe`, `lockstep`, `stdio` or `tcp NODE_JSON`")


def serve_clients(
    launch: Launch,
    on_request: Callable[[Request], None],
    status: Callable[[], Json] | None = None,
    requests: dict[str, list[str]] = REQUESTS,
    features: Sequence[str] = ("trace",),
) -> NoReturn:
    """Serves clients over TCP until SIGTERM. Call it from the main thread.

    The callbacks run on one thread per connection, and any thread may reply.
    """
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    features = ["hello", *(["status"] if status else []), *features]
    _listen(launch.client_addr, _Router(launch.id, on_request, status, requests, features))
    while True:
        signal.pause()
