//! What `--help` says beyond flags: examples that can be typed as they are, and exit codes.

use clap::builder::styling::Styles;

/// Exit codes of everything that ends with a verdict.
const VERDICT_CODES: &[(&str, &str)] = &[
    ("0", "valid: every check held"),
    ("1", "violation: a check failed"),
    ("2", "usage or configuration error, or the nodes never became ready"),
    ("3", "unknown: a check could not decide; the output says why"),
    ("4", "harness failure: whitewater itself failed"),
];

/// Exit codes of many runs together.
const SOAK_CODES: &[(&str, &str)] = &[
    ("0", "passed: no failures, or only known ones"),
    ("1", "failed: a failure that --known does not accept"),
    ("2", "usage or configuration error, or the nodes never became ready"),
    ("3", "undecided: too many undecided runs, or fewer decided ones than --min-runs"),
    ("4", "harness failure: whitewater itself failed, or the disk is full"),
];

/// Of `whitewater` itself.
pub fn program() -> String {
    help(
        &[
            ("whitewater run", "a minute of faults on the reference Raft, then the verdict"),
            ("whitewater run --mode lockstep --seed 1..101", "100 short deterministic runs"),
            ("whitewater run --system ./my.toml", "your own system (docs/SYSTEM-FILES.md)"),
            ("whitewater check history.edn", "check a history recorded by another tool"),
        ],
        VERDICT_CODES,
    )
}

/// Of `run`.
pub fn run() -> String {
    help(
        &[
            ("whitewater run --time-limit 20s --seed 7", "one run"),
            ("whitewater run --faults partition,kill --nodes 3", "only some faults"),
            (
                "whitewater run --mode lockstep --seed 1..1001 --until violation",
                "up to a thousand short runs, until one fails",
            ),
            (
                "whitewater run --mode lockstep --bug ack-before-write --seed 1..101",
                "find a seeded bug in the reference Raft",
            ),
            (
                "whitewater run --system etcd --nodes 3 --mode lockstep --seed 7 --repeat 2",
                "unmodified etcd, traced in virtual time; both runs must be identical",
            ),
            ("whitewater run --corpus regressions", "saved scenarios as regression tests"),
            ("whitewater run --seed 1..11 --format json | jq '.[].verdict'", "for scripts"),
        ],
        VERDICT_CODES,
    )
}

/// Of `soak`.
pub fn soak() -> String {
    help(
        &[
            ("whitewater soak --for 8h --system ./my.toml", "a night of runs with fresh seeds"),
            (
                "whitewater soak --for 1h --mode lockstep --vary nodes=3,5 --vary faults=kill,all",
                "each combination in turn",
            ),
            ("whitewater soak --runs 1000 --known known-failures.toml", "accept known failures"),
            (
                "whitewater soak --runs 9000 --seed 1 --shard 2/3",
                "the second of three machines; `soak merge` joins their results",
            ),
        ],
        SOAK_CODES,
    )
}

/// Of `score`.
pub fn score() -> String {
    help(
        &[
            (
                "whitewater score --tries 1",
                "the seeded bugs of the reference node, guided and random",
            ),
            (
                "whitewater score results/bugs/published.toml --cpu 10m",
                "published bugs of products",
            ),
            (
                "whitewater score --bug old-answers-count --ablate aim,strikes",
                "what two heuristics add",
            ),
        ],
        &[
            ("0", "the trials are done, whether or not they found the bugs"),
            ("2", "usage or configuration error, or the nodes never became ready"),
            ("3", "interrupted: the same command resumes"),
            ("4", "harness failure: whitewater itself failed, or the disk is full"),
        ],
    )
}

