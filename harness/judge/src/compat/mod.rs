//! Translates findings between their current wording and that of earlier releases.
//!
//! Stored verdicts have the earlier wording, and users' known-failure files and score lists quote
//! it in `contains`. `rewordings.txt` has a pair of templates for each reworded sentence: `- OLD`,
//! then `+ NEW`. A placeholder `{name}` matches as little text as possible. If it begins or ends a
//! template, it extends to the beginning or end of the text. A line `===` ends the rewordings of
//! one release, so that a later release can reword a sentence again.

mod anomalies;
pub(super) mod findings;

use std::sync::LazyLock;

pub(super) use anomalies::{anomaly_name, released_name};

/// Bounds the work on a long text, such as the reason given by a user's checker.
const REPLACEMENTS_MAX: usize = 64;

/// Pairs of old and new templates for each release, from the earliest.
static REWORDINGS: LazyLock<Vec<Vec<[Template; 2]>>> =
    LazyLock::new(|| include_str!("rewordings.txt").split("\n===\n").map(parse).collect());

/// Whether a finding's reason contains `part`, in the wording of any release.
pub fn reason_contains(reason: &str, part: &str) -> bool {
    // One word, such as "restart", may have been quoted from a node's message before the current wording had it too.
    let is_phrase = part.trim().contains(' ');
    let mut text = current_wording(reason);
    if is_phrase && (reason.contains(part) || text.contains(part)) {
        return true;
    }

    for table in REWORDINGS.iter().rev() {
        text = translate(table, &text, Wording::Old);
        if text.contains(part) {
            return true;
        }
    }
    false
}

/// A finding's text in the current wording.
pub(super) fn current_wording(text: &str) -> String {
    REWORDINGS.iter().fold(text.to_owned(), |text, table| translate(table, &text, Wording::New))
}

#[derive(Clone, Copy)]
enum Wording {
    Old,
    New,
}

/// Literal text around placeholders. There is one more literal than there are names; the first and
/// last literals may be empty.
struct Template {
    literals: Vec<&'static str>,
    names: Vec<&'static str>,
}

/// An occurrence of a template.
struct Match<'a> {
    start: usize,
    end: usize,
    values: Vec<&'a str>,
}

fn parse(table: &'static str) -> Vec<[Template; 2]> {
    let side =
        |sign| table.lines().filter_map(move |line| line.strip_prefix(sign)).map(Template::new);
    side("- ").zip(side("+ ")).map(|(old, new)| [old, new]).collect()
}

impl Template {
    fn new(text: &'static str) -> Template {
        let parts = || text.split(['{', '}']);
        Template {
            literals: parts().step_by(2).collect(),
            names: parts().skip(1).step_by(2).collect(),
        }
    }

    fn find<'a>(&self, text: &'a str) -> Option<Match<'a>> {
        let start = text.find(self.literals[0])?;
        let (mut end, mut values) = (start + self.literals[0].len(), Vec::new());
        for literal in &self.literals[1..] {
            let rest = &text[end..];
            let length = if literal.is_empty() { rest.len() } else { rest.find(literal)? };
            values.push(&rest[..length]);
            end += length + literal.len();
        }
        Some(Match { start, end, values })
    }

    fn literal_bytes(&self) -> usize {
        self.literals.iter().map(|it| it.len()).sum()
    }
}

fn translate(table: &[[Template; 2]], text: &str, to: Wording) -> String {
    let mut out = String::new();
    replace(table, text, to, &mut { REPLACEMENTS_MAX }, &mut out);
    out
}

/// Replaces the most specific template that occurs, then recurses into the text before it, its
/// placeholders, and the text after it. A replacement is never translated again.
fn replace(table: &[[Template; 2]], text: &str, to: Wording, budget: &mut usize, out: &mut String) {
    let pairs = table.iter().map(|pair| (&pair[1 - to as usize], &pair[to as usize]));
    let matches = pairs.filter_map(|(source, target)| Some((source, target, source.find(text)?)));
    let best = (*budget > 0).then(|| matches.max_by_key(|it| it.0.literal_bytes())).flatten();
    let Some((source, target, found)) = best else { return out.push_str(text) };
    *budget -= 1;
    replace(table, &text[..found.start], to, budget, out);
    out.push_str(target.literals[0]);
    for (name, literal) in target.names.iter().zip(&target.literals[1..]) {
        let value = source.names.iter().position(|it| it == name).map_or("", |at| found.values[at]);
        replace(table, value, to, budget, out);
        out.push_str(literal);
    }
    replace(table, &text[found.end..], to, budget, out);
}

