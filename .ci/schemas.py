"""Usage: schemas.py FILE...

Validates TOML files against docs/schemas, from the repository's root, and tests the schemas with edge cases.
A file must be a system file, a scenario or a list of known failures, unless OTHER_FORMATS has its path.
"""

import json
import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

from jsonschema import Draft7Validator

OTHER_FORMATS = [
    r"(.*/)?(Cargo|book|clippy|deny|rustfmt)\.toml",
    # Overrides of a Compose file, and the table of Compose's keys.
    r".*/whitewater\.toml",
    r"harness/cluster/src/system/compose/keys\.toml",
    r"bench/rebuilds\.toml",
    # Workload files.
    r"docs/examples/tickets/tickets\.toml",
    r"node/adapters/btcd/blocks\.toml",
    # The forks that soaks of 0.1 stored, and a scenario with removed heuristics.
    r"harness/tests/fixtures/released/soaks/guided/branches/[^/]*\.toml",
    r"harness/tests/fixtures/released/scenarios/branched\.toml",
    # Lists of bugs, and of their causes.
    r"harness/tests/fixtures/released/score/bugs\.toml",
    r"results/bugs/(nights/)?[^/]*\.toml",
]

SYSTEM = """name = 'x'
command = ['x']
model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }
"""
CLIENT = SYSTEM + "ports.client = 1\n[client.command]\nwrite.run = ['w', '{key}', '{value}']\nread.run = ['r', '{key}']\n"
BUG = SYSTEM + "[[known_bug]]\nsignature = 'liveness'\nlink = 'x'\n"
FAILURE = "[[failure]]\nsignature = 'liveness'\nreason = 'x'\n"

# A document, the valid replacements of its `$`, and the invalid ones.
CASES = [
    ("$ = 3", ["nodes", "rate", "init", "byzantine"], ["node", "time_limit"]),
    ("time_limit = '$'", ["1.5s", "1h30m"], ["5", "5sec"]),
    ("date = $", ["2026-01-31", "'2026-01-31'"], ["2026-01-31T00:00:00Z", "'today'"]),
    ("topology = '$'", ["tree", "tree2"], ["tree5"]),
    ("rate = $", ["0.5", "inf"], ["'1'"]),
    ("[[fault]]\nkind = 'kill-one'\n$ = '1s'", ["at", "for"], ["lasts", "when.afer"]),
    ("[[op]]\nclient = 0\nf = 'write'\nwhen.trace = 'leader'\n$ = '1'", ["value", "value_json"], ["valeu"]),
    (SYSTEM + "$ = 3", ["user", "defaults.nodes", "roles.a.count"], ["usr", "defaults.node", "roles.a.cont"]),
    (SYSTEM + "init = $", ["[]", "['x']", "[['x'], ['y']]"], ["'x'"]),
    (SYSTEM + "ports.peer = $", ["1", "'1'", "'1/tcp+udp'"], ["0", "65536", "'1/sctp'"]),
    (SYSTEM + "files.a = $", ["'x'", "{ text = 'x', once = true }"], ["{ text = 'x', onse = true }"]),
    (SYSTEM + "promises.reads = '$'", ["eventual", "5s"], ["within"]),
    (SYSTEM + "commands.violations.after = [$]", ["3", "'nonzero'", "'hang'"], ["0", "'code'"]),
    (SYSTEM + "commands.history.$ = 'x'", ["model", "init", "consistency"], ["modle"]),
    (CLIENT + "$.run = ['r', '{key}']", ["local_read", "local-read"], ["localread"]),
    (BUG + "$ = ['liveness']", ["checks", "may_violate"], ["check"]),
    (FAILURE + "$", ["until = 2999-01-01", "until = '2999-01-01'"], ["", "until = 2999"]),
    (FAILURE + "until = 2999-01-01\n$ = ['liveness']", ["checks", "may_violate"], ["check", "needs.fault"]),
]

SCHEMAS = {path.stem: json.loads(path.read_text()) for path in Path("docs/schemas").glob("*.json")}


def errors(text: str) -> list[str]:
    # JSON has no dates, so they become strings, as in Taplo.
    document = json.loads(json.dumps(tomllib.loads(text), default=str))
    kind = "system" if "name" in document else "known-failures" if "failure" in document else "scenario"
    found = Draft7Validator(SCHEMAS[kind]).iter_errors(document)
    return [f"{error.json_path}: {error.message} (docs/schemas/{kind}.json)" for error in found]


def failed_cases() -> Iterator[str]:
    for template, valid, invalid in CASES:
        for value in valid + invalid:
            text = template.replace("$", value)
            found = errors(text)
            if bool(found) != (value in invalid):
                yield f"{text!r}: {found or 'wrongly accepted'}"


def main() -> None:
    for schema in SCHEMAS.values():
        Draft7Validator.check_schema(schema)

    paths = [path for path in sys.argv[1:] if not any(re.fullmatch(other, path) for other in OTHER_FORMATS)]
    if not paths:
        raise SystemExit(__doc__)

    problems = [f"{path}: {error}" for path in paths for error in errors(Path(path).read_text())]
    problems.extend(failed_cases())
    if problems:
        raise SystemExit("\n".join([*problems, "A new key needs regenerated schemas: see CONTRIBUTING.md."]))
    print(f"{len(paths)} TOML files match their schemas")


if __name__ == "__main__":
    main()
