//! Committed offsets: a consumer that resumes beyond every committed offset misses messages.

use super::Anomaly;
use crate::history::{Operation, Outcome};
use crate::value::Value;

#[derive(Default)]
pub(super) struct Commits {
    /// Offsets that were committed or may have been, with the position of the invocation.
    commits: Vec<(u64, i64)>,
    /// Offsets that the system reported as committed.
    committed: Vec<(i64, Operation)>,
}

impl Commits {
    /// Records a `commit` or `committed` operation. Returns `None` if the operation is malformed.
    pub fn observe(&mut self, operation: Operation) -> Option<()> {
        match (&*operation.f, &operation.outcome) {
            (_, Outcome::Failed(_)) => {}
            ("commit", _) => {
                self.commits.push((operation.invoked.position, operation.input.as_int()?))
            }
            (_, Outcome::Unknown | Outcome::Ok(Value::Null)) => {}
            (_, Outcome::Ok(offset)) => self.committed.push((offset.as_int()?, operation)),
        }
        Some(())
    }

    /// Finds an offset that was reported as committed, but exceeds every commit invoked before the
    /// report. Some systems store the next offset to read, so an excess of 1 is allowed.
    pub(crate) fn beyond_commits(&self) -> Option<Anomaly> {
        let mut commits = self.commits.clone();
        commits.sort_unstable();
        let mut greatest = None;
        for (_, offset) in &mut commits {
            greatest = greatest.max(Some(*offset));
            *offset = greatest.unwrap_or(*offset);
        }
        self.committed.iter().find_map(|(offset, operation)| {
            let end = operation.completed?.position;
            let count = commits.partition_point(|(began, _)| *began < end);
            let greatest = count.checked_sub(1).map(|last| commits[last].1);
            let is_beyond = greatest.is_none_or(|greatest| *offset > greatest.saturating_add(1));
            // A system may report offset 0 when nothing was committed.
            (is_beyond && *offset > 0).then(|| {
                let known =
                    greatest.map_or("nothing".to_owned(), |it| format!("offset {it} at most"));
                let why = format!(
                    "offset {offset} is reported as committed, but clients had committed {known}"
                );
                Anomaly::in_log("uncommitted-offset", "", &why, [operation])
            })
        })
    }
}
