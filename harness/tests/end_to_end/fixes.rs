//! A rebuild may move the schedule, and must not make a remaining bug look fixed. These tests are skipped
//! without the tracer.

use std::process::Command;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::own_networks::allows_with;
use crate::scene::Scene;

const SYSTEM: &str = r#"
name = "shards"
command = ["{system_dir}/shards"]
ports = { client = 7000 }
timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
defaults = { mode = "lockstep", nodes = 1, time_limit = "1s", recovery_limit = "1s", faults = [] }
model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
alarms = ["CORRUPT "]
"#;
pub const TEST: &str = "--system system.toml --commands ./ask";

pub fn shell(scene: &Scene, line: &str) -> String {
    let folder = crate::support::whitewater().parent().unwrap().display();
    let path = format!("{folder}:{}", std::env::var("PATH").unwrap());
    let mut command = Command::new("sh");
    command.args(["-ec", line]);
    scene.spawn(command, line, &[("PATH", &path)]).finish().expect(0).stdout
}

pub fn build(scene: &Scene, flags: &str) {
    shell(scene, &format!("cc -o shards shards.c {flags}"));
}

/// A scene with the server's source, its system file and a test command.
pub fn server() -> Option<Scene> {
    let scene =
        Some(Scene::new("fixes")).filter(|it| allows_with(it, "traced-programs", Some("cc")))?;
    scene.file("shards.c", include_str!("../fixtures/shards.c"));
    scene.file("system.toml", SYSTEM);
    // Without a shell, each invocation has one exec instead of two.
    scene.file("ask", format!("#!{} ask\n", scene.path("client").display()));
    shell(&scene, "cc -o client shards.c; chmod +x ask");
    Some(scene)
}

/// A scene whose run `found/latest` fails, with a seed that passes with `-DBANNER`.
fn failure() -> Option<Scene> {
    let scene = server()?;
    let fails = |flags, seed| {
        build(&scene, flags);
        scene.whitewater(&format!("run {TEST} --seed {seed} --out found")).is_violation()
    };
    assert!((1..99).any(|seed| !fails("-DBANNER", seed) && fails("", seed)));
    Some(scene)
}

#[test]
#[ignore = "second tier"]
fn a_replay_says_whether_a_rebuild_keeps_the_history() {
    let Some(scene) = failure() else { return };
    for (flags, code, sentence) in [
        ("-DLOGS", VIOLATION, "the history is the same, and the failure recurs"),
        ("-DFIXED", UNKNOWN, "the history first differs at operation"),
    ] {
        shell(&scene, &format!("cc -o rebuilt shards.c {flags}"));
        let replay = "replay found/latest --binary ./rebuilt --out out";
        let done = scene.whitewater(replay).expect(code);
        assert!(done.words().contains(sentence), "{done}");

        let json = scene.whitewater(&format!("{replay} --format json")).json();
        assert_eq!(json["history"]["same_failure"], code == VIOLATION);
    }
}

#[test]
#[ignore = "second tier"]
fn time_passes_beside_a_busy_thread_and_the_wall_limit_acts() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED -DPOLLS=600");
    scene.whitewater(&format!("run {TEST} --seed 1 --repeat 2 --out out")).expect(VALID);

    build(&scene, "-DFIXED -DSLOW");
    let done = scene.whitewater(&format!("run {TEST} --seed 1 --wall-limit 5s --out out"));
    assert!(done.expect(UNKNOWN).words().contains("wall"));
}

#[test]
#[ignore = "second tier"]
fn a_shrunk_test_tells_a_rebuild_from_a_fix() {
    let Some(scene) = failure() else { return };
    scene.whitewater("shrink found/latest --mark must-stay-fixed --out tests/a.toml").expect(VALID);
    let test = |flags, more: &str, code, words| {
        build(&scene, flags);
        let done = scene.whitewater(&format!("run --regressions tests {more}")).expect(code);
        assert!(done.words().contains(words), "{done}");
    };
    test("-DBANNER", "", VIOLATION, "fails again");
    test("-DFIXED", "", VALID, "stays fixed; it recurs in 0 of");
    test("-DFIXED", "--for 0s", UNKNOWN, "decided runs are needed");
    test("-DFIXED -DTWO", "", VIOLATION, "its own failure did not recur");

    let text = std::fs::read_to_string(scene.path("tests/a.toml")).unwrap();
    scene.file("tests/a.toml", text.replace("must-stay-fixed", "must-fail"));
    test("-DBANNER", "", VALID, "fails as expected");
    test("-DFIXED", "", UNKNOWN, "any more");

    // Another failure does not end the search for its own.
    build(&scene, "-DFIXED -DTWO");
    let rows = scene.whitewater("run --regressions tests --format json").expect(VIOLATION).json();
    let counts = rows[0]["other_failures"].as_object().unwrap().values();
    assert!(counts.filter_map(|it| it.as_u64()).max() > Some(6), "{rows}");

    scene.file("tests/a.toml", text.split("[expect.evidence]").next().unwrap());
    test("-DFIXED", "", VALID, "another version of whitewater");
}

