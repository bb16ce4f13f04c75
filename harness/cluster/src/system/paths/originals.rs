//! Maps the cached copies of a saved run's files, such as its system file, to their original names.
//!
//! A replay may use such copies. A shrunk scenario has the original names, so that it tests the
//! current build in the user's repository. Where those are missing, the machine that shrank it
//! still runs it with the copies.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Once;

use results::scenario::Mark;
use results::{PartialSettings, Settings};

use crate::system::{cache, split_version};

fn file(key: impl std::fmt::Debug) -> PathBuf {
    cache::folder("originals", "1")
        .join(&blake3::hash(format!("{key:?}").as_bytes()).to_hex()[..32])
}

/// A failure only loses the link.
fn store(file: &Path, value: &str) {
    let _ = std::fs::create_dir_all(file.with_file_name(""));
    let _ = results::write_atomically(file, value.as_bytes());
}

pub fn remember(copy: &str, original: &str) {
    store(&file(copy), original);
}

pub fn name_of(copy: &str) -> Option<String> {
    std::fs::read_to_string(file(copy)).ok()
}

/// The original name of each copy that a scenario refers to.
pub fn of(scenario: &Settings) -> BTreeMap<String, String> {
    let (system, _) = split_version(&scenario.system);
    let binaries = scenario.binary.iter().chain(&scenario.upgrade_to).map(String::as_str);
    let names = binaries.chain([system]).chain(scenario.workload.split(','));
    names.filter_map(|it| Some((it.to_owned(), name_of(it)?))).collect()
}

/// Replaces the scenario's copies in a text about it. `build` is that of its `[expect.evidence]`.
pub fn restore(mut text: String, scenario: &Settings, build: &BTreeMap<String, String>) -> String {
    // The name must be valid in any kind of TOML string.
    let is_plain = |name: &str| !name.contains(|it: char| it.is_control() || "\"'\\".contains(it));
    for (copy, original) in of(scenario).iter().rev().filter(|(_, it)| is_plain(it)) {
        store(&file((original, build)), copy);
        text = text.replace(copy, original);
    }
    text
}

/// Replaces the missing files of a shrunk scenario by their copies, unless it tests a fix.
pub fn fall_back(scenario: &mut PartialSettings) {
    static NOTE: Once = Once::new();
    let PartialSettings { expect, mark, system, workload, binary, upgrade_to, .. } = scenario;
    let Some(evidence) = expect
        .as_ref()
        .filter(|_| *mark != Some(Mark::MustStayFixed))
        .and_then(|it| it.evidence.as_ref())
    else {
        return;
    };

    // In the user's repository, a missing build is an error.
    if system.as_ref().is_some_and(|it| Path::new(split_version(it).0).is_file()) {
        return;
    }

    for value in [system, workload, binary, upgrade_to].into_iter().flatten() {
        let original = split_version(value).0;
        if !Path::new(original).exists()
            && !crate::system::built_in_names().contains(&original)
            && let Ok(copy) = std::fs::read_to_string(file((original, &evidence.binaries)))
        {
            NOTE.call_once(|| anstream::eprintln!("note: {original:?} is missing, so this tests the recorded copy, not your current one"));
            *value = value.replacen(original, &copy, 1);
        }
    }
}
