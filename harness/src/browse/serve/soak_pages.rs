//! The front page, and the pages of soaks: their failures, bug reports, summaries and code coverage.

use std::path::Path;

use cluster::secrets::seen;
use report::folder::soaks::{self, Cause, Front, SoakPage, State};
use report::folder::{Link, frame, markdown};
use results::code_coverage::{self, CodeCoverage};
use search::soak::reports::{Reported, anchor};

use super::address::{Address, Query, decoded};
use super::catalog::{Catalog, Soak, now_unix_ms, to_the_second};
use super::files::Folder;
use super::response::{Page, front_link};
use super::summary::{Row, Summary};
use super::{listing, run_pages};
use crate::browse::index;

/// The most soaks on the front page.
const NEWEST_SOAKS: usize = 7;
/// The refresh interval of the page of a running soak, in seconds.
const LIVE_S: u32 = 5;
const SUMMARY_FILE: &str = "summary.md";

pub fn front(catalog: &Catalog, query: &Query) -> Result<Page, Page> {
    let (folder, count) = (&catalog.folder, catalog.soaks.len());
    let front = Front {
        folder: results::shown(folder.path()),
        soaks: catalog.soaks.iter().take(NEWEST_SOAKS).map(|it| it.listed(folder)).collect(),
        all_soaks: (count > NEWEST_SOAKS)
            .then(|| Address::Soaks.link(format!("All {count} soaks"))),
        in_progress: folder.in_progress(catalog.unjudged.iter().cloned()),
        runs: listing::list(catalog, None, query).map_err(|it| Page::failure(&it))?,
    };
    Ok(Page::of(front.content(), &[]))
}

pub fn all(catalog: &Catalog) -> Page {
    let listed = Vec::from_iter(catalog.soaks.iter().map(|it| it.listed(&catalog.folder)));
    Page::of(soaks::all(&listed), &[front_link()])
}

pub fn one(catalog: &Catalog, name: &str, query: &Query) -> Result<Page, Page> {
    let soak = catalog.soak(name).ok_or_else(|| Page::missing(&format!("soak {name}")))?;
    let (folder, summary) = (&catalog.folder, soak.summary.as_ref());
    let directory = folder.path().join(&soak.name);

    let text = folder.name(directory.join(SUMMARY_FILE));
    let coverage = folder.name(directory.join(code_coverage::FILE_NAME));
    let links = [
        text.map(|it| Address::Markdown(it).link("Full summary")),
        coverage.map(|_| Address::Coverage(soak.name.clone()).link("Code coverage")),
    ];
    let running = std::fs::read_dir(directory.join("running")).into_iter().flatten().flatten();
    let runs = soak.has_plan.then(|| listing::list(catalog, Some(&soak.name), query));
    let reported = summary.map(|it| to_the_second(&index::time(it.updated_unix_ms)));

    let is_running = soak.state() == State::Running;
    let causes = |rows: Vec<Row>| rows.into_iter().map(|it| cause(folder, soak, it)).collect();
    let scope = summary.map_or_default(|it| it.scope.clone());
    let page = SoakPage {
        left: summary.filter(|_| is_running).map_or_default(left),
        tested: scope.tested,
        untested: scope.untested,
        accepted: causes(summary.map_or_default(Summary::accepted)),
        soak: soak.listed(folder),
        reported: reported.unwrap_or_default(),
        remarks: summary.map_or_default(Summary::remarks),
        links: links.into_iter().flatten().collect(),
        causes: causes(summary.map_or_default(Summary::rows)),
        has_base: summary.is_some_and(Summary::has_base),
        in_progress: folder.in_progress(running.map(|it| it.path())),
        runs: runs.transpose().map_err(|it| Page::failure(&it))?,
    };
    let page = Page::of(page.content(), &[front_link()]);
    Ok(Page { text: frame::with_refresh(&page.text, is_running.then_some(LIVE_S)), ..page })
}

/// The time and the runs that a soak has left.
fn left(summary: &Summary) -> String {
    let seconds = summary.ends_unix_ms.map(|it| it.saturating_sub(now_unix_ms()) / 1_000);
    let time = seconds.map(|it| match (it / 3_600, it / 60 % 60) {
        (0, 0) => format!("{it} s"),
        (0, minutes) => format!("{minutes} min"),
        (hours, minutes) => format!("{hours} h {minutes} min"),
    });
    let runs =
        summary.planned.map(|it| cluster::words::plural(it.saturating_sub(summary.runs), "run"));
    Vec::from_iter(time.into_iter().chain(runs)).join(" or ")
}

