//! The sequence of events up to a finding: its evidence, interleaved with faults, elections,
//! restarts, and the operations and operator calls that touched its object.

use std::ops::RangeInclusive;

use maud::{Markup, html};
use results::entry_ops::EntryOps;
use results::evidence::{Call, Evidence, event_times};
use results::{RunDir, timeline};

use crate::activity::Activity;
use crate::overview::CitedOp;
use crate::shown::{Shown, seconds, truncate};

/// Beyond this many steps, the earliest ones are omitted.
const STEPS_MAX: usize = 40;
/// The longest operation that is shown, in characters.
const OPERATION_CHARS: usize = 400;
/// The context that is shown before the first evidence, in nanoseconds.
const BEFORE_NS: u64 = 600_000_000;

struct Step {
    time: u64,
    text: String,
    /// Whether the finding cites it.
    is_evidence: bool,
    /// Whether it is a trace event.
    is_event: bool,
}

/// Renders the sequence of events as a list; `None` if the evidence has no times.
pub fn list(
    run: &RunDir,
    evidence: &Evidence,
    subject: Option<&timeline::Subject>,
    operations: &[&CitedOp],
    activity: &Activity,
) -> Option<Markup> {
    let mut steps = of_operations(evidence, operations);
    steps.extend(of_events(run, evidence));
    let times = steps.iter().map(|step| step.time).chain(evidence.first_record_time());
    let (begin, last) = (times.clone().min()?, times.max()?);
    let lead_up = subject.map(|it| it.lead_up(run)).unwrap_or_default();

    // A lasting failure may have any earlier cause, and nothing after its onset explains it.
    let onset = subject.map(|it| it.onset).filter(|it| *it < begin);
    let times = onset.map_or(begin.saturating_sub(BEFORE_NS)..=last, |it| 0..=it);
    steps.extend(onset.map(|time| Step {
        time,
        text: "the request fails, as do all later attempts".to_owned(),
        is_evidence: true,
        is_event: false,
    }));

    let carried = EntryOps::of_run(run, &times);
    for step in &mut steps {
        // Annotate each mention of a log entry with the client operation that the entry carries. A
        // step about a client operation already names that operation, so it is annotated only if
        // the entry duplicates an earlier entry.
        step.text = match step.is_event {
            true => carried.named(&step.text),
            false => carried.named_again(&step.text),
        };
    }

    let nodes = evidence.places.iter().map(|place| &place.node).chain(&evidence.nodes);
    let nodes: Vec<_> = nodes.cloned().collect();
    let mut causes = timeline::faults_before(run, *times.end(), &nodes);
    causes.extend(lead_up.iter().cloned());
    let mut outline = timeline::faults_before(run, *times.start(), &nodes);
    outline.extend(timeline::outline_between(run, &times));

    let context = |step: timeline::Step| Step {
        time: step.time,
        text: step.text,
        is_evidence: false,
        is_event: false,
    };

    // Among simultaneous steps, a restart precedes the evidence and a kill follows it.
    let mut earlier = Vec::new();
    for tied in outline.chunk_by(|a, b| a.time == b.time) {
        let split = tied.iter().rposition(|step| !step.at.is_empty()).map_or(0, |at| at + 1);
        earlier.extend(tied[..split].iter().cloned().map(context));
        steps.extend(tied[split..].iter().cloned().map(context));
    }
    steps.splice(..0, earlier);

    steps.extend(lead_up.into_iter().map(context));
    steps.extend(two_leaders(activity, &times));
    steps.sort_by_key(|step| step.time);
    steps.dedup_by(|next, kept| {
        let is_same = next.time == kept.time && next.text == kept.text;
        kept.is_evidence |= is_same && next.is_evidence;
        is_same
    });

    // Keep the evidence, the faults that may have caused it, and the latest other steps.
    let mut surplus = steps.len().saturating_sub(STEPS_MAX);
    let omitted = surplus;
    steps.retain(|step| {
        let is_cause = causes.iter().any(|it| it.time == step.time && it.text == step.text);
        let stays = step.is_evidence || is_cause || surplus == 0;
        surplus -= usize::from(!stays);
        stays
    });

    (!steps.is_empty()).then(|| html! {
        ol .story {
            @if omitted > surplus { li .gap { "… " (omitted - surplus) " earlier steps are omitted" } }
            @for step in &steps {
                li .evidence[step.is_evidence] {
                    time { (seconds(step.time)) } " "
                    span { (Shown(&step.text)) }
                }
            }
        }
    })
}

/// The cited operations, each at the time of its completion.
fn of_operations(evidence: &Evidence, operations: &[&CitedOp]) -> Vec<Step> {
    let step = |(call, lines): (&Call, &Vec<u64>)| {
        let cited = operations.iter().find(|one| one.lines.first() == lines.first())?;
        let time = cited.times[1].or(cited.times[0])?;
        let text =
            format!("client {}: {}", cited.client, truncate(&call.to_string(), OPERATION_CHARS));
        Some(Step { time, text, is_evidence: true, is_event: false })
    };
    evidence.calls.iter().zip(&evidence.lines).filter_map(step).collect()
}

/// The cited trace events.
fn of_events(run: &RunDir, evidence: &Evidence) -> Vec<Step> {
    let times = event_times(run, &evidence.places);
    let step = |(text, place)| {
        Some(Step { time: *times.get(place)?, text, is_evidence: true, is_event: true })
    };
    evidence.summaries.iter().cloned().zip(&evidence.places).filter_map(step).collect()
}

/// The trace events around a finding, with their times.
pub fn around(run: &RunDir, evidence: &Evidence) -> Markup {
    let times = event_times(run, &Vec::from_iter(evidence.around_places.iter().flatten().cloned()));
    let event = |(at, sentence)| {
        let place = evidence.around_places.get(at).and_then(Option::as_ref);
        (place.and_then(|place| times.get(place).copied()), place, sentence)
    };
    let mut events: Vec<(_, _, &String)> = evidence.around.iter().enumerate().map(event).collect();
    events.sort_by_key(|&(time, place, _)| (time.unwrap_or(u64::MAX), place));
    let carried = match (times.values().min(), times.values().max()) {
        (Some(first), Some(last)) => EntryOps::of_run(run, &(*first..=*last)),
        _ => EntryOps::default(),
    };
    html! {
        @if !events.is_empty() {
            details {
                summary { "Surrounding trace events (" (events.len()) " events)" }
                ol .story {
                    @for (time, _, sentence) in events {
                        li {
                            time { @match time { Some(time) => (seconds(time)), None => "–" } } " "
                            span { (Shown(&carried.named(sentence))) }
                        }
                    }
                }
            }
        }
    }
}

/// A step for each election that overlaps an earlier leadership, a common cause of stale reads.
fn two_leaders(activity: &Activity, times: &RangeInclusive<u64>) -> Vec<Step> {
    let leads =
        || activity.nodes.iter().flat_map(|node| node.leads.iter().map(move |it| (node, it)));
    let mut steps = Vec::new();
    for (new, span) in leads().filter(|(_, span)| times.contains(&(span.from * 1_000))) {
        for (old, other) in leads() {
            if old.name != new.name && other.from < span.from && other.to > span.from {
                let text = format!(
                    "{} still considers itself leader of {}, until {}",
                    old.name,
                    other.what,
                    seconds(other.to * 1_000)
                );
                // Span times are in microseconds. Round up, so that this step sorts after the
                // election.
                steps.push(Step {
                    time: span.from * 1_000 + 999,
                    text,
                    is_evidence: false,
                    is_event: false,
                });
            }
        }
    }
    steps
}
