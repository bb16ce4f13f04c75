#!/usr/bin/env python3
"""Primary copy: the node with the lowest id orders all requests, the others keep copies.

A write is answered once every other node has its copy; a copy that nobody confirms is sent again.
Nothing is elected and nothing is on disk, so it stands still while a node is away, and is correct
only while none is killed. It is here to show a whole lockstep node in few lines.
"""
import json
import sys

RESEND_NS = 100_000_000
FIELDS = {"read": ["key"], "write": ["key", "value"], "cas": ["key", "from", "to"]}
me, nodes, now, effects = None, [], 0, []
data = {}  # key -> number of the copy, value
unanswered = {}  # number of the copy -> key, value, nodes that lack it, answer to the client
copies, wake = 0, None


def send(dest, **body):
    effects.append({"src": me, "dest": dest, "body": body})


def write(key, value, reply):
    global copies
    copies += 1
    data[key] = copies, value
    unanswered[copies] = key, value, set(nodes) - {me}, reply
    push(copies)


def push(number):
    global wake
    key, value, lacking, reply = unanswered[number]
    for node in sorted(lacking):
        send(node, type="copy", number=number, key=key, value=value)
    if not lacking:
        send(**reply)
        del unanswered[number]
    wake = now + RESEND_NS if unanswered else None


def handle(src, body):
    global me, nodes
    kind, key = body["type"], json.dumps(body.get("key"))
    answer = {"dest": src, "in_reply_to": body.get("msg_id")}
    if kind == "init":
        me, nodes = body["node_id"], sorted(body["node_ids"])
        send(**answer, type="init_ok")
    elif kind == "copy":
        if body["number"] > data.get(body["key"], (0,))[0]:
            data[body["key"]] = body["number"], body["value"]
        send(src, type="copied", number=body["number"])
    elif kind == "copied" and body["number"] in unanswered:
        unanswered[body["number"]][2].discard(src)
        if not unanswered[body["number"]][2]:
            push(body["number"])
    elif any(field not in body for field in FIELDS.get(kind, [])):
        send(**answer, type="error", code=12, text="a field is missing")
    elif kind in FIELDS and me != nodes[0]:
        send(**answer, type="error", code=11, text="not the primary", leader=nodes[0])
    elif kind == "write":
        write(key, body["value"], answer | {"type": "write_ok"})
    elif kind in ("read", "cas") and key not in data:
        send(**answer, type="error", code=20, text="no such key")
    elif kind == "read":
        send(**answer, type="read_ok", value=data[key][1])
    elif kind == "cas" and data[key][1] != body["from"]:
        send(**answer, type="error", code=22, text="it has another value")
    elif kind == "cas":
        write(key, body["to"], answer | {"type": "cas_ok"})
    elif kind != "copied":
        send(**answer, type="error", code=10, text="not supported")


for line in sys.stdin:
    step = json.loads(line)
    now, effects = step["now_ns"], []
    for message in step["deliver"]:
        handle(message["src"], message["body"])
    if wake is not None and wake <= now:
        for number in list(unanswered):
            push(number)
    effects.append({"idle": {"step": step["step"], "wake_ns": wake}})
    print("\n".join(map(json.dumps, effects)), flush=True)
