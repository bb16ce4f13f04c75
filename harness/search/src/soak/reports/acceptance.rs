//! The part of a soak's summary about known failures, which normally do not fail the soak.
//!
//! An *entry* describes one known failure: its signature, and optionally its *needs*, the faults
//! and operations that must precede it. The summary shows what each entry accepted, so that the
//! user can notice one that is unused, too broad or about to expire. It also suggests entries for
//! new failures.

use std::collections::BTreeMap;

use cluster::nemesis::needs::Steps;
use cluster::words::plural;
use judge::signature::Signature;
use judge::triage::comparison::{Absence, Objection, Status};
use judge::triage::known::{Day, GUESSED_REASON, KnownFailure, PlannedBug, Refusal};
use judge::triage::statistics::Rate;
use serde::Serialize;

use crate::known::file::Suggestion;
use crate::known::update::{Amendment, Edit};
use crate::soak::tally::Tally;
use crate::soak::tally::groups::{Group, GroupKey};
use crate::soak::tally::texts::Texts;

/// The most signatures that a warning lists.
const LISTED_MAX: usize = 50;
/// A summary warns of an entry this long before it expires.
const NOTICE_MS: u64 = 7 * 24 * 3_600_000;

#[derive(Clone, Debug, Serialize)]
pub struct KnownSummary {
    pub signature: Option<Signature>,
    pub checks: Vec<String>,
    /// Empty for an entry that matches by symptom alone.
    pub needs: Steps,
    /// The experiments that removed one of those needs, and how many of them failed all the same.
    pub experiments: Rate,
    pub reason: String,
    /// Empty for a bug that the system file lists.
    pub until: String,
    pub count: u64,
    /// The number of accepted runs, by signature.
    pub accepted: BTreeMap<Signature, u64>,
    /// The accepted messages that share a signature, but differ in a number that may be a code.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub texts: Vec<String>,
    /// Whether `until` has passed, so that its failures count again.
    pub is_expired: bool,
    /// Whether it will have within a week.
    pub expires_soon: bool,
    /// Why it accepted no run, if it is one of the user's.
    #[serde(skip)]
    pub disuse: Option<Disuse>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disuse {
    /// Its signature occurred, but the rest of it did not match.
    Rejected,
    NotSeen,
    Gone,
}

impl Disuse {
    fn of(entry: usize, tally: &Tally, absent: &[Absence]) -> Disuse {
        let signatures = tally.groups.keys().map(|it| &it.signature);
        let refusals = signatures.flat_map(|it| tally.night.refusals(it));
        if refusals.map(|(it, _)| it).any(|it| *it == tally.known().failure[entry]) {
            return Disuse::Rejected;
        }

        let own = absent.iter().filter(|it| it.failure.entries.contains(&entry));
        match own.map(Absence::status).min() {
            Some(Status::Gone) => Disuse::Gone,
            _ => Disuse::NotSeen,
        }
    }
}

impl KnownSummary {
    pub fn all(tally: &Tally, absent: &[Absence], now_unix_ms: u64) -> Vec<KnownSummary> {
        let (today, soon) = (Day::of(now_unix_ms), Day::of(now_unix_ms.saturating_add(NOTICE_MS)));
        let summary = |(entry, known): (usize, &KnownFailure)| {
            let accepted = tally.accepted.get(&entry).cloned().unwrap_or_default();
            let experiments = tally.experiments.values().filter(|it| {
                accepted.signatures.contains_key(&it.signature)
                    && known.needs.iter().any(|need| it.without.has(need))
            });
            let is_unused = accepted.runs == 0 && known.until.is_some();
            KnownSummary {
                disuse: is_unused.then(|| Disuse::of(entry, tally, absent)),
                signature: known.pattern.shown_by.first().cloned(),
                checks: known.pattern.may_violate.clone(),
                needs: known.needs.clone(),
                experiments: experiments.map(|it| it.has_stayed).collect(),
                reason: known.reason.clone(),
                until: known.until.map_or_default(|day| day.to_string()),
                count: accepted.runs,
                texts: accepted.texts.values().flat_map(Texts::quotes).take(LISTED_MAX).collect(),
                accepted: accepted.signatures,
                is_expired: known.is_expired(today),
                expires_soon: known.is_expired(soon) && !known.is_expired(today),
            }
        };
        tally.known().failure.iter().enumerate().map(summary).collect()
    }

    /// What it requires besides the symptom, and how that was tested.
    pub fn basis(&self) -> String {
        match self.experiments {
            _ if self.needs.is_empty() => "by symptom alone".to_owned(),
            Rate { runs: 0, .. } => format!("after {}", self.needs),
            Rate { failed, runs } => {
                format!(
                    "after {}; it recurred in {failed} of {} that removed a need",
                    self.needs,
                    plural(runs.into(), "experiment")
                )
            }
        }
    }

