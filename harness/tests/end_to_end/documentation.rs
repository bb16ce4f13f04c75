//! Checks the links, table of contents, examples and format versions of the documentation.

use std::path::{Path, PathBuf};

use regex_lite::Regex;
use results::exit_code::{VALID, VIOLATION};
use walkdir::{DirEntry, WalkDir};

use crate::scene::Scene;

/// Directories that hold build output, dependencies or recorded runs.
const GENERATED: [&str; 7] =
    ["target", "node_modules", "__pycache__", "runs", "soaks", "scores", "artifacts"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap()
}

/// The text files below `folder`, with their content. Of hidden directories, only CI's are read.
fn text_files(folder: &Path) -> Vec<(PathBuf, String)> {
    let is_skipped = |entry: &DirEntry| {
        let name = entry.file_name().to_string_lossy();
        let is_hidden = name.starts_with('.') && name != ".ci" && name != ".github";
        entry.file_type().is_dir() && (is_hidden || GENERATED.contains(&&*name))
    };
    let entries = WalkDir::new(folder).min_depth(1).into_iter().filter_entry(|it| !is_skipped(it));
    let files = entries.map(Result::unwrap).filter(|it| it.file_type().is_file());
    files
        .flat_map(|it| std::fs::read_to_string(it.path()).map(|text| (it.into_path(), text)))
        .collect()
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// The lines of a page outside its code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    text.lines().filter(move |line| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}

/// The targets of a page's links and images, except those on other sites.
fn links(text: &str) -> Vec<&str> {
    let link = Regex::new(r#"(?:\]\(|<img src=")([^)"]*)"#).unwrap();
    let matches = prose(text).flat_map(|line| link.captures_iter(line));
    let targets = matches.map(|captures| captures.get(1).unwrap().as_str());
    targets.filter(|target| !target.contains("://")).collect()
}

/// The anchor of a heading on GitHub and in mdBook: lower case, with hyphens and no punctuation.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Whether `link`, a path relative to `file`'s directory with an optional anchor, has a target.
fn resolves(file: &Path, link: &str) -> bool {
    let (path, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { file.to_owned() } else { file.with_file_name(path) };
    if heading.is_empty() {
        return target.exists();
    }
    std::fs::read_to_string(target)
        .is_ok_and(|text| prose(&text).any(|line| line.starts_with('#') && anchor(line) == heading))
}

#[test]
fn links_and_mentioned_pages_exist() {
    let mention = Regex::new(r"(?:^|[^\w/.]|\.\./)(docs/[\w/-]+\.md(?:#[\w-]+)?)").unwrap();
    let readme = root().join("README.md");
    let (mut checked, mut broken) = (0, Vec::new());
    for (path, text) in text_files(&root()) {
        let links = if is_markdown(&path) { links(&text) } else { Vec::new() };
        let lines = text.lines().filter(|line| line.contains("docs/"));
        let mentions = lines.flat_map(|line| mention.captures_iter(line));
        let mentions = mentions.map(|captures| (&readme, captures.get(1).unwrap().as_str()));
        for (base, link) in links.into_iter().map(|link| (&path, link)).chain(mentions) {
            checked += 1;
            if !resolves(base, link) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    assert!(checked > 200, "only {checked} links were found");
}

/// Everything that may pass although it looks like a bug, each with a test in which its excuse must
/// not apply. The manual's "Excuses" has those of a single run, under the same words.
const EXCUSES: &[(&str, &str)] = &[
    ("an exit after the stop signal", "the_stop_signal_excuses_an_exit_but_no_crash"),
    (
        "a thread or process that dies in a shutdown",
        "a_shutdown_excuses_only_a_thread_that_it_interrupts",
    ),
    ("an exit after a storage fault", "memory_faults_are_distinguished_from_deliberate_exits"),
    ("an exit after a storage fault", "a_disk_stall_explains_no_exit"),
    (
        "an alarm or a failed assertion after a storage fault",
        "only_alarms_under_a_storage_fault_are_excused",
    ),
    (
        "an alarm or a failed assertion after a storage fault",
        "a_corruption_excuses_nothing_once_it_is_undone",
    ),
    (
        "an exit with a transient error",
        "crashes_other_errors_and_endless_repetition_are_not_excused",
    ),
    ("the exit of a container", "only_a_deliberate_exit_has_an_excuse"),
    ("the exit of a removed member", "only_a_removed_member_may_exit_and_it_restarts_when_needed"),
    ("an exit during an action", "an_action_explains_only_the_exits_that_its_table_allows"),
    ("a child's fatal signal", "the_crash_of_a_child_is_a_finding_only_in_the_products_own_code"),
    ("a child's abort, or a node's after its stop signal", "only_a_deliberate_exit_has_an_excuse"),
    ("anything that a Byzantine node does", "only_a_deliberate_exit_has_an_excuse"),
    ("an uncaught error", "a_dead_thread_is_a_violation_unless_the_system_file_names_its_error"),
    ("a crash report in a log", "a_crash_accounts_only_for_its_own_report"),
    ("a node that refuses for ever", "a_node_is_suspect_if_it_refuses_while_several_others_serve"),
    ("a timeout", "a_hung_follower_is_a_violation_that_names_its_function"),
    ("a failed test command", "an_unlisted_failure_is_tolerated_unless_it_is_a_crash"),
    ("a test command that dies with its node", "only_a_command_under_faults_may_die_with_its_node"),
    (
        "a read with an unclear output",
        "an_output_from_the_startup_is_an_error_unless_it_held_a_value",
    ),
    (
        "a read of 0, -1 or an empty text in `write-verify`",
        "a_value_that_nobody_wrote_counts_even_if_it_disappears",
    ),
    (
        "a version that changes its value",
        "a_version_keeps_its_value_until_the_state_may_have_been_replaced",
    ),
    ("replicas that differ at the end", "a_lost_quorum_excuses_no_difference_at_the_same_version"),
    (
        "a thread that dies of a reset or refused connection",
        "a_timeout_excuses_only_a_lost_connection",
    ),
    ("a thread that dies at the end of a socket's stream", "only_a_socket_may_end_in_any_run"),
    ("a node without a copy of a key", "only_a_node_that_says_so_has_no_replica"),
    (
        "a network fault without an effect",
        "silence_between_nodes_excuses_only_an_idle_fault_on_their_messages",
    ),
    ("a skipped `[[fault]]`", "one_effective_fault_does_not_excuse_the_skip_of_a_users_fault"),
    (
        "a case of `conform` that is not reached",
        "a_declaration_excuses_a_missed_situation_but_no_undecided_run",
    ),
    (
        "an undecided run of a case in a soak",
        "a_case_that_is_not_reached_fails_nothing_unless_more_is_undecided",
    ),
    ("one stall in the Raft suite", "a_stall_is_chance_only_if_its_repetitions_make_progress"),
    (
        "another reply in a bug report's script",
        "another_reply_passes_only_if_it_is_known_to_be_allowed",
    ),
    ("a failed request or an exit in that script", "an_error_or_exit_passes_only_with_an_excuse"),
    (
        "a symptom beside an accepted failure",
        "an_accepted_refusal_does_not_explain_a_node_that_answers_nothing",
    ),
    (
        "a failure in a soak",
        "a_written_signature_tells_fatal_errors_apart_and_a_bare_one_matches_all",
    ),
    ("a failure under `--base`", "only_an_equal_finding_of_the_base_excuses_one_of_the_candidate"),
    (
        "an undecided run in a soak, up to `--max-undecided`",
        "a_suspected_hang_needs_a_known_failure_however_rare_it_is",
    ),
];

#[test]
fn each_excuse_has_a_test() {
    let page = std::fs::read_to_string(root().join("docs/reference/checks.md")).unwrap();
    let section = page.split("\n## ").find(|it| it.starts_with("Excuses\n")).unwrap();
    let first_cells = section.lines().filter_map(|it| it.strip_prefix("| ")?.split(" | ").next());
    let documented = Vec::from_iter(first_cells.filter(|it| *it != "what passes"));
    assert!(!documented.is_empty());
    for row in documented {
        assert!(EXCUSES.iter().any(|(excuse, _)| *excuse == row), "EXCUSES lacks `{row}`");
    }

    let sources = text_files(&root().join("harness"));
    for (excuse, test) in EXCUSES {
        let definition = format!("fn {test}(");
        let exists = sources.iter().any(|(_, text)| text.contains(&definition));
        assert!(exists, "the test `{test}` of `{excuse}` does not exist");
    }
}

#[test]
fn the_summary_lists_every_page() {
    let docs = root().join("docs");
    let summary = std::fs::read_to_string(docs.join("SUMMARY.md")).unwrap();
    let listed = links(&summary);
    for (page, _) in text_files(&docs).into_iter().filter(|(path, _)| is_markdown(path)) {
        let name = page.strip_prefix(&docs).unwrap().to_str().unwrap();
        assert!(name == "SUMMARY.md" || listed.contains(&name), "SUMMARY.md lacks {name}");
    }
}

#[test]
fn each_family_documents_its_events_and_checks() {
    let page = std::fs::read_to_string(root().join("docs/reference/families.md")).unwrap();
    for family in checker::families::ALL.iter().filter(|family| family.name != "raft") {
        let heading = format!("{}\n", family.name);
        let section = page.split("\n## ").find(|section| section.starts_with(&heading));
        let section = section.unwrap_or_else(|| panic!("{} has no section", family.name));
        let events = family.events.iter().map(|event| event.name);
        for name in events.chain(family.checks.iter().map(|check| check.name)) {
            assert!(section.contains(&format!("`{name}`")), "{} lacks `{name}`", family.name);
        }
    }
}

#[test]
fn the_table_of_format_versions_is_right() {
    let text = std::fs::read_to_string(root().join("docs/reference/formats.md")).unwrap();
    for (file, version) in [
        ("run.json", results::manifest::RUN_FORMAT),
        ("history.jsonl", results::history::HISTORY_FORMAT),
        ("faults.jsonl", results::fault_log::FAULTS_FORMAT),
        ("messages.jsonl.zst", results::message_log::MESSAGES_FORMAT),
        ("status.jsonl", results::status_log::STATUS_FORMAT),
        ("nodes/*/trace.*.jsonl", protocol::trace::TRACE_FORMAT),
        ("checkpoints.jsonl", results::checkpoints::CHECKPOINTS_FORMAT),
        ("verdict.json", results::verdict::VERDICT_FORMAT),
    ] {
        let row = format!("| `{file}` | {version} |");
        assert!(text.contains(&row), "docs/reference/formats.md lacks the row `{row}`");
    }
}

#[test]
fn the_example_scenario_runs_and_its_own_fault_is_injected() {
    let scene = Scene::new("example-scenario");
    let example = root().join("docs/examples/scenario.toml");
    scene.whitewater(&format!("run {} --out out", example.display())).expect(VALID);
    let faults = std::fs::read_to_string(scene.only_run("out").join("faults.jsonl")).unwrap();
    let own = faults.lines().find(|line| line.contains("leader-elected"));
    assert!(own.is_some_and(|line| line.contains(r#""fault":"kill-one""#)), "{faults}");
}

#[test]
fn the_guide_shows_the_verdict_of_the_example_history() {
    let example = root().join("docs/examples/stale-read.edn");
    let checked = Scene::new("example-history").whitewater(&format!("check {}", example.display()));
    let printed = checked.expect(VIOLATION).stdout;
    let page = std::fs::read_to_string(root().join("docs/guide/histories.md")).unwrap();
    let shown = page.split("```text\n").nth(1).unwrap().split("```").next().unwrap();
    assert!(shown.split("…\n").all(|part| printed.contains(part)), "{printed}");
}
