//! Verdicts on real servers in each runtime, built by the installed toolchains. A correct server is
//! never accused. A failing one always is, with its error and a signature for its function.
//!
//! The rows are lists of traits, which `fixtures/runtimes/README.md` explains.

use std::path::Path;

use serde_json::Value as Json;

use self::Location::{Lost, Printed, Traced};
use crate::fixes::shell;
use crate::own_networks::allows_with;
use crate::scene::Scene;

struct Runtime {
    tool: &'static str,
    source: &'static str,
    build: &'static str,
    command: &'static str,
    correct: &'static [&'static str],
    failing: &'static [Failing],
}

/// The traits, a part of the error's message, and the evidence of the function that failed.
type Failing = (&'static str, &'static str, Location);

#[derive(Clone, Copy)]
enum Location {
    /// The runtime prints a stack or a source line.
    Printed,
    /// Only the tracer sees the stack.
    Traced,
    /// The stack has been unwound.
    Lost,
}

const C: Runtime = Runtime {
    tool: "gcc",
    source: "server.c",
    build: "gcc -std=c23 -g -fsanitize=bounds -o server server.c",
    command: "{system_dir}/server",
    correct: &["caught,fatal", "caught", "exit", "traceback", "interrupt"],
    failing: &[
        ("null", "SIGSEGV", Traced),
        ("assert", "is not committed", Printed),
        ("throw", "has no term", Traced),
        ("index", "out of bounds", Printed),
        ("abort", "SIGABRT", Traced),
        ("main,assert", "is not committed", Printed),
        ("thread,null", "SIGSEGV", Traced),
        ("shutdown,assert", "is not committed", Printed),
        ("shutdown,thread,null", "SIGSEGV", Traced),
    ],
};

const CPP: Runtime = Runtime {
    tool: "g++",
    source: "server.cc",
    build: "g++ -std=c++26 -g -o server server.cc -lstdc++exp",
    command: "{system_dir}/server",
    correct: &["caught,fatal", "caught", "exit", "traceback"],
    failing: &[
        ("contract", "index < 0", Printed),
        ("assert", "is not committed", Printed),
        ("throw", "has no term", Traced),
        ("null", "SIGSEGV", Traced),
        ("index", "__n < this->size()", Traced),
        ("abort", "SIGABRT", Traced),
        ("main,throw", "has no term", Traced),
        ("thread,contract", "index < 0", Printed),
        ("task,index", "__n < this->size()", Traced),
        ("task,throw", "has no term", Lost),
        ("shutdown,contract", "index < 0", Printed),
        ("shutdown,throw", "has no term", Traced),
    ],
};

const GO: Runtime = Runtime {
    tool: "go",
    source: "server.go",
    build: "CGO_ENABLED=0 go build -o server server.go",
    command: "{system_dir}/server",
    correct: &[
        "http,caught,careless,interrupt",
        "caught",
        "exit",
        "caught,fatal",
        "http,traceback",
    ],
    failing: &[
        ("http,null", "nil pointer dereference", Printed),
        ("http,assert", "is not committed", Printed),
        ("http,index", "index out of range", Printed),
        ("throw", "has no term", Printed),
        ("null", "nil pointer dereference", Printed),
        ("abort", "unlock of unlocked mutex", Printed),
        ("main,assert", "is not committed", Printed),
        ("task,index", "index out of range", Printed),
        ("group,throw", "has no term", Printed),
        ("shutdown,assert", "is not committed", Printed),
        ("shutdown,group,null", "nil pointer dereference", Printed),
    ],
};

const RUST: Runtime = Runtime {
    tool: "rustc",
    source: "server.rs",
    build: "rustc --edition 2024 -g server.rs",
    command: "{system_dir}/server",
    correct: &["caught,careless,interrupt", "caught", "careless,exit", "fatal", "traceback"],
    failing: &[
        ("assert", "is not committed", Printed),
        ("equal", "left == right", Printed),
        ("throw", "has no term", Printed),
        ("null", "`None` value", Printed),
        ("index", "index out of bounds", Printed),
        ("abort", "SIGABRT", Traced),
        ("main,assert", "is not committed", Printed),
        ("main,null", "`None` value", Printed),
        ("thread,index", "index out of bounds", Printed),
        ("group,throw", "has no term", Printed),
        ("shutdown,assert", "is not committed", Printed),
        ("shutdown,thread,null", "`None` value", Printed),
    ],
};

