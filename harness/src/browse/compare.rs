//! Compares two runs for `whitewater diff`: their configuration, their results and, if both ran in
//! lockstep, the first divergent event.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use cluster::host::cpu_meter::CPU_STAT;
use cluster::manifest::Manifest;
use results::scenario::Mode;
use results::{RunDir, RunVerdict};
use serde::Serialize;
use serde_json::{Value as Json, json};

/// The length of an excerpt, and its context before the first difference, in characters.
const EXCERPT_CHARS: usize = 400;
const CHARS_BEFORE: usize = 80;
/// Statistics that always differ, or that are compared elsewhere.
const IGNORED_STATS: [&str; 5] = ["check_seconds", CPU_STAT, "digest", "directory", "seed"];

/// The differences between two runs.
#[derive(Debug, PartialEq, Serialize)]
pub struct Comparison {
    /// The directory of the first run.
    pub one: String,
    /// The directory of the second run.
    pub other: String,
    /// Differences in the scenarios, versions and binaries.
    pub asked: Vec<Difference>,
    /// Differences of the verdicts.
    pub came: Vec<Difference>,
    /// The first event that differs. Only for two lockstep runs.
    pub parted: Option<Divergence>,
}

/// A value that differs.
#[derive(Debug, PartialEq, Serialize)]
pub struct Difference {
    /// Its dotted path.
    pub what: String,
    /// In the first run; empty if it is absent.
    pub one: String,
    /// In the second run.
    pub other: String,
}

/// The first event that differs.
#[derive(Debug, PartialEq, Serialize)]
pub struct Divergence {
    /// Nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The file with the earliest difference.
    pub file: String,
    /// The 1-based line number.
    pub line: u64,
    /// The line in the first run; empty at the end of the file.
    pub one: String,
    /// The line in the second run.
    pub other: String,
}

impl Comparison {
    /// Compares the runs in these directories.
    ///
    /// # Errors
    /// One of them is not a readable run directory.
    pub fn of(one: &Path, other: &Path) -> Result<Comparison, String> {
        let text = |error: results::Error| error.to_string();
        let open = |path: &Path| -> Result<(RunDir, Manifest, Option<RunVerdict>), String> {
            let run = RunDir::open(path).map_err(text)?;
            cluster::secrets::seen::add_run(&run);
            let manifest = Manifest::read(&run.manifest()).map_err(text)?;
            let verdict = run.verdict().exists().then(|| judge::stored_verdict(&run));
            Ok((run, manifest, verdict.transpose().map_err(text)?))
        };
        let ((one, one_is, one_came), (other, other_is, other_came)) = (open(one)?, open(other)?);
        let is_exact = [&one_is, &other_is].iter().all(|it| it.scenario.mode == Mode::Lockstep);
        let ones = outcome(&one, &one_is, one_came.as_ref());
        let others = outcome(&other, &other_is, other_came.as_ref());
        Ok(Comparison {
            asked: differences(&configuration(&one_is), &configuration(&other_is)),
            came: differences(&ones, &others),
            parted: if is_exact { divergence(&one, &other)? } else { None },
            one: one.path().display().to_string(),
            other: other.path().display().to_string(),
        })
    }
}

fn configuration(manifest: &Manifest) -> Json {
    let mut asked = json!(manifest.scenario);
    asked["seed"] = manifest.seed.into();
    asked["version of the system"] = json!(manifest.versions.system);
    asked["version of whitewater"] = json!(manifest.versions.whitewater);
    asked["digests of programs"] = json!(manifest.binaries);
    asked
}

fn outcome(run: &RunDir, manifest: &Manifest, verdict: Option<&RunVerdict>) -> Json {
    let mut came = json!({ "verdict": "not judged", "digest": manifest.digest });
    for (name, file) in [("history.jsonl", run.history()), ("faults.jsonl", run.faults())] {
        if !file.exists() {
            came[name] = "missing".into();
        }
    }
    let Some(verdict) = verdict else { return came };
    came["verdict"] = json!(verdict.verdict);
    came["stats"] = json!(verdict.stats);
    for check in &verdict.checks {
        let reason = if check.reason.is_empty() { "" } else { ": " };
        came[&check.name] = format!("{}{reason}{}", check.verdict.as_str(), check.reason).into();
    }
    if let Some(stats) = came["stats"].as_object_mut() {
        stats.retain(|name, _| !IGNORED_STATS.contains(&name.as_str()));
    }
    came
}

/// The values that differ, recursing into objects.
fn differences(one: &Json, other: &Json) -> Vec<Difference> {
    let mut all = Vec::new();
    descend("", one, other, &mut all);
    all
}

fn descend(name: &str, one: &Json, other: &Json, all: &mut Vec<Difference>) {
    if one == other {
        return;
    }
    if let (Json::Object(fields), Json::Object(others)) = (one, other) {
        let names: BTreeSet<&String> = fields.keys().chain(others.keys()).collect();
        for field in names {
            let name = if name.is_empty() { field.clone() } else { format!("{name}.{field}") };
            let value =
                |of: &serde_json::Map<String, Json>| of.get(field).cloned().unwrap_or_default();
            descend(&name, &value(fields), &value(others), all);
        }
        return;
    }
    all.push(Difference { what: name.to_owned(), one: shown(one), other: shown(other) });
}