    /// Its name in reports.
    pub fn title(&self) -> String {
        self.signature.as_ref().map_or_else(|| self.checks.join(", "), Signature::to_string)
    }

    /// Whether it is a bug that the system file lists.
    pub fn is_upstream(&self) -> bool {
        self.until.is_empty()
    }

    /// One warning about all entries that expire soon.
    pub(crate) fn expiry_warning(all: &[KnownSummary]) -> Option<String> {
        let due = all.iter().filter(|it| it.expires_soon && it.disuse != Some(Disuse::Gone));
        let first = due.clone().min_by_key(|it| &it.until)?;
        let others = match due.count() - 1 {
            0 => String::new(),
            more => format!(", and {more} more within a week"),
        };
        Some(format!(
            "the entry for {} expires after {}{others}: fix the bug, or extend `until`",
            first.title(),
            first.until
        ))
    }

    /// The sentence that precedes its `texts`, if it has any.
    pub fn texts_warning(&self) -> Option<String> {
        (!self.texts.is_empty()).then(|| {
            format!("the known failure \"{}\" accepts several texts; give it `contains` if they are different bugs:", self.reason)
        })
    }

    /// A warning if the entry accepted several signatures, because they may be different bugs.
    pub fn breadth_warning(&self) -> Option<String> {
        let accepted = self.accepted.iter().take(LISTED_MAX);
        let accepted = accepted.map(|(signature, runs)| format!("{signature} ({runs})"));
        (self.accepted.len() > 1).then(|| {
            format!(
                "the known failure \"{}\" accepts {} signatures, which may be different bugs: {}",
                self.reason,
                self.accepted.len(),
                accepted.collect::<Vec<_>>().join("; ")
            )
        })
    }
}

/// The entries that would accept a group: those of its finished shrinks, or else that of a bug which it may be, or else one by symptom.
pub fn suggestions(
    key: &GroupKey,
    group: &Group,
    tally: &Tally,
    candidates: &[&PlannedBug],
) -> Vec<Suggestion> {
    let signature = &key.signature;
    if key.is_known {
        return group
            .known
            .iter()
            .map(|it| renewal(signature, &tally.known().failure[*it]))
            .collect();
    }

    let names = Vec::from_iter(candidates.iter().map(|it| it.bug.name()));
    let reason = (!names.is_empty()).then(|| format!("{GUESSED_REASON}{}", names.join("; ")));
    let by_symptom = Suggestion { reason, ..Suggestion::by_symptom(signature) };

    let mut all = Vec::from_iter(
        needs(group).into_iter().map(|needs| Suggestion { needs, ..by_symptom.clone() }),
    );
    if all.iter().all(|it| it.needs.is_empty()) {
        let explains = |needs| group.steps.keys().all(|steps| steps.meet(needs));
        let listed = candidates.iter().find(|it| !it.bug.candidate && explains(&it.bug.needs));
        all = vec![listed.map_or(by_symptom, |it| Suggestion::from(&it.bug))];
    }

    for it in &mut all {
        it.is_broader =
            tally.night.refusals(signature).any(|(entry, _)| entry.needs.meet(&it.needs));
    }
    all
}

/// Lists of needs that together match every finding of a group. An unfinished shrink gives none,
/// because most of its steps are accidental.
fn needs(group: &Group) -> Vec<Steps> {
    let finished = group.shrunk.values().filter(|it| it.is_minimal);
    let mut all = Vec::from_iter(finished.map(|it| it.steps.clone()));

    // The nearest list loses what a finding has done without.
    for steps in group.steps.keys() {
        if let Some(nearest) = all.iter_mut().min_by_key(|it| steps.lack(it).iter().count()) {
            *nearest = nearest.iter().filter(|it| steps.has(*it)).collect();
        }
    }
    all.retain(|needs| group.steps.keys().any(|it| it.meet(needs)));
    all
}

/// The edits with which the known failures accept a group.
pub fn edits(
    key: &GroupKey,
    group: &Group,
    tally: &Tally,
    suggestions: &[Suggestion],
    today: Day,
) -> Vec<Edit> {
    let objections = match key.is_known {
        true => tally.night.objections(&key.signature),
        false => tally.night.objections_to_entry(&key.signature),
    };
    let amendments = Vec::from_iter(objections.iter().filter_map(|it| match it {
        Objection::Worse { unmasked, .. } => Some(Amendment::Rate(rounded_up(*unmasked))),
        Objection::Back { returns } => Some(Amendment::Returns(*returns)),
        Objection::OtherLine => None,
    }));

    if !key.is_known {
        return suggestions
            .iter()
            .map(|it| Edit::Add(it.clone().into(), amendments.clone()))
            .collect();
    }

    let mut edits = Vec::new();
    for &at in &group.known {
        let entry = &tally.known().failure[at];
        let is_of_system = entry.until.is_none();
        if objections.contains(&Objection::OtherLine) || is_of_system && !objections.is_empty() {
            edits.push(Edit::Add(renewal(&key.signature, entry).into(), amendments.clone()));
        } else {
            let renewal = entry.is_expired(today).then_some(&Amendment::Renewal);
            edits.extend(amendments.iter().chain(renewal).map(|it| Edit::Amend(at, *it)));
        }
    }
    edits
}

/// The edits with which the known failures accept the undecided runs that saw something suspect.
pub(crate) fn edits_for_suspicions(tally: &Tally, today: Day) -> impl Iterator<Item = Edit> {
    tally.suspect_runs.unaccepted(tally.known(), today).map(|(signature, expired, _)| match expired
    {
        Some(entry) => Edit::Amend(entry, Amendment::Renewal),
        None => Edit::Add(Suggestion::by_symptom(signature).into(), Vec::new()),
    })
}

fn rounded_up(rate: Rate) -> f64 {
    (rate.share() * 1e3).ceil() / 1e3
}

fn renewal(signature: &Signature, entry: &KnownFailure) -> Suggestion {
    let (needs, contains) = (entry.needs.clone(), entry.pattern.contains.clone());
    Suggestion { needs, contains, ..Suggestion::by_symptom(signature) }
}

/// Sentences on why a group is not accepted, although entries have its signature.
pub fn remarks(key: &GroupKey, group: &Group, tally: &Tally) -> Vec<String> {
    let rejected = (!key.is_known).then_some(&key.signature).into_iter();
    let refusals = rejected.flat_map(|it| tally.night.refusals(it)).map(|(entry, refusal)| {
        let why = match refusal {
            Refusal::Text => "its finding lacks the text of `contains`".to_owned(),
            Refusal::Lacks(steps) => format!("it occurred without {steps}"),
            Refusal::Unlisted => {
                "its check reached a limit or missing evidence, and did not list every finding"
                    .to_owned()
            }
        };
        format!("the entry \"{}\" does not accept it: {why}", entry.reason)
    });
    refusals.chain(tally.objection(group).map(objection)).collect()
}

fn objection(objection: Objection) -> String {
    if let Objection::Back { returns } = objection {
        return format!(
            "it is known, but an earlier soak had called it gone. To accept its return, give its entry `returns = {returns}`"
        );
    }
    let Objection::Worse { usual, now, is_stated, unmasked } = objection else {
        return "its entry names another source line, and this build fails on more lines than there are entries".to_owned();
    };

    let before = match is_stated {
        true => format!("its entry's `rate = {}`", usual.share()),
        false => format!("{} of {} in earlier soaks", usual.failed, usual.runs),
    };
    format!(
        "it is known, but has become more frequent: {} of {}, against {before}. Another bug may look the \
         same. To accept that, give its entry `rate = {}`",
        now.failed,
        plural(now.runs.into(), "random run"),
        rounded_up(unmasked)
    )
}

#[cfg(test)]
mod tests {
    use cluster::testing::steps;
    use judge::testing::{entries, finding, known};

