//! Judges each Raft group of a run separately, and combines the findings.

use std::collections::BTreeSet;

use checker::invariants::{
    Coverage, Extent, Finding, Invariant, Invariants, Judgement, Outcome, Supply, Timing,
    TimingMeter, TraceItem, Violation, Witness,
};
use protocol::NodeId;

use super::reach::{Lag, Reach};
use super::{has_no_traces, read_to_ends, stories_until};
use crate::manifest::RunManifest;
use crate::observers::{Durability, Observed};
use crate::{Error, RunDir};

/// The result of checking a run's traces.
#[derive(Clone, Debug, Default)]
pub struct Assessment {
    /// For each invariant, the most severe finding of any group.
    pub findings: Vec<GroupFinding>,
    /// The further violations: the first of each rule in each group.
    pub others: Vec<GroupFinding>,
    /// Protocol timings; `None` if no complete trace shows a leader.
    pub timing: Option<Timing>,
    /// The cases that the traces cannot show, by invariant.
    pub not_covered: Vec<String>,
    /// The `t_ns` of the last event of each node whose trace should show every write. Partial
    /// traces show it only together, so they have one entry at most.
    pub last_events: Vec<(NodeId, i64)>,
}

/// A finding, and the traces that it is about.
#[derive(Clone, Debug)]
pub struct GroupFinding {
    /// The finding. The text of a violation names the group.
    pub finding: Finding,
    /// The index and name of the Raft group; `None` for ungrouped traces.
    pub group: Option<(usize, String)>,
    /// The violation of `finding`, with its rule and nodes.
    pub violation: Option<Violation>,
    /// How far the invariant was examined. In [`Assessment::findings`], this covers all groups.
    pub extent: Extent,
}

impl GroupFinding {
    /// One for each violation, or else one for the outcome.
    fn all(
        invariant: Invariant,
        judgement: Judgement,
        group: Option<(usize, &String)>,
        supply: &Supply,
    ) -> Vec<GroupFinding> {
        let Judgement { mut outcome, mut violations, mut extent, .. } = judgement;
        let prefix = group.map(|(_, name)| format!("group {}: ", name.escape_debug()));
        let prefix = prefix.unwrap_or_default();
        violations.iter_mut().for_each(|it| it.why.insert_str(0, &prefix));

        if let Outcome::Unknown { gaps } = &mut outcome {
            // All groups share the gap of the supply. A group with a violation judges its effect.
            if group.is_some() && gaps == supply.gap.as_slice() {
                extent = Extent::UpToDivergence;
            }
            let own = gaps.iter_mut().filter(|gap| supply.gap.as_ref() != Some(gap));
            own.for_each(|gap| gap.insert_str(0, &prefix));
        }

        let new = |outcome, violation| GroupFinding {
            finding: Finding { invariant, outcome },
            group: group.map(|(index, name)| (index, name.clone())),
            violation,
            extent,
        };
        if violations.is_empty() {
            return vec![new(outcome, None)];
        }
        violations.into_iter().map(|it| new(it.outcome(), Some(it))).collect()
    }

    /// The events around each finding, from its group's traces; none unless it is a violation.
    ///
    /// # Errors
    /// [`Error::Io`] if an existing file cannot be read.
    pub fn stories(
        all: &[GroupFinding],
        run: &RunDir,
        manifest: &RunManifest,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<Vec<Vec<Witness>>, Error> {
        let mut stories = vec![Vec::new(); all.len()];
        for group in all.iter().map(GroupFinding::index).collect::<BTreeSet<_>>() {
            let own = all.iter().zip(&mut stories).filter(|(it, _)| it.index() == group);
            let (findings, slots): (Vec<_>, Vec<_>) =
                own.map(|(it, slot)| (it.finding.clone(), slot)).unzip();
            let witnesses =
                stories_until(&traces_of(run, group), manifest, &findings, should_stop)?;
            slots.into_iter().zip(witnesses).for_each(|(slot, story)| *slot = story);
        }
        Ok(stories)
    }

    fn index(&self) -> Option<usize> {
        self.group.as_ref().map(|group| group.0)
    }

    fn severity(&self) -> u8 {
        match self.finding.outcome {
            Outcome::Skipped { .. } => 0,
            Outcome::Valid => 1,
            Outcome::Unknown { .. } => 2,
            Outcome::Violation { .. } => 3,
        }
    }
}

impl Assessment {
    fn uniform(outcome: &Outcome) -> Assessment {
        let findings =
            Invariant::ALL.map(|invariant| Finding { invariant, outcome: outcome.clone() });
        let is_unknown = matches!(outcome, Outcome::Unknown { .. });
        let extent = if is_unknown { Extent::Partial } else { Extent::Whole };
        let findings =
            findings.map(|finding| GroupFinding { finding, group: None, violation: None, extent });
        Assessment { findings: findings.into(), ..Assessment::default() }
    }

