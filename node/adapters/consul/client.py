#!/usr/bin/env python3
"""Speaks with Consul for the clients of whitewater, by its HTTP API."""

import base64
import json

from clients import REGISTER, exchange, refusal, serve


def call(node, method, key, question="", body=None):
    status, content = exchange(node, 8500, method, f"/v1/kv/{key}?{question}", body, timeout=8)
    if status != 200 and (method, status) != ("GET", 404):
        raise OSError(f"HTTP {status}: {content[:200]!r}")
    return json.loads(content) if status == 200 else None


def find(node, key, question):
    found = call(node, "GET", key, question)
    return (json.loads(base64.b64decode(found[0]["Value"])), found[0]["ModifyIndex"]) if found else (None, None)


def status(node):
    """Reports hashicorp/raft's `Stats`, which reads each index together with its term."""
    stats = json.loads(exchange(node, 8500, "GET", "/v1/agent/self", timeout=8)[1])["Stats"]["raft"]
    ends = [(int(stats[f"last_{part}_index"]), int(stats[f"last_{part}_term"])) for part in ("log", "snapshot")]
    term, (last, last_term) = int(stats["term"]), max(ends)
    # The library stores a term before it adopts it.
    raft = {"term": term, "synced": True, "commit": int(stats["commit_index"]), "last": last, "last_term": last_term}
    return {"role": stats["state"].lower(), "term": term, "raft": raft}


def answer(node, request):
    if request["type"] == "status":
        return status(node)
    kind, key = request["type"], request["key"]
    if kind in ("read", "local-read"):
        return {"value": find(node, key, "consistent" if kind == "read" else "stale")[0]}
    if kind == "write":
        done = call(node, "PUT", key, body=json.dumps(request["value"]))
    else:
        value, index = find(node, key, "consistent")
        if index is None or value != request["from"]:
            return refusal(20 if index is None else 22, "another value")
        done = call(node, "PUT", key, f"cas={index}", json.dumps(request["to"]))
    return {} if done else refusal(30, "it was written meanwhile")


serve(answer, {"status": [], **REGISTER})
