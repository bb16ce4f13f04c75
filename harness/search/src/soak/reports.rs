//! Writes the reports of a soak or a merge, and the scenario files that they cite.

pub mod acceptance;
pub(crate) mod causes;
pub mod change;
pub(crate) mod coverage_markdown;
pub mod junit;
pub mod markdown;
pub mod repeat;
pub mod summary;
pub(crate) mod table;

use std::fs;
use std::path::{Path, PathBuf};

use cluster::secrets::seen;
use results::run_dir::link_latest;
use results::{Error, RunDir, RunId, write_atomically};

use super::plan::Plan;
use super::reports::summary::{State, Summary, scenario_of};
use super::store::code_coverage;

pub(super) fn io(doing: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_path_buf();
    move |source| Error::Io { doing, path, source }
}

/// Writes the scenario file of each cell. With a seed, it reproduces a run.
///
/// # Errors
/// [`Error::Io`].
pub fn write_scenarios(folder: &Path, plan: &Plan) -> Result<(), Error> {
    let cells = folder.join("cells");
    fs::create_dir_all(&cells).map_err(io("create the directory", &cells))?;
    for (at, cell) in plan.cells.iter().enumerate() {
        seen::add(&plan.scenario(at), None, None);

        let comments = [format!("Runs of a soak: {}.", cell.name)];
        let text = plan.scenario(at).to_toml_for(&comments, &crate::run::resolve);
        write_atomically(&folder.join(scenario_of(at)), text.as_bytes())?;
    }
    Ok(())
}

/// Adds to a summary what depends on the files in its folder.
pub fn located(summary: Summary, folder: &Path) -> Summary {
    // A resumed soak has not made all its runs itself.
    let kept = summary.groups.iter().filter_map(|it| it.kept.as_ref());
    kept.flat_map(|it| RunDir::open(&folder.join(it))).for_each(|it| seen::add_run(&it));

    // The folder of a merge may hold the user's files.
    let is_merge = summary.state == State::Merged;
    let ours = is_merge.then(|| Reported::read(folder)?.known_file).flatten();
    let is_free = |name: &PathBuf| match folder.join(name).canonicalize() {
        Err(_) => true,
        Ok(path) => {
            Some(path) != summary.known_source && (!is_merge || Some(name) == ours.as_ref())
        }
    };
    let numbered = (2..).map(|it| format!("known.{it}.toml").into());
    let name = [PathBuf::from("known.toml")].into_iter().chain(numbered).find(is_free);

    let known_file = name.filter(|_| summary.known_text.is_some());
    Summary { table: table::rows(&summary, folder), known_file, ..summary }
}

/// Writes the reports into a folder.
///
/// # Errors
/// [`Error::Io`].
pub fn write_reports(folder: &Path, summary: &Summary) -> Result<(), Error> {
    for example in summary.examples() {
        if let (Some(path), Some(scenario)) = (&example.scenario, &example.branch)
            && let path = folder.join(path)
            // A merge may reuse the directory of an earlier merge, whose files are stale.
            && (summary.state == State::Merged || !path.exists())
        {
            let parent = path.parent().unwrap_or(folder);
            fs::create_dir_all(parent).map_err(io("create the directory", parent))?;
            let comments = [format!("Run {} of a soak: {}.", example.run, example.cell)];
            let text = scenario.to_toml_for(&comments, &crate::run::resolve);
            write_atomically(&path, text.as_bytes())?;
        }
    }
    // The coverage exports take megabytes, so interim reports omit them. They are written first, so
    // that no report says `passed` if they fill the disk.
    let report = summary.code_coverage.as_ref().filter(|_| summary.state != State::Running);
    code_coverage::export(folder, &summary.functions, report)?;

    if let Some((name, text)) = summary.known_file.as_ref().zip(summary.known_text.as_ref()) {
        write_atomically(&folder.join(name), text.as_bytes())?;
    }

    // The report's commands are meant to be run from the soak's working directory.
    let here = std::env::current_dir().unwrap_or_default();
    let shown = folder.strip_prefix(&here).unwrap_or(folder);
    let page = seen::masked(&markdown::page(summary, shown));
    write_atomically(&folder.join("summary.md"), page.as_bytes())?;
    write_atomically(&folder.join("junit.xml"), junit::xml(summary, shown).as_bytes())?;
    // Written last, because its `state` marks the soak as reported.
    write_atomically(&folder.join("summary.json"), summary.to_json().as_bytes())
}

/// Removes the `latest` link, so that a soak that dies during its build does not show its
/// predecessor's result.
pub fn unlink_latest(out: &Path) {
    let latest = out.join("latest");
    if latest.is_symlink() {
        // An unwritable directory is reported when the soak's folder is created.
        let _ = fs::remove_file(latest);
    }
}

/// Writes the reports of a soak that could not start. Its folder has no plan, so it is never
/// resumed.
///
/// # Errors
/// [`Error::Io`].
pub fn write_not_started(out: &Path, random: u32, summary: &Summary) -> Result<(), Error> {
    let id = RunId::new(summary.began_unix_ms, random);
    let folder = out.join(id.as_str());
    fs::create_dir_all(&folder).map_err(io("create the directory", &folder))?;
    write_reports(&folder, summary)?;
    link_latest(out, id.as_str())
}

/// The fields of `summary.json` that say how far a soak got.
#[derive(serde::Deserialize)]
pub struct Reported {
    pub state: String,
    pub runs: u64,
    pub problem: Option<String>,
    known_file: Option<PathBuf>,
}

impl Reported {
    /// `None` if the soak has written no readable summary.
    pub fn read(folder: &Path) -> Option<Reported> {
        serde_json::from_slice(&fs::read(folder.join("summary.json")).ok()?).ok()
    }
}
