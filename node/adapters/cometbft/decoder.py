"""Derives the events of the family `tendermint` from the debug log of CometBFT 0.38 to 1.0 (consensus/state.go).

One goroutine writes all these lines except `Receive`. It logs a vote or proposal after signing it and before
sending it. A crash therefore cannot lose the log line of a message that a peer has seen.

The signer renames its state file without syncing the directory. So a power loss can undo a signature until the WAL is
synced. A node syncs the WAL before it counts or sends the signed message. In runs with power loss, a signature is
therefore traced only once a node counts it.
"""

import collections
import json
import os
import re
import sys
import typing

from home import Key

Json = dict[str, typing.Any]

# A vote shows only this many hexadecimal digits of a block hash or an address.
SHORT = 12
NIL = "0" * SHORT
VOTE = re.compile(
    r"Vote\{\d+:(?P<validator>\w{12}) (?P<height>\d+)/(?P<round>\d+)/\w+\((?P<type>Prevote|Precommit)\) "
    r"(?P<block>\w{12}) \w+ \w+ @ (?P<time>[^}]+)\}"
)
PROPOSAL = re.compile(r"Proposal\{(?P<height>\d+)/(?P<round>\d+) \((?P<block>\w{12})")
# The majority that a vote set has found: `<nil>` for none, and a block ID without a hash for nil.
MAJORITY = re.compile(r"\+2/3:(?:<nil>|(?P<block>\w*):)")

SIGNED = ("propose", "prevote", "precommit")
SUPPLIES = {
    "type": "supplies",
    "events": {
        **dict.fromkeys(SIGNED, "durable"),
        **dict.fromkeys(["polka", "decide", "round", "unlock", "replay", "replay_failed"], "early"),
    },
    "not_covered": {"agreement": "blocks that a node obtains by block sync"},
}
# The releases whose source was compared with this program.
VERSIONS = ("0.38.", "0.39.", "0.40.", "1.0.")
UNSUPPORTED = {"type": "supplies", "events": {}, "not_covered": {"observers": "the log of versions other than 0.38 to 1.0"}}


class Vote(typing.NamedTuple):
    type: str
    height: int
    round: int
    validator: str
    time: str
    block: str


def parse(pattern: re.Pattern[str], text: str) -> re.Match[str]:
    match = pattern.search(text)
    if not match:
        raise ValueError(f"unknown format: {text:.200}")
    return match


def parse_vote(text: str) -> Vote:
    it = parse(VOTE, text)
    return Vote(it["type"].lower(), int(it["height"]), int(it["round"]), it["validator"], it["time"], it["block"])


def event(name: str, height: int, term: int, block: str = NIL, **fields: object) -> Json:
    return {"ev": name, "slot": height, "term": term, **({} if block == NIL else {"value": block}), **fields}


