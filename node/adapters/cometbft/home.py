"""Writes a CometBFT node's home directory: home.py HOME NUMBER VALIDATOR VALIDATORS NUMBER@IP,... TIMEOUT_PROPOSE TIMEOUT_VOTE

Keys are derived from node numbers, so they are the same on every machine, and are not secret. A twin has its own
NUMBER, and the VALIDATOR number of its original.
"""

import binascii
import hashlib
import json
import os
import sys

# Ed25519's field, curve constant and base point (RFC 8032, section 5.1).
P = 2**255 - 19
D = -121665 * pow(121666, -1, P) % P
BASE = (15112221349535400772501151409588531511454012693041857206046113283949847762202, 4 * pow(5, -1, P) % P)

CONFIG = """\
moniker = "n{number}"
proxy_app = "persistent_kvstore"
log_format = "json"
log_level = "consensus:debug,*:info"

[rpc]
laddr = "tcp://0.0.0.0:26657"

[p2p]
persistent_peers = "{peers}"
addr_book_strict = false
allow_duplicate_ip = true

[consensus]
timeout_propose = "{timeout_propose}"
timeout_propose_delta = "100ms"
timeout_prevote = "{timeout_vote}"
timeout_prevote_delta = "50ms"
timeout_precommit = "{timeout_vote}"
timeout_precommit_delta = "50ms"
timeout_commit = "100ms"
"""

CONSENSUS_PARAMS = {
    "block": {"max_bytes": "22020096", "max_gas": "-1"},
    # Blocks carry no evidence: kvstore would remove a twin's validator, and the checks need a fixed validator set.
    "evidence": {"max_age_num_blocks": "100000", "max_age_duration": "172800000000000", "max_bytes": "0"},
    "validator": {"pub_key_types": ["ed25519"]},
}

Point = tuple[int, int, int]


def add(one: Point, other: Point) -> Point:
    """Adds two points in projective coordinates. The formula also holds for equal points."""
    (x1, y1, z1), (x2, y2, z2) = one, other
    z, x, y = z1 * z2 % P, x1 * x2 % P, y1 * y2 % P
    minus, plus = (z * z - D * x * y) % P, (z * z + D * x * y) % P
    return z * minus * (x1 * y2 + y1 * x2) % P, z * plus * (y + x) % P, minus * plus % P


def public_key(seed: bytes) -> bytes:
    """The Ed25519 public key of a private one (RFC 8032, section 5.1.5)."""
    scalar = int.from_bytes(hashlib.sha512(seed).digest()[:32], "little") & (2**254 - 8) | 2**254
    point = (0, 1, 1)
    for bit in f"{scalar:b}":
        point = add(point, point)
        if bit == "1":
            point = add(point, (*BASE, 1))
    x, y = (coordinate * pow(point[2], -1, P) % P for coordinate in point[:2])
    return (y | (x & 1) << 255).to_bytes(32, "little")


class Key:
    """The `validator` or `node` key with this number, in the forms of CometBFT's files."""

    def __init__(self, purpose: str, number: int) -> None:
        seed = hashlib.sha256(f"whitewater {purpose} {number}".encode()).digest()
        public = public_key(seed)
        self.address = hashlib.sha256(public).hexdigest()[:40].upper()
        self.public = {"type": "tendermint/PubKeyEd25519", "value": base64(public)}
        self.private = {"type": "tendermint/PrivKeyEd25519", "value": base64(seed + public)}


def base64(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def create(path: str, text: str) -> None:
    """Writes a file atomically and durably, unless it exists."""
    if not os.path.exists(path):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path + ".new", "w") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.rename(path + ".new", path)
        for directory in (os.path.dirname(path), os.path.dirname(os.path.dirname(path))):
            descriptor = os.open(directory, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)


def main(home: str, number: str, validator: str, count: str, peers: str, timeout_propose: str, timeout_vote: str) -> None:
    validators = [Key("validator", it + 1) for it in range(int(count))]
    own = validators[int(validator) - 1]
    genesis = {
        # The genesis time must be earlier than the clocks of a lockstep run.
        "genesis_time": "2023-01-01T00:00:00Z",
        "chain_id": "whitewater",
        "consensus_params": CONSENSUS_PARAMS,
        "validators": [{"pub_key": key.public, "power": "1"} for key in validators],
    }
    for path, content in {
        "config/genesis.json": genesis,
        "config/node_key.json": {"priv_key": Key("node", int(number)).private},
        "config/priv_validator_key.json": {"address": own.address, "pub_key": own.public, "priv_key": own.private},
        "data/priv_validator_state.json": {"height": "0", "round": 0, "step": 0},
    }.items():
        create(f"{home}/{path}", json.dumps(content))
    others = (peer.split("@") for peer in peers.split(",") if peer)
    addresses = ",".join(f"{Key('node', int(peer)).address.lower()}@{ip}:26656" for peer, ip in others)
    config = CONFIG.format(number=number, peers=addresses, timeout_propose=timeout_propose, timeout_vote=timeout_vote)
    # This file is written last, because its existence marks the directory as complete.
    create(f"{home}/config/config.toml", config)


if __name__ == "__main__":
    main(*sys.argv[1:])
