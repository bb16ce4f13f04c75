//! Later observations of each key, used to prune and rank the candidates for a gap.
//!
//! A gap is a revision that no acknowledged write claims. An observed version number implies how
//! many writes to the key must precede the observation. The writes that no acknowledged request
//! supplies are the key's [`Deficit`], which the remaining gaps must cover.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::Mistake;
use super::log::{self, Log};
use super::request::{Call, End, Key, Kv, Step, Target};
use super::store::Cell;
use crate::budget::{Exhausted, Meter};

#[derive(Default)]
pub(super) struct Lookahead<'a> {
    /// The facts about each key, in ascending order of revision.
    facts: FxHashMap<Key, Vec<(i64, Fact)>>,
    gaps: Vec<i64>,
    /// The revisions of acknowledged range deletes. A deficit is never computed across a range
    /// delete, which may have reset the key's version.
    range_deletes: Vec<i64>,
    /// The revisions that an observation or a comparison names for a key.
    named: FxHashSet<(&'a Key, i64)>,
    has_inequalities: bool,
    has_malformed_replies: bool,
}

/// A fact about a key. Writes sort before observations of the same revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Delete,
    Put,
    /// Version 0 means that the key does not exist.
    Version(i64),
    UnchangedSince {
        modified: i64,
        operation: usize,
    },
    Exists,
}

/// At least `writes` more gaps must write the key, up to and including revision `due`.
#[derive(Clone, Copy)]
pub(super) struct Deficit {
    pub writes: i64,
    pub due: i64,
}

/// The maximum number of facts examined for one [`Deficit`].
const FACTS_MAX: usize = 256;

impl<'a> Lookahead<'a> {
    pub fn new(log: &Log<'a>, meter: &mut Meter<'_>) -> Result<Lookahead<'a>, Exhausted> {
        let gaps = log.gaps().map(|gap| gap.revision).collect();
        let has_malformed_replies = log.excused.allows(Mistake::MalformedReply);
        let mut all = Lookahead { gaps, has_malformed_replies, ..Lookahead::default() };
        if all.gaps.is_empty() {
            return Ok(all);
        }

        for (key, kv, _) in log::observations(log.calls, log.watches) {
            all.named.extend(kv.created.map(|created| (key, created)));
            if let Some(modified) = kv.modified {
                all.named.insert((key, modified));
                all.record(key, modified, Fact::Put);
                all.record(key, modified, kv.version.map_or(Fact::Exists, Fact::Version));
            }
        }

        for compare in log.calls.iter().flat_map(|call| call.request.compares()) {
            if let Target::Modified(revision) | Target::Created(revision) = compare.target {
                all.named.insert((&compare.key, revision));
                all.has_inequalities |= compare.ordering != Ordering::Equal;
            }
        }

        let pending = log.calls.iter().filter(|call| call.may_fill_gap());
        let mut read: BTreeSet<Key> =
            pending.flat_map(|it| it.request.steps()).map(|it| it.key().clone()).collect();
        // An unobserved gap has no known put and no watch. Only the first read of a key after such
        // a gap can distinguish the gap's candidates.
        let mut unread = BTreeMap::new();
        for slot in &log.slots {
            if slot.writer.is_none() && slot.watches.is_empty() && slot.puts.is_empty() {
                meter.keep((read.len() * size_of::<(i64, Fact)>()) as u64)?;
                unread.extend(std::mem::take(&mut read).into_iter().map(|key| (key, ())));
            }
            for call in slot.writer.iter().chain(&slot.readers) {
                meter.step()?;
                all.record_call(call, slot.revision, &mut unread, &mut read);
            }
        }

