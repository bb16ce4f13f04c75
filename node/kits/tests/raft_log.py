"""Usage: raft_log.py DRIVER [ARGUMENT...]

Tests the Raft log of a kit. Its driver gets the path of node.json, and reads lines of the form
`COMMAND INDEX TERM TEXT`. At their end it prints the term, the vote, the snapshot and the entries.
"""

import json
import resource
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

DRIVER = sys.argv[1:]
MARKER = "whitewater_state "

# The fields of a driver's line that each command has.
ARGUMENTS = {
    "term": ["term", "text"],
    "append": ["index", "term", "text"],
    "snapshot": ["index", "term", "text"],
    "truncate": ["index"],
    "compact": ["index"],
    "commit": ["index", "term"],
    "lead": ["term"],
    "step-down": [],
    "sync": [],
}

THREE_ENTRIES = "term 1 n2; append 1 1 a; append 2 1 b; append 3 1 c; sync"


def expand(command):
    name, *values = command.split()
    fields = {"index": 0, "term": 0, "text": "-", **dict(zip(ARGUMENTS[name], values))}
    return "{name} {index} {term} {text}\n".format(name=name, **fields)


def summary(line):
    """Returns `TERM VOTE ROLE COMMIT/SYNCED/LAST`, and the index and term of each listed entry."""
    listed = "".join(f" {index}:{term}" for index, term, _ in line["entries"])
    indexes = f"{line['commit']}/{line['synced']}/{line['last']}"
    return f"{line['term']} {line['vote'] or '-'} {line['role']} {indexes}{listed}"


