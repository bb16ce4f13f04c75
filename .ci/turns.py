#!/usr/bin/env python3
"""Runs the checks of .ci/turns.tsv: the day's turn, or all of them.

The list is cut into turns of about eight minutes on two cores. The day of the last commit selects one, so a contributor and CI run
the same. With --all, a check that has passed on the same code is not repeated, so an interrupted run goes on where it stopped.
"""

import argparse
import hashlib
import os
import re
import signal
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LIST = ROOT / ".ci/turns.tsv"
STATE = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "ci-turns"
# The costs are measured with this many checks at once.
JOBS = 2
TURN_S = 480
DAY_S = 86_400
# The exit code of a script whose tools cannot be installed.
SKIPPED = 77
SHOWN_LINES = 60
# A check hangs if it takes this multiple of its cost, and the time that a first build of its servers may need.
HANG_FACTOR = 4
FIRST_BUILD_S = 1200
HANGS = 124
VERSIONS = "rustc -V; go version; python3 -V; javac -version; cc --version; node -v"


@dataclass(frozen=True)
class Check:
    name: str
    # None if it was never measured.
    seconds: int | None
    command: str


def read() -> list[Check]:
    checks = dict[str, Check]()
    for number, line in enumerate(LIST.read_text().splitlines(), start=1):
        if not line or line.startswith("#"):
            continue
        row = re.fullmatch(r"([^\t]+)\t(\d+|-)\t([^\s#].*)", line)
        if not row or row[1] in checks:
            raise SystemExit(f"{LIST}:{number}: expected a new name, seconds or `-`, and a command, with tabs between them")
        checks[row[1]] = Check(row[1], None if row[2] == "-" else int(row[2]), row[3])
    return list(checks.values())


def turns(checks: list[Check]) -> list[list[Check]]:
    """Keeps the order of the list, in which neighbours share their builds. A check needs a cost to get a turn."""
    cut: list[list[Check]] = []
    room = 0
    for check in checks:
        if check.seconds is None:
            continue
        if check.seconds > room or not cut:
            cut.append([])
            room = JOBS * TURN_S
        cut[-1].append(check)
        room -= check.seconds
    return cut


def git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments], cwd=ROOT)


def passed_file() -> Path:
    """Names the passes of these files and toolchains. Recording the costs changes neither."""
    digest = hashlib.sha256(subprocess.run(VERSIONS, shell=True, capture_output=True).stdout)
    digest.update(repr([(it.name, it.command) for it in read()]).encode())
    for name in git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split(b"\0"):
        file = ROOT / os.fsdecode(name)
        if file.is_file() and file != LIST:
            digest.update(name + hashlib.sha256(file.read_bytes()).digest())
    return STATE / f"{digest.hexdigest()[:16]}.tsv"


def end(child: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGTERM)


class Runner:
    def __init__(self, within_s: float) -> None:
        self.deadline = time.monotonic() + within_s
        self.running: set[subprocess.Popen[bytes]] = set()

    def run(self, check: Check) -> tuple[int | None, int, Path]:
        """Returns the exit code, or None if the time ran out, with the seconds and the log."""
        log, began = STATE / f"{re.sub(r'[^\w.@-]+', '-', check.name)}.log", time.monotonic()
        with log.open("wb") as output:
            if began + (check.seconds or 0) > self.deadline:
                return None, 0, log
            command = ["bash", "-eo", "pipefail", "-c", check.command]
            child = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0)
        self.running.add(child)
        limit = DAY_S if check.seconds is None else HANG_FACTOR * check.seconds + FIRST_BUILD_S
        try:
            code: int | None = child.wait(min(limit, self.deadline - began))
        except subprocess.TimeoutExpired:
            end(child)
            code = HANGS if began + limit < self.deadline else None
        self.running.remove(child)
        return code, round(time.monotonic() - began), log

    def run_all(self, checks: list[Check], passes: Path) -> Counter[str]:
        """Counts the outcomes. The last one of each check stands."""
        outcomes, pool = Counter[str](), ThreadPoolExecutor(JOBS)
        try:
            futures = {pool.submit(self.run, it): it for it in checks}
            for future in as_completed(futures):
                check, (code, seconds, log) = futures[future], future.result()
                output = log.read_text(errors="replace")
                notes = dict.fromkeys(re.findall(r"(?:SKIPPED|RETRIED) .*", output))
                print(f"{seconds:5} s  {check.name}", *notes, sep="\n", flush=True)
                if code is None:
                    print(f"SKIPPED {check.name}: the time ran out; run .ci/nightly '^{check.name}$'")
                elif code == SKIPPED:
                    print(f"SKIPPED {check.name}: its tools cannot be installed")
                elif code != 0:
                    print(*output.splitlines()[-SHOWN_LINES:], f"FAILED {check.name} ({log})", sep="\n", flush=True)

                is_partial = any(it.startswith("SKIPPED") for it in notes)
                outcome = "skipped" if code in (None, SKIPPED) else "failed" if code else "partly skipped" if is_partial else "passed"
                outcomes[outcome] += 1
                with passes.open("a") as file:
                    print(check.name, seconds, outcome, sep="\t", file=file)
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
            for child in list(self.running):
                end(child)
        return outcomes