fn shown(value: &Json) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// The earliest difference in the histories or the fault logs.
fn divergence(one: &RunDir, other: &RunDir) -> Result<Option<Divergence>, String> {
    let files = [(one.history(), other.history()), (one.faults(), other.faults())];
    let found = files.iter().map(|(one, other)| first_difference(one, other));
    let found: Vec<Option<Divergence>> = found.collect::<Result<_, _>>()?;
    Ok(found.into_iter().flatten().min_by_key(|it| it.time_ns))
}

/// The first line that differs between two files. `None` if they are equal, or if a file is
/// missing, which is reported separately.
fn first_difference(one: &Path, other: &Path) -> Result<Option<Divergence>, String> {
    if !one.exists() || !other.exists() {
        return Ok(None);
    }
    let problem = |path: &Path, error: std::io::Error| format!("{}: {error}", results::shown(path));
    let lines = |path: &Path| {
        let file = File::open(path).map_err(|error| problem(path, error))?;
        Ok::<_, String>(BufReader::new(file).split(b'\n'))
    };
    let (mut ones, mut others) = (lines(one)?, lines(other)?);
    for line in 1.. {
        let one_is = ones.next().transpose().map_err(|error| problem(one, error))?;
        let other_is = others.next().transpose().map_err(|error| problem(other, error))?;
        if one_is.is_none() && other_is.is_none() {
            break;
        }
        if one_is == other_is {
            continue;
        }
        let time = |line: &Option<Vec<u8>>| {
            serde_json::from_slice::<Json>(line.as_deref()?).ok()?.get("time")?.as_u64()
        };
        let times = [time(&one_is), time(&other_is)];
        let text = |line: Option<Vec<u8>>| {
            line.map_or_else(String::new, |line| String::from_utf8_lossy(&line).into_owned())
        };
        return Ok(Some(Divergence {
            time_ns: times.into_iter().flatten().min().unwrap_or(0),
            file: one.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            line,
            one: text(one_is),
            other: text(other_is),
        }));
    }
    Ok(None)
}

/// Excerpts of two texts that begin shortly before their first difference.
pub fn excerpts(one: &str, other: &str) -> [String; 2] {
    let alike = one.chars().zip(other.chars()).take_while(|(a, b)| a == b).count();
    let longest = one.chars().count().max(other.chars().count());
    let from = if longest > EXCERPT_CHARS { alike.saturating_sub(CHARS_BEFORE) } else { 0 };
    [one, other].map(|text| {
        let mut part: String = text.chars().skip(from).take(EXCERPT_CHARS).collect();
        if from > 0 {
            part.insert(0, '…');
        }
        if text.chars().count() > from + EXCERPT_CHARS {
            part.push('…');
        }
        part
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_differences_have_dotted_paths() {
        let one = json!({ "nodes": 3, "options": { "a": 1, "b": 2 }, "faults": ["kill"] });
        let other = json!({ "nodes": 3, "options": { "a": 1, "b": 5 }, "faults": [], "rate": 9.5 });
        let found = differences(&one, &other);
        let found: Vec<[&str; 3]> =
            found.iter().map(|it| [&*it.what, &*it.one, &*it.other]).collect();
        assert_eq!(
            found,
            [["faults", "[\"kill\"]", "[]"], ["options.b", "2", "5"], ["rate", "", "9.5"]]
        );
        assert_eq!(differences(&one, &one), []);
    }

    #[test]
    fn the_first_line_that_differs_is_found_with_its_time() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let whole = write("one", "{\"time\":1}\n{\"time\":5,\"f\":\"read\"}\n{\"time\":9}\n");
        let other = write("other", "{\"time\":1}\n{\"time\":4,\"f\":\"read\"}\n{\"time\":9}\n");
        let cut = write("cut", "{\"time\":1}\n");
        let found = |one, other| {
            first_difference(one, other).unwrap().map(|it| (it.line, it.time_ns, it.other))
        };
        assert_eq!(found(&whole, &other), Some((2, 4, "{\"time\":4,\"f\":\"read\"}".into())));
        assert_eq!(found(&whole, &cut), Some((2, 5, String::new())));
        assert_eq!(found(&whole, &whole), None);
        let no_text = folder.path().join("no text");
        std::fs::write(&no_text, b"{\"time\":1}\n\xff\n{\"time\":9}\n").unwrap();
        assert_eq!(found(&whole, &no_text).map(|it| it.0), Some(2));
    }

    #[test]
    fn excerpts_include_the_first_difference() {
        let long = |end: &str| format!("{}{end}{}", "é".repeat(900), "x".repeat(900));
        let [one, other] = excerpts(&long("a"), &long("b"));
        assert!(one.contains('a') && other.contains('b') && one.starts_with("…é"), "{one}");
        assert_eq!(excerpts("short", "shorter"), ["short", "shorter"].map(str::to_owned));
    }
}
