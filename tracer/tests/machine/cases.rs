//! Traces small programs. They are subcommands of this test binary ([`programs`]), so nothing has
//! to be installed.

#[path = "isolation.rs"]
mod isolation;
#[path = "like_go.rs"]
mod like_go;
#[path = "programs.rs"]
mod programs;
#[path = "rebuilt.rs"]
mod rebuilt;
#[path = "run.rs"]
mod run;

use std::collections::BTreeSet;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use run::{Cluster, SECOND};
use whitewater_tracer::Exit;

/// The soft `RLIMIT_NOFILE` of these tests. The tracer needs more, and must raise it.
const OPEN_FILES: u64 = 200;

pub fn main() -> ExitCode {
    if let Some(code) = whitewater_tracer::run_if_asked() {
        eprintln!("the helper returned");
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
        ("procfs_is_deterministic", procfs_is_deterministic),
        ("programs_wait_for_many_descriptors", programs_wait_for_many_descriptors),
        ("a_hangup_is_no_exceptional_condition", a_hangup_is_no_exceptional_condition),
        ("programs_talk_over_tcp", programs_talk_over_tcp),
        ("datagrams_pass_between_hosts", datagrams_pass_between_hosts),
        ("msg_waitall_fills_the_buffer", msg_waitall_fills_the_buffer),
        ("a_udp_receive_times_out", a_udp_receive_times_out),
        ("a_slow_clock_is_monotonic", a_slow_clock_is_monotonic),
        ("power_loss_keeps_dsync_and_msync_data", power_loss_keeps_dsync_and_msync_data),
        ("a_failed_sync_does_not_undo_another", a_failed_sync_does_not_undo_another),
        ("io_destroy_wakes_waiters", io_destroy_wakes_waiters),
        ("a_large_transfer_arrives_intact", a_large_transfer_arrives_intact),
        ("a_port_without_a_listener_refuses", a_port_without_a_listener_refuses),
        ("a_kill_closes_connections", a_kill_closes_connections),
        ("a_kill_hits_the_chosen_crash_point", a_kill_hits_the_chosen_crash_point),
        ("power_loss_discards_unsynced_changes", power_loss_discards_unsynced_changes),
        ("a_paused_host_does_nothing", a_paused_host_does_nothing),
        ("clocks_of_a_host_can_be_set", clocks_of_a_host_can_be_set),
        ("a_busy_polling_thread_is_preempted", a_busy_polling_thread_is_preempted),
        ("an_absolute_sleep_follows_clock_steps", an_absolute_sleep_follows_clock_steps),
        ("children_are_waited_for", children_are_waited_for),
        ("sigsuspend_and_waitid_see_a_child_exit", sigsuspend_and_waitid_see_a_child_exit),
        ("only_its_own_child_ends_a_vfork", only_its_own_child_ends_a_vfork),
        ("close_does_not_exhaust_the_time_slice", close_does_not_exhaust_the_time_slice),
        ("patched_syscalls_behave_the_same", patched_syscalls_behave_the_same),
        ("a_spinning_thread_is_preempted", a_spinning_thread_is_preempted),
        ("a_locking_loop_is_preempted_repeatably", a_locking_loop_is_preempted_repeatably),
        ("a_clock_polling_thread_is_preempted", a_clock_polling_thread_is_preempted),
        ("a_spinner_does_not_starve_a_mutex_waiter", a_spinner_does_not_starve_a_mutex_waiter),
        ("exit_ends_all_threads", exit_ends_all_threads),
        ("an_external_kill_is_reported", an_external_kill_is_reported),
        ("timers_detect_half_open_connections", timers_detect_half_open_connections),
        ("a_cut_resets_connections", a_cut_resets_connections),
        ("drop_kills_all_tracees", drop_kills_all_tracees),
    ];
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("there is a limit");
    setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES, hard).expect("it may be lowered");
    let trial = |(name, test): (&str, fn())| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    let tests = tests.into_iter().chain(isolation::TESTS).chain(rebuilt::TESTS);
    let second_tier = tests.map(|it| trial(it).with_ignored_flag(true));
    libtest_mimic::run(&Arguments::from_args(), second_tier.collect()).exit_code()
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
    assert!(others.iter().any(|other| *other != first.1), "no seed gives another schedule");
}

