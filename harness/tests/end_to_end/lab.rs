//! Solutions of MIT's Raft lab, given as directories. All are variants of `fixtures/lab`.

use std::path::Path;

use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Outcome, Scene, check};

const INVARIANTS: [&str; 5] = [
    "election-safety",
    "leader-append-only",
    "log-matching",
    "leader-completeness",
    "state-machine-safety",
];

const SHORT: &str = "--time-limit 5s --format json";

fn source(name: &str) -> String {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/lab/src");
    std::fs::read_to_string(sources.join(name)).unwrap()
}

/// The fixture with these replacements, each of which must apply.
fn raft_with(edits: &[(&str, &str)]) -> String {
    edits.iter().fold(source("raft1/raft.go"), |text, (old, new)| {
        assert!(text.contains(old), "{old}");
        text.replace(old, new)
    })
}

/// A scene with a solution of 2025 in `labs`, which lacks the course's packages.
fn scene_with(raft: &str) -> Option<Scene> {
    let scene = Scene::new("lab");
    scene.file("labs/src/go.mod", source("go.mod"));
    scene.file("labs/src/raft1/raft.go", raft);
    allows_with(&scene, "traced-programs", Some("go")).then_some(scene)
}

fn whitewater(scene: &Scene, args: &str) -> Outcome {
    let cache = scene.path("cache");
    scene.start_with(args, &[("WHITEWATER_CACHE", cache.to_str().unwrap())]).finish()
}

fn assert_all_checked(verdict: &Json) {
    for name in INVARIANTS.iter().chain(&["apply-order", "linearizable"]) {
        assert_eq!(check(verdict, name)["verdict"], "valid", "{name}");
    }
}

fn not_covered(verdict: &Json) -> &str {
    check(verdict, "not-covered")["reason"].as_str().unwrap()
}

#[test]
#[ignore = "second tier"]
fn a_solution_is_only_read_and_each_edit_is_built() {
    let raft = raft_with(&[]);
    let Some(scene) = scene_with(&raft) else { return };
    let run = || whitewater(&scene, &format!("run --system labs {SHORT}"));
    assert_all_checked(&run().expect(VALID).json());
    let files = |name| std::fs::read_dir(scene.path(name)).unwrap().count();
    assert_eq!([files("labs"), files("labs/src"), files("labs/src/raft1")], [1, 2, 1]);
    assert!(!run().expect(VALID).stderr.contains("building"));

    let line =
        raft.lines().position(|it| it.contains("rf.Log = append(rf.Log, Entry{")).unwrap() + 1;
    let place = format!("labs/src/raft1/raft.go:{line}");
    scene.file("labs/src/raft1/raft.go", raft_with(&[("Entry{rf.Term, command}", "missing")]));
    let error = run().expect(USAGE).errors().concat();
    assert!(error.contains(&place) && error.contains("undefined: missing"), "{error}");

    // The experiment's commands are shorter than those of clients.
    let panics = "Entry{rf.Term, []any{command}[len(command.(string))/20]}";
    scene.file("labs/src/raft1/raft.go", raft_with(&[("Entry{rf.Term, command}", panics)]));
    let error = run().expect(USAGE).stderr;
    assert!(error.contains("index out of range") && error.contains(&place), "{error}");
}

