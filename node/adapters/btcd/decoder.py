#!/usr/bin/env python3
"""Traces the best chain of each btcd node: decoder.py CONFIRMATIONS. See docs/reference/observers.md.

The log says what a node did with each block (blockchain/process.go and chain.go of btcd 0.26.2). The
`block` messages of the Bitcoin wire protocol give each block's parent, and cross-check the log.
"""

import base64
import collections
import dataclasses
import hashlib
import json
import re
import struct
import sys
import typing

Json = dict[str, typing.Any]

# Magic, command, payload length, checksum.
FRAME = struct.Struct("<4s12sI4s")
SIMNET_MAGIC = bytes.fromhex("161c1412")
PAYLOAD_MAX = 32 << 20
# Version, parent, Merkle root, time, target, nonce.
HEADER = struct.Struct("<4x32s32x4xI4x")
# The target of the first 4032 blocks. Such a block takes two hashes on average.
SIMNET_BITS = 0x207FFFFF
BLOCK_WORK = 2
# With more orphans than this, btcd evicts some without logging it.
ORPHANS_MAX = 100

HASH = "([0-9a-f]{64})"
LINES = {
    "state": re.compile(rf"CHAN: Chain state \(height \d+, hash {HASH}"),
    "orphan": re.compile(f"CHAN: Adding orphan block {HASH} with parent {HASH}"),
    "side": re.compile(f"CHAN: (?:EXTEND )?FORK: Block {HASH}"),
    "reorganise": re.compile(f"CHAN: REORGANIZE: New best chain head is {HASH}"),
    "accepted": re.compile(f"CHAN: Accepted block {HASH}"),
    "mined": re.compile(rf"CPU miner accepted \(hash {HASH}"),
}
GENESIS = "683e86bd5c6d110d91b94b97137ba6bfe02dbbdb8e3dff722a669b5d69d77af6"
EVENTS = ("propose", "decide", "revert", "tip", "reorg")


class Undecodable(Exception):
    """The input contradicts this program's model of btcd."""


class UnknownParent(Exception):
    """In real time, a log line may overtake the record that has a block's parent."""


@dataclasses.dataclass
class Node:
    """One incarnation."""

    id: str
    chain: list[str] = dataclasses.field(default_factory=list)
    # The lines that are not interpreted yet: their kind and hashes.
    lines: collections.deque[tuple[str, tuple[str, ...]]] = dataclasses.field(default_factory=collections.deque)
    # The parent of each orphan, in the order of arrival.
    orphans: dict[str, str] = dataclasses.field(default_factory=dict)
    # `side` or `reorganise`, for the blocks of the current call of ProcessBlock.
    fates: dict[str, str] = dataclasses.field(default_factory=dict)
    # The highest decided height.
    decided: int = 0


