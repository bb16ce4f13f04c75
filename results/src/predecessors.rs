//! Reconstructs the predecessor of each appended entry, to show where a follower accepted an entry
//! although its log did not match the sender's (Raft's `prevLogTerm` check).

use std::collections::{BTreeMap, HashMap};

use serde_json::Value as Json;

/// A node, and the index and term of an entry in its log.
type EntryId<'a> = (&'a str, u64, u64);

/// The term of each entry's predecessor, where the traces show it.
#[derive(Debug, Default)]
pub(crate) struct Predecessors<'a>(HashMap<EntryId<'a>, u64>);

fn index_and_term(entry: &Json) -> Option<(u64, u64)> {
    Some((entry[0].as_u64()?, entry[1].as_u64()?))
}

impl<'a> Predecessors<'a> {
    /// Replays the logs. Each node's events must be in their original order.
    pub(crate) fn of(events: &'a [Json]) -> Predecessors<'a> {
        let mut logs: HashMap<&str, BTreeMap<u64, u64>> = HashMap::new();
        let mut previous = HashMap::new();
        for event in events {
            let Some(node) = event["node"].as_str() else { continue };
            let log = logs.entry(node).or_default();
            match event["ev"].as_str() {
                Some("start") => {
                    log.clear();
                    log.extend(event["snap_idx"].as_u64().zip(event["snap_term"].as_u64()));
                    log.extend(
                        event["tail"].as_array().into_iter().flatten().filter_map(index_and_term),
                    );
                }
                Some("trunc") => {
                    drop(log.split_off(&event["from_idx"].as_u64().unwrap_or(0)));
                }
                Some("snap") if event["op"] == "install" => {
                    log.clear();
                    log.extend(event["idx"].as_u64().zip(event["snap_term"].as_u64()));
                }
                Some("append") => {
                    for (index, term) in
                        event["ents"].as_array().into_iter().flatten().filter_map(index_and_term)
                    {
                        if let Some(before) =
                            index.checked_sub(1).and_then(|before| log.get(&before))
                        {
                            previous.insert((node, index, term), *before);
                        }
                        log.insert(index, term);
                    }
                }
                _ => {}
            }
        }
        Predecessors(previous)
    }

    /// A clause that describes the mismatch, if `entry` has different predecessors at `node` and
    /// `sender`.
    pub(crate) fn mismatch(&self, node: &str, sender: &str, entry: &Json) -> Option<String> {
        let (index, term) = index_and_term(entry)?;
        let own = self.0.get(&(node, index, term))?;
        let sent = self.0.get(&(sender, index, term))?;
        let before = index - 1;
        (own != sent).then(|| {
            format!(", after its entry {before} of term {own}, but {sender} has term {sent} there")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(text: &str) -> Json {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_predecessor_that_differs_from_the_senders_is_reported() {
        let events = [
            event(
                r#"{"node":"n1","ev":"start","snap_idx":0,"snap_term":0,"tail":[[1,1,"cmd","a"],[2,2,"cmd","b"]]}"#,
            ),
            event(r#"{"node":"n1","ev":"append","src":"n1","ents":[[3,3,"cmd","c"]]}"#),
            event(
                r#"{"node":"n2","ev":"start","snap_idx":0,"snap_term":0,"tail":[[1,1,"cmd","a"],[2,1,"cmd","x"],[3,1,"cmd","y"]]}"#,
            ),
            event(r#"{"node":"n2","ev":"trunc","from_idx":3}"#),
            event(r#"{"node":"n2","ev":"append","src":"n1","ents":[[3,3,"cmd","c"]]}"#),
            event(r#"{"node":"n3","ev":"append","src":"n1","ents":[[3,3,"cmd","c"]]}"#),
        ];
        let previous = Predecessors::of(&events);
        let entry = serde_json::json!([3, 3, "cmd", "c"]);
        let mismatch = previous.mismatch("n2", "n1", &entry);
        let expected = ", after its entry 2 of term 1, but n1 has term 2 there";
        assert_eq!(mismatch.as_deref(), Some(expected));
        assert_eq!(previous.mismatch("n3", "n1", &entry), None, "its log is not known");
        assert_eq!(previous.mismatch("n1", "n1", &entry), None);
    }
}
