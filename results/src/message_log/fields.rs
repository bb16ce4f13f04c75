//! The fields of a JSON message, abridged for the message log.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;
use serde_json::value::RawValue;

/// A longer value is abridged, and a field with a longer name is left out.
const VALUE_BYTES_MAX: usize = 48;
/// What remains of a long string.
const KEPT_CHARS: usize = 24;
/// No further field is added to an object of this size.
const BYTES_MAX: usize = 600;
const DEPTH_MAX: usize = 6;

/// The fields that pair a reply with its request. They are stored, but not shown.
pub(super) const REQUEST_ID: &str = "msg_id";
pub(super) const REPLY_ID: &str = "in_reply_to";

/// A JSON object on one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fields(Arc<str>);

impl Fields {
    /// The fields of an envelope's `body`, or else of the message itself. `None` unless it is a JSON
    /// object with something to show.
    pub fn of_message(message: &[u8]) -> Option<Fields> {
        #[derive(Deserialize)]
        struct Envelope<'a> {
            #[serde(borrow)]
            body: Members<'a>,
        }

        let text = str::from_utf8(message).ok()?;
        match serde_json::from_str::<Envelope<'_>>(text) {
            Ok(envelope) => Fields::of_members(envelope.body),
            Err(_) => Fields::of_object(text),
        }
    }

    /// The fields of a JSON object, likewise.
    pub fn of_object(text: &str) -> Option<Fields> {
        Fields::of_members(serde_json::from_str(text).ok()?)
    }

    /// The log has the type as `kind`. A leading underscore marks an encoded payload.
    fn of_members(Members(mut all): Members<'_>) -> Option<Fields> {
        all.retain(|(name, _)| name.get() != "\"type\"" && !name.get().starts_with("\"_"));
        (!all.is_empty()).then(|| {
            let mut out = String::with_capacity(2 * VALUE_BYTES_MAX);
            push_object(&mut out, &all, 1);
            Fields(out.into())
        })
    }

    /// The values of some fields, as JSON.
    pub(super) fn get<const N: usize>(&self, names: [&str; N]) -> [Option<&str>; N] {
        let Members(all) = serde_json::from_str(&self.0).unwrap_or_default();
        names.map(|wanted| {
            all.iter().find(|(name, _)| bare(name) == wanted).map(|(_, value)| value.get())
        })
    }
}

fn bare(name: &RawValue) -> &str {
    name.get().strip_circumfix("\"", "\"").unwrap_or(name.get())
}

fn push_object(out: &mut String, members: &[(&RawValue, &RawValue)], depth: usize) {
    let (start, mut is_whole) = (out.len(), true);
    for (name, value) in members {
        let is_id = [REQUEST_ID, REPLY_ID].contains(&bare(name)) && depth == 1;
        if !is_id && (out.len() > BYTES_MAX || name.get().len() > VALUE_BYTES_MAX) {
            is_whole = false;
            continue;
        }
        out.extend([if out.len() == start { "{" } else { "," }, name.get(), ":"]);
        push_value(out, value.get(), depth);
    }

    let opening = if out.len() == start { "{" } else { "," };
    match is_whole {
        true if opening == "{" => out.push_str("{}"),
        true => out.push('}'),
        false => out.extend([opening, r#""…":"…"}"#]),
    }
}

fn push_value(out: &mut String, value: &str, depth: usize) {
    if value.len() <= VALUE_BYTES_MAX && !value.contains(['\n', '\r']) {
        return out.push_str(value);
    }

    let abridged = match value.as_bytes()[0] {
        b'{' if depth < DEPTH_MAX
            && let Ok(Members(members)) = serde_json::from_str(value) =>
        {
            return push_object(out, &members, depth + 1);
        }
        b'[' if let Ok(items) = serde_json::from_str::<Vec<IgnoredAny>>(value) => match items.len()
        {
            1 => "[1 item]".to_owned(),
            count => format!("[{count} items]"),
        },
        b'"' if let Ok(text) = serde_json::from_str::<String>(value) => {
            match text.char_indices().nth(KEPT_CHARS) {
                Some((end, _)) => format!("{}…", &text[..end]),
                None => text,
            }
        }
        _ => "…".to_owned(),
    };
    let _ = write!(out, "{}", Json::from(abridged));
}

/// `term=5 granted=false`. Values are JSON, and control characters are not escaped any further.
impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Members(all) = serde_json::from_str(&self.0).unwrap_or_default();
        let shown = all.iter().filter(|(name, _)| ![REQUEST_ID, REPLY_ID].contains(&bare(name)));
        for (at, (name, value)) in shown.enumerate() {
            let gap = if at == 0 { "" } else { " " };
            let is_count = value.get().starts_with("\"[") && value.get().ends_with("]\"");
            write!(f, "{gap}{}={}", bare(name), if is_count { bare(value) } else { value.get() })?;
        }
        Ok(())
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let raw: &RawValue = serde_json::from_str(&self.0).map_err(serde::ser::Error::custom)?;
        raw.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Fields, D::Error> {
        Ok(Fields(<Box<RawValue>>::deserialize(deserializer)?.get().into()))
    }
}

/// The names and values of an object, in their order and unparsed.
#[derive(Default)]
struct Members<'a>(Vec<(&'a RawValue, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for Members<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::with_capacity(8)))
    }
}

impl<'de: 'a, 'a> Visitor<'de> for Members<'a> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Members<'a>, A::Error> {
        while let Some(member) = map.next_entry::<&'de RawValue, &'de RawValue>()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn shown(message: &str) -> Option<String> {
        Fields::of_message(message.as_bytes()).map(|it| it.to_string())
    }

    #[test]
    fn fields_keep_their_order_and_long_values_are_abridged() {
        let vote = r#"{"src":"n1","body":{"type":"vote","term":5,"msg_id":1,"granted":false,"_raft":"CAY="}}"#;
        assert_eq!(shown(vote).unwrap(), "term=5 granted=false");

        let long =
            json!({"a": "ä".repeat(99), "b": vec![1000; 30], "c": {"d": "x".repeat(99), "e": [1]}});
        let (a, d) = ("ä".repeat(KEPT_CHARS), "x".repeat(KEPT_CHARS));
        assert_eq!(
            shown(&long.to_string()).unwrap(),
            format!(r#"a="{a}…" b=[30 items] c={{"d":"{d}…","e":[1]}}"#)
        );
        assert_eq!([r#"{"type":"ping"}"#, "[1]", "\0", "{"].map(shown), [None, None, None, None]);
    }

    fn any_json() -> impl Strategy<Value = Json> {
        let leaf = prop_oneof![any::<i64>().prop_map(Json::from), ".{0,70}".prop_map(Json::from)];
        leaf.prop_recursive(9, 300, 20, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..9).prop_map(Json::from),
                prop::collection::btree_map(".{0,60}", inner, 0..20).prop_map(|it| json!(it)),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]

        #[test]
        fn any_message_gives_one_short_line_of_json_with_its_id(value in any_json()) {
            let message = json!({"body": {"a": value, "b": value, "msg_id": 7}});
            let pretty = serde_json::to_vec_pretty(&message).unwrap();
            let fields = Fields::of_message(&pretty).unwrap();

            let line = serde_json::to_string(&fields).unwrap();
            prop_assert!(line.len() < 2 * BYTES_MAX && !line.contains('\n'), "{line}");
            prop_assert_eq!(fields.get([REQUEST_ID]), [Some("7")]);
            prop_assert_eq!(serde_json::from_str::<Fields>(&line).unwrap(), fields);
        }
    }
}
