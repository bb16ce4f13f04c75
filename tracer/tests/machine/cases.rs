//! Runs small programs in a machine. They are parts of this very program ([`programs`]), so nothing has to be installed.

#[path = "isolation.rs"]
mod isolation;
#[path = "like_go.rs"]
mod like_go;
#[path = "programs.rs"]
mod programs;
#[path = "run.rs"]
mod run;

use std::collections::BTreeSet;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use run::{Cluster, SECOND};
use whitewater_tracer::Exit;

/// The limit of open files that these tests are started with: less than they need.
const OPEN_FILES: u64 = 200;

pub fn main() -> ExitCode {
    if let Some(code) = whitewater_tracer::run_if_asked() {
        return code;
    }
    if let Some(code) = programs::run_if_asked() {
        return code;
    }
    let own = std::env::current_exe().expect("this program has a path");
    let allowed =
        std::process::Command::new(own).args([programs::SUBCOMMAND, "namespaces"]).status();
    if !allowed.is_ok_and(|status| status.success()) {
        eprintln!("SKIPPED machine: this computer allows no namespaces");
        return ExitCode::SUCCESS;
    }
    let tests: [(&str, fn()); 36] = [
        ("clocks_show_virtual_time", clocks_show_virtual_time),
        ("the_same_seed_gives_the_same_run", the_same_seed_gives_the_same_run),
        ("programs_read_the_same_in_proc", programs_read_the_same_in_proc),
        ("programs_wait_for_many_descriptors", programs_wait_for_many_descriptors),
        (
            "a_pipe_without_a_writer_holds_nothing_urgent",
            a_pipe_without_a_writer_holds_nothing_urgent,
        ),
        ("programs_talk_over_tcp", programs_talk_over_tcp),
        ("datagrams_pass_between_hosts", datagrams_pass_between_hosts),
        ("a_call_receives_all_that_it_wants", a_call_receives_all_that_it_wants),
        (
            "a_socket_waits_for_datagrams_as_long_as_it_should",
            a_socket_waits_for_datagrams_as_long_as_it_should,
        ),
        ("a_slow_clock_does_not_fall", a_slow_clock_does_not_fall),
        (
            "a_loss_of_power_leaves_what_the_kernel_synced_by_itself",
            a_loss_of_power_leaves_what_the_kernel_synced_by_itself,
        ),
        ("a_failed_sync_does_not_undo_another", a_failed_sync_does_not_undo_another),
        ("io_destroy_wakes_waiters", io_destroy_wakes_waiters),
        ("much_data_passes_whole", much_data_passes_whole),
        ("a_port_without_a_listener_refuses", a_port_without_a_listener_refuses),
        ("a_killed_program_ends_its_connections", a_killed_program_ends_its_connections),
        (
            "a_program_is_killed_between_two_changes_to_files",
            a_program_is_killed_between_two_changes_to_files,
        ),
        ("a_loss_of_power_takes_what_was_not_synced", a_loss_of_power_takes_what_was_not_synced),
        ("a_paused_host_does_nothing", a_paused_host_does_nothing),
        ("clocks_of_a_host_can_be_set", clocks_of_a_host_can_be_set),
        (
            "a_thread_that_asks_in_a_loop_lets_others_go_first",
            a_thread_that_asks_in_a_loop_lets_others_go_first,
        ),
        ("a_wait_until_a_moment_follows_the_clock", a_wait_until_a_moment_follows_the_clock),
        ("children_are_waited_for", children_are_waited_for),
        ("signals_that_only_a_wait_lets_in_end_it", signals_that_only_a_wait_lets_in_end_it),
        ("only_its_own_child_ends_a_vfork", only_its_own_child_ends_a_vfork),
        ("closing_takes_no_turn", closing_takes_no_turn),
        ("calls_without_a_stop_do_the_same", calls_without_a_stop_do_the_same),
        ("a_thread_that_spins_lets_others_go_first", a_thread_that_spins_lets_others_go_first),
        (
            "a_loop_is_left_at_the_same_place_in_each_run",
            a_loop_is_left_at_the_same_place_in_each_run,
        ),
        (
            "a_thread_that_looks_at_the_clock_in_a_loop_lets_others_go_first",
            a_thread_that_looks_at_the_clock_in_a_loop_lets_others_go_first,
        ),
        ("a_spinner_does_not_starve_a_mutex_waiter", a_spinner_does_not_starve_a_mutex_waiter),
        ("a_program_ends_with_all_its_threads", a_program_ends_with_all_its_threads),
        ("a_program_that_others_kill_has_ended", a_program_that_others_kill_has_ended),
        ("timers_detect_half_open_connections", timers_detect_half_open_connections),
        ("a_cut_ends_connections", a_cut_ends_connections),
        ("nothing_is_left_behind", nothing_is_left_behind),
    ];
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("there is a limit");
    setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES, hard).expect("it may be lowered");
    let trial = |(name, test): (&str, fn())| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    let tests = tests.into_iter().chain(isolation::TESTS);
    libtest_mimic::run(&Arguments::from_args(), tests.map(trial).collect()).exit_code()
}

