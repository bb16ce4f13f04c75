//! User-facing explanations of the checks.
//!
//! `docs/reference/checks.md` defines each check. This module has the text that is printed after a
//! run: the meaning of a violation, and advice for an undecided check.

use std::sync::LazyLock;

use checker::families::{self, Property};

/// The explanation of a check.
pub struct Meaning {
    /// The check's name.
    pub name: &'static str,
    /// Completes the sentence "It is not known …".
    pub question: &'static str,
    /// The behaviour of a correct system; empty if the check is never violated.
    pub expected: &'static str,
    /// The general headline of a violation; empty if the check is never violated.
    pub violated: &'static str,
    /// The advice if the check is undecided.
    pub remedy: Remedy,
}

/// A way to decide an undecided check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Remedy {
    /// More time and memory for the check.
    Budget,
    /// Complete traces.
    Traces,
    /// A less busy machine.
    QuietMachine,
    /// Nodes that follow the protocol.
    Protocol,
    /// A run that completes.
    WholeRun,
    /// A run with more operations.
    MoreActivity,
}

/// The checks that no protocol family defines.
const MEANINGS: &[Meaning] = &[
    Meaning {
        name: "linearizable",
        question: "whether the history is linearizable",
        expected: "a legal order of the operations that respects real time",
        violated: "Not linearizable: no order of the operations explains the results that clients \
                   saw. Typical causes are a lost write or a stale read.",
        remedy: Remedy::Budget,
    },
    Meaning {
        name: "election-safety",
        question: "whether each term had at most one leader",
        expected: "at most one leader per term",
        violated: "Election safety violated: a term had two leaders, or a vote that allows two. \
                   Both could accept conflicting writes.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "leader-append-only",
        question: "whether leaders only appended to their logs",
        expected: "a leader only appends to its log",
        violated: "Leader append-only violated: a leader truncated or overwrote its own log \
                   entries, which may have been acknowledged.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "log-matching",
        question: "whether the nodes' logs match",
        expected: "logs that share an index and term are identical up to that entry",
        violated: "Log divergence: a node's log conflicts with another log, or with its own \
                   snapshot or earlier entries.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "leader-completeness",
        question: "whether leaders had all committed entries",
        expected: "every leader has all committed entries",
        violated: "Leader completeness violated: a node won an election or a vote without \
                   entries that may be committed. Acknowledged writes can be lost.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "state-machine-safety",
        question: "whether all nodes applied the same commands",
        expected: "all nodes apply the same entry at the same index",
        violated: "State machine divergence: a node applied a command that differs from the log \
                   entry at that index, or skipped an entry.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "commit-safety",
        question: "whether committed entries were replicated to a quorum",
        expected: "an entry commits only when a quorum has stored it and an entry of the \
                   leader's term",
        violated: "Unsafe commit: a leader committed an entry without the required quorum. \
                   Acknowledged writes can be lost.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "monotonicity",
        question: "whether terms and indexes were monotonic",
        expected: "term, vote, commit index and applied index never regress",
        violated: "State regression: a node's term, vote, commit index or applied index went \
                   backwards.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "durable-before-sent",
        question: "whether nodes persisted state before acting on it",
        expected: "nodes persist state before acting on it, and keep it",
        violated: "Durability violated: a node acted on state before persisting it, or lost \
                   persisted state. A crash can lose a vote or an acknowledged write.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "exactly-once",
        question: "whether each request was applied at most once",
        expected: "each request is applied at most once",
        violated: "Duplicate execution: a client request was applied twice.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "membership-safety",
        question: "whether membership changes were safe",
        expected: "quorums intersect during a membership change",
        violated: "Unsafe membership change: it breaks a rule that prevents two disjoint quorums.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "snapshot-matching",
        question: "whether snapshots match the log",
        expected: "a snapshot matches the log prefix that it replaces",
        violated: "Snapshot mismatch: a snapshot differs from the log prefix that it replaces. \
                   Nodes that restore it diverge.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "read-safety",
        question: "whether leaders confirmed their leadership before serving reads",
        expected: "a leader serves a read only after a quorum has confirmed its leadership",
        violated: "Unsafe read: a leader served a read without confirming that it was still the \
                   leader and up to date. The read can be stale.",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "unexpected-exit",
        question: "whether a node crashed or failed to stop",
        expected: "nodes exit only when a fault stops them",
        violated: "Node crash: a node, or a child process of it, exited although no fault had stopped it.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "liveness",
        question: "whether the cluster recovers after faults are healed",
        expected: "the cluster recovers soon after the last fault is healed",
        violated: "No recovery: all faults were healed, but the cluster \
                   made no progress.",
        remedy: Remedy::QuietMachine,
    },
    Meaning {
        name: "availability",
        question: "whether the majority makes progress during faults",
        expected: "a connected majority serves clients while a minority is down",
        violated: "Unavailable: a majority was running and connected, but did not serve clients.",
        remedy: Remedy::QuietMachine,
    },
    Meaning {
        name: "raft-suite",
        question: "whether the nodes behave as a case of the Raft suite expects",
        expected: "the nodes follow the rule of Raft that the case tests",
        violated: "Hard case failed: the nodes broke a rule of Raft, or stalled, in a scripted situation.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "confidentiality",
        question: "whether encrypted links resist a man in the middle",
        expected: "a node refuses a public key that its peer has not signed",
        violated: "Broken key exchange: a man in the middle read encrypted peer messages.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "durability",
        question: "whether acknowledged writes survive",
        expected: "final reads show every acknowledged write",
        violated: "Lost write: after faults were healed, reads still lacked an acknowledged \
                   write at the recovery limit, or the nodes disagreed on it.",
        remedy: Remedy::QuietMachine,
    },
    Meaning {
        name: "staleness",
        question: "whether transactions keep the staleness bound",
        expected: "a read reflects every write that is older than the bound",
        violated: "Stale read: a transaction read a state that was older than the promised bound.",
        remedy: Remedy::Budget,
    },
    Meaning {
        name: "replicas",
        question: "whether the replicas converge",
        expected: "all replicas converge",
        violated: "Replica divergence: after faults were healed and writes had stopped, nodes \
                   still held different values for a key.",
        remedy: Remedy::QuietMachine,
    },
    Meaning {
        name: "ok-fraction",
        question: "whether enough operations succeeded",
        expected: "the fraction of successful operations is at least `min_ok_fraction`",
        violated: "Unavailable: too many operations failed or timed out.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "commands",
        question: "whether the test commands passed",
        expected: "no test command fails in a way that counts as a violation",
        violated: "Test failure: a test command reported a violation.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "apply-order",
        question: "whether the nodes applied the same commands, in order",
        expected: "each node sends the same commands on applyCh, in the order of the log",
        violated: "Wrong order on applyCh: a node skipped or repeated a command, or sent another one than its peers.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "assertions",
        question: "whether the assertions held",
        expected: "no `always` assertion fails, and no `unreachable` one is reached",
        violated: "Assertion failure: a node reported that one of its own assertions failed.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "log-alarms",
        question: "whether a node logged a forbidden line",
        expected: "no log line reports a data race or an uncaught error, or matches the system \
                   file's `alarms`",
        violated: "Forbidden log line: a node logged the death of a thread, a sanitizer's report, or a line that \
                   matches the system file's `alarms`. `allow_uncaught` lists the errors that a node may survive.",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "state-lines",
        question: "whether the invariants held: the state lines do not show it",
        expected: "",
        violated: "",
        remedy: Remedy::Protocol,
    },
    Meaning {
        name: "observers",
        question: "whether the invariants held: an observer missed part of the run",
        expected: "",
        violated: "",
        remedy: Remedy::Traces,
    },
    Meaning {
        name: "node-contract",
        question: "how the system behaves: a node violated the protocol",
        expected: "",
        violated: "",
        remedy: Remedy::Protocol,
    },
    Meaning {
        name: "outside-files",
        question: "how the system behaves on separate machines: a node keeps state outside its \
                   directory",
        expected: "",
        violated: "",
        remedy: Remedy::Protocol,
    },
    Meaning {
        name: "upgrade",
        question: "whether the upgrade is safe: not every node was switched",
        expected: "",
        violated: "",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "completed",
        question: "how the run would have ended",
        expected: "",
        violated: "",
        remedy: Remedy::WholeRun,
    },
    Meaning {
        name: "regression",
        question: "whether the bug stays fixed: the scenario did not happen as written",
        expected: "",
        violated: "",
        remedy: Remedy::MoreActivity,
    },
    Meaning {
        name: "vacuity",
        question: "whether the system tolerates these faults: too little happened",
        expected: "",
        violated: "",
        remedy: Remedy::MoreActivity,
    },
    Meaning {
        name: "verified",
        question: "whether the checker's verdict is correct",
        expected: "",
        violated: "",
        remedy: Remedy::Budget,
    },
];

