//! Every command leaves the files of a project as they were, whatever they are called.
//!
//! A command runs once in a clean project, which shows the names that it uses. It then runs again
//! among files, directories and links of the user's with those names. These tests are skipped
//! without the tracer.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::mem::MaybeUninit;
use std::os::unix::fs::symlink;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use results::RunId;
use results::exit_code::{USAGE, VIOLATION};
use rustix::fs::inotify;
use walkdir::WalkDir;
use workloads::random::Stream;

use crate::fixes::shell;
use crate::packs::project;
use crate::scene::{Outcome, Scene};
use crate::support::{wait_until, whitewater};

const SEED: u64 = 1;

/// The stem of each output that the user names.
const NAMED: &str = "named";

/// The command lines. They run in the project, which has `failed`, `a.toml`, `a.pack` and `history.jsonl`.
const LINES: &[&str] = &[
    "init --lang python .",
    "run a.toml --out .",
    "run a.toml",
    "conform ../ci/system.toml --out . --junit named.xml",
    "soak a.toml --runs 1 --shrink 0s --pack none --out .",
    "soak merge ../soaks --out .",
    "check failed --report named.html",
    "check history.jsonl",
    "reproduce history.jsonl --mode lockstep --nodes 1 --runs 1 --shrink 0s --jobs 1 --out .",
    "replay failed --out .",
    "replay failed --variants 1 --jobs 1 --out .",
    "shrink a.toml --budget 200ms --jobs 1",
    "shrink failed --budget 200ms --jobs 1 --out named.toml",
    "logs failed",
    "debug ../traced/latest --at 100ms --listen",
    "explain failed --repeat 4 --budget 200ms --jobs 1",
    "diff failed ../out/latest",
    "report failed",
    "report a.pack",
    "export failed --format issue --budget 0s --out named.md",
    "export failed --format masked --out named.tar.gz",
    "runs .",
    "serve . --port 0",
    "exec true",
    "maelstrom test -w echo --bin /bin/true --node-count 1 --time-limit 1 --mode lockstep --out .",
    "list systems",
    "doctor",
    "tradeoff ../ci/system.toml --nodes 3 --duration 1s --out .",
    "score --bug lease-outlives-leadership --search random --repeat 1 --cpu 100ms --jobs 1 --seed 1 --out .",
    "completions bash",
    "man",
];

const HISTORY: &str = r#"{"process": 0, "type": "invoke", "f": "write", "key": 1, "value": 1}
{"process": 0, "type": "ok", "f": "write", "key": 1, "value": 1}
{"process": 0, "type": "invoke", "f": "write", "key": 1, "value": 2}
{"process": 0, "type": "ok", "f": "write", "key": 1, "value": 2}
{"process": 1, "type": "invoke", "f": "read", "key": 1, "value": null}
{"process": 1, "type": "ok", "f": "read", "key": 1, "value": 1}
"#;

#[derive(Clone, Copy, Debug)]
enum Kind {
    File,
    /// A file that could be a seed or a process id.
    Number,
    Directory,
    EmptyDirectory,
    Link,
    DanglingLink,
}

impl Kind {
    const ALL: [Kind; 6] = [
        Kind::File,
        Kind::Number,
        Kind::Directory,
        Kind::EmptyDirectory,
        Kind::Link,
        Kind::DanglingLink,
    ];

