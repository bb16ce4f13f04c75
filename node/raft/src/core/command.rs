//! Log entries and their payloads: client commands, configurations and no-ops.

use std::fmt;
use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::ChainHash;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value as Json, json};

use super::configuration::Configuration;
use super::types::Term;

/// A client's request to change the state machine.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// The request's `src`.
    pub client: NodeId,
    /// The request's `msg_id`.
    pub msg_id: u64,
    pub change: Change,
    /// The cached JSON encoding, which the log stores and the chain hash covers.
    text: String,
}

/// A state machine operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Write {
        key: Json,
        value: Json,
    },
    /// Compare-and-set.
    Cas {
        key: Json,
        /// The expected value.
        from: Json,
        /// The new value.
        to: Json,
    },
    /// A transaction, or an operation on a set, counter, log, queue or lock.
    Object(ObjectChange),
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    Written,
    /// A compare-and-set succeeded.
    Swapped,
    /// A compare-and-set found no such key.
    Absent,
    /// A compare-and-set found another value.
    Mismatch {
        found: Json,
    },
    /// An object operation completed, with this reply body.
    Done {
        reply: Json,
    },
}

/// The error of [`Command::parse`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a command: {text:.200}; expected [\"write\",client,msg_id,key,value], \
     [\"cas\",client,msg_id,key,from,to] or [\"object\",client,msg_id,request]"
)]
pub struct NotACommand {
    text: String,
}

impl Command {
    pub fn new(client: NodeId, msg_id: u64, change: Change) -> Command {
        let text = match &change {
            Change::Write { key, value } => json!(["write", client, msg_id, key, value]),
            Change::Cas { key, from, to } => json!(["cas", client, msg_id, key, from, to]),
            Change::Object(request) => json!(["object", client, msg_id, request]),
        }
        .to_string();
        Command { client, msg_id, change, text }
    }

    /// The command as a single-line JSON array.
    pub fn as_text(&self) -> &str {
        &self.text
    }

    /// The inverse of [`Command::as_text`]. Keeps `text` verbatim, because the chain hash covers
    /// it.
    ///
    /// # Errors
    /// The text is not a command.
    pub fn parse(text: &str) -> Result<Command, NotACommand> {
        let invalid = || NotACommand { text: text.to_owned() };
        let Parts { kind, client, msg_id, first, rest } =
            serde_json::from_str(text).map_err(|_| invalid())?;
        let change = match (kind.as_str(), rest) {
            ("write", (Some(value), None)) => Change::Write { key: first, value },
            ("cas", (Some(from), Some(to))) => Change::Cas { key: first, from, to },
            ("object", (None, None)) => {
                Change::Object(serde_json::from_value(first).map_err(|_| invalid())?)
            }
            _ => return Err(invalid()),
        };
        Ok(Command { client, msg_id, change, text: text.to_owned() })
    }
}

/// A command's JSON array. Followers parse one per replicated entry, so it is deserialised without
/// an intermediate `Value`.
struct Parts {
    kind: String,
    client: NodeId,
    msg_id: u64,
    first: Json,
    rest: (Option<Json>, Option<Json>),
}

impl<'de> Deserialize<'de> for Parts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Parts, D::Error> {
        struct PartsVisitor;
        impl<'de> Visitor<'de> for PartsVisitor {
            type Value = Parts;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an array of four to six")
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Parts, A::Error> {
                fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(
                    parts: &mut A,
                ) -> Result<T, A::Error> {
                    parts.next_element()?.ok_or_else(|| A::Error::custom("too few"))
                }
                Ok(Parts {
                    kind: next(&mut parts)?,
                    client: next(&mut parts)?,
                    msg_id: next(&mut parts)?,
                    first: next(&mut parts)?,
                    rest: (parts.next_element()?, parts.next_element()?),
                })
            }
        }
        deserializer.deserialize_seq(PartsVisitor)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// A new leader's first entry, which commits the entries of earlier terms (section 8).
    Noop,
    Command(Arc<Command>),
    /// A configuration, which takes effect when it is appended (section 6).
    Members(Arc<Members>),
}

/// The payload of a configuration entry.
#[derive(Clone, Debug, PartialEq)]
pub struct Members {
    pub configuration: Arc<Configuration>,
    /// The cached JSON encoding, which the log stores and the chain hash covers.
    text: String,
}

impl Members {
    pub fn new(configuration: Configuration) -> Members {
        let text = serde_json::to_string(&configuration).expect("its keys are strings");
        Members { configuration: Arc::new(configuration), text }
    }

    /// The configuration as a single-line JSON object.
    pub fn as_text(&self) -> &str {
        &self.text
    }

    /// The inverse of [`Members::as_text`].
    ///
    /// # Errors
    /// The text is not a configuration.
    pub fn parse(text: &str) -> Result<Members, NotAConfiguration> {
        let invalid = |_| NotAConfiguration { text: text.to_owned() };
        let configuration = Arc::new(serde_json::from_str(text).map_err(invalid)?);
        Ok(Members { configuration, text: text.to_owned() })
    }
}

/// The error of [`Members::parse`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a configuration: {text:.200}; expected an object with voters, voters_old and learners"
)]
pub struct NotAConfiguration {
    text: String,
}

