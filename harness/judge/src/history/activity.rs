//! Decides whether a history file shows anything.
//!
//! Every model allows a history in which nothing succeeded, or in which nothing observed the state.

use std::collections::HashSet;
use std::sync::LazyLock;

use checker::history::{Event, EventKind};
use checker::model::ModelKind;
use checker::transactions::PlainEvents;
use checker::value::Value;
use results::ops::{Effect, Reads};
use results::{Check, CheckVerdict};

use super::model::renamed;

/// How far the clients got in observing the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Observation {
    /// The history has only updates.
    #[default]
    NotTried,
    /// Each attempt failed or timed out.
    Tried,
    Made,
}

/// Follows a history until its first observation.
#[derive(Default)]
pub struct Observers {
    pub observation: Observation,
    /// The processes whose pending operation would observe the state. A completion may not show that.
    pending: HashSet<i64>,
}

impl Observers {
    pub fn note(&mut self, event: &Event) {
        if self.observation == Observation::Made {
            return;
        }
        if event.kind != EventKind::Invoke {
            if reveals_state(event, self.pending.remove(&event.process)) {
                self.observation = Observation::Made;
            }
        } else if is_observer(event) {
            self.pending.insert(event.process);
            self.observation = Observation::Tried;
        }
    }

    /// Like [`Observers::note`], for a batch of compact transactions.
    pub fn note_plain(&mut self, events: &PlainEvents) {
        if self.observation == Observation::Made || events.has_read(EventKind::Ok) {
            self.observation = Observation::Made;
        } else if events.has_read(EventKind::Invoke) {
            self.observation = Observation::Tried;
        }
    }
}

impl Observation {
    /// Combines two workloads. The observations of one show nothing about the other.
    #[must_use]
    pub fn and(self, other: Observation) -> Observation {
        match (self, other) {
            (Observation::NotTried, it) | (it, Observation::NotTried | Observation::Made) => it,
            (_, Observation::Tried) => Observation::Tried,
        }
    }

    /// The check for a history whose clients tried in vain, unless `--min-ok 0` allows that.
    pub fn lack(self, min_ok: Option<u64>) -> Option<Check> {
        let reason = "no operation that observes the state succeeded, so this shows nothing";
        (self == Observation::Tried && min_ok != Some(0)).then(|| unknown(reason.to_owned()))
    }
}

/// The check for a history with too few successes. `is_valid` is the verdict of its model.
pub fn lack_of_successes(
    ok: u64,
    invoked: u64,
    min_ok: Option<u64>,
    is_valid: bool,
) -> Option<Check> {
    match min_ok {
        Some(min_ok) if ok < min_ok => {
            Some(unknown(format!("{ok} operations succeeded, fewer than the {min_ok} of --min-ok")))
        }
        None if ok == 0 && is_valid => {
            let all = cluster::words::plural(invoked, "operation");
            Some(unknown(format!("nothing succeeded, so this shows nothing: 0 of {all} ok")))
        }
        _ => None,
    }
}

fn unknown(reason: String) -> Check {
    Check::new("activity", CheckVerdict::Unknown, reason)
}

/// Whether a completion says something about the state.
fn reveals_state(event: &Event, was_observer: bool) -> bool {
    match (event.kind, &*event.f) {
        // It tells whether the set had the element.
        (EventKind::Ok, "remove") => matches!(event.value, Value::Bool(_)),
        (EventKind::Ok, _) => was_observer || is_observer(event),
        (EventKind::Fail, "dequeue") => event.failure.is_some() || event.value.may_be_nothing(),
        (EventKind::Fail, _) => event.failure.is_some() && is_cas(event),
        (EventKind::Invoke | EventKind::Info, _) => false,
    }
}

/// Whether an event belongs to an operation whose success depends on the state, or returns it.
fn is_observer(event: &Event) -> bool {
    static READS: LazyLock<Reads> = LazyLock::new(Reads::default);
    let is_read = |f: &str| f == "r" || READS.effect_of_kind(f) != Effect::Write;
    let is_read_step = |step: &Value| {
        step.as_list().and_then(<[Value]>::first).and_then(Value::as_name).is_some_and(is_read)
    };

    match (&*event.f, event.value.as_list()) {
        (_, Some(steps)) if steps.iter().any(is_read_step) => true,
        ("txn", Some(_)) => false,
        // etcd's transactions, of which a plain put is one.
        ("txn", None) => {
            let steps = |name| event.value.field(name).and_then(|it| Some(it.as_list()?.to_vec()));
            let reads =
                |step: &Value| step.field("f").is_some_and(|f| f.as_name().is_some_and(is_read));
            steps("compare").is_some_and(|it| !it.is_empty())
                || steps("success").is_some_and(|it| it.iter().any(reads))
        }
        (f, _) => is_read(f) || is_cas(event),
    }
}

