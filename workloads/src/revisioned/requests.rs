//! Draws key-value and lease requests.
//!
//! Requests are chosen so that a revision's events identify the request that created it, which
//! saves the checker a search. Values are unique, every transaction branch that writes includes a
//! put, and a standalone delete never targets a key that a lease could expire.

use serde_json::{Value as Json, json};

use super::known::StoreView;
use super::{operation, with};
use crate::Operation;
use crate::random::Draw;

/// Key prefixes. Only keys with the last prefix get leases.
const GROUPS: [&str; 3] = ["/a/", "/b/", "/leased/"];
const LEASED: &str = GROUPS[2];

/// Maximum number of live leases.
const LEASES_MAX: usize = 3;

/// The span of all keys.
pub(super) fn everything() -> Json {
    json!({ "key": "", "prefix": true })
}

fn one_of<T: Copy>(all: &[T], draw: &mut Draw) -> T {
    *draw.pick(all).expect("the list is not empty")
}

#[derive(Clone, Copy)]
pub(super) struct Keyspace {
    keys_per_group: u64,
    /// The group and the number of the key to use wherever that group is allowed.
    focus: Option<(&'static str, u64)>,
}

impl Keyspace {
    pub fn new(keys_per_group: usize) -> Keyspace {
        Keyspace { keys_per_group: keys_per_group.max(1) as u64, focus: None }
    }

    /// Prefers this key, if it is one of the key space.
    pub fn near(self, key: &str) -> Keyspace {
        let parse = |group| Some((group, key.strip_prefix(group)?.parse().ok()?));
        Keyspace { focus: GROUPS.into_iter().find_map(parse), ..self }
    }

    fn key(self, groups: &[&str], draw: &mut Draw) -> String {
        let any = (one_of(groups, draw), draw.below(self.keys_per_group));
        let (group, number) = self.focus.filter(|it| groups.contains(&it.0)).unwrap_or(any);
        format!("{group}{number}")
    }

    /// A key, a prefix or an interval within adjacent groups.
    fn span_in(self, groups: &[&str], draw: &mut Draw) -> Json {
        let mut ends = [self.key(groups, draw), self.key(groups, draw)];
        match draw.below(3) {
            0 => json!({ "key": one_of(groups, draw), "prefix": true }),
            1 if ends[0] != ends[1] => {
                ends.sort();
                json!({ "key": ends[0], "end": ends[1] })
            }
            _ => json!({ "key": ends[0] }),
        }
    }

    pub fn span(self, draw: &mut Draw) -> Json {
        if draw.chance(0.4) { everything() } else { self.span_in(&GROUPS, draw) }
    }

    pub fn put(self, fresh: u64, draw: &mut Draw) -> Json {
        json!({ "key": self.key(&GROUPS, draw), "value": fresh })
    }

    pub(crate) fn leased_put(self, fresh: u64, lease: u64, draw: &mut Draw) -> Json {
        json!({ "key": self.key(&[LEASED], draw), "value": fresh, "lease": lease })
    }

    pub fn delete(self, draw: &mut Draw) -> Json {
        json!({ "key": self.key(&GROUPS[..2], draw) })
    }

    pub fn range(self, draw: &mut Draw) -> Json {
        let span = self.span(draw);
        if draw.chance(0.25) { with(span, "limit", draw.range(1..4)) } else { span }
    }

    pub fn txn(self, known: &StoreView, fresh: u64, draw: &mut Draw) -> Json {
        let count = one_of(&[0, 1, 1, 2], draw);
        let compare: Vec<Json> = (0..count).map(|_| self.comparison(known, draw)).collect();
        let success = self.branch(draw.chance(0.85), &format!("{fresh}s"), draw);
        if compare.is_empty() {
            return json!({ "success": success });
        }
        let failure = self.branch(draw.chance(0.5), &format!("{fresh}f"), draw);
        json!({ "compare": compare, "success": success, "failure": failure })
    }

    /// A transaction that reads at `revision`, and perhaps puts a value. No other request writes
    /// under the put's prefix, so a put that should have been rejected stays visible to later
    /// reads.
    pub(crate) fn old_txn(self, revision: u64, value: Option<u64>, draw: &mut Draw) -> Json {
        let mut steps = self.branch(false, "", draw);
        steps[0]["revision"] = revision.into();
        steps.extend(
            value.map(|it| json!({ "f": "put", "key": self.key(&["/old/"], draw), "value": it })),
        );
        draw.shuffle(&mut steps);
        json!({ "success": steps })
    }

    fn comparison(self, known: &StoreView, draw: &mut Draw) -> Json {
        let key = self.key(&GROUPS, draw);
        let field = one_of(&["value", "mod_revision", "create_revision", "version", "lease"], draw);
        let seen = known.kvs.get(&key).and_then(|kv| kv.get(field)).filter(|_| draw.chance(0.85));
        let results = ["=", "=", "!=", "<", ">"];
        let result = one_of(if field == "value" { &results[..3] } else { &results }, draw);
        json!({ "key": key, "result": result, field: seen.unwrap_or(&json!(0)) })
    }

    /// Draws a transaction branch. Each write uses a different key prefix, because etcd rejects a
    /// branch that writes a key twice.
    fn branch(self, writes: bool, value: &str, draw: &mut Draw) -> Vec<Json> {
        let mut groups = GROUPS;
        draw.shuffle(&mut groups);
        let count = if writes { draw.range(1..4) as usize } else { 0 };
        let mut steps = Vec::new();
        for group in groups.chunks(1).take(count) {
            steps.push(match steps.is_empty() || draw.chance(0.6) {
                true => json!({ "f": "put", "key": self.key(group, draw), "value": value }),
                false => with(self.span_in(group, draw), "f", "delete"),
            });
        }
        for _ in 0..draw.below(2) + u64::from(!writes) {
            steps.push(with(self.range(draw), "f", "range"));
        }
        draw.shuffle(&mut steps);
        steps
    }

    /// A grant, a put with a lease, or a revocation.
    pub fn lease(
        self,
        known: &StoreView,
        fresh: u64,
        keep_alives: f64,
        draw: &mut Draw,
    ) -> Operation {
        let grants = known.leases.len() < LEASES_MAX && draw.chance(0.25);
        match draw.pick(&known.leases).filter(|_| !grants) {
            None if draw.chance(0.5) => operation("lease-grant", json!({ "lease": fresh })),
            None => operation("lease-grant", json!({ "lease": fresh, "ttl": draw.range(1..4) })),
            Some(lease) if draw.chance(0.2) => operation("lease-revoke", json!({ "lease": lease })),
            Some(lease) => {
                let put = self.leased_put(fresh, *lease, draw);
                operation(
                    "put",
                    if draw.chance(keep_alives) { with(put, "keep_alive", true) } else { put },
                )
            }
        }
    }
}
