//! The gdb stub: `debug --gdb`, `logs --print` and `exec --gdb`. These tests are skipped without the
//! tracer, gdb and a compiler. `WHITEWATER_GDB_SEEDS=7` replays that many runs of each server.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::fixes::shell;
use crate::own_networks::allows_with;
use crate::scene::{Outcome, Scene, check, read_json};
use crate::support::{wait_until, whitewater};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");
const IDENTICAL: &str = "the digests match";

/// About 50 requests, and a restart of n1.
const SCENARIO: &str = r#"
system = "./ring.toml"
mode = "lockstep"
nodes = 2
workload = "read-write"
keys = 1
clients = 2
rate = 25
time_limit = "2s"
recovery_limit = "500ms"
op_timeout = "400ms"
faults = []
fault = [{ kind = "kill-one", targets = ["n1"], at = "800ms", for = "100ms" }]
"#;

fn scene(compiler: &str) -> Option<Scene> {
    let is_able = |scene: &Scene, it| allows_with(scene, "traced-programs", Some(it));
    Some(Scene::new("gdb")).filter(|it| is_able(it, "gdb") && is_able(it, compiler))
}

/// Records a failing run of `ring.c` in `out/latest`.
fn ring(flags: &str) -> Option<Scene> {
    let scene = scene("cc")?;
    shell(
        &scene,
        &format!("cp '{FIXTURES}'/gdb/ring.* .; cc -O2 -g -pthread {flags} -o ring ring.c"),
    );
    scene.file("scenario.toml", SCENARIO);
    scene.whitewater("run scenario.toml --seed 1 --out out").expect(VIOLATION);
    Some(scene)
}

/// Runs a subcommand, with `flag` for each value.
fn with_each(scene: &Scene, line: &str, flag: &str, values: &[&str]) -> Outcome {
    let (mut command, mut words) = (Command::new(whitewater()), line.split_whitespace());
    command.args(words.next()).args(values.iter().flat_map(|it| [flag, it])).args(words);
    let cache = scene.path("cache");
    scene.spawn(command, line, &[("WHITEWATER_CACHE", cache.to_str().unwrap())]).finish()
}

fn gdb(scene: &Scene, line: &str, commands: &[&str]) -> Outcome {
    with_each(scene, line, "--ex", commands)
}

/// Asserts that stdout, followed by stderr, has these texts in this order.
#[track_caller]
fn assert_says(done: &Outcome, texts: &[&str]) {
    let all =
        Vec::from_iter([&done.stdout, &done.stderr].iter().flat_map(|it| it.split_whitespace()))
            .join(" ");
    texts.iter().fold(all.as_str(), |rest, text| {
        let (_, rest) = rest.split_once(text).unwrap_or_else(|| panic!("no {text:?} in {done}"));
        rest
    });
}

#[test]
#[ignore = "second tier"]
fn a_print_statement_sees_each_request_of_threads_and_forks_in_order_with_a_kill() {
    for flags in ["", "-DFORKS"] {
        let Some(scene) = ring(flags) else { return };
        let statements = ["served", "main, count if $node == 1"];
        let done = with_each(&scene, "logs out/latest --format json", "--print", &statements);
        assert_says(&done, &["main count=3", "n1 is killed", "main count=3", IDENTICAL]);

        let lines = done.expect(VALID).json();
        let served = |kind: &str| {
            let all = lines.as_array().unwrap().iter().filter(|it| it["kind"] == kind);
            let all = all.map(|it| format!("{} {}", it["node"], it["text"]));
            Vec::from_iter(all.filter(|it| it.contains("served")))
        };
        assert_eq!(served("print"), served("log"));
        assert!(["n1", "n2"].iter().all(|node| served("log").iter().any(|it| it.contains(node))));
        assert!(lines.as_array().unwrap().is_sorted_by_key(|it| it["time"].as_u64()));
    }
}

#[test]
#[ignore = "second tier"]
fn reverse_continue_leads_from_a_value_to_its_writer_and_across_a_restart() {
    let Some(scene) = ring("-DFORKS") else { return };
    let commands = [
        "break served if request == 39",
        "continue",
        "condition 1",
        "reverse-continue",
        "reverse-step",
        "delete",
        "tbreak lookup",
        "continue",
        "lwatch db->values[0]",
        "reverse-continue",
        "delete",
        "break main",
        "reverse-continue",
        "reverse-continue",
        "print $now < 0.1",
        "delete",
        "continue",
    ];
    let done = gdb(&scene, "debug out/latest --node n1 --at 0", &commands).expect(VALID);

    let wrong_line = "ring[db->next++] = 9000 + request";
    assert_says(&done, &["(request=38", "no reverse stepping", "Old value = 9039", wrong_line]);
    assert_says(&done, &["$1 = 1", IDENTICAL]);
    assert_eq!(done.to_string().matches("Replaying to ").count(), 2 + 2 + 3, "{done}");
}

