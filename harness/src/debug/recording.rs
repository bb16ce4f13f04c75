//! Compares a partial replay with the recording.
//!
//! A debugger stops a replay early, so its final digest cannot be compared. Comparing the records
//! so far shows whether the user is looking at the recorded run.

use results::{RunDir, window};
use search::replay::{Difference, first_difference};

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
