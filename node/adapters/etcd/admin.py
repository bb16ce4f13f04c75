"""Status, leadership transfer and member replacement for etcd (docs/reference/system-files.md#member-replacement)."""

import contextlib
import http.client
import json
import os
import socket
import threading
import time
from typing import Any

from clients import exchange, refusal

Json = dict[str, Any]

SUPPORTED: dict[str, list[str]] = {
    "status": [],
    "transfer_leader": ["to"],
    "change_members": ["voters", "learners", "nodes", "stopped"],
}

ROLES = {"StateLeader": "leader", "StateCandidate": "candidate", "StatePreCandidate": "candidate"}
TIMEOUT_S = 0.7
BACKOFF_S = 0.15
# A learner that has not announced itself by then is replaced: it may have got its former id from a restarting peer.
JOIN_TIMEOUT_S = 12.0


def call(node: str, path: str, **body: object) -> Json:
    """Calls the API on a new connection, whose close cancels the call after a timeout."""
    with contextlib.closing(http.client.HTTPConnection(node, 2379, timeout=TIMEOUT_S)) as connection:
        connection.request("POST", "/v3/" + path, json.dumps(body).encode())
        response = connection.getresponse()
        content = response.read()
    if response.status != 200:
        raise OSError(f"{path}: HTTP {response.status}: {content[:200]!r}")
    return dict(json.loads(content))


def peer_url(node: str) -> str:
    return f"http://{socket.gethostbyname(node)}:2380"


def members(via: str, nodes: list[str], *, linearizable: bool = False) -> dict[str, Json]:
    """The members among `nodes`. They are matched by URL, because a member has no name until it has started."""
    listed = call(via, "cluster/member/list", linearizable=linearizable)["members"]
    by_url = {member["peerURLs"][0]: member for member in listed}
    return {node: by_url[url] for node in nodes if (url := peer_url(node)) in by_url}


def status(node: str) -> Json:
    if os.environ.get("STATUS_RPC") == "true":
        call(node, "maintenance/status")
    raft = json.loads(exchange(node, 2379, "GET", "/debug/vars")[1])["raft.status"]
    return {"role": ROLES.get(raft["raftState"], "follower"), **{key: raft[key] for key in ("term", "commit", "applied")}}


def transfer_leader(via: str, to: str) -> Json:
    target = members(via, [to]).get(to)
    if target is None:
        raise OSError(f"{to} is not a member")
    call(via, "maintenance/transfer-leadership", targetID=target["ID"])
    return {}


class Reconfiguration:
    """Moves the cluster towards a configuration, with at most one node outside the voters at any time."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        # A removal that timed out may commit at any time, so it is repeated until the member id is gone.
        self.removing: set[str] = set()
        # By member id: the peers that list it, and when its node was started.
        self.known_to: dict[str, set[str]] = {}
        self.started: dict[str, float] = {}

    def change(self, via: str, request: Json) -> Json:
        if len(request["voters"]) < len(request["nodes"]) - 1:
            return refusal(10, "only one node at a time can be removed or demoted")
        if not self.lock.acquire(timeout=TIMEOUT_S):
            return refusal(11, "a membership change is in progress")
        try:
            while (reply := self.step(via, request)) is None:
                pass
            return reply
        finally:
            self.lock.release()

    def step(self, via: str, request: Json) -> "Json | None":
        """Makes one change and returns None, or returns the answer to the request."""
        current = members(via, request["nodes"], linearizable=True)
        for member in current.values():
            if member["ID"] in self.removing:
                call(via, "cluster/member/remove", ID=member["ID"])
                return None
        # All voters are restored before another node leaves.
        for node in sorted(request["nodes"], key=lambda node: node not in request["voters"]):
            votes, learns = node in request["voters"], node in request["learners"]
            if node not in current:
                if not votes and not learns:
                    continue
                if node not in request["stopped"]:
                    return {"type": "stop_node", "node": node}
                call(via, "cluster/member/add", peerURLs=[peer_url(node)], isLearner=True)
                return None
            member = current[node]
            is_learner = member.get("isLearner", False)
            if not votes and not (learns and is_learner):
                self.removing.add(member["ID"])
                return None
            if is_learner and not member.get("name"):
                return self.join(node, member["ID"], request)
            if is_learner and votes:
                call(via, "cluster/member/promote", ID=member["ID"])
                return None
        return {}

    def join(self, node: str, member_id: str, request: Json) -> "Json | None":
        """The step for a learner that has not announced itself."""
        if node not in request["stopped"]:
            if member_id in self.started and time.monotonic() < self.started[member_id] + JOIN_TIMEOUT_S:
                raise OSError(f"{node} has not joined yet")
            self.removing.add(member_id)
            return None
        # A joining node takes its id from any peer. With its former id it would be a voter that lost its log.
        known_to = self.known_to.setdefault(member_id, {node})
        for peer in request["nodes"]:
            with contextlib.suppress(OSError, KeyError):
                if peer not in known_to and members(peer, [node])[node]["ID"] == member_id:
                    known_to.add(peer)
        if len(known_to) < len(request["nodes"]):
            raise OSError(f"not all peers list the new member {node} yet")
        self.started[member_id] = time.monotonic()
        return {"type": "start_node", "node": node}


RECONFIGURATION = Reconfiguration()


def answer(node: str, request: Json) -> Json:
    if request["type"] == "status":
        return status(node)
    try:
        if request["type"] == "transfer_leader":
            return transfer_leader(node, request["to"])
        return RECONFIGURATION.change(node, request)
    except OSError as error:
        time.sleep(BACKOFF_S)
        return refusal(0, str(error))
