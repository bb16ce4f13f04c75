//! Checks that followers compute chain hashes themselves. The chain hash in a node's trace covers
//! its log up to an entry, so a hash that is copied from the leader would hide diverged logs.
//!
//! A copied hash equals a computed one as long as the logs agree. So one written value is altered
//! in peer messages: from that entry on, the hashes of leader and follower must differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Result;
use protocol::NodeId;

use super::cases::{Case, write};
use super::{Findings, Rule, Subject, probes, traces};
use crate::conform::Status;

/// `qqq` and `zzz` as text, base64, hexadecimal and JSON arrays of bytes.
const ENCODINGS: [[&str; 2]; 5] =
    [["qqq", "zzz"], ["cXFx", "enp6"], ["717171", "7a7a7a"], ["113,", "122,"], ["113, ", "122, "]];
/// Repetitions of an encoding that identify the value.
const REPEATS: usize = 4;
/// Unaltered writes before and after the altered one.
const WRITES: usize = 6;

/// Swaps `q` and `z` in the marker value. Swapping works in both directions, so a value that a node
/// forwards is altered again.
fn alter(bytes: &mut [u8]) -> bool {
    let mut is_altered = false;
    for pair in ENCODINGS {
        let (pair, mut at) = (pair.map(|it| it.repeat(REPEATS)), 0);
        while let Some(window) = bytes.get_mut(at..at + pair[0].len()) {
            match pair.iter().position(|it| it.as_bytes() == window) {
                Some(which) => {
                    window.copy_from_slice(pair[1 - which].as_bytes());
                    (is_altered, at) = (true, at + window.len());
                }
                None => at += 1,
            }
        }
    }
    is_altered
}

pub fn run(subject: &Subject) -> Result<Findings> {
    if !subject.applies(Rule::HashOwn) || !subject.applies(Rule::AnyJson) {
        return Ok(Findings::default());
    }
    let senders = Arc::new(Mutex::new(BTreeSet::new()));
    let (nodes, altered) = (subject.nodes.clone(), Arc::clone(&senders));
    let rewrite = move |from: &NodeId, bytes: &mut [u8]| {
        if nodes.contains(from) && alter(bytes) {
            altered.lock().unwrap_or_else(PoisonError::into_inner).insert(from.clone());
        }
    };
    let mut steps = vec![write(1); 2 * WRITES];
    steps.insert(WRITES, write("qqq".repeat(2 * REPEATS)));
    let case = Case { rule: Rule::HashOwn, steps, is_optional: false };
    let (run, script) = probes::send(subject, vec![case], Some(Arc::new(rewrite)))?;
    let senders = senders.lock().unwrap_or_else(PoisonError::into_inner);

    let (mut logs, mut leaders) = (BTreeMap::<_, BTreeMap<_, _>>::new(), BTreeSet::new());
    let mut syntax = Findings::default();
    for node in &subject.nodes {
        for event in
            traces::read(&run, node, 0, &mut syntax).iter().filter(|it| it["ev"] == "append")
        {
            for entry in
                traces::items(&event["ents"]).iter().filter(|it| it[2] != "cfg" && it[2] != "noop")
            {
                leaders.extend((event["src"] == node.as_str()).then_some(node));
                logs.entry(node)
                    .or_default()
                    .insert((entry[0].as_u64(), entry[1].as_u64()), entry[3].clone());
            }
        }
    }
    let mut found = run.findings();
    // whitewater has altered a message, so the nodes cannot agree.
    found.violation = None;

    let is_written = script.found.get(Rule::HashOwn, Status::Pass).is_some();
    match leaders.first().filter(|it| is_written && leaders.len() == 1 && senders.contains(**it)) {
        Some(leader) => {
            for (node, log) in logs.iter().filter(|(node, _)| *node != leader) {
                let equal: Vec<bool> =
                    logs[leader].iter().filter_map(|(id, ch)| Some(log.get(id)? == ch)).collect();
                // A follower that lags may not have the altered entry.
                if equal.len() <= WRITES + 1 || equal.len() + WRITES / 2 < logs[leader].len() {
                    continue;
                }
                let what = match equal.contains(&false) {
                    true => {
                        "the hashes of later entries are equal again: `ch` omits the previous hash"
                    }
                    false => "both trace the same hashes: `ch` is copied, or omits the payload",
                };
                let detail =
                    format!("a value was altered on its way from {leader} to {node}, but {what}");
                found.require(Rule::HashOwn, equal.last() == Some(&false), detail);
            }
        }
        None if is_written && logs.is_empty() && !syntax.has_failed(Rule::TraceFields) => {
            found.add(Rule::HashOwn, Status::NotOffered, "no `append` events")
        }
        None => found.miss(Rule::HashOwn, "no altered value was replicated by a stable leader"),
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use base64::prelude::*;

    use super::*;

    #[test]
    fn only_the_value_changes_at_every_base64_alignment() {
        for prefix in ["", "a", "ab"] {
            let text = format!("{prefix}<{}>", "qqq".repeat(2 * REPEATS));
            let mut encoded = BASE64_STANDARD.encode(&text).into_bytes();
            assert!(alter(&mut encoded));
            let altered = String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).unwrap();
            assert!(altered != text && altered.replace('z', "q") == text, "{altered}");
        }
    }
}