def read_times(passes: Path, *outcomes: str) -> dict[str, str]:
    """The seconds of each check whose last outcome is one of these."""
    lines = passes.read_text().splitlines(keepends=True) if passes.exists() else []
    # A kill or a full disk may have cut the last line short.
    last = {found[1]: found for line in lines if (found := re.fullmatch(r"([^\t]+)\t(\d+)\t([a-z ]+)\n", line))}
    return {name: found[2] for name, found in last.items() if found[3] in outcomes}


def record(costs: dict[str, str]) -> None:
    new = LIST.with_suffix(".new")
    new.write_text(re.sub(r"(?m)^([^#\t\n]+)\t([^\t]+)", lambda it: f"{it[1]}\t{costs.get(it[1], it[2])}", LIST.read_text()))
    new.replace(LIST)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pattern", nargs="?", help="run the checks whose names match this regular expression")
    parser.add_argument("--all", action="store_true", help="run every check that has not yet passed on this code")
    parser.add_argument("--turn", type=int, metavar="N", help="run this turn")
    parser.add_argument("--part", default="1/1", metavar="K/N", help="with --all: run every Nth turn from the Kth")
    parser.add_argument("--within", type=int, default=DAY_S, metavar="SECONDS", help="skip the checks that would end later")
    parser.add_argument("--list", action="store_true", help="print the turns, or the checks that match")
    parser.add_argument("--record", action="store_true", help="write the times of the passes into the list")
    args = parser.parse_args()
    for interrupt in signal.SIGTERM, signal.SIGHUP:
        signal.signal(interrupt, signal.default_int_handler)

    try:
        pattern = re.compile(args.pattern or "")
    except re.PatternError as error:
        parser.error(f"the pattern is no regular expression: {error}")

    checks = read()
    cut, unmeasured = turns(checks) or [[]], [it for it in checks if it.seconds is None]
    cycle, index = divmod(int(git("log", "-1", "--format=%at")) // DAY_S, len(cut))
    today = index + 1
    if args.list:
        for number, turn in enumerate(cut, start=1):
            if lines := [f"{it.seconds:5} s  {it.name}" for it in turn if pattern.search(it.name)]:
                print(f"turn {number}{' (today)' * (number == today)}", *lines, sep="\n")
        return 0

    part = re.fullmatch(r"([1-9]\d*)/([1-9]\d*)", args.part)
    if not part or int(part[1]) > int(part[2]) or args.turn not in (None, *range(1, len(cut) + 1)):
        parser.error(f"a part is K/N with 1 <= K <= N, and there are {len(cut)} turns")
    if args.turn and (args.all or args.pattern):
        parser.error("--turn goes with neither --all nor a pattern")
    if args.all or args.pattern:
        groups = [*cut, *([it] for it in unmeasured)][int(part[1]) - 1 :: int(part[2])]
        chosen = [it for group in groups for it in group if pattern.search(it.name)]
    else:
        print(f"turn {args.turn or today} of {len(cut)}")
        if unmeasured:
            print(f"SKIPPED {len(unmeasured)} checks of .ci/turns.tsv: they have no cost, so only .ci/nightly runs them")
        # A slow machine skips the end of a turn, so every other cycle begins there.
        chosen = cut[(args.turn or today) - 1][:: -1 if cycle % 2 else 1]
    if not chosen:
        parser.error("no check was selected; --list shows their names")

    STATE.mkdir(parents=True, exist_ok=True)
    passes, began = passed_file(), time.monotonic()
    done = read_times(passes, "passed") if args.all else {}
    due = [it for it in chosen if it.name not in done]
    outcomes = Runner(args.within).run_all(due, passes)
    outcomes["had passed before"] = len(chosen) - len(due)
    print(f"in {time.monotonic() - began:.0f} s:", ", ".join(f"{count} {name}" for name, count in outcomes.items() if count))
    if args.record:
        record(read_times(passes, "passed", "partly skipped"))
    return int(outcomes["failed"] > 0)


if __name__ == "__main__":
    try:
        raise SystemExit(main())
    except KeyboardInterrupt:
        raise SystemExit("interrupted; .ci/nightly goes on where it stopped") from None
