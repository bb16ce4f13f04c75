//! An accepted failure must not hide another. These tests are skipped without the tracer.

use results::exit_code::{VALID, VIOLATION};

use crate::fixes::{TEST, build, server, shell};
use crate::scene::Scene;

const RESTART: &str = "fault = [{ kind = 'kill-one', at = '300ms', for = '100ms' }]";
const ALARM: &str = "log-alarms: CORRUPT after a restart";

fn page(scene: &Scene) -> String {
    std::fs::read_to_string(scene.path("night/latest/summary.md")).unwrap()
}

/// Copies the entries that the latest soak suggests to known.toml.
fn accept_as_suggested(scene: &Scene) -> String {
    let page = page(scene);
    let entries = page.split("```").find_map(|it| it.strip_prefix("toml")).unwrap();
    scene.file("known.toml", entries);
    entries.to_owned()
}

#[test]
#[ignore = "second tier"]
fn a_bug_that_needs_a_restart_does_not_hide_one_that_needs_none() {
    let Some(scene) = server() else { return };
    scene.file("restart.toml", RESTART);
    let soak = |flags: &str, code| {
        let line =
            format!("soak {TEST} --seed 1 --runs 1 --out night --fresh --pack none --format json");
        scene.whitewater(&format!("{line} {flags}")).expect(code).json()
    };

    build(&scene, "-DFIXED -DRESTART");
    soak("restart.toml --shrink 20m", VIOLATION);
    assert!(accept_as_suggested(&scene).contains("needs.faults = [\"any restart\"]"));
    let tested =
        &soak("restart.toml --known known.toml", VALID)["known_failures"][0]["experiments"];
    assert_eq!([&tested["failed"], &tested["runs"]], [0, 1]);

    build(&scene, "-DFIXED -DRESTART -DUNPROVOKED");
    soak("--known known.toml --shrink 0s", VIOLATION);
    assert!(page(&scene).contains("it occurred without any restart"), "{}", page(&scene));
    assert!(page(&scene).contains("# This accepts more") && !page(&scene).contains("still occur?"));

    // Every run has a restart, so only an experiment tells the two bugs apart.
    let hidden = &soak("restart.toml --known known.toml --shrink 1s", VIOLATION)["groups"][0];
    assert_eq!(hidden["signature"], ALARM);
    assert_eq!(hidden["first"]["experiment"]["without"]["faults"][0], "any restart");
    let kept = hidden["kept"].as_str().unwrap();
    scene.whitewater(&format!("replay night/latest/{kept} --out again")).expect(VIOLATION);
    scene.whitewater("soak merge night/latest --known known.toml --out merged").expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn an_accepted_failure_that_hits_every_run_fails_the_night_and_its_merge() {
    let Some(scene) = server() else { return };
    let entry =
        "[[failure]]\nsignature = 'log-alarms: CORRUPT *'\nreason = 'r'\nuntil = 2999-01-01\n";
    scene.file("known.toml", entry);
    let soak = format!("soak {TEST} --runs 6 --shrink 0s --known known.toml --out night");

    build(&scene, "-DFIXED");
    scene.whitewater(&soak).expect(VALID);
    assert!(page(&scene).contains("no earlier soak has these settings"));
    build(&scene, "-DFIXED -DTWO");
    scene.whitewater(&soak).expect(VIOLATION);
    for text in ["(no longer accepted)", "| 6 of 6 | worse |", "rate = 1", "by symptom alone"] {
        assert!(page(&scene).contains(text), "{}", page(&scene));
    }

    let merge = "soak merge night/latest --known known.toml --out merged";
    scene.whitewater(merge).expect(VIOLATION);
    scene.file("known.toml", format!("{entry}rate = 1"));
    scene.whitewater(merge).expect(VALID);

    build(&scene, "-DFIXED");
    scene.whitewater(&soak.replace("--runs 6", "--runs 10")).expect(VALID);
    assert!(page(&scene).contains("it is gone, so remove the entry"), "{}", page(&scene));
}

#[test]
#[ignore = "second tier"]
fn a_regression_test_fails_for_another_seeds_crash_unless_that_is_known() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED -DOTHER");
    let passes =
        |seed: &u32| !scene.whitewater(&format!("run {TEST} --seed {seed}")).is_violation();
    let seed = (1..99).find(passes).unwrap();
    scene.whitewater(&format!("soak {TEST} --seed {seed} --runs 1 --out night")).expect(VALID);
    let scenario = std::fs::read_to_string(scene.path("night/latest/cells/0.toml")).unwrap();
    let expect = "{ violation = 'log-alarms', evidence = { failed = 9, runs = 9 } }";
    scene.file(
        "tests/a.toml",
        format!("seed = {seed}\nmark = 'must-stay-fixed'\nexpect = {expect}\n{scenario}"),
    );

    let test = "run --regressions tests --out kept --format json";
    let row = &scene.whitewater(test).expect(VIOLATION).json()[0];
    assert_eq!(row["unexpected"][0], "crash: metrics registered twice");
    assert_ne!(row["run"]["seed"], seed);
    scene.whitewater(&format!("replay {}", row["run"]["path"].as_str().unwrap())).expect(VIOLATION);

    for (until, code) in [(2999, VALID), (2001, VIOLATION)] {
        scene.file(
            "known.toml",
            format!(
                "[[failure]]\nsignature = 'crash: metrics *'\nreason = 'r'\nuntil = {until}-01-01"
            ),
        );
        scene.whitewater(&format!("{test} --known known.toml")).expect(code);
    }
}

