//! Refuses unknown names, and suggests the one that a user meant. This module serves the harness, and is not a stable API.

/// The longest list of names that a message prints in full.
const LISTED_MAX: usize = 12;
const SUGGESTED_MAX: usize = 3;
/// A longer text is no misspelt name, and comparing it would be slow.
const NAME_BYTES_MAX: usize = 100;

/// Refuses a name that is not among the known ones. `what` says what it should name, as in "fault".
///
/// # Errors
/// The message quotes the name, and ends with a [`hint`].
pub fn require<'a>(
    what: &str,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
    source: &str,
) -> Result<(), String> {
    let known = Vec::from_iter(known);
    match known.contains(&name) {
        true => Ok(()),
        false => Err(format!("no {what} called `{name}`: {}", hint(name, known, source))),
    }
}

/// For names that users may also invent: refuses one that is a known name with one slip of the
/// keyboard.
///
/// # Errors
/// The message quotes both names.
pub fn refuse_typo<'a>(
    what: &str,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Result<(), String> {
    let known = Vec::from_iter(known);
    if known.contains(&name) {
        return Ok(());
    }
    match known.iter().find(|it| is_typo(name, it)) {
        Some(meant) => Err(format!("no {what} called `{name}`: did you mean `{meant}`?")),
        None => Ok(()),
    }
}

fn is_typo(name: &str, meant: &str) -> bool {
    /// In a name this short, another letter often gives another word, as with `get` and `set`.
    const SHORT: usize = 4;

    let digits = |text: &str| String::from_iter(text.chars().filter(char::is_ascii_digit));
    let [name, meant] = [name, meant].map(normalized);
    let is_other_word = meant.len() <= SHORT && strsim::hamming(&name, &meant) == Ok(1);
    name.len() <= NAME_BYTES_MAX
        && strsim::osa_distance(&name, &meant) <= 1
        && digits(&name) == digits(&meant)
        && !is_other_word
}

/// Case and the choice of `-` or `_` do not count.
fn normalized(name: &str) -> String {
    name.to_lowercase().replace('_', "-")
}

/// The end of a message about an unknown name: the nearest known names, or else a short list of all.
/// A long list is left to `source`.
pub fn hint<'a>(name: &str, known: impl IntoIterator<Item = &'a str>, source: &str) -> String {
    let known = Vec::from_iter(known);
    match (suggestion(name, &known), known.len()) {
        (Some(question), ..=LISTED_MAX) => question,
        (Some(question), _) => format!("{question} If not, see {source}"),
        (None, ..=LISTED_MAX) => format!("there are {}", known.join(", ")),
        (None, _) => format!("see {source}"),
    }
}

/// A question such as "did you mean `kill`?", unless no known name is near.
fn suggestion(name: &str, known: &[&str]) -> Option<String> {
    let mut near = Vec::from_iter(known.iter().filter_map(|&it| Some((distance(name, it)?, it))));
    near.sort_unstable();
    near.dedup();

    let least = near.first()?.0;
    let nearest = near.iter().take_while(|it| it.0 == least).take(SUGGESTED_MAX);
    Some(format!("did you mean `{}`?", Vec::from_iter(nearest.map(|it| it.1)).join("` or `")))
}

/// Replaces the list in serde's message about an unknown field or variant with a hint. serde
/// offers the names only as text. Any other message is unchanged.
pub fn with_suggestion(message: &str) -> String {
    let shortened = || {
        let (start, expected) = message.rsplit_once("`, expected ")?;
        let name = start.strip_prefix("unknown ")?.split_once('`')?.1;
        let known = expected.split('`').skip(1).step_by(2);
        Some(format!("{start}`: {}", hint(name, known, "the manual in docs/reference")))
    };
    shortened().unwrap_or_else(|| message.to_owned())
}

/// The edit distance, if it is at most a third of the name or the name is an abbreviation.
fn distance(name: &str, known: &str) -> Option<usize> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let [name, known] = [name, known].map(normalized);
    let edits = strsim::osa_distance(&name, &known);

    let is_abbreviation = name.len() > 3 && known.starts_with(&name);
    (edits * 3 <= name.len() || is_abbreviation).then_some(edits)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [&str; 7] =
        ["kill", "kill-one", "mongodb", "partition", "set", "get", "time_limit"];

    #[test]
    fn typos_and_abbreviations_get_the_nearest_names() {
        for (name, meant) in [
            ("partiton", "partition"),
            ("kil", "kill"),
            ("klil", "kill"),
            ("KILL_ONE", "kill-one"),
            ("mongo", "mongodb"),
            ("time-limit", "time_limit"),
            ("bet", "get` or `set"),
        ] {
            assert_eq!(hint(name, KNOWN, ""), format!("did you mean `{meant}`?"));
        }
    }

    #[test]
    fn an_invented_name_is_refused_only_if_it_is_a_slip() {
        let is_refused = |name| refuse_typo("x", name, ["get", "partition", "10s"]).is_err();
        assert!(
            ["gte", "gett", "GET", "partiton", "partitoin", "partision"].map(is_refused)
                == [true; 6]
        );
        assert!(["get", "set", "part", "repartition", "1s", ""].map(is_refused) == [false; 6]);
    }

    #[test]
    fn an_unrelated_name_gets_a_short_list_or_its_source() {
        for name in ["", "x", "my-kill", "kill+partition", "ключ", &"kill".repeat(1000)] {
            assert_eq!(hint(name, KNOWN, "the list"), format!("there are {}", KNOWN.join(", ")));
            assert_eq!(hint(name, KNOWN.repeat(2), "the list"), "see the list");
        }
    }

    #[test]
    fn the_lists_of_serde_are_replaced() {
        use serde::de::{Error as _, value::Error};

        for count in [1, 2, KNOWN.len()] {
            let message = Error::unknown_field("kil", &KNOWN[..count]).to_string();
            assert_eq!(with_suggestion(&message), "unknown field `kil`: did you mean `kill`?");
        }

        let long = Error::unknown_variant("x", &["kill"; 13]).to_string();
        assert_eq!(with_suggestion(&long), "unknown variant `x`: see the manual in docs/reference");
        for other in [Error::unknown_field("x", &[]), Error::missing_field("kil")] {
            assert_eq!(with_suggestion(&other.to_string()), other.to_string());
        }
    }
}
