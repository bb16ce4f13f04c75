//! Locates the first finding of a recorded run, and compares a partial replay with the recording.

use protocol::NodeId;
use results::evidence::{Evidence, event_times};
use results::{CheckVerdict, RunDir, RunVerdict, window};

use crate::search::replay::{Difference, first_difference};

/// The last event in the evidence of a violation.
pub struct Finding {
    pub check: String,
    pub time: u64,
    pub node: Option<NodeId>,
    /// For a crash: the text of the syscall or signal that ends the node.
    pub exit: Option<String>,
}

/// The violation whose evidence ends earliest in the run.
pub fn first_finding(run: &RunDir) -> Option<Finding> {
    let checks = RunVerdict::read(&run.verdict()).ok()?.checks;
    let violations = checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
    let timed = violations.filter_map(|check| {
        let evidence = Evidence::of(check);
        let first_exit = evidence.first_record_time();
        Some((first_exit.or_else(|| evidence.last_time(run))?, check, evidence))
    });
    let (time, check, evidence) = timed.min_by_key(|it| it.0)?;
    let events = event_times(&evidence.traces_in(run), &evidence.places);
    let node = events.into_iter().max_by_key(|it| it.1).map(|it| it.0.node).or_else(|| {
        let mut exits = evidence.records().iter().filter(|it| it.time == Some(time));
        let operations = window::lines(&run.history(), "time", &(time..=time));
        let server = || operations.iter().find_map(|it| it["node"].as_str().map(NodeId::new));
        exits.find_map(|it| it.node.clone()).or_else(server)
    });
    let status = evidence.records().first().and_then(|exit| exit.status.split_whitespace().next());
    let exit = status.and_then(|word| match word {
        "exit" => Some("exit_group(".to_owned()),
        "SIGKILL" | "signal" => None,
        signal => Some(format!("--- {signal} ---")),
    });
    Some(Finding { check: check.name.clone(), time, node, exit })
}

/// The first difference between the recording and a partial replay, whose records are complete up
/// to `until`.
pub fn divergence(
    recorded: &RunDir,
    now: &RunDir,
    until: u64,
) -> Result<Option<Difference>, results::Error> {
    // Pass the replay in place of the recording, because here the replay is the truncated run.
    let changed = first_difference(now, recorded, true)?.map(|it| Difference {
        file: recorded.path().join(it.file.strip_prefix(now.path()).unwrap_or(&it.file)),
        recorded: it.now,
        now: it.recorded,
        ..it
    });
    let records = [
        ("history", recorded.history(), now.history()),
        ("faults", recorded.faults(), now.faults()),
    ];
    let missing = records.into_iter().filter_map(|(of, file, replayed)| {
        let times = 0..=until.checked_sub(1)?;
        let count = window::lines(&replayed, "time", &times).len();
        let line = window::lines(&file, "time", &times).into_iter().nth(count)?;
        let (time, recorded) = (line["time"].as_u64(), Some(line.to_string()));
        Some(Difference { of: of.to_owned(), file, line: count + 1, time, recorded, now: None })
    });
    Ok(changed.into_iter().chain(missing).min_by_key(|it| it.time.unwrap_or(u64::MAX)))
}
