//! Identifies the fields of an operation record by their common names.
//!
//! Names are compared in lower case and without separators, so `startTime` equals `start_time`. A
//! timestamp's name may also have a prefix or a unit: `t_start`, `start_ns`, `started_at`.

use serde_json::Value as Json;

use super::fields::kind_of;
use super::timestamp;

/// The meaning of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// When the operation was called.
    Call,
    /// When it returned.
    Return,
    Client,
    /// The operation's name.
    Name,
    Key,
    /// The argument. Many tools also store the result of a read here.
    Value,
    /// The value that a cas expects.
    Expected,
    /// The value that a cas writes.
    New,
    Output,
    /// An object that holds the request.
    Input,
    /// Positional arguments, including the key.
    Arguments,
}

impl Role {
    /// The field names for this role, in order of precedence.
    fn names(self) -> &'static [&'static str] {
        match self {
            Role::Call => &[
                "call",
                "called",
                "invoke",
                "invoked",
                "invocation",
                "inv",
                "start",
                "started",
                "begin",
                "began",
                "issued",
                "sent",
                "enter",
            ],
            Role::Return => &[
                "return",
                "returned",
                "ret",
                "complete",
                "completed",
                "completion",
                "end",
                "ended",
                "finish",
                "finished",
                "stop",
                "stopped",
                "received",
                "exit",
            ],
            Role::Client => &[
                "client",
                "clientid",
                "process",
                "processid",
                "thread",
                "threadid",
                "worker",
                "workerid",
                "session",
            ],
            Role::Name => &["op", "f", "operation", "type", "kind", "action", "method", "name"],
            Role::Key => &["key", "k"],
            Role::Value => {
                &["value", "v", "val", "arg", "argument", "args", "input", "new", "newvalue"]
            }
            Role::Expected => &[
                "old", "oldvalue", "oldval", "expected", "expect", "from", "compare", "cmp",
                "prev", "previous", "current",
            ],
            Role::New => &["new", "newvalue", "newval", "desired", "to", "update", "swap"],
            Role::Output => &["output", "out", "response", "answer", "read", "result"],
            Role::Input => &["input", "request"],
            Role::Arguments => &["args", "arguments"],
        }
    }
}

/// Names that denote a timestamp only with a prefix or suffix: `request_time`, but not `request`.
const AFFIXED_TIME_NAMES: [(Role, &[&str]); 2] =
    [(Role::Call, &["request"]), (Role::Return, &["response", "resp", "ok", "commit"])];

const TIME_SUFFIXES: [&str; 13] = [
    "timestamp",
    "unixnano",
    "nanos",
    "micros",
    "millis",
    "seconds",
    "time",
    "sec",
    "ns",
    "us",
    "ms",
    "ts",
    "at",
];

const TIME_PREFIXES: [&str; 3] = ["time", "ts", "t"];

/// A name in lower case and without separators.
pub(super) fn normalised(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).collect::<String>().to_lowercase()
}

/// Compares `name` with the normalised name `wanted`, without allocating.
fn is_named(name: &str, wanted: &str) -> bool {
    let letters = name.chars().filter(|c| c.is_alphanumeric());
    letters.flat_map(char::to_lowercase).eq(wanted.chars())
}

/// The fields with a role, in order of precedence.
fn fields(record: &Json, role: Role) -> impl Iterator<Item = &Json> {
    let fields = record.as_object();
    role.names().iter().flat_map(move |wanted| {
        let named = fields.into_iter().flatten().filter(|(name, _)| is_named(name, wanted));
        named.map(|(_, value)| value)
    })
}

/// The first non-null field with this role.
pub(super) fn field(record: &Json, role: Role) -> Option<&Json> {
    fields(record, role).find(|value| !value.is_null())
}

/// Whether any field has the role, even a null one.
pub(super) fn has_field(record: &Json, role: Role) -> bool {
    fields(record, role).next().is_some()
}

/// The call or return time.
pub(super) fn time_in(record: &Json, role: Role) -> Option<i128> {
    if let Some(timestamp) = fields(record, role).find_map(timestamp::of) {
        return Some(timestamp);
    }
    let mut fields = record.as_object()?.iter();
    fields.find_map(
        |(name, value)| if is_time_field(name, role) { timestamp::of(value) } else { None },
    )
}

/// Whether there is a field for the call or return time.
pub(super) fn has_time(record: &Json, role: Role) -> bool {
    let names = record.as_object().into_iter().flatten().map(|(name, _)| name);
    has_field(record, role) || names.into_iter().any(|name| is_time_field(name, role))
}

/// Whether `name` is a timestamp's name with a prefix or suffix.
fn is_time_field(name: &str, role: Role) -> bool {
    let name = normalised(name);
    let by_unit = AFFIXED_TIME_NAMES.iter().find(|(known, _)| *known == role);
    let is_known = |name: &str| {
        role.names().contains(&name) || by_unit.is_some_and(|(_, names)| names.contains(&name))
    };
    let without_unit = |name: &str| -> Option<String> {
        TIME_SUFFIXES.iter().find_map(|unit| name.strip_suffix(unit)).map(str::to_owned)
    };
    let once = without_unit(&name);
    // `start_time_ns` has two suffixes.
    let twice = once.as_deref().and_then(without_unit);
    let mut prefixes = TIME_PREFIXES.iter().filter_map(|prefix| name.strip_prefix(prefix));
    [once, twice].iter().flatten().any(|name| is_known(name)) || prefixes.any(is_known)
}

/// Whether an object is an operation with its times, or one of Porcupine's events.
pub(super) fn is_operation(record: &Json) -> bool {
    let has_request = field(record, Role::Name).is_some() || field(record, Role::Input).is_some();
    (has_request && time_in(record, Role::Call).is_some()) || porcupine_event(record).is_some()
}

pub(super) fn looks_like_a_record(record: &Json) -> bool {
    is_event(record) || is_operation(record)
}

/// Whether an object has a valid event `type`.
pub(super) fn is_event(record: &Json) -> bool {
    let kind = record.get("type").and_then(Json::as_str);
    kind.is_some_and(|kind| kind_of(kind.as_bytes()).is_some())
}

/// The client, return flag, value and id of a `porcupine.Event`.
pub(super) fn porcupine_event(record: &Json) -> Option<(&Json, bool, &Json, &Json)> {
    let returns = match record.get("Kind")? {
        Json::Bool(returns) => *returns,
        Json::Number(kind) => kind.as_u64()? == 1,
        _ => return None,
    };
    Some((record.get("ClientId")?, returns, record.get("Value")?, record.get("Id")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_recognised_by_many_names() {
        for (call, returned) in [
            ("call", "return"),
            ("start_ns", "end_ns"),
            ("startTs", "endTs"),
            ("t_start", "t_end"),
            ("started_at", "finished_at"),
            ("call_time_ns", "return_time_ns"),
            ("request_time", "response_time"),
            ("startUnixNano", "endUnixNano"),
        ] {
            let record = serde_json::json!({call: 1, returned: 2, "request": 3, "response": 4});
            assert_eq!(time_in(&record, Role::Call), timestamp::of(&1.into()), "{call}");
            assert_eq!(time_in(&record, Role::Return), timestamp::of(&2.into()), "{returned}");
        }
        let record = serde_json::json!({"request": 3, "response": 4, "status": 5, "at": 6});
        assert_eq!((time_in(&record, Role::Call), time_in(&record, Role::Return)), (None, None));
    }
}