class Decoder:
    def __init__(self, confirmations: int) -> None:
        self.confirmations = confirmations
        self.parents: dict[str, str] = {}
        self.nodes: dict[str, Node] = {}
        self.streams: dict[tuple[int, str], bytearray] = collections.defaultdict(bytearray)
        self.out: list[Json] = []

    def answer(self, record: Json) -> list[Json]:
        self.out = []
        try:
            self.read(record)
            for node in self.nodes.values():
                self.interpret(node)
        except Undecodable as error:
            return [{"type": "error", "what": str(error)}]
        return self.out

    def read(self, record: Json) -> None:
        kind = record["type"]
        if kind == "init":
            self.out.append({"type": "supplies", "events": dict.fromkeys(EVENTS, "early")})
        elif kind in ("start", "end"):
            for node in self.nodes.values():
                if node.lines and record.get("node", node.id) == node.id:
                    raise Undecodable(f"{node.id} follows a chain with a block of unknown parent")
            if kind == "start":
                self.nodes[record["node"]] = Node(record["node"])
        elif kind == "send":
            stream = self.streams[record["conn"], record["from"]]
            stream += base64.b64decode(record["data"])
            self.read_messages(stream)
        elif kind == "log":
            for name, pattern in LINES.items():
                if match := pattern.search(record["line"]):
                    self.nodes[record["node"]].lines.append((name, match.groups()))

    def read_messages(self, stream: bytearray) -> None:
        while len(stream) >= FRAME.size:
            magic, command, length, _ = FRAME.unpack_from(stream)
            if magic != SIMNET_MAGIC or length > PAYLOAD_MAX:
                raise Undecodable("a peer connection does not carry plaintext simnet messages")
            if len(stream) < FRAME.size + length:
                return
            kind = command.rstrip(b"\0").decode("ascii", "replace")
            if kind == "block":
                self.read_header(bytes(stream[FRAME.size : FRAME.size + min(length, HEADER.size)]))
            self.out.append({"type": "message", "kind": kind, "bytes": FRAME.size + length})
            del stream[: FRAME.size + length]

    def read_header(self, header: bytes) -> None:
        if len(header) < HEADER.size:
            raise Undecodable("a block is shorter than its header")
        parent, bits = HEADER.unpack(header)
        if bits != SIMNET_BITS:
            raise Undecodable(f"a block has the target {bits:#x}, not the initial one of simnet")
        block = hashlib.sha256(hashlib.sha256(header).digest()).digest()
        self.link(block[::-1].hex(), parent[::-1].hex())

    def link(self, block: str, parent: str) -> None:
        if self.parents.setdefault(block, parent) != parent:
            raise Undecodable(f"block {block} seems to follow both {self.parents[block]} and {parent}")

    def chain_of(self, block: str) -> list[str]:
        chain = [block]
        while chain[-1] != GENESIS:
            if chain[-1] not in self.parents:
                raise UnknownParent
            if len(chain) > len(self.parents):
                raise Undecodable(f"the parents of block {block} form a cycle")
            chain.append(self.parents[chain[-1]])
        return chain[::-1]

    def interpret(self, node: Node) -> None:
        while node.lines:
            kind, (block, *parent) = node.lines[0]
            try:
                # If a parent is unknown, this raises before any state has changed, so the line can be
                # retried.
                chain = self.chain_of(block) if kind in ("state", "reorganise") else []
            except UnknownParent:
                return
            node.lines.popleft()
            if kind == "state":
                self.follow(node, chain)
            elif not node.chain:
                raise Undecodable(f"{node.id} handles a block before it has logged its chain state")
            elif kind == "orphan":
                node.orphans[block] = parent[0]
                if len(node.orphans) > ORPHANS_MAX:
                    raise Undecodable(f"{node.id} has more than {ORPHANS_MAX} orphan blocks")
            elif kind == "accepted":
                self.accept(node, block)
            elif kind == "mined":
                self.emit(node, "propose", value=block)
            else:
                node.fates[block] = kind

    def accept(self, node: Node, first: str) -> None:
        """ProcessBlock has accepted a block and then, breadth first, the orphans that descend from it."""
        blocks = [first]
        for block in blocks:
            # btcd logs a separate line for every block, except for a block that extends the best
            # chain.
            fate = node.fates.pop(block, "extend")
            if fate == "extend":
                self.link(block, node.chain[-1])
                self.follow(node, [*node.chain, block])
            elif fate == "reorganise":
                self.follow(node, self.chain_of(block))
            children = [orphan for orphan, parent in node.orphans.items() if parent == block]
            for child in children:
                self.link(child, node.orphans.pop(child))
            blocks += children
        if node.fates:
            raise Undecodable(f"{node.id} has placed block {next(iter(node.fates))} without accepting it")

    def follow(self, node: Node, chain: list[str]) -> None:
        old, node.chain = node.chain, chain
        kept = min(len(old), len(chain))
        while kept and old[kept - 1] != chain[kept - 1]:
            kept -= 1
        if kept < len(old):
            self.emit(node, "reorg", slot=kept, depth=len(old) - kept)
        if kept <= node.decided and old:
            self.emit(node, "revert", slot=kept)
            node.decided = kept - 1
        self.emit(node, "tip", slot=len(chain) - 1, value=chain[-1], work=BLOCK_WORK * len(chain))
        while node.decided < len(chain) - self.confirmations:
            node.decided += 1
            self.emit(node, "decide", slot=node.decided, value=chain[node.decided])

    def emit(self, node: Node, event: str, **fields: object) -> None:
        self.out.append({"type": "event", "node": node.id, "ev": event, "term": len(node.chain) - 1, **fields})


if __name__ == "__main__":
    decoder = Decoder(int(sys.argv[1]))
    for line in sys.stdin:
        print(json.dumps(decoder.answer(json.loads(line))), flush=True)