        all.facts.retain(|key, _| !log.excused.keys.contains_key(key));
        for facts in all.facts.values_mut() {
            facts.sort_unstable();
            facts.dedup();
        }
        Ok(all)
    }

    fn record(&mut self, key: &Key, revision: i64, fact: Fact) {
        self.facts.entry(key.clone()).or_default().push((revision, fact));
    }

    fn record_call(
        &mut self,
        call: &Call,
        revision: i64,
        unread: &mut BTreeMap<Key, ()>,
        read: &mut BTreeSet<Key>,
    ) {
        let (before, operation) = (revision - i64::from(call.wrote()), call.operation);
        let succeeded = call.success().is_some_and(|response| response.succeeded);
        for compare in call.request.compares() {
            let fact = match compare.target {
                _ if !succeeded || compare.is_negated || compare.ordering.is_ne() => continue,
                Target::Modified(0) | Target::Created(0) => Fact::Version(0),
                Target::Modified(modified) => Fact::UnchangedSince { modified, operation },
                Target::Version(version) => Fact::Version(version),
                _ => continue,
            };
            self.record(&compare.key, before, fact);
        }

        // A step observes the previous revision only for keys that no earlier step wrote.
        let mut written = FxHashSet::default();
        let mut deleted_range = false;
        for (step, result) in call.results() {
            match step {
                Step::Put { key, .. } => {
                    written.insert(key);
                    self.record(key, revision, Fact::Put);
                }
                Step::Delete(span) if span.end == End::Single => {
                    if written.insert(&span.key) && !deleted_range {
                        let fact = if result.deleted > 0 { Fact::Exists } else { Fact::Version(0) };
                        self.record(&span.key, before, fact);
                    }
                    if result.deleted > 0 {
                        self.record(&span.key, revision, Fact::Delete);
                    }
                }
                Step::Delete(_) => {
                    deleted_range = true;
                    self.range_deletes.push(revision);
                }
                Step::Range { span, limit, .. }
                    if self.has_malformed_replies
                        && result.malformation(span, *limit).is_some() => {}
                Step::Range { span, limit, .. } => {
                    let keys = span.of(unread).map(|(key, ())| key.clone());
                    let keys: Vec<Key> = keys.take_while(|it| result.covers(it, *limit)).collect();
                    for key in keys.iter().filter(|key| !deleted_range && !written.contains(key)) {
                        unread.remove(key);
                        read.insert(key.clone());
                        if !result.has(key) {
                            self.record(key, before, Fact::Version(0));
                        }
                    }

                    for (key, kv) in &result.kvs {
                        let spans_gap = |modified: &i64| self.gaps_in(*modified, before) > 0;
                        if let Some(modified) = kv.modified.filter(spans_gap) {
                            self.record(key, before, Fact::UnchangedSince { modified, operation });
                        }
                    }
                }
            }
        }
    }

    /// The number of gaps in the revisions `after + 1..=up_to`.
    pub(crate) fn gaps_in(&self, after: i64, up_to: i64) -> i64 {
        let count = |revision| self.gaps.partition_point(|gap| *gap <= revision) as i64;
        count(up_to) - count(after)
    }

    fn after(&self, key: &Key, revision: i64) -> &[(i64, Fact)] {
        let facts = self.facts.get(key).map_or(&[][..], Vec::as_slice);
        &facts[facts.partition_point(|(at, _)| *at <= revision)..]
    }

    /// Evidence that `revision` did not change the key: a later operation observed a `mod_revision`
    /// older than `revision`. Returns that operation and the `mod_revision`.
    pub fn unchanged(&self, key: &Key, revision: i64) -> Option<(usize, i64)> {
        match self.after(key, revision - 1).first()?.1 {
            Fact::UnchangedSince { modified, operation } if modified < revision => {
                Some((operation, modified))
            }
            _ => None,
        }
    }

    /// The deficit of a key whose state is `cell` at `revision`.
    pub(crate) fn deficit(&self, key: &Key, cell: Option<&Cell>, revision: i64) -> Option<Deficit> {
        let version = cell.map_or(Some(0), |cell| cell.kv.version.filter(|_| cell.is_certain))?;
        let horizon = self.range_deletes.partition_point(|at| *at <= revision);
        let horizon = self.range_deletes.get(horizon).copied().unwrap_or(i64::MAX);
        let mut puts = 0;
        for &(due, fact) in self.after(key, revision).iter().take(FACTS_MAX) {
            let expected = version.saturating_add(puts);
            let writes = match fact {
                _ if due >= horizon => break,
                Fact::Delete => break,
                Fact::Put => {
                    puts += 1;
                    continue;
                }
                Fact::Version(seen) if seen >= expected => seen.saturating_sub(expected),
                // The version fell, so gaps must supply a delete and the missing puts after it.
                Fact::Version(seen) => seen.saturating_sub(puts).max(0) + 1,
                Fact::Exists | Fact::UnchangedSince { .. } if expected == 0 => 1,
                Fact::Exists | Fact::UnchangedSince { .. } => continue,
            };
            return (writes > 0).then_some(Deficit { writes, due });
        }
        None
    }

    /// Whether an observation or a comparison names this revision for the key.
    pub fn is_named(&self, key: &Key, revision: i64) -> bool {
        self.named.contains(&(key, revision))
    }

    /// Returns `kv` without the revisions that no observation or comparison names, so that states
    /// which differ only in such revisions compare equal.
    pub fn canonical(&self, key: &Key, kv: &Kv) -> Kv {
        let erase = |revision| match self.has_inequalities || self.is_named(key, revision) {
            true => revision,
            false => -1,
        };
        Kv { modified: kv.modified.map(erase), created: kv.created.map(erase), ..kv.clone() }
    }
}
