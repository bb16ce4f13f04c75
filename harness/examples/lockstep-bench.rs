//! Measures the speed of lockstep, and breaks down its time.
//!
//! Usage: `cargo build --release && cargo run --release --example lockstep-bench [SYSTEM]`. SYSTEM
//! must support lockstep; the default is `raft`, whose node the first command builds. With five
//! nodes, it measures:
//!
//! - an idle cluster over 60 virtual seconds: the speed-up over real time;
//! - 50 operations per second without faults: wall time and deliveries per second;
//! - a closed loop of 20 clients: deliveries per second;
//! - ten default runs: the fixed overhead of a run.
//!
//! Wall time is split into `nodes` (waiting for their output), `pipes` (pipe I/O) and `harness`
//! (the rest). `harness us` and `nodes us` are the CPU microseconds per delivery of the event loop,
//! and of all nodes and their guardian. CPU times are independent of the machine's load.

use std::process::ExitCode;
use std::time::Duration;

use engine::coordinator::Snapshot;
use engine::driver::Watcher;
use results::scenario::Mode;
use results::{PartialSettings, Settings, Span};
use search::run::{Finished, Prepared, RunResult};
use tokio::sync::mpsc;

struct Quiet;

impl Watcher for Quiet {
    fn show(&mut self, _: Duration, _: &Snapshot) {}
}

fn main() -> ExitCode {
    if let Some(code) = cluster::host::guardian::run_if_asked() {
        return code;
    }

    let system = std::env::args().nth(1).unwrap_or_else(|| "raft".to_owned());
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.expect("a runtime can be had");
    let out = tempfile::tempdir().expect("a temporary directory can be had");
    let base = || PartialSettings {
        system: Some(system.clone()),
        mode: Some(Mode::Lockstep),
        faults: Some(vec![]),
        time_limit: Some(Span(Duration::from_secs(60))),
        ..PartialSettings::default()
    };

    println!(
        "{:<34} {:>7} {:>7} {:>10} {:>9} {:>6} {:>6} {:>8} {:>10} {:>9} {:>8}",
        "",
        "wall s",
        "x real",
        "deliver/s",
        "steps/s",
        "nodes",
        "pipes",
        "harness",
        "harness us",
        "nodes us",
        "judge s"
    );

    let cases: [(&str, PartialSettings); 3] = [
        (
            "idle, 60 s",
            PartialSettings { clients: Some(1), rate: Some(0.2), min_ok: Some(0), ..base() },
        ),
        ("50 operations a second, 60 s", PartialSettings { rate: Some(50.0), ..base() }),
        (
            "20 clients in a closed loop, 20 s",
            PartialSettings {
                clients: Some(20),
                rate: Some(f64::INFINITY),
                time_limit: Some(Span(Duration::from_secs(20))),
                ..base()
            },
        ),
    ];
    for (name, scenario) in cases {
        let scenario = scenario.resolve().expect("the scenario makes sense");
        let virtual_s = scenario.time_limit.0.as_secs_f64();
        let Some(run) = measure(&runtime, scenario, out.path(), 1) else {
            return ExitCode::FAILURE;
        };
        print_row(name, virtual_s, &run);
    }

    let scenario = PartialSettings { faults: None, time_limit: None, ..base() };
    let scenario = scenario.resolve().expect("the scenario makes sense");
    let began = std::time::Instant::now();
    let (mut stepping, mut processes) = (Duration::ZERO, Duration::ZERO);
    const RUNS: u64 = 10;
    for seed in 0..RUNS {
        let Some(run) = measure(&runtime, scenario.clone(), out.path(), seed) else {
            return ExitCode::FAILURE;
        };
        let stats = run.finished.stats.unwrap_or_default();
        stepping += stats.real;
        processes += stats.processes;
    }
    let whole = began.elapsed();

    println!(
        "{RUNS} runs as they are by default, with all faults: {:.3} s each, of which {:.3} s outside of the run (guardian, \
         files, judging) and {:.3} s for starting and ending processes",
        whole.as_secs_f64() / RUNS as f64,
        (whole - stepping).as_secs_f64() / RUNS as f64,
        processes.as_secs_f64() / RUNS as f64,
    );
    ExitCode::SUCCESS
}

struct Run {
    finished: Finished,
    nodes: Duration,
    whole: Duration,
}

fn measure(
    runtime: &tokio::runtime::Runtime,
    scenario: Settings,
    out: &std::path::Path,
    seed: u64,
) -> Option<Run> {
    let prepared = match Prepared::new(scenario) {
        Ok(prepared) => prepared,
        Err(error) => {
            eprintln!("lockstep-bench: {error}");
            return None;
        }
    };
    let before = children_time();
    let began = std::time::Instant::now();
    let (_interrupt, interrupts) = mpsc::channel(1);
    let finished = runtime.block_on(prepared.run(seed, out, interrupts, &mut Quiet));
    let whole = began.elapsed();
    let nodes = children_time().saturating_sub(before);
    let finished = match finished {
        Ok(finished) => finished,
        Err(error) => {
            eprintln!("lockstep-bench: {error}");
            return None;
        }
    };
    match &finished.result {
        RunResult::Judged(verdict) if verdict.exit_code() == 0 => {}
        RunResult::Judged(verdict) => {
            eprintln!("lockstep-bench: the run is not valid: {:?}", verdict.checks);
        }
        RunResult::NeverServed(why) | RunResult::Unsupported(why) => {
            eprintln!("lockstep-bench: {why}");
            return None;
        }
    }
    Some(Run { finished, nodes, whole })
}

fn print_row(name: &str, virtual_s: f64, run: &Run) {
    let stats = run.finished.stats.unwrap_or_default();
    let real = stats.real.as_secs_f64();
    let share = |time: Duration| time.as_secs_f64() / real * 100.0;
    let micros = |time: Duration| time.as_secs_f64() * 1e6 / stats.deliveries.max(1) as f64;
    println!(
        "{name:<34} {real:>7.2} {:>7.0} {:>10.0} {:>9.0} {:>5.0}% {:>5.0}% {:>7.0}% {:>10.1} {:>9.1} \
         {:>8.2}",
        virtual_s / real,
        stats.deliveries as f64 / real,
        stats.steps as f64 / real,
        share(stats.waiting),
        share(stats.pipes),
        share(stats.real.saturating_sub(stats.waiting + stats.pipes)),
        micros(stats.cpu),
        micros(run.nodes),
        (run.whole.saturating_sub(run.finished.driven_in)).as_secs_f64(),
    );
}

/// The CPU time of all reaped descendants.
fn children_time() -> Duration {
    let usage = nix::sys::resource::getrusage(nix::sys::resource::UsageWho::RUSAGE_CHILDREN);
    let Ok(usage) = usage else { return Duration::ZERO };
    let time = |time: nix::sys::time::TimeVal| {
        Duration::new(time.tv_sec() as u64, time.tv_usec() as u32 * 1_000)
    };
    time(usage.user_time()) + time(usage.system_time())
}
