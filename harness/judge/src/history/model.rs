//! Infers a history's model from its operation names and the shapes of their values.
//!
//! The model is the sequential specification, such as a register or a queue, against which
//! linearizability is checked. Inference lets users check another tool's history without `--model`.

use std::collections::BTreeSet;

use checker::history::{Event, EventKind, Name};
use checker::model::ModelKind;
use checker::value::Value;
use results::history::is_transaction;

/// A sequential specification for the linearizability checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Model {
    /// One of the checker's built-in models.
    Standard(ModelKind),
    /// A queue that may dequeue in any order.
    UnorderedQueue,
}

impl Model {
    /// All models, in display order.
    pub fn all() -> impl Iterator<Item = Model> {
        ModelKind::ALL.into_iter().map(Model::Standard).chain([Model::UnorderedQueue])
    }

    /// The name that flags and files use.
    pub fn name(self) -> &'static str {
        match self {
            Model::Standard(kind) => kind.name(),
            Model::UnorderedQueue => "unordered-queue",
        }
    }

    /// A one-line description of its operations.
    pub fn summary(self) -> &'static str {
        match self {
            Model::Standard(kind) => kind.summary(),
            Model::UnorderedQueue => "enqueue, dequeue and drain of a queue without an order",
        }
    }
}

/// Pairs of an alias and its canonical operation name.
type Aliases = &'static [(&'static str, &'static str)];

/// The names that other tools use for a model's operations.
const fn aliases(kind: ModelKind) -> Aliases {
    match kind {
        ModelKind::CasRegister => &[
            ("r", "read"),
            ("w", "write"),
            ("get", "read"),
            ("put", "write"),
            ("set", "write"),
            ("compare-and-set", "cas"),
            ("compare-and-swap", "cas"),
        ],
        ModelKind::Mutex => &[
            ("lock", "acquire"),
            ("unlock", "release"),
            ("try-lock", "acquire"),
            ("try-acquire", "acquire"),
        ],
        ModelKind::MultiRegister
        | ModelKind::KvAppend
        | ModelKind::Set
        | ModelKind::Counter
        | ModelKind::Queue
        | ModelKind::Log => &[],
    }
}

/// Jepsen's tests call a transaction `read` or `write` if it only reads or only writes. These names
/// do not indicate `multi-register`, so they are not among its aliases.
const TRANSACTION_NAMES: [&str; 6] = ["read", "write", "r", "w", "get", "put"];

/// Whether the model has this operation. A queue also accepts `drain`, which is expanded to
/// dequeues.
fn has_operation(kind: ModelKind, name: &str) -> bool {
    kind.operations().any(|known| known == name) || kind == ModelKind::Queue && name == "drain"
}

/// The canonical name of `f`, if `f` is an alias.
pub fn renamed(kind: ModelKind, f: &Name) -> Option<Name> {
    if has_operation(kind, f) {
        return None;
    }
    if kind == ModelKind::MultiRegister && TRANSACTION_NAMES.contains(&&**f) {
        return Some("txn".into());
    }
    aliases(kind).iter().find(|(other, _)| is_same(other, f)).map(|(_, name)| Name::from(*name))
}

/// Compares names, accepting `_` for `-`.
fn is_same(known: &str, name: &str) -> bool {
    known.len() == name.len()
        && known.bytes().zip(name.bytes()).all(|(a, b)| a == b || (a, b) == (b'-', b'_'))
}

/// The maximum number of operation names in an error message.
const NAMES_SHOWN: usize = 12;

/// The type of a read's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResultType {
    Integer,
    Collection,
    Other,
}

/// The evidence for a history's model so far.
#[derive(Debug, Default)]
pub struct ModelInference {
    names: BTreeSet<Name>,
    /// The type of the first non-null read result.
    read_type: Option<ResultType>,
    /// A `put` or `append` had an argument that is not a string.
    puts_non_text: bool,
    puts_text: bool,
    /// The first transaction whose `f` is not `txn`.
    transaction: Option<(u64, Name)>,
    /// The line of a transaction that appends to a list.
    appends: Option<u64>,
}

/// Whether a transaction appends to a list.
fn appends(value: &Value) -> bool {
    let name = |step: &Value| step.as_list()?.first()?.as_name().map(|name| name == "append");
    value.as_list().unwrap_or_default().iter().any(|step| name(step) == Some(true))
}

