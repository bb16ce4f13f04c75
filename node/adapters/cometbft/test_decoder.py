"""Tests of the decoder and the keys, on lines in the format of CometBFT 0.38.27. No product is needed."""

import json
import pathlib
import random
import re
import subprocess
import sys
import unittest

import decoder
import home

HERE = pathlib.Path(__file__).parent
A, B, NIL = "A1" * 32, "B2" * 32, ""
ADDRESSES = {number: home.Key("validator", number).address for number in range(1, 6)}
# n5 is the twin of n4.
NODES = [{"id": f"n{number}", "identity": f"n{min(number, 4)}"} for number in range(1, 6)]
INIT = {"type": "init", "version": "0.38.27", "nodes": NODES}
START = {"type": "start", "node": "n1"}
LOGS = re.compile((HERE / "system.toml").read_text().split("logs = '''")[1].split("'''")[0])


def log(message: str, **fields: object) -> dict:
    line = json.dumps({"_msg": message, **fields}, sort_keys=True, separators=(",", ":"))
    return {"type": "log", "node": "n1", "line": line}


def vote(kind: str, validator: int, block: str, time: str = "T1") -> str:
    subject = f"7/02/SIGNED_MSG_TYPE_{kind.upper()}({kind}) {block[:12] or decoder.NIL}"
    return f"Vote{{0:{ADDRESSES[validator][:12]} {subject} 6C5ADB6CCDD9 000000000000 @ {time}}}"


def received(validator: int, block: str, time: str = "T1") -> dict:
    return log("Receive", chId=34, msg=f"[Vote {vote('Precommit', validator, block, time)}]")


def counted(validator: int, time: str = "T1") -> dict:
    return log("added vote to precommit", height=7, round=2, validator=ADDRESSES[validator], vote_timestamp=time)


def prevoted(validator: int, block: str, majority: str | None = None) -> dict:
    found = "<nil>" if majority is None else f"{majority}:1:0123456789AB"
    votes = f"VoteSet{{H:7 R:2 T:SIGNED_MSG_TYPE_PREVOTE +2/3:{found}(0.75) BA{{4:xxx_}} map[]}}"
    return log("added vote to prevote", vote=vote("Prevote", validator, block), prevotes=votes)


COMMIT = [log("entering commit step", height=7, commit_round=2), log("finalizing commit of block", height=7, hash=A)]
# Each line has one event.
SIMPLE = {
    "propose": log("signed proposal", proposal=f"Proposal{{7/2 ({A}:1:0123456789AB, -1) 6C5ADB6CCDD9 @ T1}}"),
    "prevote": log("signed and pushed vote", vote=vote("Prevote", 1, A)),
    "precommit": log("signed and pushed vote", vote=vote("Precommit", 1, NIL)),
    "round": log("entering new round", height=7, round=2),
    "unlock": log("unlocking because of POL"),
    "replay": log("Catchup by replaying consensus messages", height=7),
    "replay_failed": log("error on catchup replay; proceeding to start state anyway", err="cannot replay height 7."),
}


def outputs(*records: dict, **init: object) -> list[dict]:
    it = decoder.Decoder()
    return [output for record in [{**INIT, **init}, START, *records] for output in it.answer(record)][1:]


