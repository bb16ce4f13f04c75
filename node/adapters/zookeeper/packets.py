"""Splits one direction of a quorum connection into packets.

The format is Jute's: big-endian numbers, and buffers and vectors with a 32-bit length, which is -1 for null. Sources:
`QuorumPacket` in zookeeper.jute, the constants of Leader.java, and `SerializeUtils.serializeSnapshot`.
"""

import struct
from collections.abc import Generator
from typing import NamedTuple

KINDS = {
    1: "request",
    2: "proposal",
    3: "ack",
    4: "commit",
    5: "ping",
    6: "revalidate",
    7: "sync",
    10: "newleader",
    11: "followerinfo",
    12: "uptodate",
    13: "diff",
    14: "trunc",
    15: "snap",
    17: "leaderinfo",
    18: "ackepoch",
}

# ZooKeeper's own limit, `jute.maxbuffer`, is 1 MiB by default.
BUFFER_BYTES_MAX = 16 << 20

HEAD = struct.Struct(">iqi")
SESSION_BYTES = 12
# The id of a znode's ACL, and its `StatPersisted`.
ZNODE_TAIL_BYTES = 8 + 60


class DecodeError(Exception):
    """The input is not the protocol that this decoder knows."""


class Packet(NamedTuple):
    kind: str
    zxid: int
    data: bytes
    size: int


class Stream:
    """One direction of a connection. Its parsers are generators that yield how many bytes they need next."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._size = 0
        self._packets: list[Packet] = []
        self._parser = self._parse()
        self._needed = next(self._parser)

    def feed(self, data: bytes) -> list[Packet]:
        """The packets that end in these bytes. `snap` ends with its snapshot, which is not kept."""
        self._unread += data
        while len(self._unread) >= self._needed:
            piece = bytes(self._unread[: self._needed])
            del self._unread[: self._needed]
            self._size += len(piece)
            self._needed = self._parser.send(piece)
        packets, self._packets = self._packets, []
        return packets

    def _parse(self) -> Generator[int, bytes]:
        while True:
            code, zxid, length = HEAD.unpack((yield HEAD.size))
            if code not in KINDS:
                raise DecodeError(f"packet type {code}; TLS, SASL, observers and reconfiguration are not supported")
            rest = yield _checked(length) + 4
            for _ in range(_checked(int.from_bytes(rest[-4:], "big", signed=True))):
                yield from _identity()
            if KINDS[code] == "snap":
                yield from _snapshot()
            self._packets.append(Packet(KINDS[code], zxid, rest[:-4], self._size))
            self._size = 0


def _checked(length: int) -> int:
    if not -1 <= length <= BUFFER_BYTES_MAX:
        raise DecodeError(f"a length of {length}")
    return max(length, 0)


def _length() -> Generator[int, bytes, int]:
    return _checked(int.from_bytes((yield 4), "big", signed=True))


def _buffer() -> Generator[int, bytes, bytes]:
    return (yield (yield from _length()))


def _identity() -> Generator[int, bytes]:
    yield from _buffer()
    yield from _buffer()


def _snapshot() -> Generator[int, bytes]:
    """Skips a snapshot: sessions, ACLs and znodes.

    A snapshot has no length prefix, so it must be parsed to find the next packet.
    """
    for _ in range((yield from _length())):
        yield SESSION_BYTES
    for _ in range((yield from _length())):
        yield 8
        for _ in range((yield from _length())):
            yield 4
            yield from _identity()
    while (yield from _buffer()) != b"/":
        yield (yield from _length()) + ZNODE_TAIL_BYTES
    if (yield from _buffer()) != b"BenWasHere":
        raise DecodeError("a snapshot without its signature")
