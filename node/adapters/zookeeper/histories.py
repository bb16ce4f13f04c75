"""The history of each server, as the quorum protocol shows it, and the trace events that follow from it.

A history is a path in a tree of transactions, and a slot is a position on that path. Slots are counted and never
derived from zxids, so a server that misses a transaction disagrees with the others from there on.
"""

import collections
import hashlib
from dataclasses import dataclass, field

from packets import DecodeError

# The most transactions that a leader may have logged without sending them.
UNSENT_MAX = 100_000


def epoch_of(zxid: int) -> int:
    return zxid >> 32


def counter_of(zxid: int) -> int:
    return zxid & 0xFFFFFFFF


class History:
    """A transaction and all before it. Equal histories are one object."""

    __slots__ = ("length", "parent", "value", "zxid")

    def __init__(self, parent: History | None, zxid: int, value: str) -> None:
        self.parent: History = parent or self
        self.length: int = parent.length + 1 if parent else 0
        self.zxid = zxid
        self.value = value

    def up_to(self, zxid: int) -> History:
        history = self
        while history.length and history.zxid > zxid:
            history = history.parent
        return history


@dataclass
class Epoch:
    """An epoch of one leader, from its first NEWLEADER on."""

    number: int
    leader: str
    initial: History
    proposed: History
    is_established: bool = False


@dataclass
class Server:
    # Each history that the server was sent or has proposed, by its last zxid. Some may never have arrived.
    offered: dict[int, History] = field(default_factory=dict)
    # The delivered histories by slot, each with its epoch.
    delivered: list[tuple[History, int]] = field(default_factory=list)
    epochs_led: dict[int, Epoch] = field(default_factory=dict)


class Cluster:
    def __init__(self) -> None:
        self.events: collections.deque[dict[str, object]] = collections.deque()
        self.servers: dict[str, Server] = collections.defaultdict(Server)
        self._empty = History(None, 0, "")
        self._histories: dict[tuple[History, str], History] = {}
        self._initial: dict[int, History] = {0: self._empty}
        self._proposed: set[str] = set()
        # The transactions that were first known only by their zxid. The value is the first content seen
        # later, or None.
        self._unsent: dict[int, str | None] = {}

    def emit(self, node: str, event: str, **fields: object) -> None:
        self.events.append({"type": "event", "node": node, "ev": event, **fields})

    def extend(self, history: History, zxid: int, value: str) -> History:
        key = history, value
        if key not in self._histories:
            self._histories[key] = History(history, zxid, value)
        return self._histories[key]

    def offer(self, node: str, history: History) -> None:
        offered = self.servers[node].offered
        while history.length and offered.get(history.zxid) is not history:
            offered[history.zxid] = history
            history = history.parent

    def history_of(self, node: str, zxid: int) -> History:
        """The history of a server that reports this last zxid."""
        server = self.servers[node]
        # An established leader and its snapshots refer to the epoch's initial history by a zxid with counter
        # 0.
        if counter_of(zxid) == 0 and epoch_of(zxid) in self._initial:
            return self._initial[epoch_of(zxid)]
        if epoch := server.epochs_led.get(epoch_of(zxid)):
            self._add_unsent(epoch, zxid)
        if zxid not in server.offered:
            raise DecodeError(f"{node} has zxid {zxid:#x}, which it neither proposed nor was sent")
        return server.offered[zxid]

    def _add_unsent(self, epoch: Epoch, last: int) -> None:
        """A leader that crashes, or has no followers, may log proposals that it never sends."""
        first = max(epoch.proposed.zxid, epoch.number << 32) + 1
        if last - first >= UNSENT_MAX:
            raise DecodeError(f"{epoch.leader} has zxid {last:#x}, and sent none from {first:#x} on")
        for zxid in range(first, last + 1):
            self._unsent[zxid] = None
            self._propose(epoch, zxid, f"{zxid:#x}")

    def transaction(self, sender: str, zxid: int, data: bytes, in_epoch: int) -> str:
        """The value of a PROPOSAL. Only the leader of the zxid's epoch creates a value; later leaders relay it."""
        value = f"{zxid:#x}/{hashlib.blake2s(data, digest_size=6).hexdigest()}"
        if zxid in self._unsent and self._unsent[zxid] in (None, value):
            self._unsent[zxid] = value
            return f"{zxid:#x}"
        epoch = self.servers[sender].epochs_led.get(epoch_of(zxid))
        if epoch and value not in self._proposed:
            if epoch.number < in_epoch:
                self._add_unsent(epoch, zxid - 1)
            self.establish(epoch)
            self._propose(epoch, zxid, value)
        return value

    def _propose(self, epoch: Epoch, zxid: int, value: str) -> None:
        self._proposed.add(value)
        self.emit(epoch.leader, "propose", value=value, epoch=epoch.number, counter=counter_of(zxid))
        epoch.proposed = self.extend(epoch.proposed, zxid, value)
        self.offer(epoch.leader, epoch.proposed)

    def begin_epoch(self, leader: str, number: int, last_zxid: int) -> None:
        """A NEWLEADER follows a synchronisation up to `last_zxid`. The first reveals the epoch's initial history."""
        led = self.servers[leader].epochs_led
        if number not in led:
            initial = self.history_of(leader, last_zxid)
            self._initial.setdefault(number, initial)
            led[number] = Epoch(number, leader, initial, initial)

    def establish(self, epoch: Epoch) -> None:
        """The leader acts on a quorum's acknowledgement of NEWLEADER, which commits its initial history."""
        if not epoch.is_established:
            epoch.is_established = True
            self.deliver(epoch.leader, epoch.initial, epoch.number)
            self.emit(epoch.leader, "leader", term=epoch.number, length=epoch.initial.length)

    def deliver(self, node: str, history: History, epoch: int) -> None:
        """Records that the server has committed this history. Evidence from an old connection may come late."""
        delivered = self.servers[node].delivered
        if history.length < len(delivered) and delivered[history.length][1] < epoch:
            self.emit(node, "revert", term=epoch, slot=history.length + 1)
            del delivered[history.length :]
        new = []
        while history.length > len(delivered) or (history.length and delivered[history.length - 1][0] is not history):
            new.append(history)
            history = history.parent
        if new:
            del delivered[history.length :]
        for it in reversed(new):
            delivered.append((it, epoch))
            zxid = {"epoch": epoch_of(it.zxid), "counter": counter_of(it.zxid)}
            self.emit(node, "decide", term=epoch, slot=it.length, value=it.value, **zxid)
