//! Puts variables in place of paths and secrets, in shell code that is already quoted.
//!
//! A bug report's script runs on another machine, where the run's paths do not exist, and it must
//! not reveal the run's secrets.

use std::collections::BTreeMap;
use std::ops::Range;

use cluster::host::shell::{SCHEMES, with_header_values};
use cluster::manifest::OMITTED;
use cluster::secrets::omitted::variable_for;
use cluster::secrets::{SecretValue, Secrets};

/// Replaces these ranges, which are in order, by the values of variables.
fn spliced(code: &str, places: impl IntoIterator<Item = (Range<usize>, String)>) -> String {
    let (mut places, mut out) = (places.into_iter().peekable(), String::new());
    // The text that has opened the current quotation or comment.
    let (mut open, mut is_escaped, mut resume) = ("", false, 0);

    for (at, char) in code.char_indices() {
        if let Some((range, name)) = places.next_if(|(range, _)| range.start <= at) {
            resume = range.end;
            out += &match open {
                "" => format!("\"${name}\""),
                "\"" | "#" => format!("${{{name}}}"),
                _ => format!("'\"${name}\"{open}"),
            };
        }
        if at < resume {
            continue;
        }

        match (open, char) {
            _ if std::mem::take(&mut is_escaped) => {}
            ("" | "\"" | "$'", '\\') => is_escaped = true,
            ("", '\'') => open = if out.ends_with('$') { "$'" } else { "'" },
            ("", '"') => open = "\"",
            ("", '#') if out.is_empty() || out.ends_with([' ', '\n']) => open = "#",
            ("'" | "$'", '\'') | ("\"", '"') | ("#", '\n') => open = "",
            _ => {}
        }
        out.push(char);
    }
    out
}

/// Replaces a text, unless it is only a part of a file name.
pub fn with_variable(code: &str, text: &str, name: &str) -> String {
    let is_in_name = |it: char| it.is_alphanumeric() || "_-.".contains(it);
    let is_whole = |it: &Range<usize>| {
        !text.starts_with('/')
            || !code[it.end..].starts_with(is_in_name) && !code[..it.start].ends_with(is_in_name)
    };
    let found = code.match_indices(text).map(|(at, _)| at..at + text.len());
    spliced(code, found.filter(is_whole).map(|it| (it, name.to_owned())))
}

/// The code without secrets, and the variables that must supply them, with their values if known.
pub fn without_secrets(
    code: &str,
    secrets: &Secrets,
) -> (String, BTreeMap<String, Option<String>>) {
    let (mut code, mut needed) = (code.to_owned(), Vec::new());
    let all = secrets.by_value();
    let mut variables = Vec::new();
    for SecretValue { value, names, mask } in &all {
        let plain = variable_for(names[0]);
        let variable =
            if variables.contains(&plain) { format!("{plain}_{}", variables.len()) } else { plain };

        // Shell quoting adds only these characters. Any other spelling, such as base64, is another value.
        let bare = |text: &str| text.replace(['\\', '\''], "");
        let name = |it: &Range<usize>| {
            variable.clone()
                + if code.get(it.clone()).map(bare) == Some(bare(value)) { "" } else { "_ENCODED" }
        };
        let places = Vec::from_iter(
            mask.find(code.as_bytes()).into_iter().map(|it| (it.clone(), name(&it))),
        );
        needed.extend(places.iter().map(|(_, name)| name.clone()));
        code = spliced(&code, places);
        variables.push(variable);
    }

    // The records of starts and the headers of requests have already lost their values.
    code = with_header_values(&secrets.mask().text(&code), OMITTED);
    let named = |(at, _): (usize, _)| {
        let before = &code[..at];
        let before = SCHEMES
            .iter()
            .find_map(|it| before.strip_suffix(it)?.strip_suffix(": "))
            .unwrap_or(before);
        let words = before.rsplit(|it: char| !it.is_alphanumeric() && !"_-.".contains(it));
        let own = variable_for(words.into_iter().find(|it| !it.is_empty()).unwrap_or_default());
        let known =
            all.iter().position(|secret| secret.names.iter().any(|it| variable_for(it) == own));
        (at..at + OMITTED.len(), known.map_or(own, |index| variables[index].clone()))
    };
    let places = Vec::from_iter(code.match_indices(OMITTED).map(named));
    needed.extend(places.iter().map(|(_, name)| name.clone()));

    let with_value = |name: String| {
        let value = variables.iter().position(|it| *it == name).map(|at| all[at].value.to_owned());
        (name, value)
    };
    (spliced(&code, places), needed.into_iter().map(with_value).collect())
}

#[cfg(test)]
mod tests {
    use cluster::host::shell::quoted;
    use proptest::prelude::*;

    #[test]
    fn the_variable_of_a_header_excludes_its_scheme() {
        let (code, _) =
            super::without_secrets("-H 'Authorization: Basic VALUE'", &Default::default());
        assert_eq!(code, r#"-H 'Authorization: Basic '"$SECRET_AUTHORIZATION"''"#);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20))]
        #[test]
        fn bash_reads_back_any_text_around_a_variable(words in prop::collection::vec("[@a'\"\\\\$#` \n]{0,8}", 30)) {
            let code = String::from_iter(words.iter().map(|it| format!("printf '%s|' {} # it's\n", quoted(it))));
            let mut bash = std::process::Command::new("bash");
            let printed = bash.args(["-c", &super::with_variable(&code, "@", "v")]).env("v", "' *").output().unwrap();
            prop_assert_eq!(String::from_utf8(printed.stdout).unwrap(), words.join("|").replace('@', "' *") + "|");
        }
    }
}
