//! The fields of evidence, and their conversion from and to JSON.

use std::fmt;

use checker::history::{Operation, Outcome};
use checker::invariants::{Witness, with_restart};
use checker::value::Value;
use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use crate::Check;

/// The maximum length of a value in a [`Call`], in characters. The operation's sentence has the
/// full value.
const VALUE_CHARS: usize = 400;

/// A witness's claim of fewer bytes, such as `goes back`, says too little to stand alone.
const TERSE_BYTES: usize = 40;

/// Defines a struct that can be read from any JSON: a field that is absent or has another type
/// takes its default. A field that has its default value is written only if `is_required` returns
/// true for it. The `unnamed` fields are no keys of the JSON object.
macro_rules! lenient {
    (
        $(#[$meta:meta])*
        pub struct $name:ident { $($(#[$doc:meta])* pub $field:ident: $type:ty,)* }
        $(unnamed { $($(#[$unnamed_doc:meta])* pub $unnamed:ident: $unnamed_type:ty,)* })?
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        #[serde(from = "Json", into = "Json")]
        pub struct $name {
            $($(#[$doc])* pub $field: $type,)*
            $($($(#[$unnamed_doc])* pub $unnamed: $unnamed_type,)*)?
        }

        impl $name {
            fn of_fields(json: &Json) -> $name {
                $name {
                    $($field: parsed(&json[stringify!($field)]),)*
                    $($($unnamed: Default::default(),)*)?
                }
            }

            pub(crate) fn to_fields(&self) -> Map<String, Json> {
                let mut fields = Map::new();
                $(if self.$field != <$type>::default() || self.is_required(stringify!($field)) {
                    fields.insert(stringify!($field).to_owned(), json!(self.$field));
                })*
                fields
            }
        }

        impl From<Json> for $name {
            fn from(json: Json) -> $name {
                $name::of_fields(&json)
            }
        }

        impl From<$name> for Json {
            fn from(value: $name) -> Json {
                value.to_fields().into()
            }
        }
    };
}

lenient! {
    /// The fields that built-in checks write. Each check sets only a few.
    pub struct Evidence {
        /// One sentence that names the anomaly.
        pub headline: Option<String>,
        /// Whether the violation is a consequence of another check's violation.
        pub implied: bool,
        /// Advice on a finding, or on how to decide a check.
        pub to_do: Option<String>,
        /// The budget that ran out before the check was decided.
        pub exhausted: Option<Budget>,
        /// The offending nodes, if `places` does not name them.
        pub nodes: Vec<NodeId>,
        /// When the harness first saw the anomaly, if no operation or event shows it.
        pub seen_ns: Option<u64>,
        /// When the anomaly began, if it had to last until `seen_ns` to count.
        pub onset_ns: Option<u64>,

        /// The operations of the counterexample, as sentences.
        pub operations: Vec<String>,
        /// For each operation, the history lines of its invocation and of its completion, if any.
        pub lines: Vec<Vec<u64>>,
        /// For each operation, the positions of its invocation and completion in real-time order.
        pub order: Option<Vec<Vec<u64>>>,
        /// For each operation, the parts of its sentence.
        pub calls: Vec<Call>,
        /// The index of the operation that cannot be linearized.
        pub marked: Option<usize>,
        /// The key that the operations share.
        pub key: Option<String>,
        /// The checker's explanation.
        pub why: Option<String>,
        /// Why a violation among these operations implies a violation of the whole history.
        pub implies: Option<String>,
        /// The algorithm that decided linearizability.
        pub method: Option<String>,
        /// The keys whose linearizability is undecided.
        pub undecided_keys: Option<Vec<String>>,

        /// The stable name of the anomaly, such as `G1c`.
        pub anomaly: Option<String>,
        /// What distinguishes this case of the anomaly from others, such as `filter removed`.
        pub circumstance: Option<String>,
        /// For each transaction of a dependency cycle, why it precedes the next.
        pub cycle: Vec<String>,
        /// The dependency type of each step of `cycle`, such as `rw`.
        pub edges: Vec<String>,
        /// Further anomalies of the same history.
        pub others: Option<Vec<Evidence>>,
        /// For an item of `others`: the reason that the check would report if this were the only
        /// anomaly.
        pub reason: Option<String>,
        /// What a limit has left out.
        pub omitted: Option<Omitted>,
        /// Anomalies that were found and waived.
        pub waived: Vec<Evidence>,
        /// The strongest isolation levels that hold.
        pub holds: Option<Vec<String>>,
        /// The violated guarantee of a revisioned store.
        pub guarantee: Option<String>,
        /// The revision at which it was violated.
        pub revision: Option<i64>,

        /// The trace events or `status` samples that witness a violation, as sentences.
        pub events: Vec<String>,
        /// The position of each event in the traces. Samples have none.
        pub places: Vec<EventPlace>,
        /// For each trace event, a sentence that names the node but not the position.
        pub summaries: Vec<String>,
        /// The surrounding trace events, in an order that is consistent with causality.
        pub around: Vec<String>,
        /// The position of each surrounding event, if it is known.
        pub around_places: Vec<Option<EventPlace>>,
        /// The indexes of the witnesses in `around`.
        pub events_in_around: Vec<usize>,
        /// The event at which a node broke the rule. The other events may confirm that much later.
        pub wrong_step: Option<WrongStep>,
        /// The log index that the violation concerns.
        pub index: Option<u64>,
        /// The protocol family that defines the property.
        pub family: Option<String>,
        /// The name of the Raft group whose traces have the events.
        pub group: Option<String>,
        /// The index of that group.
        pub group_index: Option<usize>,
        /// The source of the events, if not traces.
        pub basis: Option<Basis>,
        /// The number of `status` samples that were checked.
        pub samples: Option<u64>,
        /// The gaps in the traces that leave an invariant undecided.
        pub gaps: Option<Vec<String>>,

        /// The conditions of recovery that did not hold.
        pub unmet: Vec<String>,
        /// The failed assertions. The first gives the check its time.
        pub failures: Vec<Record>,
    }
    unnamed {
        /// The items, if the evidence is a JSON array.
        pub records: Vec<Record>,
        /// The lists that are written even if they are empty.
        pub required: &'static [&'static str],
    }
}

lenient! {
    /// An exit, a log alarm, a breach of the node contract or a failed assertion.
    pub struct Record {
        /// The node.
        pub node: Option<NodeId>,
        /// Its time, in nanoseconds of the run.
        pub time: Option<u64>,
        /// The exit status, such as `exit code 3` or `SIGSEGV`.
        pub status: String,
        /// The last log lines before the exit.
        pub log_tail: Vec<String>,
        /// The log line of an alarm.
        pub text: String,
        /// The failure signature of an alarm.
        pub signature: Option<String>,
        /// The message of an assertion.
        pub message: String,
        /// For the alarm of a data race: its report, up to the end of the second stack.
        pub stacks: Vec<String>,
        /// What a limit has left out.
        pub omitted: Option<Omitted>,
    }
}

impl Record {
    fn is_required(&self, _: &str) -> bool {
        false
    }
}

/// The findings that a violated check does not list, because it reached a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Omitted {
    /// Further findings with the signature of this one.
    Repeats,
    /// Findings that may have any signature.
    Findings,
}

/// A budget of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Budget {
    /// Wall-clock time.
    Time,
    /// Resident memory.
    Memory,
}

/// A source of evidence other than traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Basis {
    /// Replies to `status`.
    Sampled,
}

/// The position of an event in the traces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventPlace {
    /// The node that traced it.
    pub node: NodeId,
    /// The node's incarnation.
    pub incarnation: u32,
    /// The event's number within the incarnation.
    pub seq: u64,
}

/// Where and when a node broke a rule of its protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongStep {
    /// The node.
    pub node: NodeId,
    /// The time, in nanoseconds of the run.
    pub time_ns: u64,
}

/// An operation in parts, for display. Long values are abridged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The process that invoked it.
    pub process: Option<i64>,
    /// Its type, such as `read`.
    pub f: String,
    /// Its key.
    pub key: Option<String>,
    /// Its argument.
    pub input: Option<String>,
    /// Its result, or else `ok`, `failed`, `unknown` or the name of an error.
    pub outcome: Option<String>,
    /// Context from other records, such as the node that served it.
    pub note: Option<String>,
}

impl Call {
    /// A call of which only the type, the key and the argument are known.
    pub fn new(f: &str, key: Option<&Value>, input: &Value) -> Call {
        let input = (*input != Value::Null).then(|| abridged(input));
        Call { f: f.to_owned(), key: key.map(abridged), input, ..Call::default() }
    }

    fn of(operation: &Operation) -> Call {
        let Operation { process, f, key, input, outcome, .. } = operation;
        let outcome = match outcome {
            // A result that equals the input is shown as `ok`, except for a read that returns
            // `null`.
            Outcome::Ok(value) if value == input && !matches!(&**f, "read" | "get" | "dequeue") => {
                "ok".to_owned()
            }
            Outcome::Ok(value) => abridged(value),
            Outcome::Failed(failure) => {
                failure.as_ref().map_or("failed", |it| it.name()).to_owned()
            }
            Outcome::Unknown => "unknown".to_owned(),
        };
        Call {
            process: Some(*process),
            outcome: Some(outcome),
            ..Call::new(f, key.as_ref(), input)
        }
    }
}

/// The operation's sentence without its lines and process: `write key "k1" 5 -> ok [at n1]`.
impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.f)?;
        self.key.iter().try_for_each(|key| write!(f, " key {key}"))?;
        self.input.iter().try_for_each(|input| write!(f, " {input}"))?;
        self.outcome.iter().try_for_each(|outcome| write!(f, " -> {outcome}"))?;
        self.note.iter().try_for_each(|note| write!(f, " [{note}]"))
    }
}

impl Evidence {
    /// Cites operations of a history.
    pub fn of_operations<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> Evidence {
        Evidence::of_calls(operations.into_iter().map(|operation| {
            let points = [Some(operation.invoked), operation.completed].into_iter().flatten();
            (operation.to_string(), points.map(|point| point.line).collect(), Call::of(operation))
        }))
    }

    /// Cites operations, each given by its sentence, its lines and its parts.
    pub fn of_calls(calls: impl IntoIterator<Item = (String, Vec<u64>, Call)>) -> Evidence {
        let (operations, lines, calls) = calls.into_iter().collect();
        let required = &["operations", "lines"];
        Evidence { operations, lines, calls, required, ..Evidence::default() }
    }

    /// Removes the line numbers of the cited operations.
    #[doc(hidden)]
    pub fn remove_lines(&mut self) {
        if !std::mem::take(&mut self.lines).is_empty() {
            self.required = &["operations"];
        }
    }

    /// Appends a note to each cited operation for which `notes` has one.
    pub fn add_notes(&mut self, notes: impl IntoIterator<Item = Option<impl fmt::Display>>) {
        for ((sentence, call), note) in self.operations.iter_mut().zip(&mut self.calls).zip(notes) {
            call.note = note.map(|note| note.to_string());
            sentence.extend(call.note.as_ref().map(|note| format!(" [{note}]")));
        }
    }

    /// Cites the witnesses of a violated invariant, and the events around them.
    pub fn of_events(events: &[Witness], around: &[Witness]) -> Evidence {
        let places: Vec<EventPlace> = events.iter().map(place).collect();
        let summarise = |event: &Witness| {
            let action = around.iter().find(|other| place(other) == place(event));
            summary(event, action)
        };
        let is_witness = |at: &usize| places.contains(&place(&around[*at]));
        Evidence {
            events: events.iter().map(Witness::to_string).collect(),
            summaries: events.iter().map(summarise).collect(),
            around: around.iter().map(Witness::to_string).collect(),
            around_places: around.iter().map(place).map(Some).collect(),
            events_in_around: (0..around.len()).filter(is_witness).collect(),
            places,
            required: &["events", "places", "around", "events_in_around"],
            ..Evidence::default()
        }
    }

    /// Cites replies to `status`. They have no places, because places refer to traces.
    pub fn of_samples(samples: &[Witness]) -> Evidence {
        let sentence = |Witness { node, incarnation, seq, what, .. }: &Witness| {
            format!("{}, `status` sample {seq}: {what}", with_restart(node, *incarnation))
        };
        Evidence {
            events: samples.iter().map(sentence).collect(),
            nodes: samples.iter().map(|sample| sample.node.clone()).collect(),
            basis: Some(Basis::Sampled),
            required: &["events", "places"],
            ..Evidence::default()
        }
    }

    /// The items, if the evidence is a JSON array, as for `unexpected-exit` and `log-alarms`.
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// The nodes of its events and of its first record, and the offending ones.
    pub fn named_nodes(&self) -> impl Iterator<Item = &NodeId> {
        let recorded =
            self.records.first().or(self.failures.first()).and_then(|it| it.node.as_ref());
        self.places.iter().map(|it| &it.node).chain(&self.nodes).chain(recorded)
    }

    /// The fields that the evidence of a check has.
    pub fn of(check: &Check) -> Evidence {
        Evidence { records: parsed(&check.evidence), ..Evidence::of_fields(&check.evidence) }
    }

    /// Whether this field must be written even if it is null or empty.
    fn is_required(&self, field: &str) -> bool {
        match field {
            "key" => self.method.is_some() || self.guarantee.is_some(),
            "marked" => self.method.is_some(),
            _ => self.required.contains(&field),
        }
    }
}

/// The summary of a witness. Its claim states the event's role in the violation, and `action`
/// states what the node did.
fn summary(Witness { node, what: claim, .. }: &Witness, action: Option<&Witness>) -> String {
    match action.filter(|_| claim.len() < TERSE_BYTES) {
        Some(Witness { term: Some(term), what, .. }) => format!("{node}, in term {term}, {what}"),
        Some(Witness { what, .. }) => format!("{node} {what}"),
        // The claim has its own subject, such as "its log".
        _ if claim.starts_with("its ") => format!("{node}: {claim}"),
        _ => format!("{node} {claim}"),
    }
}

pub(super) fn place(event: &Witness) -> EventPlace {
    EventPlace { node: event.node.clone(), incarnation: event.incarnation, seq: event.seq }
}

fn parsed<T: Default + for<'a> Deserialize<'a>>(json: &Json) -> T {
    if json.is_null() { T::default() } else { T::deserialize(json).unwrap_or_default() }
}

fn abridged(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(VALUE_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