class RaftLog(unittest.TestCase):
    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.data = Path(scratch.name, "data")
        self.data.mkdir()

        self.config = Path(scratch.name, "node.json")
        timing = {"election_timeout_ms_min": 300, "election_timeout_ms_max": 600, "heartbeat_ms": 50}
        launch = {
            "format": 1,
            "id": "n1",
            "incarnation": 0,
            "data_dir": str(self.data),
            "client_addr": "127.0.0.1:0",
            "peer_addr": "127.0.0.1:0",
            "peers": {"n2": "127.0.0.1:0", "n3": "127.0.0.1:0"},
            "timing": timing,
            "seed": 2**64 - 1,
            "epoch_ns": 0,
            "bugs": [],
        }
        self.config.write_text(json.dumps(launch))

    def execute(self, script, **options):
        commands = "".join(expand(command) for command in script.split(";") if command)
        return subprocess.run(
            [*DRIVER, self.config], input=commands, capture_output=True, text=True, timeout=60, **options
        )

    def incarnation(self, script=""):
        """Returns the summaries of the state lines. Sets `lines`, and `content` to the final state."""
        done = self.execute(script)
        self.assertEqual(done.returncode, 0, done.stderr)
        printed = [line for line in done.stderr.splitlines() if line.startswith(MARKER)]
        self.lines = [json.loads(line.removeprefix(MARKER)) for line in printed]
        self.content = done.stdout

        self.assertEqual([line["seq"] for line in self.lines], list(range(len(self.lines))))
        self.assertEqual(sorted(self.lines[0]["voters"]), ["n1", "n2", "n3"])
        return [summary(line) for line in self.lines]

    def test_a_leader_marks_its_unsynced_entries(self):
        script = "term 1 n1; sync; lead 1; append 1 1 a; commit 1 1; sync; sync; step-down"
        expected = [
            "0 - follower 0/0/0",
            "1 n1 candidate 0/0/0",
            "1 n1 leader 0/0/0",
            "1 n1 leader 1/0/1 1:1",
            "1 n1 leader 1/1/1",
            "1 n1 follower 1/1/1",
        ]
        self.assertEqual(self.incarnation(script), expected)
        self.assertEqual(self.incarnation(), ["1 n1 follower 0/1/1 1:1"])

    def test_no_line_shows_an_unsynced_term_truncation_or_snapshot(self):
        self.incarnation(THREE_ENTRIES)
        for change in ["term 2 n1; lead 2", "truncate 3; commit 1 1", "snapshot 1 1 s; commit 2 1"]:
            self.assertEqual(self.incarnation(change)[1:], [], change)

    def test_leadership_counts_only_in_its_term(self):
        early = "lead 1; term 1 n1; sync"
        late = "term 2 n1; sync; term 3 n2; sync; lead 2"
        reordered = "term 4 n1; sync; lead 4; lead 2; term 5 -; sync"
        expected = ["1 n1 leader", "2 n1 candidate", "3 n2 follower", "4 n1 candidate", "4 n1 leader", "5 - follower"]
        lines = self.incarnation(f"{early}; {late}; {reordered}")
        self.assertEqual(lines[1:], [f"{state} 0/0/0" for state in expected])

    def test_an_entry_of_another_leader_ends_a_leadership_or_candidacy(self):
        deposed = "term 1 n1; lead 1; append 1 1 a; sync; truncate 1; append 1 2 b; sync"
        defeated = "term 3 n1; sync; append 2 3 c; sync"
        expected = ["1 n1 follower 0/1/1 1:2", "3 n1 candidate 0/1/1", "3 n1 follower 0/2/2 2:3"]
        self.assertEqual(self.incarnation(f"{deposed}; {defeated}")[2:], expected)

    def test_a_commit_needs_its_entry(self):
        lines = self.incarnation(f"{THREE_ENTRIES}; commit 4 1; commit 3 2; commit 2 1; commit 1 1; truncate 2; sync")
        self.assertEqual(lines[2:], ["1 n2 follower 2/3/3", "1 n2 follower 1/1/1"])

    def test_rewritten_entries_stay_committed(self):
        lines = self.incarnation(f"{THREE_ENTRIES}; commit 3 1; truncate 3; append 3 1 c; append 4 1 d; sync")
        self.assertRegex(lines[-1], "^1 n2 follower 3/4/4( 3:1)? 4:1$")

    def test_hashes_follow_the_data(self):
        self.incarnation("term 1 -; append 1 1 a; append 2 1 b; append 3 1 a; sync")
        first, second, third = (entry[2] for entry in self.lines[-1]["entries"])
        self.assertEqual(first, third)
        self.assertNotEqual(first, second)

    def test_a_matching_snapshot_keeps_the_log(self):
        self.incarnation(f"{THREE_ENTRIES}; snapshot 2 1 s; snapshot 1 1 stale; compact 1; sync")
        self.assertEqual(self.incarnation(), ["1 n2 follower 2/3/3 3:1"])
        self.assertEqual(self.content, "1 n2 2:1:s 2:1:b 3:1:c")
        self.assertEqual((self.lines[0]["snapshot_index"], self.lines[0]["snapshot_term"]), (2, 1))

        self.incarnation("compact 9; compact 1; sync")
        self.assertEqual(self.content, "1 n2 2:1:s 3:1:c")

    def test_another_snapshot_discards_the_log(self):
        conflicting = "term 2 -; snapshot 2 2 s; sync; append 3 2 d; sync"
        beyond = "snapshot 7 2 t; append 8 2 e; sync"
        expected = ["2 - follower 2/2/2", "2 - follower 2/3/3 3:2", "2 - follower 7/8/8 8:2"]
        self.assertEqual(self.incarnation(f"{THREE_ENTRIES}; {conflicting}; {beyond}")[2:], expected)
        self.incarnation()
        self.assertEqual(self.content, "2 - 7:2:t 8:2:e")

    def test_a_torn_record_is_dropped_and_overwritten(self):
        self.incarnation(THREE_ENTRIES)
        [journal] = self.data.iterdir()
        intact = journal.read_bytes()
        self.incarnation(f"append 4 1 {'x' * 200}")
        record = journal.read_bytes().removeprefix(intact)

        half = len(record) // 2
        with_hole = record[:half] + bytes(4) + record[half + 4 :]
        for tail in [record[:1], record[:-1], with_hole, bytes(len(record)) + record]:
            journal.write_bytes(intact + tail)
            self.assertEqual(self.incarnation("append 4 1 d; sync")[0], "1 n2 follower 0/3/3 1:1 2:1 3:1")
            self.incarnation()
            self.assertEqual(self.content, "1 n2 0:0: 1:1:a 2:1:b 3:1:c 4:1:d")

    def test_a_gap_or_a_truncated_snapshot_stops_the_node(self):
        self.incarnation(f"{THREE_ENTRIES}; snapshot 2 1 s; sync")
        for script, message in [("append 5 1 e", "cannot append entry 5"), ("truncate 2", "the snapshot ends at 2")]:
            done = self.execute(script)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(message, done.stderr)

    def test_a_failed_write_stops_the_node(self):
        size_max = 1 << 16

        def limit_file_size():
            signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
            resource.setrlimit(resource.RLIMIT_FSIZE, (size_max, size_max))

        done = self.execute(f"{THREE_ENTRIES}; append 4 1 {'x' * size_max}; sync", preexec_fn=limit_file_size)
        self.assertEqual(done.returncode, 1)
        self.assertIn("file too large", done.stderr.lower())
        self.assertEqual(done.stderr.count(MARKER), 2)
        self.assertEqual(self.incarnation(), ["1 n2 follower 0/3/3 1:1 2:1 3:1"])


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