/// The checks that protocol families define.
static OF_FAMILIES: LazyLock<Vec<Meaning>> = LazyLock::new(|| {
    let meaning = |property: &Property| Meaning {
        name: property.name,
        question: format!("whether {}", property.statement).leak(),
        expected: property.statement,
        violated: property.violated,
        remedy: Remedy::Traces,
    };
    let own = families::ALL.iter().flat_map(|family| family.checks);
    families::SHARED.iter().chain(own).map(meaning).collect()
});

/// The explanation of the check with this name, if there is one.
pub fn meaning(name: &str) -> Option<&'static Meaning> {
    MEANINGS.iter().chain(&*OF_FAMILIES).find(|meaning| meaning.name == name)
}

/// The headline of a violation: the one in the verdict, or else the general headline for the check.
pub fn headline(check: &results::Check) -> Option<&str> {
    check.headline().or_else(|| Some(meaning(&check.name)?.violated)).filter(|it| !it.is_empty())
}

impl Remedy {
    /// The advice as a sentence.
    pub fn words(self) -> &'static str {
        match self {
            Remedy::Budget => "Give the check more time and memory (--budget 10m,8GiB).",
            Remedy::Traces => {
                "Inspect the named trace: its sequence numbers must have no gaps. If an observer \
                 wrote it, see observers.json and decoder.log in the run directory. With \
                 --no-trace only the client history is checked."
            }
            Remedy::QuietMachine => {
                "Run it again while the machine is less busy, or give the cluster more time \
                 (--recovery-limit 2m)."
            }
            Remedy::Protocol => {
                "Compare what the node sent with node/protocol/PROTOCOL.md; its log is in the run's \
                 directory under nodes/."
            }
            Remedy::WholeRun => "Only a run that is not interrupted can be valid.",
            Remedy::MoreActivity => {
                "Run longer (--time-limit 2m) or with more clients (--clients 20); --min-ok says how \
                 many operations must succeed."
            }
        }
    }
}

