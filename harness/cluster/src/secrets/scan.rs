//! Recognises secrets in variables, command lines, URLs and configuration files, by their names.
//!
//! Users need not declare their secrets: the value of `DB_PASSWORD=…` or of `redis-cli -a …` is
//! collected here, and `mask.rs` then hides it in reports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use regex_lite::{Captures, Regex};
use serde_json::Value as Json;

use super::Secret;
use super::mask::BYTES_MIN;
use super::rules::{self, is_name_char, is_path, is_secret_name, is_token};
use crate::host::shell::SCHEMES;
use crate::manifest::{OMITTED, suggests_secret};
use crate::system::{env_file, parse_yaml};

/// An ambiguous name with more values is a column of data.
const AMBIGUOUS_VALUES_MAX: usize = 16;

/// The short flags that take a password, by the start of the program's name.
const TOOLS: [(&str, &str); 8] = [
    ("redis-", "-a"),
    ("valkey-", "-a"),
    ("keydb-", "-a"),
    ("mysql", "-p"),
    ("mariadb", "-p"),
    ("mongo", "-p"),
    ("cqlsh", "-p"),
    ("ldap", "-w"),
];

const QUOTED: &str = r#""(?:[^"\\\n]|\\.)*"|'[^'\n]*'"#;

#[derive(Clone, Copy, PartialEq)]
pub enum Syntax {
    Settings,
    /// Source code, in which a value without quotes is an expression.
    Code,
    /// A file that may hold a token or a key without a name.
    Private,
}

impl Syntax {
    pub fn of(path: &str, is_private: bool) -> Syntax {
        match Path::new(path).extension().and_then(|it| it.to_str()) {
            Some("py" | "js" | "ts" | "rb" | "go" | "rs" | "c" | "java" | "lua") => Syntax::Code,
            _ if is_private => Syntax::Private,
            _ => Syntax::Settings,
        }
    }
}

#[derive(Default)]
pub struct Scanner {
    /// The values of options and variables.
    defined: BTreeMap<String, Vec<String>>,
    /// The names of the environment files and secrets of the Compose files so far.
    private_files: BTreeSet<String>,
    /// The names of systems, services, roles and programs, which every page shows anyway.
    public_names: BTreeSet<String>,
    /// The values that were found, by name.
    found: BTreeMap<String, BTreeSet<String>>,
}

impl Scanner {
    /// Later values may refer to it as `{NAME}`, `${NAME}` or `$NAME`.
    pub fn define(&mut self, name: String, value: String) {
        self.defined.entry(name).or_default().push(value);
    }

    /// `system` is the name or path of the system, which most pages show.
    pub fn finish(mut self, system: &str) -> BTreeSet<Secret> {
        self.found
            .retain(|name, all| all.len() <= AMBIGUOUS_VALUES_MAX || !rules::is_ambiguous(name));

        let secret = |name: &String, value: &String| {
            let needs_name =
                rules::needs_name(name, value, system) || self.public_names.contains(value);
            Secret { name: name.clone(), value: value.clone(), needs_name }
        };
        self.found.iter().flat_map(|(name, all)| all.iter().map(|it| secret(name, it))).collect()
    }

    pub fn named(&mut self, name: &str, value: &str) {
        if is_secret_name(name) {
            value.lines().for_each(|line| self.add(name, line));
        }
        self.text(value, Syntax::Settings);
    }

    /// A value from a private source, which is secret under any name if it looks like a token.
    pub fn opaque(&mut self, name: &str, value: &str) {
        if is_token(value) {
            self.add(name, value);
        }
        self.named(name, value);
    }

    pub fn file(&mut self, path: &str, text: &str, syntax: Syntax) {
        let text = &text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        if path.ends_with(".toml")
            && let Ok(tree) = toml::from_str::<Json>(text)
        {
            self.public_names.extend(names_of_system(&tree));

            // A bug report names the default beside an option's value.
            for (name, option) in tree["options"].as_object().into_iter().flatten() {
                self.define(
                    format!("options.{name}"),
                    option["default"].as_str().unwrap_or_default().to_owned(),
                );
            }
            return self.tree("", &tree);
        }

        if [".yml", ".yaml"].iter().any(|it| path.ends_with(it))
            && let Ok((tree, _)) = parse_yaml(text)
        {
            self.private_files.extend(private_files(&tree));
            self.public_names
                .extend(tree["services"].as_object().into_iter().flat_map(|it| it.keys().cloned()));
            return self.tree("", &tree);
        }

        if syntax == Syntax::Private || self.private_files.contains(file_name(path)) {
            let is_one_line = text.trim().lines().count() == 1;
            env_file(text).iter().for_each(|(name, value)| self.opaque(name, value));
            for line in text.lines().map(str::trim) {
                // Base64 ends in padding.
                let is_assignment = line
                    .trim_end_matches('=')
                    .split_once('=')
                    .is_some_and(|(name, _)| name.chars().all(|it| is_name_char(it) || it == ' '));
                if !is_assignment && (is_one_line || is_token(line)) {
                    self.add(path, line);
                }
            }
        }
        self.text(text, syntax);
    }