    use super::*;
    use crate::soak::store::log::{Record, ShrinkResult};
    use crate::soak::testing::failed;

    const GAP: &str = "crash: gap";

    #[test]
    fn needs_come_from_a_finished_shrink_and_hold_for_every_finding() {
        for (is_minimal, second, expected) in [
            (true, "kill-all, stall", "any restart, any delay"),
            (true, "stall", "any delay"),
            (false, "kill-all, stall", ""),
        ] {
            let mut tally = Tally::new(1, entries(&[]));
            for (run, before) in (0..).zip(["kill-one, stall", second]) {
                tally
                    .add(&Record { causes: vec![finding(GAP, before)], ..failed(run, &[GAP]) }, "");
            }
            let (signature, needs) = (GAP.into(), steps("any restart, any delay"));
            tally.add_shrink_result(ShrinkResult {
                signature,
                steps: needs,
                is_minimal,
                ..Default::default()
            });

            let (key, group) = tally.groups.first_key_value().unwrap();
            let all = suggestions(key, group, &tally, &[]).into_iter().map(|it| it.needs);
            assert_eq!(Vec::from_iter(all), [steps(expected)]);
        }
    }

    #[test]
    fn an_entry_gets_a_warning_in_its_last_week() {
        let tally = Tally::new(
            1,
            known("[[failure]]\nsignature = 'a'\nreason = 'r'\nuntil = 1970-01-10").unwrap(),
        );
        let warns = |day: u64| {
            KnownSummary::expiry_warning(&KnownSummary::all(&tally, &[], (day - 1) * 86_400_000))
                .is_some()
        };
        assert_eq!([3, 4, 10, 11].map(warns), [false, true, true, false]);
    }
}
