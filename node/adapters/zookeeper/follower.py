"""One connection between a follower and its leader: discovery, synchronisation and broadcast.

Sources: LearnerHandler.java, Learner.java and Follower.java. A packet that was sent may never arrive, so a follower
delivers a transaction only once it answers a packet that follows the COMMIT.
"""

import collections

from histories import Cluster, Epoch, History, counter_of, epoch_of
from packets import DecodeError, Packet


class Follower:
    def __init__(self, cluster: Cluster, node: str, leader: str) -> None:
        self._cluster = cluster
        self._node = node
        self._leader = leader
        self._epoch = 0
        # The follower's last zxid according to ACKEPOCH, and then the last one that the leader sent.
        self._last_zxid: int | None = None
        # The follower's history once it has read all that was sent; None before DIFF, TRUNC or SNAP.
        self._accepted: History | None = None
        self._committed: History | None = None
        self._snapshot_zxid = -1
        self._uncommitted: dict[int, str] = {}
        self._newleader_acks = 0
        # The committed history at UPTODATE, and at each later PROPOSAL and PING that is still
        # unanswered.
        self._at_uptodate: History | None = None
        self._at_proposal: collections.deque[tuple[int, History]] = collections.deque()
        self._at_ping: collections.deque[History] = collections.deque()

    def sends(self, packet: Packet) -> None:
        """A packet from the follower."""
        read = None
        if packet.kind == "ackepoch":
            self._last_zxid = packet.zxid
        elif packet.kind == "ping" and self._at_ping:
            read = self._at_ping.popleft()
        elif packet.kind == "ack" and counter_of(packet.zxid) == 0:
            # The follower acknowledges NEWLEADER, and then UPTODATE, with the same zxid.
            self._newleader_acks += 1
            read = self._at_uptodate if self._newleader_acks == 2 else None
        elif packet.kind == "ack":
            while self._at_proposal and self._at_proposal[0][0] <= packet.zxid:
                read = self._at_proposal.popleft()[1]
        if read:
            self._cluster.deliver(self._node, read, self._epoch)

    def is_sent(self, packet: Packet) -> None:
        """A packet from the leader."""
        if packet.kind == "leaderinfo":
            self._epoch = epoch_of(packet.zxid)
        elif packet.kind in ("diff", "trunc", "snap"):
            self._synchronise(packet)
        elif self._accepted is None or self._committed is None or self._last_zxid is None:
            raise DecodeError(f"{packet.kind} before diff, trunc or snap")
        elif packet.kind == "proposal":
            self._propose(packet, self._accepted, self._committed)
        elif packet.kind == "commit":
            self._commit(packet.zxid, self._committed)
        elif packet.kind == "newleader":
            self._cluster.begin_epoch(self._leader, self._epoch, self._last_zxid)
        elif packet.kind == "uptodate":
            # The COMMITs of a synchronisation take effect only now: until the epoch is established,
            # a later epoch may undo them.
            self._cluster.establish(self._led())
            self._at_uptodate = self._committed
        elif packet.kind == "ping" and self._at_uptodate:
            self._at_ping.append(self._committed)

    def _led(self) -> Epoch:
        epoch = self._cluster.servers[self._leader].epochs_led.get(self._epoch)
        if not epoch:
            raise DecodeError(f"{self._leader} acts in epoch {self._epoch} before any newleader")
        return epoch

    def _synchronise(self, packet: Packet) -> None:
        if self._last_zxid is None or not self._epoch:
            raise DecodeError(f"{packet.kind} before leaderinfo and ackepoch")
        if packet.kind == "snap":
            history = self._cluster.history_of(self._leader, packet.zxid)
            self._cluster.offer(self._node, history)
            self._cluster.emit(self._leader, "snap", op="send", zxid=f"{packet.zxid:#x}")
            self._snapshot_zxid = packet.zxid
        else:
            history = self._cluster.history_of(self._node, self._last_zxid)
            if packet.kind == "trunc":
                history = history.up_to(packet.zxid)
        self._accepted = self._committed = history
        self._last_zxid = packet.zxid

    def _propose(self, packet: Packet, accepted: History, committed: History) -> None:
        value = self._cluster.transaction(self._leader, packet.zxid, packet.data, self._epoch)
        # The leader queues proposals before it takes the snapshot, so the snapshot may already
        # contain this proposal.
        if packet.zxid <= self._snapshot_zxid:
            return
        self._last_zxid = packet.zxid
        self._uncommitted[packet.zxid] = value
        self._accepted = self._cluster.extend(accepted, packet.zxid, value)
        self._cluster.offer(self._node, self._accepted)
        if self._at_uptodate:
            self._at_proposal.append((packet.zxid, committed))

    def _commit(self, zxid: int, committed: History) -> None:
        if zxid <= self._snapshot_zxid:
            return
        if zxid not in self._uncommitted:
            raise DecodeError(f"commit of {zxid:#x} without its proposal")
        self._committed = self._cluster.extend(committed, zxid, self._uncommitted.pop(zxid))
        if epoch_of(zxid) == self._epoch:
            self._cluster.deliver(self._leader, self._cluster.history_of(self._leader, zxid), self._epoch)
