//! Checks reads. A read may be stale, but must neither skip a retained message nor return a removed
//! one.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use super::Anomalies;
use super::call::{self, Call, Policy, Request, Source};
use super::circumstance::{Circumstance, Sightings};
use super::log::{Log, Scope};
use super::retention::Retention;

/// Returns the sequence numbers of the messages that the stream itself has lost.
pub(super) fn check<'a>(
    calls: &'a [Call<'a>],
    log: &Log<'a>,
    retention: &Retention<'a>,
    sightings: &Sightings<'a>,
    found: &mut Anomalies,
) -> BTreeSet<i64> {
    let mut lost = BTreeSet::new();
    // If one read is allowed to omit a message, so is every later read. The message is then removed
    // from `retained`, which keeps the running time linear in the size of the replies. Scans that
    // reach the stream's last message (the tip) have stricter rules, so they use a separate set.
    let mut retained: FxHashMap<(Scope, bool), BTreeSet<i64>> = FxHashMap::default();
    for (end, call) in call::by_end(calls) {
        let (scope, from, source) = match &call.request {
            Request::Read { subject, from, source } => (subject.as_deref(), *from, *source),
            Request::Scan { source, .. } => (None, Some(1), *source),
            _ => continue,
        };

        let (seen, last) = (&call.reply.messages, call.reply.last);
        if !seen.is_sorted_by(|one, next| one.sequence < next.sequence)
            || seen.first().is_some_and(|it| Some(it.sequence) < from)
            || scope.is_some_and(|subject| seen.iter().any(|it| it.subject != subject))
        {
            let why = "a read returns messages out of order, or that it did not select".to_owned();
            found.add("wrong-selection", why, &[call]);
            continue;
        }

        let to = last.max(seen.last().map(|it| it.sequence));
        let Some((from, to)) = from.zip(to).filter(|(from, to)| from <= to) else { continue };
        let last = last.filter(|_| source == Source::Origin);
        // Apply the stricter rules only if the scan reaches the tip, because a lagging replica may
        // apply a removal before it receives the messages that were published before that removal.
        let tip = last.filter(|last| log.between(None, *last, i64::MAX).is_empty());

        let oldest: FxHashMap<&str, i64> =
            seen.iter().rev().map(|it| (&*it.subject, it.sequence)).collect();
        let all = || log.between(scope, 0, i64::MAX).iter().copied().collect();
        let is_skipped = |it: &i64| seen.binary_search_by_key(it, |seen| seen.sequence).is_err();

        for sequence in retained
            .entry((scope, tip.is_some()))
            .or_insert_with(all)
            .extract_if(from..=to, is_skipped)
        {
            let it = &log.messages[&sequence];
            let has_older = oldest.get(&*it.publish.subject).is_some_and(|first| *first < sequence);
            let is_explained = match tip {
                Some(_) if has_older => retention.may_remove_alone(it, end),
                _ => retention.may_remove(it, end, tip),
            };

            if !is_explained && !lost.contains(&sequence) {
                lost.extend((source != Source::Mirror).then_some(sequence));
                let anomaly = match (source, retention.config.policy) {
                    (Source::Mirror, _) => "unmirrored-message",
                    (_, Policy::Limits) => "lost-message",
                    (_, Policy::Interest) => "lost-despite-interest",
                    (_, Policy::WorkQueue) => "lost-work-item",
                };
                let why =
                    format!("a read up to sequence {to} lacks {sequence}, which nothing removed");
                let circumstance = (source == Source::Origin).then(|| {
                    (sightings.copy(it, call))
                        .or_else(|| retention.filter_removed(it, end))
                        .or_else(|| retention.subject_purged(sightings, it, end))
                        .unwrap_or_else(Circumstance::no_copy)
                });
                found.add_with(anomaly, why, &[it.sent, it.witness, call], circumstance);
            }
        }

        if let Some(last) = last {
            check_removals(call, last, log, retention, found);
        }
    }

    lost
}

/// Checks that a replica which ends at `last` has applied its removals and limits.
fn check_removals<'a>(
    scan: &Call<'a>,
    last: i64,
    log: &Log<'a>,
    retention: &Retention<'a>,
    found: &mut Anomalies,
) {
    let mut counts: BTreeMap<Scope, i64> = BTreeMap::new();
    for seen in &scan.reply.messages {
        let sequence = seen.sequence;
        if let Some(removal) = retention.removal(&log.messages[&sequence], last) {
            let why = format!("a replica has the removed sequence {sequence}, and later writes");
            // Stop here: the resurrected message may also exceed a limit, and reporting that as
            // well would be redundant.
            return found.add("resurrected-message", why, &[removal, scan]);
        }
        let config = retention.config;
        for (scope, limit) in
            [(None, config.max_messages), (Some(&*seen.subject), config.max_per_subject)]
        {
            let count = counts.entry(scope).or_default();
            *count += 1;
            if let Some(limit) = limit.filter(|limit| *count > *limit) {
                let of = scope.map_or_else(String::new, |subject| format!(" of {subject:?}"));
                let why = format!("a replica has more than {limit} messages{of}");
                return found.add("exceeded-limit", why, &[scan]);
            }
        }
    }
}
