//! The table that opens a summary: one row for each cause, compared with earlier soaks.

use results::Overall;
use serde::Serialize;

use super::log::{Record, Sighting};
use super::plan::Plan;
use super::tally::Tally;
use crate::judge::signature::Signature;
use crate::manifest::Start;
use crate::search::issue::damage;
use crate::search::markdown::escaped;
use crate::search::recurrence::{Presence, Recurrence};
use crate::search::statistics::Rate;
use crate::words::truncate;

const DAMAGE_CHARS: usize = 160;

#[derive(Clone, Debug, Serialize)]
pub struct CauseSummary {
    pub signature: Signature,
    /// The finding of its first run; empty if this soak did not see it.
    pub damage: String,
    /// The planned runs that had it.
    pub count: u64,
    pub is_known: bool,
    /// `new`, `recurring`, `not seen` or `gone`; null without an earlier soak.
    pub status: Option<&'static str>,
    /// The signatures that only follow it.
    pub consequences: Vec<Signature>,
    /// For a failure of another build that this soak did not see: whether it is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurrence: Option<Recurrence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Sighting>,
}

/// The first failure of the chain that ends in this one, unless it follows none.
pub fn origin<'a>(tally: &'a Tally, signature: &Signature) -> Option<&'a Signature> {
    let earlier = |it: &Signature| tally.contrast.predecessor(it);
    let chain = std::iter::successors(earlier(signature), |it| earlier(it));
    let has_group =
        |it: &&Signature| tally.groups.keys().any(|key| key.signature.as_ref() == Some(it));
    chain.take(tally.groups.len()).last().filter(|it| earlier(it).is_none()).filter(has_group)
}

/// This soak's causes, and then the earlier failures that it did not see.
pub fn all(tally: &Tally, plan: &Plan) -> Vec<CauseSummary> {
    let groups =
        tally.groups.iter().filter_map(|(key, it)| Some((key.signature.as_ref()?, key, it)));
    let origins =
        Vec::from_iter(groups.clone().filter_map(|it| Some((it.0, origin(tally, it.0)?))));
    let firsts = groups.clone().filter(|it| origin(tally, it.0).is_none());
    let mut rows = Vec::from_iter(firsts.map(|(signature, key, group)| {
        let damage = damage::headline(signature.check(), &group.all.first.reason);
        let was_seen = tally.earlier.as_ref().map(|it| it.contains_key(signature));
        CauseSummary {
            signature: signature.clone(),
            damage: truncate(&Start::masked(&damage), DAMAGE_CHARS),
            count: group.failures.range(..Record::FIRST_RETRY).count() as u64,
            is_known: key.is_known,
            status: was_seen.map(|it| if it { "recurring" } else { "new" }),
            consequences: origins
                .iter()
                .filter(|it| it.1 == signature)
                .map(|it| it.0.clone())
                .collect(),
            recurrence: None,
            last_seen: (tally.earlier.as_ref().and_then(|it| it.get(signature)))
                .filter(|_| group.all.first.run >= Record::FIRST_RETRY)
                .cloned(),
        }
    }));
    rows.sort_by_key(|it| (it.is_known, it.status, u64::MAX - it.count));

    let absent =
        tally.earlier.iter().flatten().filter(|(name, _)| groups.clone().all(|it| it.0 != *name));
    rows.extend(absent.map(|(signature, seen)| {
        let recurrence = recurrence(tally, plan, signature, seen);
        let is_gone = recurrence.is_some_and(|it| it.presence == Presence::Gone);
        CauseSummary {
            signature: signature.clone(),
            damage: String::new(),
            count: 0,
            is_known: false,
            status: Some(if is_gone { "gone" } else { "not seen" }),
            consequences: Vec::new(),
            recurrence,
            last_seen: Some(seen.clone()),
        }
    }));
    rows
}

/// `None` unless the soak tests one other build with the same check, and the failure's own seed has
/// passed. The rates of a search differ between soaks, so both must have random runs. Only valid
/// runs are evidence, because any other may hide the failure.
pub fn recurrence(
    tally: &Tally,
    plan: &Plan,
    signature: &Signature,
    seen: &Sighting,
) -> Option<Recurrence> {
    let retries = tally.retries.values().filter(|it| it.0 == seen.cell);
    let passed = retries.clone().filter(|it| it.2 == Overall::Valid);
    if !(plan.guided.is_empty() && plan.episodes.is_empty())
        || seen.is_searched
        || !tally.cells.get(seen.cell)?.checks.iter().any(|it| signature.is_of(it))
        || tally.systems.len() > 1
        || seen.systems.iter().any(|it| tally.systems.contains_key(it))
        || passed.clone().all(|it| it.1 != seen.origin)
    {
        return None;
    }

    let counts = tally.cells.get(seen.cell)?.counts;
    let valid = counts.runs - counts.failed - counts.undecided - counts.harness_failed
        + passed.count() as u64;
    let others = counts.runs + retries.count() as u64 - valid;
    let before = Rate { failed: seen.failed.min(seen.runs), runs: seen.runs };
    let now = Rate { failed: 0, runs: valid as u32 };
    Some(Recurrence::of(Some(before), now).despite_lookalikes(others as u32))
}

/// The table in Markdown, for a soak of so many runs.
pub fn table(causes: &[CauseSummary], runs: u64) -> String {
    let row = |cause: &CauseSummary| {
        let known = if cause.is_known { " (known)" } else { "" };
        let later = String::from_iter(cause.consequences.iter().map(|it| format!("; then {it}")));
        let evidence = match cause.recurrence {
            Some(it) => format!(": {it}"),
            None if cause.count == 0 && !cause.damage.is_empty() => ", in a retry".to_owned(),
            None => String::new(),
        };
        format!(
            "| {}{known} | {} | {} of {runs} | {}{evidence} |\n",
            escaped(&cause.signature.to_string()),
            escaped(&(cause.damage.clone() + &later)),
            cause.count,
            cause.status.unwrap_or("no earlier soak"),
        )
    };

    let head = "\n| cause | damage | runs | since earlier soaks |\n|---|---|---|---|\n";
    causes.first().map(|_| head.to_owned()).into_iter().chain(causes.iter().map(row)).collect()
}