/// Of `debug`.
pub fn debug() -> String {
    help(
        &[
            ("whitewater debug results/runs/latest", "a shell, just before the first finding"),
            ("whitewater debug results/runs/latest --node n2 --at 2s --gdb", "gdb on n2"),
            (
                "whitewater debug results/runs/latest --syscalls 2s..2.1s",
                "syscalls in virtual time",
            ),
            (
                "whitewater debug results/runs/latest --before rename --ex bt",
                "the stack at a syscall",
            ),
        ],
        &[
            ("0", "done; a shell, command or gdb passes on its own exit code"),
            ("2", "usage error, or the node has no process at that time"),
            ("3", "the replay diverged, or ended before that moment"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

/// Of `soak merge`.
pub fn merge() -> String {
    help(&[("whitewater soak merge shards/", "all soaks below this folder")], SOAK_CODES)
}

/// Of `replay`.
pub fn replay() -> String {
    help(
        &[
            ("whitewater replay results/runs/latest", "replay the latest run"),
            ("whitewater replay results/runs/latest --times 50", "measure the reproduction rate"),
            ("whitewater replay history.edn --system etcd", "reproduce a history's anomaly"),
            ("whitewater replay results/runs/latest --variants 40", "test a fix on variations"),
        ],
        &[
            ("0", "replayed without a violation"),
            ("1", "a replay found a violation"),
            ("2", "usage or configuration error, or the nodes never became ready"),
            ("3", "the replay diverged, or the violation was not reproduced"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

/// Of `init`.
pub fn init() -> String {
    help(
        &[
            ("whitewater init --lang go my-raft", "a node to put your Raft into"),
            ("whitewater init --product my-db", "a client for an unmodified server"),
        ],
        &[
            ("0", "the kit was written"),
            ("2", "usage error, or a file exists or cannot be written"),
        ],
    )
}

/// Of `explain`.
pub fn explain() -> String {
    help(
        &[
            ("whitewater explain results/runs/latest", "the run that has just failed"),
            ("whitewater explain results/runs/latest --samples 40", "resolve a smaller rise"),
        ],
        &[
            ("0", "a rise of the failure rate was found"),
            ("2", "usage or configuration error"),
            ("3", "the failure was not reproduced, or no rise is significant"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

/// Of `shrink`.
pub fn shrink() -> String {
    help(
        &[
            ("whitewater shrink results/runs/latest", "the run that has just failed"),
            ("whitewater shrink results/runs/latest --budget 10m", "with more time"),
        ],
        &[
            ("0", "a failing scenario was written"),
            ("2", "usage error, or the run has no violation"),
            ("3", "the failure was not reproduced; nothing was written"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

/// Of `check`.
pub fn check() -> String {
    help(
        &[
            ("whitewater check results/runs/latest", "a run, from its files"),
            ("whitewater check history.edn --model cas-register --init 0", "a Jepsen history"),
            ("whitewater check saved/ --budget 10m,2GiB", "all histories of a folder"),
        ],
        VERDICT_CODES,
    )
}

/// Of `conform`.
pub fn conform() -> String {
    help(
        &[
            ("whitewater conform ./my.toml", "the node contract, rule by rule (docs/CONFORM.md)"),
            ("whitewater conform ./my.toml --junit conform.xml", "in continuous integration"),
            ("whitewater conform raft --raft", "the hard cases of Raft"),
        ],
        &[
            ("0", "nothing failed"),
            ("1", "a rule or scenario failed"),
            ("2", "usage or configuration error"),
            ("3", "interrupted, or nothing could be checked"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

/// Of `tradeoff`.
pub fn tradeoff() -> String {
    help(
        &[
            ("whitewater tradeoff", "one system of each family (docs/TRADEOFF.md)"),
            ("whitewater tradeoff raft pbft --sides 4,1", "both have a quorum"),
            ("whitewater tradeoff ./my.toml raft --duration 5s", "your own system"),
        ],
        VERDICT_CODES,
    )
}

/// Of `runs`.
pub fn runs() -> String {
    help(
        &[
            ("whitewater runs", "the newest runs below results/"),
            ("whitewater runs --where \"verdict = 'violation'\"", "failed runs"),
            ("whitewater runs --nights", "nightly trend"),
            (
                "whitewater runs --sql 'SELECT nodes, avg(p99_ms) FROM runs GROUP BY nodes'",
                "a custom query (docs/RUNS.md)",
            ),
        ],
        &[("0", "answered"), ("2", "no such directory, or an invalid query")],
    )
}

/// Of `diff`.
pub fn diff() -> String {
    help(
        &[("whitewater diff results/runs/latest ~/saved/run", "compare with a saved run")],
        &[("0", "compared"), ("2", "a path is not a run directory")],
    )
}

/// Of `list`.
pub fn list() -> String {
    help(
        &[
            ("whitewater list faults", "values for --faults"),
            ("whitewater list bugs", "values for --bug"),
            ("whitewater list options --system ./my.toml", "values for --option"),
        ],
        &[("0", "listed"), ("2", "usage or configuration error")],
    )
}

/// Of `doctor`.
pub fn doctor() -> String {
    help(
        &[("whitewater doctor", "")],
        &[("0", "all requirements are met"), ("2", "a requirement is not met")],
    )
}

/// Of `completions`.
pub fn completions() -> String {
    help(
        &[
            ("source <(whitewater completions bash)", "in ~/.bashrc"),
            ("source <(whitewater completions zsh)", "in ~/.zshrc, after compinit"),
            ("whitewater completions fish | source", "in ~/.config/fish/config.fish"),
        ],
        &[("0", "printed")],
    )
}

/// Of `man`.
pub fn man() -> String {
    help(
        &[
            ("whitewater man | man -l -", "read it"),
            ("whitewater man > ~/.local/share/man/man1/whitewater.1", "install it"),
        ],
        &[("0", "printed")],
    )
}

fn help(examples: &[(&str, &str)], codes: &[(&str, &str)]) -> String {
    let styles = Styles::styled();
    let style = styles.get_header();
    let mut text = format!("{style}Examples:{style:#}\n");
    for (command, about) in examples {
        text += &format!("  {command}\n");
        if !about.is_empty() {
            text += &format!("      {about}\n");
        }
    }
    text += &format!("\n{style}Exit codes:{style:#}\n");
    for (code, meaning) in codes {
        text += &format!("  {code}  {meaning}\n");
    }
    text
}
