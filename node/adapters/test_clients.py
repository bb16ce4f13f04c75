"""Tests of the products' client programs against canned responses. No product is needed."""

import base64
import json
import pathlib
import runpy
import socket
import struct
import subprocess
import sys
import unittest
from unittest import mock

import connections

HERE = pathlib.Path(__file__).parent


def load(product: str, *arguments: str) -> dict:
    """The globals of a client program."""
    with mock.patch("clients.serve"), mock.patch("sys.argv", ["client.py", *arguments]):
        return runpy.run_path(str(HERE / product / "client.py"))["answer"].__globals__


def replying(*replies: bytes) -> mock._patch:
    """Each new connection receives the next of `replies`, then EOF."""
    sockets = [mock.Mock(recv=mock.Mock(side_effect=[reply, b""])) for reply in replies]
    return mock.patch("socket.create_connection", side_effect=sockets)


class Pools(unittest.TestCase):
    def test_a_connection_is_reused_unless_it_failed_or_was_closed(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as server:
            pool = connections.Pool(lambda node: connections.Connection(node, server.getsockname()[1]))
            with pool.to("127.0.0.1") as first:
                pass
            with self.assertRaises(TimeoutError), pool.to("127.0.0.1") as second:
                raise TimeoutError
            with pool.to("127.0.0.1") as third:
                server.accept()[0].close()
                server.accept()[0].close()
                self.assertEqual(third.socket.recv(1), b"")
            with pool.to("127.0.0.1") as fourth:
                fourth.socket.close()
        self.assertIs(first, second)
        self.assertEqual(len({first, third, fourth}), 3)

    def test_a_failed_connection_is_retried_only_after_a_pause(self) -> None:
        connect = mock.Mock(side_effect=OSError)
        pool, pause = connections.Pool(connect), connections.RECONNECT_PAUSE_S
        for now, node, attempts in [(0, "n1", 1), (pause / 2, "n1", 1), (pause / 2, "n2", 2), (pause, "n1", 3)]:
            with mock.patch("time.monotonic", return_value=now), self.assertRaises(ConnectionRefusedError):
                pool.take(node)
            self.assertEqual(connect.call_count, attempts)


@mock.patch("connections.Connection.is_idle", lambda _: True)
class DefiniteErrors(unittest.TestCase):
    def outcome(self, client: dict, request: dict, *replies: bytes) -> object:
        """The error code as `serve` would report it, or None."""
        client["POOL"].idle.clear()
        client["POOL"].failures.clear()
        with replying(*replies):
            try:
                return client["answer"]("n1", {"key": "k", **request}).get("code")
            except (OSError, EOFError) as error:
                return 11 if isinstance(error, ConnectionRefusedError) else 0

    def test_a_lost_dequeue_and_a_nack_of_rabbitmq_are_indefinite(self) -> None:
        rabbitmq = load("rabbitmq", "n1")
        rabbitmq.update(QUEUES={"k": "q0"}, BACKOFF_S=0)
        method, steps = rabbitmq["method"], ("START", "TUNE", "OPEN_OK", "CHANNEL_OPEN_OK", "CONFIRM_SELECT_OK")
        handshake = b"".join(method(rabbitmq[step], b"") for step in steps)
        for kind, replies, code in [
            ("dequeue", handshake[:-1], 11),
            ("dequeue", handshake, 0),
            ("dequeue", handshake + method((60, 71), b""), 0),
            ("dequeue", handshake + method((60, 72), b""), None),
            ("enqueue", handshake + method((60, 120), b""), 0),
            ("enqueue", handshake + method((60, 50), b"") + method((60, 80), b""), 0),
            ("enqueue", handshake + method((60, 80), b""), None),
        ]:
            self.assertEqual(self.outcome(rabbitmq, {"type": kind, "value": 1}, replies), code)

    def test_not_leader_is_indefinite_in_kafka(self) -> None:
        kafka = load("kafka", "3")
        kafka["leaders_known_to"] = lambda node: dict.fromkeys(range(3), node)
        for error, code in [(0, None), (6, 0), (7, 0), (19, 11), (20, 0)]:
            reply = bytes(4) + kafka["one_partition"](0) + struct.pack(">hq", error, 0)
            reply = struct.pack(">i", len(reply)) + reply
            self.assertEqual(self.outcome(kafka, {"type": "append", "value": 1}, reply), code)

    def test_a_failed_cas_of_mongodb_is_an_observation_only_after_a_linearizable_read(self) -> None:
        def message(reply: dict) -> bytes:
            body = mongodb["encode"]({"ok": 1, **reply})
            return struct.pack("<i17x", 21 + len(body)) + body

        mongodb = load("mongodb", "n1")
        for replies, code in [
            ([{"n": 1}], None),
            ([{"n": 1, "writeConcernError": {"code": 64}}], 0),
            ([{"n": 0}, {"ok": 0}], 0),
            ([{"n": 0}, {"cursor": {"firstBatch": [{"v": "1"}]}}], 30),
            ([{"n": 0}, {"cursor": {"firstBatch": [{"v": "3"}]}}], 22),
            ([{"n": 0}, {"cursor": {"firstBatch": []}}], 20),
        ]:
            stream = b"".join(map(message, [{"primary": "n1:27017"}, *replies]))
            self.assertEqual(self.outcome(mongodb, {"type": "cas", "from": 1, "to": 2}, stream), code)

    def test_only_busy_is_definite_in_dqlite(self) -> None:
        def message(kind: int, body: bytes) -> bytes:
            return struct.pack("<IB3x", len(body) // 8, kind) + body

        dqlite = load("dqlite", "n1")
        opened = message(1, bytes(8) + b"n1:9000\0") + message(4, bytes(8))
        leadership_lost = 10 | 41 << 8
        for error, code in [(5, 30), (leadership_lost, 0)]:
            failure = message(0, struct.pack("<Q8x", error))
            self.assertEqual(self.outcome(dqlite, {"type": "write", "value": 1}, opened + failure), code)


class Clients(unittest.TestCase):
    def test_requests_of_other_workloads_are_not_supported(self) -> None:
        requests = [{"type": "acquire", "key": "k"}, {"type": "add", "key": "k", "delta": 1}, {"type": "read"}]
        for program in HERE.glob("*/client.py"):
            arguments = ["1", "6", "1000"] if program.parent.name == "btcd" else ["1"]
            command = [sys.executable, "-B", program, *arguments]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
                for request in requests:
                    # An invalid host name: nothing can be sent.
                    message = {"src": "c1", "dest": "..", "body": {**request, "msg_id": 1}}
                    print(json.dumps(message), file=client.stdin, flush=True)
                    self.assertEqual(json.loads(client.stdout.readline())["body"]["code"], 10, program)

    def test_cometbft_reads_ignore_replays_and_keep_stale_values(self) -> None:
        def read(blocks: list[bytes], stored: bytes) -> int:
            def call(node: str, path: str, height: int = 0, **_: str) -> dict:
                if path == "block":
                    return {"block": {"data": {"txs": [base64.b64encode(blocks[height - 1])]}}}
                return {"response": {"value": base64.b64encode(stored), "height": len(blocks)}}

            cometbft = load("cometbft")
            cometbft.update(call=call, write=mock.Mock())
            return cometbft["answer"]("n1", {"type": "read", "key": "k"})["value"]

        self.assertEqual(read([b"k=1/0", b"k=2/1", b"k=1/0"], b"1/0"), 2)
        self.assertEqual(read([b"k=1/0", b"k=2/1", b"k=1/2"], b"1/2"), 1)
        self.assertEqual(read([b"k=1/0", b"k=2/1"], b"1/0"), 1)


if __name__ == "__main__":
    unittest.main()
