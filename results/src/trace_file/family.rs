//! Reads a run's traces for the checks of its protocol family.

use checker::families::{self, Confirmation, Event, Family, Setting, Traces};
use checker::invariants::TraceItem;

use super::STOP_POLL_ITEMS;
use super::assessment::supply;
use super::node_trace::NodeTrace;
use super::reach::{Lag, Reach};
use crate::RunManifest;
use crate::manifest::RunOutcome;
use crate::observers::Observed;
use crate::trace_ends::TraceEnds;
use crate::{Error, RunDir};

/// The family that a run's system declares, unless it is `none` or unknown.
pub fn family_of(manifest: &RunManifest) -> Option<&'static Family> {
    families::by_name(&manifest.system_model.family)
}

/// The finality rule, if the run's system declares one.
pub fn confirmation_of(manifest: &RunManifest) -> Option<Confirmation> {
    Some(Confirmation::new(manifest.confirmations?, manifest.block_interval?.0))
}

/// Reads the traces for `family`. If `should_stop` returns true, the unread events become a gap.
///
/// # Errors
/// [`Error`] if an existing trace or `observers.json` cannot be read.
pub fn read_family(
    run: &RunDir,
    manifest: &RunManifest,
    family: &'static Family,
    should_stop: &dyn Fn() -> bool,
) -> Result<Traces, Error> {
    let observed = Observed::read(run, manifest)?;

    let mut setting = Setting::default();
    setting.nodes.clone_from(&manifest.nodes);
    let twins = manifest.twins.clone();
    setting.twins.clone_from(&twins);
    setting.byzantine = manifest.byzantine.iter().cloned().collect();
    setting.supply = supply(observed.as_ref(), manifest);
    setting.confirmation = confirmation_of(manifest);
    let has_waited = |it: Confirmation| it.time() <= manifest.scenario.recovery_limit.0;
    setting.has_settled =
        manifest.outcome == RunOutcome::Completed && setting.confirmation.is_some_and(has_waited);

    let is_partial = setting.supply.is_partial();
    let mut traces = Traces::new(family, setting);
    if let (Some([group, ..]), Some(node)) =
        (observed.as_ref().map(|it| it.groups.as_slice()), manifest.nodes.first())
    {
        traces.gap(node, 0, &format!("only Raft's invariants judge groups, such as {group:?}"));
    }

    let ends = TraceEnds::of(run, manifest);
    let mut reach = Reach::default();
    for node in &manifest.nodes {
        let known = manifest.incarnations.get(node).map_or(&[][..], Vec::as_slice);
        let mut trace = NodeTrace::open(run, node, known, &ends, is_partial)?
            .untyped()
            .twin_of(twins.get(node));

        for items in 0_u64.. {
            if let Some(incarnation) = trace.unread()
                && items.is_multiple_of(STOP_POLL_ITEMS)
                && should_stop()
            {
                traces.gap(node, incarnation, "the budget ran out before it was read");
                break;
            }

            match trace.next()? {
                None => break,
                Some(TraceItem::Event(event)) => {
                    reach.push(None, &event);
                    let object = trace.object.take().unwrap_or_default();
                    if !traces.push(Event::new(event.head, object)) {
                        break;
                    }
                }
                Some(TraceItem::Gap { incarnation, what, .. }) => {
                    traces.gap(node, incarnation, &what);
                }
                Some(_) => {}
            }
        }
    }

    if traces.is_complete()
        && let Some(Lag { node, incarnation, what }) = reach.lag(run, manifest, None)
    {
        traces.gap(&node, incarnation, &what);
    }
    Ok(traces)
}
