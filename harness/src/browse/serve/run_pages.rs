//! The page of a run: its report, or what a soak's log says about a run that was not kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::host::shell::quoted;
use cluster::secrets::Secrets;
use report::Commands;
use report::folder::runs::{Repetition, Unkept};
use report::folder::{Content, Link, frame};
use results::scenario::Mode;
use results::{Check, CheckVerdict, RunDir, RunVerdict, ShouldStop};
use search::run::page::{self, Place};
use search::soak::reports::repeat::seed_command;

use super::address::{Query, RUN_NUMBER};
use super::catalog::{Catalog, to_the_second};
use super::files::{Folder, is_running};
use super::listing;
use super::response::Page;
use crate::browse::index::selection::{Filter, Listed, Order, Selection};

/// The refresh interval of the report of a run in progress, in seconds.
const LIVE_S: u32 = 2;
/// The depth of the nodes' directories, whose files a report quotes.
const NODES_DEPTH: usize = 2;

/// The report of a run. It is generated if the run has none or is in progress.
pub fn report(folder: &Folder, name: &str) -> Result<Page, Page> {
    let missing = || Page::missing(&format!("run {name}"));
    match folder.resolve(name) {
        Some(file) if is_of_shrunk(&file) => return shrunk(folder, &file).ok_or_else(missing),
        None if let Some(page) = ended(folder, Path::new(name)) => return page,
        _ => {}
    }
    let path = folder.resolve(name).filter(|it| it.join("run.json").is_file());
    let path = path.filter(|it| !folder.has_escaping_link(it, NODES_DEPTH)).ok_or_else(missing)?;
    let run = RunDir::open(&path).map_err(|_| missing())?;

    let is_live = is_running(&path);
    let text = if is_live { so_far(&run) } else { finished(&run) };
    let text = frame::with_trail(&text.map_err(|why| Page::failure(&why))?, &folder.trail(&path));
    Ok(Page::whole(frame::with_refresh(&text, is_live.then_some(LIVE_S))))
}

/// The scenario whose run a file shows, if it is the page that `shrink` writes.
fn scenario_of(page: &Path) -> Option<PathBuf> {
    let (stem, _) = page.file_name()?.to_str()?.rsplit_once(".report.")?;
    let scenario = page.with_file_name(format!("{stem}.toml"));
    (page.is_file() && page::beside(&scenario) == page).then_some(scenario)
}

pub fn is_of_shrunk(file: &Path) -> bool {
    scenario_of(file).is_some()
}

fn shrunk(folder: &Folder, file: &Path) -> Option<Page> {
    let (text, scenario) = (std::fs::read_to_string(file).ok()?, scenario_of(file)?);
    let text = report::relocated(&text, &quoted(&results::shown(&scenario)));
    Some(Page::whole(frame::with_trail(&text, &folder.trail(file))))
}

/// The page of a run that has left its soak's directory `running`.
fn ended(folder: &Folder, name: &Path) -> Option<Result<Page, Page>> {
    let running = name.parent().filter(|it| it.ends_with("running"))?;
    let (soak, id) = (folder.resolve(running.parent()?)?, name.file_name()?);
    let log = Some(soak.join("runs.jsonl")).filter(|it| it.is_file())?;

    let kinds = ["failures", "known", "samples"].map(|it| std::fs::read_dir(soak.join(it)));
    let kept = kinds
        .into_iter()
        .flatten()
        .flatten()
        .flatten()
        .find_map(|it| folder.name(it.path().join(id)));
    let text = "This run has ended. Its soak lists its verdict, and keeps the files only of the first run of each kind.";
    Some(kept.map_or_else(
        || Ok(Page::of(Content::message(text), &folder.trail(&log))),
        |it| report(folder, &it),
    ))
}

fn never() -> ShouldStop {
    Arc::new(|| false)
}

/// The run's absolute path, because the reader's shell may be in any directory.
fn word(run: &RunDir) -> String {
    quoted(&results::shown(run.path())).to_string()
}

fn so_far(run: &RunDir) -> Result<String, String> {
    let reason = "this page shows what was recorded so far";
    let under_way = Check::new(report::IN_PROGRESS, CheckVerdict::Unknown, reason);
    let commands = Commands { run: Some(word(run)), ..Commands::default() };
    page::render(run, &RunVerdict::new(run.id(), vec![under_way], Vec::new()), &commands, &never())
}

fn finished(run: &RunDir) -> Result<String, String> {
    let file = run.path().join(report::FILE_NAME).canonicalize().ok();
    let file = file.filter(|it| it.starts_with(run.path()));
    match file.and_then(|it| std::fs::read_to_string(it).ok()) {
        // Earlier versions did not mask their pages.
        Some(text) => Ok(Secrets::of_run(run).mask().html(report::relocated(&text, &word(run)))),
        None => page::of_run(run, &page::verdict_of(run), Place::Elsewhere, &never()),
    }
}

/// The page of the run in a soak's log that the query names.
pub fn record(catalog: &Catalog, soak: &str, query: &Query) -> Result<Page, Page> {
    let (folder, number) = (&catalog.folder, query.get(RUN_NUMBER));
    let missing = || Page::missing(&format!("run {number} of a soak {soak}"));
    let soak = catalog.soak(soak).ok_or_else(missing)?;
    let filters = vec![(Filter::Number, number)];
    let selection = Selection { filters, ..catalog.runs(Some(&soak.name)) };
    let found = catalog.index().list(&selection, Order::NEWEST_FIRST, 0..1);
    let run = found.map_err(|it| Page::failure(&it))?.pop().ok_or_else(missing)?;
    if let Some(kept) = run.path.as_ref().and_then(|it| folder.name(it)) {
        return report(folder, &kept);
    }

    let same_finding = |signature: &String| Link {
        name: signature.clone(),
        address: listing::with_finding(&soak.address(), signature),
    };
    let unkept = Unkept {
        seed: run.seed.clone(),
        findings: run.findings.iter().map(same_finding).collect(),
        repetition: repetition(folder, &run),
        facts: vec![
            ("ended (UTC)", to_the_second(&run.time)),
            ("system", results::system_name(&run.system).to_owned()),
            ("version", run.version),
            ("mode", run.mode),
            ("nodes", run.nodes.to_string()),
            ("workload", run.workload),
            ("varied settings", run.cell.unwrap_or_default()),
            ("successful operations", run.ok.to_string()),
            ("injected faults", run.injected.unwrap_or_default().replace(',', ", ")),
        ],
        verdict: run.verdict,
        reason: run.reason,
    };
    let log = folder.path().join(&soak.name).join("runs.jsonl");
    Ok(Page::of(unkept.content(), &folder.trail(&log)))
}

fn repetition(folder: &Folder, run: &Listed) -> Repetition {
    // The path is absolute, because the reader's shell may be in any directory.
    let command = seed_command(&results::shown(&folder.path().join(&run.source)), &run.seed);
    match run.is_repeatable {
        false => Repetition::Unknown,
        true if run.mode == Mode::Lockstep.to_string() => Repetition::Exact(command),
        true => Repetition::RealTime(command),
    }
}