#[test]
#[ignore = "second tier"]
fn an_edit_of_any_imported_package_is_built() {
    // Each import path, and the directory of its package.
    let packages = [
        ("MODULE/results", "labs/src/results"),
        ("MODULE/a/b/c/d/e", "labs/src/a/b/c/d/e"),
        ("MODULE/linked", "elsewhere"),
        ("example.org/vendored", "labs/src/vendor/example.org/vendored"),
        ("example.org/replaced", "labs/replaced"),
    ];
    let module = source("go.mod");
    let name = module.split_whitespace().nth(1).unwrap();
    let Some(scene) = scene_with(&raft_with(&[])) else { return };

    let imports =
        packages.map(|(path, _)| format!("import _ {:?}\n", path.replace("MODULE", name)));
    scene.file("labs/src/raft1/imports.go", format!("package raft\n{}", imports.concat()));
    let replace =
        "require example.org/replaced v0.0.0\nreplace example.org/replaced => ../replaced";
    scene.file("labs/src/go.mod", format!("{module}\n{replace}\n"));
    scene.file("labs/replaced/go.mod", "module example.org/replaced\n");
    packages.iter().for_each(|(_, at)| _ = scene.file(&format!("{at}/a.go"), "package helper\n"));
    std::os::unix::fs::symlink(scene.path("elsewhere"), scene.path("labs/src/linked")).unwrap();

    let list = || whitewater(&scene, "list options --system labs");
    list().expect(VALID);
    // A failed build empties the stamp, which is restored so that each edit meets a current build.
    let mut cache = std::fs::read_dir(scene.path("cache")).unwrap().flatten();
    let folder = cache.find(|it| it.path().join("node").is_file()).unwrap().path();
    let records = ["node", ".node.inputs", ".node.depfile"].map(|it| folder.join(it));
    let records = records.map(|path| (std::fs::read(&path).unwrap(), path));

    for (_, directory) in packages {
        assert!(!list().expect(VALID).stderr.contains("building"), "before {directory}");
        let added = scene.file(&format!("{directory}/b.go"), "package helper\nvar _ = missing\n");
        assert!(list().expect(USAGE).words().contains("undefined: missing"), "{directory}");

        std::fs::remove_file(added).unwrap();
        records.iter().for_each(|(bytes, path)| std::fs::write(path, bytes).unwrap());
    }
}

#[test]
#[ignore = "second tier"]
fn planted_mistakes_are_found_with_their_rule_and_harmless_ones_are_not() {
    let Some(scene) = scene_with(&raft_with(&[])) else { return };
    let search = |mistake: &str, seeds: u32| {
        let flags =
            format!("--env MISTAKE={mistake} --seed 1..{seeds} --until violation --out {mistake}");
        whitewater(&scene, &format!("run --system labs/src/raft1 {flags} --jobs 1"))
    };

    for (mistake, words) in [
        ("keeps-suffix", ["kept entries that conflict", "Figure 13"]),
        ("late-snapshot", ["on applyCh after", "Figure 2"]),
        ("forgets-vote", ["vote", "Figure 2"]),
    ] {
        let text = search(mistake, 200).expect(VIOLATION).words();
        assert!(words.iter().all(|it| text.contains(it)), "{text}");
    }
    let replay = whitewater(&scene, "replay late-snapshot/latest").expect(VIOLATION).words();
    assert!(replay.contains("identical"), "{replay}");

    for oddity in ["saves-twice", "clears-own-vote"] {
        search(oddity, 4).expect(VALID);
    }
}

#[test]
#[ignore = "second tier"]
fn a_solution_of_2018_may_extend_its_persister_use_its_tests_and_write_logs() {
    let raft = raft_with(&[
        ("\"fixture/", "\""),
        ("\ttester \"tester1\"\n", ""),
        ("*tester.Persister", "*Persister"),
        ("rf.persister.Save(", "rf.persister.saveTwice("),
        ("rand.Intn(400)", "rand.Intn(spread)"),
        // Without a go.mod, all iterations of a loop share its variable.
        ("for peer := range rf.peers {", "for peer := range rf.peers {\npeer := peer"),
    ]);
    let persister = source("tester1/persister.go").replace("package tester", "package raft")
        + "func (p *Persister) saveTwice(a, b []byte) { p.Save(a, b); p.Save(a, b) }\n";
    let tests = "package raft\nimport (\"os\"; \"testing\")\nconst spread = 400\nfunc TestNothing(*testing.T) {}\n\
        func init() { if _, err := os.OpenFile(\"logs/a\", os.O_CREATE|os.O_EXCL, 0o600); err != nil { panic(err) } }\n";

    let Some(scene) = scene_with("") else { return };
    scene.file("old/src/raft/raft.go", raft.replace('\n', "\r\n"));
    scene.file("old/src/raft/persister.go", persister);
    scene.file("old/src/raft/test_test.go", tests);
    scene.file("old/src/raft/logs/a", "");
    assert_all_checked(
        &whitewater(&scene, &format!("run --system old {SHORT}")).expect(VALID).json(),
    );
}

