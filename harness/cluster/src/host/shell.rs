//! Shell quoting, for commands in messages.

use std::borrow::Cow;
use std::collections::BTreeMap;

use results::is_control;

/// Quotes a word if necessary. Control characters use the `$'...'` syntax.
pub fn quoted(text: &str) -> Cow<'_, str> {
    let is_plain = |char: char| char.is_alphanumeric() || "-_./:=@%+,".contains(char);
    if !text.is_empty() && text.chars().all(is_plain) {
        return Cow::Borrowed(text);
    }
    if !text.contains(is_control) {
        return Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")));
    }
    let mut out = "$'".to_owned();
    for char in text.chars() {
        match char {
            '\'' | '\\' => out.extend(['\\', char]),
            control if is_control(control) => {
                let mut bytes = [0; 4];
                for byte in control.encode_utf8(&mut bytes).bytes() {
                    out += &format!(r"\x{byte:02x}");
                }
            }
            other => out.push(other),
        }
    }
    Cow::Owned(out + "'")
}

/// A command with this input.
pub fn pipeline(argv: &[String], input: &str) -> String {
    let line = Vec::from_iter(argv.iter().map(|it| quoted(it))).join(" ");
    if input.is_empty() {
        return line;
    }

    let format = if input.contains('\n') { "%s\\n" } else { "%s" };
    let input = Vec::from_iter(input.lines().map(quoted)).join(" ");
    format!("printf '{format}' {input} | {line}")
}

/// A header's value may be a credential, so only those of content negotiation are shown.
pub fn is_hidden(header: &str) -> bool {
    !["content-type", "accept"].contains(&&*header.to_lowercase())
}

/// The command that makes an HTTP request.
pub fn curl(method: &str, url: &str, headers: &BTreeMap<String, String>, body: &str) -> String {
    let line = |(name, value): (&String, &String)| {
        let is_public = !is_hidden(name);
        let scheme = SCHEMES.iter().find(|it| value.starts_with(*it)).unwrap_or(&"");
        if is_public { format!("{name}: {value}") } else { format!("{name}: {scheme}VALUE") }
    };
    let mut lines = Vec::from_iter(headers.iter().map(line));
    if !body.is_empty() && !headers.keys().any(|it| it.eq_ignore_ascii_case("content-type")) {
        lines.push("Content-Type: application/json".to_owned());
    }

    // Without `-g`, curl expands brackets and braces in a URL.
    let mut words = vec!["curl", "-g", "-X", method, url];
    words.extend(lines.iter().flat_map(|it| ["-H", it]));
    if !body.is_empty() {
        words.extend(["--data-raw", body]);
    }
    Vec::from_iter(words.into_iter().map(quoted)).join(" ")
}

/// The authentication schemes of HTTP, which are no part of a secret.
pub const SCHEMES: [&str; 3] = ["Bearer ", "Basic ", "Token "];

/// Puts a text in place of the values that [`curl`] has hidden.
pub fn with_header_values(code: &str, value: &str) -> String {
    SCHEMES.iter().chain(&[""]).fold(code.to_owned(), |code, scheme| {
        code.replace(&format!(": {scheme}VALUE'"), &format!(": {scheme}{value}'"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_its_headers_without_credentials() {
        let headers =
            [("Accept", "x"), ("X-Token", "y")].map(|(name, it)| (name.into(), it.into()));
        assert_eq!(
            curl("GET", "/", &headers.into(), ""),
            "curl -g -X GET / -H 'Accept: x' -H 'X-Token: VALUE'"
        );
    }

    #[test]
    fn words_are_quoted_only_if_necessary() {
        assert_eq!(quoted("results/runs/x-1"), "results/runs/x-1");
        assert_eq!(quoted("my runs/it's"), r"'my runs/it'\''s'");
        assert_eq!(quoted("it's\n\u{1b}[1m"), r"$'it\'s\x0a\x1b[1m'");
    }
}
