//! Stalls, site triggers and coverage, on the servers in `fixtures/races`. Each has one race whose
//! window has no syscall, and an option `fixed` that removes it.
//!
//! These tests are skipped without the tracer and a compiler. `WHITEWATER_RACE_SEEDS=100` runs that
//! many seeds in the tests that expect no violation, and shrinks the failure of every server.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Outcome, Scene, check, read_json};
use crate::search::lines;
use crate::support::MARK;

/// The groups of default faults that affect a single node, except `stall`.
const NO_STALLS: &str = "--faults kill,pause,clock";

/// A scripted write of 0 and a CAS to 1, which precede every trigger that is armed at 200 ms.
const PROLOGUE: &str = r#"
faults = []
time_limit = "3s"
min_ok = 1
[[op]]
client = 0
at = "0ms"
f = "write"
key = "k0"
value = 0
[[op]]
client = 0
at = "50ms"
f = "cas"
key = "k0"
value = [0, 1]
"#;

/// A scripted read after all faults.
const EPILOGUE: &str = "[[op]]\nclient = 3\nat = '2500ms'\nf = 'read'\nkey = 'k0'\n";

const READ: &str = "f = 'read'";
const CAS: &str = "f = 'cas'\nvalue = [1, 2]";

pub struct Server {
    language: &'static str,
    compiler: &'static str,
    /// The source file with the race.
    file: &'static str,
    /// The racy function, and any that it calls within the window.
    functions: &'static [&'static str],
    /// The operation that the scripts send. The stall holds this operation's thread, unless the
    /// site is in a background thread.
    victim: &'static str,
    built: OnceLock<PathBuf>,
}

pub static GO: Server = Server {
    language: "go",
    compiler: "go",
    file: "main.go",
    functions: &["main.(*store).compact", "main.trim"],
    victim: READ,
    built: OnceLock::new(),
};

static RUST: Server = Server {
    language: "rust",
    compiler: "rustc",
    file: "server.rs",
    functions: &["Store::load", "Cache::fill"],
    victim: READ,
    built: OnceLock::new(),
};

pub static C: Server = Server {
    language: "c",
    compiler: "cc",
    file: "store.c",
    functions: &["store_cas", "compare"],
    victim: CAS,
    built: OnceLock::new(),
};

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/races")
}

impl Server {
    /// The directory with the executable and its system file.
    fn dir(&self) -> &Path {
        self.built.get_or_init(|| {
            let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("races").join(self.language);
            let script = fixtures().join("build.sh");
            let built = Command::new("sh").arg(script).arg(self.language).arg(&dir).status();
            assert!(built.unwrap().success(), "the {} server does not build", self.language);
            dir
        })
    }

    /// The site `FILE:LINE` of the last line that contains `code`.
    fn line(&self, code: &str) -> String {
        let path = fixtures().join(self.language).join(self.file);
        let source = std::fs::read_to_string(path).unwrap();
        let before = &source[..source.rfind(code).expect("the code is in the source")];
        format!("{}:{}", self.file, before.matches('\n').count() + 1)
    }

    /// Whether the name of a function or site belongs to the race.
    fn is_racy(&self, name: &str) -> bool {
        let function = name.split('+').next().unwrap();
        self.functions.iter().any(|it| function.ends_with(it))
    }
}

/// A scene with a server's system file.
pub struct Bench {
    pub scene: Scene,
    server: &'static Server,
}

impl Bench {
    /// `None` if this machine cannot build or trace the server.
    pub fn new(server: &'static Server) -> Option<Bench> {
        let bench = Bench { scene: Scene::new("sites"), server };
        allows_with(&bench.scene, "traced-programs", Some(server.compiler)).then(|| {
            bench.write_system("");
            bench
        })
    }