    fn add(&mut self, found: GroupFinding) {
        let invariant = found.finding.invariant;
        let Some(known) = self.findings.iter_mut().find(|it| it.finding.invariant == invariant)
        else {
            return self.findings.push(found);
        };

        known.extent = known.extent.max(found.extent);
        if known.severity() < found.severity() {
            *known = GroupFinding { extent: known.extent, ..found };
        } else if found.violation.is_some() {
            self.others.push(found);
        }
    }

    /// [`GroupFinding::stories`] of `findings`.
    ///
    /// # Errors
    /// [`Error::Io`] if an existing file cannot be read.
    pub fn stories(
        &self,
        run: &RunDir,
        manifest: &RunManifest,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<Vec<Vec<Witness>>, Error> {
        GroupFinding::stories(&self.findings, run, manifest, should_stop)
    }
}

fn traces_of(run: &RunDir, group: Option<usize>) -> RunDir {
    group.map_or_else(|| run.clone(), |group| run.of_group(group))
}

/// Judges the invariants. If `should_stop` returns true, the unread events become a gap.
///
/// # Errors
/// [`Error::Io`] if an existing trace cannot be read.
pub fn assess(
    run: &RunDir,
    manifest: &RunManifest,
    should_stop: &dyn Fn() -> bool,
) -> Result<Assessment, Error> {
    let skipped = |why: &str| Ok(Assessment::uniform(&Outcome::Skipped { why: why.to_owned() }));
    if !manifest.traces {
        return skipped("the nodes do not trace");
    }

    let observed = match Observed::read(run, manifest) {
        Ok(observed) => observed,
        Err(error) => {
            return Ok(Assessment::uniform(&Outcome::Unknown { gaps: vec![error.to_string()] }));
        }
    };

    let mut supply = supply(observed.as_ref(), manifest);
    // A system without observers or a `describe` command is not expected to have traces.
    if supply.events.is_none()
        && manifest.versions.protocol.is_none()
        && has_no_traces(run, &manifest.nodes)?
    {
        return skipped("the nodes left no traces");
    }

    let (mut assessment, reach) = judge(run, manifest, observed.as_ref(), &supply, should_stop)?;
    if supply.gap.is_none()
        && !should_stop()
        && let Some(Lag { node, incarnation, what }) = reach.lag(run, manifest, Some(&supply))
    {
        // The missing end of one trace can look like a violation in another, so judge again.
        supply.gap = Some(format!("{node}, incarnation {incarnation}: {what}"));
        (assessment, _) = judge(run, manifest, observed.as_ref(), &supply, should_stop)?;
    }

    let last_events = reach.last_events().filter(|_| supply.has("append"));
    assessment.last_events = match supply.is_partial() {
        true => Vec::from_iter(last_events.max_by_key(|(_, time)| *time)),
        false => last_events.collect(),
    };
    Ok(assessment)
}

fn judge(
    run: &RunDir,
    manifest: &RunManifest,
    observed: Option<&Observed>,
    supply: &Supply,
    should_stop: &dyn Fn() -> bool,
) -> Result<(Assessment, Reach), Error> {
    let groups = observed.map_or(&[][..], |it| &it.groups);
    // An unreadable fault log is ignored here, because the harness reports it.
    let faults = crate::fault_log::read_fault_log(&run.faults()).map_or_default(|log| log.records);
    let (mut assessment, mut coverage) = (Assessment::default(), Coverage::default());
    let mut reach = Reach::default();

    for group in [None].into_iter().chain(groups.iter().enumerate().map(Some)) {
        let mut invariants = Invariants::expecting(manifest.members())
            .promising_exactly_once(manifest.system_model.retry_safe)
            .with_several_leaders_a_term(manifest.several_leaders_a_term)
            .with_replaced_data(faults.iter().filter_map(crate::FaultEvent::replaced_data))
            .supplied(supply.clone());

        let mut meter = TimingMeter::default();
        let mut counts = group.is_some() || groups.is_empty();
        let traces = traces_of(run, group.map(|it| it.0));
        read_to_ends(
            &traces,
            manifest,
            supply.is_partial(),
            should_stop,
            &mut |mut item, fact| {
                if let (TraceItem::Gap { node, incarnation, .. }, Some(observed)) =
                    (&item, &observed)
                    && observed.absent.contains(&(group.map(|it| it.0), node.clone(), *incarnation))
                {
                    item = TraceItem::Silent { node: node.clone(), incarnation: *incarnation };
                }
                match &item {
                    TraceItem::Event(event) if supply.has(event.kind.name()) => {
                        counts |= !matches!(event.kind.name(), "start" | "fresh" | "assert");
                        meter.push(event);
                        reach.push(group.map(|it| it.0), event);
                    }
                    TraceItem::Gap { .. } => counts |= supply.is_partial(),
                    _ => {}
                }
                invariants.push_with(item, fact);
            },
        )?;

        if counts {
            let (judgements, covered) = invariants.judge();
            for (invariant, judgement) in Invariant::ALL.into_iter().zip(judgements) {
                for found in GroupFinding::all(invariant, judgement, group, supply) {
                    assessment.add(found);
                }
            }
            assessment.timing = assessment.timing.or(meter.finish());
            coverage.extend(&covered);
        }
    }

    if supply.events.is_some() && supply.has("leader") && manifest.nodes.len() > 1 {
        require(&mut assessment, Invariant::ElectionSafety, "no election was observed");
    }
    if supply.may_be_idle && !manifest.several_leaders_a_term {
        require(
            &mut assessment,
            Invariant::LeaderCompleteness,
            "no state line shows a committed entry",
        );
    }

    let valid = assessment.findings.iter().filter(|it| it.finding.outcome == Outcome::Valid);
    let declared = observed.map_or_default(|it| it.not_covered.clone());
    assessment.not_covered = coverage.limits(valid.map(|it| it.finding.invariant), declared);
    Ok((assessment, reach))
}

/// Makes an invariant unknown if every group skipped it. A single group may well be idle, but an
/// observer that sees nothing in any group may be broken.
fn require(assessment: &mut Assessment, invariant: Invariant, why: &str) {
    for GroupFinding { finding, .. } in &mut assessment.findings {
        if finding.invariant == invariant && matches!(finding.outcome, Outcome::Skipped { .. }) {
            finding.outcome = Outcome::Unknown { gaps: vec![why.to_owned()] };
        }
    }
}

pub(super) fn supply(observed: Option<&Observed>, manifest: &RunManifest) -> Supply {
    let events = manifest.trace_events.clone().map(BTreeSet::from_iter);
    let mut supply = Supply { events, ..Supply::default() };
    let Some(observed) = observed else { return supply };
    let events = supply.events.insert(BTreeSet::new());
    for (event, durability) in &observed.supplies {
        // Events from log patterns arrive late and lack fields, so they are excluded if the traces
        // are complete.
        let is_logged = observed.patterns.iter().any(|it| it.event == *event);
        if is_logged && observed.supplies.contains_key("start") {
            continue;
        }
        events.insert(event.clone());
        supply.early.extend((*durability == Durability::Early).then(|| event.clone()));
        supply.unordered.extend((is_logged || !observed.ordered).then(|| event.clone()));
    }
    (supply.gap, supply.from_states) = (observed.gap(), observed.from_states);
    supply.may_be_idle = observed.from_states && observed.groups.len() > 1;
    supply.quorums.clone_from(&observed.quorums);
    supply
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;
    use crate::timeline::{self, Detail};
    use crate::trace_file::shown_group;

    #[test]
    fn groups_are_judged_separately_and_gaps_withdraw_only_valid() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = crate::manifest::tests::sample();
        manifest.nodes = vec!["n1".into(), "n2".into()];
        manifest.traces = true;
        manifest.outcome = crate::manifest::RunOutcome::Completed;
        manifest.observed = true;
        manifest.write(&run.manifest()).unwrap();
        let lead = |group, node: &str| {
            let event = json!({"v": 1, "node": node, "inc": 2, "seq": 0, "t_ns": 0, "term": 7, "ev": "leader"});
            let (run, node) = (run.of_group(group), node.into());
            fs::create_dir_all(run.trace_dir(&node)).unwrap();
            fs::write(run.node_trace(&node, 2), format!("{event}\n")).unwrap();
        };
        let assessed = || assess(&run, &manifest, &|| false).unwrap();
        let election = || assessed().findings.remove(0).finding.outcome;
        std::assert_matches!(election(), Outcome::Unknown { .. }, "observers.json is missing");

        let mut observed = Observed {
            complete: true,
            supplies: [("leader".to_owned(), Durability::Early)].into(),
            groups: ["meta", "stream", "idle"].map(str::to_owned).into(),
            ..Observed::default()
        };
        observed.write(&run).unwrap();
        assert_eq!(election(), Outcome::Unknown { gaps: vec!["no election was observed".into()] });
        lead(0, "n1");
        lead(1, "n2");
        assert_eq!(election(), Outcome::Valid);
        assert!(assessed().not_covered[0].starts_with("election-safety: double votes"));

        observed.failure = Some("the decoder exited".to_owned());
        observed.write(&run).unwrap();
        assert_eq!(election(), Outcome::Unknown { gaps: vec!["the decoder exited".into()] });
        lead(1, "n1");
        let Outcome::Violation { why, .. } = election() else { panic!("{:?}", election()) };
        assert!(why.starts_with("group stream: term 7 is led by n1 and n2"), "{why}");
        assert_eq!(assessed().stories(&run, &manifest, &|| false).unwrap()[0].len(), 2);
        let steps = timeline::of_run(&shown_group(&run, []).0, Detail::Outline);
        let steps: Vec<_> = steps.into_iter().map(|step| step.text).collect();
        assert_eq!(steps, ["n1 leads term 7", "n2 leads term 7"]);
    }

