//! What happened up to a finding, in a list that can be read from top to bottom: faults, leaders, restarts, and
//! between them the operations or events that the finding rests on.

use std::ops::RangeInclusive;

use maud::{Markup, html};
use results::carried::Carried;
use results::evidence::{self, EventPlace};
use results::{Check, RunDir, timeline};
use serde_json::Value as Json;

use crate::activity::Activity;
use crate::overview::Picked;
use crate::shown::{Shown, first, seconds};

/// Steps in the list; of more the last ones are shown.
const STEPS_MAX: usize = 40;
/// Characters of an operation.
const OPERATION_CHARS: usize = 400;
/// What happened so long before the first thing that the finding rests on is part of it, in nanoseconds.
const BEFORE_NS: u64 = 600_000_000;

struct Step {
    time: u64,
    text: String,
    /// Whether the finding rests on it.
    is_evidence: bool,
    /// Whether a node traced it.
    is_event: bool,
}

/// The list; `None` if no times are known.
pub fn list(
    run: &RunDir,
    check: &Check,
    operations: &[&Picked],
    activity: &Activity,
) -> Option<Markup> {
    let mut steps = of_operations(check, operations);
    steps.extend(of_events(run, check));
    let begin = steps.iter().map(|step| step.time).min()?;
    let last = steps.iter().map(|step| step.time).max()?;
    let times = begin.saturating_sub(BEFORE_NS)..=last;
    let carried = Carried::of_run(run, &times);
    for step in &mut steps {
        // An operation is named by itself, but it may stand in the log again.
        step.text = match step.is_event {
            true => carried.named(&step.text),
            false => carried.named_again(&step.text),
        };
    }
    let mut nodes: Vec<_> =
        evidence::places(&check.evidence).into_iter().map(|it| it.node).collect();
    let named = check.evidence.get("nodes").and_then(Json::as_array).into_iter().flatten();
    nodes.extend(named.filter_map(Json::as_str).map(Into::into));
    let causes = timeline::faults_before(run, last, &nodes);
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
    steps.extend(two_leaders(activity, &times));
    steps.sort_by_key(|step| step.time);
    steps.dedup_by(|next, kept| {
        let is_same = next.time == kept.time && next.text == kept.text;
        kept.is_evidence |= is_same && next.is_evidence;
        is_same
    });
    // Keep the evidence, the faults that may have caused it, and the latest other steps.
    let mut surplus = steps.len().saturating_sub(STEPS_MAX);
    let left_out = surplus;
    steps.retain(|step| {
        let is_cause = causes.iter().any(|it| it.time == step.time && it.text == step.text);
        let stays = step.is_evidence || is_cause || surplus == 0;
        surplus -= usize::from(!stays);
        stays
    });
    Some(html! {
        ol .story {
            @if left_out > surplus { li .gap { "… " (left_out - surplus) " earlier steps are left out" } }
            @for step in &steps {
                li .evidence[step.is_evidence] {
                    time { (seconds(step.time)) } " "
                    span { (Shown(&step.text)) }
                }
            }
        }
    })
}

/// The operations, each when it ended.
fn of_operations(check: &Check, operations: &[&Picked]) -> Vec<Step> {
    let sentences = check.evidence.get("operations").and_then(Json::as_array);
    let sentences = sentences.into_iter().flatten().filter_map(Json::as_str);
    let lines = evidence::lines(&check.evidence);
    let step = |(sentence, lines): (&str, Vec<u64>)| {
        let picked = operations.iter().find(|one| one.lines.first() == lines.first())?;
        let time = picked.times[1].or(picked.times[0])?;
        // `line 9-10: process 0 write 5 -> ok [1.1505 to 1.1532 s at n2; …]`
        let text = sentence.split_once(": process ").map_or(sentence, |(_, text)| text);
        let text = text.split_once(' ').map_or(text, |(_, text)| text);
        let text = format!("client {}: {}", picked.client, first(text, OPERATION_CHARS));
        Some(Step { time, text, is_evidence: true, is_event: false })
    };
    sentences.zip(lines).filter_map(step).collect()
}

/// The trace events.
fn of_events(run: &RunDir, check: &Check) -> Vec<Step> {
    let sentences = check.evidence.get("events").and_then(Json::as_array);
    let sentences = sentences.into_iter().flatten().filter_map(Json::as_str);
    let places = evidence::places(&check.evidence);
    let times = evidence::event_times(run, &places);
    let around = check.evidence.get("around").and_then(Json::as_array);
    let around: Vec<&str> = around.into_iter().flatten().filter_map(Json::as_str).collect();
    let step = |(sentence, place): (&str, EventPlace)| {
        // `n2 (incarnation 1, event 642, term 3): leads term 3`, and around it what the node did there.
        let name =
            format!("{} (incarnation {}, event {}", place.node, place.incarnation, place.seq);
        let did = |sentence: &&str| {
            let rest = sentence.strip_prefix(name.as_str())?;
            (!rest.starts_with(|char: char| char.is_ascii_digit())).then_some(())?;
            rest.split_once("): ").map(|(_, did)| did.to_owned())
        };
        let text = match (did(&sentence), around.iter().find_map(did)) {
            // A few words need what the node did; more say it themselves.
            (Some(says), Some(did)) if says.len() < 40 && says != did => {
                format!("{} {did} ({says})", place.node)
            }
            (Some(says), _) if says.starts_with("its ") => format!("{}: {says}", place.node),
            (Some(says), _) => format!("{} {says}", place.node),
            (None, _) => sentence.to_owned(),
        };
        let time = *times.get(&place)?;
        Some(Step { time, text, is_evidence: true, is_event: true })
    };
    sentences.zip(places).filter_map(step).collect()
}

/// What the nodes did around a finding, with times; nothing if no event is known.
pub fn around(run: &RunDir, sentences: &[&str]) -> Markup {
    let places: Vec<_> = sentences.iter().filter_map(|it| evidence::place_in(it)).collect();
    let times = evidence::event_times(run, &places);
    let time = |sentence: &str| times.get(&evidence::place_in(sentence)?).copied();
    let mut sentences = sentences.to_vec();
    sentences.sort_by_cached_key(|it| (time(it).unwrap_or(u64::MAX), evidence::place_in(it)));
    let carried = match (times.values().min(), times.values().max()) {
        (Some(first), Some(last)) => Carried::of_run(run, &(*first..=*last)),
        _ => Carried::default(),
    };
    html! {
        @if !sentences.is_empty() {
            details {
                summary { "Surrounding trace events (" (sentences.len()) " events)" }
                ol .story {
                    @for sentence in sentences {
                        li {
                            time { @match time(sentence) { Some(time) => (seconds(time)), None => "–" } } " "
                            span { (Shown(&carried.named(sentence))) }
                        }
                    }
                }
            }
        }
    }
}

/// When a node began to lead while another one went on: what many stale answers come from.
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
                // Behind the step that tells of the new leader.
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
