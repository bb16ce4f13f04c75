//! Writes the reports of a soak or a merge, and the scenario files that they cite.

pub mod acceptance;
pub mod anchor;
pub(crate) mod causes;
pub mod change;
pub(crate) mod coverage_markdown;
pub mod junit;
pub mod markdown;
pub mod repeat;
pub mod scope;
pub mod suite;
pub mod summary;
pub(crate) mod table;

use std::fs;
use std::path::{Path, PathBuf};

use cluster::secrets::{Fingerprints, seen};
use results::run_dir::link_latest;
use results::{Error, RunDir, RunId, derived, write_atomically};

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
        seen::add(&plan.scenario(at));

        let comments = [format!("Runs of a soak: {}.", cell.name)];
        let text = plan.scenario(at).to_toml_for(&comments, &crate::run::resolve);
        write_atomically(&folder.join(scenario_of(at)), text.as_bytes())?;
    }
    Ok(())
}

/// Writes the fingerprints of a merge, if it or an earlier one in its folder has any.
///
/// # Errors
/// [`Error::Io`].
pub fn write_fingerprints(folder: &Path, fingerprints: &Fingerprints) -> Result<(), Error> {
    // The folder may be that of a soak, whose runs remain.
    let earlier = Fingerprints::read(folder).ok().flatten();
    let mut all = earlier.clone().filter(|_| folder.join("plan.json").exists()).unwrap_or_default();
    all.extend(fingerprints);

    if !all.is_empty() || earlier.is_some() {
        fs::create_dir_all(folder).map_err(io("create the directory", folder))?;
        all.write(folder)?;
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
    let is_ours = |path: &Path| {
        let is_source = path.canonicalize().ok() == summary.known_source;
        let is_listed = ours.as_ref().is_some_and(|it| path.ends_with(it));
        let is_unedited = derived::unchanged_since(&folder.join("summary.json"))(path);
        !is_source && (!is_merge || is_listed && is_unedited)
    };
    let name =
        derived::free_name(&folder.join("known.toml"), is_ours).file_name().map(PathBuf::from);

    let known_file = name.filter(|_| summary.known_text.is_some());
    let accepted =
        table::accepted(&summary).iter().map(|it| table::row(it, &summary, folder)).collect();
    let (table, scope) = (table::rows(&summary, folder), scope::of(&summary));
    let folder = results::shown(folder.trim_prefix(std::env::current_dir().unwrap_or_default()));
    Summary { folder, table, accepted, scope, known_file, ..summary }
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
    let shown = folder.trim_prefix(&here);
    let page = seen::masked(&markdown::page(summary, shown));
    write_atomically(&folder.join("summary.md"), page.as_bytes())?;
    write_atomically(&folder.join("junit.xml"), junit::xml(summary, shown).as_bytes())?;
    // Written last, because its `state` marks the soak as reported.
    write_atomically(&folder.join("summary.json"), summary.to_json().as_bytes())
}

/// Checks that a merge into `folder` replaces none of the user's files.
///
/// # Errors
/// [`Error::Io`] names the first such file.
pub fn claim(folder: &Path, cells: usize, summary: &Summary) -> Result<(), Error> {
    let reports = [
        ("summary.md", "# whitewater soak: "),
        ("junit.xml", "<testsuites name=\"whitewater\""),
        (report::code_coverage::FILE_NAME, report::MARK),
    ];
    let cells = (0..cells).map(scenario_of);
    let branches = summary.examples().filter(|it| it.branch.is_some());
    let scenarios =
        cells.chain(branches.filter_map(|it| Some(PathBuf::from(it.scenario.as_ref()?))));
    let files = reports.map(|(name, mark)| (PathBuf::from(name), mark)).into_iter();
    for (name, mark) in files.chain(scenarios.map(|it| (it, " of a soak: "))) {
        derived::claim(&folder.join(name), derived::marked(mark))?;
    }

    // A tracefile has no mark, but the page of its report is written after it.
    let page = folder.join(report::code_coverage::FILE_NAME);
    derived::claim(&folder.join(code_coverage::LCOV_FILE), derived::unchanged_since(&page))?;
    derived::claim(&folder.join(Fingerprints::FILE), |_| Fingerprints::read(folder).is_ok())?;
    derived::claim(&folder.join("summary.json"), derived::marked("\"began_unix_ms\":"))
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
    /// Its directory, as the commands in its reports name it.
    pub folder: Option<String>,
    known_file: Option<PathBuf>,
}

impl Reported {
    /// `None` if the soak has written no readable summary.
    pub fn read(folder: &Path) -> Option<Reported> {
        serde_json::from_slice(&fs::read(folder.join("summary.json")).ok()?).ok()
    }
}