impl ModelInference {
    pub fn observe(&mut self, event: &Event) {
        match event.kind {
            EventKind::Invoke => {
                if !self.names.contains(&event.f) {
                    self.names.insert(event.f.clone());
                }
                match &*event.f {
                    "put" | "append" => {
                        self.puts_text |= event.value.as_text().is_some();
                        self.puts_non_text |= event.value.as_text().is_none();
                    }
                    "txn" if self.appends.is_none() && appends(&event.value) => {
                        self.appends = Some(event.line);
                    }
                    "txn" => {}
                    _ if self.transaction.is_none() && is_transaction(&event.value) => {
                        self.transaction = Some((event.line, event.f.clone()));
                    }
                    _ => {}
                }
            }
            EventKind::Ok if self.read_type.is_none() && &*event.f == "read" => {
                self.read_type = match &event.value {
                    Value::Null => None,
                    Value::Int(_) => Some(ResultType::Integer),
                    other if other.items().is_some() => Some(ResultType::Collection),
                    _ => Some(ResultType::Other),
                };
            }
            EventKind::Ok | EventKind::Fail | EventKind::Info => {}
        }
    }

    /// Whether the model has every operation seen so far.
    fn fits(&self, kind: ModelKind, by_alias: bool) -> bool {
        let is_known = |name: &Name| {
            has_operation(kind, name)
                || by_alias && aliases(kind).iter().any(|(other, _)| is_same(other, name))
        };
        self.names.iter().all(is_known)
    }

    fn fitting(&self) -> Vec<ModelKind> {
        let all = |by_alias| -> Vec<ModelKind> {
            ModelKind::ALL.into_iter().filter(|kind| self.fits(*kind, by_alias)).collect()
        };
        let mut fitting = all(false);
        // `kv-append` holds only strings. Puts of other values indicate a register.
        if fitting == [ModelKind::KvAppend] && self.puts_non_text && !self.puts_text {
            fitting.clear();
        }
        if fitting.is_empty() {
            fitting = all(true);
            fitting.retain(|kind| *kind != ModelKind::KvAppend || !self.puts_non_text);
        }
        let has_additions = self.names.iter().any(|name| &**name == "add");
        match self.read_type {
            Some(ResultType::Integer) if has_additions => {
                fitting.retain(|kind| *kind != ModelKind::Set);
            }
            Some(ResultType::Collection) if has_additions => {
                fitting.retain(|kind| *kind != ModelKind::Counter);
            }
            _ => {}
        }
        fitting
    }

    /// The model if exactly one fits, an error if none does, and `None` if several do.
    pub fn so_far(&self) -> Option<Result<ModelKind, String>> {
        if let Some((line, f)) = &self.transaction {
            let rename = if TRANSACTION_NAMES.contains(&&**f) { "" } else { "call it txn and " };
            return Some(Err(format!(
                "line {line}: {f} is invoked with a list of reads and writes, which is a \
                 transaction, not a register operation; if it is atomic, {rename}use --model \
                 multi-register"
            )));
        }
        if let Some(line) = self.appends {
            return Some(Err(format!(
                "line {line}: this transaction appends to a list: --model list-append judges it"
            )));
        }
        // A history with only gets does not determine the model: only a put reveals whether the
        // values are strings.
        let has_only_gets =
            self.names.iter().all(|name| &**name == "get") && !self.names.is_empty();
        match self.fitting().as_slice() {
            _ if has_only_gets => None,
            [] => Some(Err(self.problem(&ModelKind::ALL))),
            [only] => Some(Ok(*only)),
            _ => None,
        }
    }

    /// The model at the end of the history. It is an error if several fit.
    pub fn finish(&self) -> Result<ModelKind, String> {
        if self.names.is_empty() || self.names.iter().all(|name| &**name == "get") {
            // A history without writes can be checked as a register.
            return Ok(ModelKind::CasRegister);
        }
        self.so_far().unwrap_or_else(|| Err(self.problem(&self.fitting())))
    }