#[test]
#[ignore = "second tier"]
fn variations_need_evidence_and_tell_failures_apart() {
    let Some(scene) = failure() else { return };
    let replay = |more: &str| scene.whitewater(&format!("replay found/latest --out out {more}"));
    shell(&scene, "cc -o fixed shards.c -DFIXED");
    let measured = replay("--variants 4 --binary ./fixed --format json").expect(UNKNOWN).json();
    assert!(measured["recurrence"]["before"]["runs"].as_u64() >= Some(4), "{measured}");

    // A fix in the system file itself leaves no build on which to measure the earlier rate.
    scene.file("system.toml", SYSTEM.replace("/shards", "/fixed"));
    let edited = replay("--variants 1").expect(UNKNOWN);
    assert!(edited.words().contains("name a corrected copy with --system"), "{edited}");
    shell(&scene, "mv system.toml fixed.toml");
    scene.file("system.toml", SYSTEM);
    let advised = replay("--variants 2 --system fixed.toml --format json");
    assert_eq!(advised.expect(UNKNOWN).json()["recurrence"]["before"]["runs"], 2);

    for (flags, more, code) in [
        ("-DFIXED", "--variants 19", UNKNOWN),
        ("-DFIXED -DTWO", "--variants 20 --same-failure", VALID),
        ("-DFIXED -DTWO", "--variants 2", VIOLATION),
        ("-DFIXED -DOTHER", "--variants 20 --same-failure", UNKNOWN),
        ("-DBANNER", "--variants 30 --same-failure", VIOLATION),
        ("", "--variants 2 --same-failure=linearizable", USAGE),
    ] {
        build(&scene, flags);
        replay(more).expect(code);
    }
}

#[test]
#[ignore = "second tier"]
fn the_bisect_script_of_the_guide_ignores_an_unrelated_bug() {
    let Some(scene) = failure().filter(|it| allows_with(it, "traced-programs", Some("git"))) else {
        return;
    };
    let script = include_str!("../../../docs/examples/bisect.sh");
    let script = script.replace("make build", "cc -o shards shards.c $(cat flags)");
    scene.file(
        "bisect",
        script.replace("/path/to/failing-run", "found/latest").replace("bin/etcd", "shards"),
    );

    let first_bad = shell(
        &scene,
        r#"git init -q; git config user.name a; git config user.email a@example.org
        for flags in -DFIXED '-DFIXED -DOTHER' '-DBANNER -DOTHER' -DOTHER; do
          echo "$flags" >flags; git add flags; git commit -qm "$flags"
        done
        git bisect start HEAD HEAD~3 >&2; git bisect run sh bisect >&2; git log -1 --format=%s bisect/bad"#,
    );
    assert_eq!(first_bad, "-DBANNER -DOTHER\n");
}

#[test]
#[ignore = "second tier"]
fn an_edited_record_and_a_damaged_side_file_are_named() {
    let Some(scene) = failure() else { return };
    for file in ["starts.jsonl", "episodes.json", "antithesis/0/calls.jsonl"] {
        shell(
            &scene,
            &format!(
                "rm -rf copy; cp -rL found/latest copy; cd copy; mkdir -p antithesis/0; echo 7 >{file}"
            ),
        );
        let damaged = format!("{} is damaged", file.rsplit('/').next().unwrap());
        assert!(scene.whitewater("check -v copy").expect(VIOLATION).words().contains(&damaged));
    }
    assert!(!scene.whitewater("check -v found/latest").words().contains("damaged"));

    scene
        .whitewater("run --mode lockstep --nodes 3 --faults kill --seed 1 --out old")
        .expect(VALID);
    scene.whitewater("replay old/latest --out new").expect(VALID);
    shell(&scene, "sed -i s/SIGKILL/SIGTERM/ old/latest/faults.jsonl");
    scene.whitewater("replay old/latest --out new").expect(UNKNOWN);
}

