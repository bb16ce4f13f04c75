//! The parts of `--help` that clap does not generate: command groups, examples and exit codes.

use clap::Command;
use clap::builder::styling::Styles;

use super::text::Page;

/// A heading, and the names of the commands below it.
pub type Group = (&'static str, &'static [&'static str]);

/// Describes the commands of the groups, and names the others.
pub fn with_commands(program: Command, groups: &[Group], columns: usize) -> Command {
    let header = *Styles::styled().get_header();
    let mut page = Page::new(columns);
    for (heading, names) in groups {
        add_commands(&mut page, &program, heading, names);
    }

    let is_grouped = |name: &&str| groups.iter().any(|(_, names)| names.contains(name));
    let others = program.get_subcommands().map(Command::get_name).filter(|it| !is_grouped(it));
    page.line(format!("{header}More:{header:#}"));
    page.paragraph(2, &Vec::from_iter(others).join(", "));

    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{before-help}}\
         See `whitewater COMMAND -h` for its common flags, and `--help` for everything.\n\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    program.help_template(template).before_help(page.into_text().trim_end().to_owned())
}

fn add_commands(page: &mut Page, program: &Command, heading: &str, names: &[&str]) {
    let styles = Styles::styled();
    let (header, literal) = (styles.get_header(), *styles.get_literal());
    let widest = program.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);

    page.line(format!("{header}{heading}:{header:#}"));
    for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
        let about = command.get_about().map_or_default(ToString::to_string);
        page.item(2, (literal, command.get_name()), widest + 4, &about);
    }
    page.gap();
}

/// Explains the `[default: …]` notes of the scenario flags.
fn defaults() -> String {
    let styles = Styles::styled();
    let header = styles.get_header();
    format!(
        "{header}Defaults:{header:#}\n  \
         Flags override the scenario file, which overrides `[defaults]` in the system\n  \
         file. Most built-in servers set their own cluster size and rate there.\n  \
         \"ptrace\" means an unmodified binary in lockstep. Systems that declare long\n  \
         election timeouts or block intervals get longer faults, and may run longer.\n  \
         Maelstrom's nodes have their own (docs/reference/workloads.md#maelstrom).\n  \
         Each run records its effective settings in run.json.\n\n"
    )
}

/// Exit codes of the commands that end with a verdict.
const VERDICT_CODES: &[(&str, &str)] = &[
    ("0", "valid: every check held"),
    ("1", "violation: a check failed"),
    ("2", "usage or configuration error, or the nodes never became ready"),
    ("3", "unknown: a check could not decide; the output says why"),
    ("4", "harness failure: whitewater itself failed"),
];

/// Exit codes of a soak.
const SOAK_CODES: &[(&str, &str)] = &[
    ("0", "passed: no failures, or only known ones"),
    ("1", "failed: a failure that --known does not accept"),
    ("2", "usage or configuration error, or the nodes never became ready"),
    ("3", "undecided: too many undecided runs, or fewer decided ones than --min-runs"),
    ("4", "harness failure: whitewater itself failed, or the disk is full"),
];

pub fn maelstrom() -> String {
    help(
        &[
            (
                "whitewater maelstrom test -w echo --bin ./echo.py --time-limit 10",
                "in real time, as in Maelstrom",
            ),
            (
                "whitewater maelstrom test --bin ./raft.py --nemesis partition --mode lockstep",
                "deterministically, in virtual time",
            ),
        ],
        VERDICT_CODES,
    )
}

pub fn program() -> String {
    help(
        &[
            ("whitewater run", "a minute of faults on the built-in Raft, then the verdict"),
            ("whitewater init --lang go my-raft", "a starter kit for your own Raft"),
            ("whitewater init --product my-db", "a starter kit for an unmodified server"),
            (
                "whitewater soak --system ./system.toml --mode lockstep --for 4h",
                "a night of deterministic runs",
            ),
            (
                "whitewater reproduce history.edn --system ./system.toml",
                "search for the anomaly of a history that Jepsen saved",
            ),
        ],
        VERDICT_CODES,
    )
}

pub fn run() -> String {
    defaults()
        + &help(
            &[
                ("whitewater run --time-limit 20s --seed 7", "one run"),
                ("whitewater run --faults partition,kill --nodes 3", "only some faults"),
                (
                    "whitewater run --mode lockstep --seed 1..1001 --until violation",
                    "up to a thousand short runs, until one fails",
                ),
                (
                    "whitewater run --mode lockstep --bug ack-before-write --seed 1..101",
                    "find a seeded bug in the built-in Raft",
                ),
                (
                    "whitewater run --system etcd --nodes 3 --mode lockstep --seed 7 --repeat 2",
                    "unmodified etcd, in virtual time; both runs must be identical",
                ),
                ("whitewater run --regressions regressions", "saved scenarios as regression tests"),
                ("whitewater run --seed 1..9 --rate 100 --jobs 4", "four real-time runs at a time"),
                ("whitewater run --seed 1..11 --format json | jq '.[].verdict'", "for scripts"),
            ],
            VERDICT_CODES,
        )
}

