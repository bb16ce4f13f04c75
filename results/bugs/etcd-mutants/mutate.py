#!/usr/bin/env python3
"""Plants mistakes in copies of etcd's modules: mutate.py FOLDER, which holds `raft` and `server`.

Lines are only inserted. MUTANT=name[,name] in a node's environment switches mistakes on. A mistake logs nothing, because a
log line would guide the search.
"""

import pathlib
import re
import sys

SWITCH = """// Package mutant says which planted mistakes are switched on.
package mutant

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

var on = map[string]bool{}

func init() {
	for _, name := range strings.Fields(strings.ReplaceAll(os.Getenv("MUTANT"), ",", " ")) {
		if !slices.Contains(strings.Fields("NAMES"), name) {
			fmt.Fprintln(os.Stderr, "there is no mutant", name)
			os.Exit(2)
		}
		on[name] = true
	}
}

func On(name string) bool { return on[name] }
"""

RAFT = "raft/raft.go"
# The insertions for each mutant: the file, the function, a regex for the line before which to insert (None: the start
# of the function), and the line to insert. ON expands to a call that tests whether the mutant is enabled.
MUTANTS: dict[str, list[tuple[str, str, str | None, str]]] = {
    "vote-no-log-check": [
        ("raft/log.go", "isUpToDate", "return",
         "if (their.term < our.term || their.term == our.term && their.index < our.index) && ON { return true }"),
    ],
    "vote-not-persisted": [
        (RAFT, "loadState", None, "if ON { state.Vote = None }"),
    ],
    "read-no-quorum": [
        (RAFT, "sendMsgReadIndexResponse", None, "if ON { r.readOnly.option = ReadOnlyLeaseBased }"),
    ],
    "quorum-off-by-one": [
        ("raft/quorum/majority.go", "CommittedIndex", r"return Index", "if pos+1 < n && srt[pos+1] > srt[pos] && ON { pos++ }"),
    ],
    "ack-before-wal": [
        ("server/etcdserver/raft.go", "start", r"storage\.Save\(",
         "if !islead && len(rd.Entries) > 0 && len(rd.Messages) > 0 && ON "
         "{ r.transport.Send(r.processMessages(rd.Messages)); rd.Messages = nil }"),
    ],
    "wal-no-fsync": [
        ("server/storage/wal/wal.go", "Save", r"w\.sync\(", "if ON { return w.encoder.flush() }"),
    ],
    "snapshot-skips-entry": [
        ("server/etcdserver/server.go", "applySnapshot", r"ep\.confState =", "if ON { ep.appliedi++ }"),
    ],
    "watch-resume-skips-event": [
        ("server/storage/mvcc/watchable_store.go", "watch", r"unsynced\.add", "if ON { wa.minRev++ }"),
    ],
}
IMPORT = 'import "go.etcd.io/raft/v3/mutant"'
MARK = " // planted"


def only(lines: list[str], among: range, pattern: str, path: pathlib.Path) -> int:
    found = [i for i in among if re.search(pattern, lines[i]) and not lines[i].endswith(MARK)]
    if len(found) != 1:
        sys.exit(f"{path}: {pattern!r} matches {len(found)} lines, not one")
    return found[0]


def plant(name: str, path: pathlib.Path, function: str, pattern: str | None, line: str) -> None:
    lines = path.read_text().split("\n")
    head = only(lines, range(len(lines)), rf"^func (\(.*?\) )?{function}\(.*{{$", path)
    at = only(lines, range(head, lines.index("}", head)), pattern, path) if pattern else head + 1
    line = re.sub(r"\bON\b", f'mutant.On("{name}")', line)
    lines.insert(at, line + MARK)
    if IMPORT not in lines:
        lines.insert(only(lines, range(head), "^package ", path) + 1, IMPORT)
    path.write_text("\n".join(lines))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = pathlib.Path(sys.argv[1])
    (folder / "raft/mutant").mkdir()
    (folder / "raft/mutant/mutant.go").write_text(SWITCH.replace("NAMES", " ".join(MUTANTS)))
    for name, places in MUTANTS.items():
        for file, function, pattern, line in places:
            plant(name, folder / file, function, pattern, line)


main()
