"""Reduces a run to the history that Jepsen or etcd's robustness suite would have saved."""

import json
import random
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Record = dict[str, Any]


def records(path: Path) -> list[Record]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def operations(run: Path) -> Iterator[tuple[Record, Record]]:
    """Each invocation with its completion."""
    pending = {}
    for event in records(run / "history.jsonl"):
        if event["type"] == "invoke":
            pending[event["process"]] = event
        elif event["process"] in pending:
            yield pending.pop(event["process"]), event


def edn(value: Any) -> str:
    return json.dumps(value, separators=(" ", " ")).replace("null", "nil")


def nemesis(run: Path) -> Iterator[tuple[int, str, str]]:
    """The time, function and result of partitions, kills and pauses. Jepsen has no other of our faults."""
    partitions: dict[int, str] = {}
    for fault in records(run / "faults.jsonl"):
        group, begins = fault["fault"].split("-")[0], fault["op"] == "inject"
        if fault["op"] not in ("inject", "heal"):
            continue

        if group in ("kill", "pause"):
            yield fault["time"], group if begins else {"kill": "start", "pause": "resume"}[group], edn(dict.fromkeys(fault["targets"], ""))
        elif group == "partition" and begins:
            links = [link.split("->") for link in fault["params"].get("links", [])]
            partitions[fault["id"]] = f"[:isolated {edn({to: [a for a, b in links if b == to] for _, to in links})}]"
            yield fault["time"], "start-partition", partitions[fault["id"]]
        elif group == "partition":
            # Jepsen can only heal all partitions at once.
            partitions.pop(fault["id"], None)
            yield fault["time"], "stop-partition", ":network-healed"
            yield from ((fault["time"], "start-partition", it) for it in partitions.values())


def save_as_jepsen(run: Path, out: Path, has_nemesis: bool) -> None:
    """Writes `history.edn` and the head of `jepsen.log`. Threads are bound to nodes, and no event names its node."""
    scenario = json.loads((run / "run.json").read_text())["scenario"]
    nodes = [f"n{at + 1}" for at in range(scenario["nodes"])]
    threads = scenario["clients"] * len(nodes)
    crashes: Counter[int] = Counter()
    faults = nemesis(run) if has_nemesis else []
    lines = [(time, f":process :nemesis, :type :info, :f :{f}, :value {it}") for time, f, value in faults for it in ("nil", value)]

    for call, reply in operations(run):
        thread = call["process"] % scenario["clients"] * len(nodes) + nodes.index(reply.get("node") or "n1")
        for event in (call, reply):
            value = None if event["f"] == "read" and event["type"] != "ok" else event.get("value")
            value = value if event.get("key") is None else [event["key"], value]
            text = f":type :{event['type']}, :f :{event['f']}, :value {edn(value)}"
            text += f", :error {edn(event['error'])}" if "error" in event else ""
            lines.append((event["time"], f":process {thread + threads * crashes[thread]}, {text}"))
        crashes[thread] += reply["type"] == "info"

    (out / "history.edn").write_text("".join(f"{{:time {time}, {text}}}\n" for time, text in sorted(lines, key=lambda it: it[0])))
    (out / "jepsen.log").write_text(f"INFO jepsen.core: Running test:\n{{:concurrency {threads}\n :nodes {edn(nodes)}}}\n")


def etcd_traffic(seed: int, progress: bool) -> str:
    """A scenario of random requests that a report can express: puts, deletes, compactions, and watches of past revisions."""
    draw, revision, compacted, lines = random.Random(seed), 1, 1, []
    live: set[str] = set()
    for step in range(200):
        key, kind, client = f"key{draw.randrange(4)}", draw.random(), 0
        if kind < 0.7:
            revision += 1
            deletes = key in live and kind < 0.2
            live = live - {key} if deletes else live | {key}
            value = "" if deletes else f', value = "{step}"'
            request = f'f = "{"delete" if deletes else "put"}", position = {revision}, value = {{ key = "{key}"{value} }}'
        elif kind < 0.78 and not progress and compacted < revision:
            compacted = revision
            request = f'f = "compact", value = {{ revision = {revision} }}'
        else:
            start, client = max(compacted, revision - draw.randrange(8)), 1 + step % 7
            request = f'f = "watch", value = {{ key = "key", prefix = true, revision = {start}, progress = {edn(progress)} }}'
        lines.append(f'{{ client = {client}, at = "{step * 20}ms", {request} }},\n')
    return f'time_limit = "5s"\nclients = 8\nfaults = []\nop = [\n{"".join(lines)}]\n'


def etcd_record(call: Record, reply: Record) -> Record:
    request, result = call["value"], reply["value"]
    if call["f"] == "watch":
        responses = [{
            "Events": [{"Type": f"{it['type']}-operation", "Key": it["key"], "Value": {"Value": it.get("value", "")},
                        "Revision": it["mod_revision"]} for it in response.get("events", [])],
            "IsProgressNotify": "progress" in response, "Revision": response.get("progress", 0), "Time": reply["time"],
        } for response in result["responses"]]
        return {"Request": {"Key": request["key"], "Revision": request["revision"], "WithPrefix": True}, "Responses": responses}

    record = {"ClientId": 0, "Call": call["time"], "Return": reply["time"]}
    if call["f"] == "compact":
        return record | {"Input": {"Type": "compact", "Compact": {"Revision": request["revision"]}}, "Output": {"Compact": {}, "Revision": -1}}

    fields = {"Key": request["key"]} | ({"Value": {"Value": request["value"]}} if call["f"] == "put" else {})
    step = {"Type": f"{call['f']}-operation", call["f"].title(): fields}
    output = {"Txn": {"Results": [{"Deleted": result["deleted"]} if "deleted" in result else {}]}, "Revision": result["revision"]}
    return record | {"Input": {"Type": "txn", "Txn": {"OperationsOnSuccess": [step]}}, "Output": output}


def save_as_etcd_report(run: Path, out: Path) -> None:
    """Writes the clients' files of a run of `etcd_traffic`."""
    served = [(call, reply) for call, reply in operations(run) if reply["type"] == "ok" and "error" not in reply["value"]]
    done = [etcd_record(call, reply) for call, reply in served if call["f"] != "range"]
    for name, field in (("client-1/operations.json", "Input"), ("client-2/watch.json", "Request")):
        (out / name).parent.mkdir(exist_ok=True)
        (out / name).write_text("".join(json.dumps(it) + "\n" for it in done if field in it))
