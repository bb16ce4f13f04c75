//! The story of a finding, in the terminal, on the page and in the bug report.

use results::exit_code::{VALID, VIOLATION};

use crate::scene::{Scene, read_json};

const SCREEN_LINES: usize = 45;

/// Finds a seeded bug, and returns what `check` says of that run.
fn found(scene: &Scene, bug: &str, flags: &str) -> String {
    let search = "--mode lockstep --seed 1..101 --until violation --jobs 1 --out out";
    scene.whitewater(&format!("run --bug {bug} {flags} {search}")).expect(VIOLATION);
    scene.whitewater("check out/latest").expect(VIOLATION).stdout
}

/// The sentences of the steps in a terminal's output, each on one line.
fn steps(screen: &str) -> Vec<String> {
    let mut steps: Vec<String> = Vec::new();
    let story = screen.split("\n\n").find(|it| it.get(8..12) == Some(" s  "));
    for line in story.unwrap_or_else(|| panic!("no steps in {screen}")).lines() {
        match steps.last_mut() {
            Some(step) if line[..12].trim().is_empty() => *step += &line[11..],
            _ => steps.push(line[12..].to_owned()),
        }
    }
    steps
}

fn assert_in_order(steps: &[String], phrases: &[&str]) {
    let mut rest = steps.iter();
    for phrase in phrases {
        assert!(rest.any(|it| it.contains(phrase)), "{phrase}: {steps:#?}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_stale_read_has_one_story_everywhere_and_each_command_answers_in_a_screen() {
    let scene = Scene::new("story-of-a-stale-read");
    let screen = found(&scene, "lease-outlives-leadership", "--faults partition,transfer");
    let told = steps(&screen);
    assert_in_order(&told, &["a partition separates", ", in place of ", "as the deposed leader"]);
    assert!(screen.lines().count() <= SCREEN_LINES, "{screen}");

    let page = std::fs::read_to_string(scene.path("out/latest/report.html")).unwrap();
    let list = page.split_once("class=\"outline\">").unwrap().1.split_once("</ol>").unwrap().0;
    assert_eq!(list.matches("<li").count(), told.len(), "{list}");
    assert!(told.iter().all(|it| list.contains(it)), "{told:#?}: {list}");

    scene.whitewater("export out/latest --format issue --budget 0s --out issue.md");
    let issue = std::fs::read_to_string(scene.path("issue.md")).unwrap().replace("<br>", " ");
    let election = told.iter().find(|it| it.contains("in place of")).unwrap();
    assert!(issue.contains(election) && !issue.contains(":wrap:"), "{issue}");

    let verbose = scene.whitewater("check out/latest --verbose").expect(VIOLATION).stdout;
    assert!(verbose.contains("Counterexample") && !screen.contains("Counterexample"), "{verbose}");

    let replayed = scene.whitewater("replay out/latest --out again").expect(VIOLATION).stdout;
    assert!(replayed.starts_with("replay     identical"), "{replayed}");

    let shrunk = scene.whitewater("shrink out/latest --budget 10s --jobs 1").expect(VALID).stdout;
    assert!(shrunk.lines().count() <= SCREEN_LINES, "{shrunk}");
    assert_in_order(&steps(&shrunk), &[" acknowledges ", "as the deposed leader"]);
}

#[test]
#[ignore = "second tier"]
fn a_wrong_vote_is_told_with_the_entry_at_stake() {
    let scene = Scene::new("story-of-a-vote");
    let screen = found(&scene, "vote-without-log-check", "");

    let told = steps(&screen);
    assert_in_order(&told, &[", as the leader of term", "grants its vote"]);
    assert!(told.last().unwrap().contains("grants its vote"), "{told:#?}");
    assert!(told.iter().all(|it| !it.contains("clients")), "{told:#?}");
    assert_eq!(screen.matches("Expected:").count(), 1, "{screen}");
}

#[test]
#[ignore = "second tier"]
fn an_outage_is_told_from_its_first_failed_request_to_the_last_states() {
    let scene = Scene::new("story-of-an-outage");
    let screen = found(&scene, "lease-never-ends", "--recovery-limit 10s");

    assert_in_order(&steps(&screen), &["; no later ", "the run ends with"]);
    assert!(!screen.contains("Also violated"), "{screen}");
}

#[test]
#[ignore = "second tier"]
fn a_page_can_open_on_each_failure_of_its_run() {
    let scene = Scene::new("stories-of-a-run");
    let screen = found(&scene, "ack-before-write", "");
    assert!(screen.lines().count() <= SCREEN_LINES, "{screen}");

    let page = std::fs::read_to_string(scene.path("out/latest/report.html")).unwrap();
    let verdict = read_json(&scene.path("out/latest/verdict.json"));
    let signatures = verdict["stats"]["signatures"].as_array().unwrap();
    assert!(signatures.len() > 1, "{signatures:?}");

    for (at, signature) in signatures.iter().enumerate() {
        let start = format!("id=\"{}\"", report::anchor(signature.as_str().unwrap()));
        let story = page.split_once(&start).unwrap().1.split_once("</article>").unwrap().0;
        assert!(story.contains("<h1>") && story.contains("<li"), "{signature}: {story}");
        assert_eq!(story.contains("the run's first finding"), at > 0, "{signature}: {story}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_valid_run_says_what_it_left_out() {
    let scene = Scene::new("untested");
    let run = "run --mode lockstep --nodes 3 --time-limit 3s --seed 1 --faults pause --no-trace";
    let screen = scene.whitewater(&format!("{run} --out out")).expect(VALID).words();
    let page = std::fs::read_to_string(scene.path("out/latest/report.html")).unwrap();

    assert!(page.contains("<header><p class=\"hint\">System: "));
    for text in [&screen, page.split_once("</header>").unwrap().0] {
        assert!(text.contains("--mode lockstep"), "{text}");
        assert!(text.contains("never happened: kill, damage, partition,"), "{text}");
        assert!(text.contains("read-safety (the nodes do not trace)"), "{text}");
    }
}