fn is_cas(event: &Event) -> bool {
    &*renamed(ModelKind::CasRegister, &event.f).unwrap_or_else(|| event.f.clone()) == "cas"
}

#[cfg(test)]
mod tests {
    use results::Overall::{self, Unknown, Valid};
    use results::history::HistorySource;

    use crate::{HistoryRules, Options, history_file};

    /// A model, an update, and an observer with its result. Each operation is a name and a value.
    type Case = (&'static str, [&'static str; 2], [&'static str; 2], &'static str);

    const CASES: [Case; 13] = [
        ("cas-register", ["write", "1"], ["read", "null"], "1"),
        ("cas-register", ["w", "1"], ["r", "null"], "1"),
        ("cas-register", ["write", "1"], ["cas", "[1,2]"], "[1,2]"),
        ("kv-append", ["append", r#""a""#], ["get", "null"], r#""a""#),
        ("set", ["add", "1"], ["contains", "1"], "true"),
        ("counter", ["add", "1"], ["read", "null"], "1"),
        ("queue", ["enqueue", "1"], ["dequeue", "null"], "1"),
        ("unordered-queue", ["enqueue", "1"], ["drain", "null"], "[1]"),
        ("log", ["append", "0"], ["read", "null"], "[0]"),
        (
            "multi-register",
            ["txn", r#"[["w",1,1]]"#],
            ["txn", r#"[["r",1,null]]"#],
            r#"[["r",1,1]]"#,
        ),
        ("rw-register", ["txn", r#"[["w",1,1]]"#], ["txn", r#"[["r",1,null]]"#], r#"[["r",1,1]]"#),
        (
            "list-append",
            ["txn", r#"[["append",1,1]]"#],
            ["txn", r#"[["append",2,1],["r",1,null]]"#],
            r#"[["append",2,1],["r",1,[1]]]"#,
        ),
        (
            "revisioned-kv",
            ["put", r#"{"key":"k","value":"a"}"#],
            ["range", r#"{"key":"k"}"#],
            r#"{"revision":2,"kvs":[{"key":"k","value":"a","mod_revision":2}]}"#,
        ),
    ];

    fn operation(process: u32, [f, argument]: [&str; 2], kind: &str, result: &str) -> String {
        let event = |kind, value| {
            format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#) + "\n"
        };
        event("invoke", argument) + &event(kind, result)
    }

    fn verdict(history: &str, model: &str, min_ok: Option<u64>) -> Overall {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, history).unwrap();
        let rules =
            HistoryRules { model: Some(model.parse().unwrap()), min_ok, ..Default::default() };
        history_file(&HistorySource::path(file.path()), &rules, Options::default()).unwrap().verdict
    }

    #[test]
    fn a_history_that_observes_in_vain_is_unknown() {
        for (model, update, observer, result) in CASES {
            let acknowledgement = if update[0] == "put" { r#"{"revision":2}"# } else { update[1] };
            let updated = operation(0, update, "ok", acknowledgement);
            assert_eq!(verdict(&updated, model, None), Valid, "{updated}");

            for kind in ["fail", "info"] {
                let history = updated.clone() + &operation(1, observer, kind, observer[1]);
                for (min_ok, expected) in [(None, Unknown), (Some(1), Unknown), (Some(0), Valid)] {
                    assert_eq!(verdict(&history, model, min_ok), expected, "{history}");
                }
            }

            let history = updated + &operation(1, observer, "ok", result);
            assert_eq!(verdict(&history, model, None), Valid, "{history}");
        }
    }

    #[test]
    fn a_failed_comparison_is_an_observation() {
        let tried = operation(0, ["write", "1"], "ok", "1")
            + &operation(1, ["read", "null"], "fail", "null");
        for (error, expected) in [("precondition-failed", Valid), ("unavailable", Unknown)] {
            let result = format!(r#"[2,3],"error":"{error}""#);
            let history = tried.clone() + &operation(2, ["cas", "[2,3]"], "fail", &result);
            assert_eq!(verdict(&history, "cas-register", None), expected, "{error}");
        }
    }
}
