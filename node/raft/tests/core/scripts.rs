//! Golden scripts, each of which reproduces a published bug message by message.
//!
//! A script names its bug, then lists commands (`> elect 1`), each followed by the expected
//! behaviour of correct nodes. It ends with the checker's findings, on traces and history, for the
//! same commands with the bug enabled. Correct nodes must produce no finding. `SCRIPTS_UPDATE=1`
//! regenerates the expected lines.
//!
//! | header | meaning |
//! |---|---|
//! | `bug:` | the bug |
//! | `step:` | the signature of the bug's wrong step, which must be reported before any damage |
//! | `nodes:`, `voters:` | the number of nodes (3) and of initial voters (all) |
//! | `snapshot after:` | the applied entries between snapshots (1000) |
//! | `lease drift:` | enables lease reads, with this drift bound in thousandths |
//!
//! | command | effect |
//! |---|---|
//! | `timeout 1` | advances time by the maximum election timeout, and ticks n1 |
//! | `elect 1` | `timeout 1`, then `settle` |
//! | `settle` | delivers messages until none are queued |
//! | `heartbeat 1` | advances time by a heartbeat interval, and ticks n1 |
//! | `wait 20`, `tick 1` | advances time by 20 ms; ticks n1 |
//! | `propose 1 5` | writes 5 via n1; repeating the value retries the request |
//! | `burst 1 1000 600` | writes 600 values via n1, starting at 1000 |
//! | `read 1` | reads via n1 |
//! | `members 1 1 2 / 3` | asks n1 for voters n1 and n2, and learner n3 |
//! | `transfer 1 2` | asks n1 to transfer its leadership to n2 |
//! | `deliver 1 2` | delivers the first queued message from n1 to n2 |
//! | `drop 1 2` | drops all queued messages from n1 to n2 |
//! | `keep 1 2`, `late 1 2` | copies the first queued message; delivers that copy |
//! | `isolate 1`, `join 1` | partitions n1 from all others; heals that partition |
//! | `crash 1`, `lose 1` | kills n1; kills it and discards its unsynced writes |
//! | `halt 1` | kills n1 after its next sync, before the core is notified |
//! | `restart 1` | restarts n1 |
//! | `flip 1` | flips a bit of the last command in n1's log file |
//! | `disk-stall 1`, `sync 1` | holds n1's syncs; completes the oldest one |
//! | `serve` | heals all faults, and checks liveness |

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use whitewater_raft::bugs::{Bug, Bugs};

use super::world::{World, WorldConfig};

/// The signatures that show a committed entry to be lost or contradicted.
const DAMAGE: [&str; 3] = [
    "leader-completeness: missing-entry",
    "state-machine-safety: different-entries",
    "monotonicity: truncated-commit",
];

struct Script {
    bug: Bug,
    step: Option<String>,
    config: WorldConfig,
    commands: Vec<String>,
}

impl Script {
    fn parse(text: &str) -> Script {
        let header = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            line.map(|value| value.trim().to_owned())
        };
        let number = |name| header(name).map(|value| value.parse::<u32>().expect("a number"));
        let name = header("bug:").expect("a script names its bug");
        let bug = Bug::ALL.iter().copied().find(|bug| bug.name() == name);
        let commands = text.lines().filter_map(|line| line.strip_prefix("> "));
        let nodes = number("nodes:").unwrap_or(3);
        Script {
            bug: bug.unwrap_or_else(|| panic!("no bug is named {name}")),
            step: header("step:"),
            config: WorldConfig {
                nodes: nodes as usize,
                voters: number("voters:").unwrap_or(nodes) as usize,
                snapshot_entries: number("snapshot after:").unwrap_or(1000).into(),
                lease_drift_permille: number("lease drift:"),
            },
            commands: commands.map(str::to_owned).collect(),
        }
    }
}

