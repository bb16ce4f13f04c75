//! `whitewater init`, and the partial traces that a first adapter writes. `.ci/kits` runs the kits.

use std::fs;

use results::exit_code::{USAGE, VALID, VIOLATION};

use crate::scene::{Scene, check};

#[test]
fn init_completes_a_partial_kit_and_overwrites_nothing() {
    let scene = Scene::new("init");
    scene.whitewater("init --lang go mine").expect(VALID);
    let (system, job) =
        (scene.path("mine/system.toml"), scene.path("mine/.github/workflows/whitewater.yml"));
    assert!(fs::read_to_string(&system).unwrap().contains("name = \"mine\""));
    fs::remove_file(&job).unwrap();
    scene.whitewater("init --lang go mine").expect(VALID);
    fs::remove_file(&job).unwrap();
    fs::write(&system, "edited").unwrap();
    scene.whitewater("init --lang go mine").expect(USAGE);
    assert_eq!(fs::read_to_string(&system).unwrap(), "edited");
    assert!(!job.exists());
}

#[test]
fn c_and_cpp_share_a_kit() {
    let scene = Scene::new("init-c");
    // A kit that differed would be refused, because init overwrites nothing.
    for language in ["c", "c++", "cpp"] {
        scene.whitewater(&format!("init --lang {language} mine")).expect(VALID);
    }
    for file in ["CMakeLists.txt", "apt-packages.txt", "main.c", "whitewater/whitewater.h"] {
        assert!(scene.path("mine").join(file).is_file(), "{file}");
    }
    scene.whitewater("init --product --lang c other").expect(USAGE);
}

#[test]
fn the_installer_of_the_jobs_names_what_is_missing_and_reuses_a_cached_build() {
    let scene = Scene::new("init-ci");
    scene.whitewater("init --ci gitlab mine").expect(VALID);
    assert!(fs::read_to_string(scene.path("mine/.gitlab-ci.yml")).unwrap().contains("--known"));
    let install = || {
        let mut shell = std::process::Command::new("sh");
        shell.arg("install-whitewater.sh").env_remove("WHITEWATER_URL");
        shell.current_dir(scene.path("mine")).output().unwrap()
    };

    assert!(String::from_utf8_lossy(&install().stderr).contains("repository: set it in"));
    fs::create_dir_all(scene.path("mine/.whitewater/bin")).unwrap();
    std::os::unix::fs::symlink(
        crate::support::whitewater(),
        scene.path("mine/.whitewater/bin/whitewater"),
    )
    .unwrap();
    assert!(install().stdout.starts_with(b"whitewater "));
}

#[test]
fn init_writes_the_schema_that_the_system_file_names() {
    let scene = Scene::new("init-schema");
    scene.whitewater("init mine").expect(VALID);
    fs::remove_dir_all(scene.path("mine/schemas")).unwrap();
    scene.whitewater("init mine").expect(VALID);

    let read = |name: &str| fs::read_to_string(scene.path("mine").join(name)).unwrap();
    let system = read("system.toml");
    let schema = system.lines().next().unwrap().strip_prefix("#:schema ").unwrap();
    assert_eq!(read(schema), include_str!("../../../docs/schemas/system.json"));
}

#[test]
#[ignore = "second tier"]
fn leader_events_alone_decide_election_safety() {
    let scene = Scene::new("trace-events");
    let text = concat!("trace_events = [\"leader\"]\n", include_str!("../../systems/raft.toml"));
    let run = format!("run --system {} --mode lockstep --format json", scene.file("s.toml", text));
    let verdict = scene.whitewater(&format!("{run} --seed 1")).expect(VALID).json();
    assert_eq!(check(&verdict, "election-safety")["verdict"], "valid");
    assert_eq!(check(&verdict, "log-matching")["verdict"], "skipped");
    let broken = format!("{run} --seed 1..7 --nodes 3 --faults partition --bug quorum-one-short");
    let verdicts = scene.whitewater(&broken).expect(VIOLATION).json();
    let mut verdicts = verdicts.as_array().unwrap().iter();
    assert!(verdicts.any(|it| check(it, "election-safety")["verdict"] == "violation"));
}