/// dash forks background jobs, and uses vfork for other commands.
fn only_its_own_child_ends_a_vfork() {
    for seed in 0..8 {
        let mut cluster = Cluster::new(seed, &[&["sh", "/bin/sleep 2 & /bin/sleep 1; echo done"]]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.printed(0), "done\n", "seed {seed}");
    }
}

fn clocks_show_virtual_time() {
    let mut cluster = Cluster::new(1, &[&["clock"]]);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.printed(0), "1700000000.000 0.000\n1700000001.500 1.500\n");
    assert_eq!(cluster.exits(), [(0, Exit::Code(0))]);
}

fn the_same_seed_gives_the_same_run() {
    let run = |seed| {
        let mut cluster = Cluster::new(seed, &[&["threads"], &["threads"]]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.exits().len(), 2);
        (cluster.digest(), cluster.printed(0))
    };
    let first = run(7);
    assert!(first.1.lines().count() > 20, "{}", first.1);
    assert_eq!(first, run(7));
    let others: Vec<String> = (8..12).map(|seed| run(seed).1).collect();
    assert!(others.iter().any(|other| *other != first.1), "no seed lets threads take other turns");
}

fn calls_without_a_stop_do_the_same() {
    // Threads give up their turns by various rules.
    for seed in 0..8 {
        let mut cluster = Cluster::new(seed, &[&["like-go"]]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.exits(), [(0, Exit::Code(7))]);
        assert_eq!(cluster.exited_at(0) / SECOND, 2);
    }
}

fn programs_read_the_same_in_proc() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["proc"]]);
        cluster.run(SECOND);
        assert_eq!(cluster.exits(), [(0, Exit::Code(0))]);
        cluster
    };
    // The first one stays, and with it the numbers that the kernel has given to its mounts.
    let (first, second) = (run(), run());
    assert!(first.printed(0).contains(" /mnt "), "{}", first.printed(0));
    assert_eq!(first.printed(0), second.printed(0));
}

