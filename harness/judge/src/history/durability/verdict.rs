//! Turns the states of the keys into the verdict and findings of the check `durability`.
//!
//! Each key is confirmed by its final reads, violated, or unconfirmed. Without a violation, one
//! unconfirmed key makes the check `unknown`, because its write may have been lost.

use std::collections::BTreeSet;

use checker::value::Value;
use cluster::time::nanos;
use protocol::NodeId;
use results::evidence::Evidence;
use results::{Check, CheckVerdict, Span};

use super::key::{Anomaly, Key, State};
use super::ledger::Ledger;
use super::{DURABILITY, Deadline};
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::history::accesses::{Access, at, key_name};

/// The figures that each finding repeats.
struct Totals {
    has_lists: bool,
    within: Span,
    keys: usize,
    writes: usize,
    lost_writes: usize,
    diverged_keys: usize,
}

pub fn of(ledger: &Ledger, Deadline { healed_ns, within }: Deadline) -> Checked {
    let has_lists = ledger.has_lists;
    let deadline_ns =
        healed_ns.map(|it| it.max(ledger.last_write_ns).saturating_add(nanos(within.0)));
    let mut keys = Vec::from_iter(ledger.written());
    keys.sort_by_key(|(_, key)| key.acknowledged[0].lines);
    let writes = keys.iter().map(|(_, key)| key.acknowledged.len()).sum();
    let mut totals =
        Totals { has_lists, within, keys: keys.len(), writes, lost_writes: 0, diverged_keys: 0 };

    let (mut found, mut unconfirmed) = (Vec::new(), Vec::new());
    for (name, key) in keys {
        let state = if has_lists {
            key.state_of_list(deadline_ns)
        } else {
            key.state_of_register(deadline_ns)
        };
        match state {
            State::Confirmed => {}
            State::Unconfirmed => unconfirmed.push(name),
            State::Violated(anomalies) => {
                found.extend(anomalies.into_iter().map(|it| (name, key, it)))
            }
        }
    }
    found.sort_by_key(|(.., anomaly)| anomaly.write().lines);
    for (.., anomaly) in &found {
        match anomaly {
            Anomaly::Lost { count, .. } | Anomaly::Split { count, .. } => {
                totals.lost_writes += count
            }
            Anomaly::Diverged { .. } => totals.diverged_keys += 1,
        }
    }

    let all = found.iter().map(|(name, key, anomaly)| finding(name, key, anomaly, &totals));
    // If the value is still there at the end, the key has a finding already.
    let reported = BTreeSet::from_iter(found.iter().map(|(name, ..)| *name));
    let others = ledger.by_key.iter().filter(|(name, _)| !reported.contains(name));
    let all =
        all.chain(others.filter_map(|(name, key)| Some(unwritten(name, key.unwritten.as_ref()?))));

    let examined = match unconfirmed.len() {
        // A list may lack further appends.
        0 if has_lists => Examined::EachKey { unexamined: 0 },
        0 => Examined::Whole,
        count => Examined::Partial {
            rest: format!("{count} of {} keys, which no final read decided", totals.keys),
        },
    };
    if let Some(violation) = (Findings { all: all.collect(), examined }).violated() {
        return violation;
    }

    if let Some(key) = unconfirmed.first() {
        let doubt = match has_lists {
            true => format!("the final reads do not confirm all appends to {}", key_name(key)),
            false => format!("the final reads do not confirm the write of {}", key_name(key)),
        };
        let why = match healed_ns {
            Some(_) => "no read of it succeeded at the recovery limit",
            None => "the run ended early, or the host was too busy",
        };
        return Check::new(DURABILITY, CheckVerdict::Unknown, format!("{doubt}, but {why}")).into();
    }

    if let Some(value) = &ledger.unexplained {
        let reason = format!("a read returned {:.40}, which no client wrote", value.to_string());
        return Check::new(DURABILITY, CheckVerdict::Unknown, reason)
            .with_advice("If that stands for a missing key, let the client return null for it.")
            .into();
    }

    let reason = match has_lists {
        true => format!("reads show all {writes} acknowledged appends"),
        false => format!("final reads agree on all {} written keys", totals.keys),
    };
    Check::new(DURABILITY, CheckVerdict::Valid, reason).into()
}

fn finding(name: &Value, key: &Key, anomaly: &Anomaly<'_>, totals: &Totals) -> Finding {
    let Totals { has_lists, within, keys, writes, lost_writes, diverged_keys } = *totals;
    let (f, units) =
        if has_lists { ("append", "acknowledged appends") } else { ("write", "written keys") };
    let (on, write) = (key_name(name), anomaly.write());
    let since = format!("{within} after the last heal and the last {f}");
    let element = match anomaly {
        Anomaly::Diverged { element, .. } => *element,
        _ => has_lists.then_some(&write.value),
    };

    let observed = key.observed.get(&write.value);
    let proof = if observed.is_some() { "read" } else { "acknowledged" };

    let (cause, headline, mut reason) = match anomaly {
        Anomaly::Diverged { .. } => (
            "diverged-replicas".to_owned(),
            format!("Replicas diverged: {on} {}.", disagreement(key, element)),
            format!("The nodes still disagree on {diverged_keys} of {keys} written keys {since}."),
        ),
        _ => (
            format!("lost-{f}"),
            format!("Lost {f} on {on}: {} was {proof}, but is missing.", write.value),
            format!("Final reads still lack {lost_writes} of {writes} {units} {since}."),
        ),
    };
    let is_split = matches!(anomaly, Anomaly::Split { .. });
    if is_split {
        reason += &format!(" No node has all appends: {on} {}.", disagreement(key, element));
    }

    let cite_read = |node: Option<&str>, read: &Access| match element {
        Some(element) => read.cite_element(name, node, element),
        None => read.cite_read(name, node),
    };
    let mut cited = vec![write.cite_write(f, name, if observed.is_some() { "info" } else { "ok" })];
    cited.extend(observed.map(|read| cite_read(None, read)));
    cited.extend(key.reads.iter().map(|(node, read)| cite_read(node.as_deref(), read)));
    let mut evidence = Evidence::of_calls(cited);
    (evidence.anomaly, evidence.circumstance) = (Some(cause), is_split.then(|| "split".to_owned()));

    let mut finding = Finding::of_anomaly(DURABILITY, reason, evidence).with_headline(&headline);
    finding.nodes.extend(key.reads.keys().flatten().map(NodeId::new));
    finding.onset_line = match anomaly {
        Anomaly::Lost { .. } if has_lists => key.lacking_since.get(&write.value).copied(),
        _ => key.missing_since.values().min().copied(),
    };
    finding
}

fn unwritten(name: &Value, read: &Access) -> Finding {
    let mut evidence = Evidence::of_calls([read.cite_read(name, None)]);
    evidence.anomaly = Some("unwritten-value".to_owned());

    let headline =
        format!("Unwritten value on {}: a read returned {}.", key_name(name), read.value);
    let reason = "No client had tried to write that value to this key.".to_owned();
    Finding::of_anomaly(DURABILITY, reason, evidence).with_headline(&headline)
}

/// What each node shows of a register, or of one element of a list.
fn disagreement(key: &Key, element: Option<&Value>) -> String {
    let shown = |read: &Access| match element {
        Some(element) if read.elements().contains(element) => format!("has {element}"),
        Some(element) => format!("lacks {element}"),
        None => read.value.to_string(),
    };
    let all = key.reads.iter().map(|(node, read)| shown(read) + &at(node.as_deref()));
    let all = Vec::from_iter(all).join(", ");
    if element.is_some() { all } else { format!("is {all}") }
}