/// The violated checks, each with its explanation.
fn judge(world: World) -> Vec<(&'static str, String)> {
    let judged = world.traces.judge();
    let mut broken: Vec<_> =
        judged.broken.into_iter().map(|(invariant, why)| (invariant.name(), why)).collect();
    if !world.clients.is_linearizable() {
        // A fixed text keeps the scripts independent of the checker's wording.
        broken.push(("linearizable", "no order explains what the clients saw".to_owned()));
    }
    broken.extend(world.liveness_failure.map(|why| ("liveness", why)));
    broken
}

/// Checks that the wrong step is reported while there is no damage yet, and that the script then
/// leads to damage. Returns one output line for each.
fn step_and_damage(script: &Script, step: &str) -> String {
    let mut world = World::new(script.config, Bugs::only(script.bug));
    let mut report = None;
    for (nth, command) in (1..).zip(&script.commands) {
        world.run(command);
        let (violations, at) = (world.traces.violations(), format!("command {nth}, `{command}`"));

        if let Some(damage) = DAMAGE.iter().find(|it| violations.contains_key(**it)) {
            let report = report.unwrap_or_else(|| panic!("no {step} before {violations:#?}"));
            return format!("{report}\n  the damage, at {at}: {damage}");
        }
        let why = violations.get(step);
        report = report.or(why.map(|why| format!("  the step, at {at}: {why}")));
    }
    panic!("{step} does no damage: {report:?}");
}

/// Runs a script, and returns its text with the actual output.
fn play(text: &str) -> String {
    let script = Script::parse(text);
    let name = script.bug.name();
    let mut out = String::new();
    let mut correct = World::new(script.config, Bugs::NONE);
    // Keep the headers, comments and commands, and drop the expected output.
    let source = text.lines().take_while(|line| *line != "with the bug:");
    for line in source.filter(|line| !line.starts_with("  ")) {
        writeln!(out, "{line}").unwrap();
        for line in line.strip_prefix("> ").into_iter().flat_map(|command| correct.run(command)) {
            writeln!(out, "  {line}").unwrap();
        }
    }
    let mut out = out.trim_end().to_owned() + "\n";
    let mut buggy = World::new(script.config, Bugs::only(script.bug));
    let is_verbose = std::env::var("SCRIPTS_LOUD").is_ok_and(|loud| loud == name);
    for command in &script.commands {
        let lines = buggy.run(command);
        if is_verbose {
            println!("> {command}\n  {}", lines.join("\n  "));
        }
    }
    let (fine, broken) = (judge(correct), judge(buggy));
    assert!(fine.is_empty(), "{name}, without the bug: {fine:#?}\n{out}");
    writeln!(out, "\nwith the bug:").unwrap();
    if let Some(step) = &script.step {
        writeln!(out, "{}", step_and_damage(&script, step)).unwrap();
    }
    if broken.is_empty() {
        writeln!(out, "  nothing is broken").unwrap();
    }
    for (check, why) in &broken {
        writeln!(out, "  {check}: {why}").unwrap();
    }
    let is_right = broken.iter().any(|(check, _)| *check == script.bug.property());
    assert!(is_right, "{name} does not break {}: {broken:#?}\n{out}", script.bug.property());
    out
}

fn scripts() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/core/scripts");
    let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let mut scripts: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|it| it == "txt")).collect();
    scripts.sort();
    scripts
}

pub fn scripted_bugs() -> Vec<Bug> {
    let texts = scripts().into_iter().map(|path| std::fs::read_to_string(path).unwrap());
    texts.map(|text| Script::parse(&text).bug).collect()
}

#[test]
fn every_script_matches_its_expected_output() {
    let only = std::env::var("SCRIPTS_ONLY").unwrap_or_default();
    let mut wrong = Vec::new();
    for path in scripts() {
        let text = std::fs::read_to_string(&path).unwrap();
        if !path.display().to_string().contains(&only) {
            continue;
        }
        let played = std::panic::catch_unwind(|| play(&text));
        let Ok(played) = played else {
            wrong.push(path);
            continue;
        };
        if std::env::var_os("SCRIPTS_UPDATE").is_some() {
            std::fs::write(&path, played).unwrap();
        } else if played != text {
            println!("{}\n{played}", path.display());
            wrong.push(path);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
