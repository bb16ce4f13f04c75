#!/usr/bin/env python3
"""Draws random mutants of a Raft library, and counts those that whitewater and the library's own tests notice.

Each mutant gets the commands of docs/start/your-raft.md until one of them notices it. A first pass without
mutants records which of them would compute something else in each command, and the others skip that command.
The same command resumes. It needs Go, and prints the mutants whose harm a reader has to judge.
"""

import argparse
import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from measure import cached

ROOT = Path(__file__).resolve().parent.parent
MUTANTS_MAX = 4096
# A command is stopped after this multiple of its time without mutants, and some more seconds.
SLOWDOWN_MAX, GRACE_S = 4, 25
VALID, VIOLATION, UNKNOWN, TIMED_OUT = 0, 1, 3, -1
SOAK = "soak --seed 1 --jobs 1 --fresh --shrink 0s --pack none --mode lockstep --system {system}"


@dataclass
class Library:
    module: str
    version: str
    files: str
    packages: str


LIBRARIES = {
    "etcd-raft": Library(
        "go.etcd.io/raft/v3",
        "3.7.0",
        """raft.go log.go log_unstable.go read_only.go rawnode.go tracker/inflights.go tracker/progress.go
        tracker/tracker.go quorum/joint.go quorum/majority.go confchange/confchange.go confchange/restore.go""",
        ". ./tracker ./quorum ./confchange",
    ),
    "hashicorp-raft": Library(
        "github.com/hashicorp/raft",
        "1.8.0",
        "raft.go replication.go commitment.go configuration.go snapshot.go fsm.go state.go",
        ".",
    ),
}


def go(directory: Path, *arguments: str) -> str:
    return subprocess.run(["go", *arguments], cwd=directory, check=True, stdout=subprocess.PIPE, text=True).stdout


def build(name: str, directory: Path) -> dict[str, Any]:
    """Builds the adapter and the library's tests with all mutants, and returns their descriptions by number."""
    library, source, adapter = LIBRARIES[name], directory / "library", directory / "adapter"
    shutil.copytree(ROOT / "node/adapters" / name, adapter, dirs_exist_ok=True)
    go(adapter, "mod", "download", library.module)
    original = Path(go(adapter, "list", "-m", "-f", "{{.Dir}}", library.module).strip())
    shutil.copytree(original, source, dirs_exist_ok=True)
    subprocess.run(["chmod", "-R", "u+w", source], check=True)

    listing = go(ROOT / "bench/mutants", "run", ".", str(source), library.module, *library.files.split())
    go(adapter, "mod", "edit", f"-replace={library.module}=../library")
    go(adapter, "build", "-mod=mod", "-buildvcs=false", f"-ldflags=-X main.version={library.version}", "-o", "../node")
    for package in library.packages.split():
        go(source / package, "test", "-c", "-vet=off", "-o", "tests")

    # A built-in system leaves its size to a search.
    system = re.sub(r"^build = .*\n|^\[search_defaults\]\nnodes.*\n", "", (adapter / "system.toml").read_text(), flags=re.M)
    system = 'outside_paths = ["{system_dir}/differs"]\n' + system.replace("{cache_dir}", "{system_dir}")
    (directory / "system.toml").write_text(system)
    (directory / "differs").mkdir(exist_ok=True)
    return dict(line.replace("\t", " ").split(" ", 1) for line in listing.splitlines())


def execute(command: list[str], limit_s: float | None, **keywords: Any) -> tuple[int, str]:
    """The exit code and the output of a command, or TIMED_OUT."""
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", process_group=0, **keywords
    ) as process:
        try:
            output = process.communicate(timeout=limit_s)[0]
        except subprocess.TimeoutExpired:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            return TIMED_OUT, process.communicate()[0]
        return process.returncode, output


