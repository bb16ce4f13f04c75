//! Vacuous runs, soaks and regression tests do not pass, and a known failure hides no other.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};

use crate::scene::{Scene, check, read_json};

const SHORT: &str = "--mode lockstep --nodes 3 --time-limit 1s --min-ok 1";

fn latest(scene: &Scene, file: &str) -> String {
    std::fs::read_to_string(scene.path("out/latest").join(file)).unwrap()
}

/// Writes a system file for the reference Raft, whose nodes first log a panic line with `$WHY` and
/// their pid. `tail` is appended to the file.
fn write_system(scene: &Scene, tail: &str) {
    let wrapper = r#"command = ["sh", "-c", "echo panic: $WHY at $$ >&2; exec \"$@\"", "sh", "#;
    let raft = include_str!("../../systems/raft.toml").replace("command = [", wrapper);
    scene.file(
        "system.toml",
        format!("version = '1.2'\nbinary = 'sh'\nalarms = ['panic: ']\n{raft}\n{tail}"),
    );
}

#[test]
#[ignore = "second tier"]
fn a_run_in_which_nothing_succeeds_under_drawn_faults_is_vacuous() {
    let scene = Scene::new("starved");
    let faults = "--faults kill-one --fault-interval 200ms";
    let run = |length: &str| {
        let scenario =
            scene.file("outage.toml", "[[fault]]\nkind = 'drop-all'\nparams.probability = 1.0\n");
        let flags = "--mode lockstep --nodes 3 --rate 10 --min-ok 1 --seed 1 --format json";
        scene.whitewater(&format!("run {scenario} {flags} {faults} --time-limit {length}"))
    };
    let starved = run("13s").expect(UNKNOWN).json();
    let reason = check(&starved, "vacuity")["reason"].as_str().unwrap();
    assert!(reason.contains("no operation succeeded in the"), "{reason}");
    assert_eq!(starved["stats"]["ok_under_faults"], 0);
    // A short period without a successful operation makes a run vacuous only if it has many faults.
    assert_eq!(run("1s").expect(VALID).json()["stats"]["ok_under_faults"], 0);
}

#[test]
#[ignore = "second tier"]
fn a_soak_needs_an_effective_fault_and_every_report_counts_them() {
    let scene = Scene::new("soak-faults");
    let soak =
        format!("soak {SHORT} --runs 2 --seed 1 --search random --faults kill-one --out out");
    let calm = scene.whitewater(&format!("{soak} --vary fault-interval=1h,200ms")).expect(UNKNOWN);
    assert!(calm.words().contains("none took effect in 1 of 2 combinations"), "{calm}");
    scene.whitewater("soak merge out --out merged").expect(UNKNOWN);

    let done = scene.whitewater(&format!("{soak} --no-trace")).expect(VALID);
    let summary = read_json(&scene.path("out/latest/summary.json"));
    let kills = summary["faults"]["kill-one"]["effective"].as_u64().unwrap();
    assert!(kills > 0 && summary["ok_under_faults"].as_u64().unwrap() > 0, "{summary}");
    for (text, counted) in [
        (done.words(), format!("{kills} injected, {kills} effective")),
        (latest(&scene, "summary.md"), format!("| kill-one | {kills} | {kills} |")),
        (latest(&scene, "junit.xml"), format!("\"faults.kill-one.effective\" value=\"{kills}\"")),
    ] {
        assert!(text.contains(&counted) && text.contains("leader-completeness"), "{text}");
    }
}

