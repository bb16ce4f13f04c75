//! The pages of `whitewater serve`: the list of runs, the report of each, and the bug reports and
//! code coverage of soaks.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::secrets::{Secrets, seen};
use hyper::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use report::folder::{self, Field, Heading, List, Run, message};
use results::code_coverage::{self, CodeCoverage};
use results::manifest::RunOutcome;
use results::{Check, CheckVerdict, RunDir, RunVerdict};
use search::run::page;

use super::table::{Condition, Table};
use super::{Page, Server};

/// Runs per page.
const PAGE_SIZE: usize = 100;
/// The most runs in progress that are listed.
const IN_PROGRESS_MAX: usize = 10;
/// The most soaks whose code coverage is linked.
const SOAKS_MAX: usize = 10;
/// The most values in a filter's drop-down list.
const CHOICES_MAX: usize = 100;
/// The refresh interval of the report of a run in progress, in seconds.
const LIVE_S: u32 = 2;
/// A run that has recorded nothing for this long is considered dead.
const SILENCE: Duration = Duration::from_secs(15);
/// The URL prefix of a run's path.
const RUN: &str = "/run/";
/// The URL prefix of a soak's path.
const COVERAGE: &str = "/coverage/";
/// The URL prefix of a bug report's path.
const ISSUE: &str = "/issue/";
/// The characters to percent-encode in URLs.
const URL_ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/');

/// How a filter compares a value with the query.
#[derive(Clone, Copy)]
enum Compare {
    Equal,
    /// The value is a comma-separated list that contains the query.
    Has,
    /// Case-insensitive substring match.
    Contains,
    NotBefore,
    NotAfter,
}

/// The filters: query parameter, label, columns and comparison.
const SEARCHES: [(&str, &str, &[&str], Compare); 8] = [
    ("verdict", "verdict", &["verdict"], Compare::Equal),
    ("system", "system", &["system"], Compare::Equal),
    ("fault", "fault", &["faults"], Compare::Has),
    ("finding", "check", &["violated", "undecided"], Compare::Has),
    ("seed", "seed", &["seed"], Compare::Equal),
    ("from", "from (UTC)", &["time"], Compare::NotBefore),
    ("to", "to (UTC)", &["time"], Compare::NotAfter),
    ("text", "reason or name", &["reason", "id"], Compare::Contains),
];
/// The filters that have a drop-down list.
const CHOSEN: [&str; 2] = ["verdict", "system"];
/// The columns of the list.
const SHOWN: [&str; 8] =
    ["verdict", "time", "system", "version", "mode", "nodes", "workload", "seed"];

impl Compare {
    fn condition<'a>(self, columns: &'a [&'a str], asked: &str) -> Condition<'a> {
        // Browsers send times as `2026-12-21T01:04`. The index stores them with a space instead of
        // the `T`, and with seconds.
        let time = asked.replace('T', " ");
        let asked = asked.to_owned();
        let lower = asked.to_ascii_lowercase();
        let mut text = String::new();
        let holds: Box<dyn FnMut(&str) -> bool> = match self {
            Compare::Equal => Box::new(move |value| value == asked),
            Compare::Has => Box::new(move |value| value.split(',').any(|one| one == asked)),
            Compare::Contains => Box::new(move |value| {
                text.clear();
                text.push_str(value);
                text.make_ascii_lowercase();
                text.contains(&lower)
            }),
            Compare::NotBefore => Box::new(move |value| *value >= *time),
            Compare::NotAfter => Box::new(move |value| *value <= *time || value.starts_with(&time)),
        };
        Condition { columns, holds }
    }
}

impl Server {
    /// The response for a URL. Only the list of runs needs `table`.
    pub fn page(&self, path: &str, query: &str, table: &Table) -> Page {
        let made = match (path.strip_prefix(RUN), path.strip_prefix(COVERAGE)) {
            _ if path == "/" => Ok(self.list(query, table)),
            (Some(run), _) => self.run(run),
            (_, Some(soak)) => self.coverage(soak),
            _ if path.starts_with(ISSUE) => self.issue(&path[ISSUE.len()..]),
            _ => Err("There is no such page.".to_owned()),
        };
        made.unwrap_or_else(|why| Page::of(StatusCode::NOT_FOUND, message(&why)))
    }