    /// Writes `system.toml`, with `more` tables.
    pub fn write_system(&self, more: &str) {
        let dir = self.server.dir();
        let text = std::fs::read_to_string(dir.join("system.toml")).unwrap();
        let text = text.replace("{system_dir}", dir.to_str().unwrap());
        let mark = self.scene.mark();
        self.scene.file("system.toml", format!("{text}[env]\n{MARK} = {mark:?}\n{more}"));
    }

    fn run(&self, args: &str, out: &str) -> Outcome {
        let system = self.scene.path("system.toml");
        let system = system.display();
        self.scene.whitewater(&format!("run {args} --system {system} --mode lockstep --out {out}"))
    }

    /// Runs a scenario, and returns the outcome and the run's directory.
    pub fn script(&self, scenario: &str, args: &str) -> (Outcome, PathBuf) {
        let file = self.scene.file("script.toml", scenario);
        (self.run(&format!("{file} {args}"), "script"), self.scene.path("script/latest"))
    }

    /// Runs the seeds from 1 to `count`. Asserts that no run fails, and that most runs reach a
    /// definite verdict.
    fn assert_passes(&self, args: &str, count: u64, out: &str) {
        let done = self.run(&format!("{args} --seed 1..{} --format json", count + 1), out);
        assert!(!done.is_violation(), "{done}");
        let verdicts = done.json();
        let valid = verdicts.as_array().unwrap().iter().filter(|it| it["verdict"] == "valid");
        assert!(2 * valid.count() as u64 > count, "{done}");
    }
}

fn requested_seeds() -> Option<u64> {
    let seeds = std::env::var("WHITEWATER_RACE_SEEDS").ok()?;
    Some(seeds.parse().expect("WHITEWATER_RACE_SEEDS is a number"))
}

/// Returns the run's fault records that have this fault kind and this `op`.
fn records(run: &Path, fault: &str, op: &str) -> Vec<Json> {
    let all = lines(&run.join("faults.jsonl"));
    all.into_iter().filter(|it| it["fault"] == fault && it["op"] == op).collect()
}

/// The trigger events of a run's injected faults of one kind.
fn events(run: &Path, fault: &str) -> Vec<Json> {
    records(run, fault, "inject").iter().map(|it| it["trigger"]["event"].clone()).collect()
}

fn has_effective_stall(run: &Path) -> bool {
    let all = lines(&run.join("faults.jsonl"));
    all.iter().any(|it| it["fault"] == "stall" && it["evidence"]["effective"] == true)
}

/// Whether `text` has the function, file and line of a trigger event.
fn names(text: &str, event: &Json) -> bool {
    let file = event["file"].as_str().unwrap().rsplit('/').next().unwrap();
    text.contains(event["function"].as_str().unwrap())
        && text.contains(&format!("{file}:{}", event["line"]))
}

fn default_runs_find_the_race(server: &'static Server, always_shrinks: bool) {
    let Some(bench) = Bench::new(server) else { return };
    let scene = &bench.scene;

    // A stall elsewhere can open the race too: a contended unlock makes a syscall in its window.
    let fails_with_racy_stalls = |seed| {
        let done = bench.run(&format!("--seed {seed}"), "search");
        let run = scene.path("search/latest").canonicalize().unwrap();
        let mut stalls = events(&run, "stall");
        stalls.retain(|it| server.is_racy(it["function"].as_str().unwrap()));
        (done.is_violation() && !stalls.is_empty()).then_some((run, stalls))
    };
    let (run, stalls) = (1..=100).find_map(fails_with_racy_stalls).expect("a run finds the race");
    let verdict = read_json(&run.join("verdict.json"));
    assert_eq!(check(&verdict, "linearizable")["verdict"], "violation", "{verdict}");
    let manifest = read_json(&run.join("run.json"));
    let (seed, digest) = (&manifest["seed"], &manifest["digest"]);

    let timeline = scene.whitewater(&format!("logs {} --only fault", run.display())).expect(VALID);
    assert!(stalls.iter().any(|it| names(&timeline.words(), it)), "{stalls:?}: {timeline}");

    bench.run(&format!("--seed {seed} --repeat 2"), "twice").expect(VIOLATION);
    let repeated = scene.runs("twice");
    assert!(!repeated.is_empty());
    for again in repeated {
        assert_eq!(&read_json(&again.join("run.json"))["digest"], digest);
    }
    // One run cannot tell which of its stalls has the race, so only a script's story must name it.
    scene.whitewater(&format!("check {}", run.display())).expect(VIOLATION);
    let replayed = scene.whitewater(&format!("replay {}", run.display())).expect(VIOLATION);
    assert!(replayed.words().contains("identical"), "{replayed}");

    let unstalled = bench.run(&format!("{NO_STALLS} --seed {seed}"), "unstalled");
    assert!(!unstalled.is_violation(), "{unstalled}");
    if always_shrinks || requested_seeds().is_some() {
        assert_shrinks_to_one_stall(&bench, &run);
    }
    scene.wait_nothing_left();
}

