//! The title of a bug report.

use results::Check;
use results::evidence::Evidence;

const TITLE_CHARS: usize = 160;

/// A finding's summary, and the place of a hang. `masked` redacts secrets before the title is
/// shortened, because it may end at a comma within one.
pub(super) fn of(check: &Check, summary: &str, masked: &dyn Fn(&str) -> String) -> String {
    let title = fitted(masked(summary).trim_end_matches('.'), TITLE_CHARS);
    match Evidence::of(check).circumstance.filter(|it| it.starts_with("in ")) {
        Some(place) if !title.contains(&place) => format!("{title}, stuck {place}"),
        _ => title,
    }
}

/// As many leading clauses of a text as fit. Only a single clause is cut short.
fn fitted(whole: &str, chars_max: usize) -> String {
    let ends = [". ", ": ", "; ", ", ", " ("].into_iter().flat_map(|it| whole.match_indices(it));
    let clauses = ends.map(|(at, _)| &whole[..at]).chain([whole]);

    let is_balanced =
        |it: &&str| it.matches(['(', '[', '{']).count() == it.matches([')', ']', '}']).count();
    let fitting = clauses.filter(|it| it.chars().count() <= chars_max);
    let longest = fitting.filter(|it| *it == whole || is_balanced(it)).max_by_key(|it| it.len());
    longest.map_or_else(|| cluster::words::truncate(whole, chars_max), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_title_ends_with_a_whole_clause() {
        let summary = "n1 has [1, 2], but n2 has [1, 2, 3, 4]";
        assert_eq!(fitted(summary, 40), summary);
        assert_eq!(fitted(summary, 35), "n1 has [1, 2]");
    }

    #[test]
    fn a_title_does_not_end_within_a_secret() {
        let (crash, secret) =
            (Check::new("x", results::CheckVerdict::Violation, ""), "Zebra, Kiwi");
        let summary = format!("{}{secret} was refused", "x".repeat(TITLE_CHARS - 8));

        let title = of(&crash, &summary, &|it| it.replace(secret, "<omitted>"));
        assert!(!title.contains("Zebra"), "{title}");
    }

    #[test]
    fn a_title_names_the_place_of_a_hang() {
        let mut hang = Check::new("liveness", results::CheckVerdict::Violation, "");
        hang.add_evidence(|it| it.circumstance = Some("in store.Put".into()));

        assert_eq!(of(&hang, "No recovery.", &str::to_owned), "No recovery, stuck in store.Put");
    }
}