class Node:
    """One node's state, as inferred from its log."""

    def __init__(self, validators: dict[str, str]) -> None:
        self.validators = validators
        # The votes that the node's latest log line counted.
        self.just_counted: list[Vote] = []
        # The blocks of all precommits that the node signed or received, by height, round, validator
        # and timestamp. They are kept because the log line that counts a precommit omits the block,
        # and after a restart the node may count a precommit from its WAL.
        self.precommits: dict[tuple[int, int, str, str], set[str]] = collections.defaultdict(set)
        self.start()

    def start(self) -> None:
        # The validators whose votes this incarnation has counted, by type, height, round and block.
        self.counted: dict[tuple[str, int, int, str], set[str]] = collections.defaultdict(set)
        self.polkas: set[tuple[int, int]] = set()
        self.commit_rounds: dict[int, int] = {}
        self.height, self.round = 0, 0

    def signers(self, kind: str, height: int, term: int, block: str) -> list[str]:
        counted = self.counted[kind, height, term, block]
        return [node for address, node in self.validators.items() if address in counted]

    def count(self, vote: Vote) -> None:
        if vote.validator not in self.validators:
            raise ValueError(f"{vote.validator} is no validator of the genesis file")
        self.counted[vote.type, vote.height, vote.round, vote.block].add(vote.validator)
        self.just_counted.append(vote)

    def know(self, vote: Vote) -> None:
        if vote.type == "precommit":
            self.precommits[vote.height, vote.round, vote.validator, vote.time].add(vote.block)

    def count_prevote(self, line: Json) -> Json | None:
        vote = parse_vote(line["vote"])
        self.count(vote)
        majority = parse(MAJORITY, line["prevotes"])["block"]
        if majority is None or (vote.height, vote.round) in self.polkas:
            return None
        self.polkas.add((vote.height, vote.round))
        at = vote.height, vote.round, majority[:SHORT] or NIL
        return event("polka", *at, signers=self.signers("prevote", *at))

    def count_precommit(self, line: Json) -> None:
        key = line["height"], line["round"], line["validator"][:SHORT], line["vote_timestamp"]
        if key not in self.precommits:
            raise ValueError(f"it counts a precommit whose receipt it has not logged: {key}")
        for block in self.precommits[key]:
            self.count(Vote("precommit", *key, block))

    def logged(self, line: Json) -> Json | None:
        """The event of a line. The `logs` key of system.toml must select these messages."""
        self.just_counted = []
        message = str(line["_msg"]).lower()  # 1.0 capitalises the messages.
        if message == "receive" and "msg" in line:
            self.know(parse_vote(line["msg"]))
        elif message == "signed and pushed vote":
            vote = parse_vote(line["vote"])
            self.know(vote)
            return event(vote.type, vote.height, vote.round, vote.block)
        elif message == "signed proposal":
            proposal = parse(PROPOSAL, line["proposal"])
            return event("propose", int(proposal["height"]), int(proposal["round"]), proposal["block"])
        elif message == "added vote to prevote":
            return self.count_prevote(line)
        elif message == "added vote to precommit":
            self.count_precommit(line)
        elif message == "entering commit step":
            self.commit_rounds[line["height"]] = line["commit_round"]
        elif message == "finalizing commit of block":
            at = line["height"], self.commit_rounds[line["height"]], line["hash"][:SHORT]
            return event("decide", *at, signers=self.signers("precommit", *at), hash=line["hash"])
        elif message == "entering new round":
            self.height, self.round = line["height"], line["round"]
            return event("round", self.height, self.round) if self.round else None
        elif message in ("unlocking because of pol", "precommit step; +2/3 prevoted for nil; unlocking"):
            return event("unlock", self.height, self.round)
        elif message == "catchup by replaying consensus messages":
            return event("replay", line["height"], 0)
        elif message == "error on catchup replay; proceeding to start state anyway":
            height = re.search(r"cannot replay height (\d+)", line["err"])
            return {"ev": "replay_failed", "term": 0, "error": line["err"], "slot": height and int(height[1])}
        elif message == "updates to validators":
            raise ValueError("the validator set changes")
        return None


class Decoder:
    def __init__(self) -> None:
        self.nodes: dict[str, Node] = {}
        self.has_power_loss = False
        # Events of signed messages that are in no vote set yet, keyed by vote or by (height, round, block).
        self.held: dict[tuple[object, ...], list[Json]] = {}

    def events(self, name: str, line: Json) -> list[Json]:
        node = self.nodes[name]
        found = node.logged(line)
        events = [{"type": "event", "node": name, **found}] if found else []
        if found and self.has_power_loss and found["ev"] in SIGNED:
            key = (found["slot"], found["term"], found["value"]) if found["ev"] == "propose" else parse_vote(line["vote"])
            self.held.setdefault(key, []).extend(events)
            return []
        keys = [key for vote in node.just_counted for key in ((vote.height, vote.round, vote.block), vote)]
        return [it for key in keys for it in self.held.pop(key, [])] + events

    def answer(self, record: Json) -> list[Json]:
        if record["type"] == "init":
            if not (record.get("version") or "0.38.").startswith(VERSIONS):
                return [UNSUPPORTED]
            members = [it["id"] for it in record["nodes"] if it.get("identity", it["id"]) == it["id"]]
            validators = {Key("validator", at + 1).address[:SHORT]: node for at, node in enumerate(members)}
            self.nodes = {it["id"]: Node(validators) for it in record["nodes"]}
            self.has_power_loss = bool(record.get("traced") and record.get("power_loss"))
            return [SUPPLIES]
        node = self.nodes.get(record.get("node", ""))
        if node and record["type"] == "start":
            node.start()
        elif node and record["type"] == "log":
            try:
                return self.events(record["node"], json.loads(record["line"]))
            except (ValueError, KeyError, TypeError) as error:
                return [{"type": "error", "what": f"{record['node']}: {error!r} in {record['line']:.300}"}]
        return []


def main() -> None:
    decoder, rest = Decoder(), b""
    # Write the answers once per batch of records, before the next read blocks.
    while chunk := os.read(0, 1 << 20):
        *lines, rest = (rest + chunk).split(b"\n")
        sys.stdout.write("".join(json.dumps(decoder.answer(json.loads(line))) + "\n" for line in lines))
        sys.stdout.flush()


if __name__ == "__main__":
    main()