#[test]
#[ignore = "second tier"]
fn the_verdict_names_missing_parts_and_fields_until_a_tag_names_them() {
    let forgets = ("rf.persister.Save(buffer.Bytes(), rf.snapshot)", "");
    let obscure = [
        ("role            string", "x int"),
        (" role: \"follower\",", ""),
        ("rf.role", "rf.x"),
        ("\"follower\"", "0"),
        ("\"candidate\"", "1"),
        ("\"leader\"", "2"),
        forgets,
    ];
    let raft = raft_with(&obscure);
    let Some(scene) = scene_with(&raft) else { return };
    let run = || whitewater(&scene, &format!("run --system labs {SHORT}")).expect(VALID).json();

    let verdict = run();
    let missing = ["crashes", "snapshots", "identified as `role`"];
    assert!(missing.iter().all(|it| not_covered(&verdict).contains(it)), "{verdict}");
    assert_eq!(check(&verdict, "log-matching")["verdict"], "skipped");

    scene.file("labs/src/raft1/raft.go", raft.replace("x int\n", "x int `whitewater:\"role\"`\n"));
    let verdict = run();
    assert_all_checked(&verdict);
    assert!(!not_covered(&verdict).contains("`role`"), "{verdict}");
}

/// The fixture, but it keeps this many entries behind its snapshot.
fn keeping(entries: u32) -> String {
    let trims = format!(
        "rf.Index, rf.IndexTerm = index, rf.termAt(index)\nbase := max(rf.Base, index-{entries})\n\
         rf.Log, rf.Base, rf.snapshot = slices.Clone(rf.Log[base-rf.Base:]), base, snapshot"
    );
    raft_with(&[
        ("Term, Vote, Base int", "Term, Vote, Base, Index, IndexTerm int"),
        ("rf.Base, rf.Base\n", "rf.Index, rf.Index\n"),
        ("if index > rf.Base {", "if index > rf.Index {"),
        (
            "rf.Log, rf.Base, rf.snapshot = slices.Clone(rf.Log[index-rf.Base:]), index, snapshot",
            &trims,
        ),
        (
            "args.Snapshot, args.Index\n",
            "args.Snapshot, args.Index\nrf.Index, rf.IndexTerm = args.Index, args.IndexTerm\n",
        ),
        (
            "\"InstallSnapshot\", rf.snapshot\n",
            "\"InstallSnapshot\", rf.snapshot\nargs.Index, args.IndexTerm = rf.Index, rf.IndexTerm\n",
        ),
        ("rf.Base, SnapshotTerm: rf.Log[0].Term", "rf.Index, SnapshotTerm: rf.IndexTerm"),
        ("rf.applied >= rf.Base", "rf.applied >= rf.Index"),
        ("max(rf.Base, rf.applied+1)", "max(rf.Index, rf.applied+1)"),
    ])
}

#[test]
#[ignore = "second tier"]
fn entries_behind_the_snapshot_are_read_or_else_not_guessed_at() {
    let Some(scene) = scene_with(&keeping(5)) else { return };
    let run = || whitewater(&scene, "run --system labs --format json").expect(VALID).json();
    assert_all_checked(&run());

    // The experiment never sees this log trimmed.
    scene.file("labs/src/raft1/raft.go", keeping(128));
    assert!(not_covered(&run()).contains("`first-index`"));
}