const JAVA: Runtime = Runtime {
    tool: "javac",
    source: "Server.java",
    build: "javac -J-XX:TieredStopAtLevel=1 -XDstringConcat=inline -g Server.java",
    command: "java -ea -Xmx32m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -cp {system_dir} Server",
    correct: &[
        "virtual,caught,careless,interrupt",
        "caught",
        "careless,exit",
        "http,caught,fatal",
        "http,virtual,traceback",
    ],
    failing: &[
        ("virtual,assert", "is not committed", Printed),
        ("null", "NullPointerException", Printed),
        ("http,assert", "is not committed", Printed),
        ("main,throw", "has no term", Printed),
        ("thread,index", "out of bounds", Printed),
        ("executor,throw", "has no term", Printed),
        ("main,task,assert", "is not committed", Printed),
        ("shutdown,assert", "is not committed", Printed),
        ("shutdown,virtual,thread,null", "NullPointerException", Printed),
    ],
};

const PYTHON: Runtime = Runtime {
    tool: "python3",
    source: "server.py",
    build: "true",
    command: "python3 -S {system_dir}/server.py",
    correct: &[
        "asyncio,caught,careless,interrupt",
        "caught",
        "careless,interrupt",
        "caught,fatal",
        "socketserver,careless,traceback",
        "http,caught,exit",
        "asyncio,exit",
    ],
    failing: &[
        ("asyncio,assert", "is not committed", Printed),
        ("assert", "is not committed", Printed),
        ("null", "'NoneType' object", Printed),
        ("abort", "SIGABRT", Printed),
        ("socketserver,assert", "is not committed", Printed),
        ("socketserver,index", "index out of range", Printed),
        ("http,null", "'NoneType' object", Printed),
        ("http,assert", "is not committed", Printed),
        ("thread,throw", "has no term", Printed),
        ("main,index", "index out of range", Printed),
        ("main,group,throw", "has no term", Printed),
        ("main,executor,assert", "is not committed", Printed),
        ("group,assert", "is not committed", Printed),
        ("asyncio,task,throw", "has no term", Printed),
        ("asyncio,callback,assert", "is not committed", Printed),
        ("shutdown,assert", "is not committed", Printed),
        ("shutdown,thread,null", "'NoneType' object", Printed),
        ("shutdown,group,assert", "is not committed", Printed),
    ],
};

const NODE: Runtime = Runtime {
    tool: "node",
    source: "server.mjs",
    build: "true",
    command: "node {system_dir}/server.mjs",
    correct: &["http,caught,interrupt", "caught", "http,exit", "caught,fatal", "traceback"],
    failing: &[
        ("equal", "AssertionError", Printed),
        ("null", "Cannot read properties of undefined", Printed),
        ("abort", "SIGABRT", Printed),
        ("http,assert", "is not committed", Printed),
        ("http,index", "out of range", Printed),
        ("callback,throw", "has no term", Printed),
        ("task,throw", "has no term", Printed),
        ("thread,assert", "is not committed", Printed),
        ("group,throw", "has no term", Printed),
        ("shutdown,assert", "is not committed", Printed),
        ("shutdown,task,null", "Cannot read properties of undefined", Printed),
    ],
};

/// Defines a runtime's two tests. The sample is its first correct and its first failing row.
macro_rules! tests {
    ($($name:ident: $runtime:ident),*) => {$(
        mod $name {
            #[test]
            #[ignore = "second tier"]
            fn sample() {
                super::check_rows(&super::$runtime, 1);
            }

            #[test]
            #[ignore = "second tier"]
            fn all_rows() {
                super::check_rows(&super::$runtime, usize::MAX);
            }
        }
    )*};
}

tests!(c: C, cpp: CPP, go: GO, rust: RUST, java: JAVA, python: PYTHON, node: NODE);

#[test]
#[ignore = "second tier"]
fn health_checks_and_clients_reset_no_connection() {
    let Some(scene) = build(&C) else { return };
    let run = Run::new(&scene, REAL_TIME, "exit", CALM, 1);
    assert_eq!(run.verdict, "valid", "{run}");

    let log = std::fs::read_to_string(scene.path("out/latest/nodes/n1/log")).unwrap();
    assert!(!log.contains("reset"), "{log}");
}

const LOCKSTEP: &str = "lockstep";
const REAL_TIME: &str = "tcp";

const SYSTEM: &str = "name = 'server'
    ports.client = 7000
    features = []
    promises.faults = ['restart-graceful']
    timing = { election_timeout_ms_min = 20, election_timeout_ms_max = 20 }
    model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }
    defaults = { nodes = 1, workload = 'read-write', clients = 2, rate = 100, min_ok = 12 }";
const HTTP_CLIENT: &str = "[client.http]
    read = { method = 'GET', path = '/{key}', value = '' }
    write = { method = 'PUT', path = '/{key}/{value}' }";

const CALM: &str = "--faults none --time-limit 300ms";
const RESTART: &str = "restart.toml --time-limit 500ms";
const RESTART_SCENARIO: &str = "faults = []
    fault = [{ kind = 'restart-graceful', at = '200ms', for = '50ms', targets = ['n1'] }]";