fn assert_shrinks_to_one_stall(bench: &Bench, run: &Path) {
    let Bench { scene, server } = bench;
    let done = scene.whitewater(&format!("shrink {} --format json", run.display())).expect(VALID);
    let text = std::fs::read_to_string(run.join("shrunk.toml")).unwrap();
    let shrunk: Json = toml::from_str(&text).unwrap();
    let [fault] = &shrunk["fault"].as_array().expect("a fault remains")[..] else {
        panic!("more than one fault remains: {text}");
    };
    assert_eq!(fault["kind"], "stall", "{text}");
    assert!(server.is_racy(fault["when"]["site"].as_str().unwrap()), "{text}");
    assert!(done.json()["traced_cpu_ms"].as_u64() > Some(0), "{done}");
    let timeline = done.json()["account"].to_string();
    assert!(server.functions.iter().any(|it| timeline.contains(it)), "{done}");
    assert!(timeline.contains(&format!("{}:", server.file)), "{done}");
}

#[test]
#[ignore = "second tier"]
fn default_runs_find_the_lost_write_of_the_go_server() {
    default_runs_find_the_race(&GO, false);
}

#[test]
#[ignore = "second tier"]
fn default_runs_find_the_stale_cache_entry_of_the_rust_server() {
    default_runs_find_the_race(&RUST, false);
}

#[test]
#[ignore = "second tier"]
fn default_runs_find_and_shrink_the_broken_cas_of_the_c_server() {
    default_runs_find_the_race(&C, true);
}

#[test]
#[ignore = "second tier"]
fn no_race_is_found_without_stalls() {
    for bench in [&GO, &RUST, &C].into_iter().filter_map(Bench::new) {
        bench.assert_passes(NO_STALLS, requested_seeds().unwrap_or(2), "out");
        assert!(!bench.scene.runs("out").iter().any(|run| has_effective_stall(run)));
    }
}

#[test]
#[ignore = "second tier"]
fn the_fixed_servers_pass_under_stalls() {
    for bench in [&GO, &RUST, &C].into_iter().filter_map(Bench::new) {
        bench.assert_passes("--option fixed=true", requested_seeds().unwrap_or(4), "out");
        let is_stalled = bench.scene.runs("out").iter().any(|run| has_effective_stall(run));
        assert!(is_stalled, "no stall took effect in the {} server", bench.server.language);
    }
}

/// A scenario that stalls the first thread at `site`, and meanwhile writes 7.
fn stall_with_rival(server: &Server, site: &str) -> String {
    let victim = server.victim;
    format!(
        "{PROLOGUE}\
         [[op]]\nclient = 1\nat = '400ms'\nkey = 'k0'\n{victim}\n\
         [[op]]\nclient = 2\nat = '200ms'\nwhen = {{ site = '{site}' }}\nnode = '@node'\n\
         f = 'write'\nkey = 'k0'\nvalue = 7\n\
         {EPILOGUE}\
         [[fault]]\nkind = 'stall'\nat = '200ms'\nwhen = {{ site = '{site}' }}\nfor = '500ms'\n"
    )
}