#[test]
#[ignore = "second tier"]
fn another_binary_may_have_a_listed_bug_and_a_copy_of_the_faulty_one_fixes_nothing() {
    let Some(scene) = server() else { return };
    let system = std::fs::read_to_string(scene.path("system.toml")).unwrap();
    scene.file(
        "system.toml",
        system + "[[known_bug]]\nsignature = 'log-alarms: CORRUPT *'\nlink = 'bug/7'",
    );
    build(&scene, "-DFIXED -DTWO; cp shards copy");

    let soak = format!("soak {TEST} --runs 1 --shrink 0s --out night --binary ./shards");
    let done = scene.whitewater(&soak).expect(VIOLATION);
    assert!(done.words().contains("may be bug/7"), "{done}");
    assert!(accept_as_suggested(&scene).contains("CORRUPT *\"\nreason = \"bug/7\""));
    scene.whitewater(&format!("{soak} --known known.toml")).expect(VALID);

    scene.whitewater(&format!("run {TEST} --out found")).expect(VIOLATION);
    let varied = scene.whitewater("replay found/latest --variants 1 --binary ./copy --format json");
    assert_eq!(varied.json()["recurrence"]["is_same_build"], true);
}

#[test]
#[ignore = "second tier"]
fn a_trusted_pack_supplies_the_earlier_rate() {
    let Some(scene) = server() else { return };
    // The fixed server will equal the client, which does not make it the build that failed.
    build(&scene, "-DFIXED; cp shards client");
    build(&scene, "-DFIXED -DTWO");
    scene.whitewater(&format!("run {TEST} --out found")).expect(VIOLATION);
    scene.whitewater("export found/latest --format pack --out bug.pack").expect(VALID);

    build(&scene, "-DFIXED");
    let done = scene.whitewater("replay bug.pack --variants 8 --binary ./shards --trust-embedded");
    assert!(done.expect(VALID).words().contains("it failed 8 of 8 runs before"));
}

#[test]
fn the_written_file_accepts_a_night_and_a_return_after_a_fix_in_a_library_is_red() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED; mv shards real");
    scene.file("shards", "#!/bin/sh\n. \"$LIBRARY/start\"\nexec \"$LIBRARY/../real\"\n");
    shell(&scene, "chmod +x shards; echo \"env.LIBRARY = '{system_dir}/lib'\" >> system.toml");
    scene.file("known.toml", "# Ours.\n");

    let night = |start: &str, flags: &str, code, text: &str| {
        scene.file("lib/start", start);
        let line = format!(
            "soak --commands ./ask --known known.toml --shrink 0s --pack none --out night {flags}"
        );
        scene.whitewater(&line).expect(code);
        let top = page(&scene).split("<details>").next().unwrap().to_owned();
        assert!(top.contains(text), "{text}: {top}");
        top.split('`').filter(|it| it.starts_with("cp ")).for_each(|it| _ = shell(&scene, it));
    };
    let (bug, once) = ("echo CORRUPT page >&2", "--system system.toml --runs 1");
    night(bug, "--system system.toml --runs 5", VIOLATION, "/report.html#finding-");
    night("", "--system ./system.toml --runs 6", VALID, "| gone: ");
    night(bug, once, VIOLATION, "| back | earlier 100 %, 0 %, now 100 % |");
    night(bug, once, VALID, "| recurring |");
    night(bug, &format!("{once} --keys 9"), VALID, "which differ in keys.");

    let own = shell(&scene, "cat known.toml");
    assert!(own.starts_with("# Ours.\n") && own.contains("returns = 1"), "{own}");
    scene.whitewater("soak merge night/latest --out .").expect(VIOLATION);
    assert_eq!(shell(&scene, "cat known.toml"), own);
}

#[test]
#[ignore = "second tier"]
fn each_command_refuses_a_misspelt_check_and_a_removed_heuristic() {
    let scene = Scene::new("known-misspelt");
    scene.file(
        "known.toml",
        "[[failure]]\nsignature = 'linearisable'\nreason = 'r'\nuntil = 2999-01-01\n",
    );
    scene.file("tests/a.toml", "mode = 'lockstep'\nseed = 1\nmark = 'must-stay-fixed'\n");
    let write =
        |kind| format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"write\",\"value\":1}}\n");
    scene.file("history.jsonl", ["invoke", "ok"].map(write).concat());

    let commands = [
        "check history.jsonl",
        "reproduce history.jsonl",
        "soak --runs 1",
        "run --regressions tests",
        "conform --raft raft",
    ];
    for command in commands {
        let done = scene.whitewater(&format!("{command} --known known.toml"));
        assert!(
            done.expect(results::exit_code::USAGE).words().contains("`linearisable`"),
            "{command}"
        );
    }

    scene.file("old.toml", "heuristics = ['no-feedback']");
    for command in [
        "run old.toml",
        "run --heuristics feedback",
        "soak --heuristics no-feedback",
        "score --ablate feedback",
    ] {
        let done = scene.whitewater(command).expect(results::exit_code::USAGE);
        assert!(done.words().contains("no heuristic called `feedback`"), "{done}");
    }
}