fn cause(folder: &Folder, soak: &Soak, row: Row) -> Cause {
    let name = |path: &Path| folder.name(Path::new(&soak.name).join(path));
    let report = row.run.as_deref().and_then(name).map(|run| {
        let path = folder.path().join(&run);
        let anchor = row.signature.as_ref().and_then(|it| anchor::of(&path, it));
        Link {
            name: "report, not shrunk".to_owned(),
            address: Address::Run(run).url(&[], anchor.as_deref()),
        }
    });
    let shrunk = row.shrunk.as_deref().and_then(name).map(|page| {
        let anchor = row.signature.as_ref().map(|it| report::anchor(&it.to_string()));
        Link {
            name: "shrunk run".to_owned(),
            address: Address::Run(page).url(&[], anchor.as_deref()),
        }
    });
    let later = row.later.iter().map(|it| it.masked().to_string());
    let later =
        later.map(|name| Link { address: listing::with_finding(&soak.address(), &name), name });
    let bug_report = row.bug_report.as_deref().and_then(name);
    let bug_report = bug_report.map(|it| Address::Markdown(it).link("bug report"));
    let runs = row.signature.filter(|_| soak.has_plan && row.has_runs).map(|it| Link {
        name: "runs".to_owned(),
        address: listing::with_finding(&soak.address(), &it.masked().to_string()),
    });

    Cause {
        failure: row.cause,
        symptom: row.damage,
        runs: row.runs,
        status: row.status,
        rates: row.recent,
        later: later.collect(),
        links: [shrunk, bug_report, report, runs].into_iter().flatten().collect(),
    }
}

/// A bug report, or the summary of a soak.
pub fn markdown(folder: &Folder, name: &str) -> Result<Page, Page> {
    let missing = || Page::missing(&format!("report {name}"));
    let file = folder.resolve(name).filter(|it| is_our_markdown(it)).ok_or_else(missing)?;
    let source = std::fs::read_to_string(&file).map_err(|_| missing())?;

    folder.note_secrets(&file);
    let resolve = |link: &str| linked_page(folder, file.parent()?, link);
    let content = markdown::content(name, &seen::masked(&relocated(source, &file)), &resolve);
    Ok(Page::of(content, &folder.trail(&file)))
}

/// The summary of a soak with the paths that its files have now.
fn relocated(text: String, file: &Path) -> String {
    let Some(directory) = file.parent().filter(|_| file.ends_with(SUMMARY_FILE)) else {
        return text;
    };
    match Reported::read(directory).and_then(|it| it.folder) {
        Some(former) => markdown::relocated(&text, &former, &directory.to_string_lossy()),
        None => text,
    }
}

fn is_our_markdown(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_bug_report = name.contains("issue.") && name.ends_with(".md");
    let is_summary = name == SUMMARY_FILE && file.with_extension("json").is_file();
    file.is_file() && (is_bug_report || is_summary)
}

/// The URL of the page that shows a link's file. The link is relative to `directory`.
fn linked_page(folder: &Folder, directory: &Path, link: &str) -> Option<String> {
    let (path, fragment) = link.split_once('#').map_or((link, None), |(path, it)| (path, Some(it)));
    let file = folder.resolve(directory.join(decoded(path)))?;
    let address = match file.ends_with(report::FILE_NAME) {
        true => Address::Run(folder.name(file.parent()?)?),
        false if run_pages::is_of_shrunk(&file) => Address::Run(folder.name(&file)?),
        false if is_our_markdown(&file) => Address::Markdown(folder.name(&file)?),
        false => return None,
    };
    Some(address.url(&[], fragment))
}

/// The code coverage of a soak, as of its last report.
pub fn coverage(folder: &Folder, soak: &str) -> Result<Page, Page> {
    let missing = || Page::missing(&format!("code coverage of {soak}"));
    let directory = folder.path().join(soak);
    let file = folder.resolve(directory.join(code_coverage::FILE_NAME)).ok_or_else(missing)?;
    let coverage = CodeCoverage::read(&directory).map_err(|it| Page::failure(&it))?;
    let page = report::code_coverage::page(&coverage.report().ok_or_else(missing)?);
    Ok(Page::whole(frame::with_trail(&page, &folder.trail(&file))))
}
