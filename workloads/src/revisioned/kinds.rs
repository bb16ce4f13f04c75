//! Operations of a chosen kind, for episodes. The objects are a key, a lease and a revision.

use serde_json::{Value as Json, json};

use super::requests::everything;
use super::{Revisioned, items, operation, with};
use crate::Operation;
use crate::generator::Drawn;

pub(super) const KINDS: &[&str] = &[
    "put",
    "delete",
    "txn",
    "range",
    "old-range",
    "old-txn",
    "local-range",
    "compact",
    "lease-grant",
    "keep-alive",
    "lease-revoke",
    "new-watch",
    "watch",
];

impl Revisioned {
    pub(super) fn of_kind(
        &mut self,
        client: usize,
        kind: &str,
        near: Option<&Operation>,
    ) -> Option<Drawn> {
        let mut context = self.streams.take(client);
        let (known, fresh, draw) = (&self.known, context.fresh, &mut context.draw);
        let other = near.map_or(&Json::Null, |it| &it.value);
        let key =
            [other].into_iter().chain(items(&other["success"])).find_map(|it| it["key"].as_str());
        let keys = self.keys.near(key.unwrap_or_default());

        let revision = match other["revision"].as_u64() {
            Some(same) if draw.chance(0.7) => (same + draw.below(3)).saturating_sub(1).max(1),
            _ if draw.chance(0.6) => known.newest(),
            _ => known.any_revision(draw),
        };

        let is_granting = near.is_some_and(|it| it.f == "lease-grant");
        let lease = other["lease"].as_u64().filter(|it| is_granting || known.leases.contains(it));
        let lease = lease.or(known.leases.last().copied());
        // An older lease has probably expired.
        let is_lease_new = std::mem::take(&mut self.is_lease_new);
        let mut grant = json!({ "lease": fresh });
        if draw.chance(if kind == "keep-alive" { 0.9 } else { 0.7 }) {
            grant["ttl"] = draw.range(1..4).into();
        }

        let (f, value) = match kind {
            "put" => ("put", keys.put(fresh, draw)),
            "delete" => ("delete", keys.delete(draw)),
            "txn" => ("txn", keys.txn(known, fresh, draw)),
            "range" => ("range", keys.range(draw)),
            "old-range" => ("range", with(keys.range(draw), "revision", revision)),
            "old-txn" => ("txn", keys.old_txn(revision, None, draw)),
            "local-range" => ("range", with(everything(), "serializable", true)),

            // Only revisions that a watch has explained may be compacted.
            "compact" if near.is_none() && known.compactable() < known.newest() => {
                let poll = self.watches.poll_tail(&self.nodes, draw)?;
                return Some(Drawn::preparation(operation("watch", poll)));
            }
            // A tombstone as the newest revision is the boundary case of a compaction.
            "compact" if near.is_none() && !known.ends_with_new_delete() && draw.chance(0.7) => {
                return Some(Drawn::preparation(operation("delete", keys.delete(draw))));
            }
            "compact" => {
                let revision =
                    if near.is_none() && draw.chance(0.5) { known.newest() } else { revision };
                let request = json!({ "revision": revision.min(known.compactable()) });
                ("compact", with(request, "physical", draw.chance(0.5)))
            }

            "lease-grant" => ("lease-grant", grant),
            "keep-alive" | "lease-revoke"
                if lease.is_none() || near.is_none() && !is_lease_new && draw.chance(0.8) =>
            {
                self.is_lease_new = true;
                return Some(Drawn::preparation(operation("lease-grant", grant)));
            }
            "keep-alive" => ("put", with(keys.leased_put(fresh, lease?, draw), "keep_alive", true)),
            "lease-revoke" => ("lease-revoke", json!({ "lease": lease })),

            "new-watch" => ("watch", self.watches.replace(keys, revision, &self.nodes, draw)?),
            "watch" => ("watch", self.watches.next(keys, known, &self.nodes, draw)?),
            _ => return None,
        };
        Some(Drawn::wanted(operation(f, value)))
    }
}