fn programs_wait_for_many_descriptors() {
    let mut cluster = Cluster::new(1, &[&["wait", "300"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), format!("{OPEN_FILES} files may be open\nready\n"));
}

fn a_pipe_without_a_writer_holds_nothing_urgent() {
    let mut cluster = Cluster::new(1, &[&["hung-up"]]);
    cluster.run(SECOND);
    let expected = "Ok(0) after 50 ms, left 0 seconds\nOk(1), left 0.050 seconds\n";
    assert_eq!(cluster.printed(0), expected);
}

fn a_call_receives_all_that_it_wants() {
    let mut cluster = Cluster::new(1, &[&["gather", "7000"], &["drip", "n1:7000"]]);
    cluster.run(SECOND);
    let expected = "10 bytes after 91 ms: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]\n";
    assert_eq!(cluster.printed(0), expected);
}

fn a_socket_waits_for_datagrams_as_long_as_it_should() {
    let mut cluster = Cluster::new(1, &[&["deaf"]]);
    cluster.run(SECOND);
    // The kernel keeps the time in ticks of up to 10 ms.
    let printed = cluster.printed(0);
    assert!(printed.starts_with("Err(WouldBlock) after 5"), "{printed}");
}

fn programs_talk_over_tcp() {
    let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["ask", "n1:7000", "2"]]);
    cluster.run(5 * SECOND);
    // The way there and back takes a millisecond.
    let expected = "connected to 10.77.0.1:7000 from 10.77.0.2\necho 5 bytes after 1 ms\necho 5 bytes after 1 ms\nend\n";
    assert_eq!(cluster.printed(1), expected);
    assert_eq!(cluster.printed(0), "from 10.77.0.2\n");
}

fn datagrams_pass_between_hosts() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["hear", "7000", "2"], &["say", "n1:7000", "2"]]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.printed(1), "250 bytes after 1 ms\n500 bytes after 1 ms\n");
        cluster
    };
    let (first, second) = (run(), run());
    let heard = first.printed(0);
    assert!(heard.starts_with("500 bytes from 10.77.0.2:"), "{heard}");
    assert_eq!((heard, first.digest()), (second.printed(0), second.digest()));
}

fn much_data_passes_whole() {
    let mut cluster = Cluster::new(1, &[&["sink", "7000"], &["pour", "n1:7000", "30000000"]]);
    cluster.run(20 * SECOND);
    assert_eq!(cluster.printed(0), "30000000 bytes, none wrong\n");
}

fn a_port_without_a_listener_refuses() {
    let mut cluster = Cluster::new(1, &[&["clock"], &["ask", "n1:7000", "1"]]);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.printed(1), "refused\n");
}

fn a_killed_program_ends_its_connections() {
    let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["ask", "n1:7000", "1000"]]);
    cluster.run(SECOND);
    cluster.kill(0);
    cluster.run(5 * SECOND);
    let printed = cluster.printed(1);
    assert!(printed.ends_with("ms\nend\n") || printed.ends_with("ms\nbroken\n"), "{printed}");
    assert_eq!(cluster.exits(), [(1, Exit::Code(0))]);
}

fn a_program_is_killed_between_two_changes_to_files() {
    // It writes `a`, syncs it, renames it to `b`, and so on.
    for (changes, files) in [(0, "a"), (1, "a 1"), (2, "a 1"), (3, "a b 1"), (4, "a 2 b 1")] {
        let mut cluster = Cluster::new(1, &[&["write"]]);
        cluster.kill_after(0, changes);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.exits(), [(0, Exit::Signal(9))]);
        assert_eq!(cluster.files(0), files, "after {changes} changes");
    }
}

fn a_loss_of_power_takes_what_was_not_synced() {
    // It makes `a`, writes to it, syncs it, renames it to `b`, and makes the next one. New names may be lost, too.
    let cases: [(u64, &[&str]); 5] = [
        (1, &["", "a"]),
        (2, &["", "a", "a \0", "a 1"]),
        (3, &["a 1"]),
        (4, &["a 1", "b 1"]),
        (5, &["a 1", "a b 1", "b 1"]),
    ];
    for (changes, expected) in cases {
        let files = (0..48).map(|seed| {
            let mut cluster = Cluster::with_disks(seed, &[&["write"]], true);
            cluster.kill_after(0, changes);
            cluster.run(SECOND);
            if cluster.files(0).is_empty() {
                assert_eq!(cluster.lost_operations(0), ["create /mnt/a"]);
            }
            cluster.files(0)
        });
        let files: BTreeSet<String> = files.collect();
        assert!(files.iter().eq(expected), "after {changes} changes: {files:?}");
    }
}

