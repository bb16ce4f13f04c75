"""Runs the lines of ticker.py on the Python kit's ticker."""

import sys

from whitewater import Ticker

ticker = Ticker(0, 10)
for line in sys.stdin:
    now, idle = map(int, line.split())
    print(sum(ticker.due(now)), ticker.deadline(idle), flush=True)
