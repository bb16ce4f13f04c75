//! Checks that the final operations make progress. They begin at the first `fence`, and a client
//! retries each operation until it completes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Anomalies;
use super::call::{Call, Request, Source};
use crate::history::Operation;

/// The number of consecutive attempts without progress that a violation requires. With fewer
/// attempts, the history may simply have ended too early.
const ATTEMPTS_MIN: usize = 10;

/// Whether a scan has reached the last acknowledged message.
pub(super) fn is_scanned(calls: &[Call<'_>]) -> bool {
    let publishes = calls.iter().filter(|it| matches!(it.request, Request::Publish(_)));
    let scans = calls
        .iter()
        .filter(|it| matches!(it.request, Request::Scan { source: Source::Origin, .. }));
    scans.filter_map(|it| it.reply.last).max()
        >= publishes.flat_map(|it| &it.reply.messages).map(|it| it.sequence).max()
}

/// Returns the reason why a target is undecided, if one is.
pub(super) fn check(
    calls: &[Call<'_>],
    has_settled: &dyn Fn(&Operation) -> bool,
    found: &mut Anomalies,
) -> Option<String> {
    // `open` maps each unfinished target (the stream, a replica, the mirror or a consumer) to the
    // attempts since it last made progress.
    let mut open: BTreeMap<String, Vec<&Call>> = BTreeMap::new();
    for call in calls.iter().skip_while(|it| &*it.operation.f != "fence") {
        let reply = &call.reply;
        let (target, is_done) = match &call.request {
            Request::Publish(_) if &*call.operation.f == "fence" => ("the stream".to_owned(), true),
            Request::Scan { source: Source::Mirror, .. } => {
                ("its mirror".to_owned(), reply.behind.is_none())
            }
            Request::Scan { node, .. } => (format!("its replica {node}"), reply.behind.is_none()),
            Request::Fetch { consumer } | Request::Ack { consumer, .. } => {
                (format!("its consumer {consumer}"), reply.is_drained())
            }
            _ => continue,
        };

        match (&call.request, call.end) {
            (_, Some(_)) if is_done => drop(open.remove(&target)),
            (Request::Ack { .. }, Some(_)) => open.entry(target).or_default().clear(),
            _ => open.entry(target).or_default().push(call),
        }
    }

    let mut open = Vec::from_iter(open);
    open.sort_by_key(|(_, attempts)| Reverse(attempts.len()));
    let mut doubt = None;
    for (target, attempts) in open {
        doubt = doubt.or(check_target(&target, &attempts, has_settled, found).err());
    }
    doubt
}

/// Reports a target that has not completed the final operations, or fails with a doubt.
fn check_target(
    target: &str,
    attempts: &[&Call<'_>],
    has_settled: &dyn Fn(&Operation) -> bool,
    found: &mut Anomalies,
) -> Result<(), String> {
    let Some(recent) = attempts
        .last_chunk::<ATTEMPTS_MIN>()
        .filter(|it| has_settled(it[ATTEMPTS_MIN - 1].operation))
    else {
        let why = format!(
            "{target} has not completed the final operations, but may not have had time to recover"
        );
        return Err(why);
    };

    let explains = |it: &&&Call| it.reply.behind.or(it.reply.pending).is_some();
    let call = recent.iter().rfind(explains).or(recent.iter().rfind(|it| it.end.is_none()));
    let Some(call) = call else { return Err(format!("{target} was not drained")) };

    let unserved = format!("{target} does not serve a final {}", call.operation.f);
    let (anomaly, why) = match (&call.request, call.reply.behind, call.reply.pending) {
        (Request::Scan { source, .. }, Some(last), _) => (
            if *source == Source::Mirror { "lagging-mirror" } else { "lagging-replica" },
            format!("{target} stays at sequence {last}"),
        ),
        (_, _, Some(pending)) => (
            "stuck-consumer",
            format!("{target} reports {pending} pending messages, but delivers none"),
        ),
        (Request::Fetch { .. } | Request::Ack { .. }, ..) => ("unavailable-consumer", unserved),
        _ => ("unavailable-stream", unserved),
    };

    // A stream that is unavailable serves none of its consumers either.
    let is_implied = anomaly == "unavailable-consumer"
        && found.0.iter().any(|it| it.anomaly == "unavailable-stream");
    if !is_implied {
        found.add(anomaly, why, &[call]);
    }
    Ok(())
}
