#!/usr/bin/env python3
"""Speaks with ZooKeeper for the clients of whitewater: a register is the data of a node, a set its children."""

import collections
import json
import os
import select
import socket
import struct

from clients import OP_TIMEOUT_S, REGISTER, refusal, serve

NO_NODE, BAD_VERSION, NODE_EXISTS = -101, -103, -110
CREATE, DELETE, GET, SET, CHILDREN = 1, 2, 4, 5, 8
OWN_ACLS = os.environ.get("OWN_ACLS") == "true"
ANYBODY = struct.pack(">ii", 1, 31) + struct.pack(">i5si6s", 5, b"world", 6, b"anyone")

# Sessions that wait for a request, by node: each new one would be a transaction of the cluster.
IDLE = collections.defaultdict(list)


def text(value):
    return struct.pack(">i", len(value)) + value


def own_acl(kind, element):
    """Flags and an ACL that lets anybody in, and that no other node has."""
    address = b"10.%d.%d.%d" % (kind, *divmod(element % 65536, 256))
    return struct.pack(">i", 2) + ANYBODY[4:] + struct.pack(">i", 1) + text(b"ip") + text(address) + bytes(4)


class Session:
    def __init__(self, node):
        self.socket = socket.create_connection((node, 2181), timeout=1)
        self.socket.settimeout(max(8, OP_TIMEOUT_S))
        self.exchange(struct.pack(">iqiq", 0, 0, 10_000, 0) + text(bytes(16)))

    def exchange(self, request):
        self.socket.sendall(text(request))
        return self.read(struct.unpack(">i", self.read(4))[0])

    def read(self, length):
        data = b""
        while len(data) < length:
            piece = self.socket.recv(length - len(data))
            if not piece:
                raise OSError("the connection ended")
            data += piece
        return data

    def do(self, kind, path, rest):
        answer = self.exchange(struct.pack(">ii", 1, kind) + text(path.encode()) + rest)
        return struct.unpack(">i", answer[12:16])[0], answer[16:]

    def write(self, path, value):
        for _ in range(3):
            error, _ = self.do(SET, path, text(value) + struct.pack(">i", -1))
            if error == NO_NODE:
                error, _ = self.do(CREATE, path, text(value) + ANYBODY + struct.pack(">i", 0))
            if error != NODE_EXISTS:
                return error
        return error

    def get(self, path, is_local=False):
        """The value and its version. A write comes first, because a read alone may show an old state."""
        if error := not is_local and self.write("/before-reads", b""):
            raise OSError(f"error {error}")
        if path.startswith("/set"):
            return self.children(path), None
        error, answer = self.do(GET, path, b"\0")
        if error == NO_NODE:
            return None, None
        length = struct.unpack(">i", answer[:4])[0]
        return json.loads(answer[4 : 4 + length]), struct.unpack(">i", answer[36 + length : 40 + length])[0]

    def add(self, path, element):
        empty = text(b"") + ANYBODY + struct.pack(">i", 0)
        child = text(b"") + own_acl(1, element) if OWN_ACLS else empty
        error, _ = self.do(CREATE, f"{path}/{element}", child)
        if error == NO_NODE and self.do(CREATE, path, empty)[0] in (0, NODE_EXISTS):
            error, _ = self.do(CREATE, f"{path}/{element}", child)
        if OWN_ACLS and not error:
            # As applications do: fill the node, and take and release a lock.
            self.write(f"{path}/{element}", b"0")
            self.do(CREATE, f"/lock-{element}", text(b"") + own_acl(2, element))
            self.do(DELETE, f"/lock-{element}", struct.pack(">i", -1))
        return error

    def children(self, path):
        error, answer = self.do(CHILDREN, path, b"\0")
        if error not in (0, NO_NODE):
            raise OSError(f"error {error}")
        found, at = [], 4
        while at < len(answer):
            end = at + 4 + struct.unpack(">i", answer[at : at + 4])[0]
            found.append(int(answer[at + 4 : end]))
            at = end
        return sorted(found)


def status(node):
    """Whether it leads, in the epoch of its last transaction."""
    with socket.create_connection((node, 2181), timeout=1) as connection:
        connection.settimeout(2)
        connection.sendall(b"srvr")
        told = connection.makefile().read()
    if "Mode: " not in told:
        return refusal(11, told)
    epoch = int(told.split("Zxid: ")[1].split()[0], 16) >> 32
    leads = "Mode: leader" in told or "Mode: standalone" in told
    return {"role": "leader" if leads else "follower", "term": epoch}


def answer(node, request):
    if request["type"] == "status":
        return status(node)
    session = None
    # One that can be read from was closed.
    while not session or select.select([session.socket], [], [], 0)[0]:
        session = IDLE[node].pop() if IDLE[node] else Session(node)
    try:
        answered = ask(session, f"/{request['key']}", request)
    except BaseException:
        session.socket.close()
        raise
    IDLE[node].append(session)
    return answered


def ask(session, path, request):
    if request["type"] in ("read", "local-read"):
        return {"value": session.get(path, request["type"] == "local-read")[0]}
    if request["type"] == "add":
        error = session.add(path, request["element"])
    elif request["type"] == "write":
        error = session.write(path, json.dumps(request["value"]).encode())
    else:
        value, version = session.get(path)
        if version is None or value != request["from"]:
            return refusal(20 if version is None else 22, "another value")
        new = text(json.dumps(request["to"]).encode()) + struct.pack(">i", version)
        error, _ = session.do(SET, path, new)
    if error == BAD_VERSION:
        return refusal(30, "it was written meanwhile")
    return refusal(0, f"error {error}") if error else {}


serve(answer, {**REGISTER, "add": ["key", "element"], "status": []})
