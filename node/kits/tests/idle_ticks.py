"""Usage: idle_ticks.py DRIVER [ARGUMENT...]

Tests how a kit ticks its node in lockstep. With the further argument `lockstep`, the driver is a node that ticks every
10 ms, and sends a message at every fifth tick. It calls too many ticks idle by its option `excess`.
"""

import json
import subprocess
import sys
import tempfile
import unittest

DRIVER = [*sys.argv[1:], "lockstep"]
MS = 1_000_000


class IdleTicks(unittest.TestCase):
    def run_steps(self, excess, times_ms):
        launch = {
            "format": 1,
            "id": "n1",
            "incarnation": 0,
            "data_dir": self.enterContext(tempfile.TemporaryDirectory()),
            "client_addr": "",
            "peer_addr": "",
            "peers": {"n2": ""},
            "timing": {"election_timeout_ms_min": 300, "election_timeout_ms_max": 600, "heartbeat_ms": 50},
            "seed": 1,
            "epoch_ns": 0,
            "bugs": [],
            "options": {"excess": excess},
            "lockstep": {"version": 1, "disk": "real"},
        }
        steps = [{"step": at, "now_ns": ms * MS, "deliver": []} for at, ms in enumerate([0, *times_ms])]
        steps[0]["deliver"] = [{"src": "c0", "dest": "n1", "body": {"type": "init", "msg_id": 1, "launch": launch}}]
        text = "".join(f"{json.dumps(step)}\n" for step in steps)
        return subprocess.run(DRIVER, input=text, capture_output=True, text=True, timeout=60)

    def test_only_a_tick_that_acts_asks_for_a_step(self):
        done = self.run_steps(0, [25, 50, 100])
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        seen = [it["idle"]["wake_ns"] // MS if "idle" in it else it["dest"] for it in lines]
        self.assertEqual((done.returncode, seen), (0, ["c0", 50, 50, "n2", 100, "n2", 150]), done.stderr)

    def test_an_idle_tick_that_acts_stops_the_node(self):
        for excess in [1, 2**31 - 10]:
            done = self.run_steps(excess, [60])
            self.assertEqual(done.returncode, 2)
            self.assertIn("counts too many ticks as idle", done.stderr)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
