//! Formats a soak's table of failures: how often each occurred, and how that compares with earlier
//! soaks. `summary.md` and `serve` show the same rows.
//!
//! The table shows the reader of a nightly soak which failures call for a decision. Accepted known
//! failures call for none, so they share one row.

use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use cluster::secrets::seen;
use cluster::words::markdown::escaped;
use cluster::words::plural;
use judge::signature::Signature;
use judge::triage::comparison::Status;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::anchor;
use super::causes::{CauseSummary, Row};
use super::summary::Summary;
use crate::soak::tally::Rates;

/// The most frequent accepted failures, whose rates their common row shows.
const ACCEPTED_MAX: usize = 3;
/// The later failures that a row names.
const LATER_MAX: usize = 4;
const URL_ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/');

/// The causes that share one row, because they ask for no decision.
pub fn accepted(summary: &Summary) -> Vec<&CauseSummary> {
    let mut all = Vec::from_iter(summary.causes.iter().filter(|it| is_accepted(it)));
    all.sort_by_key(|it| u64::MAX - it.count);
    if all.len() > 1 { all } else { Vec::new() }
}

fn is_accepted(cause: &CauseSummary) -> bool {
    cause.follows.is_none()
        && cause.is_known
        && !cause.is_counting
        && cause.status != Some(Status::Gone)
}

/// The rows of the soak in `folder`.
pub fn rows(summary: &Summary, folder: &Path) -> Vec<Row> {
    let accepted = accepted(summary);
    let single = summary.causes.iter().filter(|it| it.follows.is_none());
    let single = single.filter(|it| accepted.is_empty() || !is_accepted(it));
    let mut rows = Vec::from_iter(single.map(|it| row(it, summary, folder)));
    if accepted.is_empty() {
        return rows;
    }

    let statuses = [Status::New, Status::Back, Status::Recurring, Status::NotSeen].map(|status| {
        let count = accepted.iter().filter(|it| it.status == Some(status)).count();
        (count > 0).then(|| format!("{count} {}", <&str>::from(status)))
    });
    let frequent = accepted.iter().take(ACCEPTED_MAX);
    rows.push(Row {
        cause: plural(accepted.len() as u64, "accepted failure"),
        runs: format!("{} of {}", summary.known_runs, summary.runs),
        status: Vec::from_iter(statuses.into_iter().flatten()).join(", "),
        recent: frequent
            .map(|it| format!("{}: {}", it.signature.masked(), recent(it, summary.runs)))
            .collect(),
        ..Row::default()
    });
    rows
}

pub fn row(cause: &CauseSummary, summary: &Summary, folder: &Path) -> Row {
    let known = match (cause.is_known, cause.is_counting) {
        (true, true) => " (no longer accepted)",
        (true, false) => " (known)",
        (false, _) => "",
    };
    let evidence = match cause.recurrence {
        Some(it) => format!(": {it}"),
        None if cause.status == Some(Status::Gone) => ", so remove its entry".to_owned(),
        None if cause.is_of_experiment => ", in a rerun".to_owned(),
        None if cause.count == 0 && !cause.damage.is_empty() => ", in a retry".to_owned(),
        None => String::new(),
    };
    let runs = match cause.rates.is_empty() {
        true => format!("{} of {}", cause.count, summary.runs),
        false => of_builds(&cause.rates),
    };

    let group = summary
        .groups
        .iter()
        .find(|it| it.signature == cause.signature && it.is_known == cause.is_known);
    let relative = |path: PathBuf| path.strip_prefix(folder).unwrap_or(&path).to_owned();
    let run = group.and_then(|it| it.kept.clone());
    let run = run.filter(|it| folder.join(it).join(report::FILE_NAME).is_file());
    Row {
        cause: format!("{}{known}", cause.signature.masked()),
        damage: seen::masked(&(cause.damage.clone() + &later(cause, summary))),
        runs: runs + if cause.is_damped { ", suppressed" } else { "" },
        status: format!("{}{evidence}", cause.status.map_or("no earlier soak", Into::into)),
        recent: vec![recent(cause, summary.runs)],
        bug_report: group.and_then(|it| it.issue_page(folder)).map(relative),
        shrunk: group.and_then(|it| it.shrunk_page(folder)).map(relative),
        anchor: run.as_ref().and_then(|it| anchor::of(&folder.join(it), &cause.signature)),
        run,
    }
}

