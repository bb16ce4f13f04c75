#!/usr/bin/env python3
"""Compares dense runs of Redis with a plain loop, in commands per CPU second, the servers included.

Usage: bench/dense.py WHITEWATER, with redis-server and redis-cli in PATH.

The loop sends the commands of the lockstep runs over a socket, and compares the same reads at the same fences.
"""

import argparse
import json
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from measure import children_cpu_s, output

SYSTEM = Path(__file__).resolve().parents[1] / "docs/examples/redis/api.toml"
SEEDS = range(1, 4)
STATE = "\n".join(f"HGETALL {key}\nHPEXPIRETIME {key} FIELDS 3 f g h" for key in ("h1", "h2"))
FENCE = "SET fence "


class Server:
    """A Redis server on loopback, which stops with `stack`."""

    def __init__(self, stack: ExitStack, *args: str) -> None:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port: int = probe.getsockname()[1]

        options = f"--bind 127.0.0.1 --port {self.port} --appendonly yes --repl-diskless-sync-delay 0".split()
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        process = subprocess.Popen(["redis-server", *options, *args], cwd=directory, stdout=subprocess.PIPE)
        stack.enter_context(process)
        stack.callback(process.kill)

        ready = b"Finished with success" if args else b"Ready to accept"
        if not any(ready in line for line in process.stdout or []):
            raise SystemExit("redis-server did not start")
        self.connection = stack.enter_context(socket.create_connection(("127.0.0.1", self.port), timeout=10))

    def ask(self, commands: str) -> bytes:
        self.connection.sendall(f"{commands}\nPING\n".encode())
        replies = b""
        while not replies.endswith(b"+PONG\r\n"):
            if not (more := self.connection.recv(1 << 16)):
                raise SystemExit("redis-server has exited")
            replies += more
        return replies


def plain_loop(commands: list[str]) -> float:
    """Returns the CPU seconds that the commands take without whitewater."""
    before = children_cpu_s() + time.process_time()
    with ExitStack() as stack:
        primary = Server(stack)
        replica = Server(stack, "--replicaof", "127.0.0.1", str(primary.port))

        for command in commands:
            primary.ask(command)
            if command.startswith(FENCE):
                primary.ask("WAIT 1 0")
                if primary.ask(STATE) != replica.ask(STATE):
                    raise SystemExit("the servers differ")
    return children_cpu_s() + time.process_time() - before


def dense_run(whitewater: str, mode: str, seed: int, commands: list[str]) -> float:
    """Returns the CPU seconds of a run, and appends its commands and fences to `commands`."""
    flags = f"--mode {mode} --seed {seed} --faults none --workload api:hashes --option small=100".split()
    with tempfile.TemporaryDirectory() as out:
        verdict = output(whitewater, "run", "--system", str(SYSTEM), "--out", out, *flags)
        if verdict["verdict"] != "valid":
            raise SystemExit(f"seed {seed} is not valid in {mode}")

        for event in map(json.loads, Path(out, "latest/history.jsonl").read_text().splitlines()):
            if event.get("type") == "invoke":
                commands.append(f"{FENCE}{event['value']}" if event["f"] == "fence" else event["value"])
    return float(verdict["stats"]["cpu_ms"]) / 1000


def rate(commands: list[str], cpu_s: float) -> float:
    return sum(not command.startswith(FENCE) for command in commands) / cpu_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    whitewater: str = parser.parse_args().whitewater

    rates: dict[str, float] = {}
    for mode in ("tcp", "lockstep"):
        commands: list[str] = []
        cpu_s = sum(dense_run(whitewater, mode, seed, commands) for seed in SEEDS)
        rates[mode] = rate(commands, cpu_s)
    rates["plain loop"] = rate(commands, plain_loop(commands))

    for name, value in rates.items():
        print(f"{name:10} {value:6,.0f} commands per CPU second, {value / rates['plain loop']:.2f} of the plain loop")


if __name__ == "__main__":
    main()
