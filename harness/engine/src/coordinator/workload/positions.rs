//! Translates the revisions and sequence numbers in a script into those of the run.
//!
//! Removing a write from a script renumbers all later writes. A write may therefore have a
//! `position`: the number by which the script refers to the one that the write returns.

use std::collections::BTreeMap;

use serde_json::Value as Json;

/// The fields of requests that hold a position, in the models `revisioned-kv` and `stream`.
const REFERENCES: [&str; 10] = [
    "after",
    "before",
    "create_revision",
    "from",
    "mod_revision",
    "revision",
    "sequence",
    "sequences",
    "subject_after",
    "until",
];

/// The position in a reply, if it has one.
pub fn position_in(reply: &Json) -> Option<u64> {
    reply["revision"].as_u64().or(reply["sequence"].as_u64())
}

/// The positions of one key's operations.
#[derive(Default)]
pub struct Positions {
    /// The run's position for each of the script's that a write has returned.
    written: BTreeMap<u64, u64>,
    /// The translations so far. They never change, because all polls of a watch must be equal.
    used: BTreeMap<u64, u64>,
}

impl Positions {
    pub fn learn(&mut self, scripted: u64, reply: &Json) {
        self.written.extend(position_in(reply).map(|actual| (scripted, actual)));
    }

    /// Translates the references of a request. A list loses those that no write has returned.
    pub fn translate(&mut self, request: &mut Json) {
        if let Json::Array(items) = request {
            items.iter_mut().for_each(|it| self.translate(it));
        }
        for (name, field) in request.as_object_mut().into_iter().flatten() {
            match (REFERENCES.contains(&name.as_str()), field.as_u64(), field.as_array()) {
                (true, Some(scripted), _) => *field = self.actual(scripted).into(),
                (true, _, Some(list)) => {
                    *field = list
                        .iter()
                        .filter_map(|it| self.written.get(&it.as_u64()?).copied())
                        .collect();
                }
                _ => self.translate(field),
            }
        }
    }

    /// A position that no write has returned, such as that of a lease's expiry, directly follows
    /// the preceding write.
    fn actual(&mut self, scripted: u64) -> u64 {
        *self.used.entry(scripted).or_insert_with(|| {
            match self.written.range(..=scripted).next_back() {
                Some((written, actual)) => actual.saturating_add(u64::from(*written < scripted)),
                None => scripted.min(1),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_follow_the_writes_that_remain() {
        let mut positions = Positions::default();
        positions.learn(70, &json!({ "revision": 2 }));
        let mut translated = |mut request: Json| {
            positions.translate(&mut request);
            positions.learn(75, &json!({ "revision": 9 }));
            request
        };
        assert_eq!(
            translated(json!({ "revision": 78, "value": 70 })),
            json!({ "revision": 3, "value": 70 })
        );
        assert_eq!(translated(json!({ "revision": 78 })), json!({ "revision": 3 }), "it is stable");
        assert_eq!(
            translated(
                json!({ "compare": [{ "mod_revision": 70 }, { "mod_revision": 0 }], "from": 5 })
            ),
            json!({ "compare": [{ "mod_revision": 2 }, { "mod_revision": 0 }], "from": 1 })
        );
        assert_eq!(
            translated(json!({ "sequences": [70, 71, 75] })),
            json!({ "sequences": [2, 9] })
        );
    }
}
