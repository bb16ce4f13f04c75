#!/usr/bin/env python3
"""An in-memory Raft for Maelstrom's lin-kv workload. Usage: raft.py [MISTAKE]"""

import json
import os
import random
import select
import sys
import time
from typing import Any

MISTAKES = {
    "local-reads": "the leader serves reads without a quorum",
    "minority-commit": "the leader commits with one acknowledgement too few",
    "no-vote-restriction": "nodes vote without comparing logs",
    "longest-log-wins": "nodes compare logs by length, and ignore the last term",
    "no-term-check": "followers append without checking the term of the previous entry",
}
ELECTION_TIMEOUT = (1.0, 2.0)
HEARTBEAT = 0.3
BATCH = 32

Json = dict[str, Any]


class Raft:
    def __init__(self, mistake: str) -> None:
        self.mistake = mistake
        self.id = ""
        self.peers: list[str] = []
        self.quorum = 1
        self.role = "follower"
        self.term = 0
        self.voted_for: str | None = None
        self.votes: set[str] = set()
        self.leader: str | None = None
        # Each entry is a term and a client's request. Index 0 is a sentinel.
        self.log: list[tuple[int, Json | None]] = [(0, None)]
        self.commit = 0
        self.next: dict[str, int] = {}
        self.match: dict[str, int] = {}
        self.store: dict[Any, Any] = {}
        self.deadline = 0.0

    def send(self, dest: str, kind: str, **fields: Any) -> None:
        print(json.dumps({"src": self.id, "dest": dest, "body": {"type": kind, **fields}}))

    def reply(self, request: Json, kind: str, **fields: Any) -> None:
        self.send(request["src"], kind, in_reply_to=request["body"]["msg_id"], **fields)

    def reset_timer(self) -> None:
        self.deadline = time.monotonic() + random.uniform(*ELECTION_TIMEOUT)

    def handle(self, message: Json) -> None:
        body = message["body"]
        if body["type"] == "init":
            self.id = body["node_id"]
            self.peers = [node for node in body["node_ids"] if node != self.id]
            self.quorum = len(body["node_ids"]) // 2 + 1
            self.reset_timer()
            self.reply(message, "init_ok")
        elif body["type"] in ("read", "write", "cas"):
            self.on_request(message)
        elif "term" not in body:
            self.reply(message, "error", code=10, text="not supported")
        else:
            if body["term"] > self.term:
                if self.role == "leader":
                    self.reset_timer()
                self.term, self.role, self.voted_for, self.leader = body["term"], "follower", None, None
            getattr(self, "on_" + body["type"])(message["src"], body)

    def on_request(self, request: Json) -> None:
        if self.leader is None:
            self.reply(request, "error", code=11, text="no leader")
        elif self.role != "leader":
            print(json.dumps({**request, "dest": self.leader}))
        elif self.mistake == "local-reads" and request["body"]["type"] == "read":
            self.apply(request)
        else:
            self.propose(request)

    def on_timeout(self) -> None:
        if self.role == "leader":
            self.replicate()
            return
        self.term += 1
        self.role, self.voted_for, self.leader, self.votes = "candidate", self.id, None, set()
        self.reset_timer()
        for peer in self.peers:
            self.send(peer, "request_vote", term=self.term, last_term=self.log[-1][0], length=len(self.log))
        self.on_request_vote_ok(self.id, {"term": self.term, "granted": True})

    def on_request_vote(self, src: str, body: Json) -> None:
        is_current = (body["last_term"], body["length"]) >= (self.log[-1][0], len(self.log))
        if self.mistake == "no-vote-restriction":
            is_current = True
        if self.mistake == "longest-log-wins":
            is_current = body["length"] >= len(self.log)
        granted = body["term"] == self.term and self.voted_for in (None, src) and is_current
        if granted:
            self.voted_for = src
            self.reset_timer()
        self.send(src, "request_vote_ok", term=self.term, granted=granted)

    def on_request_vote_ok(self, src: str, body: Json) -> None:
        if self.role != "candidate" or body["term"] != self.term or not body["granted"]:
            return
        self.votes.add(src)
        if len(self.votes) >= self.quorum:
            print(f"leader of term {self.term}", file=sys.stderr)
            self.role, self.leader = "leader", self.id
            self.next = dict.fromkeys(self.peers, len(self.log))
            self.match = dict.fromkeys(self.peers, 0)
            self.propose(None)

    def propose(self, request: Json | None) -> None:
        self.log.append((self.term, request))
        self.replicate()
        self.count_replicas()

    def replicate(self) -> None:
        self.deadline = time.monotonic() + HEARTBEAT
        for peer in self.peers:
            prev = self.next[peer] - 1
            entries = self.log[prev + 1 : prev + 1 + BATCH]
            self.next[peer] += len(entries)
            position = {"prev": prev, "prev_term": self.log[prev][0], "commit": self.commit}
            self.send(peer, "append_entries", term=self.term, entries=entries, **position)

    def on_append_entries(self, src: str, body: Json) -> None:
        index = body["prev"]
        if body["term"] == self.term:
            self.role, self.leader = "follower", src
            self.reset_timer()
        matches = index < len(self.log) and (self.log[index][0] == body["prev_term"] or self.mistake == "no-term-check")
        if body["term"] < self.term or not matches:
            retry_after = max(0, min(self.commit, index - 1))
            self.send(src, "append_entries_ok", term=self.term, success=False, index=retry_after)
            return
        for term, request in body["entries"]:
            index += 1
            if index == len(self.log) or self.log[index][0] != term:
                self.log[index:] = [(term, request)]
        self.commit_to(min(body["commit"], index))
        self.send(src, "append_entries_ok", term=self.term, success=True, index=index)

    def on_append_entries_ok(self, src: str, body: Json) -> None:
        if self.role != "leader" or body["term"] != self.term:
            return
        if body["success"]:
            self.match[src] = max(self.match[src], body["index"])
            self.count_replicas()
        else:
            self.next[src] = min(self.next[src], max(self.match[src], body["index"]) + 1)

    def count_replicas(self) -> None:
        needed = self.quorum - (self.mistake == "minority-commit")
        index = sorted([len(self.log) - 1, *self.match.values()])[-needed]
        if self.log[index][0] == self.term:
            self.commit_to(index)

    def commit_to(self, index: int) -> None:
        while self.commit < index:
            self.commit += 1
            if request := self.log[self.commit][1]:
                self.apply(request)

    def apply(self, request: Json) -> None:
        body = request["body"]
        kind, key = body["type"], body["key"]
        result: Json = {}
        if kind == "write":
            self.store[key] = body["value"]
        elif key not in self.store:
            result = {"code": 20, "text": "no such key"}
        elif kind == "read":
            result = {"value": self.store[key]}
        elif self.store[key] == body["from"]:
            self.store[key] = body["to"]
        else:
            result = {"code": 22, "text": "the value differs"}
        if self.role == "leader":
            self.reply(request, "error" if "code" in result else kind + "_ok", **result)


def main() -> None:
    mistake = " ".join(sys.argv[1:])
    if mistake and mistake not in MISTAKES:
        sys.exit("the mistakes are:\n" + "\n".join(f"  {name}: {about}" for name, about in MISTAKES.items()))
    node, unread = Raft(mistake), b""
    while True:
        timeout = max(0.0, node.deadline - time.monotonic()) if node.id else None
        if select.select([0], [], [], timeout)[0]:
            if not (data := os.read(0, 1 << 16)):
                return
            *lines, unread = (unread + data).split(b"\n")
            for line in lines:
                node.handle(json.loads(line))
        if node.id and time.monotonic() >= node.deadline:
            node.on_timeout()
        sys.stdout.flush()


if __name__ == "__main__":
    main()
