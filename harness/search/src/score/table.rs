//! The statistics that `score` reports for each search and bug: how many attempts (*trials*) found
//! the bug, and at what cost.

use std::collections::BTreeSet;

use serde::Serialize;

use super::trial::Outcome;

/// The trials of one search for one bug.
#[derive(Debug, PartialEq, Serialize)]
pub struct Row {
    pub bug: String,
    pub search: String,
    pub traces: bool,
    pub trials: usize,
    pub found: usize,
    /// Both medians are null unless more than half of the trials found the bug.
    pub median_runs: Option<f64>,
    pub median_cpu_s: Option<f64>,
    /// The CPU time of all trials. A trial that found nothing counts as the limit.
    pub cpu_s: f64,
    pub runs: u64,
    pub undecided: u64,
    pub checks: BTreeSet<String>,
}

impl Row {
    pub fn new(bug: &str, search: &str, traces: bool, trials: &[&Outcome]) -> Row {
        let median = |of: fn(&Outcome) -> f64| {
            let value = |it: &&Outcome| if it.checks.is_empty() { f64::INFINITY } else { of(it) };
            let mut values: Vec<f64> = trials.iter().map(value).collect();
            values.sort_by(f64::total_cmp);
            let middle =
                values.get(values.len().checked_sub(1)? / 2)?.midpoint(values[values.len() / 2]);
            middle.is_finite().then_some(middle)
        };
        Row {
            bug: bug.to_owned(),
            search: search.to_owned(),
            traces,
            trials: trials.len(),
            found: trials.iter().filter(|it| !it.checks.is_empty()).count(),
            median_runs: median(|it| it.runs as f64),
            median_cpu_s: median(|it| it.cpu_s),
            cpu_s: trials.iter().fold(0.0, |sum, it| sum + it.cpu_s),
            runs: trials.iter().map(|it| it.runs).sum(),
            undecided: trials.iter().map(|it| it.undecided).sum(),
            checks: trials.iter().flat_map(|it| it.checks.clone()).collect(),
        }
    }
}

/// The trials of one search for all bugs.
#[derive(Debug, PartialEq, Serialize)]
pub struct Total {
    pub search: String,
    pub traces: bool,
    pub trials: usize,
    pub found: usize,
    pub runs: u64,
    pub undecided: u64,
    pub cpu_s: f64,
    /// The total CPU time divided by the number of trials that found their bug; null if none did.
    pub cpu_s_per_find: Option<f64>,
}

/// A total for each search, in order of their first rows.
pub fn totals(rows: &[Row]) -> Vec<Total> {
    let mut seen = BTreeSet::new();
    let firsts = rows.iter().filter(|row| seen.insert((&row.search, row.traces)));
    let total = |first: &Row| {
        let own =
            || rows.iter().filter(|it| (&it.search, it.traces) == (&first.search, first.traces));
        let (found, cpu_s) = (own().map(|it| it.found).sum(), own().map(|it| it.cpu_s).sum());
        Total {
            search: first.search.clone(),
            traces: first.traces,
            trials: own().map(|it| it.trials).sum(),
            found,
            runs: own().map(|it| it.runs).sum(),
            undecided: own().map(|it| it.undecided).sum(),
            cpu_s,
            cpu_s_per_find: (found > 0).then(|| cpu_s / found as f64),
        }
    };
    firsts.map(total).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(search: &str, trials: &[(f64, bool)]) -> Row {
        let outcome = |&(cpu_s, is_found): &(f64, bool)| Outcome {
            runs: cpu_s as u64 * 4,
            cpu_s,
            checks: Vec::from_iter(is_found.then(|| "linearizable".to_owned())),
            ..Outcome::default()
        };
        let outcomes: Vec<Outcome> = trials.iter().map(outcome).collect();
        Row::new("bug", search, true, &Vec::from_iter(&outcomes))
    }

    #[test]
    fn a_miss_counts_as_longer_than_any_find_and_costs_its_time() {
        let rows = [
            row("a", &[(30.0, false), (2.0, true), (8.0, true)]),
            row("b", &[(30.0, false), (1.0, true)]),
            row("a", &[(1.0, true), (3.0, true)]),
            row("c", &[]),
        ];
        let medians = rows.each_ref().map(|it| it.median_cpu_s.zip(it.median_runs));
        assert_eq!(medians, [Some((8.0, 32.0)), None, Some((2.0, 8.0)), None]);
        let totals: Vec<_> = totals(&rows).iter().map(|it| (it.found, it.cpu_s_per_find)).collect();
        assert_eq!(totals, [(4, Some(11.0)), (1, Some(31.0)), (0, None)]);
    }
}