/// The failures that only followed a row's. Those that earlier soaks lacked come first, and say so.
fn later(cause: &CauseSummary, summary: &Summary) -> String {
    let news = |signature: &Signature| {
        let own =
            summary.causes.iter().find(|it| it.signature == *signature && it.follows.is_some());
        own?.status
            .filter(|it| matches!(it, Status::New | Status::Back) && Some(*it) != cause.status)
    };
    let mut all = Vec::from_iter(cause.consequences.iter().map(|it| (news(it), it)));
    all.sort_by_key(|(news, _)| news.is_none());

    let named = all.iter().take(LATER_MAX).map(|(news, signature)| {
        let news = news.map_or_default(|it| format!(" ({})", <&str>::from(it)));
        format!("; then {}{news}", signature.masked())
    });
    let rest = all.len().checked_sub(LATER_MAX).filter(|it| *it > 0);
    named.chain(rest.map(|it| format!("; and {it} more"))).collect()
}

/// `earlier 42 %, 0 %, now 24 %`.
fn recent(cause: &CauseSummary, runs: u64) -> String {
    let earlier = String::from_iter(cause.recent.iter().map(|it| percent(it.share()) + ", "));
    let earlier = if earlier.is_empty() { earlier } else { format!("earlier {earlier}now ") };
    format!("{earlier}{}", percent(cause.count as f64 / runs.max(1) as f64))
}

/// The links are relative to `summary.md`.
pub fn markdown(rows: &[Row]) -> String {
    let line =
        |Row { cause, damage, runs, status, recent, bug_report, run, shrunk, anchor }: &Row| {
            let url =
                |path: &Path| percent_encode(path.as_os_str().as_bytes(), URL_ESCAPED).to_string();
            let fragment = anchor.as_ref().map_or_default(|it| format!("#{it}"));
            let pages = [
                ("bug report", bug_report.as_deref().map(url), ""),
                ("shrunk run", shrunk.as_deref().map(|it| url(it) + &fragment), ""),
                (
                    report::FILE_NAME,
                    run.as_ref().map(|it| url(&it.join(report::FILE_NAME)) + &fragment),
                    " (not shrunk)",
                ),
            ];
            let links = pages
                .into_iter()
                .filter_map(|(name, url, remark)| Some(format!("[{name}]({}){remark}", url?)));
            format!(
                "| {} | {} | {} |\n",
                [cause, damage, runs, status].map(|it| escaped(it)).join(" | "),
                Vec::from_iter(recent.iter().map(|it| escaped(it))).join("<br>"),
                Vec::from_iter(links).join(", ")
            )
        };
    let head = "\n| failure | symptom | runs | since earlier soaks | failure rate | reports |\n|---|---|---|---|---|---|\n";
    rows.first().map(|_| head.to_owned()).into_iter().chain(rows.iter().map(line)).collect()
}

pub fn of_builds(rates: &Rates) -> String {
    let rates = rates.iter().map(|(name, it)| format!("{} of {} with {name}", it.failed, it.runs));
    Vec::from_iter(rates).join(", ")
}

/// A fraction as a percentage with two significant digits.
pub fn percent(share: f64) -> String {
    let percent = share * 100.0;
    let digits = if percent >= 10.0 || percent == 0.0 {
        0
    } else {
        (1.0 - percent.log10().floor()) as usize
    };
    format!("{percent:.digits$} %")
}
