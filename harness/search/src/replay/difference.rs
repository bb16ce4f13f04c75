//! Finds the first divergence between the records of two runs.
//!
//! Unequal digests show that a deterministic replay diverged, but not where. So the fault logs,
//! histories, message logs and traces are compared, and the earliest differing line is reported.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cluster::secrets::FILLER;
use results::message_log::MessageRecord;
use results::{Error, RunDir, compressed};
use serde_json::Value as Json;

/// The first line at which a replay differs from the recorded run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Which record, such as `history` or `trace of n2, incarnation 0`.
    pub of: String,
    /// The file of the recorded run that holds it.
    pub file: PathBuf,
    /// The 1-based line number.
    pub line: usize,
    /// The line's time in the run, in ns, if it has one.
    pub time: Option<u64>,
    /// The recorded line; `None` if the recorded file ends earlier.
    pub recorded: Option<String>,
    /// The replay's line; `None` if its file ends earlier.
    pub now: Option<String>,
}

/// The earliest difference between the records of two runs. If the recorded run `was_cut_off`, the
/// early end of its records is not a difference.
///
/// # Errors
/// A record cannot be read.
pub fn first_difference(
    recorded: &RunDir,
    now: &RunDir,
    was_cut_off: bool,
) -> Result<Option<Difference>, Error> {
    let mut found: Vec<Difference> = Vec::new();
    let mut compare = |of: String, file: PathBuf, one: Vec<String>, other: Vec<String>| {
        let differs = difference(of, file, &one, &other);
        found.extend(differs.filter(|found| !was_cut_off || !found.is_cut(one.len())));
    };

    let (faults, history) = (recorded.faults(), recorded.history());
    let lines_of_both = |one: &Path, other: &Path| Ok::<_, Error>((lines(one)?, lines(other)?));
    let (one, other) = lines_of_both(&faults, &now.faults())?;
    compare("faults".into(), faults, one, other);
    let (one, other) = lines_of_both(&history, &now.history())?;
    compare("history".into(), history, one, other);

    let logged = messages(recorded)?;
    let again = messages(now)?;
    // Compare regardless of order: decoded messages are appended to the log at each flush, and the
    // time of a flush depends on the wall clock.
    let is_included = || {
        let [mut part, mut all] = [&logged, &again].map(Vec::from_iter);
        part.sort_unstable();
        all.sort_unstable();
        let mut rest = all.iter();
        part.iter().all(|line| rest.any(|it| it == line))
    };
    let is_same = logged == again || (was_cut_off || logged.len() == again.len()) && is_included();
    if !is_same {
        compare("messages".into(), recorded.messages(), logged, again);
    }

    // Either run may have an incarnation that the other lacks.
    let all: BTreeMap<_, _> = traces(recorded)?.into_iter().chain(traces(now)?).collect();
    for (name, path) in all {
        let of = |run: &RunDir| {
            let path = run.nodes_dir().join(&path);
            if compressed::find(&path).exists() { lines(&path) } else { Ok(Vec::new()) }
        };
        compare(name, recorded.nodes_dir().join(&path), of(recorded)?, of(now)?);
    }

    let earliest = |one: &Difference| (one.time.unwrap_or(u64::MAX), one.of.clone());
    Ok(found.into_iter().min_by_key(earliest))
}

impl Difference {
    /// Whether the difference is only that a record of `lines` lines is truncated, perhaps within
    /// its last line.
    fn is_cut(&self, lines: usize) -> bool {
        match (&self.recorded, &self.now) {
            (None, _) => true,
            (Some(last), Some(now)) => self.line == lines && now.starts_with(last.as_str()),
            (Some(_), None) => false,
        }
    }
}

fn difference(
    of: String,
    file: PathBuf,
    recorded: &[String],
    now: &[String],
) -> Option<Difference> {
    let same = recorded.iter().zip(now).take_while(|(one, other)| is_same(one, other)).count();
    let (one, other) = (recorded.get(same), now.get(same));
    if one.is_none() && other.is_none() {
        return None;
    }
    let time = [one, other].into_iter().flatten().filter_map(|line| time_of(line)).min();
    let (line, recorded, now) = (same + 1, one.cloned(), other.cloned());
    Some(Difference { of, file, line, time, recorded, now })
}

