//! The records of `operations.json`.

use serde_json::{Value as Json, json};

use super::Translated;
use super::record::Record;

const COMPACTED: &str = "required revision has been compacted";
const FUTURE_REVISION: &str = "required revision is a future revision";

type Fields = Vec<(&'static str, Json)>;

/// The shape of a step's result.
#[derive(Clone, Copy)]
enum Shape {
    Empty,
    Deleted,
    Kvs { keys_only: bool },
}

pub(super) fn translate(record: &mut Record, omit: &mut dyn FnMut(&str)) -> Translated {
    let is_answered = record.has("Output");
    let mut input = Record::from(record.take("Input"));
    let mut output = Record::from(record.take("Output"));
    let kind = input.take("Type");
    let (f, body) = match kind.as_str().unwrap_or_default() {
        "range" | "get" => ("range", "Range"),
        "txn" => ("txn", "Txn"),
        "leaseGrant" => ("lease-grant", "LeaseGrant"),
        "leaseRevoke" => ("lease-revoke", "LeaseRevoke"),
        "compact" => ("compact", "Compact"),
        "defragment" => ("defragment", "Defragment"),
        other => return Translated { f: format!("etcd:{other}"), input: Json::Null, output: None },
    };
    input.flatten(body);
    output.flatten(body);
    output.first(&["member-id", "MemberID"]);
    let (request, mut response) = match f {
        "range" => {
            let (mut request, shape) = range(&mut input);
            request.push(("revision", input.nonzero("Revision")));
            (request, result(&mut output, shape))
        }
        "txn" => txn(&mut input, &mut output),
        "compact" => (vec![("revision", input.int("Revision"))], Vec::new()),
        "defragment" => (Vec::new(), Vec::new()),
        _ => (vec![("lease", input.int("LeaseID"))], vec![("lease", output.nonzero("LeaseID"))]),
    };
    response.push(("revision", output.nonzero("Revision")));
    let input = input.finish(request);
    let may_be_refused = input.get("revision").is_some();
    let output = outcome(output, response, may_be_refused, omit).filter(|_| is_answered);
    Translated { f: f.to_owned(), input, output }
}

/// The translated response; `None` if the outcome is indeterminate.
fn outcome(
    mut output: Record,
    response: Fields,
    may_be_refused: bool,
    omit: &mut dyn FnMut(&str),
) -> Option<Json> {
    let (definite, error) = (output.nonzero("ClientError"), output.nonzero("Error"));
    let says =
        |error: &Json, text| may_be_refused && error.as_str().is_some_and(|it| it.contains(text));
    if says(&definite, COMPACTED) {
        return Some(json!({ "error": "compacted" }));
    }
    if says(&definite, FUTURE_REVISION) || says(&error, FUTURE_REVISION) {
        return Some(json!({ "error": "future-revision" }));
    }
    if says(&error, COMPACTED) {
        // Older versions of the suite do not record their compactions, so this error cannot be
        // checked.
        omit("reads that failed as compacted");
    } else if !definite.is_null() {
        omit("unknown `ClientError`s (taken as indeterminate)");
    } else if ["Persisted", "PartialResponse", "ResultUnknown"].iter().any(|it| output.flag(it)) {
        omit("partial responses (taken as indeterminate)");
    } else if error.is_null() {
        // A Go error value is marshalled as an object, often an empty one.
        let old_error = output.take("Err");
        return (old_error.is_null() || old_error == "").then(|| output.finish(response));
    }
    None
}

fn txn(input: &mut Record, output: &mut Record) -> (Fields, Fields) {
    let compare = input.records(&["Conditions", "Conds"]).into_iter().map(condition).collect();
    let mut branch = |names: &[&str]| -> (Vec<Json>, Vec<Shape>) {
        input.records(names).into_iter().map(step).unzip()
    };
    let success = branch(&["OperationsOnSuccess", "OpsOnSuccess", "Ops", "Operations"]);
    let failure = branch(&["OperationsOnFailure", "OpsOnFailure"]);
    let succeeded = output.first(&["Failure", "TxnResult"]) != true;
    let mut shapes = if succeeded { success.1 } else { failure.1 }.into_iter();
    let results = output.records(&["Results", "OpsResult"]).into_iter().map(|mut record| {
        let fields = result(&mut record, shapes.next().unwrap_or(Shape::Empty));
        record.finish(fields)
    });
    let list = |items: Vec<Json>| if items.is_empty() { Json::Null } else { items.into() };
    (
        vec![
            ("compare", list(compare)),
            ("success", success.0.into()),
            ("failure", list(failure.0)),
        ],
        vec![("succeeded", succeeded.into()), ("results", results.collect())],
    )
}

fn condition(mut record: Record) -> Json {
    let (key, revision) = (record.key(), record.int("ExpectedRevision"));
    let target = match record.nonzero("ExpectedVersion") {
        Json::Null => ("mod_revision", revision),
        version => ("version", version),
    };
    record.finish([("key", key), target])
}

fn step(mut record: Record) -> (Json, Shape) {
    let kind = record.take("Type");
    let (f, (mut fields, shape)) =
        match kind.as_str().unwrap_or_default().trim_end_matches("-operation") {
            "put" => {
                record.flatten("Put");
                let (key, value, lease) = (record.key(), record.value(), record.nonzero("LeaseID"));
                ("put", (vec![("key", key), ("value", value), ("lease", lease)], Shape::Empty))
            }
            "delete" => {
                record.flatten("Delete");
                ("delete", (vec![("key", record.key())], Shape::Deleted))
            }
            "range" | "get" => {
                record.flatten("Range");
                ("range", range(&mut record))
            }
            other => (other, (Vec::new(), Shape::Empty)),
        };
    fields.push(("f", f.into()));
    (record.finish(fields), shape)
}

fn range(record: &mut Record) -> (Fields, Shape) {
    let fields = vec![
        ("key", record.key()),
        ("end", record.nonzero("End")),
        ("prefix", record.nonzero("WithPrefix")),
        ("limit", record.nonzero("Limit")),
    ];
    (fields, Shape::Kvs { keys_only: record.flag("KeysOnly") })
}

fn result(record: &mut Record, shape: Shape) -> Fields {
    match shape {
        Shape::Empty => Vec::new(),
        Shape::Deleted => vec![("deleted", record.int("Deleted"))],
        Shape::Kvs { keys_only } => {
            let kvs = record.records(&["KVs", "Kvs"]).into_iter().map(|mut pair| {
                let key = pair.key();
                pair.into_kv(key, keys_only)
            });
            vec![("kvs", kvs.collect()), ("count", record.take("Count"))]
        }
    }
}
