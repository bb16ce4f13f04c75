//! The syntax within the strings of a Compose file: interpolation, env files, commands and
//! placeholders.

use std::collections::{BTreeMap, BTreeSet};

use super::yaml::{MAX_DEPTH, MAX_EXPANDED_BYTES};

pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;
pub type Env = BTreeMap<String, String>;

#[derive(Default)]
pub struct Interpolator {
    /// Variables that were used without a value or default.
    pub unset: BTreeSet<String>,
    bytes: usize,
}

impl Interpolator {
    pub fn expand(&mut self, mut rest: &str, get: Lookup, depth: usize) -> Result<String, String> {
        ensure!(depth <= MAX_DEPTH, "variables are nested deeper than {MAX_DEPTH} levels");
        let in_name = |b: &u8| b.is_ascii_alphanumeric() || *b == b'_';
        let name_end = |text: &str| text.bytes().take_while(in_name).count();

        let mut out = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            out += before;
            let mut inner;
            (inner, rest) = after.split_at(name_end(after));
            if after.starts_with('{') {
                let mut open = 0;
                let end = after.find(|c| {
                    open += i32::from(c == '{') - i32::from(c == '}');
                    open == 0
                });
                let end = end.ok_or("unclosed `${`; `$$` is a literal `$`")?;
                (inner, rest) = (&after[1..end], &after[end + 1..]);
            } else if inner.chars().next().is_none_or(|c| c.is_ascii_digit()) {
                out.push('$');
                rest = after.trim_prefix('$');
                continue;
            }

            let (name, modifier) = inner.split_at(name_end(inner));
            let is_name = name.starts_with(|c: char| !c.is_ascii_digit());
            let value = get(name).filter(|it| !(it.is_empty() && modifier.starts_with(':')));
            let operator = modifier.trim_prefix(':').split_at_checked(1);
            let value = match (operator.filter(|_| is_name), value) {
                (Some(("-", text)), None) | (Some(("+", text)), Some(_)) => {
                    self.expand(text, get, depth + 1)?
                }
                (Some(("?", why)), None) => return Err(format!("`{name}` needs a value: {why}")),
                (Some(("-" | "+" | "?", _)), value) => value.unwrap_or_default(),
                (_, value) if modifier.is_empty() && is_name => {
                    self.unset.extend(value.is_none().then(|| name.to_owned()));
                    value.unwrap_or_default()
                }
                _ => return Err(format!("invalid variable `${{{inner}}}`; `$$` is a literal `$`")),
            };

            self.bytes += value.len();
            ensure!(self.bytes <= MAX_EXPANDED_BYTES, "variables expand to more than 16 MiB");
            out += &value;
        }
        Ok(out + rest)
    }

    /// Adds the variables of an env file to `env`. In interpolation, `get` takes precedence over
    /// earlier lines.
    pub fn env_file(&mut self, text: &str, get: Lookup, env: &mut Env) -> Result<(), String> {
        let mut rest = text.trim_start();
        while let Some(line) = rest.lines().next() {
            let mut next = &rest[line.len()..];
            let (name, value) = line.split_once(['=', ':']).unzip();
            let name = name.unwrap_or(line).trim_start_matches("export ").trim();
            if !line.starts_with('#') {
                let is_name = name.chars().all(|c| c.is_alphanumeric() || "_.-[]".contains(c));
                ensure!(is_name, "invalid variable name `{name}`");
                let mut template = None;
                if let Some(value) = value.map(str::trim_start) {
                    template = value.split(" #").next().map(|it| it.trim_end().to_owned());
                    if value.starts_with(['"', '\'']) {
                        let quoted = unquote(&rest[line.len() - value.len()..]);
                        let quoted = quoted.ok_or(format!("`{name}` has an unclosed quote"))?;
                        (template, next) = (Some(quoted.0), quoted.1);
                    }
                }
                let known = |name: &str| get(name).or_else(|| env.get(name).cloned());
                let value = template.map(|it| self.expand(&it, &known, 0)).transpose()?;
                env.extend(value.or_else(|| get(name)).map(|value| (name.to_owned(), value)));
            }
            rest = next.trim_start();
        }
        Ok(())
    }
}

/// A quoted value of an env file, ready for interpolation, and the text after it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut chars, mut out) = (text.chars(), String::new());
    let quote = chars.next()?;
    loop {
        match chars.next()? {
            '\'' if quote == '\'' => return Some((out.replace('$', "$$"), chars.as_str())),
            '"' if quote == '"' => return Some((out, chars.as_str())),
            '\\' => match (chars.next()?, quote) {
                (c @ ('"' | '\\'), '"') | (c @ '\'', '\'') => out.push(c),
                ('n', '"') => out.push('\n'),
                ('r', '"') => out.push('\r'),
                ('t', '"') => out.push('\t'),
                ('$', '"') => out.push_str("$$"),
                (c, _) => out.extend(['\\', c]),
            },
            c => out.push(c),
        }
    }
}

/// Splits a command into words. Also returns the rest from the first shell operator, which Compose
/// drops. Unlike in a shell, a backslash escapes any character within double quotes, and `\n` and
/// `\t` are as in C.
pub fn split(command: &str) -> Result<(Vec<String>, &str), String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let (mut chars, mut dropped) = (command.char_indices(), "");
    while let Some((at, c)) = chars.next().filter(|_| dropped.is_empty()) {
        match (c, quote) {
            ('\\', None | Some('"')) => {
                let c = chars.next().ok_or("trailing backslash")?.1;
                let control = [('n', '\n'), ('t', '\t')].into_iter().find(|it| it.0 == c);
                word.get_or_insert_default().push(control.map_or(c, |it| it.1));
            }
            ('`' | '(', None) | ('`', Some('`')) | (')', Some('(')) => {
                word.get_or_insert_default().push(c);
                quote = quote.xor(Some(c));
            }
            ('"' | '\'', None) => (quote, word) = (Some(c), word.or(Some(String::new()))),
            _ if quote == Some(c) => quote = None,
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            (';' | '&' | '|' | '<' | '>', None) => dropped = &command[at..],
            _ => word.get_or_insert_default().push(c),
        }
    }
    word.take_if(|descriptor| dropped.starts_with('>') && descriptor.parse::<u8>().is_ok());
    ensure!(quote.is_none(), "unclosed quote");
    Ok((words.into_iter().chain(word).collect(), dropped))
}

/// Escapes the braces that `fill` would take for placeholders. With `is_env`, escapes for
/// `fill_env`, which already treats `${name}` as literal.
pub fn escape(text: &str, is_env: bool) -> String {
    let mut parts = text.split('{');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.trim_start_matches(|c: char| c.is_alphanumeric() || "_.-".contains(c));
        let is_place = part.starts_with(|c: char| c.is_ascii_lowercase()) && end.starts_with('}');
        let is_literal = !is_place || (is_env && out.ends_with('$'));
        out.extend([if is_literal { "{" } else { "{brace}" }, part]);
    }
    out
}
