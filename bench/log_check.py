#!/usr/bin/env python3
"""Times `check` on logs of 0.1 and 1 GB that consist of state lines, beside `gzip -1` on the same file."""

import argparse
import itertools
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

SNAPSHOT_EVERY = 10_000


def lines() -> Iterator[str]:
    """Three nodes that append one entry for each line, under the leader n1."""
    for last in itertools.count():
        commit = max(last - 1, 0)
        entries = f'[{last},1,"{last * 0x9E3779B97F4A7C15 % 2**64:016x}"]' if last else ""
        state = (f'"seq":{last},"term":1,"vote":"n1","commit":{commit},"applied":{commit},"last":{last},"entries":[{entries}],'
                 f'"snapshot_index":{commit - commit % SNAPSHOT_EVERY},"snapshot_term":1,"voters":["n1","n2","n3"]')

        leader = f'"leader","match":{{"n2":{commit},"n3":{commit}}}'
        for node, role in ("n1", leader), ("n2", '"follower"'), ("n3", '"follower"'):
            yield f'2026-01-02T03:04:05.678Z INFO raft: whitewater_state {{"node":"{node}",{state},"role":{role}}}\n'


def measure(*command: str) -> tuple[float, int]:
    """The CPU seconds and the peak MiB of a command that must succeed."""
    child = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    if status:
        raise SystemExit(f"{command[0]} failed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss >> 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    whitewater = parser.parse_args().whitewater

    with tempfile.TemporaryDirectory() as directory:
        log, source, size = Path(directory, "all.log"), lines(), 0
        for megabytes in 100, 1000:
            with log.open("a") as file:
                while size < megabytes * 1e6:
                    size += file.write(next(source))

            seconds, memory = measure(whitewater, "check", str(log))
            peer, _ = measure("gzip", "-1", "-c", str(log))
            print(f"{megabytes} MB: {megabytes / seconds:.0f} MB per CPU second, {seconds / peer:.1f} times the time of gzip -1, in {memory} MiB")


if __name__ == "__main__":
    main()
