//! `user`, `init`, files that are written once, roles and processes, in real time and traced.

use std::path::Path;

use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::hangs;
use crate::own_networks::{allows_with, raft};
use crate::scene::{Scene, check, read_json, report_skip};

/// For a process that counts its starts in a file, and does not sync it.
const KEEPS_WRITES: &str = "promises.power_loss = false\n";
const SHORT: &str = "--nodes 3 --rate 30 --min-ok 5 --seed 1";

/// The modes that this machine can run.
fn modes(scene: &Scene) -> Vec<&'static str> {
    let all = [("tcp", "network-namespace"), ("lockstep", "traced-programs")];
    all.into_iter().filter(|(_, needs)| allows_with(scene, needs, None)).map(|it| it.0).collect()
}

/// A scenario with only these faults, each an inline table.
fn script(scene: &Scene, faults: &[&str]) -> String {
    scene.file("scenario.toml", format!("faults = []\nfault = [{}]", faults.join(",\n")))
}

fn read(run: &Path, name: &str) -> String {
    std::fs::read_to_string(run.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
#[ignore = "second tier"]
fn roles_run_init_once_as_their_user_and_keep_rewritten_files() {
    let scene = Scene::new("system-files-init");
    let system = raft(
        &scene,
        r#"user = 4321
        init = [["sh", "-c", "echo $(id -u) $WHO >> data/conf"], ["sh", "-c", "echo 2 >> conf"]]
        [files]
        "{data_dir}/conf" = { text = "{join.rest}\n", once = true }
        conf = { text = "1\n", once = true }
        [join.rest]
        each = "{peer}"
        role = "rest"
        [roles.witness]
        count = 1
        clients = false
        env = { WHO = "{role} {id} {literal}" }
        [roles.rest]"#,
    );
    let scenario = script(&scene, &[r#"{ kind = "kill-all", at = "500ms", for = "100ms" }"#]);
    for mode in modes(&scene) {
        let args = format!("--system {system} {SHORT} --mode {mode} --time-limit 1s --out {mode}");
        scene.decided(&format!("run {scenario} {args}")).expect(VALID);
        let run = scene.only_run(mode);
        assert_eq!(read_json(&run.join("nodes/n1/node.json"))["incarnation"], 1);
        assert_eq!(read(&run, "nodes/n1/data/conf"), "n2,n3\n4321 witness n1 {literal}\n");
        assert_eq!(read(&run, "nodes/n2/data/conf"), "n2,n3\n4321\n");
        assert_eq!(read(&run, "nodes/n2/conf"), "1\n2\n");
        let history = read(&run, "history.jsonl");
        let is_asked = |node| history.contains(&format!("\"node\":\"{node}\""));
        assert_eq!(["n1", "n2"].map(is_asked), [false, true]);
    }
}

#[test]
#[ignore = "second tier"]
fn an_interrupted_init_starts_again_and_a_complete_one_survives_power_loss() {
    let scene = Scene::new("system-files-interrupted");
    // A node's second run of `init` hangs. If the files of an interrupted `init` were kept, the
    // next `mkdir` would fail.
    let init = "mkdir data/store && echo >> runs && sync runs && \
                seq 16 | split -l 1 - data/store/ && \
                { [ $(wc -l < runs) != 2 ] || sleep 1000; } && echo panic";
    let system = raft(&scene, &format!("alarms = [\"panic\"]\ninit = [\"sh\", \"-c\", {init:?}]"));
    let scenario = script(
        &scene,
        &[
            r#"{ kind = "kill-one", targets = ["n2"], at = "0s", for = "10ms" }"#,
            r#"{ kind = "restart-empty", targets = ["n1"], at = "0s", for = "10ms" }"#,
            r#"{ kind = "kill-one", targets = ["n1"], at = "2s", for = "10ms" }"#,
        ],
    );
    // Only virtual time can place a kill inside `init`.
    if modes(&scene).contains(&"lockstep") {
        let args = "--mode lockstep --disk-model posix --time-limit 2500ms --out out --format json";
        let done = scene.whitewater(&format!("run {scenario} --system {system} {SHORT} {args}"));
        for name in ["unexpected-exit", "log-alarms"] {
            assert_eq!(check(&done.json(), name)["verdict"], "valid", "{done}");
        }
        let run = scene.only_run("out");
        assert_eq!([read(&run, "nodes/n1/runs"), read(&run, "nodes/n2/runs")], ["\n\n\n", "\n"]);
        let stored = ('a'..='p').map(|name| read(&run, &format!("nodes/n2/data/store/a{name}")));
        assert!(stored.eq((1..=16).map(|number| format!("{number}\n"))));
        assert!(!read(&run, "faults.jsonl").contains("supervisor"));
    }
}

#[test]
#[ignore = "second tier"]
fn mistakes_are_configuration_errors() {
    let scene = Scene::new("system-files-wrong");
    let refuses = |keys: &str, args: &str, says: &str| {
        let system = raft(&scene, keys);
        let done = scene.whitewater(&format!("run {args} --system {system} {SHORT} --out out"));
        assert!(done.words().contains(says), "{done}");
        done.expect(USAGE);
    };
    refuses("requires.no-such-db = \"ask for it\"", "", "is not in PATH: ask for it");
    refuses("user = \"no such user\"", "", "no user called");
    refuses("init = [\"x\", \"{datadir}\"]", "", "unknown placeholder `{datadir}`");
    refuses("client = { command = [\"x\"], env.A = \"{ip}\" }", "", "unknown placeholder `{ip}`");
    refuses("roles.a.count = 2", "", "pass --nodes 2");
    refuses("", "--faults process-pause", "needs `[processes]`");
    let side = "processes.side.command = [\"sleep\", \"1000\"]";
    refuses(side, "--faults process-kill", "`--no-trace`");
    for (kind, says) in [("process-kill", "only main, side"), ("kill-one", "called `process`")] {
        let fault = format!("{{ kind = {kind:?}, params.process = \"sied\" }}");
        refuses(side, &format!("{} --no-trace", script(&scene, &[&fault])), says);
    }
    for mode in modes(&scene).iter().map(|mode| format!("--mode {mode}")) {
        refuses("init = [\"sh\", \"-c\", \"echo no $((6*7)); exit 3\"]", &mode, "log: no 42");
        refuses("processes.a.command = [\"no-such-db\"]", &mode, "cannot execute no-such-db");
    }
}

#[test]
#[ignore = "second tier"]
fn the_exit_of_any_process_is_a_finding_that_names_it() {
    let scene = Scene::new("system-files-exit");
    // The side process aborts at its second start.
    let side = "[ -e started ] && kill -ABRT $$; touch started; exec sleep 1000";
    let system = raft(&scene, &format!("processes.side.command = [\"sh\", \"-c\", {side:?}]"));
    let fault = r#"{ kind = "kill-one", targets = ["n2"], at = "500ms", for = "10ms" }"#;
    let scenario = script(&scene, &[fault]);
    for mode in modes(&scene) {
        let args = format!("--mode {mode} --time-limit 1s --out {mode} --format json");
        let done = scene.whitewater(&format!("run {scenario} --system {system} {SHORT} {args}"));
        let exits = check(&done.expect(VIOLATION).json(), "unexpected-exit").to_string();
        assert!(exits.contains("SIGABRT") && exits.contains("in process `side`"), "{exits}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_node_is_started_again_after_a_transient_error() {
    let scene = Scene::new("system-files-transient");
    let side = "echo >> starts; [ $(wc -l < starts) = 2 ] && echo no leader && exit 1; sleep 1000";
    let keys = format!("processes.side.command = [\"sh\", \"-c\", {side:?}]");
    let system = raft(&scene, &format!("{KEEPS_WRITES}transient_errors = [\"no leader\"]\n{keys}"));
    let fault = r#"{ kind = "kill-one", targets = ["n2"], at = "500ms", for = "10ms" }"#;
    let scenario = script(&scene, &[fault]);
    for mode in modes(&scene) {
        let args = format!("--system {system} {SHORT} --mode {mode} --time-limit 1s --out {mode}");
        scene.decided(&format!("run {scenario} {args}")).expect(VALID);
        assert_eq!(read(&scene.only_run(mode), "nodes/n2/starts"), "\n\n\n");
    }
}

#[test]
#[ignore = "second tier"]
fn a_transient_error_excuses_no_memory_fault() {
    let scene = Scene::new("system-files-transient-fault");
    let panic = "panic: runtime error: invalid memory address or nil pointer dereference";
    let side = format!(
        "echo >> starts; [ $(wc -l < starts) = 2 ] && echo no leader && echo {panic} && exit 2; sleep 1000"
    );
    let keys = format!("processes.side.command = [\"sh\", \"-c\", {side:?}]");
    let system = raft(&scene, &format!("{KEEPS_WRITES}transient_errors = [\"no leader\"]\n{keys}"));
    let fault = r#"{ kind = "kill-one", targets = ["n2"], at = "500ms", for = "10ms" }"#;
    let scenario = script(&scene, &[fault]);
    for mode in modes(&scene) {
        let args = format!("--mode {mode} --time-limit 1s --out {mode} --format json");
        let done = scene.whitewater(&format!("run {scenario} --system {system} {SHORT} {args}"));
        let exits = check(&done.expect(VIOLATION).json(), "unexpected-exit").to_string();
        assert!(exits.contains("nil pointer"), "{exits}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_limit_that_an_init_sets_for_itself_is_not_the_hosts() {
    let scene = Scene::new("system-files-limit");
    let system = raft(&scene, r#"init = ["sh", "-c", "ulimit -f 1; exec seq 9999 > data/x"]"#);
    for mode in modes(&scene) {
        let done = scene.whitewater(&format!("run --system {system} {SHORT} --mode {mode}"));
        assert!(done.expect(USAGE).words().contains("SIGXFSZ"));
    }
}

#[test]
#[ignore = "second tier"]
fn processes_are_killed_and_paused_alone() {
    let scene = Scene::new("system-files-faults");
    // The lock is held by a grandchild in another session, which must die with its process.
    let side = "echo $NAME >> starts; trap 'echo cont >> starts' CONT; \
                setsid flock -n lock sleep 1000 & while kill -0 $!; do wait; done";
    let keys = format!(
        "{KEEPS_WRITES}features = [\"status\"]\n[processes.side]\ncommand = [\"sh\", \"-c\", {side:?}]\nenv.NAME = \"{{id}}\""
    );
    let system = raft(&scene, &keys);
    let hit = |kind: &str, node: &str, process: &str| {
        format!(
            "{{ kind = {kind:?}, targets = [{node:?}], params.process = {process:?}, \
             at = \"100ms\", for = \"1s\" }}"
        )
    };
    let faults = [
        hit("process-kill", "n1", "side"),
        hit("process-kill", "n2", "main"),
        hit("process-pause", "n3", "side"),
    ];
    let scenario = script(&scene, &faults.each_ref().map(String::as_str));
    for mode in modes(&scene) {
        let args = format!("--system {system} {SHORT} --mode {mode} --time-limit 2s --out {mode}");
        scene.decided(&format!("run {scenario} {args}")).expect(VALID);
        let run = scene.only_run(mode);
        let starts = ["n1", "n2", "n3"].map(|node| read(&run, &format!("nodes/{node}/starts")));
        assert_eq!(starts, ["n1\nn1\n", "n2\n", "n3\ncont\n"]);
        let faults = read(&run, "faults.jsonl");
        let events = faults.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
        let evidence = events.map(|event| event["evidence"].clone());
        let words =
            |it: Json| ["node", "process", "signal"].map(|key| it[key].to_string()).join(" ");
        let mut seen = Vec::from_iter(evidence.filter(|it| it["effective"] == true).map(words));
        seen.sort();
        let seen = seen.join(", ").replace('"', "");
        assert_eq!(seen, "n1 side SIGKILL, n2 main SIGKILL, n3 side SIGSTOP");
        if mode == "lockstep" {
            let replayed = scene.whitewater(&format!("replay {}", run.display())).expect(VALID);
            assert!(replayed.words().contains("identical"), "{replayed}");
        }
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn the_example_draws_faults_on_its_processes() {
    let scene = Scene::new("system-files-example");
    let example = "../docs/examples/valkey-sentinel/valkey-sentinel.toml";
    let system = Path::new(env!("CARGO_MANIFEST_DIR")).join(example);
    if !allows_with(&scene, "network-namespace", Some("python3")) {
        return;
    }
    let args = "--faults process --time-limit 2s --fault-interval 400ms --fault-duration 100ms";
    let done = scene
        .whitewater(&format!("run --system {} {SHORT} {args} --format json", system.display()));
    if done.words().contains("requires `valkey-server`") {
        return report_skip("there is no valkey-server");
    }
    // A failover may lose writes, so the history can be invalid.
    let verdict = done.json();
    assert_eq!(check(&verdict, "unexpected-exit")["verdict"], "valid");
    assert!(verdict["faults"].as_array().unwrap().iter().any(|it| it["effective"] != 0), "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_private_shm_keeps_what_init_and_files_name() {
    let scene = Scene::new("system-files-shm");
    let [by_init, by_file] = [(); 2].map(|()| tempfile::tempdir_in("/dev/shm").unwrap());
    let [init, file] = [&by_init, &by_file].map(|it| it.path().display());
    let script = format!("touch {init}/$(uname -n) $(cat where)/$(uname -n)");
    let keys = format!("init = [\"sh\", \"-c\", {script:?}]\n[files]\nwhere = \"{file}\"");
    let system = raft(&scene, &keys);
    for mode in modes(&scene) {
        let args = format!("--system {system} {SHORT} --mode {mode} --time-limit 1s --out {mode}");
        scene.decided(&format!("run --faults none {args}")).expect(VALID);
        for kept in [&by_init, &by_file] {
            std::fs::remove_file(kept.path().join("n2")).unwrap();
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_cached_build_is_renewed_when_its_inputs_change() {
    let scene = Scene::new("system-files-cached-build");
    let script = "cd \"${0%/*}\"; echo >> count; mkdir \"$OLDPWD/out\"; test ! -e src/broken\n";
    scene.file("build.sh", script);
    scene.file("src/deep/a.c", "1");
    std::os::unix::fs::symlink(scene.path("src"), scene.path("src/deep/cycle")).unwrap();
    let system = |inputs: &str| {
        let text = format!(
            "name = 'cached'\ncommand = ['true']\nbuild = ['sh', '-e', '{{system_dir}}/build.sh']\n\
             builds = '{{cache_dir}}/out'\nbuild_inputs = [{inputs}]\n[model]\nfamily = 'none'\n\
             durable = true\nretry_safe = false\npeer_delivery = 'fifo'\n"
        );
        scene.file("cached.toml", text);
    };
    let cache = scene.path("cache").display().to_string();
    // The unknown bug makes each command exit right after its build.
    let run = |flags: &str, builds: usize, says: &str| {
        let args = format!("{flags} --system cached.toml --bug none-such");
        let done = scene.start_with(&args, &[("WHITEWATER_CACHE", &cache)]).finish().expect(USAGE);
        assert!(done.words().contains(says), "{done}");
        assert_eq!(std::fs::read(scene.path("count")).unwrap().len(), builds, "{done}");
    };
    system("'{system_dir}/src'");
    run("run", 1, "its output is missing");
    scene.file("src/deep/a.c", "1");
    run("run", 1, "using the cached build");
    scene.file("src/deep/a.c", "2");
    run("run", 2, "its inputs have changed");
    scene.file("build.sh", format!("{script}# edited\n"));
    run("run", 3, "its inputs have changed");
    run("run --rebuild", 4, "(--rebuild)");
    run("soak --runs 1 --rebuild", 5, "(--rebuild)");
    scene.file("src/broken", "");
    run("run", 6, "exit status: 1");
    run("run", 7, "the last build did not finish");
    system("'{system_dir}/*.go'");
    run("run", 7, "*.go: no such file");
}

#[test]
#[ignore = "second tier"]
fn variables_that_select_code_reach_the_nodes_from_any_directory() {
    let scene = Scene::new("system-files-search-paths");
    let system = scene.system("env", "sh", &["-c", "env >&2"]);
    let paths = ["PYTHONPATH", "CLASSPATH", "NODE_PATH", "RUBYLIB", "PERL5LIB", "LD_LIBRARY_PATH"];
    let env = Vec::from_iter(
        paths.map(|it| (it, "work:/usr/lib")).into_iter().chain([("NODE_OPTIONS", "-r x")]),
    );

    for mode in modes(&scene) {
        let args = format!("run --system {system} --mode {mode} --nodes 1 --out out");
        let done = scene.start_with(&args, &env).finish();
        let log = read(&scene.path("out/latest"), "nodes/n1/log");
        for name in paths {
            let line = format!("{name}={}:/usr/lib", scene.path("work").display());
            assert!(log.lines().any(|it| it == line), "{mode}: {line} is not in {log}");
        }
        assert!(
            !log.contains("NODE_OPTIONS") && done.words().contains("your `NODE_OPTIONS`"),
            "{done}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn only_named_variables_are_inherited() {
    let scene = Scene::new("system-files-environment");
    let system =
        scene.system("env", "sh", &["-c", "exec >&2; echo $WANTED $SECRET $GIVEN; command -v sh"]);
    for mode in ["tcp", "lockstep"] {
        let log = |before: &str| {
            let run = format!(
                "{before} WANTED=wanted SECRET=secret whitewater run --system {system} --mode {mode} \
                 --nodes 1 --env GIVEN=given --out out >&2 || cat out/latest/nodes/n1/log"
            );
            crate::fixes::shell(&scene, &run)
        };
        assert!(log("unset WHITEWATER_PASS_ENV;").starts_with("given\n/"), "{mode}");
        assert!(
            log("WHITEWATER_PASS_ENV='UNSET, WANTED'").starts_with("wanted given\n/"),
            "{mode}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn a_graceful_restart_sends_the_stop_signal() {
    let scene = Scene::new("system-files-stop-signal");
    let scenario =
        script(&scene, &[r#"{ kind = "restart-graceful", at = "100ms", for = "100ms" }"#]);
    for mode in modes(&scene) {
        // A node with `user` runs as a descendant of the supervisor, so test that case too.
        for (name, keys) in [("plain", ""), ("supervised", "user = 4321")] {
            let system = raft(&scene, &format!("stop_signal = \"SIGUSR2\"\n{keys}"));
            let out = format!("{mode}-{name}");
            let args =
                format!("--system {system} {SHORT} --mode {mode} --time-limit 1s --out {out}");
            scene.decided(&format!("run {scenario} {args}")).expect(VALID);
            assert!(read(&scene.only_run(&out), "faults.jsonl").contains("SIGUSR2"), "{out}");
        }
        let system = raft(&scene, "stop_signal = \"SIGSTOP\"");
        let refused =
            scene.whitewater(&format!("run --system {system} --mode {mode}")).expect(USAGE);
        assert!(refused.words().contains("not one of SIGTERM"), "{refused}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_node_does_not_ignore_the_signals_that_the_harness_does() {
    let scene = Scene::new("system-files-ignored-signals");
    let system = scene.system("status", "grep", &["SigIgn", "/proc/self/status"]);
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", r#"trap '' HUP USR1 USR2 ALRM; exec "$0" "$@""#]);
    let run = format!("run --system {system} --nodes 1 --out out");
    shell.arg(crate::support::whitewater()).args(run.split_whitespace());
    scene.spawn(shell, &run, &[]).finish().expect(USAGE);

    // Only the standard signals count, since glibc's posix_spawn ignores its own two.
    let log = read(&scene.path("out/latest"), "nodes/n1/log");
    let ignored = u64::from_str_radix(log.split_whitespace().nth(1).unwrap(), 16).unwrap();
    assert_eq!(ignored & 0x7fff_ffff, 0, "{log}");
}

#[test]
#[ignore = "second tier"]
fn the_http_client_sends_its_setup() {
    let Some(scene) = hangs::shelf("setup") else { return };
    let setup = "setup = { method = 'PUT', path = '/kv/table', body = '1' }\n[api]";
    let system = hangs::SYSTEM.replace("[api]", setup);
    for system in [system.split("[api]").next().unwrap(), &system] {
        scene.file("shelf.toml", system);
        hangs::run(
            &scene,
            &format!("{} --option victim=n1", hangs::REGISTER),
            "needs-setup",
            VALID,
        );
    }
}
