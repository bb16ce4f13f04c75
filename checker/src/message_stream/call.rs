//! Decodes the operations of a message stream into typed requests and replies.

use crate::history::{Operation, Outcome};
use crate::value::Value;
use crate::value::object::Object;

/// A position in the history.
pub(super) type Time = u64;

pub(super) struct Call<'a> {
    pub operation: &'a Operation,
    pub request: Request,
    /// The reply; empty unless the call succeeded.
    pub reply: Reply,
    pub start: Time,
    /// The time of the reply; `None` unless the call succeeded.
    pub end: Option<Time>,
    /// Whether the call definitely had no effect.
    pub has_failed: bool,
}

pub(super) enum Request {
    Create(Config),
    Publish(Publish),
    Delete {
        sequence: i64,
    },
    Purge {
        subject: Option<String>,
        before: i64,
        keeps: bool,
    },
    /// Reads from the sequence number `from`, or the subject's latest message if `from` is `None`.
    Read {
        subject: Option<String>,
        from: Option<i64>,
        source: Source,
    },
    Scan {
        node: String,
        until: Option<i64>,
        source: Source,
    },
    /// An empty `subjects` selects all subjects.
    Subscribe {
        consumer: String,
        subjects: Vec<String>,
    },
    Unsubscribe {
        consumer: String,
    },
    Fetch {
        consumer: String,
    },
    Ack {
        consumer: String,
        sequences: Vec<i64>,
    },
    /// An operation that changes nothing on which the rules depend.
    Other,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Config {
    pub policy: Policy,
    pub max_messages: Option<i64>,
    pub max_per_subject: Option<i64>,
    pub expires: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Policy {
    #[default]
    Limits,
    Interest,
    WorkQueue,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Origin,
    Mirror,
}

#[derive(PartialEq, Eq)]
pub(super) struct Publish {
    pub subject: String,
    pub value: String,
    pub deduplicate: bool,
    pub after: Option<i64>,
    pub subject_after: Option<i64>,
    pub rollup: bool,
    pub expires: bool,
}

/// A message as a reply shows it.
pub(super) struct Seen {
    pub sequence: i64,
    pub subject: String,
    pub value: String,
}

#[derive(Default)]
pub(super) struct Reply {
    /// The returned messages. For a publish, this is the published message.
    pub messages: Vec<Seen>,
    pub is_duplicate: bool,
    pub last: Option<i64>,
    pub behind: Option<i64>,
    pub pending: Option<i64>,
}

impl Reply {
    pub fn is_drained(&self) -> bool {
        self.pending == Some(0) && self.messages.is_empty()
    }
}

fn has_failed(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Failed(_))
}

/// The earliest time at which the stream may have been dropped.
pub(super) fn dropping(operations: &[&Operation]) -> Option<Time> {
    operations.iter().find(|it| &*it.f == "drop" && !has_failed(it)).map(|it| it.invoked.position)
}

/// Decodes a stream's operations, in the order of their invocations.
///
/// The model guarantees nothing once the stream may have been dropped, so later replies are
/// discarded. So is everything from the time `until` on.
pub(super) fn parse_all<'a>(
    operations: &[&'a Operation],
    until: Time,
) -> Result<Vec<Call<'a>>, String> {
    let dropped = dropping(operations).unwrap_or(Time::MAX);
    let is_reuse =
        |it: &&&Operation| &*it.f == "create" && it.invoked.position > dropped && !has_failed(it);
    if let Some(again) = operations.iter().find(is_reuse) {
        return Err(format!("line {}: its name is reused after a `drop`", again.invoked.line));
    }

    let until = until.min(dropped);
    let parse = |operation: &'a Operation| -> Result<Call<'a>, String> {
        let request = request(&operation.f, Object::of(&operation.input)?)?;
        let (reply, end) = match (&operation.outcome, operation.completed) {
            (Outcome::Ok(value), Some(end)) if end.position < until => {
                (reply(&request, value)?, Some(end.position))
            }
            _ => (Reply::default(), None),
        };
        let (start, has_failed) = (operation.invoked.position, has_failed(operation));
        Ok(Call { operation, request, reply, start, end, has_failed })
    };
    let before = operations.iter().take_while(|it| it.invoked.position < until);
    before.map(|it| parse(it).map_err(|why| format!("line {}: {why}", it.invoked.line))).collect()
}

fn required<T>(name: &str, field: Option<T>) -> Result<T, String> {
    field.ok_or_else(|| format!("`{name}` is missing"))
}

