//! Parses the canonical text of a JSON object or an EDN map into its entries.

use super::Value;

/// Maximum nesting, the same as for an event.
const DEPTH_MAX: u32 = 64;

/// The entries of a map, or `None` if the text is not a map.
pub(super) fn object_entries(json: &str) -> Option<Vec<(Value, Value)>> {
    let mut reader = Reader { text: json, at: 0 };
    let entries = reader.object(0)?;
    reader.skip_space();
    (reader.at == json.len()).then_some(entries)
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_space(&mut self) {
        while self.peek().is_some_and(|byte| byte.is_ascii_whitespace()) {
            self.at += 1;
        }
    }

    fn take(&mut self, byte: u8) -> Option<()> {
        self.skip_space();
        (self.peek()? == byte).then(|| self.at += 1)
    }

    fn object(&mut self, depth: u32) -> Option<Vec<(Value, Value)>> {
        self.take(b'{')?;
        let mut entries = Vec::new();
        if self.take(b'}').is_some() {
            return Some(entries);
        }
        loop {
            let name = self.value(depth + 1)?;
            // Skip JSON's `:` separator. A colon with a space before it and none after it starts an
            // EDN keyword instead.
            if self.peek() == Some(b':') || self.text[self.at..].trim_start().starts_with(": ") {
                self.take(b':')?;
            }
            entries.push((name, self.value(depth + 1)?));
            if self.take(b',').is_none() {
                self.take(b'}')?;
                return Some(entries);
            }
        }
    }

    fn value(&mut self, depth: u32) -> Option<Value> {
        if depth > DEPTH_MAX {
            return None;
        }
        self.skip_space();
        let start = self.at;
        match self.peek()? {
            b'"' => Some(Value::Text(self.string()?.into())),
            b'{' => {
                self.object(depth)?;
                Some(Value::Other(self.text[start..self.at].into()))
            }
            b'[' => self.items(b']', depth).map(Value::list),
            b'#' if self.text[start..].starts_with("#{") => {
                self.at += 1;
                self.items(b'}', depth).map(Value::set)
            }
            _ => {
                let token = self.token()?;
                // A tag, or the `#` of a regular expression, applies to the next value.
                if token.starts_with('#') && !token.starts_with("##") {
                    self.value(depth + 1)?;
                }
                Some(match &self.text[start..self.at] {
                    "null" | "nil" => Value::Null,
                    "true" => true.into(),
                    "false" => false.into(),
                    text => text.parse().map_or_else(|_| Value::Other(text.into()), Value::Int),
                })
            }
        }
    }

    /// The items between the bracket at the cursor and `close`.
    fn items(&mut self, close: u8, depth: u32) -> Option<Vec<Value>> {
        self.at += 1;
        let mut items = Vec::new();
        if self.take(close).is_some() {
            return Some(items);
        }
        loop {
            items.push(self.value(depth + 1)?);
            if self.take(b',').is_none() {
                self.take(close)?;
                return Some(items);
            }
        }
    }

    /// A number, keyword, symbol, character or tag.
    fn token(&mut self) -> Option<&str> {
        let start = self.at;
        if let Some(character) = self.text[start..].strip_prefix('\\') {
            self.at += 1 + character.chars().next()?.len_utf8();
        }
        while self.peek().is_some_and(|byte| !b" \t\r\n,]}\"".contains(&byte)) {
            self.at += 1;
        }
        (self.at > start).then(|| &self.text[start..self.at])
    }

    fn string(&mut self) -> Option<String> {
        if self.peek()? != b'"' {
            return None;
        }
        self.at += 1;
        let mut text = String::new();
        loop {
            let rest = &self.text[self.at..];
            let character = rest.chars().next()?;
            self.at += character.len_utf8();
            match character {
                '"' => return Some(text),
                '\\' => text.push(self.escaped()?),
                plain => text.push(plain),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        let kind = self.peek()?;
        self.at += 1;
        Some(match kind {
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'"' | b'\\' | b'/' => char::from(kind),
            b'u' => {
                let first = self.hex4()?;
                if (0xd800..0xdc00).contains(&first) {
                    if self.text.get(self.at..self.at + 2)? != "\\u" {
                        return None;
                    }
                    self.at += 2;
                    let second = self.hex4()?;
                    let low = second.checked_sub(0xdc00).filter(|low| *low < 0x400)?;
                    return char::from_u32(0x10000 + ((first - 0xd800) << 10) + low);
                }
                char::from_u32(first)?
            }
            _ => return None,
        })
    }

    fn hex4(&mut self) -> Option<u32> {
        let digits = self.text.get(self.at..self.at + 4)?;
        self.at += 4;
        u32::from_str_radix(digits, 16).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_are_parsed_and_other_text_is_rejected() {
        let entries = object_entries(r#" {"x":0,"yé\n\u00e9😀":[1,"a",null,{"b":2}],"z":1.5} "#);
        let expected = vec![
            ("x".into(), 0.into()),
            (
                "yé\né😀".into(),
                Value::list([1.into(), "a".into(), Value::Null, Value::Other(r#"{"b":2}"#.into())]),
            ),
            ("z".into(), Value::Other("1.5".into())),
        ];
        assert_eq!(entries, Some(expected));
        assert_eq!(object_entries("{}"), Some(Vec::new()));
        for wrong in ["", "[]", "{", "{\"a\"}", "{\"a\":}", "{\"a\":1}x", "{\"a\":\"\\ud800\"}"] {
            assert_eq!(object_entries(wrong), None, "{wrong}");
        }
        let other = |text: &str| Value::Other(text.into());
        let edn = object_entries(r#"{"a" :b,1 #{2,3},:c #uuid "x",[4] \,}"#);
        let expected = vec![
            ("a".into(), other(":b")),
            (1.into(), Value::set([2.into(), 3.into()])),
            (other(":c"), other("#uuid \"x\"")),
            (Value::list([4.into()]), other("\\,")),
        ];
        assert_eq!(edn, Some(expected));
        let deep = format!("{{\"a\":{}{}}}", "[".repeat(100), "]".repeat(100));
        assert_eq!(object_entries(&deep), None);
    }
}
