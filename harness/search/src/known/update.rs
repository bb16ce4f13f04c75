//! Derives a soak's `known.toml`: the user's `--known` file, with the entries added or amended that
//! would accept this soak's failures.
//!
//! The result is meant to replace the user's file, so it keeps that file's layout and comments.

use std::collections::BTreeMap;
use std::path::Path;

use judge::triage::known::{Known, KnownFailure};
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table, Value};
use toml_parser::lexer::TokenKind;

use crate::known::file::{Suggestion, expiry};

const KEY: &str = "failure";

/// What an entry must say to accept its failure again.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Amendment {
    Renewal,
    Rate(f64),
    Returns(u32),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Edit {
    /// Changes the user's entry with this index.
    Amend(usize, Amendment),
    Add(Box<Suggestion>, Vec<Amendment>),
}

/// An entry, both as it is matched and as it is written.
struct Entry {
    known: KnownFailure,
    table: Table,
}

/// The user's file with these edits. `None` if the result would be invalid.
pub fn updated(text: &str, edits: &[Edit], now_unix_ms: u64) -> Option<String> {
    let (mut entries, end) = split(text)?;
    let mut is_changed = !edits.is_empty();
    for edit in edits {
        if let Edit::Amend(at, amendment) = edit {
            entries.get_mut(*at)?.amend(*amendment, now_unix_ms)?;
        }
    }

    let mut all: Vec<Entry> = Vec::new();
    for entry in entries {
        is_changed |= insert(&mut all, entry, false);
    }
    if !is_changed {
        return Some(text.to_owned());
    }

    let mut end = Some(end);
    for edit in edits {
        let Edit::Add(suggestion, amendments) = edit else { continue };
        let (mut added, _) = split(&suggestion.text(now_unix_ms))?;
        let mut entry = added.pop()?;
        amendments.iter().try_for_each(|it| entry.amend(*it, now_unix_ms))?;
        if !insert(&mut all, entry, true) {
            let gap = if all.len() > 1 || !text.is_empty() { "\n" } else { "" };
            all.last_mut()?.table.decor_mut().set_prefix(end.take().unwrap_or_default() + gap);
        }
    }

    let result = String::from_iter(all.iter().map(Entry::text).chain(end));
    let result = lost_comments(text, &result) + &result.replace("\r\n", "\n");
    Known::parse(&result, Path::new("")).ok()?;
    Some(if text.contains("\r\n") { result.replace('\n', "\r\n") } else { result })
}

/// The entries of a file, and the text after them.
fn split(text: &str) -> Option<(Vec<Entry>, String)> {
    let known = Known::parse(text, Path::new("")).ok()?.failure;
    let mut document: DocumentMut = text.trim_start_matches('\u{feff}').parse().ok()?;
    let tables =
        document.remove(KEY).and_then(|it| it.into_array_of_tables().ok()).unwrap_or_default();

    let is_whole = known.len() == tables.len();
    let entries = known.into_iter().zip(tables).map(|(known, table)| Entry { known, table });
    is_whole.then(|| (entries.collect(), document.to_string()))
}

/// Adds an entry, and returns whether it was merged with an earlier one. The user's entries with
/// different reasons are different bugs, and stay apart.
fn insert(all: &mut Vec<Entry>, mut entry: Entry, is_suggested: bool) -> bool {
    let mut place = None;
    for at in (0..all.len()).rev() {
        let (old, new) = (&all[at].known, &entry.known);
        let is_anonymous = is_suggested && place.is_none();
        let is_wider = new.covers(old) && (is_suggested || new.until >= old.until);
        let is_narrower = old.covers(new) && old.until >= new.until;
        if (is_wider || is_narrower) && (is_anonymous || old.reason == new.reason) {
            entry = all.remove(at).merged(&entry, is_anonymous);
            place = Some(at);
        }
    }
    all.insert(place.unwrap_or(all.len()), entry);
    place.is_some()
}

impl Entry {
    fn amend(&mut self, amendment: Amendment, now_unix_ms: u64) -> Option<()> {
        match amendment {
            Amendment::Renewal => {
                self.known.until = Some(expiry(now_unix_ms));
                self.set("until", expiry(now_unix_ms).to_string().parse().ok()?);
            }
            Amendment::Rate(rate) if Some(rate) > self.known.rate => {
                self.known.rate = Some(rate);
                self.set("rate", rate.into());
            }
            Amendment::Returns(returns) if returns > self.known.returns => {
                self.known.returns = returns;
                self.set("returns", i64::from(returns).into());
            }
            Amendment::Rate(_) | Amendment::Returns(_) => {}
        }
        Some(())
    }

    /// Sets a key, and keeps its comments.
    fn set(&mut self, key: &str, mut value: Value) {
        let item = &mut self.table[key];
        *value.decor_mut() = item.as_value().map_or_default(|it| it.decor().clone());
        *item = Item::Value(value);
    }