fn patched_syscalls_behave_the_same() {
    // The seeds select different scheduling strategies.
    for seed in 0..8 {
        let mut cluster = Cluster::new(seed, &[&["like-go"]]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.exits(), [(0, Exit::Code(7))]);
        assert_eq!(cluster.exited_at(0) / SECOND, 2);
    }
}

fn procfs_is_deterministic() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["proc"]]);
        cluster.run(SECOND);
        assert_eq!(cluster.exits(), [(0, Exit::Code(0))]);
        cluster
    };
    // The first cluster stays alive, so the kernel gives the second one other mount IDs.
    let (first, second) = (run(), run());
    assert!(first.printed(0).contains(" /mnt "), "{}", first.printed(0));
    assert_eq!(first.printed(0), second.printed(0));
}

fn programs_wait_for_many_descriptors() {
    let mut cluster = Cluster::new(1, &[&["wait", "300"]]);
    cluster.run(SECOND);
    let limit = getrlimit(Resource::RLIMIT_NOFILE).unwrap().1.min(1 << 17);
    assert_eq!(cluster.printed(0), format!("{limit} files may be open\nready\n"));
}

fn a_hangup_is_no_exceptional_condition() {
    let mut cluster = Cluster::new(1, &[&["hung-up"]]);
    cluster.run(SECOND);
    let expected = "Ok(0) after 50 ms, left 0 seconds\nOk(1), left 0.050 seconds\n";
    assert_eq!(cluster.printed(0), expected);
}

fn msg_waitall_fills_the_buffer() {
    let mut cluster = Cluster::new(1, &[&["recv-all", "7000"], &["send-slowly", "n1:7000"]]);
    cluster.run(SECOND);
    let expected = "10 bytes after 91 ms: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]\n";
    assert_eq!(cluster.printed(0), expected);
}

fn a_udp_receive_times_out() {
    let mut cluster = Cluster::new(1, &[&["recv-timeout"]]);
    cluster.run(SECOND);
    // The kernel rounds the timeout up to a jiffy, which is at most 10 ms.
    let printed = cluster.printed(0);
    assert!(printed.starts_with("Err(WouldBlock) after 5"), "{printed}");
}

fn programs_talk_over_tcp() {
    let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["echo-client", "n1:7000", "2"]]);
    cluster.run(5 * SECOND);
    // The round trip takes 1 ms.
    let expected = "connected to 10.77.0.1:7000 from 10.77.0.2\necho 5 bytes after 1 ms\necho 5 bytes after 1 ms\nend\n";
    assert_eq!(cluster.printed(1), expected);
    assert_eq!(cluster.printed(0), "from 10.77.0.2\n");
}

fn datagrams_pass_between_hosts() {
    let run = || {
        let mut cluster =
            Cluster::new(1, &[&["udp-server", "7000", "2"], &["udp-client", "n1:7000", "2"]]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.printed(1), "250 bytes after 1 ms\n500 bytes after 1 ms\n");
        cluster
    };
    let (first, second) = (run(), run());
    let heard = first.printed(0);
    assert!(heard.starts_with("500 bytes from 10.77.0.2:"), "{heard}");
    assert_eq!((heard, first.digest()), (second.printed(0), second.digest()));
}

fn a_large_transfer_arrives_intact() {
    let mut cluster = Cluster::new(1, &[&["sink", "7000"], &["send-bulk", "n1:7000", "30000000"]]);
    cluster.run(20 * SECOND);
    assert_eq!(cluster.printed(0), "30000000 bytes, none wrong\n");
}

fn a_port_without_a_listener_refuses() {
    let mut cluster = Cluster::new(1, &[&["clock"], &["echo-client", "n1:7000", "1"]]);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.printed(1), "refused\n");
}

fn a_kill_closes_connections() {
    let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["echo-client", "n1:7000", "1000"]]);
    cluster.run(SECOND);
    cluster.kill(0);
    cluster.run(5 * SECOND);
    let printed = cluster.printed(1);
    assert!(printed.ends_with("ms\nend\n") || printed.ends_with("ms\nbroken\n"), "{printed}");
    assert_eq!(cluster.exits(), [(1, Exit::Code(0))]);
}

fn a_kill_hits_the_chosen_crash_point() {
    // The program writes `a`, syncs it, renames it to `b`, and repeats.
    for (changes, files) in [(0, "a"), (1, "a 1"), (2, "a 1"), (3, "a b 1"), (4, "a 2 b 1")] {
        let mut cluster = Cluster::new(1, &[&["write"]]);
        cluster.kill_after(0, changes);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.exits(), [(0, Exit::Signal(9))]);
        assert_eq!(cluster.files(0), files, "after {changes} changes");
    }
}