    /// Puts it in place of whatever is at `path`. The target of a link lies in `own`.
    fn plant(self, path: &Path, own: &Path) {
        remove(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let target = own.join(path.file_name().unwrap());
        let notes = "These are my own notes, which must stay as they are.\n".repeat(4);
        match self {
            Kind::File => fs::write(path, notes),
            Kind::Number => fs::write(path, "42\n"),
            Kind::Directory => {
                fs::create_dir(path).and_then(|()| fs::write(path.join("notes"), notes))
            }
            Kind::EmptyDirectory => fs::create_dir(path),
            Kind::Link => fs::write(&target, notes).and_then(|()| symlink(target, path)),
            Kind::DanglingLink => symlink(target.with_added_extension("absent"), path),
        }
        .unwrap();
    }
}

fn remove(path: &Path) {
    let _ = fs::remove_file(path).or_else(|_| fs::remove_dir_all(path));
}

#[derive(Debug, PartialEq)]
enum Content {
    Directory,
    Link(PathBuf),
    File(blake3::Hash),
}

/// Everything below a directory, by its relative path.
fn contents(root: &Path) -> BTreeMap<PathBuf, Content> {
    let content = |path: &Path| match fs::read_link(path) {
        Ok(target) => Content::Link(target),
        Err(_) if path.is_dir() => Content::Directory,
        Err(_) => Content::File(blake3::hash(&fs::read(path).unwrap_or_default())),
    };
    let paths = WalkDir::new(root).min_depth(1).into_iter().map(|it| it.unwrap().into_path());
    paths.map(|it| (it.strip_prefix(root).unwrap().to_owned(), content(&it))).collect()
}

/// A scene with the directory `clean`, of which each project is a copy.
fn scene() -> Option<Scene> {
    let scene = project()?.allowing_harness_failure();
    let failing = include_str!("../../../results/corpus/lease-during-transfer.toml");
    scene.file("clean/a.toml", failing);
    scene.file("clean/history.jsonl", HISTORY);

    scene.whitewater("run clean/a.toml --out out").expect(VIOLATION);
    scene
        .whitewater("soak clean/a.toml --runs 1 --shrink 0s --pack none --out soaks")
        .expect(VIOLATION);
    scene.whitewater("run --system ci/system.toml --seed 1 --out traced").expect(VIOLATION);
    shell(&scene, "whitewater export out/latest --format pack --out clean/a.pack");
    shell(&scene, "cp -aL out/latest clean/failed; rm clean/failed/report.html");
    Some(scene)
}

/// Runs a command in the project. One that waits for a client is stopped when it says so.
fn execute(scene: &Scene, line: &str) -> Outcome {
    let mut command = Command::new("sh");
    command.args(["-c", r#"cd project && exec "$@" 2>&1"#, "sh"]).arg(whitewater());
    command.args(line.split_whitespace());

    let cache = scene.path("cache");
    let mut running = scene.spawn(command, line, &[("WHITEWATER_CACHE", cache.to_str().unwrap())]);
    if line.contains("--listen") || line.contains("--port") {
        let is_ready = |text: String| text.contains("http://") || text.contains(".gdb");
        wait_until("it listens", || running.has_exited() || is_ready(running.printed()));
        if !running.has_exited() {
            kill(running.pid(), Signal::SIGINT).unwrap();
        }
    }
    running.finish()
}

/// Runs a command in a clean project, and returns the paths that it creates, even for a moment.
fn names_used(scene: &Scene, line: &str) -> BTreeSet<PathBuf> {
    let root = scene.path("project");
    let watcher =
        inotify::init(inotify::CreateFlags::NONBLOCK | inotify::CreateFlags::CLOEXEC).unwrap();
    inotify::add_watch(
        &watcher,
        &root,
        inotify::WatchFlags::CREATE | inotify::WatchFlags::MOVED_TO,
    )
    .unwrap();

    let before = contents(&root);
    let outcome = execute(scene, line);
    let has_run = outcome.code != Some(USAGE.into()) || outcome.stdout.contains("recorded in");
    assert!(has_run, "{line}: {}", outcome.stdout);
    assert_unchanged(&before, &root, line);

    let mut names = BTreeSet::from_iter(contents(&root).into_keys());
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(&watcher, &mut buffer);
    while let Ok(event) = events.next() {
        names.extend(event.file_name().map(|it| PathBuf::from(it.to_str().unwrap())));
    }

    // The id of a run does not recur.
    let has_id = |path: &Path| path.iter().any(|it| it.to_string_lossy().parse::<RunId>().is_ok());
    let is_named = |path: &Path| {
        let name = path.to_string_lossy();
        name == NAMED || name.starts_with(NAMED) && line.split_whitespace().any(|it| it == name)
    };
    names.retain(|it| !before.contains_key(it) && !has_id(it) && !is_named(it));
    names
}

fn assert_unchanged(before: &BTreeMap<PathBuf, Content>, root: &Path, case: &str) {
    let after = contents(root);
    let changed = before.iter().filter(|(path, content)| after.get(*path) != Some(content));
    assert_eq!(Vec::from_iter(changed.map(|(path, _)| path)), [""; 0].map(Path::new), "{case}");

    let through_links =
        after.keys().filter(|it| it.starts_with("own") && !before.contains_key(*it));
    assert_eq!(through_links.count(), 0, "{case}");
}

/// Runs a command among the user's files. If it refuses one by name, it gets another try without it.
fn assert_spared(scene: &Scene, line: &str, mut planted: BTreeMap<&PathBuf, Kind>) {
    let (root, clean) = (scene.path("project"), contents(&scene.path("clean")));
    fs::create_dir_all(root.join("own")).unwrap();
    planted.iter().for_each(|(name, kind)| kind.plant(&root.join(name), &root.join("own")));

    loop {
        let mut before = contents(&root);
        let is_planted = |path: &Path| planted.keys().any(|it| path.starts_with(it));
        before.retain(|path, _| {
            clean.contains_key(path) || path.starts_with("own") || is_planted(path)
        });

        let outcome = execute(scene, line);
        assert_unchanged(&before, &root, &format!("{line}, among {planted:?}"));

        let is_refused = |name: &&&PathBuf| outcome.stdout.contains(&*name.to_string_lossy());
        let refused = planted.keys().filter(is_refused).max_by_key(|it| it.as_os_str().len());
        match refused.copied().filter(|_| outcome.code >= Some(USAGE.into())) {
            Some(name) => {
                remove(&root.join(name));
                planted.remove(name);
            }
            None => return,
        }
    }
}

fn assert_line_spares_files(scene: &Scene, line: &str) {
    let reset = || shell(scene, "rm -rf project; cp -a clean project");
    reset();
    let names = names_used(scene, line);
    let is_leaf = |name: &&PathBuf| !names.iter().any(|it| it != *name && it.starts_with(name));
    let leaves = Vec::from_iter(names.iter().filter(is_leaf));
    if leaves.is_empty() {
        return;
    }

    // The user has replaced the outputs of an earlier call, except the one that was written last.
    let modified = |name: &PathBuf| {
        scene.path("project").join(name).metadata().and_then(|it| it.modified()).ok()
    };
    let last = leaves.iter().max_by_key(|it| modified(it)).filter(|_| leaves.len() > 2);
    let replaced = leaves.iter().filter(|it| Some(*it) != last);
    assert_spared(scene, line, replaced.map(|it| (*it, Kind::File)).collect());

    // Of the paths that lead to an output, one is the user's.
    let (mut draw, mut planted) = (Stream::new(SEED, line).at(0), BTreeMap::new());
    let mut shuffled = Vec::from_iter(&names);
    draw.shuffle(&mut shuffled);
    for name in shuffled {
        if !planted.keys().any(|it: &&PathBuf| it.starts_with(name) || name.starts_with(it)) {
            planted.insert(name, *draw.pick(&Kind::ALL).unwrap());
        }
    }
    reset();
    assert_spared(scene, line, planted);
}

#[test]
fn each_command_has_a_line() {
    // The completion script names all commands and subcommands, as the help does, but for a program.
    let script = Scene::new("commands").whitewater("completions bash").stdout;
    let pattern = regex_lite::Regex::new(r#"cmd="whitewater((?:__[\w-]+)+)""#).unwrap();
    let words = |path: &str| {
        Vec::from_iter(path.split("__").filter(|it| !["", "subcmd"].contains(it))).join(" ")
    };
    let commands = BTreeSet::from_iter(pattern.captures_iter(&script).map(|it| words(&it[1])));

    assert!(commands.contains("soak merge"), "{commands:?}");
    for command in commands.iter().filter(|it| !it.contains("help")) {
        assert!(
            LINES.iter().any(|it| format!("{it} ").starts_with(&format!("{command} "))),
            "{command}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn no_command_changes_a_file_of_the_user() {
    let Some(scene) = scene() else { return };
    let fails = |line: &&&str| catch_unwind(|| assert_line_spares_files(&scene, line)).is_err();
    assert_eq!(Vec::from_iter(LINES.iter().filter(fails)), [&""; 0]);
}

#[test]
#[ignore = "second tier"]
fn a_build_in_the_project_changes_only_its_output() {
    let Some(scene) = scene() else { return };
    shell(&scene, "cp -a ci/. clean");
    let system = fs::read_to_string(scene.path("ci/system.toml")).unwrap();
    let build =
        format!("build = ['touch', '{{system_dir}}/{NAMED}']\nbuilds = '{{system_dir}}/{NAMED}'");
    scene.file("clean/system.toml", format!("{build}\n{system}"));

    assert_line_spares_files(&scene, "run --system system.toml --seed 1 --rebuild --out .");
}
