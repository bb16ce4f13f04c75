//! Reads JSON fields whose order is known. It declines anything unusual, such as an escape.

use serde_json::Value as Json;

/// The unread rest of a line.
pub(super) struct Cursor<'a>(pub &'a str);

impl<'a> Cursor<'a> {
    /// Skips this text, if it comes next.
    pub fn skip(&mut self, text: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(text)?;
        Some(())
    }

    /// Reads the value after `prefix`, or returns the default if the prefix does not come next.
    pub fn optional<T: Default>(
        &mut self,
        prefix: &str,
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        if self.skip(prefix).is_some() { read(self) } else { Some(T::default()) }
    }

    /// An unsigned integer within an object or array.
    pub fn number(&mut self) -> Option<u64> {
        let end = self.0.bytes().position(|byte| !byte.is_ascii_digit())?;
        let (digits, rest) = self.0.split_at(end);
        let number = digits.parse().ok().filter(|_| rest.starts_with([',', ']', '}']))?;
        self.0 = rest;
        Some(number)
    }

    /// An array of at least one number.
    pub fn numbers(&mut self) -> Option<Vec<u64>> {
        self.skip("[")?;
        let mut numbers = vec![self.number()?];
        while self.skip(",").is_some() {
            numbers.push(self.number()?);
        }
        self.skip("]").map(|()| numbers)
    }

    /// A string without escapes.
    pub fn text(&mut self) -> Option<&'a str> {
        let inner = self.0.strip_prefix('"')?;
        let end = inner.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
        let (text, rest) = inner.split_at(end);
        self.0 = rest.strip_prefix('"')?;
        Some(text)
    }

    /// Any value.
    pub fn value(&mut self) -> Option<Json> {
        let scalar = self.skip("null").map(|()| Json::Null);
        let scalar = scalar.or_else(|| self.text().map(Json::from));
        scalar.or_else(|| self.number().map(Json::from)).or_else(|| {
            let mut values = serde_json::Deserializer::from_str(self.0).into_iter();
            let value = values.next()?.ok()?;
            self.0 = &self.0[values.byte_offset()..];
            Some(value)
        })
    }
}