/// Checks that a write during a stall at each site exposes the race, and that the fixed server
/// passes.
fn scripts_reproduce_the_race(server: &'static Server, sites: &[&str]) {
    let Some(bench) = Bench::new(server) else { return };
    for (seed, site) in sites.iter().enumerate() {
        let (done, run) = bench.script(&stall_with_rival(server, site), &format!("--seed {seed}"));
        let done = done.expect(VIOLATION);
        let verdict = read_json(&run.join("verdict.json"));
        assert_eq!(check(&verdict, "linearizable")["verdict"], "violation", "{site}: {done}");
        let [event] = &events(&run, "stall")[..] else { panic!("{site}: not one stall: {done}") };
        assert!(event["site"].as_str().unwrap().ends_with(site), "{site}: {event}");
        assert!(server.is_racy(event["function"].as_str().unwrap()), "{site}: {event}");
        assert!(event["file"].as_str().unwrap().ends_with(server.file), "{site}: {event}");
        assert!(event["line"].as_u64() > Some(0) && event["node"] == "n1", "{site}: {event}");
        assert!(names(&done.words(), event), "{event}: {done}");
    }

    let page =
        bench.scene.whitewater("export script/latest --format issue --budget 0s").expect(VALID);
    let unit = if server.language == "go" { "goroutine" } else { "thread" };
    assert!(page.stdout.contains(&format!("In n1, pause the {unit} that reaches")), "{page}");

    let scenario = stall_with_rival(server, sites[0]);
    let (done, run) = bench.script(&scenario, "--seed 0 --option fixed=true");
    done.expect(VALID);
    assert!(has_effective_stall(&run));
}

#[test]
#[ignore = "second tier"]
fn every_form_of_name_selects_a_site_in_go() {
    let (unlock, lock) = ("main.(*store).compact+unlock.1", "main.(*store).compact+lock.2");
    scripts_reproduce_the_race(&GO, &[unlock, lock, "main.trim", &GO.line("trim(compacted)")]);
}

#[test]
#[ignore = "second tier"]
fn every_form_of_name_selects_a_site_in_rust() {
    let line = RUST.line("self.cache.fill(");
    let sites = ["Store::load+unlock.1", "Cache::fill+lock.1", "Cache::fill", &line];
    scripts_reproduce_the_race(&RUST, &sites);
}

#[test]
#[ignore = "second tier"]
fn every_form_of_name_selects_a_site_in_a_c_library() {
    let line = C.line("pthread_rwlock_wrlock(");
    scripts_reproduce_the_race(&C, &["store_cas+unlock.1", "store_cas+lock.2", &line]);
}

#[test]
#[ignore = "second tier"]
fn stalls_at_a_channel_and_a_select_outside_the_window_are_harmless() {
    let Some(bench) = Bench::new(&GO) else { return };
    for (site, code) in
        [("main.main+chan.1", "s.slots <- "), ("main.(*server).maintain+select.1", "select {")]
    {
        let (done, run) = bench.script(&stall_with_rival(&GO, site), "--seed 1");
        let done = done.expect(VALID);
        let [event] = &events(&run, "stall")[..] else { panic!("{site}: not one stall: {done}") };
        assert_eq!(format!("main.go:{}", event["line"]), GO.line(code), "{event}");
    }
}

