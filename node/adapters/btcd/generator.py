#!/usr/bin/env python3
"""Clients alternate between mining a block and reading a node's chain."""

import collections
import itertools
import json
import sys

FINAL_READS = 3

turns = itertools.cycle(["mine", "chain"])
looks: collections.Counter[int] = collections.Counter()
for line in sys.stdin:
    message = json.loads(line)
    ask = message.get("ask")
    answer: object
    if ask == "begin":
        answer = {"probe": {"type": "chain"}}
    elif ask == "next":
        f = next(turns)
        answer = {"f": f, "value": None, "request": {"type": f}}
    elif ask == "last":
        looks[message["client"]] += 1
        is_over = looks[message["client"]] > FINAL_READS
        answer = None if is_over else {"f": "chain", "value": None, "request": {"type": "chain"}}
    elif ask == "request":
        answer = {"type": message["f"]}
    else:
        continue
    print(json.dumps(answer), flush=True)
