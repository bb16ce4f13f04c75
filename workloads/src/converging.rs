//! Tracks the convergence of an eventually consistent set.

use std::collections::HashSet;

use serde_json::Value as Json;

use crate::Outcome;

/// The elements that every replica must eventually contain.
#[derive(Default)]
pub(crate) struct Elements {
    /// Acknowledged or observed elements, as JSON text.
    added: HashSet<String>,
    /// Clients whose final read returned every element of `added`.
    converged: HashSet<usize>,
    is_last: bool,
}

impl Elements {
    /// Records the outcome of an add.
    pub fn added(&mut self, element: &Json, outcome: &Outcome) {
        if matches!(outcome, Outcome::Ok(_)) {
            self.added.insert(element.to_string());
        }
    }

    /// Records the outcome of a read.
    pub fn read(&mut self, client: usize, outcome: &Outcome) {
        let Outcome::Ok(Json::Array(elements)) = outcome else { return };
        let seen: HashSet<String> = elements.iter().map(Json::to_string).collect();
        // An indeterminate add took effect if any replica returns its element.
        self.added.extend(seen.iter().cloned());
        if self.is_last && self.added.iter().all(|element| seen.contains(element)) {
            self.converged.insert(client);
        }
    }

    /// Enters the final phase. Returns whether the client has yet to read all elements.
    pub(crate) fn needs_final_read(&mut self, client: usize) -> bool {
        self.is_last = true;
        !self.converged.contains(&client)
    }
}
