#!/usr/bin/env python3
"""Clients never read two blocks for one height that both have the declared confirmations."""

import collections.abc
import json
import sys


def check(history: collections.abc.Iterable[str]) -> dict[str, object]:
    invoked: dict[int, int] = {}
    # Maps each height to the first confirmed block, its node, and the history lines of the read.
    final: dict[int, tuple[str, str, list[int]]] = {}
    for line, event in enumerate(map(json.loads, history), 1):
        if event["type"] == "invoke":
            invoked[event["process"]] = line
        elif event["type"] == "ok" and event["f"] == "chain":
            chain, lines = event["value"], [invoked[event["process"]], line]
            node, depth = chain["node"], chain["confirmations"]
            for height, block in enumerate(chain["blocks"], chain["height"] + 1 - len(chain["blocks"])):
                if height == 0 or chain["height"] - height + 1 < depth:
                    continue
                first, other, seen = final.setdefault(height, (block, node, lines))
                if first != block:
                    reason = (
                        f"at height {height}, {other} showed block {first} and {node} block {block}, "
                        f"each with at least {depth} confirmations"
                    )
                    return {"verdict": "violation", "reason": reason, "lines": [seen, lines]}
    if not final:
        return {"verdict": "unknown", "reason": "no client read a confirmed block"}
    return {"verdict": "valid", "reason": f"all reads agree on {len(final)} confirmed blocks"}


if __name__ == "__main__":
    print(json.dumps(check(sys.stdin)))
