//! A streaming parser for the EDN that Jepsen writes.
//!
//! Events are top-level maps, or the elements of one top-level vector or list. Clojure also prints
//! syntax that EDN lacks (`#object[…]`, regexes, `#<…>`). Such syntax is parsed as the closest EDN
//! form or as [`Form::Unreadable`], so it causes an error only in a field that a checker reads.
//! Metadata is dropped. The depth and size of a form are bounded, so no input can exhaust the stack
//! or memory.
//!
//! See <https://github.com/edn-format/edn> and <https://clojure.org/reference/reader>.

mod escapes;

use std::io::{self, BufRead, Read as _};
use std::sync::Arc;

use checker::value::Value;
use escapes::unescaped;

use super::decimal;
use super::form::Form;
use super::limits::NESTING_MAX;

/// The first keywords of a file are shared, since every event repeats them.
const KEYWORDS_MAX: usize = 32;

/// Why a form could not be read.
#[derive(Debug)]
pub(super) enum EdnError {
    /// A syntax error, with its line.
    Malformed(u64, String),
    /// The input ended inside the form that starts on line `began`.
    Truncated {
        began: u64,
        ends_with_newline: bool,
    },
    Io(io::Error),
}

pub(super) struct EdnReader<R> {
    source: R,
    line: u64,
    /// The line on which the current top-level form began.
    began: u64,
    /// Bytes of the current top-level form so far.
    form_bytes: usize,
    form_bytes_max: usize,
    last_byte: u8,
    /// The delimiter that closes the collection around all events, and the line that opened it.
    closing: Option<u8>,
    opened: u64,
    state: State,
    /// The latest token.
    token: Vec<u8>,
    keywords: Vec<Arc<str>>,
}

#[derive(PartialEq)]
enum State {
    Start,
    Forms,
    Ended,
}

impl<R: BufRead> EdnReader<R> {
    pub fn new(source: R, form_bytes_max: usize) -> Self {
        EdnReader {
            source,
            line: 1,
            began: 1,
            form_bytes: 0,
            form_bytes_max,
            last_byte: b'\n',
            closing: None,
            opened: 1,
            state: State::Start,
            token: Vec::new(),
            keywords: Vec::new(),
        }
    }

    pub fn source(&mut self) -> &mut R {
        &mut self.source
    }

    /// The next event's form and the line on which it begins; `None` at the end.
    pub(crate) fn next_form(&mut self) -> Result<Option<(u64, Form)>, EdnError> {
        loop {
            self.form_bytes = 0;
            self.skip_blank()?;
            self.began = self.line;
            let Some(byte) = self.peek()? else {
                if self.closing.is_none() {
                    return Ok(None);
                }
                if self.last_byte == b'\n' {
                    self.began = self.opened;
                }
                return Err(self.truncated());
            };
            if self.state == State::Start {
                self.state = State::Forms;
                if byte == b'[' || byte == b'(' {
                    self.closing = Some(if byte == b'[' { b']' } else { b')' });
                    self.opened = self.line;
                    self.bump()?;
                    continue;
                }
            }
            if self.state == State::Ended {
                return Err(self.malformed("trailing data after the end of the history"));
            }
            if self.closing == Some(byte) {
                self.bump()?;
                self.closing = None;
                self.state = State::Ended;
                continue;
            }
            let line = self.line;
            if let Some(form) = self.form(0)? {
                return Ok(Some((line, form)));
            }
        }
    }

    fn malformed(&self, problem: impl Into<String>) -> EdnError {
        EdnError::Malformed(self.line, problem.into())
    }

    fn truncated(&self) -> EdnError {
        EdnError::Truncated { began: self.began, ends_with_newline: self.last_byte == b'\n' }
    }

