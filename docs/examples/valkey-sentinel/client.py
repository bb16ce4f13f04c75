"""A client program for the workload `set`. Only a node that acts as the primary answers."""

import json
import socket
import sys
import threading
from typing import Any

# The read script includes a dummy write, so that read-only replicas refuse it.
READ = (
    "redis.call('del', 'fence') "
    "return '['..table.concat(redis.call('smembers', KEYS[1]), ',')..']'"
)
# Error codes: the request certainly had no effect, or its outcome is unknown.
UNAVAILABLE, UNKNOWN = 11, 0
OUTPUT = threading.Lock()


def answer(node: str, request: dict[str, Any]) -> dict[str, Any]:
    if request["type"] == "read":
        command = f'EVAL "{READ}" 1 {request["key"]}'
    else:
        command = f"SADD {request['key']} {request['element']}"
    with socket.create_connection((node, 6379), timeout=1) as link:
        link.sendall(f"{command}\r\n".encode())
        reply = link.makefile()
        line = reply.readline()
        if line.startswith(("-READONLY", "-LOADING")):
            return {"type": "error", "code": UNAVAILABLE, "text": line.strip()}
        if not line.startswith((":", "$")):
            return {"type": "error", "code": UNKNOWN, "text": line.strip()}
        if request["type"] == "read":
            return {"type": "read_ok", "value": json.loads(reply.readline())}
        return {"type": "add_ok"}


def serve(message: dict[str, Any]) -> None:
    request = message["body"]
    try:
        body = answer(message["dest"], request)
    except (OSError, ValueError) as error:
        code = UNAVAILABLE if isinstance(error, ConnectionRefusedError) else UNKNOWN
        body = {"type": "error", "code": code, "text": repr(error)}
    body["in_reply_to"] = request["msg_id"]
    with OUTPUT:
        print(json.dumps({"src": message["dest"], "dest": message["src"], "body": body}), flush=True)


for received in sys.stdin:
    threading.Thread(target=serve, args=(json.loads(received),), daemon=True).start()