@dataclass
class Bench:
    whitewater: str
    directory: Path
    library: Library

    def commands(self) -> dict[str, str]:
        """The commands by name, the cheapest detectors first."""
        listed = self.run("conform {system} --raft --case none", "MUTANT=0", None)[1]
        cases = re.findall(r"[\w-]+", listed.partition("there are ")[2])
        suite = {case: f"conform {{system}} --raft --case {case}" for case in cases if case != "costs"}

        # One of so few runs may be vacuous by chance.
        first = {"short-soak": f"{SOAK} --runs 3 --max-undecided 50"}
        return first | suite | {"conform": "conform {system} --mode lockstep", "soak": f"{SOAK} --runs 30"}

    def run(self, command: str, variable: str, limit_s: float | None) -> tuple[int, str]:
        with tempfile.TemporaryDirectory(dir=self.directory, ignore_cleanup_errors=True) as out:
            words = [word.format(system=self.directory / "system.toml") for word in command.split()]
            return execute([self.whitewater, *words, "--env", variable, "--out", out], limit_s)

    def baseline(self, name: str, command: str) -> dict[str, Any]:
        def measure() -> dict[str, Any]:
            marks, began = self.directory / "differs" / name, time.monotonic()
            marks.write_bytes(bytes(MUTANTS_MAX))
            code, output = self.run(command, f"MUTANT_DIFFERS={marks}", None)
            differing = [str(number) for number, mark in enumerate(marks.read_bytes()) if mark]
            return {"code": code, "output": output, "seconds": time.monotonic() - began, "differing": differing}

        return cached(self.directory / f"{name}.json", measure)

    def noticed(self, name: str, command: str, group: list[str]) -> dict[str, str]:
        """The mutants of a group that a command notices alone, each with its result."""

        def measure() -> dict[str, Any]:
            limit_s = SLOWDOWN_MAX * self.baseline(name, command)["seconds"] + GRACE_S
            code, output = self.run(command, f"MUTANT={','.join(group)}", limit_s)
            return {"code": code, "output": output}

        # The suite as a whole passes although one of its cases is not reached.
        may_be_undecided = "--raft" in command or self.baseline(name, command)["code"] == UNKNOWN
        code = cached(self.directory / f"{name}.{'.'.join(group)}.json", measure)["code"]
        if code == VALID or (code == UNKNOWN and may_be_undecided):
            return {}
        if len(group) == 1:
            return {group[0]: {VIOLATION: "violation", TIMED_OUT: "stopped"}.get(code, "undecided")}

        half = len(group) // 2
        return self.noticed(name, command, group[:half]) | self.noticed(name, command, group[half:])

    def failed_tests(self, mutant: str, flags: list[str], limit_s: float | None) -> list[str]:
        """The library's tests that fail, or `.` if they crash or hang. It stops at the first such package."""
        for package in self.library.packages.split():
            folder = self.directory / "library" / package
            code, output = execute(["./tests", *flags], limit_s, cwd=folder, env=os.environ | {"MUTANT": mutant})
            if code != 0:
                return re.findall(r"^--- FAIL: (\w+)", output, flags=re.M) or ["."]
        return []

    def fails_own_tests(self, mutant: str) -> bool:
        def unmutated() -> dict[str, Any]:
            began = time.monotonic()
            return {"failed": self.failed_tests("0", [], None), "seconds": time.monotonic() - began}

        baseline = cached(self.directory / "tests.json", unmutated)
        limit_s = 2 * baseline["seconds"] + GRACE_S

        # Tests that depend on timing fail by chance, so one must fail twice. Otherwise the others run without it.
        def measure() -> dict[str, Any]:
            skipped = list(baseline["failed"])
            while failed := self.failed_tests(mutant, ["-test.failfast", f"-test.skip=^({'|'.join(skipped)})$"], limit_s):
                if failed == ["."] or self.failed_tests(mutant, [f"-test.run=^{failed[0]}$"], limit_s):
                    break
                skipped.append(failed[0])
            return {"failed": failed}

        return bool(cached(self.directory / f"tests.{mutant}.json", measure)["failed"])


def detect(bench: Bench, sample: list[str], pool: ThreadPoolExecutor, together: int) -> dict[str, tuple[str, str]]:
    """The result of each mutant, and the command that noticed it."""
    commands = bench.commands()
    baselines = dict(zip(commands, pool.map(bench.baseline, commands, commands.values()), strict=True))
    results = dict.fromkeys(sample, ("unchanged", ""))

    for name, command in commands.items():
        if baselines[name]["code"] not in (VALID, UNKNOWN):
            print(f"{name} is left out: its exit code is {baselines[name]['code']} without mutants", flush=True)
            continue

        differing = [it for it in sample if not results[it][1] and it in baselines[name]["differing"]]
        results |= dict.fromkeys(differing, ("survived", ""))

        size = 1 if name == "short-soak" else together
        groups = [differing[at : at + size] for at in range(0, len(differing), size)]
        for noticed in [pool.submit(bench.noticed, name, command, group) for group in groups]:
            results |= {mutant: (result, name) for mutant, result in noticed.result().items()}
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("whitewater", help="the program")
    parser.add_argument("library", choices=LIBRARIES)
    parser.add_argument("directory", type=Path, help="for the build and the results of one version of whitewater")
    parser.add_argument("--sample", type=int, default=100, help="the number of mutants")
    parser.add_argument("--seed", type=int, default=1, help="draws the sample")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument(
        "--together", type=int, default=1, help="tests so many survivors at once, which may mask each other; a group that fails is split"
    )
    arguments = parser.parse_args()

    directory = arguments.directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    mutants = cached(directory / "mutants.json", lambda: build(arguments.library, directory))
    sample = random.Random(arguments.seed).sample(list(mutants), arguments.sample)

    bench = Bench(arguments.whitewater, directory, LIBRARIES[arguments.library])
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = detect(bench, sample, pool, arguments.together)
        # The first call also runs the tests without mutants.
        own = [bench.fails_own_tests(sample[0]), *pool.map(bench.fails_own_tests, sample[1:])]

    for mutant, fails in sorted(zip(sample, own, strict=True), key=lambda it: (results[it[0]], it[1])):
        result, command = results[mutant]
        print(f"{mutant:>4} {result:9} {command:19} {'tests fail' if fails else 'tests pass'} {mutants[mutant]}")

    print("\n| whitewater | mutants | the library's tests notice |\n|---|---|---|")
    counts, caught = Counter(results[it][0] for it in sample), Counter(results[it][0] for it, fails in zip(sample, own, strict=True) if fails)
    for result in ["violation", "undecided", "stopped", "survived", "unchanged"]:
        print(f"| {result} | {counts[result]} | {caught[result]} |")


if __name__ == "__main__":
    main()
