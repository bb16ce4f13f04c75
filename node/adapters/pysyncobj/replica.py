"""The replicated store and its trace.

The library has no hooks for its log or votes. `observe` therefore compares its private state with what has been traced,
before each message is sent or entry applied. The overridden private methods only add tracing.
"""

import json
import os
import pickle
from typing import Any, NamedTuple

import whitewater as ww
from network import Network
from pysyncobj import SyncObj, replicated, syncobj  # type: ignore[import-not-found]
from pysyncobj.node import Node  # type: ignore[import-not-found]

ROLES = ["follower", "candidate", "leader"]
KINDS = ["cmd", "noop", "cfg", "version"]
Record = tuple[bytes, int, int]  # the library's log entry: command, index, term


class Entry(NamedTuple):
    idx: int
    term: int
    kind: str
    chain: str
    cfg_idx: int  # the index of the latest membership change up to this entry
    voters: list[str]

    def successor(self, record: Record) -> Entry:
        command, idx, term = record
        kind, cfg_idx, voters = KINDS[command[0]], self.cfg_idx, self.voters
        if kind == "cfg":
            change, member = pickle.loads(command[1:])[:2]
            cfg_idx, voters = idx, sorted({*voters, member} if change == "add" else set(voters) - {member})
        return Entry(idx, term, kind, ww.chain(self.chain, term, kind, command.hex()), cfg_idx, voters)