fn a_loss_of_power_leaves_what_the_kernel_synced_by_itself() {
    for (seed, program) in
        (0..24).zip(["sync-itself", "sync-by-aio", "sync-mapping"].iter().cycle())
    {
        let mut cluster = Cluster::with_disks(seed, &[&[program]], true);
        cluster.run(SECOND);
        assert_eq!(cluster.printed(0).trim(), "synced", "{program}");
        cluster.kill(0);
        assert_eq!(cluster.files(0), "a 1", "seed {seed}");
    }
}

fn a_failed_sync_does_not_undo_another() {
    let cases = [("threads", "a 1"), ("aio", "a 1"), ("reopen", "a 1"), ("retry", "a \0")];
    for (seed, (how, files)) in (0..12).zip(cases.into_iter().cycle()) {
        let mut cluster = Cluster::with_disks(seed, &[&["fail-sync", how]], true);
        cluster.fail_second_sync(0);
        cluster.run(SECOND);
        assert_eq!(cluster.printed(0), "synced\n", "{how}");
        cluster.kill(0);
        assert_eq!(cluster.files(0), files, "{how}, seed {seed}");
    }
}

fn io_destroy_wakes_waiters() {
    let mut cluster = Cluster::new(1, &[&["destroy-aio"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "Err(EINVAL)\n");
}

fn a_paused_host_does_nothing() {
    let mut cluster = Cluster::new(1, &[&["tick"]]);
    cluster.run(SECOND);
    let before = cluster.printed(0).lines().count();
    assert!((9..=11).contains(&before), "{before}");
    cluster.pause(0, true);
    cluster.run(3 * SECOND);
    assert_eq!(cluster.printed(0).lines().count(), before);
    cluster.pause(0, false);
    cluster.run(4 * SECOND);
    assert!(cluster.printed(0).lines().count() > before);
}

fn clocks_of_a_host_can_be_set() {
    let mut cluster = Cluster::new(1, &[&["clock"]]);
    cluster.set_clock(0, 1_000_000_000, 60 * SECOND as i64);
    cluster.run(5 * SECOND);
    // Twice as fast, and a minute ahead: the program sleeps for 1.5 s of its own.
    assert_eq!(cluster.printed(0), "1700000060.000 0.000\n1700000061.500 1.500\n");
    assert_eq!(cluster.exited_at(0) / 10_000_000, 75);

    // A relative timeout also follows a bounded clock whose rate changes during the wait.
    let mut cluster = Cluster::new(1, &[&["clock"]]);
    cluster.run(SECOND / 2);
    cluster.drift_within(0, -500_000_000, 10 * SECOND);
    cluster.run(5 * SECOND);
    assert!(cluster.printed(0).ends_with(" 1.500\n"), "{}", cluster.printed(0));
}

fn a_slow_clock_does_not_fall() {
    for rate_ppb in [-10_000_000, -500_000_000, -999_000_000] {
        let mut cluster = Cluster::new(1, &[&["look"]]);
        cluster.set_clock(0, rate_ppb, 0);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.printed(0), "0 times\n", "{rate_ppb}");
    }
}

fn a_thread_that_asks_in_a_loop_lets_others_go_first() {
    let mut cluster = Cluster::new(1, &[&["impatient"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "got it\n");
}

fn a_wait_until_a_moment_follows_the_clock() {
    let mut cluster = Cluster::new(1, &[&["until"]]);
    cluster.run(SECOND);
    cluster.set_clock(0, 0, -60 * SECOND as i64);
    cluster.run(120 * SECOND);
    assert_eq!(cluster.printed(0), "", "it has 40 s to go");
    cluster.set_clock(0, 0, 0);
    cluster.run(121 * SECOND);
    assert_eq!(cluster.printed(0), "woken\n");
}

fn children_are_waited_for() {
    let mut cluster = Cluster::new(1, &[&["parent"]]);
    cluster.run(5 * SECOND);
    assert_eq!(
        cluster.printed(0),
        "1700000000.000 0.000\n1700000001.500 1.500\nchild ended with 0 after 1500 ms\n"
    );
}

fn signals_that_only_a_wait_lets_in_end_it() {
    let mut cluster = Cluster::new(1, &[&["shell"], &["waitid"]]);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.printed(0), "the child has ended\n");
    assert_eq!(cluster.printed(1), "0 after 1 s, true\n0 after 2 s, false\n");
}

fn closing_takes_no_turn() {
    let mut cluster = Cluster::new(1, &[&["close"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "0 failed, 0 ms\n");
}

fn a_thread_that_spins_lets_others_go_first() {
    let mut cluster = Cluster::new(1, &[&["spin"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "seen\n");
}

fn a_loop_is_left_at_the_same_place_in_each_run() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["lock"]]);
        cluster.run(SECOND);
        assert_eq!(cluster.printed(0), "seen\n");
        cluster.digest()
    };
    let first = run();
    assert!((0..7).all(|_| run() == first));
}

fn a_spinner_does_not_starve_a_mutex_waiter() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["relock"]]);
        // Under starvation, each virtual millisecond costs a watchdog interrupt.
        cluster.run(SECOND / 50);
        assert_eq!(cluster.printed(0), "seen\n");
        cluster.digest()
    };
    assert_eq!(run(), run());
}