class Decoding(unittest.TestCase):
    def test_the_program_answers_each_record(self) -> None:
        records = "".join(json.dumps(record) + "\n" for record in [INIT, START, *SIMPLE.values()])
        text = subprocess.check_output([sys.executable, "-B", HERE / "decoder.py"], input=records, text=True)
        _, started, *events = map(json.loads, text.splitlines())
        self.assertEqual(started, [])
        self.assertEqual([(it["ev"], it["slot"]) for [it] in events], [(name, 7) for name in SIMPLE])
        votes = [(it["term"], it.get("value")) for [it] in events[:3]]
        self.assertEqual(votes, [(2, A[:12]), (2, A[:12]), (2, None)])

    def test_the_system_file_selects_the_lines(self) -> None:
        rare = [log("updates to validators"), log("precommit step; +2/3 prevoted for nil; unlocking")]
        for record in [*SIMPLE.values(), *COMMIT, *rare, received(2, A), counted(2), prevoted(2, A)]:
            self.assertRegex(record["line"], LOGS)

    def test_a_polka_is_the_products_claim_with_the_prevotes_for_its_block(self) -> None:
        for block, other in [(A, NIL), (NIL, A)]:
            [polka] = outputs(prevoted(1, other), prevoted(2, block), prevoted(3, block, block), prevoted(4, B, block))
            self.assertEqual((polka.get("value", NIL), polka["signers"]), (block[:12], ["n2", "n3"]))

    def test_signers_are_the_counted_precommits_for_the_block(self) -> None:
        arrived = [received(1, A), received(2, A), received(3, NIL), received(4, A, "T1"), received(4, B, "T2")]
        for time, signers in [("T1", ["n2", "n4"]), ("T2", ["n2"])]:
            [decide] = outputs(*arrived, counted(2), counted(3), counted(4, time), *COMMIT)
            self.assertEqual((decide["term"], decide["hash"], decide["signers"]), (2, A, signers))

    def test_after_a_restart_only_replayed_precommits_count(self) -> None:
        [decide] = outputs(received(2, A), received(3, A), counted(2), counted(3), START, counted(3), *COMMIT)
        self.assertEqual(decide["signers"], ["n3"])

    def test_with_power_loss_a_signature_is_traced_once_some_node_counts_it(self) -> None:
        def traced(*records: dict) -> list[tuple[str, str]]:
            return [(it["node"], it["ev"]) for it in outputs(*records, traced=True, power_loss=True)]

        signed = [SIMPLE[name] for name in ("propose", "prevote", "precommit")]
        self.assertEqual(traced(*signed, START, prevoted(2, B)), [])
        self.assertEqual(traced(*signed, START, counted(1)), [("n1", "precommit")])
        at_peer = {**prevoted(1, A, A), "node": "n2"}
        self.assertEqual(traced(*signed, at_peer, prevoted(1, A)), [("n1", "propose"), ("n1", "prevote"), ("n2", "polka")])

    def test_input_that_cannot_be_interpreted_is_an_error(self) -> None:
        reworded = log("signed and pushed vote", vote="Vote{}")
        for record in [counted(2), COMMIT[1], prevoted(5, A), reworded, log("updates to validators")]:
            self.assertEqual([it["type"] for it in outputs(record)], ["error"])

    def test_other_versions_supply_nothing(self) -> None:
        it = decoder.Decoder()
        self.assertEqual(it.answer({**INIT, "version": "0.37.4"})[0]["events"], {})
        self.assertEqual(it.answer(SIMPLE["prevote"]), [])

    def test_the_capitalised_messages_of_1_0_give_the_same_events(self) -> None:
        records = [*SIMPLE.values(), prevoted(2, A, A), received(2, A), counted(2), *COMMIT]
        lines = [re.sub('(?<="_msg":").', lambda it: it[0].upper(), record["line"]) for record in records]
        for line in lines:
            self.assertRegex(line, LOGS)
        capitalised = [{**record, "line": line} for record, line in zip(records, lines)]
        self.assertEqual(outputs(*capitalised, version="1.0.1"), outputs(*records))

    def test_damaged_lines_raise_no_exception(self) -> None:
        draw, it = random.Random(1), decoder.Decoder()
        it.answer(INIT)
        for _ in range(5000):
            record = draw.choice([*SIMPLE.values(), *COMMIT, received(2, A), counted(2), prevoted(2, A, A)])
            line, at = record["line"], draw.randrange(len(record["line"]))
            noise = draw.choice(["", "null", "[]", '"', "9", draw.randbytes(3).decode("latin-1")])
            json.dumps(it.answer({**record, "line": line[:at] + noise + line[at + draw.randrange(20) :]}))


class Keys(unittest.TestCase):
    def test_the_first_vector_of_rfc_8032(self) -> None:
        seed = bytes.fromhex("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60")
        public = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
        self.assertEqual(home.public_key(seed).hex(), public)

    def test_keys_never_change_because_stored_runs_depend_on_them(self) -> None:
        self.assertEqual(ADDRESSES[1], "2517A48EDF906341AC3C54BD6974E3400001DBBB")


if __name__ == "__main__":
    unittest.main()
