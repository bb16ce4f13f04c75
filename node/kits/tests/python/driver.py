"""Runs the lines of ticker.py, or the node of idle_ticks.py, on the Python kit."""

import sys

import whitewater as ww


class Ticking(ww.Handler):
    def __init__(self, node):
        self.node, self.ticks = node, 0
        node.start_ticks(10, self.tick, lambda: 4 - self.ticks % 5 + node.launch.options["excess"])

    def tick(self):
        self.ticks += 1
        if self.ticks % 5 == 0:
            self.node.send("n2", {"type": "beat"})


if sys.argv[1] == "lockstep":
    ww.run(Ticking)
else:
    ticker = ww.Ticker(0, 10)
    for line in sys.stdin:
        now, idle = map(int, line.split())
        print(sum(ticker.due(now)), ticker.deadline(idle), flush=True)