/// Whether two lines are equal, apart from white space, escapes and the order of keys, and
/// from the secrets that a masked copy has overwritten.
fn is_same(recorded: &str, now: &str) -> bool {
    let is_masked = || {
        let mut pairs = recorded.bytes().zip(now.bytes());
        let is_covered = |(then, now)| then == now || [FILLER, b'"'].contains(&then);
        recorded.len() == now.len()
            && recorded.contains(char::from(FILLER))
            && pairs.all(is_covered)
    };
    let has_same_meaning = || recorded.parse::<Json>().is_ok_and(|it| now.parse().ok() == Some(it));
    recorded == now || is_masked() || has_same_meaning()
}

fn time_of(line: &str) -> Option<u64> {
    let line: Json = serde_json::from_str(line).ok()?;
    line.get("time").or(line.get("t_ns")).and_then(Json::as_u64)
}

fn lines(path: &Path) -> Result<Vec<String>, Error> {
    let bytes = compressed::read(path)?;
    // Invalid UTF-8 is not an error: a corrupt line is reported as an ordinary difference.
    Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
}

fn messages(run: &RunDir) -> Result<Vec<String>, Error> {
    let log = results::message_log::read_message_log(&run.messages())?;
    // An older run lacks these, and the digest covers them.
    let text = |record| {
        let record = MessageRecord { delay_us: None, repeat_us: None, fields: None, ..record };
        serde_json::to_string(&record).expect("a record has string keys")
    };
    Ok(log.records.into_iter().map(text).collect())
}

/// The traces of a run by label, as paths below `nodes`.
fn traces(run: &RunDir) -> Result<BTreeMap<String, std::path::PathBuf>, Error> {
    let nodes = run.nodes_dir();
    let list = |path: &Path| -> Result<Vec<std::ffi::OsString>, Error> {
        let fail = |source| Error::Io { doing: "read", path: path.to_path_buf(), source };
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path).map_err(fail)? {
            names.push(entry.map_err(fail)?.file_name());
        }
        names.sort();
        Ok(names)
    };
    let mut traces = Vec::new();
    for node in list(&nodes)? {
        for file in list(&nodes.join(&node))? {
            let name = file.to_string_lossy();
            let name = compressed::plain_name(&name);
            let number = name.strip_prefix("trace.").and_then(|n| n.strip_suffix(".jsonl"));
            if let Some(incarnation) = number {
                let called =
                    format!("trace of {}, incarnation {incarnation}", node.to_string_lossy());
                traces.push((called, Path::new(&node).join(name)));
            }
        }
    }
    Ok(traces.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(history: &str, trace: &str) -> (tempfile::TempDir, RunDir) {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        std::fs::write(run.history(), history).unwrap();
        std::fs::write(run.faults(), "").unwrap();
        let mut messages = results::message_log::MessageLogWriter::create(&run.messages()).unwrap();
        messages.flush().unwrap();
        messages.finish().unwrap();
        std::fs::create_dir_all(run.nodes_dir().join("n1")).unwrap();
        std::fs::write(run.nodes_dir().join("n1/trace.0.jsonl"), trace).unwrap();
        (out, run)
    }

    #[test]
    fn the_earliest_difference_is_told() {
        let (_a, one) = run("{\"time\":5}\n{\"time\":9,\"f\":1}\n", "{\"t_ns\":7}\n");
        let first_difference = |one, other| first_difference(one, other, false);
        assert_eq!(first_difference(&one, &one).unwrap(), None);
        let (_b, other) = run("{\"time\":5}\n{\"time\":9,\"f\":2}\n", "{\"t_ns\":7}\n");
        let found = first_difference(&one, &other).unwrap().unwrap();
        assert_eq!((found.of.as_str(), found.line, found.time), ("history", 2, Some(9)));
        let (_c, earlier) = run("{\"time\":5}\n{\"time\":9,\"f\":2}\n", "");
        let found = first_difference(&one, &earlier).unwrap().unwrap();
        assert_eq!((found.of.as_str(), found.line), ("trace of n1, incarnation 0", 1));
        assert_eq!((found.recorded.is_some(), found.now), (true, None));
    }

    #[test]
    fn a_record_that_was_cut_off_is_compared_as_far_as_it_goes() {
        let whole = "{\"time\":5}\n{\"time\":9,\"f\":1}\n";
        let (_a, now) = run(whole, "{\"t_ns\":7}\n");
        for cut in 0..whole.len() {
            let (_b, recorded) = run(&whole[..cut], "");
            assert_eq!(first_difference(&recorded, &now, true).unwrap(), None, "cut at {cut}");
        }
        let (_c, other) = run("{\"time\":6}\n{\"ti", "");
        let found = first_difference(&other, &now, true).unwrap().unwrap();
        assert_eq!((found.file, found.line), (other.history(), 1));
    }
}