/// The command of the nightly job that `init` writes.
const NIGHT: (&str, &str) = (
    "whitewater soak --for 4h --min-runs 100 --system ./system.toml \\\n    \
     --mode lockstep --out soaks --earlier earlier/soaks --known known.toml",
    "a nightly CI job; earlier/soaks has the results of past nights",
);

pub fn soak_short() -> String {
    examples(&[NIGHT])
}

pub fn soak() -> String {
    defaults()
        + &help(
            &[
                NIGHT,
                (
                    "whitewater soak --for 1h --vary nodes=3,5 --vary faults=kill,all",
                    "each combination in turn",
                ),
                (
                    "whitewater soak --for 10m --system etcd --binary ./new --base ./old",
                    "fail only for what a change introduced",
                ),
                (
                    "whitewater soak --runs 9000 --seed 1 --shard 2/3",
                    "the second of three machines; `soak merge` joins their results",
                ),
            ],
            SOAK_CODES,
        )
}

pub fn score() -> String {
    defaults()
        + &help(
            &[
                (
                    "whitewater score --repeat 1",
                    "the seeded bugs of the built-in Raft, guided and random",
                ),
                (
                    "whitewater score results/bugs/published.toml --cpu 10m",
                    "published bugs of servers",
                ),
                (
                    "whitewater score --bug old-answers-count --ablate aim,follow-ups",
                    "the effect of two heuristics",
                ),
            ],
            &[
                ("0", "the attempts are done, whether or not they found the bugs"),
                ("2", "usage or configuration error, or the nodes never became ready"),
                ("3", "interrupted: the same command resumes"),
                ("4", "harness failure: whitewater itself failed, or the disk is full"),
            ],
        )
}

