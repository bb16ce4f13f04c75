#!/usr/bin/env python3
"""Turns ZooKeeper's quorum protocol into the trace events of the family `zab`. See docs/reference/observers.md."""

import binascii
import json
import sys
from typing import Any

from follower import Follower
from histories import Cluster
from packets import DecodeError, Stream

# An answer must stay below 16 MiB. Further events go with the following answers.
EVENTS_PER_ANSWER_MAX = 50_000

SUPPLIES: dict[str, object] = {
    "type": "supplies",
    "events": dict.fromkeys(["leader", "propose", "decide", "revert"], "durable"),
    "not_covered": {
        "agreement": "the content of snapshots; whether servers store and apply the transactions that they receive",
        "election-safety": "votes, and the quorums of ACKEPOCH and NEWLEADER",
    },
}


class Decoder:
    def __init__(self) -> None:
        self._cluster = Cluster()
        # By connection and sender: its bytes, the connection's state, and whether the sender is the follower.
        self._directions: dict[tuple[int, str], tuple[Stream, Follower, bool]] = {}

    def answer(self, record: dict[str, Any]) -> list[dict[str, object]]:
        outputs: list[dict[str, object]] = []
        if record["type"] == "init":
            outputs.append(SUPPLIES)
        elif record["type"] == "open":
            follower = Follower(self._cluster, record["from"], record["to"])
            self._directions[record["conn"], record["from"]] = Stream(), follower, True
            self._directions[record["conn"], record["to"]] = Stream(), follower, False
        elif record["type"] == "send":
            try:
                outputs = self._decode(record)
            except DecodeError as error:
                return [{"type": "error", "what": f"{record['from']} to {record['to']}: {error}"}]
        events = self._cluster.events
        if record["type"] == "end" and len(events) > EVENTS_PER_ANSWER_MAX:
            return [{"type": "error", "what": f"{len(events)} events are left at the end"}]
        outputs.extend(events.popleft() for _ in range(min(len(events), EVENTS_PER_ANSWER_MAX)))
        return outputs

    def _decode(self, record: dict[str, Any]) -> list[dict[str, object]]:
        stream, follower, is_from_follower = self._directions[record["conn"], record["from"]]
        packets = stream.feed(binascii.a2b_base64(record["data"]))
        for packet in packets:
            if is_from_follower:
                follower.sends(packet)
            else:
                follower.is_sent(packet)
        return [{"type": "message", "kind": it.kind, "bytes": it.size, "fields": {"zxid": hex(it.zxid)}} for it in packets]


def main() -> None:
    decoder, rest = Decoder(), b""
    encode = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode
    with open(sys.stdin.fileno(), "rb", buffering=0) as records:
        while chunk := records.read(1 << 18):
            *lines, rest = (rest + chunk).split(b"\n")
            # Half of the records in lockstep are `deliver`, which is not worth parsing.
            answers = ([] if b'"type":"deliver"' in it else decoder.answer(json.loads(it.decode())) for it in lines)
            sys.stdout.write("".join(encode(it) + "\n" if it else "[]\n" for it in answers))
            sys.stdout.flush()


if __name__ == "__main__":
    main()
