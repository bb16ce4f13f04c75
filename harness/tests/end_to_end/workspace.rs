//! Rules of the source tree: dependencies between crates, folders and files, and forbidden constructs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use regex_lite::Regex;
use serde_json::Value as Json;
use walkdir::{DirEntry, WalkDir};

/// Each crate, and the crates that it may depend on; docs/internals/architecture.md says why.
const DEPENDENCIES: &[(&str, &str)] = &[
    ("protocol", ""),
    ("raft", "protocol"),
    ("checker", "protocol"),
    ("workloads", "protocol checker"),
    ("results", "protocol checker"),
    ("report", "protocol checker results"),
    ("tracer", ""),
    ("cluster", "protocol checker workloads results report tracer"),
    ("engine", "protocol checker workloads results tracer cluster"),
    ("judge", "protocol checker workloads results report tracer cluster"),
    ("search", "protocol checker workloads results report tracer cluster engine judge"),
    (
        "whitewater",
        "protocol checker workloads results report tracer cluster engine judge search raft",
    ),
];

/// Further dependencies of tests: the reference node's tests use the checker.
const DEV_DEPENDENCIES: &[(&str, &str)] = &[("raft", "checker")];

/// The crate of the reference node, and the only file of the harness that may name it. The name is
/// split so that this file does not contain it.
const REFERENCE_NODE: (&str, &str) = (concat!("whitewater", "_raft"), "harness/src/main.rs");

/// The folders within each crate of the harness, lowest first. A folder may not import a later one.
/// `*` stands for the others.
const LAYERS: &[(&str, &str)] = &[
    ("harness/cluster/src", "* manifest host net system secrets programs observe nemesis"),
    ("harness/engine/src", "coordinator driver *"),
    ("harness/judge/src", "* triage"),
    ("harness/search/src", "suite run pack *"),
    ("harness/src", "browse debug exec conform cli *"),
];

/// Longest source file, in non-blank lines.
const LINES_MAX: usize = 700;

/// Test files that may sleep: polling helpers such as `wait_until`, and programs that exist to sleep.
const MAY_SLEEP: &[&str] = &[
    "harness/examples/misbehaving-node.rs",
    "harness/tests/fixtures/runtimes/server.rs",
    "harness/tests/network.rs",
    "harness/tests/support/mod.rs",
    "node/raft/tests/processes/cluster.rs",
    "tracer/tests/machine/programs.rs",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap()
}

fn cargo(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(args)
        .arg("--offline")
        .current_dir(root())
        .output()
        .expect("cargo can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo prints UTF-8")
}

fn packages() -> Vec<Json> {
    let metadata = cargo(&["metadata", "--no-deps", "--format-version", "1"]);
    let metadata: Json = serde_json::from_str(&metadata).unwrap();
    metadata["packages"].as_array().expect("packages").clone()
}

fn short_name(package: &Json) -> &str {
    package["name"].as_str().unwrap().trim_start_matches("whitewater-")
}

#[test]
fn crates_have_only_the_allowed_dependencies() {
    let packages = packages();
    let allowed: BTreeMap<&str, &str> = DEPENDENCIES.iter().copied().collect();
    let names: BTreeSet<&str> = packages.iter().map(short_name).collect();
    let known: BTreeSet<&str> = allowed.keys().copied().collect();
    assert_eq!(names, known, "DEPENDENCIES must list exactly the crates of the workspace");
    for package in &packages {
        let name = short_name(package);
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let used = short_name(dependency);
            let is_tested_by =
                dependency["kind"] == "dev" && DEV_DEPENDENCIES.contains(&(name, used));
            if names.contains(used) && !is_tested_by {
                assert!(allowed[name].split(' ').any(|it| it == used), "{name} may not use {used}");
            }
        }
        assert_eq!(package["license"], "MIT OR Apache-2.0", "{name}");
        assert_eq!(package["edition"], "2024", "{name}");
    }
}

