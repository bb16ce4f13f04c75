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

#[test]
fn each_excuse_names_a_test_that_exists() {
    let page = std::fs::read_to_string(root().join("docs/reference/checks.md")).unwrap();
    let section = page.split("\n## ").find(|it| it.starts_with("Excuses\n")).unwrap();
    let sources = text_files(&root().join("harness"));

    let rows = Vec::from_iter(section.lines().filter(|it| it.starts_with("| ")).skip(1));
    assert!(!rows.is_empty());
    for row in rows {
        for name in row.rsplit('|').nth(1).unwrap().split(',') {
            let test = format!("fn {}(", name.trim_matches([' ', '`']));
            assert!(sources.iter().any(|(_, text)| text.contains(&test)), "{row}");
        }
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
