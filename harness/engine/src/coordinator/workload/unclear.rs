//! Counts the outputs of successful reads that a built-in client could not classify.
//!
//! Such a read is retried. Its output may be a corrupted value, so the verdict must mention it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use cluster::manifest::UnclearOutput;
use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::Reply;
use regex_lite::Regex;

use crate::coordinator::Coordinator;
use crate::coordinator::event::{Nanos, Note};
use crate::coordinator::nodes::{Node, Process};

/// The distinct texts that are kept. Further outputs are counted together.
const TEXTS_MAX: usize = 64;

#[derive(Default)]
pub struct Unclear {
    at_startup: BTreeSet<String>,
    outputs: BTreeMap<String, UnclearOutput>,
}

/// A text without its keys and numbers. The values of a trial are longer, and stay, so that a
/// corrupted one excuses no other.
fn form(text: &str) -> String {
    static NUMBERS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"k\d+|\d{1,9}").expect("a constant pattern"));
    NUMBERS.replace_all(text, "#").into_owned()
}

impl Unclear {
    /// Takes the reason why a node is not ready, which may quote outputs in parentheses or at its end.
    pub fn seen_at_startup(&mut self, problem: &str) {
        if self.at_startup.len() < TEXTS_MAX {
            self.at_startup.insert(form(problem) + ")");
        }
    }

    fn count(&mut self, output: &str, is_calm: bool) {
        let mut form = form(output) + ")";
        if self.at_startup.iter().any(|it| it.contains(&form)) {
            return;
        }
        if self.outputs.len() >= TEXTS_MAX && !self.outputs.contains_key(&form) {
            form.clear();
        }

        let similar = self.outputs.entry(form).or_default();
        if similar.while_calm == 0 {
            output.clone_into(&mut similar.example);
        }
        similar.count += 1;
        similar.while_calm += u64::from(is_calm);
    }

    pub fn take(&mut self) -> Option<Note> {
        let outputs = Vec::from_iter(std::mem::take(&mut self.outputs).into_values());
        (!outputs.is_empty()).then_some(Note::Unclear(outputs))
    }
}

impl Coordinator {
    pub(crate) fn count_if_unclear(&mut self, reply: &AnyReply, node: &NodeId, invoked_at: Nanos) {
        let AnyReply::Known(Reply::Error { text, .. }) = reply else { return };
        let Some(output) = text.strip_prefix(UnclearOutput::PREFIX) else { return };

        // A backup may never serve, so only this node matters once the cluster has recovered.
        let has_recovered = self.is_past_recovery();
        let witnesses = self.nodes.iter().filter(|it| !has_recovered || it.id == *node);
        let is_up = |it: &Node| it.process == Process::Running || it.has_completed;
        let is_calm = self.nodes.iter().all(is_up)
            && self.faults.was_calm(invoked_at, witnesses, self.recovery.limit);
        self.clients.unclear.count(output, is_calm);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_from_the_startup_is_an_error_unless_it_held_a_value() {
        let mut unclear = Unclear::default();
        unclear.seen_at_startup("`write` fails (exit code 0: MOVED k1900000010 to slot 7)");
        unclear.seen_at_startup("`read` does not return it (exit code 0: 1900000011zq)");
        for (output, is_calm) in [("MOVED k3 to slot 12", true), ("8zq", true), ("9zq", false)] {
            unclear.count(&format!("exit code 0: {output}"), is_calm);
        }
        let garbled = UnclearOutput { example: "exit code 0: 8zq".into(), count: 2, while_calm: 1 };
        assert_eq!(unclear.take(), Some(Note::Unclear(vec![garbled])));
    }
}
