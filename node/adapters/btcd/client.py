#!/usr/bin/env python3
"""btcd's JSON-RPC API for the clients of whitewater: client.py NODES CONFIRMATIONS BLOCK_INTERVAL_MS."""

import base64
import http.client
import json
import ssl
import sys
import threading
import time
import typing

from clients import OP_TIMEOUT_S, Body, refusal, serve

NODES, CONFIRMATIONS, BLOCK_INTERVAL_MS = map(int, sys.argv[1:])
# The number of blocks in a reply to `chain`.
LATEST = 200
# Each node generates a self-signed certificate at startup.
ANY_CERTIFICATE = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
ANY_CERTIFICATE.check_hostname = False
ANY_CERTIFICATE.verify_mode = ssl.CERT_NONE

# The headers seen so far, by block hash.
HEADERS: dict[str, Body] = {}
# The nodes that have connected to all their peers.
CONNECTED: set[str] = set()


class Pace:
    """Admits at most one block per interval in the whole cluster, however requests bunch up."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.next = float("-inf")

    def admits(self) -> bool:
        with self.lock:
            now = time.monotonic()
            if now < self.next:
                return False
            self.next = now + BLOCK_INTERVAL_MS / 1000
            return True


PACE = Pace()


def call(node: str, method: str, *params: object) -> typing.Any:  # noqa: ANN401
    request = {"jsonrpc": "2.0", "id": 0, "method": method, "params": params}
    connection = http.client.HTTPSConnection(node, 18334, timeout=max(5, OP_TIMEOUT_S), context=ANY_CERTIFICATE)
    connection.connect()  # If this fails, nothing was sent.
    try:
        headers = {"Authorization": "Basic " + base64.b64encode(b"u:p").decode()}
        connection.request("POST", "/", json.dumps(request), headers)
        reply = json.loads(connection.getresponse().read())
        if reply.get("error"):
            raise OSError(reply["error"]["message"])
        return reply["result"]
    finally:
        connection.close()


def chain(node: str) -> Body:
    """Follows the parents of one tip, so that a concurrent reorganisation cannot mix two chains."""
    block = call(node, "getbestblockhash")
    blocks: list[str] = []
    while block.strip("0") and len(blocks) <= LATEST:
        if block not in HEADERS:
            HEADERS[block] = call(node, "getblockheader", block)
        blocks.append(block)
        block = HEADERS[block].get("previousblockhash", "")
    return {
        "node": node,
        "height": HEADERS[blocks[0]]["height"],
        "blocks": [block[-16:] for block in reversed(blocks)],
        "confirmations": CONFIRMATIONS,
    }


def answer(node: str, request: Body) -> Body:
    if request["type"] == "setup":
        # Every node dials every other, so each has two connections per peer. btcd retries a failed dial only
        # after 5 s.
        if node not in CONNECTED and call(node, "getconnectioncount") < 2 * (NODES - 1):
            return refusal(11, "not all peers are connected")
        CONNECTED.add(node)
        return {}
    if request["type"] == "chain":
        return {"value": chain(node)}
    if not PACE.admits():
        return refusal(14, "no block is due")
    return {"value": call(node, "generate", 1)[0]}


serve(answer, {"setup": [], "mine": [], "chain": []})
