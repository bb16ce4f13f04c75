//! Exports a tracefile in the format of geninfo(1).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use super::CodeCoverage;
use crate::shown;

impl CodeCoverage {
    /// The tracefile, in which a count is the number of runs that reached a function. Only the
    /// entry line of each function counts as instrumented. Functions without a source position are
    /// omitted.
    ///
    /// A tracefile describes one source tree, so it has only the last build of each name.
    pub fn lcov(&self) -> String {
        let last = BTreeMap::from_iter(self.in_order().into_iter().map(|it| (&it.0.name, it)));
        let mut files: BTreeMap<&str, BTreeMap<(u32, &str), u64>> = BTreeMap::new();
        for (file, runs) in last.values().flat_map(|(build, hits)| build.files_with(hits)) {
            for ((line, name, _), runs) in file.functions.iter().zip(runs) {
                if !file.path.is_empty() && *line > 0 {
                    // Take the maximum, not the sum: a run that reached several copies of a
                    // function must count once.
                    let most =
                        files.entry(&file.path).or_default().entry((*line, name)).or_default();
                    *most = (*runs).max(*most);
                }
            }
        }
        files.iter().map(|(path, functions)| record(path, functions)).collect()
    }
}

/// The record of a source file. `functions` maps a line and a name to a number of runs.
fn record(path: &str, functions: &BTreeMap<(u32, &str), u64>) -> String {
    let mut out = format!("TN:\nSF:{}\n", shown(Path::new(path)));
    let (mut counts, mut names) = (String::new(), BTreeSet::new());
    let mut lines: BTreeMap<u32, u64> = BTreeMap::new();
    for (&(line, name), &runs) in functions {
        // The format has no escapes, and a comma ends a name, so commas are replaced. Names must
        // also be unique, because lcov identifies a function by its name.
        let mut name = shown(Path::new(name)).replace(',', ";");
        while name.is_empty() || !names.insert(name.clone()) {
            let _ = write!(name, ":{line}");
        }
        let _ = writeln!(out, "FN:{line},{name}");
        let _ = writeln!(counts, "FNDA:{runs},{name}");
        lines.entry(line).and_modify(|most| *most = runs.max(*most)).or_insert(runs);
    }
    let reached = functions.values().filter(|runs| **runs > 0).count();
    let _ = writeln!(out, "{counts}FNF:{}\nFNH:{reached}", functions.len());
    for (line, runs) in &lines {
        let _ = writeln!(out, "DA:{line},{runs}");
    }
    let reached = lines.values().filter(|runs| **runs > 0).count();
    out + &format!("LF:{}\nLH:{reached}\nend_of_record\n", lines.len())
}