#[test]
#[ignore = "second tier"]
fn writes_are_refused_and_a_divergence_is_reported() {
    let Some(scene) = ring("") else { return };
    let commands = [
        "tbreak ask",
        "continue",
        "finish",
        "set var db->requests = 7",
        "call served(1, 2)",
        "set var $rbx = 1",
        "print $node",
        "info proc mappings",
        "continue",
    ];
    let done = gdb(&scene, "debug out/latest --at 1.2s", &commands).expect(VALID);
    assert_says(
        &done,
        &[
            "\"n2\" hit",
            "handle",
            "$1 = 2",
            "data/db",
            "read-only",
            "read-only",
            "read-only",
            IDENTICAL,
        ],
    );

    let frozen = gdb(&scene, "debug out/latest --at 1.2s --core", &["continue"]).expect(USAGE);
    assert_says(&frozen, &["A frozen node cannot continue"]);
    let refused =
        with_each(&scene, "logs out/latest --from 1h", "--print", &["absent", "served", "gone"]);
    assert_says(&refused.expect(USAGE), &["cannot print at absent", "cannot print at gone"]);
    let unknown =
        with_each(&scene, "logs out/latest --to 1.2s", "--print", &["lookup, slot if typo"]);
    assert_says(&unknown.expect(VALID), &["condition=<No symbol", "slot="]);

    let mut manifest = read_json(&scene.path("out/latest/run.json"));
    manifest["digest"]["run"] = "0".into();
    scene.file("out/latest/run.json", manifest.to_string());
    assert_says(
        &gdb(&scene, "debug out/latest", &["continue"]).expect(UNKNOWN),
        &["the digests differ"],
    );
    with_each(&scene, "logs out/latest", "--print", &["lookup"]).expect(UNKNOWN);
}

#[test]
#[ignore = "second tier"]
fn a_finding_has_a_command_that_stops_before_it() {
    let Some(scene) = ring("") else { return };
    shell(&scene, "sed -i '1a alarms = [\"request=5 \"]' ring.toml");
    let verdict = scene.whitewater("run scenario.toml --seed 1 --out out").expect(VIOLATION);
    let command = |check: &str| {
        let mut lines =
            verdict.stdout.lines().filter_map(|it| it.strip_suffix(&format!("# {check}")));
        lines.next().unwrap_or_else(|| panic!("{verdict}")).replace("whitewater debug", "debug")
    };

    let alarm = gdb(&scene, &command("log-alarms"), &["break served if $node == 1", "continue"]);
    assert_says(&alarm, &["(request=5,"]);
    let read = gdb(&scene, &command("linearizable"), &["break lookup", "continue", "finish"]);
    assert_says(&read, &["Value returned is $1 = 90"]);
}

#[test]
#[ignore = "second tier"]
fn gdb_reaches_a_server_that_crashes_before_it_listens() {
    let Some(scene) = ring("-DCRASHES") else { return };
    let verdict = read_json(&scene.path("out/latest/verdict.json"));
    let exit = check(&verdict, "unexpected-exit")["evidence"][0]["time"].as_f64().unwrap();

    let line = format!("debug out/latest --node n1 --at {}", exit / 1e9 - 0.02);
    assert_says(&gdb(&scene, &line, &["continue", "bt"]).expect(VALID), &["SIGABRT", "ring.c"]);
}

