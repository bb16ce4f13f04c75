"""OVSDB client program for the workload `set`: one row per element (RFC 7047)."""

import contextlib
import json
import socket
from typing import Any

from clients import serve


def transact(node: str, operation: dict[str, Any]) -> Any:
    with socket.create_connection((node, 6640), timeout=3) as server:
        call = {"id": 1, "method": "transact", "params": ["kv", {"table": "kv", **operation}]}
        server.sendall(json.dumps(call).encode())
        received = b""
        while chunk := server.recv(1 << 16):
            received += chunk
            with contextlib.suppress(json.JSONDecodeError):  # The reply is incomplete.
                reply = json.loads(received)
                if reply.get("error") or any("error" in result for result in reply["result"]):
                    raise OSError(reply)
                return reply["result"][0]
    raise OSError("connection closed")


def answer(node: str, request: dict[str, Any]) -> dict[str, Any]:
    if request["type"] == "add":
        transact(node, {"op": "insert", "row": {"key": request["key"], "element": request["element"]}})
        return {}
    found = transact(node, {"op": "select", "where": [["key", "==", request["key"]]], "columns": ["element"]})
    return {"value": sorted({row["element"] for row in found["rows"]})}


serve(answer, {"add": ["key", "element"], "read": ["key"]})