pub fn debug() -> String {
    help(
        &[
            ("whitewater debug results/runs/latest", "a shell, just before the first finding"),
            ("whitewater debug results/runs/latest --gdb", "gdb on all nodes, likewise"),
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
            ("3", "the replay diverged, or ended before that time"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

pub fn exec() -> String {
    help(
        &[
            (
                "whitewater exec --seed 1..1000 --until failure -- ./raft.test",
                "find a seed with which a test fails (docs/guide/flaky-tests.md)",
            ),
            ("whitewater exec --seed 7 --repeat 2 -- ./raft.test", "check that a seed repeats"),
            ("whitewater exec --seed 7 --site raft.go:120 -- ./raft.test", "gdb at a line"),
        ],
        &[
            ("  0", "all seeds passed"),
            ("  N", "the exit code of the first seed that failed, or 128 plus its signal"),
            ("124", "that seed deadlocked, or reached --time-limit"),
            ("  2", "usage error, or the command cannot be started"),
            ("  3", "interrupted, --wall-limit, a seed did not repeat, or gdb never stopped"),
            ("  4", "harness failure: whitewater itself failed"),
        ],
    )
}

pub fn merge() -> String {
    help(&[("whitewater soak merge shards/", "all soaks below this folder")], SOAK_CODES)
}

pub fn replay() -> String {
    help(
        &[
            ("whitewater replay results/runs/latest", "replay the latest run"),
            ("whitewater replay results/runs/latest --repeat 50", "measure the reproduction rate"),
            ("whitewater replay results/runs/latest --variants 40", "test a fix with other seeds"),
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

pub fn reproduce() -> String {
    defaults()
        + &help(
            &[
                ("whitewater reproduce history.edn --system etcd", "search on a built-in system"),
                (
                    "whitewater reproduce store/latest --system ./my.toml --budget 10m",
                    "a Jepsen or Maelstrom store, on your own system",
                ),
            ],
            &[
                ("1", "a run found a violation; the output says whether it is the same kind"),
                ("2", "usage or configuration error, or the history has no anomaly"),
                ("3", "the anomaly was not reproduced"),
                ("4", "harness failure: whitewater itself failed"),
            ],
        )
}

pub fn init() -> String {
    help(
        &[
            ("whitewater init --lang go my-raft", "a node skeleton for your own Raft"),
            ("whitewater init --lang java my-raft", "the same for a library on the JVM"),
            ("whitewater init --lang c my-raft", "the same for a library in C or C++"),
            ("whitewater init --product my-db", "a client for an unmodified server"),
        ],
        &[
            ("0", "the kit was written"),
            ("2", "usage error, or a file exists or cannot be written"),
        ],
    )
}

pub fn explain() -> String {
    help(
        &[
            ("whitewater explain results/runs/latest", "the run that has just failed"),
            (
                "whitewater explain results/runs/latest --repeat 40",
                "detect a smaller rise in the failure rate",
            ),
        ],
        &[
            ("0", "a rise of the failure rate was found"),
            ("2", "usage or configuration error"),
            ("3", "the failure was not reproduced, or no rise is significant"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

pub fn shrink() -> String {
    help(
        &[
            ("whitewater shrink results/runs/latest", "the run that has just failed"),
            ("whitewater shrink results/runs/latest --budget 10m", "with more time"),
        ],
        &[
            ("0", "a failing scenario was written; with --base, the failure is in the base"),
            ("1", "with --base: the change introduced the failure"),
            ("2", "usage error, or the run has no violation"),
            (
                "3",
                "the failure was not reproduced, and nothing was written; with --base, undecided",
            ),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

pub fn check() -> String {
    help(
        &[
            ("whitewater check results/runs/latest", "a run, from its files"),
            ("whitewater check history.edn --model cas-register --init 0", "a Jepsen history"),
            ("whitewater check saved/ --budget 10m,2GiB", "all histories of a folder"),
            ("whitewater check n1.log n2.log n3.log", "Raft's invariants, on state lines"),
        ],
        VERDICT_CODES,
    )
}

pub fn conform() -> String {
    help(
        &[
            (
                "whitewater conform ./my.toml",
                "can whitewater test it? (docs/start/your-raft.md#conformance)",
            ),
            ("whitewater conform ./my.toml --junit conform.xml", "in continuous integration"),
            (
                "whitewater conform compose.yml",
                "can the workload fail? (docs/guide/compose.md#can-this-test-fail)",
            ),
            ("whitewater conform raft --raft", "the Raft test suite"),
        ],
        &[
            ("0", "every row passed, or was skipped"),
            ("1", "a rule or case failed"),
            ("2", "usage or configuration error"),
            ("3", "a row is inconclusive or missed, nothing was checked, or interrupted"),
            ("4", "harness failure: whitewater itself failed"),
        ],
    )
}

pub fn tradeoff() -> String {
    help(
        &[
            (
                "whitewater tradeoff",
                "one system of each family (docs/reference/families.md#tradeoff)",
            ),
            ("whitewater tradeoff raft pbft --sides 4,1", "both have a quorum"),
            ("whitewater tradeoff ./my.toml raft --duration 5s", "your own system"),
        ],
        VERDICT_CODES,
    )
}

pub fn runs() -> String {
    help(
        &[
            ("whitewater runs", "the newest runs below results/"),
            ("whitewater runs --where \"verdict = 'violation'\"", "failed runs"),
            ("whitewater runs --nights", "nightly trend"),
            (
                "whitewater runs --sql 'SELECT nodes, avg(p99_ms) FROM runs GROUP BY nodes'",
                "a custom query (docs/reference/commands.md#runs-and-serve)",
            ),
        ],
        &[("0", "the query succeeded"), ("2", "no such directory, or an invalid query")],
    )
}

pub fn diff() -> String {
    help(
        &[("whitewater diff results/runs/latest ~/saved/run", "compare with a saved run")],
        &[("0", "compared"), ("2", "a path is not a run directory")],
    )
}

pub fn list() -> String {
    help(
        &[
            ("whitewater list faults", "values for --faults"),
            ("whitewater list bugs", "values for --bug"),
            ("whitewater list options --system ./my.toml", "values for --option"),
            ("whitewater list sites Recover --system etcd", "values for `site` in a scenario"),
        ],
        &[("0", "listed"), ("2", "usage or configuration error")],
    )
}

pub fn doctor() -> String {
    help(
        &[("whitewater doctor", "")],
        &[("0", "all requirements are met"), ("2", "a requirement is not met")],
    )
}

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

pub fn man() -> String {
    help(
        &[
            ("whitewater man | man -l -", "read it"),
            ("whitewater man > ~/.local/share/man/man1/whitewater.1", "install it"),
        ],
        &[("0", "printed")],
    )
}

fn examples(commands: &[(&str, &str)]) -> String {
    let style = *Styles::styled().get_header();
    let mut text = format!("{style}Examples:{style:#}\n");
    for (command, about) in commands {
        text += &format!("  {command}\n");
        if !about.is_empty() {
            text += &format!("      {about}\n");
        }
    }
    text
}

fn help(commands: &[(&str, &str)], codes: &[(&str, &str)]) -> String {
    let style = *Styles::styled().get_header();
    let mut text = examples(commands) + &format!("\n{style}Exit codes:{style:#}\n");
    for (code, meaning) in codes {
        text += &format!("  {code}  {meaning}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_a_night_is_the_command_of_the_nightly_job() {
        let words = Vec::from_iter(NIGHT.0.split_whitespace().filter(|word| *word != "\\"));
        let job = include_str!("../../../docs/examples/github.yml");
        assert!(job.contains(&format!("exec {}\n", words.join(" "))), "{words:?}");
    }
}
