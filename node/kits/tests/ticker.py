"""Usage: ticker.py DRIVER [ARGUMENT...]

Tests the ticker of a kit against ticking every time. Its driver gets the further argument `ticker`, and starts one at
time 0 with a period of 10. For each line `NOW IDLE`, it prints the number of due ticks and then the deadline.
"""

import random
import subprocess
import sys
import unittest

DRIVER = [*sys.argv[1:], "ticker"]
PERIOD = 10


class Library:
    """Acts at every nth tick, and an input begins the count again."""

    def __init__(self, timeout):
        self.timeout, self.elapsed, self.seen = timeout, 0, []

    def tick(self, now):
        self.elapsed += 1
        if self.elapsed == self.timeout:
            self.seen.append(("acted", now))
            self.elapsed = 0

    def receive(self, now):
        self.seen.append(("input", now, self.elapsed))
        self.elapsed = 0


class TickerTest(unittest.TestCase):
    def setUp(self):
        self.driver = self.enterContext(subprocess.Popen(DRIVER, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def step(self, now, idle):
        print(now, idle, file=self.driver.stdin, flush=True)
        return tuple(map(int, self.driver.stdout.readline().split()))

    def test_a_library_sees_the_same_as_with_every_tick(self):
        draw, end = random.Random(1), 50_000
        inputs = sorted(draw.sample(range(1, end), 300))
        eager = Library(15)
        for now in range(1, end + 1):
            if now % PERIOD == 0:
                eager.tick(now)
            if now in inputs:
                eager.receive(now)

        lazy, now, steps = Library(15), 0, 0
        while now <= end:
            for _ in range(self.step(now, 0)[0]):
                lazy.tick(now)
            if inputs and inputs[0] == now:
                lazy.receive(inputs.pop(0))
            # An adapter may know only a lower bound.
            idle = max(lazy.timeout - 1 - lazy.elapsed - draw.choice([0, 0, 3]), 0)
            now, steps = min([self.step(now, idle)[1], *inputs[:1]]), steps + 1

        self.assertEqual(lazy.seen, eager.seen)
        self.assertLess(steps, end / PERIOD / 5)

    def test_a_pause_cancels_idle_ticks_and_ends_with_one_tick(self):
        self.assertEqual(self.step(0, 4), (0, 50))
        self.assertEqual(self.step(59, 4), (5, 109))
        self.assertEqual(self.step(129, 4), (3, 179))
        self.assertEqual(self.step(10_000, 0), (1, 10_010))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
