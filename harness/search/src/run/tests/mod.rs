//! Properties of all scenarios and systems: the test that runs is the one that was asked for.

mod copies;
mod misspellings;

use std::path::{Path, PathBuf};

use cluster::system::{Options, Places, System};
use protocol::describe::FEATURES;
use results::Settings;
use serde_json::json;

use super::Prepared;
use super::built::Built;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// The TOML files below these directories of the repository.
fn toml_files(directories: &[&str]) -> Vec<(PathBuf, toml::Table)> {
    let trees = directories.iter().map(|it| walkdir::WalkDir::new(repository().join(it)));
    let is_source = |it: &walkdir::DirEntry| it.file_name() != "target";
    let entries = trees.flat_map(|it| it.sort_by_file_name().into_iter().filter_entry(is_source));
    let paths = entries.map(|it| it.unwrap().into_path());
    let read = |path: PathBuf| {
        let table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        (path, table)
    };
    paths.filter(|it| it.extension().is_some_and(|it| it == "toml")).map(read).collect()
}

/// Validates a scenario as [`Prepared::new`] does, but builds and runs nothing. A `describe` command is
/// taken to list every feature, and one seeded bug.
fn unbuilt(scenario: Settings) -> Result<Prepared, String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let system = System::load_for(&scenario.system, Some(&scenario.workload));
    let mut system = system.map_err(|it| text(&it))?;
    let places = Places::of_this_binary().unwrap().of_system(&scenario.system, &system);
    let mut places = places.map_err(|it| text(&it))?;
    system.apply(&scenario.overrides(), &mut places)?;
    system.select_commands(&scenario.workload, &mut places)?;

    let describe = json!({
        "name": "x", "version": "1", "protocol": 1, "family": "raft", "modes": [], "features": FEATURES,
        "bugs": [{ "name": "forgets-votes", "summary": "", "property": "election-safety", "faults": [] }],
    });
    let describe = (!system.describe.is_empty()).then(|| serde_json::from_value(describe).unwrap());
    let options = Options::of(&system, describe.as_ref());
    system.check_launch(&places, &options).map_err(|it| text(&it))?;

    let (described_timeouts, cache) = Default::default();
    let built = Built { system, places, describe, described_timeouts, options, cache };
    Prepared::with_system(scenario, built).map_err(|it| text(&it))
}