    /// A log is long, so only its lines with a URL's user or a flag get the slow patterns.
    pub fn log(&mut self, text: &str) {
        for line in text.lines() {
            match line.contains('@') && line.contains("://") || line.contains(" --") {
                true => self.text(line, Syntax::Settings),
                false => self.settings(line, Syntax::Settings),
            }
        }
    }

    /// A value of a TOML or YAML file, and its key.
    fn tree(&mut self, name: &str, value: &Json) {
        match value {
            // The key of a template is its path.
            Json::String(text)
                if name.contains('/') || name.contains('.') && !is_secret_name(name) =>
            {
                let is_private = name.split('/').any(suggests_secret);
                self.file(name, text, if is_private { Syntax::Private } else { Syntax::Settings });
            }
            Json::String(text) => match text.split_once('=').filter(|_| name == "environment") {
                Some((name, value)) => self.named(name, &unquoted(value)),
                None => self.named(name, text),
            },
            Json::Number(number) => self.named(name, &number.to_string()),
            Json::Array(items) => {
                let words = items.iter().filter_map(Json::as_str).map(str::to_owned);
                self.flags(&Vec::from_iter(words));
                items.iter().for_each(|it| self.tree(name, it));
            }
            Json::Object(table) => {
                for (key, value) in table {
                    // These keys hold the value of an option or of a template.
                    let is_own_value = ["default", "draw", "text"].contains(&key.as_str());
                    self.tree(if is_own_value { name } else { key }, value);
                }
            }
            _ => {}
        }
    }

    pub fn arguments(&mut self, words: &[String]) {
        self.flags(words);
        words.iter().for_each(|it| self.text(it, Syntax::Settings));
    }

    fn flags(&mut self, words: &[String]) {
        let mut short = None;
        for (at, word) in words.iter().enumerate() {
            let tool = TOOLS.iter().find(|(start, _)| file_name(word).starts_with(start));
            short = tool.map(|(_, flag)| *flag).or(short);

            let next = words.get(at + 1).filter(|it| !it.starts_with('-')).map_or("", |it| it);
            let (flag, value) = word.split_once('=').unwrap_or((word, next));
            if let Some(short) = short
                && let Some(attached) = word.strip_prefix(short)
            {
                self.add(short, if attached.is_empty() { next } else { attached });
            } else if let ("-u" | "--user", Some((user, password))) = (flag, value.split_once(':'))
            {
                self.add(&format!("{user}:"), password);
            } else if flag.starts_with('-') && is_secret_name(flag) {
                self.add(flag, value);
            }
        }
    }

