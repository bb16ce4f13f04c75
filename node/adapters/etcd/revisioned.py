"""The requests of the workload `revisioned-kv` (see README.md), over etcd's JSON gateway."""

import base64
import itertools
import json
import os
import select
import socket
from typing import Any

from clients import exchange, refusal

Json = dict[str, Any]

SERIALIZABLE_READS = os.environ.get("SERIALIZABLE_READS") == "true"

SUPPORTED = {
    "put": ["key", "value"],
    "delete": ["key"],
    "range": ["key"],
    "txn": ["success"],
    "compact": [],
    "lease-grant": [],
    "lease-revoke": ["lease"],
    "watch": ["key"],
}

PORT = 2379
TIMEOUT_S = 10
# etcd sends past events to new watchers every 100 ms.
CATCH_UP_S = 0.25
# A poll stops reading after so many bytes.
POLL_BYTES = 1 << 18
# The TTL of a lease that must not expire: three years.
FOREVER_S = 10**8

# Errors that prove that a request had no effect, with their codes in PROTOCOL.md.
DEFINITE = {
    "rpc not supported for learner": 11,
    "etcdserver: too many requests": 11,
    "duplicate key given in txn request": 12,
    "requested lease not found": 20,
    "lease already exists": 21,
}
NUMBERS = {"mod_revision": "MOD", "create_revision": "CREATE", "version": "VERSION", "lease": "LEASE"}
RESULTS = {"=": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}
STEPS = {"put": "put", "delete": "delete_range", "range": "range"}

# The revisions of the action `compact`, which the history does not record.
EXTERNAL_COMPACTIONS: list[int] = []
# The field `compactable` of the latest request that had it.
COMPACTABLE: dict[str, int] = {}


