"""Pooled TCP connections, for client programs that speak a binary protocol."""

import collections
import collections.abc
import contextlib
import select
import socket
import struct
import time
import typing

from clients import OP_TIMEOUT_S

CONNECT_TIMEOUT_S = 2
REPLY_TIMEOUT_S = max(8, OP_TIMEOUT_S)
# Clients retry every few milliseconds, and a server that is starting may fork for each connection that it rejects.
RECONNECT_PAUSE_S = 0.1


class Connection:
    """A connection to a node. A subclass performs its handshake in `__init__`."""

    def __init__(self, node: str, port: int) -> None:
        self.socket = socket.create_connection((node, port), CONNECT_TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.settimeout(REPLY_TIMEOUT_S)
        self.received = b""

    def read(self, length: int) -> bytes:
        while len(self.received) < length:
            piece = self.socket.recv(65536)
            if not piece:
                raise EOFError("the node closed the connection")
            self.received += piece
        data, self.received = self.received[:length], self.received[length:]
        return data

    def unpack(self, layout: str) -> tuple[typing.Any, ...]:
        return struct.unpack(layout, self.read(struct.calcsize(layout)))

    def is_idle(self) -> bool:
        """False if the node has closed the connection, or sent something unsolicited."""
        readable = select.poll()
        readable.register(self.socket, select.POLLIN)
        return not self.received and not readable.poll(0)


class Pool[C: Connection]:
    """Lends each connection to one request at a time."""

    def __init__(self, connect: collections.abc.Callable[[str], C]) -> None:
        self.connect = connect
        self.idle: dict[str, list[C]] = collections.defaultdict(list)
        self.failures: dict[str, tuple[float, str]] = {}

    @contextlib.contextmanager
    def to(self, node: str) -> collections.abc.Iterator[C]:
        """An exception closes the connection, so that no request receives the reply to another.

        Every failure to connect raises ConnectionRefusedError, which `serve` reports as definite.
        """
        connection = self.take(node)
        try:
            yield connection
        except BaseException:
            connection.socket.close()
            raise
        self.idle[node].append(connection)

    def take(self, node: str) -> C:
        with contextlib.suppress(IndexError):
            while not (connection := self.idle[node].pop()).is_idle():
                connection.socket.close()
            return connection
        until, why = self.failures.get(node, (0.0, ""))
        if time.monotonic() < until:
            raise ConnectionRefusedError(why)
        try:
            return self.connect(node)
        except Exception as error:
            why = f"cannot connect to {node}: {error!r}"
            self.failures[node] = time.monotonic() + RECONNECT_PAUSE_S, why
            raise ConnectionRefusedError(why) from error