    /// This entry, widened to accept all that a later one does.
    fn merged(mut self, later: &Entry, is_suggestion: bool) -> Entry {
        let before = self.text() + &if is_suggestion { String::new() } else { later.text() };

        if !self.known.covers(&later.known) {
            self.known.needs.clone_from(&later.known.needs);
            self.table.remove("needs");
            let mut needs = Table::new();
            needs.set_dotted(true);
            for (key, list) in [
                ("faults", &later.known.needs.faults),
                ("operations", &later.known.needs.operations),
            ] {
                needs.extend((!list.is_empty()).then(|| (key, Value::from_iter(list))));
            }
            self.table.extend((!needs.is_empty()).then_some(("needs", Item::Table(needs))));
        }
        if let Some(until) =
            later.table["until"].as_value().filter(|_| later.known.until > self.known.until)
        {
            self.known.until = later.known.until;
            self.set("until", until.clone());
        }
        later.known.rate.into_iter().for_each(|it| _ = self.amend(Amendment::Rate(it), 0));
        self.amend(Amendment::Returns(later.known.returns), 0);

        let lost = lost_comments(&before, &self.text());
        let prefix = self.table.decor().prefix().and_then(|it| it.as_str()).unwrap_or_default();
        let prefix = format!("{prefix}{lost}");
        self.table.decor_mut().set_prefix(prefix);
        self
    }

    fn text(&self) -> String {
        let mut document = DocumentMut::new();
        document.insert(KEY, Item::ArrayOfTables(ArrayOfTables::from_iter([self.table.clone()])));
        document.to_string()
    }
}

/// The comments of one text that the other lacks, one on each line.
fn lost_comments(before: &str, after: &str) -> String {
    let mut kept = BTreeMap::<&str, isize>::new();
    comments(after).for_each(|it| *kept.entry(it).or_default() += 1);

    let mut lost = String::new();
    for comment in comments(before) {
        let left = kept.entry(comment).or_default();
        *left -= 1;
        if *left < 0 {
            lost.extend([comment, "\n"]);
        }
    }
    lost
}

fn comments(text: &str) -> impl Iterator<Item = &str> {
    let tokens = toml_parser::Source::new(text).lex().filter(|it| it.kind() == TokenKind::Comment);
    tokens.map(|it| &text[it.span().start()..it.span().end()])
}

#[cfg(test)]
mod tests {
    use cluster::testing::steps;
    use judge::testing::known;

    use super::*;

    const OWN: &str = "# Open bugs.

[[failure]] # the old one
signature = 'a: b'
reason = 'bug #7'
until = 1970-01-02 # ask first
[failure.needs]
faults = ['any restart', # seen twice
  'any delay']

# Its twin.
[[failure]]
signature = 'a: b'
needs = { faults = ['any delay'], operations = ['purge'] }
reason = 'bug #7'
until = 2999-01-01
# The end.";

    fn add(signature: &str, needs: &str) -> Edit {
        Edit::Add(
            Suggestion { needs: steps(needs), ..Suggestion::by_symptom(&signature.into()) }.into(),
            Vec::new(),
        )
    }

    #[test]
    fn new_entries_follow_the_users_unchanged_text() {
        for own in [OWN, "", "# None yet.\n", &OWN.replace('\n', "\r\n")] {
            assert_eq!(updated(own, &[], 0).unwrap(), own);
            let text = updated(own, &[add("c: d", "any delay"), add("a: b", "clock")], 0).unwrap();
            assert!(text.starts_with(own), "{text}");
            assert_eq!(known(&text).unwrap().failure.len(), known(own).unwrap().failure.len() + 2);
        }
    }

    #[test]
    fn superseded_entries_become_one_with_all_their_comments() {
        let inline = "\u{feff}failure = [ # first\n{ signature = 'a: b', needs.faults = ['stall'], reason = 'bug #7', until = 2999-01-01 }]";
        for own in [OWN, inline] {
            let text = updated(own, &[add("a: b", "any delay")], 0).unwrap();
            let [entry] = &known(&text).unwrap().failure[..] else { panic!("{text}") };
            assert_eq!((&entry.needs, &*entry.reason), (&steps("any delay"), "bug #7"));
            assert!(comments(own).all(|it| text.matches(it).count() == 1), "{text}");
            assert!(text.contains("2999-01-01"), "{text}");
        }
    }

    #[test]
    fn an_entry_is_amended_in_its_place() {
        let edits = [Amendment::Renewal, Amendment::Rate(0.5), Amendment::Returns(1)]
            .map(|it| Edit::Amend(0, it));
        let expected = OWN.replace("02 # ask first", "15 # ask first\nrate = 0.5\nreturns = 1");
        assert_eq!(updated(OWN, &edits, 0).unwrap(), expected);
    }

    #[test]
    fn entries_for_different_bugs_stay_apart() {
        let text = updated(&OWN.replacen("#7", "#8", 1), &[add("a: b", "")], 0).unwrap();
        assert_eq!(known(&text).unwrap().failure.len(), 2, "{text}");
    }
}
