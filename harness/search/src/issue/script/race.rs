//! Finds the overlaps of SQL statements that a bug report's shell script cannot repeat.
//!
//! It can repeat only a wait for a row lock, which lasts until the script ends the holder's
//! transaction. Any other statement may be faster or slower than in the run.

use cluster::system::sql::Statement::{Commit, Insert, Rollback, Upsert};
use results::calls::ApiCall;

use crate::issue::sql::is_read;
use crate::issue::step::{Act, Step};

/// A statement may need this long to reach the lock that it waits for.
const ROUND_TRIP_NS: u64 = 2_000_000;

/// Whether a later step races with this statement.
pub fn is_race(earlier: &[Step], call: &ApiCall, later: &[Step]) -> bool {
    let replied = call.results.first().map_or(call.time, |(time, _)| *time);
    let (mut has_rival, mut has_waited) = (false, false);

    for step in later.iter().take_while(|it| it.time < replied) {
        let other = match &step.act {
            Act::Sql(other) => other,
            Act::Fault(_) | Act::Stop(_) if call.name == Commit.name() => return true,
            _ => continue,
        };
        if step.time < call.time + ROUND_TRIP_NS {
            return true;
        }

        // A rollback reads nothing and publishes nothing.
        has_rival |= other.call.name != Rollback.name();

        if ends_transaction(&other.call) && blocks(&other.session, call, earlier) {
            // This may be a deadlock, whose victim depends on a timer.
            if has_failed(&other.call) {
                return true;
            }
            has_waited = true;
        }
    }

    has_rival && !has_waited
}

/// Whether a session's open transaction has locked the row that the statement needs.
fn blocks(session: &str, call: &ApiCall, earlier: &[Step]) -> bool {
    // Whether a plain read takes a lock depends on the product and the isolation level.
    if is_read(call) || call.key.is_none() {
        return false;
    }

    let own = earlier.iter().rev().filter_map(|it| match &it.act {
        Act::Sql(statement) if statement.session == session => Some(&statement.call),
        _ => None,
    });
    let mut open = own.take_while(|it| !ends_transaction(it));
    open.any(|it| has_locked(it) && it.key == call.key && it.node == call.node)
}

/// An update or a locking read may have found no row.
fn has_locked(call: &ApiCall) -> bool {
    let has_row = matches!(call.results.first(), Some((_, Ok(rows))) if !rows.is_empty());
    call.name == Insert.name() || call.name == Upsert.name() || has_row && !is_read(call)
}

fn ends_transaction(call: &ApiCall) -> bool {
    call.name == Commit.name() || call.name == Rollback.name() || has_failed(call)
}

fn has_failed(call: &ApiCall) -> bool {
    call.results.iter().any(|(_, result)| result.is_err())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::issue::step::SqlStep;

    /// A statement has its session, name, first and last millisecond, and perhaps a key and an error.
    fn steps(text: &str) -> Vec<Step> {
        let step = |text: &str| {
            let words = Vec::from_iter(text.split(' '));
            let [time, end] = [2, 3].map(|at| words[at].parse::<u64>().unwrap() * 1_000_000);
            let node = if words[0] == "Remote" { "n2" } else { "n1" };
            let rows = if text.ends_with("absent") { "" } else { "1" };
            let line = serde_json::json!({"id": 1, "time": time, "node": node, "call": words[1], "key": words.get(4)});
            let mut call: ApiCall = serde_json::from_value(line).unwrap();
            call.results.push((end, words.get(5).map_or(Ok(rows.into()), |it| Err((*it).into()))));

            let statement = SqlStep {
                call,
                session: words[0].into(),
                label: None,
                is_cited: true,
                is_incidental: false,
                has_committed: true,
            };
            Step::new(time, String::new(), Act::Sql(statement))
        };
        text.split(", ").map(step).collect()
    }

    fn has_race(steps: &[Step]) -> bool {
        steps.iter().enumerate().any(|(at, step)| {
            matches!(&step.act, Act::Sql(it) if is_race(&steps[..at], &it.call, &steps[at + 1..]))
        })
    }

    #[test]
    fn a_slow_statement_races() {
        for text in [
            "A commit 0 10, B read 5 6 x",
            "B begin 0 1, A commit 2 10, B commit 5 15",
            "B upsert 0 1 x, A read 5 20 x, B commit 10 19",
            "B read 0 1 x, A upsert 5 20 x, B commit 10 19",
            "B upsert 0 1 y, A upsert 5 20 x, B commit 10 19",
            "B upsert 0 1 x, A upsert 5 20 x, C commit 10 19",
            "B upsert 0 1 x, A upsert 5 20 x, B commit 6 19",
            "B upsert 0 1 x, A upsert 5 20 x, B read 10 11 y",
            "B upsert 0 1 x, B commit 2 3, A upsert 5 20 x, B commit 10 19",
            "Remote upsert 0 1 x, A upsert 5 20 x, Remote commit 10 19",
            "A upsert 5 20 x error, B read 10 11 x",
            "B update 0 1 absent, A upsert 5 20 absent, B commit 10 19",
            "A upsert 0 1 y, B upsert 2 3 x, A upsert 5 20 x, B upsert 10 19 y error",
            "A upsert 0 1 y, B upsert 2 3 x, A upsert 5 20 x error, B upsert 10 21 y",
        ] {
            assert!(has_race(&steps(text)), "{text}");
        }
    }

    #[test]
    fn a_commit_races_with_the_end_of_its_server() {
        let mut all = steps("A commit 0 10");
        let node = serde_json::from_value("n1".into()).unwrap();
        all.push(Step::new(5_000_000, String::new(), Act::Stop(node)));
        assert!(has_race(&all));
    }

    #[test]
    fn a_wait_for_a_lock_is_no_race() {
        for text in [
            "B upsert 0 1 x, A upsert 5 20 x, C read 8 9 x, B commit 10 19",
            "B lock 0 1 x, A lock 5 20 x, C read 8 9 x, B rollback 18 19",
            "B insert 0 1 x, A insert 5 18 x error, B commit 10 20, A rollback 19 20",
        ] {
            assert!(!has_race(&steps(text)), "{text}");
        }
    }
}
