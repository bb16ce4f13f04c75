"""A PySyncObj transport over whitewater's messages, with the connection semantics of the library's TCP transport."""

import base64
import pickle
from collections.abc import Callable
from typing import Any

import whitewater as ww
from pysyncobj.node import Node  # type: ignore[import-not-found]
from pysyncobj.transport import Transport  # type: ignore[import-not-found]


def message_type(message: ww.Json) -> str:
    """Returns the reference node's name for a message, which fault triggers match."""
    if "serialized" in message:
        return "install_snapshot"
    if message["type"] == "next_node_idx":
        return "append_ok" if message["success"] else "append_conflict"
    return "vote" if message["type"] == "response_vote" else str(message["type"])


class Network(Transport):  # type: ignore[misc]
    """Each end of a connection has an id, which changes on a restart and when the peer is added again.

    A message carries both ids, and is delivered only on the connection on which it was sent.
    """

    def __init__(self, node: ww.Node, before_send: Callable[[str, ww.Json], None]) -> None:
        super().__init__(None, None, None)
        self.node = node
        self.before_send = before_send
        self.opened = 0
        self.local: dict[str, str] = {}
        self.remote: dict[str, str] = {}
        self.connected: set[str] = set()
        for peer in node.peers:
            self.addNode(Node(peer))
        node.set_timer(0, self.dial)

    def addNode(self, peer: Any) -> None:
        self.opened += 1
        self.local[peer.id] = f"{self.node.launch.incarnation}.{self.opened}"

    def dropNode(self, peer: Any) -> None:
        self.local.pop(peer.id, None)
        self.disconnect(peer.id)

    def send(self, peer: Any, message: ww.Json) -> bool:
        self.before_send(peer.id, message)
        if peer.id not in self.connected:
            return False
        # Only `pickle` is decoded. The numbers are repeated for readers of the message log.
        numbers = {key: value for key, value in message.items() if isinstance(value, int)}
        encoded = base64.b64encode(pickle.dumps(message, 2)).decode()
        self.transmit(peer.id, {"type": message_type(message), **numbers, "pickle": encoded})
        return True

    def receive(self, peer: str, body: ww.Json) -> None:
        if peer not in self.local:
            return
        remote, local = body["connection"]
        if remote != self.remote.get(peer):
            self.disconnect(peer)
            self.remote[peer] = remote
            self.transmit(peer, {"type": "connect"})
        if local != self.local[peer]:
            return
        if peer not in self.connected:
            self.connected.add(peer)
            self._onNodeConnected(Node(peer))
        if "pickle" in body:
            self._onMessageReceived(Node(peer), pickle.loads(base64.b64decode(body["pickle"])))

    def dial(self) -> None:
        for peer in sorted(self.local.keys() - self.connected):
            self.transmit(peer, {"type": "connect"})
        self.node.set_timer(100, self.dial)

    def disconnect(self, peer: str) -> None:
        self.remote.pop(peer, None)
        if peer in self.connected:
            self.connected.remove(peer)
            self._onNodeDisconnected(Node(peer))

    def transmit(self, peer: str, body: ww.Json) -> None:
        self.node.send(peer, {**body, "connection": [self.local[peer], self.remote.get(peer)]})
