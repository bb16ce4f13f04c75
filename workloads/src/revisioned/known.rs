//! The store's state as inferred from responses. It only guides the choice of requests, and may be
//! stale.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::items;
use crate::random::Draw;
use crate::{Operation, Outcome};

/// The maximum number of revisions in the past at which reads and watches start. This bounds the
/// size of a response.
const REVISIONS_BACK: u64 = 500;

#[derive(Default)]
pub(super) struct StoreView {
    revision: u64,
    compacted: u64,
    /// The revision of the latest delete.
    deleted: u64,
    /// All revisions up to this one were acknowledged, watched or compacted.
    explained: u64,
    /// The acknowledged revisions that have not yet been merged into `explained`.
    acknowledged: BTreeSet<u64>,
    /// Each key's attributes, as last read.
    pub kvs: BTreeMap<String, Json>,
    /// Leases that were granted and are not known to have ended.
    pub leases: Vec<u64>,
    /// Whether a revoked lease stays in `leases` until a request for it fails.
    pub keeps_revoked: bool,
}

impl StoreView {
    pub fn learn(&mut self, operation: &Operation, outcome: &Outcome) {
        let request = &operation.value;
        let lease = request["lease"].as_u64();
        let response = match outcome {
            Outcome::Ok(response) => response,
            Outcome::Fail(_) => return self.leases.retain(|it| Some(*it) != lease),
            Outcome::Info(_) => return,
        };
        let number = |field: &Json| field.as_u64().unwrap_or(0);
        self.revision = self.revision.max(number(&response["revision"]));
        self.compacted = self.compacted.max(number(&response["compacted"]));
        match operation.f {
            "compact" if response["error"] != "future-revision" => {
                self.compacted = self.compacted.max(number(&request["revision"]));
            }
            "delete" if number(&response["deleted"]) > 0 => {
                self.deleted = number(&response["revision"]);
            }
            "lease-grant" => self.leases.extend(lease),
            "lease-revoke" if !self.keeps_revoked => self.leases.retain(|it| Some(*it) != lease),
            "range" if request["revision"].is_null() => {
                let keyed = |kv: &Json| Some((kv["key"].as_str()?.to_owned(), kv.clone()));
                self.kvs.extend(items(&response["kvs"]).filter_map(keyed));
            }
            _ => {}
        }
        let branch = if response["succeeded"] == true { "success" } else { "failure" };
        let puts = operation.f == "put" || items(&request[branch]).any(|step| step["f"] == "put");
        if puts || number(&response["deleted"]) > 0 {
            self.acknowledged.insert(number(&response["revision"]));
        }
    }

    /// Notes that watches on all keys have passed this revision.
    pub fn watched(&mut self, revision: u64) {
        self.explained = self.explained.max(revision).max(1);
        while let Some(&next) = self.acknowledged.first()
            && next.saturating_sub(1) <= self.explained
        {
            self.explained = self.explained.max(next);
            self.acknowledged.pop_first();
        }
    }

    /// The highest revision at which a compaction keeps the events of all indeterminate writes that
    /// no watch has seen yet. Without those events, the checker's search is exponential.
    pub fn compactable(&self) -> u64 {
        self.explained.saturating_add(1)
    }

    /// Draws the revision for a compaction request.
    pub fn compaction(&self, draw: &mut Draw) -> u64 {
        self.any_revision(draw).min(self.compactable())
    }

    /// The oldest revision that is worth requesting.
    pub fn oldest(&self) -> u64 {
        self.compacted.max(self.revision.saturating_sub(REVISIONS_BACK)).max(1)
    }

    pub fn newest(&self) -> u64 {
        self.revision.max(self.oldest())
    }

    pub(crate) fn ends_with_new_delete(&self) -> bool {
        self.deleted == self.revision && self.deleted > self.compacted
    }

    /// Draws a revision, biased towards edge cases: the compacted revision, the latest delete, the
    /// current revision and future revisions.
    pub(crate) fn any_revision(&self, draw: &mut Draw) -> u64 {
        let (oldest, newest) = (self.oldest(), self.newest());
        match draw.below(10) {
            0 => (oldest - 1).max(1),
            1 | 2 => oldest,
            3 | 4 => self.deleted.max(oldest),
            5 => newest,
            6 => newest.saturating_add(draw.range(1..30)),
            _ => oldest + draw.below(newest - oldest + 1),
        }
    }
}