    fn problem(&self, candidates: &[ModelKind]) -> String {
        let mut names: Vec<&str> = self.names.iter().map(|name| &**name).collect();
        names.sort_unstable();
        names.truncate(NAMES_SHOWN);
        if self.names.len() > NAMES_SHOWN {
            names.push("…");
        }
        let candidates: Vec<&str> = candidates.iter().map(|kind| kind.name()).collect();
        format!(
            "cannot infer the model from its operations ({}): name it with --model, one of {} \
             (`whitewater list models` shows all)",
            names.join(", "),
            candidates.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventKind, f: &str, value: Value) -> Event {
        Event { line: 1, process: 0, kind, f: f.into(), key: None, value, failure: None }
    }

    #[test]
    fn an_operation_unique_to_one_model_selects_it() {
        let several = ": name it with --model, one of ";
        for (names, so_far, finish) in [
            ("", None, Ok(ModelKind::CasRegister)),
            ("read", None, Err(format!("{several}cas-register, set, counter, log"))),
            ("read write", Some(Ok(ModelKind::CasRegister)), Ok(ModelKind::CasRegister)),
            ("add read", None, Err(format!("(add, read){several}set, counter"))),
            ("add read contains", Some(Ok(ModelKind::Set)), Ok(ModelKind::Set)),
            ("append read", Some(Ok(ModelKind::Log)), Ok(ModelKind::Log)),
            ("txn", Some(Ok(ModelKind::MultiRegister)), Ok(ModelKind::MultiRegister)),
            ("release", Some(Ok(ModelKind::Mutex)), Ok(ModelKind::Mutex)),
            ("lock unlock", Some(Ok(ModelKind::Mutex)), Ok(ModelKind::Mutex)),
            ("enqueue", Some(Ok(ModelKind::Queue)), Ok(ModelKind::Queue)),
            ("drain", Some(Ok(ModelKind::Queue)), Ok(ModelKind::Queue)),
            ("w r", Some(Ok(ModelKind::CasRegister)), Ok(ModelKind::CasRegister)),
            ("try_lock", Some(Ok(ModelKind::Mutex)), Ok(ModelKind::Mutex)),
            ("set get", Some(Ok(ModelKind::CasRegister)), Ok(ModelKind::CasRegister)),
            ("get", None, Ok(ModelKind::CasRegister)),
            ("read txn", Some(Err(several.to_owned())), Err(several.to_owned())),
        ] {
            let mut guess = ModelInference::default();
            for name in names.split_whitespace() {
                guess.observe(&event(EventKind::Invoke, name, Value::Null));
            }
            let same =
                |found: &Result<ModelKind, String>, wanted: &Result<ModelKind, String>| match (
                    found, wanted,
                ) {
                    (Ok(found), Ok(wanted)) => found == wanted,
                    (Err(found), Err(wanted)) => found.contains(wanted.as_str()),
                    _ => false,
                };
            match (&guess.so_far(), &so_far) {
                (Some(found), Some(wanted)) => assert!(same(found, wanted), "{names}: {found:?}"),
                (found, wanted) => {
                    assert!(found.is_none() && wanted.is_none(), "{names}: {found:?}")
                }
            }
            let found = guess.finish();
            assert!(same(&found, &finish), "{names}: {found:?}");
        }
    }

    #[test]
    fn values_decide_when_names_are_ambiguous() {
        use EventKind::{Invoke, Ok as Done};
        let list = || Value::list([1.into()]);
        for (events, expected) in [
            (
                vec![
                    (Invoke, "add", 1.into()),
                    (Invoke, "read", Value::Null),
                    (Done, "read", list()),
                ],
                ModelKind::Set,
            ),
            (
                vec![
                    (Invoke, "add", 1.into()),
                    (Invoke, "read", Value::Null),
                    (Done, "read", 1.into()),
                ],
                ModelKind::Counter,
            ),
            (vec![(Invoke, "put", "a".into()), (Invoke, "get", Value::Null)], ModelKind::KvAppend),
            (vec![(Invoke, "get", Value::Null), (Invoke, "put", 1.into())], ModelKind::CasRegister),
        ] {
            let mut guess = ModelInference::default();
            events
                .iter()
                .for_each(|(kind, f, value)| guess.observe(&event(*kind, f, value.clone())));
            assert_eq!(guess.finish(), Ok(expected), "{events:?}");
        }
        let mut guess = ModelInference::default();
        let step = Value::list(["r".into(), 11.into(), Value::Null]);
        guess.observe(&event(Invoke, "read", Value::list([step])));
        assert!(guess.so_far().unwrap().unwrap_err().contains("a transaction"));
    }
}