/// If the crates' features differed between `cargo run` and `cargo test --workspace`, alternating
/// the two commands would recompile nearly everything. A feature that only tests need belongs in
/// the workspace's table of dependencies.
#[test]
fn the_program_uses_its_dependencies_with_the_features_that_tests_use() {
    let crates = |selection: &[&str]| -> BTreeSet<String> {
        let format = ["--prefix", "none", "--format", "{p} with features: {f}"];
        let tree = cargo(&[&["tree"], selection, &format].concat());
        tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let tests = crates(&["--workspace", "--edges", "normal,build,dev"]);
    let program = crates(&["--package", "whitewater", "--edges", "normal,build"]);
    assert!(program.len() > 50, "the dependencies were not found: {program:?}");
    let differing: Vec<&String> = program.difference(&tests).collect();
    assert!(differing.is_empty(), "{differing:#?}");
}

/// All Rust sources of the workspace, as paths relative to its root.
fn sources() -> Vec<String> {
    let root = root();
    let folders: Vec<PathBuf> = packages()
        .iter()
        .map(|package| {
            let manifest = Path::new(package["manifest_path"].as_str().unwrap());
            manifest.parent().unwrap().to_owned()
        })
        .collect();

    // Skip build output and downloads.
    let is_skipped = |entry: &DirEntry| {
        let name = entry.file_name().to_string_lossy();
        name == "target" || name == "peers" || name.starts_with('.')
    };
    let walk = |it| WalkDir::new(it).min_depth(1).into_iter().filter_entry(|it| !is_skipped(it));
    let found: BTreeSet<String> = folders
        .iter()
        .flat_map(walk)
        .map(|it| it.unwrap().path().strip_prefix(&root).unwrap().display().to_string())
        .filter(|it| it.ends_with(".rs"))
        .collect();
    assert!(found.len() > 50, "the sources were not found: {found:?}");
    found.into_iter().collect()
}

/// For each module outside of tests, the modules of its crate that it names by a `crate::` or `super::`
/// path. A module is its file's path without `.rs` or `/mod.rs`.
fn imports() -> BTreeMap<PathBuf, BTreeSet<PathBuf>> {
    let regex = |pattern| Regex::new(pattern).unwrap();
    let (test_file, suffix) = (regex(r"[/_](tests?|testing)(/|\.rs)"), regex(r"(/mod|/lib)?\.rs$"));
    let import = regex(r"^((?:crate|super)(?:::\w+)*)(?:::\{([^;]*)\};)?");
    let files = sources().into_iter().filter(|it| it.contains("/src/") && !test_file.is_match(it));
    let files: BTreeMap<PathBuf, String> =
        files.map(|it| (suffix.replace(&it, "").into_owned().into(), it)).collect();
    let resolve = |from: &Path, path: &str| {
        let mut module = from.to_owned();
        for segment in path.split("::").map(str::trim).filter(|it| !it.is_empty()) {
            match segment {
                "crate" => module = from.ancestors().find(|it| it.ends_with("src")).unwrap().into(),
                "super" => _ = module.pop(),
                name if files.contains_key(&module.join(name)) => module.push(name),
                _ => break,
            }
        }
        module
    };
    let mut imports = BTreeMap::new();
    for (module, file) in &files {
        let text = std::fs::read_to_string(root().join(file)).unwrap();
        let lines = text.lines().take_while(|it| !(it.ends_with('{') && it.contains("mod test")));
        let code = Vec::from_iter(lines.filter_map(|line| line.split("//").next())).join(" ");
        let starts = code.match_indices("crate::").chain(code.match_indices("super::"));
        let starts = starts.filter(|(at, _)| !code[..*at].ends_with(['_', ':']));
        let mut used = BTreeSet::new();
        for found in starts.filter_map(|(at, _)| import.captures(&code[at..])) {
            let items = found.get(2).map_or("", |it| it.as_str()).split(',');
            used.extend(items.map(|item| resolve(module, &format!("{}::{item}", &found[1]))));
        }
        imports.insert(module.clone(), used);
    }
    imports
}

#[test]
fn the_folders_of_the_harness_form_layers() {
    let layer = |module: &Path| {
        let (root, layers) = LAYERS.iter().find(|(root, _)| module.starts_with(root))?;
        let folder = module.strip_prefix(root).unwrap().iter().next()?;
        let position = |name: &str| layers.split(' ').position(|it| it == name);
        position(folder.to_str()?).or(position("*"))
    };
    let mut upward = Vec::new();
    for (module, used) in imports().into_iter().filter(|(module, _)| layer(module).is_some()) {
        let higher = used.into_iter().filter(|it| layer(it) > layer(&module));
        upward.extend(higher.map(|it| format!("{} imports {}", module.display(), it.display())));
    }
    assert!(upward.is_empty(), "{upward:#?}");
}

/// Imports between a module and its ancestors do not count.
#[test]
fn no_files_import_each_other_in_a_cycle() {
    let mut imports = imports();
    for (module, used) in &mut imports {
        used.retain(|it| !it.starts_with(module) && !module.starts_with(it));
    }
    assert!(imports.values().flatten().count() > 500, "the imports were not found");
    // Remove sources and sinks until only cycles, and the paths between them, are left.
    loop {
        let left: BTreeSet<PathBuf> = imports.keys().cloned().collect();
        let imported: BTreeSet<PathBuf> = imports.values().flatten().cloned().collect();
        imports.retain(|module, used| {
            used.retain(|it| left.contains(it));
            !used.is_empty() && imported.contains(module)
        });
        if imports.len() == left.len() {
            break;
        }
    }
    assert!(imports.is_empty(), "{imports:#?}");
}

/// The violations in a file, as line number and rule.
fn broken_rules(path: &str, text: &str) -> Vec<(usize, &'static str)> {
    // The words are split so that this file does not break its own rules.
    let never = [
        (concat!("to", "do!("), "leaves something undone"),
        (concat!("unimple", "mented!("), "leaves something undone"),
        (concat!("FIX", "ME"), "leaves something undone"),
        (concat!("TO", "DO"), "leaves something undone"),
        (concat!("#[ig", "nore"), "a test that does not run: pin today's result instead"),
        (concat!("#[all", "ow("), "use `expect` with a reason"),
    ];
    let is_test = ["/tests/", "/examples/", "/benches/"].iter().any(|part| path.contains(part));
    let mut broken = Vec::new();
    for (at, line) in text.lines().enumerate() {
        // `.ci/run` runs these.
        if line.trim() == concat!("#[ig", "nore = \"second tier\"]") {
            continue;
        }
        broken.extend(
            never.iter().filter(|(word, _)| line.contains(word)).map(|(_, rule)| (at + 1, *rule)),
        );
        let sleeps = ["thread::sl", "time::sl"].iter().any(|s| line.contains(&format!("{s}eep(")));
        if is_test && sleeps && !MAY_SLEEP.contains(&path) {
            broken.push((at + 1, "wait for a condition, not for a time"));
        }
    }
    let mut non_blank = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    if let Some((at, _)) = non_blank.nth(LINES_MAX) {
        broken.push((at + 1, "a file this long does two jobs"));
    }
    broken
}

#[test]
fn the_sources_are_tidy() {
    let root = root();
    let sources = sources();
    for path in &sources {
        let text = std::fs::read_to_string(root.join(path)).unwrap();
        let broken = broken_rules(path, &text);
        assert!(broken.is_empty(), "{path}: {broken:?}");
    }
    for path in MAY_SLEEP {
        assert!(sources.iter().any(|source| source == path), "the exemption of {path} is dead");
        let text = std::fs::read_to_string(root.join(path)).unwrap();
        assert!(text.contains("sleep("), "the exemption of {path} is not needed");
    }
}

#[test]
fn the_harness_names_the_reference_node_in_its_entry_point_alone() {
    let (name, entry_point) = REFERENCE_NODE;
    let root = root();
    let naming: Vec<String> = sources()
        .into_iter()
        .filter(|path| path.starts_with("harness/"))
        .filter(|path| std::fs::read_to_string(root.join(path)).unwrap().contains(name))
        .collect();
    assert_eq!(naming, [entry_point]);
}

#[test]
fn untidy_sources_are_detected() {
    let path = "harness/tests/x.rs";
    for text in [
        concat!("    to", "do!()"),
        concat!("// FIX", "ME later"),
        concat!("#[ig", "nore]"),
        concat!("#[all", "ow(dead_code)]"),
        concat!("std::thread::sl", "eep(second)"),
        &"x\n".repeat(LINES_MAX + 1),
    ] {
        assert_eq!(broken_rules(path, text).len(), 1, "{text:?}");
    }
    assert!(broken_rules("harness/src/x.rs", concat!("std::thread::sl", "eep(x)")).is_empty());
    assert!(broken_rules(path, &"x\n\n".repeat(LINES_MAX)).is_empty());
}