#[test]
#[ignore = "second tier"]
fn nights_name_what_precedes_a_failure_and_call_it_new_recurring_and_gone() {
    let Some(scene) = failure() else { return };
    scene.file("system.toml", format!("{SYSTEM}env = {{ TOKEN = 'open-sesame' }}"));
    let night = |flags, runs, code, status: Option<&str>| {
        build(&scene, flags);
        let soak = format!("soak {TEST} --seed {runs} --out nights --format json");
        let summary = scene.whitewater(&soak).expect(code).json();
        assert_eq!(summary["causes"][0]["status"].as_str(), status, "{summary}");
        std::fs::read_to_string(scene.path("nights/latest/summary.md")).unwrap()
    };

    night("-DFIXED", "1 --runs 1 --shrink 0s", VALID, None);
    let page = night("", "1 --runs 30 --shrink 0s", VIOLATION, Some("new"));
    assert!(page.contains("others: `<b>spare</b> shard for OMITTED`"), "{page}");
    let passes =
        |seed: &u32| !scene.whitewater(&format!("run {TEST} --seed {seed}")).is_violation();
    let lucky =
        format!("soak {TEST} --seed {} --runs 1 --shrink 1s", (1..99).find(passes).unwrap());
    scene.whitewater(&format!("{lucky} --out alone")).expect(VALID);
    let retried =
        scene.whitewater(&format!("{lucky} --out retried --earlier nights --format json"));
    let cause = &retried.expect(VIOLATION).json()["causes"][0];
    assert_eq!([&cause["count"], &cause["last_seen"]["runs"]], [0, 30], "{cause}");

    night("-DBANNER", "1 --runs 30 --shrink 0s", VIOLATION, Some("recurring"));
    night("-DFIXED", "1 --runs 2 --shrink 0s", VALID, Some("not seen"));
    night("-DFIXED", "1 --runs 2", VALID, Some("gone"));

    let page = night("-DTWO", "1 --runs 30 --shrink 0s", VIOLATION, Some("new"));
    for text in ["shard has no table", "CORRUPT"] {
        let has_title = |it: &&str| it.lines().next().unwrap().contains(text);
        let section = page.split("\n## ").find(has_title).unwrap();
        let link = section.split('`').find(|it| it.contains("/issue.")).unwrap();
        assert!(has_title(&std::fs::read_to_string(scene.path(link)).unwrap().as_str()), "{page}");
    }

    // Without its alarm, a failure is not seen, but not gone.
    scene.file("system.toml", SYSTEM.replace("CORRUPT ", "another alarm"));
    build(&scene, "-DFIXED -DTWO");
    let done =
        scene.whitewater(&format!("soak {TEST} --runs 12 --out nights --format json")).json();
    let mut causes = done["causes"].as_array().unwrap().iter();
    assert_eq!(causes.find(|it| it.to_string().contains("CORRUPT")).unwrap()["status"], "not seen");
}

#[test]
#[ignore = "second tier"]
fn reports_mask_a_secret_in_a_crash_and_still_accept_its_signature() {
    let Some(scene) = server() else { return };
    build(&scene, "");
    scene.file("system.toml", format!("{SYSTEM}env = {{ TOKEN = 'has no table' }}"));
    let soak = format!("soak {TEST} --seed 1 --runs 12 --shrink 0s");

    scene.whitewater(&format!("{soak} --out night")).expect(VIOLATION);
    let read = |name: &str| std::fs::read_to_string(scene.path("night/latest").join(name)).unwrap();
    for text in ["summary.md", "junit.xml"].map(read) {
        assert!(text.contains("shard OMITTED") && !text.contains("no table"), "{text}");
    }

    let page = read("summary.md");
    let suggested = page.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0;
    let exact = suggested.replace("OMITTED", "has no table") + "contains = 'shard has no table'";
    for entry in [suggested, &exact] {
        scene.file("known.toml", entry);
        let known = "--known known.toml --max-undecided 50%";
        scene.whitewater(&format!("{soak} {known} --out accepted")).expect(VALID);
        scene.whitewater(&format!("soak merge night {known} --out merged")).expect(VALID);
    }
}

#[test]
#[ignore = "second tier"]
fn a_change_that_the_digests_miss_does_not_pass_for_a_fix() {
    let Some(scene) = server() else { return };
    let library =
        |flags| shell(&scene, &format!("cc -shared -fPIC -o libshards.so shards.c {flags}"));
    library("");
    shell(&scene, "cc -o shards \"$PWD/libshards.so\"");
    let fails = |seed: &u32| {
        scene.whitewater(&format!("run {TEST} --seed {seed} --out found")).is_violation()
    };
    (1..99).find(fails).unwrap();
    scene
        .whitewater("shrink found/latest --budget 3s --mark must-stay-fixed --out tests/a.toml")
        .expect(VALID);

    let text = std::fs::read_to_string(scene.path("tests/a.toml")).unwrap();
    let rate = regex_lite::Regex::new(r"failed = \d+\nruns = \d+").unwrap();
    for (flags, failed, code) in
        [("-DBANNER", 12, VIOLATION), ("-DFIXED", 12, VALID), ("-DFIXED", 0, UNKNOWN)]
    {
        library(flags);
        scene.file("tests/a.toml", &*rate.replace(&text, format!("failed = {failed}\nruns = 48")));
        scene.whitewater("run --regressions tests").expect(code);
    }
}
