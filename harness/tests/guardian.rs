//! The guardian with real processes: every signal is confirmed by an event, and no process leaks.

#[path = "support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use cluster::host::guardian::{
    ExitStatus, Exited, Guardian, GuardianCommand, GuardianError, GuardianEvent, Mode, NodeSignal,
    Options, Process, StartNode, descendants_of, process_table,
};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::launch::{LAUNCH_FORMAT, NodeConfig, Timing};
use tokio::sync::mpsc::Receiver;

use support::{MARK, WAIT_TIMEOUT, example, marked, wait_until, whitewater};

const MODES: [Mode; 2] = [Mode::Subreaper, Mode::Namespace];

/// A guardian, a directory for its nodes, and the mark of their processes.
struct Scene {
    guardian: Guardian,
    events: Receiver<GuardianEvent>,
    sandbox: Sandbox,
}

/// The directory, process mark and client address of a test's nodes.
struct Sandbox {
    dir: tempfile::TempDir,
    mark: String,
    client_addr: String,
}

impl Sandbox {
    fn new(name: &str, mode: Mode) -> Self {
        // Picks a free port, which is released on return.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Sandbox {
            dir: tempfile::tempdir().unwrap(),
            mark: format!("{name}-{mode}-{}", std::process::id()),
            client_addr: listener.local_addr().unwrap().to_string(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    fn start(&self, node: &str, incarnation: u32, program: &Path, args: &[&str]) -> StartNode {
        StartNode {
            node: node.into(),
            incarnation,
            program: program.into(),
            args: args.iter().map(|&arg| arg.to_owned()).collect(),
            env: BTreeMap::from([(MARK.to_owned(), self.mark.clone())]),
            cwd: self.dir.path().into(),
            log_path: self.path("log"),
            is_piped: false,
            network: None,
            sets_clocks: false,
            switches_users: false,
            sdk_library: None,
            stop_signal: Default::default(),
        }
    }

    /// The misbehaving node in one of its modes.
    fn misbehaving(&self, incarnation: u32, behaviour: &str) -> StartNode {
        self.misbehaving_at(incarnation, behaviour, &self.client_addr)
    }

    fn misbehaving_at(&self, incarnation: u32, behaviour: &str, client_addr: &str) -> StartNode {
        let config = NodeConfig {
            format: LAUNCH_FORMAT,
            id: "n1".into(),
            incarnation,
            data_dir: self.dir.path().into(),
            client_addr: client_addr.to_owned(),
            peer_addr: client_addr.to_owned(),
            peers: BTreeMap::new(),
            trace: None,
            timing: Timing::default(),
            seed: 0,
            epoch_ns: 0,
            bugs: Vec::new(),
            options: BTreeMap::new(),
            lockstep: None,
        };
        std::fs::write(self.path("node.json"), serde_json::to_vec(&config).unwrap()).unwrap();
        self.start("n1", incarnation, &example("misbehaving-node"), &[behaviour, "node.json"])
    }

    /// Waits until the node has logged its listening address `times` times.
    fn wait_listening(&self, times: usize) {
        wait_until("the node listens", || self.log().matches("listens on").count() >= times);
    }

    /// Whether the sleeping process that the behaviour `hides` spawns is alive. That process has no
    /// mark in its environment.
    fn hidden_runs(&self) -> bool {
        let name = self.dir.path().display().to_string();
        process_table().iter().filter(|process| process.is_alive()).any(|process| {
            let path = format!("/proc/{}/cmdline", process.pid);
            std::fs::read_to_string(path).is_ok_and(|args| {
                args.split('\0').any(|arg| arg == "sleeper") && args.contains(&name)
            })
        })
    }

    fn wait_nothing_left(&self) {
        wait_until("nothing is left", || marked(&self.mark).is_empty() && !self.hidden_runs());
    }
}

impl Scene {
    /// Reports a skip and returns `None` if this machine does not allow the mode.
    async fn new(name: &str, mode: Mode) -> Option<Scene> {
        let options = Options { mode: Some(mode), program: Some(whitewater().into()) };
        match Guardian::spawn(options).await {
            Ok((guardian, mut events)) => {
                let ready = next(&mut events).await;
                std::assert_matches!(ready, GuardianEvent::Ready { mode: is, .. } if is == mode);
                Some(Scene { guardian, events, sandbox: Sandbox::new(name, mode) })
            }
            Err(GuardianError::Refused { mode: Mode::Namespace, why }) => {
                // libtest would capture a print macro, and hide its output for a passing test.
                let _ = writeln!(
                    std::io::stderr(),
                    "SKIPPED {name} in namespace mode, which this machine does not allow: {why}"
                );
                None
            }
            Err(error) => panic!("{mode}: {error}"),
        }
    }

    async fn next(&mut self) -> GuardianEvent {
        next(&mut self.events).await
    }

    /// Starts a node, and returns its pid in the host's PID namespace.
    async fn start(&mut self, start: StartNode) -> i32 {
        self.guardian.send(GuardianCommand::Start(start)).unwrap();
        match self.next().await {
            GuardianEvent::Started { host_pid: Some(host_pid), .. } => host_pid,
            other => panic!("{other:?}"),
        }
    }

    fn signal(&self, incarnation: u32, signal: NodeSignal) {
        let node = "n1".into();
        self.guardian.send(GuardianCommand::Signal { node, incarnation, signal }).unwrap();
    }

    async fn exited(&mut self) -> Exited {
        match self.next().await {
            GuardianEvent::Exited(exited) => exited,
            other => panic!("{other:?}"),
        }
    }

    fn states(&self) -> Vec<char> {
        marked(&self.sandbox.mark).iter().map(|process| process.state).collect()
    }

    /// Shuts the guardian down, and asserts that no process is left.
    async fn finish(mut self) -> Vec<GuardianEvent> {
        self.guardian.send(GuardianCommand::Shutdown).unwrap();
        let mut last = Vec::new();
        while let Some(event) = until_closed(&mut self.events).await {
            last.push(event);
        }
        std::assert_matches!(last.last(), Some(GuardianEvent::Finished { .. }), "{last:?}");
        assert!(marked(&self.sandbox.mark).is_empty(), "the guardian left something behind");
        last
    }
}

async fn next(events: &mut Receiver<GuardianEvent>) -> GuardianEvent {
    until_closed(events).await.expect("the guardian lives")
}

async fn until_closed(events: &mut Receiver<GuardianEvent>) -> Option<GuardianEvent> {
    tokio::time::timeout(WAIT_TIMEOUT, events.recv()).await.expect("the guardian answers")
}

const KILLED: ExitStatus = ExitStatus::Signal { signal: 9, core: false };

#[tokio::test]
async fn every_signal_has_its_evidence() {
    for mode in MODES {
        let Some(mut scene) = Scene::new("evidence", mode).await else { continue };
        scene.start(scene.sandbox.misbehaving(0, "forks")).await;
        scene.sandbox.wait_listening(1);
        wait_until("node and grandchild run", || scene.states().len() == 2);

        // Send SIGSTOP twice: each of two overlapping pauses needs its own `Stopped` event.
        for _ in 0..2 {
            scene.signal(0, NodeSignal::Stop);
            let event = scene.next().await;
            let expected = GuardianEvent::Stopped {
                node: "n1".into(),
                incarnation: 0,
                state: 'T',
                by_us: true,
                descendants: 1,
            };
            assert_eq!(event, expected, "{mode}");
        }
        wait_until("both are stopped", || scene.states() == ['T', 'T']);

        for _ in 0..2 {
            scene.signal(0, NodeSignal::Continue);
            let event = scene.next().await;
            std::assert_matches!(event, GuardianEvent::Continued { state, by_us: true, .. } if state != 'T',
                "{mode}: {event:?}"
            );
        }
        wait_until("both run", || scene.states().iter().all(|&state| state != 'T'));

        scene.signal(0, NodeSignal::Stop);
        std::assert_matches!(scene.next().await, GuardianEvent::Stopped { by_us: true, .. });
        scene.signal(0, NodeSignal::Kill);
        let exited = scene.exited().await;
        assert_eq!((exited.status, exited.by_us), (KILLED, true), "{mode}");
        assert_eq!((exited.descendants_killed, exited.descendants_lingering), (1, 0), "{mode}");
        assert!(marked(&scene.sandbox.mark).is_empty(), "{mode}: an exit means that all are gone");

        scene.start(scene.sandbox.misbehaving(1, "well")).await;
        scene.sandbox.wait_listening(2);
        scene.signal(1, NodeSignal::Terminate);
        let exited = scene.exited().await;
        assert_eq!(exited.status, ExitStatus::Signal { signal: 15, core: false }, "{mode}");
        assert_eq!((exited.by_us, exited.incarnation), (true, 1), "{mode}");
        assert_eq!(scene.finish().await.len(), 1, "{mode}");
    }
}

#[tokio::test]
async fn a_kill_reaches_a_child_with_its_own_session_and_environment() {
    for mode in MODES {
        let Some(mut scene) = Scene::new("detached", mode).await else { continue };
        let script = "setsid env -i sh -c 'echo detached; exec sleep 1000' & wait";
        scene.start(scene.sandbox.start("n1", 0, Path::new("/bin/sh"), &["-c", script])).await;
        wait_until("the child runs", || scene.sandbox.log().contains("detached"));
        scene.signal(0, NodeSignal::Kill);
        let exited = scene.exited().await;
        assert_eq!((exited.descendants_killed, exited.descendants_lingering), (1, 0), "{mode}");
        scene.finish().await;
    }
}

#[tokio::test]
async fn external_exits_and_signals_are_not_attributed_to_the_guardian() {
    for mode in MODES {
        let Some(mut scene) = Scene::new("unprompted", mode).await else { continue };
        scene.start(scene.sandbox.misbehaving(0, "exits-at-once")).await;
        let exited = scene.exited().await;
        assert_eq!((exited.status, exited.by_us), (ExitStatus::Code { code: 7 }, false));
        assert!(scene.sandbox.log().contains("exiting at once"), "{}", scene.sandbox.log());

        let pid = scene.start(scene.sandbox.misbehaving(1, "forks")).await;
        scene.sandbox.wait_listening(1);
        // Simulates the OOM killer.
        kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
        let exited = scene.exited().await;
        assert_eq!((exited.status, exited.by_us), (KILLED, false), "{mode}");
        assert_eq!(exited.descendants_killed, 1, "{mode}: its grandchild is left over");

        let pid = scene.start(scene.sandbox.misbehaving(2, "well")).await;
        kill(Pid::from_raw(pid), Signal::SIGSTOP).unwrap();
        std::assert_matches!(scene.next().await, GuardianEvent::Stopped { by_us: false, .. });
        kill(Pid::from_raw(pid), Signal::SIGCONT).unwrap();
        std::assert_matches!(scene.next().await, GuardianEvent::Continued { by_us: false, .. });

        // A real-time signal, which has no name, kills the node.
        // SAFETY: kill takes no pointers.
        assert_eq!(unsafe { nix::libc::kill(pid, nix::libc::SIGRTMIN()) }, 0);
        let exited = scene.exited().await;
        let expected = ExitStatus::Signal { signal: nix::libc::SIGRTMIN(), core: false };
        assert_eq!((exited.status, exited.by_us), (expected, false), "{mode}");
        scene.finish().await;
    }
}

#[tokio::test]
async fn a_daemon_of_a_node_dies_with_it() {
    for mode in MODES {
        let Some(mut scene) = Scene::new("daemon", mode).await else { continue };
        scene.start(scene.sandbox.misbehaving(0, "daemonizes")).await;
        scene.sandbox.wait_listening(1);
        wait_until("node and daemon run", || scene.states().len() == 2);
        scene.signal(0, NodeSignal::Kill);
        assert_eq!(scene.exited().await.descendants_killed, 1, "{mode}");
        assert!(marked(&scene.sandbox.mark).is_empty(), "{mode}");
        scene.finish().await;
    }
}

#[tokio::test]
async fn every_signal_reaches_an_orphan_with_its_own_session_and_environment() {
    let daemon =
        "trap 'sleep 0.1; echo terminated; exit' TERM; echo detached; while :; do sleep 1; done";
    let script = format!("(env -i setsid sh -c \"{daemon}\" &); exec sleep 1000");
    for mode in MODES {
        let Some(mut scene) = Scene::new("hides", mode).await else { continue };
        let start = scene.sandbox.start("n1", 0, Path::new("/bin/sh"), &["-c", &script]);
        let main = scene.start(start.clone()).await;
        wait_until("the daemon runs", || scene.sandbox.log().contains("detached"));
        let reaper = Process::read(main).unwrap().parent;
        let all = || descendants_of(reaper).into_iter().filter(Process::is_alive);

        scene.signal(0, NodeSignal::Stop);
        std::assert_matches!(scene.next().await, GuardianEvent::Stopped { descendants: 1.., .. });
        assert!(all().all(|it| matches!(it.state, 'T' | 'D')), "{mode}");
        scene.signal(0, NodeSignal::Continue);
        std::assert_matches!(scene.next().await, GuardianEvent::Continued { .. });
        assert!(all().all(|it| it.state != 'T'), "{mode}");

        let before = Vec::from_iter(all());
        scene.signal(0, NodeSignal::Kill);
        let exited = scene.exited().await;
        assert!(exited.by_us && exited.descendants_killed > 0, "{mode}: {exited:?}");
        assert!(before.iter().all(|it| Process::read(it.pid).is_none()), "{mode}");

        scene.start(StartNode { incarnation: 1, ..start }).await;
        wait_until("the daemon runs", || scene.sandbox.log().matches("detached").count() == 2);
        scene.signal(1, NodeSignal::Terminate);
        assert!(scene.exited().await.by_us);
        assert!(scene.sandbox.log().contains("terminated"), "{mode}: its shutdown is awaited");
        let last = scene.finish().await;
        std::assert_matches!(
            last.last(),
            Some(GuardianEvent::Finished { orphans_killed: 0, .. }),
            "{mode}"
        );
    }
}

#[tokio::test]
async fn a_parent_never_sees_its_child_paused() {
    // Like su(1), this parent would react to a stopped child.
    let script = "import os, time\n\
                  if not os.fork(): time.sleep(1000)\n\
                  print('waiting', flush=True); os.waitpid(-1, os.WUNTRACED)";
    if Command::new("python3").arg("--version").output().is_err() {
        let _ = writeln!(std::io::stderr(), "SKIPPED a parent that waits: there is no python3");
        return;
    }
    let Some(mut scene) = Scene::new("su", Mode::Subreaper).await else { return };
    scene.start(scene.sandbox.start("n1", 0, Path::new("python3"), &["-c", script])).await;
    wait_until("the parent waits", || scene.sandbox.log().contains("waiting"));

    for _ in 0..20 {
        scene.signal(0, NodeSignal::Stop);
        std::assert_matches!(scene.next().await, GuardianEvent::Stopped { by_us: true, .. });
        scene.signal(0, NodeSignal::Continue);
        std::assert_matches!(scene.next().await, GuardianEvent::Continued { by_us: true, .. });
    }
    scene.finish().await;
}

#[tokio::test]
async fn a_start_that_fails_says_why() {
    for mode in MODES {
        let Some(mut scene) = Scene::new("failures", mode).await else { continue };
        let path = |name: &str| scene.sandbox.path(name);
        let write = |name: &str, content: &str, bits: u32| {
            std::fs::write(path(name), content).unwrap();
            std::fs::set_permissions(path(name), PermissionsExt::from_mode(bits)).unwrap();
            path(name)
        };
        let start = |program: &Path| scene.sandbox.start("n1", 0, program, &[]);
        let mut cases = vec![
            (start(&path("absent")), "no such file"),
            (start(Path::new("no-such-program-in-path")), "in PATH"),
            (start(&write("plain", "#!/bin/sh\n", 0o644)), "not executable"),
            (start(scene.sandbox.dir.path()), "is a directory"),
            (start(&write("script", "#!/absent/sh\n", 0o755)), "interpreter"),
        ];
        let mut start = start(Path::new("/bin/true"));
        start.cwd = path("absent");
        cases.push((start.clone(), "working directory"));
        start.cwd = scene.sandbox.dir.path().into();
        start.log_path = path("absent/log");
        cases.push((start, "log"));
        for (start, expected) in cases {
            scene.guardian.send(GuardianCommand::Start(start)).unwrap();
            match scene.next().await {
                GuardianEvent::StartFailed { why, .. } => {
                    assert!(why.contains(expected), "{why} should speak of: {expected}");
                }
                other => panic!("{expected}: {other:?}"),
            }
        }

        scene.signal(0, NodeSignal::Kill);
        std::assert_matches!(scene.next().await, GuardianEvent::SignalFailed { .. });
        scene.start(scene.sandbox.misbehaving(3, "never-listens")).await;
        scene.signal(2, NodeSignal::Kill);
        std::assert_matches!(
            scene.next().await,
            GuardianEvent::SignalFailed { incarnation: 2, .. }
        );
        scene.guardian.send(GuardianCommand::Start(scene.sandbox.misbehaving(4, "well"))).unwrap();
        match scene.next().await {
            GuardianEvent::StartFailed { why, .. } => assert!(why.contains("still runs"), "{why}"),
            other => panic!("{other:?}"),
        }
        let last = scene.finish().await;
        std::assert_matches!(&last[0], GuardianEvent::Exited(exited) if exited.by_us && exited.incarnation == 3,
            "{last:?}"
        );
    }
}

/// SIGHUP, SIGINT, SIGQUIT, SIGTERM and SIGCHLD, as a signal mask of `/proc/<pid>/status`.
const BLOCKED_BITS: u64 = 0b1 | 0b10 | 0b100 | 1 << 14 | 1 << 16;
const SIGPIPE_BIT: u64 = 1 << 12;

#[tokio::test]
async fn a_node_inherits_no_descriptor_and_no_blocked_signal() {
    // Leak a descriptor without close-on-exec, as the harness's parent process might.
    let leaked = nix::unistd::dup(std::io::stderr()).unwrap();
    for mode in MODES {
        let Some(mut scene) = Scene::new("inherits", mode).await else { continue };
        let script = "grep -E 'Sig(Blk|Ign)' /proc/self/status; echo /proc/self/fd/*; cat";
        scene.start(scene.sandbox.start("n1", 0, Path::new("sh"), &["-c", script])).await;
        assert_eq!(scene.exited().await.status, ExitStatus::Code { code: 0 });
        let log = scene.sandbox.log();
        for (set, signals) in [("SigBlk", BLOCKED_BITS), ("SigIgn", BLOCKED_BITS | SIGPIPE_BIT)] {
            let line = log.lines().find_map(|line| line.strip_prefix(set)).unwrap();
            let bits = u64::from_str_radix(line.trim_start_matches([':', '\t']), 16).unwrap();
            assert_eq!(bits & signals, 0, "{mode}: {log}");
        }
        // The shell itself opens descriptor 3 to list the directory.
        let fds = "/proc/self/fd/0 /proc/self/fd/1 /proc/self/fd/2 /proc/self/fd/3\n";
        assert!(log.contains(fds), "{log}");
        scene.finish().await;
    }
    drop(leaked);
}

#[tokio::test]
async fn guardians_do_not_touch_each_others_nodes() {
    for mode in MODES {
        let Some(mut one) = Scene::new("one", mode).await else { continue };
        let Some(mut two) = Scene::new("two", mode).await else { continue };
        one.start(one.sandbox.misbehaving(0, "daemonizes")).await;
        two.start(two.sandbox.misbehaving(0, "daemonizes")).await;
        one.sandbox.wait_listening(1);
        two.sandbox.wait_listening(1);
        wait_until("all run", || one.states().len() == 2 && two.states().len() == 2);
        one.finish().await;
        assert_eq!(two.states().len(), 2, "{mode}");
        two.finish().await;
    }
}

#[tokio::test]
async fn dropping_the_handle_kills_every_node() {
    for mode in MODES {
        let Some(mut scene) = Scene::new("drop", mode).await else { continue };
        scene.start(scene.sandbox.misbehaving(0, "forks")).await;
        scene.sandbox.wait_listening(1);
        let Scene { guardian, mut events, sandbox } = scene;
        drop(guardian);
        while until_closed(&mut events).await.is_some() {}
        assert!(marked(&sandbox.mark).is_empty(), "{mode}");
    }
}

#[tokio::test]
async fn another_program_is_refused_as_the_guardian() {
    for program in ["/bin/true", "/bin/echo", "/absent/whitewater"] {
        let options = Options { mode: None, program: Some(program.into()) };
        let error = Guardian::spawn(options).await.unwrap_err().to_string();
        assert!(error.contains(program), "{error}");
    }
}

/// A separate process that owns a guardian, so that a test can kill the owner.
struct Host {
    child: Child,
    commands: UnixStream,
    events: BufReader<std::process::ChildStdout>,
}

impl Host {
    fn new(mode: Mode) -> Option<(Host, i32)> {
        let (commands, theirs) = UnixStream::pair().unwrap();
        let mut child = Command::new(example("guardian-host"))
            .arg(whitewater())
            .arg(mode.to_string())
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let events = BufReader::new(child.stdout.take().unwrap());
        let mut host = Host { child, commands, events };
        let first = host.line();
        match serde_json::from_str(&first) {
            Ok(GuardianEvent::Ready { host_pid, .. }) => Some((host, host_pid)),
            _ if mode == Mode::Namespace => {
                let _ = writeln!(std::io::stderr(), "SKIPPED in namespace mode: {first}");
                host.child.wait().unwrap();
                None
            }
            _ => panic!("{first}"),
        }
    }

    fn line(&mut self) -> String {
        if self.events.buffer().is_empty() {
            let mut fds = [PollFd::new(self.events.get_ref().as_fd(), PollFlags::POLLIN)];
            let limit = PollTimeout::try_from(WAIT_TIMEOUT).unwrap();
            assert_eq!(poll(&mut fds, limit), Ok(1), "the host answers");
        }
        let mut line = String::new();
        self.events.read_line(&mut line).unwrap();
        line
    }

    fn send(&mut self, command: &GuardianCommand) {
        let mut line = serde_json::to_string(command).unwrap();
        line.push('\n');
        self.commands.write_all(line.as_bytes()).unwrap();
    }

    fn event(&mut self) -> GuardianEvent {
        let line = self.line();
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    /// Starts and stops n1, whose grandchild calls setsid and ignores signals. Then starts n2,
    /// which spawns an unmarked daemon.
    fn start_stopped(&mut self, sandbox: &Sandbox) {
        self.send(&GuardianCommand::Start(sandbox.misbehaving(0, "forks")));
        std::assert_matches!(self.event(), GuardianEvent::Started { .. });
        sandbox.wait_listening(1);
        wait_until("node and grandchild run", || marked(&sandbox.mark).len() == 2);
        let (node, signal) = ("n1".into(), NodeSignal::Stop);
        self.send(&GuardianCommand::Signal { node, incarnation: 0, signal });
        std::assert_matches!(self.event(), GuardianEvent::Stopped { .. });
        std::fs::write(sandbox.path("log"), "").unwrap();
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut other = sandbox.misbehaving_at(0, "hides", &free.to_string());
        other.node = "n2".into();
        self.send(&GuardianCommand::Start(other));
        std::assert_matches!(self.event(), GuardianEvent::Started { .. });
        sandbox.wait_listening(1);
        wait_until("three run", || marked(&sandbox.mark).len() == 3);
        wait_until("the hidden process runs", || sandbox.hidden_runs());
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The host may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn nothing_outlives_a_killed_harness() {
    for mode in MODES {
        let Some((mut host, guardian_pid)) = Host::new(mode) else { continue };
        let sandbox = Sandbox::new("harness-killed", mode);
        host.start_stopped(&sandbox);
        host.child.kill().unwrap();
        host.child.wait().unwrap();
        sandbox.wait_nothing_left();
        wait_until("the guardian has gone", || {
            !process_table().iter().any(|process| process.pid == guardian_pid && process.is_alive())
        });
    }
}

/// Kills the guardian or, with `outer`, its parent outside the PID namespace.
fn kill_the_guardian(name: &str, mode: Mode, outer: bool) {
    let Some((mut host, guardian_pid)) = Host::new(mode) else { return };
    let sandbox = Sandbox::new(name, mode);
    host.start_stopped(&sandbox);
    let victim = if outer {
        let table = process_table();
        table.iter().find(|process| process.pid == guardian_pid).unwrap().parent
    } else {
        guardian_pid
    };
    kill(Pid::from_raw(victim), Signal::SIGKILL).unwrap();
    match host.event() {
        GuardianEvent::Died { lingering: 0, .. } => {}
        other => panic!("{other:?}"),
    }
    let is_clean = marked(&sandbox.mark).is_empty() && !sandbox.hidden_runs();
    assert!(is_clean, "{mode}: it was swept before it was reported");
    assert!(host.child.wait().unwrap().success());
}

#[test]
fn nothing_outlives_a_killed_guardian() {
    for mode in MODES {
        kill_the_guardian("guardian-killed", mode, false);
    }
    kill_the_guardian("outer-killed", Mode::Namespace, true);
}

#[test]
fn nothing_outlives_a_harness_and_a_guardian_that_are_killed_together() {
    let Some((mut host, guardian_pid)) = Host::new(Mode::Subreaper) else { return };
    let sandbox = Sandbox::new("both-killed", Mode::Subreaper);
    host.start_stopped(&sandbox);

    // Neither may clean up after the other.
    kill(Pid::from_raw(guardian_pid), Signal::SIGSTOP).unwrap();
    host.child.kill().unwrap();
    host.child.wait().unwrap();
    kill(Pid::from_raw(guardian_pid), Signal::SIGKILL).unwrap();
    sandbox.wait_nothing_left();
}

#[test]
fn a_guardian_survives_terminal_signals() {
    for mode in MODES {
        let Some((mut host, guardian_pid)) = Host::new(mode) else { continue };
        let sandbox = Sandbox::new("terminal", mode);
        for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT] {
            kill(Pid::from_raw(guardian_pid), signal).unwrap();
        }
        host.send(&GuardianCommand::Start(sandbox.misbehaving(0, "well")));
        std::assert_matches!(host.event(), GuardianEvent::Started { .. });
        host.send(&GuardianCommand::Shutdown);
        std::assert_matches!(host.event(), GuardianEvent::Exited(exited) if exited.by_us);
        std::assert_matches!(host.event(), GuardianEvent::Finished { .. });
        sandbox.wait_nothing_left();
    }
}

#[tokio::test]
async fn each_start_has_an_empty_shm_and_a_host_name_that_resolves() {
    let Some(mut scene) = Scene::new("isolation", Mode::Namespace).await else { return };
    // The run directory may be in /dev/shm, too.
    let kept = tempfile::tempdir_in("/dev/shm").unwrap();
    let segment = format!("segment-{}", std::process::id());
    let script = format!(
        "name=$(uname -n); getent hosts $name > /dev/null; echo $name $(ls -A /dev/shm); \
         touch /dev/shm/{segment} new; mv new $(pwd)/$name"
    );
    for (node, incarnation) in [("n1", 0), ("n1", 1), ("n2", 0)] {
        let start = scene.sandbox.start(node, incarnation, Path::new("sh"), &["-ec", &script]);
        let start = StartNode { cwd: kept.path().into(), ..start };
        scene.guardian.send(GuardianCommand::Start(start)).unwrap();
        std::assert_matches!(scene.next().await, GuardianEvent::Started { .. });
        assert_eq!(scene.exited().await.status, ExitStatus::Code { code: 0 });
        assert!(kept.path().join(node).exists());
    }
    let kept = kept.path().file_name().unwrap().display();
    assert_eq!(scene.sandbox.log(), format!("n1 {kept}\nn1 {kept}\nn2 {kept}\n"));
    assert!(!Path::new("/dev/shm").join(segment).exists());
    scene.finish().await;
}
