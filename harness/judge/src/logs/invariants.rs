//! Checks Raft's invariants on the states that the nodes of one cluster printed to their logs.
//!
//! The checker is the one that judges a run's traces. It gets the events that the lines can show,
//! and whether lines or nodes are missing, so that it does not take absent evidence for a
//! violation.

use std::io;
use std::ops::ControlFlow::{Break, Continue};

use checker::invariants::{Coverage, Invariants, Judgement, Outcome, Supply, TraceItem};
use protocol::state::Fields;
use protocol::trace::Fact;

use super::clusters::Cluster;
use super::file::LogFile;
use super::replay::Replay;

/// The checker must know the fields of all lines in advance. They are predicted from this many, and
/// the check is repeated if the prediction was wrong.
const SAMPLE_LINES: u64 = 200;

/// Lines between two polls of `should_stop`.
const POLL_LINES: u64 = 1_024;

pub struct Checked {
    /// One for each invariant.
    pub findings: Vec<Judgement>,
    pub coverage: Coverage,
    pub fields: Fields,
    defect: Option<String>,
}

pub fn check(
    cluster: &Cluster<'_>,
    replay: &mut Replay,
    files: &[LogFile],
    should_stop: &dyn Fn() -> bool,
) -> io::Result<Checked> {
    let mut sampled = 0..SAMPLE_LINES;
    let sample =
        replay.run(cluster, &mut |_| sampled.next().map_or(Break(()), |_| Continue(())))?;
    let predicted = supply(cluster, &sample, None);
    let mut checked = check_with(predicted.clone(), cluster, replay, files, should_stop)?;

    let actual = supply(cluster, &checked.fields, checked.defect.take());
    if actual != predicted {
        checked = check_with(actual, cluster, replay, files, should_stop)?;
    }

    let is_sole_voter =
        cluster.silent.is_empty() && cluster.parts().all(|it| it.segment.first.voters.len() == 1);
    if cluster.nodes.len() == 1 && !is_sole_voter {
        for finding in checked.findings.iter_mut().filter(|it| it.outcome == Outcome::Valid) {
            finding.outcome =
                Outcome::Skipped { why: "the state lines are those of one node".to_owned() };
        }
    }
    Ok(checked)
}

/// Whether a change of the voters may be among the missing lines.
pub fn hides_changes(cluster: &Cluster<'_>) -> bool {
    cluster.has_gaps() && cluster.parts().any(|it| it.segment.changes_voters)
}

fn supply(cluster: &Cluster<'_>, fields: &Fields, defect: Option<String>) -> Supply {
    let events = fields.events().into_iter().filter(|it| *it != "cfg" || !hides_changes(cluster));
    Supply {
        events: Some(events.map(str::to_owned).collect()),
        gap: defect,
        from_states: true,
        is_excerpt: cluster.has_gaps() || !cluster.silent.is_empty(),
        may_be_idle: true,
        quorums: fields.quorums().clone(),
        ..Supply::default()
    }
}

fn check_with(
    supply: Supply,
    cluster: &Cluster<'_>,
    replay: &mut Replay,
    files: &[LogFile],
    should_stop: &dyn Fn() -> bool,
) -> io::Result<Checked> {
    let mut invariants = Invariants::expecting(cluster.nodes.keys().cloned()).supplied(supply);
    for &node in &cluster.silent {
        invariants.push(TraceItem::Silent { node: node.clone(), incarnation: 0 });
        invariants.push(TraceItem::End { node: node.clone() });
    }

    let next_line = Fact { begins_line: true, ..Fact::default() };
    let unrelated = Fact { ev: "fresh".to_owned(), ..next_line.clone() };
    let (mut defect, mut lines, mut is_stopped) = (None, 0_u64, false);
    let fields = replay.run(cluster, &mut |step| {
        let mut fact = Some(if step.is_unrelated { &unrelated } else { &next_line });
        for event in step.events {
            invariants.push_with(TraceItem::Event(event), fact.take());
        }
        if step.is_last {
            invariants.push(TraceItem::End { node: step.node.clone() });
        }
        if let Some(why) = step.defect {
            defect.get_or_insert_with(|| format!("{}: {why}", files[step.file].place(step.number)));
        }

        is_stopped = lines.is_multiple_of(POLL_LINES) && should_stop();
        lines += 1;
        if is_stopped { Break(()) } else { Continue(()) }
    })?;
    if is_stopped {
        return Err(io::ErrorKind::Interrupted.into());
    }

    let (findings, coverage) = invariants.judge();
    Ok(Checked { findings, coverage, fields, defect })
}
