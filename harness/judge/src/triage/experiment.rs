//! Tests whether a known bug explains a failure, by choosing what to omit when its run is repeated.
//!
//! A known failure may list its needs: the faults and operations (steps) that must precede it. Most
//! runs have most kinds of step, so a new bug often meets an old one's needs by chance. If its
//! failure stays without them, the old bug is not its cause. If it disappears, nothing follows,
//! because any change moves the schedule.

use cluster::nemesis::needs::{Need, Steps, supplies};

/// Whether one of these lists of needs explains a finding with these steps.
pub fn is_explained(steps: &Steps, explanations: &[Steps]) -> bool {
    explanations.iter().any(|needs| steps.meet(needs))
}

/// What to remove from a run so that no explanation applies, given the steps of its findings with
/// one signature. Each explanation loses one need, since another bug may share the rest, and `turn`
/// rotates that choice. `None` if some explanation cannot lose any.
///
/// Some fault must remain, unless the run `may_be_calm`: a failure that needs none shows at once.
pub fn removal(
    findings: &[&Steps],
    explanations: &[Steps],
    turn: usize,
    may_be_calm: bool,
) -> Option<Steps> {
    let turns = explanations.iter().map(|it| it.iter().count()).max().unwrap_or(0);
    let mut choices = (turn..=turn + turns).filter_map(|it| choice(findings, explanations, it));
    choices.find(|it| may_be_calm || !calms(findings, it))
}

/// Whether a removal takes every fault from the run of these findings.
pub fn calms(findings: &[&Steps], without: &Steps) -> bool {
    let mut faults = findings.iter().flat_map(|it| &it.faults).peekable();
    faults.peek().is_some()
        && faults.all(|fault| without.faults.iter().any(|need| supplies(fault, need)))
}

fn choice(findings: &[&Steps], explanations: &[Steps], turn: usize) -> Option<Steps> {
    let unexplained = findings.iter().find(|it| !is_explained(it, explanations));
    let target = unexplained.or(findings.first())?;

    let mut removed: Vec<Need<'_>> = Vec::new();
    for needs in explanations.iter().filter(|needs| findings.iter().any(|it| it.meet(needs))) {
        if needs.iter().any(|it| removed.contains(&it)) {
            continue;
        }

        let spared = needs.iter().find(|it| !target.has(*it));
        removed.push(spared.or_else(|| removable(needs, target, turn))?);
    }
    Some(removed.into_iter().collect())
}

/// A fault, or one of the last two operations. The earlier ones mostly set up the object, and
/// without its only operation, a run would test nothing.
fn removable<'a>(needs: &'a Steps, run: &Steps, turn: usize) -> Option<Need<'a>> {
    let operations =
        if run.operations.len() < 2 { 0 } else { needs.operations.len().div_ceil(3).min(2) };
    let faults = needs.iter().take(needs.faults.len());
    let choices = Vec::from_iter(faults.chain(needs.iter().rev().take(operations)));
    choices.get(turn.checked_rem(choices.len())?).copied()
}

#[cfg(test)]
mod tests {
    use cluster::testing::steps;

    use super::*;

    #[test]
    fn each_explanation_that_applies_loses_one_need() {
        let all = "kill-one, stall, create, publish, purge";
        for (findings, explanations, turn, removed) in [
            (&[all][..], &["any restart, any delay"][..], 0, Some("any restart")),
            (&[all], &["any restart, any delay"], 1, Some("any delay")),
            (&[all], &["any delay", "any restart, any delay", "clock"], 0, Some("any delay")),
            (&[all], &["any restart", "create, publish, purge"], 1, Some("any restart, purge")),
            (&[all, "kill-one, create"], &["any restart, purge"], 0, Some("purge")),
            (&[all], &["any restart, create, purge"], 1, Some("purge")),
            (&["stall"], &["any restart"], 0, Some("")),
            (&[all], &["any restart", ""], 0, None),
            (&[all], &["any restart", "any delay"], 0, None),
            (&["kill-one, create, purge"], &["any restart, purge"], 0, Some("purge")),
            (&["write"], &["write"], 0, None),
        ] {
            let [findings, explanations] =
                [findings, explanations].map(|all| Vec::from_iter(all.iter().map(|it| steps(it))));
            assert_eq!(
                removal(&Vec::from_iter(&findings), &explanations, turn, false),
                removed.map(steps)
            );
        }
    }
}
