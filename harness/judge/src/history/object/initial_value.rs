//! Suggests `--init` if a violation is explained by a non-null initial value.
//!
//! Users may not know that registers are assumed to start as null. If the first read of the
//! violating key returned an unwritten value, and the whole history is valid with that initial
//! value, the finding says so. The verdict is unchanged, because only the user knows the true
//! initial state.

use std::sync::Arc;

use checker::history::EventKind;
use checker::model::ModelKind;
use checker::value::Value;
use checker::verdict::Verdict;
use results::history::{HistoryReader, HistorySource};

use super::{CheckRequest, Judged};
use crate::history::findings::Extent;
use crate::history::init::Init;
use crate::history::model::Model;
use crate::history::object;
use crate::watch::Watch;

/// The hint to append to a violation, if the history is valid with another initial value.
pub fn hint(request: &CheckRequest<'_>, judged: &Judged, watch: &Arc<Watch>) -> Option<String> {
    let Some(Verdict::Violation(found)) = &judged.verdict else { return None };
    let is_register = judged.model == Model::Standard(ModelKind::CasRegister);
    // A pipe cannot be read twice.
    if request.init.is_some() || !is_register || !request.source.is_lasting() {
        return None;
    }
    let init = first_observed(request.source, found.key.as_ref(), watch)?;
    let retry = CheckRequest {
        model: Some(judged.model),
        init: Some(Init::Same(init.clone())),
        verify: false,
        ..request.clone()
    };
    let again = object::judge(&retry, watch).ok()?;
    let is_valid =
        matches!((again.verdict, again.extent), (Some(Verdict::Valid(_)), Extent::Whole));
    is_valid.then(|| {
        format!("the history is valid if the initial value was {init}: if so, pass --init '{init}'")
    })
}

/// The first non-null value observed on `key`, unless an operation that writes this value had
/// already been invoked.
fn first_observed(
    source: &HistorySource,
    key: Option<&Value>,
    watch: &Arc<Watch>,
) -> Option<Value> {
    let mut reader = HistoryReader::open_source(source, &watch.for_reader()).ok()?;
    let mut written: Vec<Value> = Vec::new();
    while let Some(piece) = reader.next_piece().ok()? {
        for timed in piece {
            let event = timed.event;
            if event.key.as_ref() != key {
                continue;
            }
            match (&*event.f, event.kind) {
                ("write", EventKind::Invoke) => written.push(event.value),
                ("cas", EventKind::Invoke) => {
                    if let Value::List(both) = &event.value {
                        written.extend(both.last().cloned());
                    }
                }
                ("read", EventKind::Ok) if event.value != Value::Null => {
                    return (!written.contains(&event.value)).then_some(event.value);
                }
                // A successful cas observes its expected value.
                ("cas", EventKind::Ok) => {
                    let expected = event.value.as_list()?.first()?.clone();
                    if expected != Value::Null {
                        return (!written.contains(&expected)).then_some(expected);
                    }
                }
                _ => {}
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;
    use crate::{HistoryRules, Options, history_file};

    /// The reason of the first check, for a sequential history of these operations.
    fn reason(operations: &[(&str, &str)]) -> String {
        let file = tempfile::Builder::new().suffix(".jsonl").tempfile().unwrap();
        let mut text = String::new();
        for (f, value) in operations {
            let given = if *f == "read" { "null" } else { value };
            for (kind, value) in [("invoke", given), ("ok", *value)] {
                let line = format!(r#""process":0,"type":"{kind}","f":"{f}","value":{value}"#);
                writeln!(text, "{{{line}}}").unwrap();
            }
        }
        std::fs::write(file.path(), text).unwrap();
        let judged = history_file(
            &HistorySource::path(file.path()),
            &HistoryRules::default(),
            Options::default(),
        );
        judged.unwrap().checks[0].reason.clone()
    }

    #[test]
    fn only_a_non_null_initial_value_gets_a_hint() {
        let began = reason(&[("read", "0"), ("write", "4"), ("read", "4")]);
        assert!(began.contains("--init '0'"), "{began}");
        let began = reason(&[("cas", "[0,1]"), ("read", "1")]);
        assert!(began.contains("--init '0'"), "{began}");
        for broken in [
            &[("read", "0"), ("write", "4"), ("read", "0")][..],
            &[("write", "4"), ("read", "0")],
            &[("write", "4"), ("read", "4"), ("read", "null")],
        ] {
            let reason = reason(broken);
            assert!(!reason.is_empty() && !reason.contains("--init"), "{broken:?}: {reason}");
        }
    }
}
