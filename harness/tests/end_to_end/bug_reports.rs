//! From a traced failure to its bug report: known bugs, shrinking, `export` and the soak's page.

use std::fmt::Write as _;
use std::path::Path;

use results::exit_code::{USAGE, VALID, VIOLATION};

use crate::own_networks::allows_with;
use crate::scene::Scene;

/// Writes a system with this `[[known_bug]]` key, and a scenario of 11 operations and two faults.
/// The failure needs only the publish of 30 and its delete.
fn scenario(scene: &Scene, candidate: bool) -> Option<String> {
    if !allows_with(scene, "traced-programs", Some("python3")) {
        return None;
    }
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/undeleting_stream.py");
    let system = scene.file(
        "keeper.toml",
        format!(
            "name = 'keeper'\nversion = '1.2'\ncommand = ['sleep', '{{options.nap}}']\n\
             ports = {{ client = 7000 }}\nenv = {{ MODE = 'a b' }}\n\
             options.nap = {{ summary = 'the lifetime', default = 1000 }}\n\
             client.command = ['python3', {client:?}]\naction.tidy.summary = 'tidies'\n\
             model = {{ family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }}\n\
             [[known_bug]]\nsignature = 'stream: resurrected-message'\ntitle = 'deletes fail'\n\
             link = 'https://example.org/7'\ncandidate = {candidate}\n"
        ),
    );
    let mut text = format!(
        "system = {system:?}\nmode = 'lockstep'\nnodes = 1\nworkload = 'stream'\nfaults = []\n\
         min_ok = 1\ntime_limit = '2s'\nrecovery_limit = '1s'\noptions.nap = 2000\n\
         fault = [{{ kind = 'action-tidy', targets = ['n1'], at = '50ms', for = '50ms' }},\n\
         {{ kind = 'pause-one', targets = ['n1'], at = '200ms', for = '50ms' }}]\nop = [\n"
    );
    let publishes = (23..=30).map(|it| ("publish", format!("subject = 'a', value = {it}")));
    let deletes = [7, 8].map(|it| ("delete", format!("sequence = {it}")));
    let all = [("create", String::new())].into_iter().chain(publishes).chain(deletes);
    for (at, (f, value)) in all.enumerate() {
        let at = at * 20;
        let _ = writeln!(
            text,
            "{{ client = 0, at = '{at}ms', key = 's', f = '{f}', value = {{ {value} }} }},"
        );
    }
    Some(scene.file("failing.toml", text + "]\n"))
}

#[test]
#[ignore = "second tier"]
fn a_traced_failure_shrinks_to_its_cause_and_gets_a_bug_report() {
    let scene = Scene::new("bug-report");
    let Some(scenario) = scenario(&scene, false) else { return };
    let ran = scene.whitewater(&format!("run {scenario} --seed 1 --out out")).expect(VIOLATION);
    for said in [
        "known bug deletes fail (https://example.org/7)",
        "the operator calls TIDY",
        r#"delete s {"sequence":7}"#,
        "repeat with this version of whitewater and the same binaries, at the same paths",
    ] {
        assert!(ran.words().contains(said), "`{said}`: {ran}");
    }
    let logged = scene.whitewater("logs out/latest --only fault").expect(VALID);
    assert!(logged.stdout.contains("the operator calls TIDY"), "{logged}");
    let whole = scene.whitewater("export out/latest --format issue --budget 0s").expect(VALID);
    for said in ["nap = 2000 instead of 1000", "n1 is stopped (SIGSTOP)", "was not measured"] {
        assert!(whole.stdout.contains(said), "`{said}`: {whole}");
    }

    let shrunk = scene.whitewater("shrink out/latest --out small.toml --format json");
    let shrunk = shrunk.expect(VALID).json();
    assert_eq!(shrunk["fault_events"], 0, "{shrunk}");
    assert_eq!(shrunk["needs"], "no fault", "{shrunk}");
    assert!(shrunk["operations"].as_u64() <= Some(3), "{shrunk}");
    let page = std::fs::read_to_string(scene.path("small.issue.md")).unwrap();
    for said in [
        "# keeper 1.2: A removed message returns",
        "export MODE='a b'",
        "STREAM-DELETE 1 ",
        "steps fail with 1",
    ] {
        assert!(page.contains(said), "`{said}`: {page}");
    }
    // The client's text stays inside code spans, on their lines.
    let hostile = Vec::from_iter(page.lines().filter(|it| it.contains("<script>")));
    assert!(!hostile.is_empty() && !page.contains(['\u{1b}']) && !page.contains("\n# heading"));
    assert!(hostile.iter().all(|it| it.matches("````").count() == 2), "{page}");

    // The embedded scenario is the one command that repeats it.
    let embedded = page.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0;
    let embedded = scene.file("bug.toml", embedded);
    scene.whitewater(&format!("run {embedded} --out again")).expect(VIOLATION);
    let twice = scene.whitewater("shrink again/latest").expect(VALID);
    assert!(twice.words().contains("nothing could be removed"), "{twice}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_soak_accepts_a_known_bug_and_only_names_a_candidate() {
    let scene = Scene::new("bug-report-soak");
    for (candidate, code) in [(false, VALID), (true, VIOLATION)] {
        let Some(scenario) = scenario(&scene, candidate) else { return };
        let soak = format!("soak {scenario} --runs 1 --seed 1 --shrink 0s --out {candidate}");
        let done = scene.whitewater(&soak).expect(code);
        assert_eq!(done.words().contains("may be deletes fail"), candidate, "{done}");
        assert_eq!(done.stdout.contains("/issue.md"), candidate, "{done}");
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_valid_run_has_no_bug_report() {
    let scene = Scene::new("bug-report-valid");
    scene.whitewater("run --mode lockstep --seed 1 --time-limit 2s --out out").expect(VALID);
    let refused = scene.whitewater("export out/latest --format issue").expect(USAGE);
    assert!(refused.words().contains("violates nothing"), "{refused}");
}

#[test]
#[ignore = "second tier"]
fn the_length_of_an_inherited_variable_does_not_move_the_stack() {
    let scene = Scene::new("stack");
    if !allows_with(&scene, "traced-programs", Some("cc")) {
        return;
    }
    let source = "#include <stdio.h>\nint main(void) { int it; printf(\"%p\\n\", (void *)&it); }\n";
    let (source, program) = (scene.file("where.c", source), scene.path("where"));
    let built =
        std::process::Command::new("cc").arg(scene.path(&source)).arg("-o").arg(&program).status();
    assert!(built.unwrap().success());
    let [short, long] = [1, 5_000].map(|length| {
        let command = format!("exec --seed 1 -- {}", program.display());
        scene
            .start_with(&command, &[("PADDING", &"x".repeat(length))])
            .finish()
            .expect(VALID)
            .stdout
    });
    assert!(short.starts_with("0x"), "{short}");
    assert_eq!(short, long);
}