    fn list(&self, query: &str, table: &Table) -> Page {
        let asked = |name: &str| field(query, name).unwrap_or_default();
        let searches = SEARCHES.iter().map(|search| (search, asked(search.0)));
        let searches: Vec<_> = searches.collect();
        let wanted = searches.iter().filter(|(_, value)| !value.is_empty());
        let conditions = wanted
            .clone()
            .map(|((_, _, columns, compare), value)| compare.condition(columns, value));
        let mut runs = table.find(conditions.collect());

        let sorted = asked("sort");
        let (column, is_descending) = match sorted.strip_prefix('-') {
            Some(column) => (column, true),
            None => (sorted.as_str(), false),
        };
        let sorted_by = SHOWN.into_iter().find(|shown| *shown == column);
        if let Some(column) = sorted_by {
            table.sort(&mut runs, column, is_descending);
        }

        let mut search = String::new();
        for ((name, ..), value) in wanted {
            let _ = write!(search, "&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        }
        let pages = runs.len().div_ceil(PAGE_SIZE).max(1);
        let number = asked("page").parse::<usize>().unwrap_or(0).min(pages - 1);
        let page_at = |number: usize| match sorted_by {
            Some(_) => format!("/?page={number}{search}&sort={sorted}"),
            None => format!("/?page={number}{search}"),
        };

        let heading = |name: &'static str| {
            let is_descending = (sorted_by == Some(name)).then_some(is_descending);
            let sign = if is_descending == Some(false) { "-" } else { "" };
            Heading { name, address: format!("/?sort={sign}{name}{search}"), is_descending }
        };
        let fields = searches.iter().map(|&((name, label, _, compare), ref value)| Field {
            name,
            label,
            choices: match CHOSEN.contains(name) {
                true => {
                    table.values(name).iter().take(CHOICES_MAX).map(ToString::to_string).collect()
                }
                false => Vec::new(),
            },
            value: value.clone(),
            is_time: matches!(compare, Compare::NotBefore | Compare::NotAfter),
        });

        let on_page = runs.iter().skip(number * PAGE_SIZE).take(PAGE_SIZE);
        let list = List {
            folder: results::shown(&self.folder),
            fields: fields.collect(),
            sort: sorted_by.map(|_| sorted.clone()),
            in_progress: self.in_progress(table),
            coverage: self.covered_soaks(table),
            columns: SHOWN.map(heading).to_vec(),
            runs: on_page.map(|&run| self.run_in_list(table, run)).collect(),
            count: runs.len(),
            before: number.checked_sub(1).map(page_at),
            behind: (number + 1 < pages).then(|| page_at(number + 1)),
        };
        let soak = table.soaks.first().map_or("", String::as_str);
        let summary = self.summary(soak).unwrap_or_default();
        Page::of(StatusCode::OK, seen::mask().html(folder::page_after_soak(&list, soak, &summary)))
    }

    fn summary(&self, soak: &str) -> Option<serde_json::Value> {
        let file =
            Some(self.folder.join(soak).join("summary.json")).filter(|it| !it.is_symlink())?;
        let mut summary: serde_json::Value =
            serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;

        // The summaries of earlier versions may hold secrets.
        let plan = search::soak::plan::Plan::read(&self.folder.join(soak).join("plan.json"));
        plan.iter().flat_map(|it| &it.cells).for_each(|it| seen::add(&it.scenario, None, None));

        let rows = summary.get_mut("table").and_then(|it| it.as_array_mut()).into_iter().flatten();
        for row in rows.filter(|it| it.is_object()) {
            let link = |name: &str, prefix, key: &str| {
                let path = Path::new(soak).join(row[key].as_str()?);
                Some(
                    serde_json::json!({ "name": name, "address": address(prefix, path.to_str()?) }),
                )
            };
            let links =
                [link("bug report", ISSUE, "bug_report"), link(report::FILE_NAME, RUN, "run")];
            row["links"] = links.into_iter().flatten().collect();
        }
        Some(summary)
    }

    /// A bug report, as its Markdown source.
    fn issue(&self, encoded: &str) -> Result<Page, String> {
        let name = percent_decode_str(encoded).decode_utf8_lossy();
        let is_report = |file: &Path| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            file.is_file() && name.contains("issue.") && name.ends_with(".md")
        };

        // A symlink may point outside the folder.
        let file = self.folder.join(&*name).canonicalize().ok();
        let file = file.filter(|it| it.starts_with(&self.folder) && is_report(it));
        let text = file.and_then(|it| std::fs::read_to_string(it).ok());
        let text = text.ok_or_else(|| format!("There is no bug report {name} in this folder."))?;
        Ok(Page::of(StatusCode::OK, seen::mask().html(folder::text_file(&name, &text))))
    }

    fn run_in_list(&self, table: &Table, run: u32) -> Run {
        let value = |column| table.value(run, column);
        let checks = match value("violated") {
            "" => value("undecided"),
            violated => violated,
        };
        let why = [checks.replace(',', ", "), value("reason").to_owned()];
        let why: Vec<String> = why.into_iter().filter(|part| !part.is_empty()).collect();

        Run {
            address: table.path(run, &self.folder).map(|path| address(RUN, path)),
            cells: SHOWN.iter().map(|column| value(column).to_owned()).collect(),
            reason: why.join(": "),
        }
    }

    /// Runs that have no verdict yet, newest first.
    fn in_progress(&self, table: &Table) -> Vec<(String, String)> {
        let runs = table.unjudged.iter().filter(|path| is_running(&self.folder.join(path)));
        runs.take(IN_PROGRESS_MAX).map(|path| (address(RUN, path), path.clone())).collect()
    }