fn power_loss_discards_unsynced_changes() {
    // The program creates `a`, writes to it, syncs it, renames it to `b`, and repeats. Unsynced
    // directory entries may be lost too.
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

fn power_loss_keeps_dsync_and_msync_data() {
    for (seed, program) in (0..24).zip(["dsync", "sync-by-aio", "sync-mapping"].iter().cycle()) {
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
    // Twice as fast, and a minute ahead: the sleep of 1.5 s takes 0.75 s of virtual time.
    assert_eq!(cluster.printed(0), "1700000060.000 0.000\n1700000061.500 1.500\n");
    assert_eq!(cluster.exited_at(0) / 10_000_000, 75);

    // A relative timeout also follows a bounded clock whose rate changes during the wait.
    let mut cluster = Cluster::new(1, &[&["clock"]]);
    cluster.run(SECOND / 2);
    cluster.drift_within(0, -500_000_000, 10 * SECOND);
    cluster.run(5 * SECOND);
    assert!(cluster.printed(0).ends_with(" 1.500\n"), "{}", cluster.printed(0));
}

fn a_slow_clock_is_monotonic() {
    for rate_ppb in [-10_000_000, -500_000_000, -999_000_000] {
        let mut cluster = Cluster::new(1, &[&["read-clocks"]]);
        cluster.set_clock(0, rate_ppb, 0);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.printed(0), "0 times\n", "{rate_ppb}");
    }
}

fn a_busy_polling_thread_is_preempted() {
    let mut cluster = Cluster::new(1, &[&["busy-poll"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "got it\n");
}

fn an_absolute_sleep_follows_clock_steps() {
    let mut cluster = Cluster::new(1, &[&["sleep-until"]]);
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

fn sigsuspend_and_waitid_see_a_child_exit() {
    let mut cluster = Cluster::new(1, &[&["shell"], &["waitid"]]);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.printed(0), "the child has ended\n");
    assert_eq!(cluster.printed(1), "0 after 1 s, true\n0 after 2 s, false\n");
}

fn close_does_not_exhaust_the_time_slice() {
    let mut cluster = Cluster::new(1, &[&["close"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "0 failed, 0 ms\n");
}

fn a_spinning_thread_is_preempted() {
    let mut cluster = Cluster::new(1, &[&["spin"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.printed(0), "seen\n");
}

fn a_locking_loop_is_preempted_repeatably() {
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
        // Keep the run short: under starvation, each virtual millisecond costs a watchdog
        // interrupt.
        cluster.run(SECOND / 50);
        assert_eq!(cluster.printed(0), "seen\n");
        cluster.digest()
    };
    assert_eq!(run(), run());
}

fn a_clock_polling_thread_is_preempted() {
    let run = || {
        let mut cluster = Cluster::new(1, &[&["poll-clock"]]);
        cluster.run(SECOND);
        assert_eq!(cluster.printed(0), "seen\n");
        (cluster.digest(), cluster.exited_at(0))
    };
    let first = run();
    assert!((5_000_000..20_000_000).contains(&first.1), "{}", first.1);
    assert_eq!(first, run());
}

fn exit_ends_all_threads() {
    let mut cluster = Cluster::new(1, &[&["exit", "3"], &["tick"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.exits(), [(0, Exit::Code(3))]);
    assert!(cluster.printed(1).lines().count() > 8, "the other host keeps running");
}

fn an_external_kill_is_reported() {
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

fn a_cut_resets_connections() {
    let mut cluster = Cluster::new(1, &[&["echo", "7000"], &["echo-client", "n1:7000", "1000"]]);
    cluster.run(SECOND);
    assert_eq!(cluster.cut(0, 1), 1);
    cluster.run(5 * SECOND);
    let printed = cluster.printed(1);
    assert!(printed.ends_with("ms\nend\n") || printed.ends_with("ms\nbroken\n"), "{printed}");
}

fn drop_kills_all_tracees() {
    let mut cluster = Cluster::new(1, &[&["parent"], &["echo", "7000"]]);
    cluster.run(SECOND / 2);
    let mark = cluster.mark();
    assert!(run::processes_with(&mark) >= 2);
    drop(cluster);
    assert_eq!(run::processes_with(&mark), 0);
}
