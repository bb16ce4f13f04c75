//! Tests of what the exit of a test command means.

use cluster::system::test_commands::TestCommands;
use nix::libc::{SIGABRT, SIGKILL, SIGSEGV};

use super::*;
use crate::coordinator::tests::simulator;

fn command(kind: Kind) -> TestCommand {
    let name = kind.phase().to_owned();
    TestCommand { name, kind, argv: Vec::new(), violations: Vec::new(), role: None }
}

/// A scheduler after these exits of a command that lists no violation.
fn after(kind: Kind, exits: &[(ExitStatus, &str, Option<Lost>)]) -> Scheduler {
    let mut all = TestCommands::default();
    all.templates = vec![vec![command(Kind::Parallel), command(Kind::Finally)]];
    let plan = Plan { commands: Some(Selection::draw(&all, 0)), ..simulator::plan(0, 1, None) };
    let mut scheduler = Scheduler::new(&plan).unwrap();

    for &(status, output, lost) in exits {
        let (invocation, deadline, kill, replies) = Default::default();
        let running = Running { command: command(kind), invocation, deadline, kill, replies };
        let tail = output.lines().map(str::to_owned).collect();
        let exited = Exited { status, tail, history_bytes: 0, lost };
        scheduler.exited(0, 0, running, exited, &mut Vec::new());
    }
    scheduler
}

fn is_undecided(scheduler: &Scheduler) -> bool {
    scheduler.results.failures.iter().any(|it| it.verdict == CheckVerdict::Unknown)
}

fn signal(signal: i32) -> ExitStatus {
    ExitStatus::Signal { signal, core: false }
}

#[test]
fn an_unlisted_failure_is_tolerated_unless_it_is_a_crash() {
    let code = |code| ExitStatus::Code { code };
    let traceback = |error| format!("Traceback (most recent call last):\n  File \"t\"\n{error}");
    for (status, output, is_crash) in [
        (code(255), "connection refused", false),
        (code(1), &traceback("ConnectionRefusedError: [Errno 111]"), false),
        (code(1), "panic: said the server", false),
        (signal(SIGPIPE), "", false),
        (signal(SIGSEGV), "", true),
        (code(SHELL_SIGNAL_BASE + SIGABRT), "", true),
        (code(101), "thread 'main' panicked at src/main.rs:1:1:\nlost a write", true),
        (code(2), "panic: lost a write\n\ngoroutine 1 [running]:\nmain.main()", true),
        (code(1), &traceback("AssertionError: lost a write"), true),
    ] {
        let scheduler = after(Kind::Parallel, &[(code(1), "", None), (status, output, None)]);
        assert_eq!(is_undecided(&scheduler), is_crash, "{status}: {output}");
    }
}

#[test]
fn only_a_command_under_faults_may_die_with_its_node() {
    let died = |kind, lost| after(kind, &[(signal(SIGKILL), "", lost)]);

    assert!(!is_undecided(&died(Kind::Parallel, Some(Lost::WhileRunning))));
    assert!(is_undecided(&died(Kind::Parallel, None)));
    assert!(is_undecided(&died(Kind::Finally, Some(Lost::WhileRunning))));
}

#[test]
fn a_final_command_that_is_left_out_is_recorded() {
    let mut scheduler = after(Kind::Parallel, &[(signal(SIGKILL), "", Some(Lost::WhileRunning))]);
    scheduler.finish(0);
    assert_eq!(scheduler.results.left_out.as_deref(), Some("after"));
}
