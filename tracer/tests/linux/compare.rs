//! Every `*.c` file here is compiled, and each of its cases becomes a test. See `case.h`.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use libtest_mimic::{Arguments, Trial};
use nix::errno::Errno;
use nix::sched::CloneFlags;
use whitewater_tracer::{Courier, Exit, Host, Journal, Machine, Output, Program};

/// Together these seeds select every scheduling strategy.
const SEEDS: std::ops::Range<u64> = 0..8;
const VIRTUAL_NS_MAX: u64 = 60_000_000_000;
const PROBE: &str = "--probe-namespaces";

pub fn main() -> ExitCode {
    if let Some(code) = whitewater_tracer::run_if_asked() {
        return code;
    }
    if std::env::args().nth(1).is_some_and(|it| it == PROBE) {
        let made = whitewater_tracer::unshare_as_allowed(CloneFlags::CLONE_NEWNET);
        return ExitCode::from(u8::from(made.is_err()));
    }
    if !Command::new(std::env::current_exe().unwrap()).arg(PROBE).status().unwrap().success() {
        eprintln!("SKIPPED linux: this computer allows no namespaces");
        return ExitCode::SUCCESS;
    }

    // All cases are in the second tier, and even listing them means compiling them.
    let mut arguments = Arguments::from_args();
    if !std::mem::take(&mut arguments.ignored) && !arguments.include_ignored {
        println!("the cases in C are ignored: second tier");
        return ExitCode::SUCCESS;
    }

    let built = tempfile::tempdir().unwrap();
    let sources = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/linux")).unwrap();
    let sources = sources.map(|entry| entry.unwrap().path());
    let mut trials = Vec::new();
    for source in sources.filter(|it| it.extension().is_some_and(|ext| ext == "c")) {
        let file = source.file_stem().unwrap().to_str().unwrap().to_owned();
        let program = built.path().join(&file);
        let flags = ["-O1", "-Wall", "-Wextra", "-pthread", "-lrt", "-o"];
        stdout_of(Command::new("cc").arg(&source).args(flags).arg(&program));
        for name in stdout_of(&mut Command::new(&program)).lines() {
            let test = match &*file {
                "entropy" => repeats,
                "caveats" => is_reported,
                "flags" => drops_no_flag,
                _ => behaves_as_natively,
            };
            let case = Case { program: program.clone(), name: name.to_owned() };
            trials.push(Trial::test(format!("{file}::{name}"), move || {
                test(&case);
                Ok(())
            }));
        }
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn behaves_as_natively(case: &Case) {
    let native = case.native();
    assert!(!native.is_empty());
    for seed in SEEDS {
        let traced = case.traced(seed, "");
        assert!(traced.printed == native, "seed {seed}:\n{}natively:\n{native}", traced.printed);
        assert_eq!(traced.caveats, [""; 0]);
        assert_eq!(traced.digest, case.traced(seed, "").digest, "seed {seed} does not repeat");
    }
}

/// Each line has a flag, and the errno of a call with it.
fn drops_no_flag(case: &Case) {
    let (native, traced) = (case.native(), case.traced(1, ""));
    assert_eq!([&native, &traced.printed].map(|it| it.lines().count()), [u32::BITS as usize; 2]);

    for (expected, found) in native.lines().zip(traced.printed.lines()) {
        let (flag, errno) = found.split_once(' ').unwrap();
        let errno = Errno::from_raw(errno.parse().unwrap());
        let refusal = format!("with flag {flag}, which is unsupported ({errno:?})");
        let is_refused = traced.caveats.iter().any(|it| it.ends_with(&refusal));
        assert!(found == expected || is_refused, "{found}, but natively {expected}");
    }
}

fn repeats(case: &Case) {
    assert_ne!(case.native(), case.native());
    assert_eq!(case.traced(1, "").printed, case.traced(1, "").printed);
}

fn is_reported(case: &Case) {
    let run = case.traced(1, "1");
    let expected: &[&str] = match &*case.name {
        "unsupported" => &[
            "caveats on n1 called io_uring_setup, which is unsupported (ENOSYS)",
            "caveats on n1 called syscall_0x270f, which is unsupported (ENOSYS)",
            "caveats on n1 set a timer on CPU time, which never expires",
            "caveats on n1 used sock_diag(7), which is unsupported",
        ],
        "unsupported_flags" => &[
            "caveats on n1 called futex with flag 0x200, which is unsupported (ENOSYS)",
            "caveats on n1 called sendto with flag 0x1, which is unsupported (EOPNOTSUPP)",
            "caveats on n1 called clock_nanosleep with flag 0x2, which is unsupported (ignored)",
        ],
        "counts_while_it_waits" => {
            &["caveats on n1 was preempted by real time, after 2 s of CPU time without a syscall"]
        }
        _ => {
            let text = run.journal.first_difference(&case.traced(1, "2").journal).unwrap();
            let input = "input: the content of /srv/input, for caveats on n1.";
            assert!(text.contains("different timeouts") && text.contains(input), "{text}");
            &[]
        }
    };
    assert_eq!(run.caveats, expected);
}

fn stdout_of(command: &mut Command) -> String {
    let child = whitewater_tracer::spawn(command.stdout(Stdio::piped())).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", output.status);
    String::from_utf8(output.stdout).unwrap()
}

struct Case {
    program: PathBuf,
    name: String,
}

struct Traced {
    printed: String,
    digest: u64,
    caveats: Vec<String>,
    journal: Journal,
}

impl Case {
    fn native(&self) -> String {
        let dir = tempfile::tempdir().unwrap();
        // `spawn` stops the child briefly, which would interrupt a syscall of the case. A shell
        // therefore waits on stdin before it execs the case.
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"read _; exec "$0" "$1""#]).arg(&self.program).arg(&self.name);
        stdout_of(shell.stdin(Stdio::piped()).current_dir(&dir))
    }

    /// Runs the case from a shell. A non-empty `input` is written to the file of that name.
    fn traced(&self, seed: u64, input: &str) -> Traced {
        let [scratch, dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let host = Host { name: "n1".to_owned(), address: Ipv4Addr::new(10, 77, 0, 1).into() };
        let mut machine = Machine::new(seed, vec![host], scratch.path()).unwrap();
        machine.keep_journal();
        if seed % 2 == 1 {
            machine.key_draws();
        }
        if seed % 4 >= 2 {
            machine.delay_syncs();
        }
        // No case may see these, although they fill more than one buffer of readdir(3).
        machine.hide_entries("/srv".into(), "hidden");
        for number in (0..300).filter(|_| self.name.starts_with("inode_numbers")) {
            File::create(dir.path().join(format!("hidden{number:0240}"))).unwrap();
        }
        if !input.is_empty() {
            std::fs::write(dir.path().join("input"), input).unwrap();
        }
        let log = scratch.path().join("printed");
        let printed = File::options().create(true).append(true).open(&log).unwrap();
        let command =
            ["/bin/sh", "-c", r#"exec "$0" "$1""#, self.program.to_str().unwrap(), &self.name];
        let program = Program {
            command: command.map(str::to_owned).into(),
            environment: BTreeMap::new(),
            directory: "/srv".into(),
            folders: vec![(dir.path().to_owned(), Path::new("/srv").to_owned())],
            descriptors: [File::open("/dev/null").unwrap(), printed.try_clone().unwrap(), printed]
                .map(Into::into),
            forgets: seed % 2 == 1,
            datagrams: false,
            printed: None,
        };
        machine.start(0, program).unwrap();
        let outputs = Courier::new(0).run(&mut machine, VIRTUAL_NS_MAX).unwrap();
        let printed = std::fs::read_to_string(log).unwrap();
        assert_eq!(outputs, [Output::Exited(0, Exit::Code(0))], "seed {seed}:\n{printed}");
        Traced {
            printed,
            digest: machine.digest(),
            caveats: machine.caveats().iter().map(ToString::to_string).collect(),
            journal: machine.take_journal().unwrap(),
        }
    }
}