    /// Soaks that have code coverage, newest first.
    fn covered_soaks(&self, table: &Table) -> Vec<(String, String)> {
        let is_covered =
            |soak: &&String| self.folder.join(soak).join(code_coverage::FILE_NAME).exists();
        // The served folder may be the soak itself.
        let name = |soak: &str| if soak.is_empty() { "this soak" } else { soak }.to_owned();
        let soaks = table.soaks.iter().filter(is_covered).take(SOAKS_MAX);
        soaks.map(|soak| (address(COVERAGE, soak), name(soak))).collect()
    }

    /// The code coverage of a soak, as of its last report.
    fn coverage(&self, encoded: &str) -> Result<Page, String> {
        let name = percent_decode_str(encoded).decode_utf8_lossy();
        let unknown = || format!("There is no code coverage of {name} in this folder.");
        let soak = self.folder.join(&*name);
        // A symlink may point outside the folder.
        let file = soak.join(code_coverage::FILE_NAME).canonicalize();
        file.ok().filter(|file| file.starts_with(&self.folder)).ok_or_else(unknown)?;
        let coverage = CodeCoverage::read(&soak).map_err(|error| error.to_string())?;
        let report = coverage.report().ok_or_else(unknown)?;
        Ok(Page::of(StatusCode::OK, report::code_coverage::page(&report)))
    }

    /// Whether a symlink in a run's directory, or in those of its nodes, points outside the folder.
    fn has_escaping_link(&self, directory: &Path, depth: usize) -> bool {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries.into_iter().any(|entry| match entry.file_type() {
            Ok(kind) if kind.is_symlink() => {
                !entry.path().canonicalize().is_ok_and(|path| path.starts_with(&self.folder))
            }
            Ok(kind) if kind.is_dir() && depth > 0 => {
                self.has_escaping_link(&entry.path(), depth - 1)
            }
            _ => false,
        })
    }

    /// The report of a run. It is generated if the run has none or is in progress.
    fn run(&self, encoded: &str) -> Result<Page, String> {
        let name = percent_decode_str(encoded).decode_utf8_lossy().into_owned();
        let unknown = || format!("There is no run {name} in this folder.");
        let path = self.folder.join(&name).canonicalize().map_err(|_| unknown())?;
        // A symlink may point outside the folder.
        let is_inside = path.starts_with(&self.folder) && !self.has_escaping_link(&path, 2);
        if !is_inside || !path.join("run.json").is_file() {
            return Err(unknown());
        }
        let run = RunDir::open(&path).map_err(|_| unknown())?;
        if is_running(&path) {
            let reason = "this page shows what was recorded so far";
            let under_way = Check::new(report::IN_PROGRESS, CheckVerdict::Unknown, reason);
            let verdict = RunVerdict::new(run.id(), vec![under_way], Vec::new());
            let text = page::render(&run, &verdict, &[], &(std::sync::Arc::new(|| false) as _))?;
            return Ok(Page { status: StatusCode::OK, text, again_after: Some(LIVE_S) });
        }
        let kept = path.join(report::FILE_NAME);
        let is_inside = kept.canonicalize().is_ok_and(|file| file.starts_with(&path));
        if let Some(text) = is_inside.then(|| std::fs::read_to_string(&kept).ok()).flatten() {
            // Earlier versions did not mask their pages.
            return Ok(Page::of(StatusCode::OK, Secrets::of_run(&run).mask().html(text)));
        }
        let verdict = page::verdict_of(&run);
        let text = page::render(&run, &verdict, &[], &(std::sync::Arc::new(|| false) as _))?;
        Ok(Page::of(StatusCode::OK, text))
    }
}

/// Whether a run is in progress. A run whose harness was killed also lacks a verdict, but its files
/// no longer change.
fn is_running(path: &Path) -> bool {
    let is_judged = path.join("verdict.json").exists();
    let manifest = || Manifest::read(&path.join("run.json"));
    let is_recorded = ["history.jsonl", "checkpoints.jsonl", "run.json"].iter().any(|name| {
        let changed = path.join(name).metadata().and_then(|file| file.modified());
        changed.is_ok_and(|at| at.elapsed().unwrap_or_default() < SILENCE)
    });
    !is_judged
        && is_recorded
        && manifest().is_ok_and(|manifest| manifest.outcome == RunOutcome::Running)
}

fn address(prefix: &str, path: &str) -> String {
    format!("{prefix}{}", utf8_percent_encode(path, URL_ESCAPED))
}

/// A URL-encoded form field.
fn field(query: &str, name: &str) -> Option<String> {
    let fields = query.split('&').filter_map(|field| field.split_once('='));
    let (_, value) = fields.into_iter().find(|(field, _)| *field == name)?;
    let value = value.replace('+', " ");
    Some(percent_decode_str(&value).decode_utf8_lossy().trim().to_owned())
}
