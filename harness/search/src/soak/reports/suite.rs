//! The field `raft_suite` of `summary.json`: what became of each case.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use cluster::words::markdown::{code, escaped};
use cluster::words::plural;
use serde::Serialize;

use crate::soak::plan::Plan;
use crate::soak::tally::Tally;

const LEGEND: &str = "Each case is a script that tries to cause a rare sequence of events in Raft. \
    \"Reached\" means that those events occurred, not that the run passed: failures are listed above. \
    The other cases are untested. One is \"left out\" if the system or the settings exclude it. \
    `whitewater conform --raft SYSTEM --case NAME` runs one case, and says what happened.";

/// A case counts for the best of its results in all cells.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SuiteSummary {
    pub reached: BTreeSet<String>,
    /// The cases whose runs all missed their situation, with the reason of the first.
    pub not_reached: BTreeMap<String, String>,
    /// The cases that this soak, or this shard, has not come to.
    pub not_run: BTreeSet<String>,
    /// The cases that the system or the settings exclude, with the reason.
    pub left_out: BTreeMap<String, String>,
}

impl SuiteSummary {
    /// `None` unless the soak tests a Raft.
    pub fn new(plan: &Plan, tally: &Tally) -> Option<SuiteSummary> {
        let mut this = SuiteSummary::default();
        let run = tally.cells.iter().flat_map(|cell| &cell.cases.0);
        this.reached.extend(run.clone().filter(|it| it.1.is_reached).map(|it| it.0.clone()));
        let missed = run.filter(|(id, _)| !this.reached.contains(*id));
        this.not_reached =
            missed.filter_map(|(id, it)| Some((id.clone(), it.miss.clone()?.1))).collect();

        let planned = BTreeSet::from_iter(plan.cases.values().flatten());
        let has_run = |id: &String| this.reached.contains(id) || this.not_reached.contains_key(id);
        this.not_run = planned.iter().filter(|id| !has_run(id)).map(|id| (*id).clone()).collect();
        let excluded = plan.cases_left_out.values().flatten().filter(|it| !planned.contains(it.0));
        this.left_out = excluded.map(|(id, why)| (id.clone(), why.clone())).collect();

        (!planned.is_empty() || !this.left_out.is_empty()).then_some(this)
    }

    fn counts(&self) -> String {
        let (missed, waiting, excluded) =
            (self.not_reached.len(), self.not_run.len(), self.left_out.len());
        let all = plural((self.reached.len() + missed + waiting + excluded) as u64, "case");
        let mut text = format!("{} of {all} reached", self.reached.len());

        for (count, what) in
            [(missed, "not reached"), (waiting, "not run in this soak"), (excluded, "left out")]
        {
            text.extend((count > 0).then(|| format!(", {count} {what}")));
        }
        text
    }

    /// The counts, and the most common reason to leave a case out.
    pub fn headline(&self) -> String {
        let (mut text, excluded) = (self.counts(), self.left_out.len());
        if let Some((why, ids)) = by_reason(&self.left_out).into_iter().max_by_key(|it| it.1.len())
        {
            let share = if ids.len() < excluded { "for example: " } else { "" };
            let _ = write!(text, " ({share}{why})");
        }
        text
    }

    pub(super) fn markdown(&self) -> String {
        let mut out = format!("{}.\n\n{LEGEND}\n\n| cases | result |\n|---|---|\n", self.counts());
        let mut row = |ids: Vec<&String>, result: &str| {
            let ids = Vec::from_iter(ids.into_iter().map(|id| code(id))).join(", ");
            let result = escaped(&result.replace('`', ""));
            out.extend((!ids.is_empty()).then(|| format!("| {ids} | {result} |\n")));
        };

        row(self.reached.iter().collect(), "reached");
        // The reasons refer to the steps of each script, so only `summary.json` has them.
        row(self.not_reached.keys().collect(), "not reached");
        let why = "not run in this soak: the suite gets at most half of a soak, and the next soak begins with these cases";
        row(self.not_run.iter().collect(), why);
        for (why, ids) in by_reason(&self.left_out) {
            row(ids, &format!("left out: {why}"));
        }
        out
    }
}

fn by_reason(cases: &BTreeMap<String, String>) -> BTreeMap<&String, Vec<&String>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    cases.iter().for_each(|(id, why)| all.entry(why).or_default().push(id));
    all
}