    fn text(&mut self, text: &str, syntax: Syntax) {
        static URL: LazyLock<Regex> =
            LazyLock::new(|| regex(r#"(://(?:\$\{[^}\s]*\}|[^\s/@:"'])*:)([^\s/"]+)@"#));
        static CONTINUATION: LazyLock<Regex> = LazyLock::new(|| regex(r"[\\,]\n|\n[ \t]*- "));

        for url in URL.captures_iter(text) {
            self.add(&url[1], &url[2]);
            self.add(&url[1], &percent_decode_str(&url[2]).decode_utf8_lossy());
        }

        for key in text.split("PRIVATE KEY-----").skip(1).step_by(2) {
            let body = key.split("-----END").next().unwrap_or_default();
            body.split_whitespace().for_each(|line| self.add("PRIVATE KEY", line));
        }

        text.lines().for_each(|line| self.settings(line, syntax));
        CONTINUATION.replace_all(text, " ").lines().for_each(|line| self.command_line(line));
    }

    fn command_line(&mut self, line: &str) {
        static WORD: LazyLock<Regex> =
            LazyLock::new(|| regex(&format!(r#"{QUOTED}|[^\s"',\[\]][^\s"']*"#)));

        let mut words = Vec::new();
        for word in WORD.find_iter(line).map(|it| it.as_str()) {
            // The argument of `sh -c` is a command line too.
            if word.starts_with(['"', '\'']) && word.contains(" -") {
                self.command_line(&unquoted(word));
            }
            words.push(unquoted(word.trim_end_matches([',', ']', ';'])));
        }
        self.flags(&words);
    }

    /// Finds `name = value`, `name: value`, `name value` and `<name>value`.
    fn settings(&mut self, line: &str, syntax: Syntax) {
        let mut at = 0;
        while let Some(skipped) = line[at..].find(is_name_char) {
            let (before, rest) = line.split_at(at + skipped);
            let (name, after) =
                rest.split_at(rest.find(|it| !is_name_char(it)).unwrap_or(rest.len()));
            at = line.len() - after.len();

            if is_secret_name(name)
                && let Some(value) = value_between(before, after)
                && (syntax != Syntax::Code || value.starts_with(['"', '\'']))
            {
                self.add(name, &unquoted(value));
                at = line.ceil_char_boundary(at + value.len());
            }
        }
    }

    /// Adds a value's literal parts, and the options and variables in it.
    fn add(&mut self, name: &str, value: &str) {
        static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
            regex(
                r"\$+\{(\w+)(?::?-([^}]*)|:?[?+][^}]*)?\}|^\$+([A-Z_][A-Z_0-9]*)$|\{([a-z][\w.-]*)\}",
            )
        });
        let value = SCHEMES.iter().find_map(|it| value.strip_prefix(it)).unwrap_or(value).trim();
        if is_path(value) || value.starts_with("$(") {
            return;
        }

        let references: Vec<Captures<'_>> = REFERENCE.captures_iter(value).collect();
        for reference in &references {
            let target =
                [1, 3, 4].iter().find_map(|it| reference.get(*it)).map_or("", |it| it.as_str());
            let default = reference.get(2).map(|it| it.as_str().to_owned());
            for value in self.defined.get(target).cloned().into_iter().flatten().chain(default) {
                self.add_literal(name, &value);
                self.add_literal(target.trim_start_matches("options."), &value);
            }
        }

        let is_significant = |part: &&str| references.is_empty() || part.len() >= BYTES_MIN;
        REFERENCE.split(value).filter(is_significant).for_each(|it| self.add_literal(name, it));

        // Braces may also be part of a password.
        if references.first().is_some_and(|it| it[0].len() < value.len()) {
            self.add_literal(name, value);
        }
    }

    fn add_literal(&mut self, name: &str, value: &str) {
        if !rules::is_setting(name, value) && !name.is_empty() && value != OMITTED {
            // A Compose file doubles a dollar sign.
            let spellings = [value.to_owned(), value.replace("$$", "$")];
            self.found.entry(name.to_owned()).or_default().extend(spellings);
        }
    }
}

/// The names of a system file's system, roles and programs.
fn names_of_system(system: &Json) -> impl Iterator<Item = String> {
    let roles = || system["roles"].as_object().into_iter().flatten();
    let tables = roles().map(|(_, role)| role).chain([system]);
    let programs = tables.filter_map(|it| it["command"][0].as_str()).map(file_name);
    let names = roles().map(|(name, _)| name.as_str()).chain(system["name"].as_str());
    names.chain(programs).map(str::to_owned)
}

fn private_files(compose: &Json) -> impl Iterator<Item = String> {
    let entries = |key| compose[key].as_object().into_iter().flat_map(|it| it.values());
    let env_files = entries("services").map(|it| &it["env_file"]);
    let env_files =
        env_files.flat_map(|it| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice));

    let all = env_files.chain(entries("secrets").map(|it| &it["file"]));
    all.filter_map(|it| it.as_str().or(it["path"].as_str())).map(|it| file_name(it).to_owned())
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The value of the name that stands between two parts of a line, with its quotes.
fn value_between<'a>(before: &str, after: &'a str) -> Option<&'a str> {
    static STRING: LazyLock<Regex> = LazyLock::new(|| regex(&format!("^(?:{QUOTED})")));
    let until = |text: &'a str, ends: &[char]| text.split(ends).next();
    if before.ends_with('<') {
        return until(after.strip_prefix('>')?, &['<']);
    }

    let opening = before.chars().next_back().filter(|it| ['"', '\''].contains(it));
    let closed = opening.and_then(|it| after.strip_prefix(it));
    let rest = closed.unwrap_or(after).trim_start();
    let assigned = rest.strip_prefix(['=', ':']).filter(|it| !it.starts_with(['=', ':']));
    let value = assigned.or(after.strip_prefix([' ', '\t']))?.trim_start();

    // The whole setting may be in quotes, as in `-H "Authorization: Bearer x"`.
    if let Some(quote) = opening.filter(|_| closed.is_none()) {
        return assigned.and(until(value, &[quote]));
    }
    if let Some(string) = STRING.find(value) {
        return Some(string.as_str());
    }

    let indented = before.trim_end_matches([' ', '\t', '#', '-']);
    let whole = || value.split(" #").next().map(|it| it.trim_end_matches([' ', ',', ';']));
    match assigned {
        Some(joined) if after.starts_with('=') && before.ends_with(['?', '&', ';']) => {
            until(joined, &['&', ';', ' ', '"', '\''])
        }
        Some(joined) if after.starts_with('=') => until(joined, &[' ', '"', '\'']),
        Some(_) if indented.is_empty() => whole(),
        Some(_) if indented.ends_with(['{', ',']) => until(value, &[' ', ',', '}']),
        None if before.trim_end().is_empty() => whole().filter(|it| !it.contains(' ')),
        _ => None,
    }
}

fn unquoted(word: &str) -> String {
    let inner = ['"', '\''].iter().find_map(|it| word.strip_prefix(*it)?.strip_suffix(*it));
    serde_json::from_str(word).unwrap_or_else(|_| inner.unwrap_or(word).to_owned())
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a constant pattern")
}