impl Payload {
    /// The entry kind in traces.
    pub fn kind(&self) -> &'static str {
        match self {
            Payload::Noop => "noop",
            Payload::Command(_) => "cmd",
            Payload::Members(_) => "cfg",
        }
    }

    /// The payload's text, empty for a no-op.
    pub fn text(&self) -> &str {
        match self {
            Payload::Noop => "",
            Payload::Command(command) => command.as_text(),
            Payload::Members(members) => members.as_text(),
        }
    }
}

/// A log entry (Figure 2: "command for state machine, and term when entry was received").
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The term of the leader that created it.
    pub term: Term,
    pub payload: Payload,
}

impl Entry {
    /// This entry's chain hash, given its predecessor's.
    ///
    /// FNV-1a over the fields and the payload length, finished with the splitmix64 mixer (Steele,
    /// Lea & Flood 2014) for avalanche. Not cryptographic.
    pub fn chain_hash(&self, before: ChainHash) -> ChainHash {
        let text = self.payload.text();
        let mut hash = fold(FNV_OFFSET, &before.0.to_le_bytes());
        hash = fold(hash, &self.term.0.to_le_bytes());
        hash = fold(hash, self.payload.kind().as_bytes());
        hash = fold(hash, &(text.len() as u64).to_le_bytes());
        ChainHash(finish(fold(hash, text.as_bytes())))
    }
}

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;

fn fold(hash: u64, bytes: &[u8]) -> u64 {
    const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;
    bytes.iter().fold(hash, |hash, &byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
}

fn finish(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// Hashes a snapshot's serialised state, with the hash function of entries.
pub fn text_hash(text: &str) -> u64 {
    finish(fold(FNV_OFFSET, text.as_bytes()))
}

/// An object operation. Client requests and log entries share this encoding.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ObjectChange {
    /// An atomic transaction. The reply repeats the steps, with the read values filled in.
    Txn {
        txn: Vec<Step>,
    },
    /// Puts an element into a set, or adds a number to a counter.
    Add {
        key: Json,
        #[serde(flatten)]
        what: Addend,
    },
    /// Appends to a log object. The reply has the element's 0-based index.
    Append {
        key: Json,
        value: Json,
    },
    Enqueue {
        key: Json,
        value: Json,
    },
    /// Removes the head of a queue; returns null if the queue is empty.
    Dequeue {
        key: Json,
    },
    /// Acquires a lock if it is free. The reply has a strictly increasing fencing token.
    Acquire {
        key: Json,
    },
    /// Releases a lock if it is held with this token.
    Release {
        key: Json,
        token: u64,
    },
}

/// The operand of [`ObjectChange::Add`]: a set element or a counter delta.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Addend {
    Element { element: Json },
    Delta { delta: i64 },
}

/// A micro-operation of a transaction: kind, key and value (null for a read).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step(pub StepKind, pub Json, pub Json);

/// Maelstrom's micro-operations, plus numeric addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepKind {
    R,
    W,
    Append,
    Add,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn json() -> impl Strategy<Value = Json> {
        let leaf = prop_oneof![
            Just(Json::Null),
            any::<bool>().prop_map(Json::from),
            any::<i64>().prop_map(Json::from),
            any::<u64>().prop_map(Json::from),
            any::<f64>().prop_map(Json::from),
            ".{0,8}".prop_map(Json::from),
        ];
        leaf.prop_recursive(3, 12, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Json::from),
                prop::collection::btree_map(".{0,4}", inner, 0..4)
                    .prop_map(|map| Json::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        /// Followers and restarted nodes hash re-parsed text, so printing and parsing must
        /// round-trip, including every float.
        #[test]
        fn text_and_hash_survive_parsing(key in json(), from in json(), to in json()) {
            let command = Command::new("c1".into(), 7, Change::Cas { key, from, to });
            let again = Command::parse(command.as_text()).unwrap();
            prop_assert_eq!(&again, &command);
            let hash = |command: Command| {
                Entry { term: Term(3), payload: Payload::Command(Arc::new(command)) }
                    .chain_hash(ChainHash(9))
            };
            prop_assert_eq!(hash(again), hash(command));
        }
    }

    #[test]
    fn the_chain_hash_covers_predecessor_term_and_payload() {
        let write = |value: u64| {
            let change = Change::Write { key: "k".into(), value: value.into() };
            Payload::Command(Arc::new(Command::new("c1".into(), 1, change)))
        };
        let entry = Entry { term: Term(1), payload: write(1) };
        let hash = entry.chain_hash(ChainHash(0));
        assert_ne!(entry.chain_hash(ChainHash(1)), hash);
        assert_ne!(Entry { term: Term(2), ..entry.clone() }.chain_hash(ChainHash(0)), hash);
        assert_ne!(Entry { payload: write(2), ..entry.clone() }.chain_hash(ChainHash(0)), hash);
        assert_ne!(Entry { payload: Payload::Noop, ..entry }.chain_hash(ChainHash(0)), hash);
    }

    #[test]
    fn malformed_commands_are_rejected() {
        for text in ["", "{}", "[]", r#"["write","c",1,"k"]"#, r#"["cas","c",-1,"k",1,2]"#] {
            assert!(Command::parse(text).is_err(), "{text}");
        }
    }
}