fn request(f: &str, mut fields: Object) -> Result<Request, String> {
    let it = &mut fields;
    let consumer = |it: &mut Object| required("consumer", it.text("consumer")?);
    let source = |it: &mut Object| {
        let is_mirror = it.text("via")?.is_some_and(|via| via == "mirror");
        Ok::<_, String>(if is_mirror { Source::Mirror } else { Source::Origin })
    };

    let request = match f {
        "create" => Request::Create(Config {
            policy: match it.text("retention")?.as_deref() {
                None | Some("limits") => Policy::Limits,
                Some("interest") => Policy::Interest,
                Some("work-queue") => Policy::WorkQueue,
                Some(other) => return Err(format!("unknown retention {other:?}")),
            },
            max_messages: it.positive("max_messages")?,
            max_per_subject: it.positive("max_per_subject")?,
            expires: it.positive("ttl")?.is_some(),
        }),
        "publish" | "fence" => Request::Publish(Publish {
            subject: it.text("subject")?.unwrap_or_default(),
            value: required("value", it.raw("value"))?,
            deduplicate: it.flag("deduplicate")?,
            after: it.int("after")?,
            subject_after: it.int("subject_after")?,
            rollup: it.flag("rollup")?,
            expires: it.positive("ttl")?.is_some(),
        }),
        "delete" => Request::Delete { sequence: required("sequence", it.int("sequence")?)? },
        "purge" => Request::Purge {
            subject: it.text("subject")?,
            before: it.positive("before")?.unwrap_or(i64::MAX),
            keeps: it.positive("keep")?.is_some(),
        },
        "read" => Request::Read {
            subject: it.text("subject")?,
            from: it.int("from")?,
            source: source(it)?,
        },
        "scan" => Request::Scan {
            until: it.int("until")?,
            node: it.text("node")?.unwrap_or_default(),
            source: source(it)?,
        },
        "subscribe" => Request::Subscribe {
            consumer: consumer(it)?,
            subjects: it.list("subjects", "strings", |item| item.as_name().map(str::to_owned))?,
        },
        "unsubscribe" => Request::Unsubscribe { consumer: consumer(it)? },
        "fetch" => Request::Fetch { consumer: consumer(it)? },
        "ack" => Request::Ack {
            consumer: consumer(it)?,
            sequences: it.list("sequences", "integers", Value::as_int)?,
        },
        "nak" | "drop" => return Ok(Request::Other),
        _ => return Err(format!("{f} is not one of {}", super::OPERATIONS.join(", "))),
    };

    // These fields affect only the client, and can be ignored. Any other unknown field is an error,
    // because it might allow the server to remove messages.
    let hints = ["limit", "drain", "mirror", "bucket", "max_pending", "variant"];
    let unknown = fields.names().find(|name| !hints.contains(name));
    unknown.map_or(Ok(request), |name| Err(format!("unknown field `{name}` of {f}")))
}

fn reply(request: &Request, value: &Value) -> Result<Reply, String> {
    let sequence = |it: &mut Object| required("sequence", it.positive("sequence")?);
    match request {
        Request::Publish(Publish { subject, value: sent, .. }) => {
            let it = &mut Object::of(value)?;
            let own =
                Seen { sequence: sequence(it)?, subject: subject.clone(), value: sent.clone() };
            Ok(Reply {
                messages: vec![own],
                is_duplicate: it.flag("duplicate")?,
                ..Reply::default()
            })
        }
        Request::Read { .. } | Request::Scan { .. } | Request::Fetch { .. } => {
            let it = &mut Object::of(value)?;
            let seen = |mut it: Object| {
                let subject = it.text("subject")?.unwrap_or_default();
                let value = required("value", it.raw("value"))?;
                Ok(Seen { sequence: sequence(&mut it)?, subject, value })
            };
            let messages: Result<_, String> =
                it.objects("messages")?.into_iter().map(seen).collect();
            let (last, behind, pending) = (it.int("last")?, it.int("behind")?, it.int("pending")?);
            let until = if let Request::Scan { until, .. } = request { *until } else { None };
            let behind = behind.or(last.filter(|_| last < until));
            match it.names().find(|name| *name != "replica") {
                Some(name) => Err(format!("unknown field `{name}` in the reply")),
                None => {
                    Ok(Reply { messages: messages?, is_duplicate: false, last, behind, pending })
                }
            }
        }
        _ => Ok(Reply::default()),
    }
}

/// The successful calls, each with the time of its reply, sorted by that time.
pub(super) fn by_end<'a>(calls: &'a [Call<'a>]) -> Vec<(Time, &'a Call<'a>)> {
    let mut ended: Vec<_> = calls.iter().filter_map(|it| Some((it.end?, it))).collect();
    ended.sort_by_key(|(end, _)| *end);
    ended
}