fn a_thread_that_looks_at_the_clock_in_a_loop_lets_others_go_first() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["watch"]]);
        cluster.run(SECOND);
        assert_eq!(cluster.printed(0), "seen\n");
        (cluster.digest(), cluster.exited_at(0))
    };
    let first = run();
    assert!((5_000_000..20_000_000).contains(&first.1), "{}", first.1);
    assert_eq!(first, run());
}

fn a_program_ends_with_all_its_threads() {
    let mut cluster = Cluster::new(1, &[&["exit", "3"], &["tick"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.exits(), [(0, Exit::Code(3))]);
    assert!(cluster.printed(1).lines().count() > 8, "the other host goes on");
}

fn a_program_that_others_kill_has_ended() {
    let mut cluster = Cluster::new(1, &[&["tick"], &["tick"]]);
    cluster.run(SECOND / 2);
    run::kill_one_with(&cluster.mark(), "tick");
    cluster.run(SECOND);
    assert_eq!(cluster.exits().len(), 1);
}

fn timers_detect_half_open_connections() {
    for (option, heal, expected) in [
        ("none", 32, ""),
        ("keepalive", 32, "ConnectionReset 35"),
        ("keepalive", 60, "TimedOut 44"),
        ("user-timeout", 32, "ConnectionReset 32"),
        ("user-timeout", 34, "ConnectionReset 34"),
        ("user-timeout", 60, "TimedOut 35"),
    ] {
        let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["idle", "n1:7000", option]]);
        cluster.run(31 * SECOND);
        cluster.run_half_open(0, 1, heal * SECOND);
        cluster.run(100 * SECOND);
        assert_eq!(cluster.printed(1).trim(), expected, "{option}, healed at {heal} s");
    }
}

fn a_cut_ends_connections() {
    let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["ask", "n1:7000", "1000"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.cut(0, 1), 1);
    cluster.run(5 * SECOND);
    let printed = cluster.printed(1);
    assert!(printed.ends_with("ms\nend\n") || printed.ends_with("ms\nbroken\n"), "{printed}");
}

fn nothing_is_left_behind() {
    let mut cluster = Cluster::new(1, &[&["parent"], &["echo", "7000"]]);
    cluster.run(SECOND / 2);
    let mark = cluster.mark();
    assert!(run::processes_with(&mark) >= 2);
    drop(cluster);
    assert_eq!(run::processes_with(&mark), 0);
}