class Replica(SyncObj):  # type: ignore[misc]
    def __init__(self, node: ww.Node, conf: Any) -> None:
        # Attributes that exist before SyncObj.__init__ are excluded from snapshots.
        self.node = node
        self.network = Network(node, self.before_send)
        # The traced log: the snapshot's last entry, then one for each of `records`.
        self.log = [Entry(0, 0, "", "", 0, node.launch.voters)]
        self.records: list[Record] = []
        self.hard: tuple[int, str | None] = (0, None)
        self.role = "follower"
        self.commit = 0
        self.cfg = self.log[0][4:]
        self.message: ww.Json = {}  # the latest message received
        self.granted_by: set[str] = set()
        self.spin_time = 0.0
        syncobj.monotonicTime = lambda: node.now_ns / 1e9 + self.spin_time
        peers = [Node(peer) for peer in node.peers]
        super().__init__(Node(node.id), peers, conf, nodeClass=Node, transport=self.network)
        self.store = ww.Store()
        self.applied = self.log[0]
        self.recover()
        self.trace_snapshots()

    @replicated  # type: ignore[untyped-decorator]
    def execute(self, client: str, body: str) -> ww.Json:
        return self.store.apply(json.loads(body))

    def private(self, name: str) -> Any:
        return getattr(self, "_SyncObj__" + name)

    def trace(self, event: str, **fields: Any) -> None:
        self.node.trace(event, self.hard[0], **fields)

    def leader(self) -> str | None:
        return getattr(self._getLeader(), "id", None)

    def journal(self) -> list[Record]:
        """Returns the library's log after the snapshot."""
        journal = self.private("raftLog")
        if len(journal) == 0:
            return []
        overlap = self.log[0].idx + 1 - journal[0][1]
        # `overlap` is negative if the library installs an old snapshot, and then compacts the log for a newer
        # snapshot that it had taken earlier.
        return list(journal[overlap:] if overlap >= 0 else self.records[:-overlap] + journal[:])

    def extend(self, records: list[Record]) -> list[Any]:
        for record in records:
            self.log.append(self.log[-1].successor(record))
        self.records += records
        return [entry[:4] for entry in self.log[len(self.log) - len(records) :]]

    def recover(self) -> None:
        # The library would load the snapshot in its first tick, but `start` must precede that tick's events.
        if os.path.isfile(self.conf.fullDumpFile):
            super()._SyncObj__loadDumpFile(clearJournal=False)
        self._SyncObj__needLoadDumpFile = False
        self.log = [self.applied]
        self.hard = (self.raftCurrentTerm, self.private("votedForNodeId"))
        self.commit = max(self.raftCommitIndex, self.applied.idx)
        self.node.trace.start(
            *self.hard,
            self.extend(self.journal()),
            commit=self.commit,
            applied=self.raftLastApplied,
            snap_idx=self.applied.idx,
            snap_term=self.applied.term,
            cfg=self.log[-1].voters,
        )

    def observe(self) -> None:
        self.observe_election()
        self.observe_log()
        commit = max(self.raftCommitIndex, self.log[0].idx)
        if commit != self.commit:
            self.commit, match = commit, None
            if self.role == "leader":
                match = {peer.id: idx for peer, idx in self.private("raftMatchIndex").items()}
                match[self.node.id] = self.log[-1].idx
            self.trace("commit", idx=commit, src=self.leader() or self.node.id, match=match)

    def observe_election(self) -> None:
        last, role = self.log[-1], ROLES[self.private("raftState")]
        vote = self.private("votedForNodeId")
        if self.hard != (self.raftCurrentTerm, vote):
            self.hard = (self.raftCurrentTerm, vote)
            self.trace("hard", vote=vote)
            if vote == self.node.id:
                self.granted_by = {vote}
                self.trace("vote", cand=vote, granted=True, cand_last_term=last.term, cand_last_idx=last.idx)
            elif vote:
                term, idx = self.message["last_log_term"], self.message["last_log_index"]
                self.trace("vote", cand=vote, granted=True, cand_last_term=term, cand_last_idx=idx)
        if role != self.role:
            self.role = role
            self.trace("step", role=role)
            if role == "leader":
                self.trace("leader", last=last.idx, last_term=last.term, granted_by=sorted(self.granted_by))

    def observe_log(self) -> None:
        journal, same = self.journal(), len(self.records)
        if journal[:same] != self.records:
            same = next((i for i, (a, b) in enumerate(zip(journal, self.records)) if a != b), len(journal))
            self.trace("trunc", from_idx=self.log[same + 1].idx)
            del self.records[same:], self.log[same + 1 :]
        if journal[same:]:
            self.trace("append", src=self.leader(), ents=self.extend(journal[same:]))
            self.trace("synced", idx=self.log[-1].idx)  # the log is a shared mapping, so it survives SIGKILL
        if self.cfg != self.log[-1][4:]:
            self.cfg = self.log[-1][4:]
            self.trace("cfg", idx=self.cfg[0], voters=self.cfg[1])

    def before_send(self, peer: str, message: ww.Json) -> None:
        self.observe()
        if message["type"] == "next_node_idx" and message["success"]:
            self.trace("ack", idx=message["next_node_idx"] - 1, to=peer)
        if message.get("serialized", True) is None:
            # While its snapshot is not ready, a leader repeats this message until a heartbeat interval has
            # passed. Virtual time does not advance within a step, so advance the library's clock to end that
            # loop.
            self.spin_time += self.conf.appendEntriesPeriod / 2

    def trace_snapshot(self, op: str) -> None:
        last, state = self.applied, ww.digest(self.store.values)
        self.trace("snap", op=op, idx=last.idx, snap_term=last.term, ch=last.chain, sm_hash=state, cfg=last.voters)

    def trace_snapshots(self) -> None:
        serializer = self.private("serializer")
        serialize = serializer.serialize

        def traced(*args: Any) -> None:
            self.observe()
            serialize(*args)
            self.trace_snapshot("take")
            covered = self.applied.idx - self.log[0].idx
            del self.records[:covered], self.log[:covered]

        serializer.serialize = traced

    def _SyncObj__loadDumpFile(self, clearJournal: bool) -> None:
        self.observe()
        super()._SyncObj__loadDumpFile(clearJournal)
        if self.log[-1].idx > self.applied.idx:
            self.trace("trunc", from_idx=self.applied.idx + 1, reason="a snapshot replaces the whole log")
        self.trace_snapshot("install")
        self.log, self.records = [self.applied], []

    def _SyncObj__onMessageReceived(self, peer: Any, message: ww.Json) -> None:
        self.message = message
        if message["type"] == "response_vote" and message["term"] == self.raftCurrentTerm:
            self.granted_by.add(peer.id)
        super()._SyncObj__onMessageReceived(peer, message)
        self.observe()

    def _SyncObj__doApplyCommand(self, command: bytes) -> Any:
        self.observe()
        entry = self.applied = self.log[self.raftLastApplied + 1 - self.log[0].idx]
        result = super()._SyncObj__doApplyCommand(command)
        request, body = None, {}
        if entry.kind == "cmd":
            client, text = pickle.loads(command[1:])[1]
            body = json.loads(text)
            request = {"client": client, "msg_id": body["msg_id"]}
        self.trace("apply", idx=entry.idx, entry_term=entry.term, ch=entry.chain, req=request)
        if body.get("type") == "read" and self.role == "leader" and entry.term == self.raftCurrentTerm:
            self.trace("read", mode="log", idx=entry.idx)
        return result
