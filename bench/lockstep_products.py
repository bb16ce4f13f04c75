#!/usr/bin/env python3
"""Measures traced lockstep on products, and prints a table.

Each seed runs twice in lockstep, once in real time, and with --baseline once in another build. All get the same
workload and kinds of faults. The same command resumes.
"""

import argparse
import json
import os
import re
import subprocess
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path

from measure import cached, children_cpu_s, counts

# The server that `init --product` writes.
STAND_IN = "stand-in"
# The runtime of each product, and the flags that replace defaults which differ between releases.
PRODUCTS = {
    "etcd": ("Go", "--nodes 3 --workload register"),
    "nats": ("Go", "--workload set"),
    "consul": ("Go", "--nodes 3"),
    "cometbft": ("Go", ""),
    "btcd": ("Go", ""),
    "dqlite": ("Go and C", ""),
    "postgres": ("C", ""),
    "mongodb": ("C++", ""),
    "rabbitmq": ("Erlang", ""),
    "zookeeper": ("JVM", "--nodes 3"),
    "kafka": ("JVM", ""),
    STAND_IN: ("Python", ""),
}
LOAD = "--clients 6 --rate 20 --op-timeout 1s --time-limit 20s --faults kill,pause --fault-interval 4s --fault-duration 2s"
PARTS = ["servers", "tracer", "client", "decoder", "checks"]


@dataclass
class Run:
    verdict: str
    digest: str | None
    may_not_repeat: bool
    virtual_s: float
    operations: int
    cpu_s: float
    stops: int
    parts: dict[str, float]
    """CPU seconds. `tracer` is the thread that drives the run, and `checks` the rest of the harness."""


def split(log: str, cpu_s: float) -> tuple[int, dict[str, float]]:
    """The number of ptrace stops, and the CPU time by part. Real-time runs and older builds log neither."""
    fields = {name: json.loads(value) for name, value in re.findall(r"(stops|\w+_cpu_ms)=(\d+|\[.*?\])", log)}
    if "stops" not in fields:
        return 0, {}
    *servers, client = fields["hosts_cpu_ms"]
    known = [it / 1e3 for it in (sum(servers), fields["driver_cpu_ms"], client, fields.get("decoder_cpu_ms", 0))]
    return fields["stops"], dict(zip(PARTS, [*known, cpu_s - sum(known)], strict=True))


def measure(command: list[str], env: dict[str, str], out: Path) -> Run:
    command = [*command, "--out", str(out)]
    # This run builds the product and its helpers, and gives up before the first election.
    subprocess.run([*command, "--start-limit", "1ms"], env=env, capture_output=True, check=False)
    before = children_cpu_s()
    result = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    cpu_s, run = children_cpu_s() - before, out / "latest"
    if result.returncode not in (0, 1, 3):
        raise SystemExit(f"{' '.join(command)}: exit code {result.returncode}\n{result.stderr[-2000:]}")
    manifest, verdict = (json.loads((run / it).read_text()) for it in ("run.json", "verdict.json"))
    cpu_s += manifest.get("traced_cpu_ms", 0) / 1e3
    stops, parts = split((run / "harness.log").read_text(), cpu_s)
    return Run(
        verdict=verdict["verdict"],
        digest=verdict["stats"].get("digest"),
        may_not_repeat=any("may not repeat" in it for it in manifest.get("caveats", [])),
        virtual_s=manifest["times"]["end"] / 1e9,
        operations=verdict["stats"]["operations"],
        cpu_s=cpu_s,
        stops=stops,
        parts=parts,
    )


def load(arguments: argparse.Namespace, product: str, seed: int, arm: str) -> Run:
    """Returns the saved measurement of a run, or a new one."""
    name, directory = f"{Path(product).name}-{seed}-{arm}", arguments.directory
    env, whitewater = {**os.environ, "WHITEWATER_LOG": "debug"}, arguments.whitewater
    if arm == "baseline":
        # Use a separate cache, or the two whitewater builds would overwrite each other's product builds.
        env["WHITEWATER_CACHE"], whitewater = str(directory / "baseline-cache"), arguments.baseline
    system = product
    if product == STAND_IN:
        system = str(directory / STAND_IN / "system.toml")
        if not Path(system).exists():
            subprocess.run([whitewater, "init", "--product", directory / STAND_IN], capture_output=True, check=True)
    mode = "tcp" if arm == "real" else "lockstep"
    flags = f"{LOAD} {PRODUCTS.get(product, ('', ''))[1]} --seed {seed} --mode {mode}".split()

    def new() -> dict[str, object]:
        out = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=directory))
        return asdict(measure([whitewater, "run", "--system", system, *flags], env, out))

    return Run(**cached(directory / f"{name}.json", new))


def row(product: str, seeds: list[dict[str, Run]]) -> list[str]:
    runs = [it[arm] for it in seeds for arm in ("first", "second")]
    repeats = f"{sum(it['first'].digest == it['second'].digest for it in seeds)} of {len(seeds)}"
    if any(it.may_not_repeat for it in runs):
        repeats += ", with a caveat"
    cpu_s = sum(it.cpu_s for it in runs)
    ratios = [
        f"{2 * sum(it[arm].cpu_s for it in seeds) / cpu_s:.2f}" if arm in seeds[0] else ""
        for arm in ("baseline", "real")
    ]
    return [
        f"`{product}`",
        PRODUCTS.get(product, ("", ""))[0],
        repeats,
        counts(it.verdict for it in runs),
        f"{sum(it.virtual_s for it in runs) / cpu_s:.1f}",
        f"{sum(it.stops for it in runs) / sum(it.operations for it in runs):.0f}",
        *(f"{sum(it.parts[part] for it in runs) / cpu_s:.0%}" for part in PARTS),
        *ratios,
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater")
    parser.add_argument("directory", type=lambda it: Path(it).resolve(), help="for runs and measurements")
    parser.add_argument("systems", nargs="*", default=list(PRODUCTS), help="each with optional seeds, as in kafka:10")
    parser.add_argument("--baseline", metavar="WHITEWATER", help="another build to compare with")
    arguments = parser.parse_args()
    arguments.directory.mkdir(parents=True, exist_ok=True)
    arms = ["first", *["baseline"] * bool(arguments.baseline), "second", "real"]
    headings = ["product", "runtime", "seeds that repeat", "runs", "virtual s per CPU s", "stops per operation"]
    headings += [*PARTS, "to baseline", "to real time"]
    print(f"| {' | '.join(headings)} |\n{'|---' * len(headings)}|")
    for argument in arguments.systems:
        product, _, count = argument.partition(":")
        seeds = [{arm: load(arguments, product, it + 1, arm) for arm in arms} for it in range(int(count or 2))]
        print(f"| {' | '.join(row(product, seeds))} |", flush=True)


if __name__ == "__main__":
    main()