/// The C server writes to a mapped file, so a single instruction makes a CAS survive a kill.
#[test]
#[ignore = "second tier"]
fn a_kill_at_a_site_precedes_the_next_instruction() {
    let Some(bench) = Bench::new(&C) else { return };
    let assignment = C.line("slot->value = to;");
    for (site, value) in [("store_cas", 1), (&assignment, 1), ("store_cas+unlock.2", 2)] {
        // The prologue's CAS is the first hit.
        let scenario = format!(
            "{PROLOGUE}[[op]]\nclient = 1\nat = '400ms'\nkey = 'k0'\n{CAS}\n{EPILOGUE}\
             [[fault]]\nkind = 'kill-one'\nwhen = {{ site = '{site}', node = 'n1', count = 2 }}\n\
             targets = ['@node']\nfor = '100ms'\n"
        );
        let (done, run) = bench.script(&scenario, "--seed 1");
        done.expect(VALID);
        let history = lines(&run.join("history.jsonl"));
        let completions = |f: &str| -> Vec<&Json> {
            history.iter().filter(|it| it["f"] == f && it["type"] != "invoke").collect()
        };
        let outcomes: Vec<&Json> = completions("cas").iter().map(|it| &it["type"]).collect();
        assert_eq!(outcomes, ["ok", "info"], "{site}");
        assert_eq!(completions("read")[0]["value"], value, "{site}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_scripted_site_that_is_missing_or_never_reached_makes_the_run_unknown() {
    let Some(bench) = Bench::new(&C) else { return };
    // The only CAS runs before the trigger is armed, so the trigger never fires.
    for site in ["store_swap", "store_cas+lock.2"] {
        let when = format!("at = '200ms'\nwhen = {{ site = '{site}' }}");
        for table in [
            format!("[[fault]]\nkind = 'stall'\nfor = '100ms'\n{when}"),
            format!("[[op]]\nclient = 1\nkey = 'k0'\n{READ}\n{when}"),
        ] {
            let (done, _) = bench.script(&format!("{PROLOGUE}{EPILOGUE}{table}"), "--seed 1");
            let done = done.expect(UNKNOWN);
            assert!(done.words().contains(site), "{table}: {done}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_site_trigger_is_refused_without_the_tracer() {
    let scene = Scene::new("sites-refused");
    for table in [
        "[[fault]]\nkind = 'kill-one'\ntargets = ['@node']",
        "[[op]]\nclient = 0\nf = 'read'\nkey = 'k0'",
    ] {
        let file = scene.file("script.toml", format!("{table}\nwhen = {{ site = 'main' }}\n"));
        for mode in ["tcp", "lockstep"] {
            let done = scene.whitewater(&format!("run {file} --mode {mode} --out out"));
            let errors = done.expect(USAGE).errors().join("\n");
            assert!(errors.contains("site") && errors.contains("ptrace"), "{mode}: {errors}");
        }
    }
}

/// A stall that held the OS thread would pin the thread's P (Go's scheduler context). That would
/// block every stop-the-world pause and, if there is only one P, all goroutines.
#[test]
#[ignore = "second tier"]
fn go_serves_and_collects_garbage_while_a_goroutine_is_stalled() {
    let Some(bench) = Bench::new(&GO) else { return };
    let scenario = "faults = []\nrate = 15\n[[fault]]\nkind = 'stall'\nat = '100ms'\nfor = '3s'\n\
                    when = { site = 'main.(*store).cas' }\n";
    let time = |record: &Json| record["time"].as_u64().unwrap();
    let mut cpus = BTreeSet::new();
    for seed in 1..=30 {
        let (done, run) = bench.script(scenario, &format!("--seed {seed} --time-limit 5s"));
        done.expect(VALID);
        let [start, end] = ["inject", "heal"].map(|op| time(&records(&run, "stall", op)[0]));
        let log = format!("logs {} --only log --format json", run.display());
        let log = bench.scene.whitewater(&log).expect(VALID).json();
        let log = log.as_array().unwrap();
        let text = |line: &Json| line["text"].as_str().unwrap().to_owned();
        cpus.extend(log.iter().filter_map(|it| Some(text(it).split_once(" on ")?.1.to_owned())));

        let collections = log.iter().filter(|it| text(it).contains("collected garbage")).map(time);
        let collections: Vec<u64> = collections.filter(|it| (start..end).contains(it)).collect();
        assert!(collections.len() >= 2, "seed {seed}: {start}..{end}: {log:?}");
        let history = lines(&run.join("history.jsonl"));
        let held = history
            .iter()
            .find(|it| it["type"] == "info" && it["process"] != "nemesis")
            .expect("the held CAS times out");
        assert!(held["f"] == "cas" && (start..end).contains(&time(held)), "seed {seed}: {held}");
        let is_served = |it: &Json| {
            it["type"] == "ok"
                && it["key"] != held["key"]
                && (collections[0]..end).contains(&time(it))
        };
        assert!(history.iter().any(is_served), "seed {seed}: no other key was served");
        if seed >= 3 && cpus.len() == 2 {
            break;
        }
    }
    assert_eq!(Vec::from_iter(cpus), ["1 CPUs", "4 CPUs"]);
}

#[test]
#[ignore = "second tier"]
fn coverage_does_not_change_the_schedule() {
    for bench in [&GO, &RUST, &C].into_iter().filter_map(Bench::new) {
        let Server { language, file, functions, .. } = bench.server;
        let observe = |out: &str| {
            let done = bench.run(&format!("{NO_STALLS} --seed 2"), out);
            assert!(!done.is_violation(), "{done}");
            let digest = read_json(&bench.scene.only_run(out).join("run.json"))["digest"].take();
            let system = bench.scene.path("system.toml");
            let list = format!("list sites --system {}", system.display());
            (digest, bench.scene.whitewater(&list))
        };
        let (covered, listed) = observe("covered");
        let listed = listed.expect(VALID).stdout;
        assert!(listed.contains(functions[0]) && listed.contains(file), "{listed}");
        bench.write_system("[sites]\nexclude = ['']\n");
        let (plain, listed) = observe("plain");
        assert!(!listed.stdout.contains(file), "sites remain: {listed}");
        assert!(covered["run"].is_string(), "{covered}");
        assert_eq!(covered, plain, "{language}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_site_on_an_emulated_instruction_counts_each_hit_once() {
    let Some(bench) = Bench::new(&C) else { return };
    let stall = "[[fault]]\nkind = 'stall'\nfor = '10ms'\nwhen = { site = 'ticks', count = 2 }\n";
    let (done, run) = bench.script(&format!("{PROLOGUE}{EPILOGUE}{stall}"), "--seed 1");
    done.expect(VALID);
    let history = lines(&run.join("history.jsonl"));
    let times: Vec<_> =
        history.iter().filter(|it| it["f"] == "cas").map(|it| it["time"].as_u64()).collect();
    let stalled = records(&run, "stall", "inject")[0]["time"].as_u64();
    assert!(times[0] < stalled && stalled < times[1], "the second request is the CAS");
}

#[test]
#[ignore = "second tier"]
fn shards_merge_their_coverage() {
    let Some(bench) = Bench::new(&C) else { return };
    let (scene, system) = (&bench.scene, bench.scene.path("system.toml"));
    let soak = format!(
        "soak --system {} --mode lockstep --faults pause --time-limit 2s --seed 1 --runs 2",
        system.display()
    );
    for shard in 1..=2 {
        scene.whitewater(&format!("{soak} --shard {shard}/2 --out shards/{shard}")).expect(VALID);
    }
    let merged = scene.whitewater("soak merge shards --out merged --format json").expect(VALID);
    let binaries = merged.json()["code_coverage"]["binaries"].take();
    let names: Vec<&Json> = binaries.as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert_eq!(names, ["server", "libstore.so"], "{merged}");
    let lcov = std::fs::read_to_string(scene.path("merged/coverage.lcov")).unwrap();
    assert!(lcov.contains("FNDA:2,store_cas\n") && lcov.contains("FNDA:0,die\n"), "{lcov}");
    let page = std::fs::read_to_string(scene.path("merged/coverage.html")).unwrap();
    assert!(page.contains("store.c"), "{page}");
}
