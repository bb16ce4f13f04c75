//! Translates findings between their current wording and that of earlier releases.
//!
//! Stored verdicts have the earlier wording, and users' known-failure files and score lists quote
//! it in `contains`. `rewordings.txt` has a pair of templates for each reworded sentence: `- OLD`,
//! then `+ NEW`. A placeholder `{name}` matches as little text as possible. If it begins or ends a
//! template, it extends to the beginning or end of the text.

mod anomalies;
pub(super) mod findings;

use std::sync::LazyLock;

pub(super) use anomalies::{anomaly_name, released_name};

/// Bounds the work on a long text, such as the reason given by a user's checker.
const REPLACEMENTS_MAX: usize = 64;

/// Pairs of old and new templates.
static REWORDINGS: LazyLock<Vec<[Template; 2]>> =
    LazyLock::new(|| parse(include_str!("rewordings.txt")));

/// Whether a finding's reason contains `part`, in either wording.
pub fn reason_contains(reason: &str, part: &str) -> bool {
    reason.contains(part)
        || [Wording::Old, Wording::New]
            .iter()
            .any(|&to| translate(&REWORDINGS, reason, to).contains(part))
}

/// A finding's text in the current wording.
pub(super) fn current_wording(text: &str) -> String {
    translate(&REWORDINGS, text, Wording::New)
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
        assert!(REWORDINGS.len() > 1);
        let is_wrong = |[old, new]: &&[Template; 2]| {
            current_wording(&filled(old)) != filled(new)
                || !reason_contains(&filled(new), &filled(old))
        };
        let wrong: Vec<_> = REWORDINGS.iter().filter(is_wrong).map(|it| filled(&it[0])).collect();
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}
