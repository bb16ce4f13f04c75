"""Tests of btcd's decoder, checker and mining pace. btcd is not needed."""

import base64
import hashlib
import json
import pathlib
import random
import runpy
import unittest
from unittest import mock

import checker
import decoder
from decoder import GENESIS


def frame(command: bytes, payload: bytes) -> bytes:
    return decoder.FRAME.pack(decoder.SIMNET_MAGIC, command, len(payload), b"") + payload


class Network:
    """One observed node, with two confirmations."""

    def __init__(self) -> None:
        self.decoder, self.events, self.frames = decoder.Decoder(2), [], {}
        self.feed(type="start", node="n1")
        self.log(f"Chain state (height 0, hash {GENESIS}, totaltx 1, work 2)")
        self.take()

    def feed(self, **record: object) -> None:
        self.events += self.decoder.answer(record)

    def log(self, *lines: str) -> None:
        for line in lines:
            self.feed(type="log", node="n1", line=f"2023-11-14 22:13:20.000 [INF] CHAN: {line}")

    def send(self, data: bytes) -> None:
        self.feed(type="send", conn=1, data=base64.b64encode(data), **{"from": "n2"})

    def mine(self, parent: str, count: int) -> list[str]:
        blocks = []
        for _ in range(count):
            header = bytes(4) + bytes.fromhex(parent)[::-1] + bytes(36) + b"\xff\xff\x7f\x20"
            header += len(self.frames).to_bytes(4, "little")
            parent = hashlib.sha256(hashlib.sha256(header).digest()).digest()[::-1].hex()
            self.frames[parent] = frame(b"block", header + b"\0")
            blocks.append(parent)
        return blocks

    def take(self) -> list[str]:
        events, self.events = [it for it in self.events if it["type"] != "message"], []
        return [f"{it['ev']} {it['slot']}" if "ev" in it else it["type"] for it in events]


class Chains(unittest.TestCase):
    def test_orphans_extend_the_chain_without_lines_of_their_own(self) -> None:
        net = Network()
        a, b = net.mine(GENESIS, 2)
        net.log(f"Adding orphan block {b} with parent {a}")
        self.assertEqual(net.take(), [])
        net.log(f"Accepted block {a}")
        self.assertEqual(net.take(), ["tip 1", "tip 2", "decide 1"])

    def test_a_reorganisation_waits_for_its_headers_and_reverts_only_decided_blocks(self) -> None:
        for depth, expected in [
            (1, ["reorg 1", "tip 2", "decide 1"]),
            (2, ["reorg 1", "revert 1", "tip 3", "decide 1", "decide 2"]),
        ]:
            net = Network()
            net.log(*(f"Accepted block {block}" for block in net.mine(GENESIS, depth)))
            net.take()
            *side, head = net.mine(GENESIS, depth + 1)
            for block in side:
                net.log(f"EXTEND FORK: Block {block} extends a side chain", f"Accepted block {block}")
            net.log(f"REORGANIZE: New best chain head is {head} (height 0)", f"Accepted block {head}")
            self.assertEqual(net.take(), [])
            for byte in b"".join(net.frames[block] for block in [*side, head]):
                net.send(bytes([byte]))
            self.assertEqual(net.take(), expected)

    def test_a_log_that_contradicts_the_wire_or_stays_unexplained_is_an_error(self) -> None:
        net = Network()
        _, b = net.mine(GENESIS, 2)
        net.send(net.frames[b])
        net.log(f"Accepted block {b}")
        self.assertEqual(net.take(), ["error"])
        net.log(f"REORGANIZE: New best chain head is {b} (height 2)")
        net.feed(type="end")
        self.assertEqual(net.take(), ["error"])

    def test_arbitrary_input_gives_outputs_or_an_error(self) -> None:
        draw = random.Random(1)
        shapes = [
            "Accepted block {}",
            "FORK: Block {}",
            "REORGANIZE: New best chain head is {}",
            "Adding orphan block {} with parent {}",
        ]
        for _ in range(500):
            net = Network()
            blocks = [GENESIS, *net.mine(GENESIS, 3)]
            for _ in range(8):
                noise = draw.randbytes(draw.randrange(100))
                net.log(draw.choice(shapes).format(*draw.choices(blocks, k=2)))
                net.send(draw.choice([noise, frame(b"block", noise), frame(noise, noise), *net.frames.values()]))
            self.assertLessEqual({it["type"] for it in net.events}, {"event", "message", "error"})


class Workload(unittest.TestCase):
    def test_only_confirmed_blocks_must_agree(self) -> None:
        def verdict(*chains: str) -> object:
            history = []
            for blocks in chains:
                value = {"node": "n1", "height": len(blocks) - 1, "blocks": list(blocks), "confirmations": 2}
                history += [{"type": kind, "process": 0, "f": "chain", "value": value} for kind in ("invoke", "ok")]
            return checker.check(map(json.dumps, history))["verdict"]

        self.assertEqual(verdict("gab", "gaxy"), "valid")
        self.assertEqual(verdict("gabc", "gaxy"), "violation")
        self.assertEqual(verdict("ga", "gx"), "unknown")

    def test_a_burst_mines_one_block(self) -> None:
        with mock.patch("clients.serve"), mock.patch("sys.argv", ["client.py", "4", "6", "1000"]):
            pace = runpy.run_path(str(pathlib.Path(__file__).with_name("client.py")))["Pace"].admits.__globals__["PACE"]
        with mock.patch("time.monotonic", side_effect=[0, 0, 0.9, 7, 7, 8]):
            self.assertEqual([pace.admits() for _ in range(6)], [True, False, False, True, False, True])


if __name__ == "__main__":
    unittest.main()