#[test]
#[ignore = "second tier"]
fn unchecked_raft_properties_are_named() {
    let scene = Scene::new("unchecked");
    for (command, is_named) in [
        (format!("run {SHORT} --seed 1 --out traced"), false),
        (format!("run {SHORT} --no-trace --seed 1 --out out"), true),
        (format!("run {SHORT} --no-trace --seed 1..3 --out out"), true),
        ("check out".to_owned(), true),
    ] {
        let done = scene.whitewater(&command).expect(VALID);
        assert_eq!(done.words().contains("leader-completeness"), is_named, "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_history_in_which_nothing_succeeded_is_unknown() {
    let scene = Scene::new("empty-row");
    std::fs::create_dir(scene.path("histories")).unwrap();
    for outcome in ["ok", "info"] {
        let event = |kind| format!(r#"{{"process":0,"type":"{kind}","f":"write","value":1}}"#);
        scene.file(
            &format!("histories/{outcome}.jsonl"),
            [event("invoke"), event(outcome)].join("\n"),
        );
    }
    let done = scene.whitewater("check histories --model cas-register").expect(UNKNOWN);
    assert!(done.words().contains("nothing succeeded"), "{done}");
    scene.whitewater("check histories --model cas-register --min-ok 0").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn a_series_that_a_closed_pipe_ends_is_undecided() {
    let scene = Scene::new("closed-pipe");
    let series = format!("whitewater run {SHORT} --faults none --seed 0..100000 --out out");
    let line = format!("({series}; echo $? >code) | head -n 1; exit $(cat code)");
    crate::exec::shell(&scene, &line).finish().expect(UNKNOWN);
}

#[test]
#[ignore = "second tier"]
fn a_fix_whose_trigger_never_fires_is_undecided() {
    let scene = Scene::new("idle-trigger");
    std::fs::create_dir(scene.path("fixed")).unwrap();
    let head = "mode = 'lockstep'\nseed = 1\nnodes = 3\ntime_limit = '1s'\nfaults = []\n\
                mark = 'must-stay-fixed'\n[[fault]]\nkind = 'kill-one'\n";
    for (message, code) in [("append_entries", VALID), ("apend_entries", UNKNOWN)] {
        scene.file("fixed/s.toml", format!("{head}when = {{ message = '{message}' }}\n"));
        for command in ["run --regressions fixed", "run fixed/s.toml"] {
            let done = scene.whitewater(command).expect(code);
            assert_eq!(done.words().contains("was not injected"), code == UNKNOWN, "{done}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn the_suggested_entry_accepts_the_same_panic_and_no_other() {
    let scene = Scene::new("signatures");
    write_system(&scene, "");
    let soak =
        format!("soak {SHORT} --system system.toml --faults none --runs 2 --shrink 0s --out out");
    scene.whitewater(&format!("{soak} --env WHY=gap")).expect(VIOLATION);
    let page = latest(&scene, "summary.md");
    scene.file("known.toml", page.split("```toml").nth(1).unwrap().split("```").next().unwrap());
    scene.whitewater(&format!("{soak} --env WHY=gap --known known.toml")).expect(VALID);
    let both = format!("{soak} --vary env.WHY=gap,nil --known known.toml");
    let done = scene.whitewater(&both).expect(VIOLATION);
    assert!(done.words().contains("violation crash: nil at #"), "{done}");

    scene.file(
        "known.toml",
        "[[failure]]\nchecks = ['log-alarms']\nreason = 'r'\nuntil = 2999-01-01",
    );
    let done = scene.whitewater(&both).expect(VALID);
    for text in [done.words(), latest(&scene, "summary.md")] {
        assert!(text.contains("accepts 2 signatures"), "{text}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_known_panic_hides_no_other_signature_of_its_run() {
    let scene = Scene::new("two-signatures");
    write_system(&scene, "");
    let system = std::fs::read_to_string(scene.path("system.toml")).unwrap();
    scene.file(
        "system.toml",
        system.replace("echo panic:", "echo panic: gap >&2; echo up >&2; echo panic:"),
    );
    let flags = format!("{SHORT} --system system.toml --faults none --env WHY=nil");
    let series = scene.whitewater(&format!("run {flags} --seed 1..3 --out runs")).expect(VIOLATION);
    assert!(series.words().contains("crash: nil at # (2 runs, first with seed 1)"), "{series}");
    scene.file(
        "known.toml",
        "[[failure]]\nsignature = 'crash: gap'\nreason = 'r'\nuntil = 2999-01-01",
    );
    let soak =
        format!("soak {flags} --runs 1 --shrink 0s --keep 1KiB --known known.toml --out out");
    scene.whitewater(&soak).expect(VIOLATION);
    let summary: serde_json::Value = latest(&scene, "summary.json").parse().unwrap();
    for (at, (signature, text)) in
        [("crash: nil at #", "nil"), ("crash: gap", "gap")].iter().enumerate()
    {
        let group = &summary["groups"][at];
        assert_eq!(group["signature"], *signature, "{summary}");
        assert!(group["first"]["reason"].as_str().unwrap().contains(text), "{group}");
        assert!(scene.path("out/latest").join(group["kept"].as_str().unwrap()).is_dir());
    }
}

#[test]
#[ignore = "second tier"]
fn a_shrunk_scenario_expects_its_own_panic() {
    let scene = Scene::new("expected-signature");
    write_system(&scene, "");
    let run =
        format!("run {SHORT} --system system.toml --faults none --env WHY=gap --seed 1 --out out");
    assert!(scene.whitewater(&run).expect(VIOLATION).words().contains("signature crash: gap at #"));
    scene.whitewater("shrink out/latest --budget 20s --out saved/s.toml").expect(VALID);
    scene.whitewater("run --regressions saved").expect(VALID);
    let other = scene.whitewater("run --regressions saved --env WHY=nil").expect(VIOLATION);
    assert!(other.words().contains("it violates crash: nil at #"), "{other}");
}

#[test]
#[ignore = "second tier"]
fn an_upstream_bug_is_accepted_for_its_versions_and_counted() {
    let scene = Scene::new("known-bugs");
    let bug =
        "signature = 'crash: gap at 1'\nversions = ['1.0..=1.2']\nlink = 'https://example.org/7'";
    write_system(&scene, &format!("[[known_bug]]\n{bug}"));
    let soak = |flags: &str| {
        let common = "--faults none --runs 1 --shrink 0s --env WHY=gap";
        scene.whitewater(&format!("soak {SHORT} {common} --system system.toml{flags}"))
    };
    let done = soak(" --out out").expect(VALID);
    for text in [done.words(), latest(&scene, "summary.md"), latest(&scene, "junit.xml")] {
        assert!(text.contains("https://example.org/7"), "{text}");
    }
    scene.whitewater("soak merge out --out merged").expect(VALID);
    scene.whitewater("soak merge out --no-known-bugs --out merged").expect(VIOLATION);
    for flags in [" --no-known-bugs", "@1.3", " --binary /bin/sh"] {
        soak(flags).expect(VIOLATION);
    }
}

#[test]
fn evidence_of_an_unknown_form_shows_no_effect() {
    let scene = Scene::new("unknown-evidence");
    scene.whitewater(&format!("run {SHORT} --faults pause --seed 1 --out out")).expect(VALID);
    let renamed = latest(&scene, "faults.jsonl").replace("\"effective\"", "\"attempted\"");
    scene.file("out/latest/faults.jsonl", renamed.replace("\"state\"", "\"notes\""));
    assert!(
        scene.whitewater("check out/latest").expect(UNKNOWN).words().contains("never took effect")
    );
}

#[test]
#[ignore = "second tier"]
fn a_trigger_that_expired_is_not_covered() {
    let scene = Scene::new("false-passes-expired");
    let fault = "kind = 'kill-one'\nfor = '100ms'\nwhen.message = 'apend'\npatience = '100ms'";
    scene.file(
        "a.toml",
        format!("mode = 'lockstep'\nfaults = []\ntime_limit = '1s'\n[[fault]]\n{fault}"),
    );
    let verdict = scene.whitewater("run a.toml --nodes 3 --format json").json();
    assert!(
        crate::scene::check(&verdict, "not-covered")["reason"].as_str().unwrap().contains("apend")
    );
}