/// A lost reply resets its connection. In the pause, the clients time out and abandon theirs.
const FAULTS: &str = "faults.toml --time-limit 1100ms --op-timeout 200ms";
const FAULTS_SCENARIO: &str = "faults = []
    fault = [
        { kind = 'client-links-lose-reply', at = '150ms', for = '100ms', params.probability = 1.0 },
        { kind = 'pause-one', at = '300ms', for = '300ms', targets = ['n1'] },
        { kind = 'restart-graceful', at = '750ms', for = '50ms', targets = ['n1'] },
    ]";

/// Checks the first `rows` correct and failing rows in both modes, and reports all that are wrong.
fn check_rows(runtime: &Runtime, rows: usize) {
    let Some(scene) = build(runtime) else { return };
    let mut wrong = Vec::new();

    for mode in [LOCKSTEP, REAL_TIME] {
        for traits in runtime.correct.iter().take(rows) {
            for faults in [CALM, FAULTS] {
                let run = Run::new(&scene, mode, traits, faults, 1);
                if run.verdict != "valid" {
                    wrong.push(format!("a correct server is not valid\n{run}"));
                }
            }
        }
        for &row in runtime.failing.iter().take(rows) {
            wrong.extend(check_failing(&scene, mode, row).err());
        }
    }
    assert!(wrong.is_empty(), "{} rows are wrong:\n\n{}", wrong.len(), wrong.join("\n"));
}

/// Builds the server and writes its files, unless this machine cannot run it.
fn build(runtime: &Runtime) -> Option<Scene> {
    let scene = Scene::new("runtimes");
    let can_run = allows_with(&scene, "traced-programs", Some(runtime.tool))
        && allows_with(&scene, "network-namespace", None);
    can_run.then_some(())?;

    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/runtimes");
    std::fs::copy(fixtures.join(runtime.source), scene.path(runtime.source)).unwrap();
    shell(&scene, runtime.build);

    let command = Vec::from_iter(runtime.command.split(' '));
    scene.file("lines.toml", format!("command = {command:?}\n{SYSTEM}"));
    scene.file("http.toml", format!("command = {command:?}\n{SYSTEM}\n{HTTP_CLIENT}"));
    scene.file("restart.toml", RESTART_SCENARIO);
    scene.file("faults.toml", FAULTS_SCENARIO);
    Some(scene)
}

fn check_failing(scene: &Scene, mode: &str, row: Failing) -> Result<(), String> {
    let (traits, error, location) = row;
    let faults = if traits.contains("shutdown") { RESTART } else { CALM };
    let violation = |traits: &str, seed: u64| {
        let run = Run::new(scene, mode, traits, faults, seed);
        if run.verdict != "violation" {
            Err(format!("a failing server is no violation\n{run}"))
        } else if !run.sentence.contains(error) {
            Err(format!("the first sentence lacks `{error}`\n{run}"))
        } else {
            Ok(run)
        }
    };

    let first = violation(traits, 1)?;
    let other_seed = violation(traits, 2)?;
    if first.signatures != other_seed.signatures {
        return Err(format!("one function has two signatures\n{first}{other_seed}"));
    }

    let is_function_known = match location {
        Printed => true,
        Traced => mode == LOCKSTEP,
        Lost => false,
    };
    if is_function_known {
        let other_function = violation(&format!("{traits},compact"), 1)?;
        if first.signatures.iter().any(|it| other_function.signatures.contains(it)) {
            return Err(format!("two functions share a signature\n{first}{other_function}"));
        }
    }
    Ok(())
}

/// What a run tells its user.
struct Run {
    flags: String,
    verdict: String,
    /// The summary of the first check that decided the verdict.
    sentence: String,
    signatures: Vec<String>,
}

impl Run {
    fn new(scene: &Scene, mode: &str, traits: &str, faults: &str, seed: u64) -> Run {
        let system = if traits.contains("http") { "http.toml" } else { "lines.toml" };
        let flags = format!("--env TRAITS={traits} --mode {mode} --seed {seed} {faults}");
        let args = format!("run --system {system} {flags} --out out --format json");
        let done = if mode == REAL_TIME { scene.decided(&args) } else { scene.whitewater(&args) };
        let result = done.json();

        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let checks = result["checks"].as_array().expect("a verdict has checks");
        let decisive = checks.iter().find(|check| check["verdict"] == result["verdict"]);
        let sentence = decisive.map(|check| {
            let summary = check.pointer("/evidence/0/finding/wording/summary");
            text(summary.unwrap_or(&check["reason"]))
        });
        let signatures = result["stats"]["signatures"].as_array().into_iter().flatten();
        Run {
            flags,
            verdict: text(&result["verdict"]),
            sentence: sentence.unwrap_or_default(),
            signatures: signatures.map(text).collect(),
        }
    }
}

impl std::fmt::Display for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "  {}", self.flags)?;
        writeln!(f, "    {}: {}", self.verdict, self.sentence)?;
        writeln!(f, "    signatures: {:?}", self.signatures)
    }
}