class EtcdError(OSError):
    """An error response. `code` is 0 if the request may have taken effect."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.code = next((code for part, code in DEFINITE.items() if part in text), 0)


def call(node: str, path: str, **body: Any) -> Json:
    status, content = exchange(node, PORT, "POST", "/v3/" + path, json.dumps(body))
    if status != 200:
        raise EtcdError(f"HTTP {status}: {content[:200]!r}")
    response: Json = json.loads(content)
    return response


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def encode(value: Any) -> str:
    return b64(json.dumps(value).encode())


def text(field: str) -> str:
    return base64.b64decode(field).decode(errors="replace")


def revision(response: Json) -> int:
    return int(response["header"].get("revision", 0))


def span(request: Json) -> Json:
    key, end = request["key"].encode(), request.get("end", "").encode()
    if request.get("prefix"):
        end = key[:-1] + bytes([key[-1] + 1]) if key else b"\0"
    return {"key": b64(key or b"\0"), "range_end": b64(end)} if end else {"key": b64(key)}


def pair(kv: Json) -> Json:
    """A key with its attributes. The gateway omits zeros, and sends integers as strings."""
    stored = text(kv.get("value", ""))
    try:
        value = json.loads(stored)
    except ValueError:
        value = f"not JSON: {stored}"  # The checker must see a corrupt value.
    return {"key": text(kv.get("key", "")), "value": value, **{name: int(kv.get(name, 0)) for name in NUMBERS}}


def arguments(kind: str, step: Json) -> Json:
    options = {name: step[name] for name in ("lease", "limit", "revision", "serializable") if name in step}
    if kind == "range" and SERIALIZABLE_READS:
        options["serializable"] = True
    return {**span(step), **options, **({"value": encode(step["value"])} if kind == "put" else {})}


def result(kind: str, response: Json) -> Json:
    if kind == "range":
        return {"kvs": [pair(kv) for kv in response.get("kvs", [])], "count": int(response.get("count", 0))}
    return {"deleted": int(response.get("deleted", 0))} if kind == "delete" else {}


def comparison(compare: Json) -> Json:
    field = next(name for name in ("value", *NUMBERS) if name in compare)
    return {
        **span(compare),
        "target": NUMBERS.get(field, "VALUE"),
        "result": RESULTS[compare.get("result", "=")],
        field: encode(compare[field]) if field == "value" else compare[field],
    }


def txn(node: str, request: Json) -> Json:
    branches = {
        name: [{"request_" + STEPS[step["f"]]: arguments(step["f"], step)} for step in request.get(name, [])]
        for name in ("success", "failure")
    }
    response = call(node, "kv/txn", compare=[comparison(it) for it in request.get("compare", [])], **branches)
    results = [
        result(kind, step["response_" + name])
        for step in response.get("responses", [])
        for kind, name in STEPS.items()
        if "response_" + name in step
    ]
    return {"revision": revision(response), "succeeded": response.get("succeeded", False), "results": results}


def external_compaction() -> Json:
    return {"external_compaction": max(EXTERNAL_COMPACTIONS)} if EXTERNAL_COMPACTIONS else {}


def event(change: Json) -> Json:
    found = {"type": "put", **pair(change["kv"])}
    if change.get("type") == "DELETE":
        found = {"type": "delete", "key": found["key"], "mod_revision": found["mod_revision"]}
    if "prev_kv" in change:
        found["prev_kv"] = {name: it for name, it in pair(change["prev_kv"]).items() if name != "key"}
    return found


class Watch:
    """A watch on its own connection. Between polls, responses wait in the socket, so it needs no thread."""

    numbers = itertools.count(1)

    def __init__(self, node: str, request: Json) -> None:
        self.node, self.request = node, request
        self.number = next(Watch.numbers)
        self.polls = 0
        self.buffer = b""
        create = {
            **span(request),
            "start_revision": request.get("revision", 0),
            "prev_kv": request.get("prev_kv", False),
            "progress_notify": request.get("progress", False),
            "filters": [number for number, name in enumerate(("no_put", "no_delete")) if request.get(name)],
        }
        body = json.dumps({"create_request": create})
        if request.get("progress"):
            body += '{"progress_request":{}}'  # The gateway is half-duplex: it cannot be sent later.
        self.socket = socket.create_connection((node, PORT), TIMEOUT_S)
        # HTTP/1.0 has no chunked encoding: after the header, each line is one response.
        head = f"POST /v3/watch HTTP/1.0\r\nHost: {node}\r\nContent-Length: {len(body)}\r\n\r\n"
        self.socket.sendall((head + body).encode())

    def poll(self) -> Json:
        """What has arrived since the last poll. The first waits for the creation, and briefly for past events."""
        reply: Json = {"connection": self.number, "poll": self.polls, "responses": []}
        readable = select.poll()
        readable.register(self.socket, select.POLLIN)
        size = 0
        while size < POLL_BYTES and "closed" not in reply and readable.poll(1000 * self.patience(reply)):
            try:
                data = self.socket.recv(1 << 16)
            except OSError:
                data = b""
            if not data:
                reply["closed"] = True
            size += len(data)
            *lines, self.buffer = (self.buffer + data).split(b"\n")
            for line in lines:
                if line.startswith(b"{"):
                    self.add(json.loads(line).get("result"), reply)
        self.polls += 1
        return reply

    def patience(self, reply: Json) -> float:
        if self.polls > 0:
            return 0
        if "created" not in reply:
            return TIMEOUT_S
        is_behind = 0 < self.request.get("revision", 0) <= reply["created"]
        return CATCH_UP_S if is_behind and not any("events" in it for it in reply["responses"]) else 0

    @staticmethod
    def add(response: "Json | None", reply: Json) -> None:
        if response is None or response.get("canceled"):
            reply["closed"] = True
            if response and "compact_revision" in response:
                reply.update(compacted=int(response["compact_revision"]), **external_compaction())
        elif response.get("created"):
            reply["created"] = revision(response)
        elif response.get("events"):
            reply["responses"].append({"events": [event(it) for it in response["events"]]})
        elif reply["poll"] > 0 or "created" in reply:
            # The answer to a progress request can overtake `created`, and then says nothing about this watch.
            reply["responses"].append({"progress": revision(response)})


# Open watches that no request is polling, by `stream`. Dropping one closes its socket.
STREAMS: "dict[int | None, Watch]" = {}


def watch(node: str, request: Json) -> Json:
    request = {name: it for name, it in request.items() if name != "msg_id"}
    name = request.get("stream")
    stream = STREAMS.pop(name, None)
    if stream is None or (stream.node, stream.request) != (node, request):
        stream = Watch(node, request)
    reply = stream.poll()
    if reply["poll"] == 0 and "created" not in reply:
        return refusal(11, "the node did not create the watch")
    if name is not None and "closed" not in reply:
        STREAMS[name] = stream
    return reply


def replica(node: str, part: str) -> Any:
    """The node's own `revision`, `kvs` or `leases`."""
    if part == "leases":
        return sorted(int(lease["ID"]) for lease in call(node, "lease/leases").get("leases", []))
    return execute(node, {"type": "range", "key": "", "prefix": True, "serializable": True})[part]


def execute(node: str, request: Json) -> Json:
    kind = request["type"]
    if kind == "watch":
        return watch(node, request)
    if kind == "txn":
        return txn(node, request)
    if kind == "compact":
        at = request.get("revision")
        if at is None:
            at = replica(node, "revision")
            at = min(at, COMPACTABLE.get("revision", at))
            EXTERNAL_COMPACTIONS.append(at)
        call(node, "kv/compaction", revision=at)
        return {}
    if kind == "lease-grant":
        response = call(node, "lease/grant", ID=request.get("lease", 0), TTL=request.get("ttl", FOREVER_S))
        return {"revision": revision(response), "lease": int(response["ID"])}
    if kind == "lease-revoke":
        return {"revision": revision(call(node, "lease/revoke", ID=request["lease"]))}
    response = call(node, "kv/" + STEPS[kind].replace("_", ""), **arguments(kind, request))
    return {"revision": revision(response), **result(kind, response)}


def answer(node: str, request: Json) -> Json:
    """Executes a request. The refusal of its revision is an observation, not an error."""
    if "compactable" in request:
        COMPACTABLE["revision"] = request["compactable"]
    try:
        return execute(node, request)
    except EtcdError as error:
        if "revision" in request and "revision has been compacted" in str(error):
            return {"error": "compacted", **external_compaction()}
        if "revision" in request and "is a future revision" in str(error):
            return {"error": "future-revision"}
        raise
