"""Runs PySyncObj in virtual time, and translates client requests."""

import gzip
import json
import os
from types import SimpleNamespace
from typing import Any

import whitewater as ww
from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, syncobj  # type: ignore[import-not-found]
from replica import Replica

CAN_TRANSFER = hasattr(SyncObj, "transferLeadership")
REASONS = {code: name for name, code in vars(FAIL_REASON).items() if name.isupper()}
# The command was not appended, or another entry was committed at its index.
DEFINITE = {"QUEUE_FULL", "MISSING_LEADER", "NOT_LEADER", "REQUEST_DENIED", "DISCARDED"}


class Server(ww.Handler):
    version = syncobj.VERSION
    modes = ["lockstep"]
    features = ["hello", "status", "leader-hint", "trace", "membership", *(["transfer"] if CAN_TRANSFER else [])]
    requests = {**ww.REQUESTS, "change_members": ["voters"], **({"transfer_leader": ["to"]} if CAN_TRANSFER else {})}

    def __init__(self, node: ww.Node) -> None:
        self.node = node
        syncobj.random = SimpleNamespace(random=node.random)
        vars(gzip)["time"] = SimpleNamespace(time=lambda: 0)  # snapshots have a timestamp in their gzip header
        launch = node.launch
        # The library demands more than three heartbeats per election timeout.
        self.heartbeat_ms = min(launch.heartbeat_ms, launch.election_timeout_ms_min / 4)
        conf = SyncObjConf(
            autoTick=False,
            useFork=False,
            commandsWaitLeader=launch.options.get("wait_for_leader", False),
            dynamicMembershipChange=True,
            raftMinTimeout=launch.election_timeout_ms_min / 1000,
            raftMaxTimeout=launch.election_timeout_ms_max / 1000,
            connectionTimeout=float("inf"),
            appendEntriesPeriod=self.heartbeat_ms / 1000,
            appendEntriesUseBatch=launch.options.get("batch", True),
            appendEntriesBatchSizeBytes=launch.options.get("batch_bytes", 65536),
            logCompactionBatchSize=launch.options.get("batch_bytes", 65536),
            leaderFallbackTimeout=launch.options.get("step_down_s", 30),
            logCompactionMinEntries=max(2, launch.options.get("snapshot_entries", 5000)),
            journalFile=os.path.join(launch.data_dir, "journal"),
            fullDumpFile=os.path.join(launch.data_dir, "snapshot"),
        )
        self.raft = Replica(node, conf)
        self.wake()

    def wake(self) -> None:
        """Ticks after this step's messages, as the library's own loop does when poll(2) returns."""
        self.node.set_timer(0, self.tick)

    def tick(self) -> None:
        self.raft.doTick()
        self.raft.observe()
        self.node.set_timer(self.heartbeat_ms / 2, self.tick)

    def status(self) -> ww.Json:
        raft = self.raft
        progress = {"commit": raft.commit, "applied": raft.raftLastApplied}
        return {"role": raft.role, "term": raft.raftCurrentTerm, "leader": raft.leader(), **progress}

    def on_message(self, peer: str, message: ww.Json) -> None:
        self.raft.network.receive(peer, message)
        self.wake()

    def on_request(self, request: ww.Request) -> None:
        def done(result: ww.Json, reason: int) -> None:
            code = ww.UNAVAILABLE if REASONS[reason] in DEFINITE else ww.CRASH
            request.reply(ww.error(code, REASONS[reason], self.raft.leader()) if reason else result)

        if request.body["type"] in ww.REQUESTS:
            self.raft.execute(request.client, json.dumps(request.body), callback=done)
        elif self.raft.role != "leader":
            done({}, FAIL_REASON.NOT_LEADER)
        elif request.body["type"] == "transfer_leader":
            self.transfer_leader(request)
        else:
            self.change_members(request)
        self.wake()

    def transfer_leader(self, request: ww.Request) -> None:
        target = request.body["to"]
        deadline = self.node.now_ns + self.node.launch.election_timeout_ms_max * 1_000_000
        outcomes: list[int] = []

        def poll() -> None:
            if self.raft.leader() == target:
                request.reply({"type": "transfer_leader_ok"})
            elif self.node.now_ns > deadline:
                request.reply(ww.error(ww.TIMEOUT, "the transfer has not completed"))
            else:
                if FAIL_REASON.SUCCESS not in outcomes:  # the library refuses until the target has caught up
                    self.raft.transferLeadership(target, lambda _, reason: outcomes.append(reason))
                self.node.set_timer(5, poll)

        poll()

    def change_members(self, request: ww.Request, failure: int = ww.UNAVAILABLE) -> None:
        """Adds, then removes, one voter at a time. The library requires its caller to await each change."""

        def done(_: Any, reason: int) -> None:
            if reason:
                request.reply(ww.error(ww.CRASH, REASONS[reason]))
            else:
                self.node.set_timer(0, lambda: self.change_members(request, ww.CRASH))

        raft = self.raft
        current, target = set(raft.log[-1].voters), set(request.body["voters"])
        if request.body.get("learners") or not target:
            request.reply(ww.error(ww.ABORT, "PySyncObj needs a voter, and has no learners"))
        elif raft.role != "leader" or raft.applied.term < raft.raftCurrentTerm or raft.applied.idx < raft.cfg[0]:
            request.reply(ww.error(failure, "a leader or membership change is in progress", raft.leader()))
        elif target == current:
            request.reply({"type": "change_members_ok"})
        elif target < current and self.node.id not in target:
            if CAN_TRANSFER:
                raft.transferLeadership(min(target))
            request.reply(ww.error(failure, "a leader cannot remove itself"))
        else:
            change = raft.addNodeToCluster if target - current else raft.removeNodeFromCluster
            change(min(target - current or current - target), done)
            self.tick()  # appends the change before the next request is handled


if __name__ == "__main__":
    ww.run(Server)