#[test]
#[ignore = "second tier"]
fn an_editor_connects_through_a_private_socket_and_interrupts() {
    let Some(scene) = ring("") else { return };
    let listen = || {
        let running = scene.start_with("debug out/latest --at 1.2s --listen", &[]);
        wait_until("the stub listens", || scene.path("whitewater.gdb").exists());
        running
    };
    let running = listen();
    let script = std::fs::read_to_string(scene.path("whitewater.gdb")).unwrap();
    let socket = std::path::Path::new(script.trim().split_once("source ").unwrap().1)
        .with_file_name("socket");
    assert!(socket.exists());
    assert_eq!(socket.parent().unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o700);

    let mut editor = Command::new("gdb");
    editor.args(["-nx", "--interpreter=mi"]).current_dir(scene.path(""));
    let mut editor = editor.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = editor.stdin.take().unwrap();
    let mut lines = BufReader::new(editor.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut ask = |command: &str, record: &str, text: &str| {
        writeln!(input, "{command}").unwrap();
        let reply = lines.find(|it| it.starts_with(record) || it.contains("^error")).unwrap();
        assert!(reply.contains(text), "{command}: {reply}");
    };

    ask("-gdb-set mi-async on\nsource whitewater.gdb", "*stopped", "frame=");
    ask("-break-insert -c \"$node == 2\" served\n-exec-continue", "*stopped", "breakpoint-hit");
    ask("1-thread-info", "1^", "name=\"n2\"");
    ask("2-data-evaluate-expression $now>1.2", "2^", "value=\"1\"");
    // gdb reads the interrupt long before it has evaluated all remaining hits.
    ask("-break-condition 1 0\n-exec-continue\n-exec-interrupt", "*stopped", "SIGINT");
    ask("-break-condition 1\n-exec-continue --reverse", "*stopped", "breakpoint-hit");
    ask("-break-delete\n-exec-continue", "*stopped", "0x0000000000000000");
    ask("-break-insert -t served\n-exec-continue --reverse", "*stopped", "breakpoint-hit");
    ask("-exec-continue", "*stopped", "0x0000000000000000");
    ask("-exec-continue", "*stopped", "0x0000000000000000");
    ask("-gdb-exit", "^exit", "");
    editor.wait().unwrap();
    assert_says(&running.finish().expect(VALID), &[IDENTICAL]);

    let running = listen();
    kill(running.pid(), Signal::SIGKILL).unwrap();
    running.finish();
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn ctrl_c_stops_a_command_that_never_ends() {
    let Some(scene) = scene("setsid") else { return };
    let mut command = Command::new("setsid");
    command.arg(whitewater()).args("exec --seed 1 --time-limit 9999h --at 1s".split(' '));
    command.args(["--ex", "continue", "--ex", "print $now > 2", "sh", "-c"]);
    command.arg("sleep 2; echo running; while :; do sleep 1; done");
    let running = scene.spawn(command, "exec", &[]);

    wait_until("gdb has continued", || running.printed().contains("running\n"));
    nix::sys::signal::killpg(running.pid(), Signal::SIGINT).unwrap();
    assert_says(&running.finish().expect(VALID), &["received signal SIGINT", "$1 = 1"]);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn hot_traps_cause_no_preemption_and_hide_no_spin_loop() {
    let Some(scene) = scene("cc") else { return };
    shell(&scene, &format!("cc -O2 -g -pthread -o loops '{FIXTURES}/gdb/loops.c' -ldl"));
    let line = "exec --seed 1 --site main ./loops 500000";
    let done = gdb(&scene, line, &["watch constant", "continue"]).expect(VALID);

    let plain = scene.whitewater("exec --seed 1 ./loops 500000").expect(VALID);
    assert_says(&done, &[plain.stdout.trim(), IDENTICAL]);
}

#[test]
#[ignore = "second tier"]
fn gdb_sees_a_late_library_thread_locals_and_the_write_of_a_syscall_but_not_of_a_fork() {
    let Some(scene) = scene("cc") else { return };
    shell(&scene, &format!("cc -O2 -g -pthread -o loops '{FIXTURES}/gdb/loops.c' -ldl"));
    let commands = [
        "set breakpoint pending on",
        "tbreak cbrt",
        "continue",
        "print own",
        "print (int) errno",
        "lwatch received",
        "display received",
        "reverse-continue",
        "print received",
        "delete",
        "tbreak mix",
        "reverse-continue",
        "reverse-continue",
        "tbreak mix",
        "continue",
        "continue",
    ];
    let done = gdb(&scene, "exec --seed 1 --at 0 ./loops 77", &commands).expect(VALID);
    assert_says(
        &done,
        &[
            "Temporary breakpoint 1, ",
            "$1 = 42 $2 = 9",
            "Old value = 77 New value = 0",
            "received = 77",
            "$3 = 77",
            "cannot be undone",
            "The kernel wrote",
        ],
    );
    assert_says(&done, &["=76)", "_start", "=0)", IDENTICAL]);
}

#[test]
#[ignore = "second tier"]
fn next_follows_a_goroutine_whose_stack_moves() {
    let Some(scene) = scene("go") else { return };
    shell(&scene, &format!("CGO_ENABLED=0 go build -o deep '{FIXTURES}/gdb/deep.go'"));
    let commands = ["tbreak deep.go:20 if id == 5", "continue", "next", "print id", "continue"];
    let done = gdb(&scene, "exec --seed 2 --at 0 ./deep", &commands).expect(VALID);
    assert_says(&done, &["results <- depth + id", "$1 = 5", IDENTICAL]);
}

/// Builds a server of `fixtures/races` with debug information, as `ci/server`.
fn race(language: &str, compiler: &str) -> Option<Scene> {
    let scene = scene(compiler)?;
    let source = format!("'{FIXTURES}'/races");
    let build = match language {
        "go" => {
            format!("cp -r {source}/go ci; CGO_ENABLED=0 go build -C ci -buildvcs=false -o server")
        }
        _ => format!("sh {source}/build.sh {language} ci"),
    };
    shell(&scene, &build);
    Some(scene)
}

fn record(scene: &Scene, seed: u64) {
    scene.whitewater(&format!(
        "run --system ci/system.toml --mode lockstep --seed {seed} --out out"
    ));
}

#[test]
#[ignore = "second tier"]
fn a_print_statement_works_in_a_packed_go_server() {
    let Some(scene) = race("go", "go") else { return };
    record(&scene, 1);
    shell(&scene, "whitewater export out/latest --format pack --out bug.pack; rm -r ci out");

    let statement = ["(*store).write, s.revision if s.revision > 2"];
    with_each(&scene, "logs bug.pack", "--print", &statement).expect(USAGE);
    let done = with_each(&scene, "logs bug.pack --trust-embedded", "--print", &statement);
    assert_says(&done, &["invoke write", "n1 print (*store).write s.revision=", IDENTICAL]);
    assert!(!done.expect(VALID).stdout.contains("s.revision=0\n"));
}

#[test]
#[ignore = "second tier"]
fn servers_keep_their_digests_under_breakpoints_steps_and_watchpoints() {
    let seeds = std::env::var("WHITEWATER_GDB_SEEDS").map_or(1, |it| it.parse().unwrap());
    for (language, compiler, hot, function) in [
        ("c", "cc", "pthread_mutex_unlock", "store_write"),
        ("rust", "rustc", "realloc", "server::Store::commit"),
        ("go", "go", "runtime.futex", "main.(*store).write"),
    ] {
        let Some(scene) = race(language, compiler) else { continue };
        let round = format!("tbreak {function}\ncontinue\nnext\nstep\nstepi 300\n");
        let watch = "lwatch *(long *) ($sp - 8)\ncondition $bpnum 0\n";
        let script =
            format!("set language c\nbreak {hot}\nignore 1 9999999\n{round}{watch}{round}{round}");
        scene.file("script", script + "continue\ninfo breakpoints\n");

        for seed in 1..=seeds {
            record(&scene, seed);
            let done = gdb(&scene, "debug out/latest --at 0", &["source script"]).expect(VALID);
            assert_says(&done, &["Hardware watchpoint", "already hit", IDENTICAL]);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn going_back_undoes_all_of_a_wide_store() {
    let Some(scene) = scene("cc") else { return };
    scene.file("pair.c", "typedef long pair __attribute__((vector_size(16)));\nvolatile pair state = {1, 10};\nint main() { state = (pair){2, 20}; return 1; }");
    shell(&scene, "cc -O2 -g -o pair pair.c");
    let done = gdb(
        &scene,
        "exec --seed 1 ./pair",
        &["lwatch *(long *) &state", "reverse-continue", "print state", "stepi", "print state"],
    );
    assert_says(&done, &["$1 = {1, 10}", "$2 = {2, 20}"]);
}

#[test]
#[ignore = "second tier"]
fn a_pack_has_the_debug_file_of_its_stripped_server() {
    let Some(scene) = ring("") else { return };
    shell(
        &scene,
        "objcopy --only-keep-debug ring ring.debug; objcopy -S --add-gnu-debuglink=ring.debug ring",
    );
    scene.whitewater("run scenario.toml --seed 1 --out out").expect(VIOLATION);
    shell(&scene, "whitewater export out/latest --format pack --out bug.pack; rm ring ring.debug");
    let done =
        with_each(&scene, "logs bug.pack --trust-embedded --only print", "--print", &["served"]);
    assert_says(&done.expect(VALID), &["served request=5"]);
}

#[test]
#[ignore = "second tier"]
fn conditions_on_strings_and_errors_work_in_go_and_rust() {
    for (compiler, build, failed) in [
        ("go", "CGO_ENABLED=0 go build -o values FILE.go", "err != nil"),
        ("rustc", "rustc -g FILE.rs", "err is Err"),
    ] {
        let Some(scene) = scene(compiler) else { continue };
        shell(&scene, &build.replace("FILE", &format!("'{FIXTURES}'/gdb/values")));
        let on_error = format!("lbreak stored if {failed}");
        let commands = [
            "lbreak stored if key == \"k1\"",
            "continue",
            "delete",
            &on_error,
            "continue",
            "print key",
            "print err",
        ];
        let done = gdb(&scene, "exec --seed 1 --at 0 ./values", &commands).expect(VALID);
        assert_says(&done, &["\"k1\"", "\"k2\"", "no space"]);
        assert!(!done.stdout.contains("\"k0\"") && !done.stdout.contains("\"k9\""), "{done}");

        if compiler == "go" {
            let done = gdb(
                &scene,
                "exec --seed 1 --at 0 ./values",
                &["lbreak stored", "continue", "print 'main.root'"],
            );
            assert_says(&done, &["= b'/top'"]);

            let generic = ["lbreak (*table[...]).get[...]", "continue", "continue"];
            let done = gdb(&scene, "exec --seed 1 --at 0 ./values", &generic);
            assert_says(&done, &["key=41", "key=42"]);
        }
    }
}