/// Explains which disk model permits the lost writes in a verdict's `stats.power_loss`.
pub fn disk_model(summary: &serde_json::Value) -> &'static str {
    match summary["model"] == "posix" {
        true => {
            "Disk model: posix. Some losses go beyond ext4 and XFS; run with `--disk-model \
                 ext4-xfs` to see whether the violation needs them."
        }
        false => "Disk model: ext4-xfs. These losses are possible on ext4 or XFS.",
    }
}

#[cfg(test)]
mod tests {
    use checker::invariants::Invariant;

    use super::*;

    #[test]
    fn every_check_of_the_documentation_is_explained() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/checks.md");
        let page = std::fs::read_to_string(page).unwrap();
        let rows: Vec<[&str; 2]> = page
            .lines()
            .filter_map(|line| {
                let mut cells = line.strip_prefix("| `")?.split(" | ");
                Some([cells.next()?.trim_end_matches('`'), cells.next()?])
            })
            .collect();
        assert!(rows.len() > Invariant::ALL.len(), "{rows:?}");
        for [name, violation] in &rows {
            let meaning = meaning(name).unwrap_or_else(|| panic!("{name} is not explained"));
            assert_eq!(meaning.violated.is_empty(), *violation == "never", "{name}");
            assert_eq!(meaning.expected.is_empty(), *violation == "never", "{name}");
        }
        let protocol = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/protocol/PROTOCOL.md");
        let protocol = std::fs::read_to_string(protocol).unwrap();
        for name in Invariant::ALL.map(Invariant::name) {
            assert!(meaning(name).is_some(), "{name} is not explained");
            assert!(rows.iter().any(|[row, _]| *row == name), "{name} has no row in checks.md");
            let row = format!("\n| `{name}` | ");
            assert!(protocol.contains(&row), "{name} has no row in PROTOCOL.md");
        }
    }
}