    /// The node, term and second of a `leader` event.
    type Election = (&'static str, u64, u64);

    /// Judges two groups. From second 3 on, `status` shows n1 as the leader of term 3.
    fn elections(groups: [&[Election]; 2]) -> Assessment {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = crate::manifest::tests::sample();
        manifest.nodes = vec!["n1".into(), "n2".into()];
        manifest.outcome = crate::manifest::RunOutcome::Completed;
        (manifest.traces, manifest.observed, manifest.status_is_a_hint) = (true, true, false);
        let observed = Observed {
            complete: true,
            supplies: [("leader".to_owned(), Durability::Early)].into(),
            groups: ["meta", "stream"].map(str::to_owned).into(),
            ..Observed::default()
        };
        observed.write(&run).unwrap();

        for (group, elections) in groups.into_iter().enumerate() {
            for node in &manifest.nodes {
                let own = elections.iter().filter(|(leader, ..)| *leader == node.as_str());
                let lines = own.zip(0..).map(|((_, term, second), seq)| {
                    // Term 0 stands for a lost event.
                    let seq = seq + u64::from(*term == 0);
                    json!({"v": 1, "node": node, "inc": 2, "seq": seq, "term": term,
                           "t_ns": second * 1_000_000_000, "ev": "leader"})
                });
                let run = run.of_group(group);
                fs::create_dir_all(run.trace_dir(node)).unwrap();
                fs::write(run.node_trace(node, 2), jsonl(lines)).unwrap();
            }
        }

        let samples = (3..9_u64).map(|second| {
            json!({"v": 1, "time": second * 1_000_000_000, "node": "n1", "incarnation": 2,
                   "role": "leader", "term": 3, "commit": 0, "applied": 0})
        });
        fs::write(run.statuses(), jsonl(samples)).unwrap();
        assess(&run, &manifest, &|| false).unwrap()
    }

    fn jsonl(lines: impl Iterator<Item = serde_json::Value>) -> String {
        lines.map(|line| line.to_string() + "\n").collect()
    }

    #[test]
    fn the_terms_of_another_group_do_not_hide_a_missing_end() {
        let whole = [("n1", 1, 1), ("n1", 3, 3)];
        let others: [&[Election]; 3] =
            [&[("n1", 3, 1), ("n1", 7, 2)], &[("n2", 3, 1)], &[("n1", 1, 1)]];
        for other in others {
            let outcome = |meta| elections([meta, other]).findings.remove(0).finding.outcome;
            assert_eq!(outcome(&whole), Outcome::Valid);

            let Outcome::Unknown { gaps } = outcome(&whole[..1]) else { panic!("{other:?}") };
            assert!(gaps[0].contains("its trace ends at term 1"), "{gaps:?}");
        }
    }

    #[test]
    fn an_undecided_group_makes_the_violations_of_another_partial() {
        let violated = [("n1", 3, 3), ("n2", 3, 3)];
        for (term, extent) in [(1, Extent::Whole), (0, Extent::Partial)] {
            let other = [("n2", term, 1)];
            for groups in [[&violated[..], &other], [&other, &violated]] {
                let found = elections(groups).findings.remove(0);
                assert_eq!((found.violation.is_some(), found.extent), (true, extent));
            }
        }
    }
}
