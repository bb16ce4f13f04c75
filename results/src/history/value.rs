//! Conversion of JSON and command-line text to the checker's values.

use checker::value::Value;
use serde_json::Value as Json;

use super::{decimal, edn, numbers};

/// Converts JSON to the checker's value.
///
/// JSON has one numeric type, so `1.0` equals `1`. Objects, and numbers that are not an `i64`, are
/// compared by their canonical text.
pub fn json_to_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(truth) => Value::Bool(*truth),
        Json::String(text) => match numbers::unmarked(text) {
            Some(number) => decimal::of_json(number),
            None => Value::text(text),
        },
        Json::Array(items) => Value::list(items.iter().map(json_to_value)),
        Json::Number(number) => match number.as_i64() {
            Some(int) => Value::Int(int),
            None => decimal::of_json(&number.to_string()),
        },
        Json::Object(_) => {
            let mut text = String::new();
            write_canonical(json, &mut text);
            Value::Other(text.into())
        }
    }
}

/// Parses a value from the command line: JSON, or else EDN.
///
/// # Errors
/// It is neither.
pub fn parse_value(text: &str) -> Result<Value, String> {
    let marked = numbers::marked(text.as_bytes());
    let problem = match serde_json::from_slice::<Json>(&marked) {
        Ok(json) => return Ok(json_to_value(&json)),
        Err(error) => format!("not JSON: {error}"),
    };
    match edn::one_form(text.as_bytes()) {
        // A bare word is more likely a typo than an EDN symbol.
        Ok((form, rest))
            if rest.trim_ascii().is_empty()
                && !matches!(
                    text.trim_ascii_start().bytes().next(),
                    Some(b'a'..=b'z' | b'A'..=b'Z')
                ) =>
        {
            form.into_value().map_err(|_| problem)
        }
        _ => Err(problem),
    }
}

/// Writes JSON with sorted keys and canonical numbers. The recursion is bounded, because the
/// parsers limit nesting.
fn write_canonical(json: &Json, out: &mut String) {
    match json {
        Json::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|&(key, _)| key);
            out.push('{');
            for (at, (key, value)) in fields.into_iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                out.push_str(&Value::text(key).to_string());
                out.push(':');
                write_canonical(value, out);
            }
            out.push('}');
        }
        Json::Array(items) => {
            out.push('[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                write_canonical(item, out);
            }
            out.push(']');
        }
        scalar => out.push_str(&json_to_value(scalar).to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_are_equal_however_they_are_written() {
        let value = |text: &str| json_to_value(&serde_json::from_str(text).unwrap());
        for (a, b, equal) in [
            ("1", "1.0", true),
            ("1", "\"1\"", false),
            ("-0.0", "0", true),
            ("{\"b\":1,\"a\":[2.0]}", "{ \"a\": [2], \"b\": 1 }", true),
            ("{\"a\":1}", "{\"a\":2}", false),
            ("1.5", "1.50", true),
            ("18446744073709551615", "18446744073709551614", false),
            ("9223372036854775807", "9223372036854775806", false),
            ("null", "[]", false),
        ] {
            assert_eq!(value(a) == value(b), equal, "{a} and {b}");
        }
        assert_eq!(value("18446744073709551615").to_string(), "18446744073709551615");
    }
}