    #[inline]
    fn peek(&mut self) -> Result<Option<u8>, EdnError> {
        loop {
            match self.source.fill_buf() {
                Ok(buffer) => return Ok(buffer.first().copied()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(EdnError::Io(error)),
            }
        }
    }

    /// Consumes one byte.
    fn bump(&mut self) -> Result<(), EdnError> {
        let Some(byte) = self.peek()? else { return Err(self.truncated()) };
        self.line += u64::from(byte == b'\n');
        self.consume(1, byte)
    }

    #[inline]
    fn consume(&mut self, count: usize, last_byte: u8) -> Result<(), EdnError> {
        self.source.consume(count);
        self.last_byte = last_byte;
        self.form_bytes += count;
        if self.form_bytes > self.form_bytes_max {
            return Err(self.malformed(format!(
                "an event of more than {} bytes, which began on line {}",
                self.form_bytes_max, self.began
            )));
        }
        Ok(())
    }

    fn take(&mut self) -> Result<u8, EdnError> {
        let Some(byte) = self.peek()? else { return Err(self.truncated()) };
        self.bump()?;
        Ok(byte)
    }

    /// Skips white space, commas and comments, which do not count towards the size limit.
    /// Returns the next byte.
    #[inline]
    fn skip_blank(&mut self) -> Result<Option<u8>, EdnError> {
        let mut in_comment = false;
        while let Some(byte) = self.peek()? {
            match byte {
                b'\n' => (in_comment, self.line) = (false, self.line + 1),
                b';' => in_comment = true,
                _ if in_comment || byte == b',' || byte.is_ascii_whitespace() => {}
                _ => return Ok(Some(byte)),
            }
            self.source.consume(1);
            self.last_byte = byte;
        }
        Ok(None)
    }

    /// Reads one form; `None` for a discarded one (`#_`).
    fn form(&mut self, depth: usize) -> Result<Option<Form>, EdnError> {
        if depth >= NESTING_MAX {
            return Err(self.malformed(format!("a form nested more than {NESTING_MAX} deep")));
        }
        let Some(byte) = self.skip_blank()? else { return Err(self.truncated()) };
        let form = match byte {
            b'{' => self.map(depth)?,
            b'[' => Form::List(self.items(b']', depth)?),
            b'(' => Form::List(self.items(b')', depth)?),
            b'"' => {
                self.bump()?;
                self.string()?
            }
            b'\\' => self.character()?,
            b'#' => return self.dispatch(depth),
            b'^' => {
                self.bump()?;
                self.required_form(depth)?;
                self.required_form(depth)?
            }
            // Quote, unquote and deref prefixes are ignored.
            b'\'' | b'`' | b'~' | b'@' => {
                self.bump()?;
                self.required_form(depth)?
            }
            b'}' | b']' | b')' => {
                let close = char::from(byte);
                return Err(self.malformed(format!("a `{close}` without an opening bracket")));
            }
            _ => self.atom()?,
        };
        Ok(Some(form))
    }

    /// The next form that is not discarded, one level deeper.
    fn required_form(&mut self, depth: usize) -> Result<Form, EdnError> {
        loop {
            if let Some(form) = self.form(depth + 1)? {
                return Ok(form);
            }
        }
    }

    /// The forms between an opening bracket and `close`.
    fn items(&mut self, close: u8, depth: usize) -> Result<Vec<Form>, EdnError> {
        let mut items = Vec::new();
        self.each_item(close, depth, |item| items.push(item))?;
        Ok(items)
    }

    fn each_item(
        &mut self,
        close: u8,
        depth: usize,
        mut take: impl FnMut(Form),
    ) -> Result<(), EdnError> {
        self.bump()?;
        while self.skip_blank()? != Some(close) {
            if let Some(item) = self.form(depth + 1)? {
                take(item);
            }
        }
        self.bump()
    }

    fn map(&mut self, depth: usize) -> Result<Form, EdnError> {
        // An event has about this many fields.
        let (mut entries, mut key) = (Vec::with_capacity(if depth == 0 { 8 } else { 0 }), None);
        self.each_item(b'}', depth, |item| match key.take() {
            Some(key) => entries.push((key, item)),
            None => key = Some(item),
        })?;

        match key {
            Some(_) => Err(self.malformed("a map with a key that has no value")),
            None => Ok(Form::Map(entries)),
        }
    }

    /// Parses a `#` dispatch: a set, discard, regex, symbolic value, tagged form or unreadable
    /// object.
    fn dispatch(&mut self, depth: usize) -> Result<Option<Form>, EdnError> {
        self.bump()?;
        Ok(Some(match self.peek()? {
            None => return Err(self.truncated()),
            Some(b'{') => Form::Set(self.items(b'}', depth)?),
            Some(b'_') => {
                self.bump()?;
                self.required_form(depth)?;
                return Ok(None);
            }
            Some(b'"') => {
                self.bump()?;
                let pattern = String::from_utf8_lossy(&self.quoted()?).into_owned();
                Form::Atom(Value::Other(format!("#{}", Value::text(&pattern)).into()))
            }
            Some(b'<') => self.unreadable()?,
            Some(b'#') => {
                self.bump()?;
                let name = self.token()?;
                Form::Atom(Value::Other(format!("##{name}").into()))
            }

            // A var quote or a read-eval.
            Some(b'\'' | b'=') => {
                self.bump()?;
                Form::Tagged("'".to_owned(), Box::new(self.required_form(depth)?))
            }

            // A namespaced map.
            Some(b':') => {
                let token = self.token()?;
                let namespace = token.trim_start_matches(':');
                let Form::Map(mut entries) = self.required_form(depth)? else {
                    return Err(self.malformed(format!("`#{token}` without a map")));
                };
                for (key, _) in &mut entries {
                    if let Form::Atom(Value::Other(name)) = key
                        && let Some(name) = name.strip_prefix(':')
                        && !name.contains('/')
                        && !namespace.is_empty()
                    {
                        *key = Form::Atom(Value::Other(format!(":{namespace}/{name}").into()));
                    }
                }
                Form::Map(entries)
            }

            Some(_) => {
                let tag = self.token()?;
                if tag.is_empty() {
                    return Err(self.malformed("a `#` without a tag"));
                }
                Form::Tagged(tag, Box::new(self.required_form(depth)?))
            }
        }))
    }

    /// Skips `#<…>`, up to a balanced `>` that is followed by a delimiter other than `(`.
    fn unreadable(&mut self) -> Result<Form, EdnError> {
        let mut depth = 0_usize;
        loop {
            match self.take()? {
                b'<' => depth += 1,
                b'>' => {
                    depth = depth.saturating_sub(1);
                    let next = self.peek()?;
                    if depth == 0 && next.is_none_or(|next| is_delimiter(next) && next != b'(') {
                        break;
                    }
                }
                _ => {}
            }
        }
        Ok(Form::Unreadable("an unreadable object (`#<…>`)".to_owned()))
    }

    /// Reads the bytes up to the next delimiter into `token`.
    fn scan_token(&mut self) -> Result<(), EdnError> {
        self.token.clear();
        // A token that touches the end of the input may be truncated.
        while self.peek()?.is_some() {
            let buffer = self.source.fill_buf().map_err(EdnError::Io)?;
            let end = buffer.iter().position(|byte| is_delimiter(*byte));
            let count = end.unwrap_or(buffer.len());
            self.token.extend_from_slice(&buffer[..count]);

            self.consume(count, self.token.last().copied().unwrap_or(self.last_byte))?;
            if end.is_some() {
                return Ok(());
            }
        }
        Err(self.truncated())
    }

    fn token_text(&self) -> Result<&str, EdnError> {
        str::from_utf8(&self.token).map_err(|_| self.malformed("a token that is not UTF-8"))
    }

    fn token(&mut self) -> Result<String, EdnError> {
        self.scan_token()?;
        self.token_text().map(str::to_owned)
    }

    fn atom(&mut self) -> Result<Form, EdnError> {
        self.scan_token()?;
        let bytes = &self.token[..];
        if let Some(number) = small_integer(bytes) {
            return Ok(Form::Atom(Value::Int(number)));
        }
        let is_same =
            |it: &&Arc<str>| it.as_bytes().last() == bytes.last() && it.as_bytes() == bytes;
        if let Some(known) = self.keywords.iter().find(is_same) {
            return Ok(Form::Atom(Value::Other(Arc::clone(known))));
        }

        let token = self.token_text()?;
        let first = token.as_bytes().first().copied().unwrap_or_default();
        let second = token.as_bytes().get(1).copied().unwrap_or_default();
        let is_number =
            first.is_ascii_digit() || (b"+-".contains(&first) && second.is_ascii_digit());
        Ok(match token {
            "nil" => Form::Atom(Value::Null),
            "true" => Form::Atom(Value::Bool(true)),
            "false" => Form::Atom(Value::Bool(false)),
            _ if is_number => match decimal::of_edn(token) {
                Some(number) => Form::Atom(number),
                None => Form::Unreadable(format!("`{}` is not a number", token.escape_debug())),
            },
            ":" => return Err(self.malformed("a `:` without a name")),
            // Keywords keep their colon, so that they equal no string and no symbol.
            _ => {
                let name: Arc<str> = token.into();
                if self.state == State::Forms && self.keywords.len() < KEYWORDS_MAX {
                    self.keywords.push(Arc::clone(&name));
                }
                Form::Atom(Value::Other(name))
            }
        })
    }

    /// Parses a character literal into a canonical spelling.
    fn character(&mut self) -> Result<Form, EdnError> {
        self.bump()?;
        // The character after the backslash belongs to the literal, even if it is a delimiter.
        let mut bytes = vec![self.take()?];
        while let Some(byte) = self.peek()?.filter(|byte| !is_delimiter(*byte)) {
            bytes.push(byte);
            self.bump()?;
        }
        let name = String::from_utf8(bytes)
            .map_err(|_| self.malformed("a character that is not UTF-8"))?;
        let by_number = |digits: &str, base| {
            u32::from_str_radix(digits, base).ok().and_then(char::from_u32).map(String::from)
        };
        let text = match (name.as_str(), name.split_at_checked(1)) {
            ("newline", _) => "\n".to_owned(),
            ("space", _) => " ".to_owned(),
            ("tab", _) => "\t".to_owned(),
            ("return", _) => "\r".to_owned(),
            ("backspace", _) => "\u{8}".to_owned(),
            ("formfeed", _) => "\u{c}".to_owned(),
            // Clojure allows a lone surrogate, which is not a Rust `char`. It keeps its `\u`
            // spelling.
            (_, Some(("u", digits))) if digits.len() == 4 => {
                by_number(digits, 16).unwrap_or_else(|| name.to_lowercase())
            }
            (_, Some(("o", digits))) if !digits.is_empty() => {
                by_number(digits, 8).unwrap_or_else(|| name.clone())
            }
            _ => name,
        };
        let quoted = Value::text(&text).to_string();
        let shown = quoted.trim_matches('"');
        Ok(Form::Atom(Value::Other(format!("\\{shown}").into())))
    }

    /// The raw bytes of a string after its opening quote, with escapes intact.
    fn quoted(&mut self) -> Result<Vec<u8>, EdnError> {
        let mut bytes = Vec::new();
        loop {
            match self.take()? {
                b'"' => return Ok(bytes),
                b'\\' => bytes.extend([b'\\', self.take()?]),
                byte => bytes.push(byte),
            }
        }
    }

    /// A string after its opening quote.
    fn string(&mut self) -> Result<Form, EdnError> {
        let raw = self.quoted()?;
        let Ok(text) = String::from_utf8(raw) else {
            return Ok(Form::Unreadable("a string that is not UTF-8".to_owned()));
        };
        Ok(match text.contains('\\') {
            false => Form::Atom(Value::text(&text)),
            true => match unescaped(&text) {
                Ok(text) => Form::Atom(Value::text(&text)),
                Err(problem) => Form::Unreadable(problem),
            },
        })
    }
}

#[inline]
fn is_delimiter(byte: u8) -> bool {
    byte.is_ascii_whitespace()
        || matches!(byte, b',' | b'(' | b')' | b'[' | b']' | b'{' | b'}' | b'"' | b';')
}

/// A decimal integer that cannot overflow. A leading zero would make it octal.
fn small_integer(token: &[u8]) -> Option<i64> {
    if !matches!(token, [b'0'] | [b'1'..=b'9', ..]) || token.len() > 18 {
        return None;
    }
    token
        .iter()
        .try_fold(0, |number, it| it.is_ascii_digit().then(|| number * 10 + i64::from(it - b'0')))
}

/// Parses the first form of `text`, and returns it with the remaining bytes.
///
/// # Errors
/// A syntax error, or the text ends inside the form.
pub(super) fn one_form(text: &[u8]) -> Result<(Form, &[u8]), EdnError> {
    let mut rest = text;
    // The newline terminates a final token.
    let mut reader = EdnReader::new((&mut rest).chain(&b"\n"[..]), usize::MAX);
    let form = loop {
        if let Some(form) = reader.form(0)? {
            break form;
        }
    };
    Ok((form, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &[u8]) -> Result<Vec<(u64, Form)>, EdnError> {
        let mut reader = EdnReader::new(text, 1 << 16);
        let mut forms = Vec::new();
        while let Some(form) = reader.next_form()? {
            forms.push(form);
        }
        Ok(forms)
    }

    /// The value of a single form.
    fn value(text: &str) -> Value {
        let forms = read(format!("{{:v {text}}}\n").as_bytes());
        let mut forms = forms.unwrap_or_else(|error| panic!("{text}: {error:?}"));
        let Some((1, Form::Map(mut entries))) = forms.pop() else { panic!("{text}: no map") };
        let (_, form) = entries.pop().expect("an entry");
        form.into_value().unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn values_are_equal_as_edn_defines() {
        for (one, other, is_equal) in [
            ("#{1 2}", "#{2 1}", true),
            ("#{1 2}", "[1 2]", false),
            ("[1 2]", "(1 2)", true),
            ("{:a 1 :b #{1 2}}", "{:b #{2 1}, :a 1}", true),
            ("{1 2}", "{\"1\" 2}", false),
            ("{:a 1}", "{\"a\" 1}", false),
            (":a", "\"a\"", false),
            (":a", "a", false),
            ("\\u0041", "\\A", true),
            ("\\o101", "\\A", true),
            ("\\A", "\"A\"", false),
            ("\\newline", "\\u000a", true),
            ("\\(", "\\u0028", true),
            ("\\u", "\\u0075", true),
            ("\"q\\\"\\u00e9\\ud83d\\ude00\"", "\"q\\\"é😀\"", true),
            ("#_ 1 #_ #_ 2 3 4", "4", true),
            ("^{:m 1} [2]", "[2]", true),
            ("; note\n 4", "4", true),
            ("##NaN", "##NaN", true),
            ("##Inf", "##-Inf", false),
            ("#inst \"2026-01-01T00:00:00.000-00:00\"", "#inst \"2026-01-01T00:00:00Z\"", true),
            ("#uuid \"F8\"", "#uuid \"f8\"", true),
            ("#uuid \"f8\"", "\"f8\"", false),
            ("#ordered/set (1 2)", "#{2 1}", true),
            ("#ordered/map ([:a 1] [:b 2])", "{:b 2 :a 1}", true),
            ("#:x{:a 1}", "{:x/a 1}", true),
            ("nil", "[]", false),
        ] {
            assert_eq!(value(one) == value(other), is_equal, "{one} and {other}");
        }
    }

    #[test]
    fn clojure_syntax_beyond_edn_is_parsed() {
        for odd in [
            "#object[java.net.Socket 0x4b1c1ea0 \"java.net.Socket@4b1c1ea0\"]",
            "#object[jepsen.core$fn__123 0x7 \"x\"]",
            "#\"\\d+ (rows|\\\")\"",
            "#<ConnectException java.net.ConnectException: Connection refused (a->b)>",
            "#<Atom@1f: {:a #<X y>}>",
            "#error {:cause \"x\" :via [{:type E :at [a.b$c invoke \"b.clj\" 1]}] :trace [[T run \"T.java\" 829]]}",
            "#'user/x",
            "#function[clojure.core/inc]",
            "#jepsen.db.Primary{:a 1}",
            "1x",
            "\"\\q\"",
            "@#'a/b",
            "Infinity",
        ] {
            let forms = read(format!("{{:odd {odd}, :b 2}}\n{{:a 1}}\n").as_bytes()).unwrap();
            let [(1, Form::Map(entries)), (2, _)] = &forms[..] else { panic!("{odd}: {forms:?}") };
            assert_eq!(entries.len(), 2, "{odd}");
            assert_eq!(entries[1].1, Form::Atom(Value::Int(2)), "{odd}");
        }
    }

    #[test]
    fn one_form_returns_the_remaining_bytes() {
        let (form, rest) = one_form(b"[1 2]\t:timeout").unwrap();
        assert_eq!(
            (form.into_value().unwrap().to_string(), rest),
            ("[1,2]".to_owned(), &b"\t:timeout"[..])
        );
        assert_eq!(one_form(b"12").unwrap().1, b"");
        std::assert_matches!(one_form(b"[1"), Err(EdnError::Truncated { .. }));
        std::assert_matches!(one_form(b"]"), Err(EdnError::Malformed(..)));
    }

    #[test]
    fn an_event_has_the_line_on_which_it_starts() {
        let forms = read(b"\n[{:a 1\n :b 2}\n\n {:a 2}]\n").unwrap();
        assert_eq!(forms.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [2, 5]);
    }

    #[test]
    fn syntax_errors_name_their_line() {
        for (text, line, expected) in [
            ("{:a 1}\n{:a}\n", 2, "no value"),
            ("[{:a 1}]\n{:a 1}\n", 2, "after the end"),
            ("{:a 1}}\n", 1, "without an opening bracket"),
        ] {
            match read(text.as_bytes()) {
                Err(EdnError::Malformed(at, problem)) => {
                    assert_eq!(at, line, "{text}");
                    assert!(problem.contains(expected), "{text}: {problem}");
                }
                other => panic!("{text}: {other:?}"),
            }
        }
        std::assert_matches!(
            read(b"{:a 1}\n{:a [1"),
            Err(EdnError::Truncated { began: 2, ends_with_newline: false })
        );
    }

    #[test]
    fn depth_and_size_are_limited() {
        let deep = "[".repeat(1_000_000);
        std::assert_matches!(
            read(format!("{{:a {deep}").as_bytes()),
            Err(EdnError::Malformed(1, _))
        );
        let tags = "#_ ".repeat(20_000);
        std::assert_matches!(
            read(format!("{{:a {tags}").as_bytes()),
            Err(EdnError::Malformed(1, _))
        );
        let long = format!("{{:a 1}}\n{{:a \"{}\"}}", "x".repeat(1 << 16));
        std::assert_matches!(read(long.as_bytes()), Err(EdnError::Malformed(2, _)));
        let blank = format!("{{:a 1}}{}{{:a 2}}", "\n".repeat(1 << 17));
        assert_eq!(read(blank.as_bytes()).unwrap().len(), 2);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read(&bytes);
        }

        #[test]
        fn arbitrary_syntax_does_not_panic(text in "[\\[\\](){}#_:\"\\\\^'0-9a-eNM/+. ,;\n-]{0,80}") {
            let _ = read(text.as_bytes());
        }
    }
}