/// The nodes that did not catch up in an old run, which recorded only sentences. Empty if another
/// condition of the recovery was unmet too.
pub fn lagging_nodes(unmet: &[String]) -> Vec<protocol::NodeId> {
    let node = |condition: &String| {
        let lagging = condition.split_once(" has applied up to ").map(|(node, _)| node);
        lagging.or(condition.strip_suffix(" does not answer `status`")).map(protocol::NodeId::new)
    };
    unmet.iter().map(node).collect::<Option<_>>().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The template with each placeholder replaced by its name in capitals.
    fn filled(template: &Template) -> String {
        let rest = template.names.iter().zip(&template.literals[1..]);
        let rest: String = rest.map(|(name, literal)| name.to_uppercase() + literal).collect();
        template.literals[0].to_owned() + &rest
    }

    #[test]
    fn nested_and_reordered_fragments_are_translated() {
        let table = parse(
            "- {op} cannot be, as {why}\n+ {why}, so {op} is invalid\n- it came late\n+ it is stale",
        );
        let (old, new) = ("read 5 cannot be, as it came late", "it is stale, so read 5 is invalid");
        assert_eq!(translate(&table, old, Wording::New), new);
        assert_eq!(translate(&table, new, Wording::Old), old);
        let many = translate(&table, &"it came late; ".repeat(1_000), Wording::New);
        assert_eq!(many.matches("it is stale").count(), REPLACEMENTS_MAX);
    }

    #[test]
    fn every_pair_translates_in_both_directions() {
        for table in REWORDINGS.iter() {
            assert!(table.len() > 1);
            let is_wrong = |[old, new]: &&[Template; 2]| {
                translate(table, &filled(old), Wording::New) != filled(new)
                    || !reason_contains(&current_wording(&filled(new)), &filled(old))
            };
            let wrong = Vec::from_iter(table.iter().filter(is_wrong).map(|it| filled(&it[0])));
            assert!(wrong.is_empty(), "{wrong:#?}");
        }
    }

    #[test]
    fn a_crash_matches_each_earlier_wording_of_the_same_start_only() {
        let first = "node n1 exited unexpectedly 1.903 s into the run: exit code 2";
        let later =
            "node n1 (after restart 2) exited unexpectedly 1.903 s into the run: exit code 2";

        for verb in ["exited unexpectedly", "ended unprompted 1.903 s"] {
            let quoted = |incarnation: u32| format!("node n1 (incarnation {incarnation}) {verb}");
            assert!(reason_contains(first, &quoted(0)) && !reason_contains(first, &quoted(2)));
            assert!(reason_contains(later, &quoted(2)) && !reason_contains(later, &quoted(0)));
        }
        assert!(!reason_contains(later, "(incarnation 0)"));
    }

    #[test]
    fn a_word_that_only_the_current_wording_has_matches_nothing() {
        let crash = "node n1 (after restart 2) exited unexpectedly 1.903 s into the run: panic";
        assert!(!reason_contains(crash, "restart"));
        assert!(reason_contains(&format!("{crash}: cannot restart"), "restart"));
        assert!(reason_contains(crash, "after restart") && reason_contains(crash, "unexpectedly"));
    }

    #[test]
    fn each_node_of_a_conflict_keeps_its_earlier_wording() {
        for (now, earlier) in [
            ("both n1 and n2", "n1 (incarnation 0) and n2 (incarnation 0)"),
            (
                "n1 (after restart 3), n2 (before any restart) and n3 (after restart 1)",
                "n1 (incarnation 3), n2 (incarnation 0) and n3 (incarnation 1)",
            ),
        ] {
            let sentence = |who| format!("index 2 was applied with different entries by {who}");
            assert!(reason_contains(&sentence(now), &sentence(earlier)), "{now}");
        }
    }
}
