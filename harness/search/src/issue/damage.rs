//! Describes a failure in the product's terms: its damage, and what should have happened.
//!
//! The reader of a bug report does not know the names of whitewater's checks and anomalies. So
//! `lost-message`, for example, becomes "An acknowledged message is lost".

const UNTIL_ACKED: &str =
    "the read below returns that message, which a consumer has not acknowledged";

/// By the name of an anomaly, or else of its check: the damage, and the expected behaviour.
const TERMS: &[(&str, &str, &str)] = &[
    (
        "unavailable-stream",
        "A stream is lost or permanently unavailable",
        "the stream accepts and returns messages once all servers are up and connected",
    ),
    (
        "unavailable-consumer",
        "A consumer is lost or permanently unavailable",
        "the consumer answers once all servers are up and connected",
    ),
    ("stuck-consumer", "A consumer stops delivering", "the consumer delivers its pending messages"),
    (
        "lagging-replica",
        "A replica never catches up",
        "each replica reaches the stream's last sequence",
    ),
    (
        "lost-message",
        "An acknowledged message is lost",
        "the read below returns that message, which nothing has removed",
    ),
    ("lost-despite-interest", "A message is lost before its consumers ack it", UNTIL_ACKED),
    ("lost-work-item", "A work queue loses a message", UNTIL_ACKED),
    ("skipped-message", "A consumer skips a message", "the consumer delivers it until its ack"),
    ("not-deduplicated", "A retry is stored twice", "the stream has that message once"),
    ("ignored-condition", "A publish succeeds against its condition", "that publish is rejected"),
    ("resurrected-message", "A removed message returns", "the read below omits that message"),
    (
        "redelivery-after-ack",
        "A message is delivered after its ack",
        "that message is not delivered again",
    ),
    (
        "inconsistent-sequence",
        "Two messages share a sequence",
        "all replies below have the same message at that sequence",
    ),
    (
        "watch-reliable",
        "A watch misses or alters an event",
        "the watch below delivers exactly the events that were written, or is cancelled",
    ),
    (
        "watch-resumable",
        "A watch misses its first events",
        "the watch below begins with the first event from its start revision on, or is cancelled",
    ),
    ("watch-unique", "A watch repeats an event", "the watch below delivers that event once"),
    (
        "linearizable",
        "",
        "each operation takes effect at one instant between its request and its reply, so that a read \
         reflects every write that was acknowledged before it began",
    ),
    (
        checker::revisioned::NAME,
        "",
        "all replies agree with one order of atomic writes, and a watch delivers each event from its \
         start revision once and in order, unless it is cancelled",
    ),
    (
        checker::message_stream::NAME,
        "",
        "the stream is available, each replica has an acknowledged message exactly until a request \
         or the retention policy removes it, and a consumer delivers it until its ack",
    ),
];

/// Either may be empty.
pub struct Terms {
    pub damage: &'static str,
    pub expected: &'static str,
}

pub fn of(check: &str, reason: &str) -> Terms {
    let anomaly = reason.split([' ', ':']).next().unwrap_or_default();
    let terms = TERMS.iter().find(|(name, ..)| [anomaly, check].contains(name));
    let general = match check.parse::<checker::transactions::Isolation>() {
        Ok(_) => {
            "one of these transactions fails, or reads what an order that its isolation level allows would give it"
        }
        Err(_) => report::meaning::meaning(check).map_or("", |it| it.expected),
    };
    let unlisted = Terms { damage: "", expected: general };
    terms.map_or(unlisted, |&(_, damage, expected)| Terms { damage, expected })
}

/// The first sentence of a finding. Its damage replaces the name of the anomaly.
pub fn headline(check: &str, reason: &str) -> String {
    let first = reason.split(". ").next().unwrap_or_default();
    match (of(check, reason).damage, first.split_once(": ")) {
        ("", _) | (_, None) => first.to_owned(),
        // The detail would only name the check's own probe.
        (damage, _) if first.starts_with("unavailable-") => damage.to_owned(),
        (damage, Some((_, detail))) => format!("{damage}: {detail}"),
    }
}

/// What follows the proof in the reason of a stale read. The proof is a chain of orderings, which few readers need.
pub fn after_proof(reason: &str) -> Option<&str> {
    let (_, rest) = reason.split_once("; no value was written twice")?;
    reason.contains("Stale read").then_some(if rest.is_empty() { "." } else { rest })
}

/// A finding's reason, with one sentence in the place of a stale read's proof.
pub fn without_proof(reason: &str) -> String {
    match (reason.split_once(". "), after_proof(reason)) {
        (Some((first, _)), Some(rest)) => format!("{first}. {NOT_REWRITTEN}{rest}"),
        _ => reason.to_owned(),
    }
}

pub const NOT_REWRITTEN: &str = "Nothing wrote the old value again";

/// The [`headline`], or as many of its leading clauses as fit. Only a single clause is cut short.
pub fn title(check: &str, reason: &str, chars_max: usize) -> String {
    let whole = headline(check, reason);
    let ends = [": ", "; ", ", ", " ("].into_iter().flat_map(|it| whole.match_indices(it));
    let clauses = ends.map(|(at, _)| &whole[..at]).chain([&*whole]);

    let is_balanced =
        |it: &&str| it.matches(['(', '[', '{']).count() == it.matches([')', ']', '}']).count();
    let fitting = clauses.filter(|it| it.chars().count() <= chars_max);
    let longest = fitting.filter(|it| *it == whole || is_balanced(it)).max_by_key(|it| it.len());
    longest.map_or_else(|| cluster::words::truncate(&whole, chars_max), str::to_owned)
}

/// What a title needs besides its headline: the isolation level that was asked for, or the place of a hang.
pub fn context(check: &results::Check, headline: &str) -> String {
    let place =
        results::evidence::Evidence::of(check).circumstance.filter(|it| it.starts_with("in "));
    // The parser also takes `linearizable`, which is the check of single keys.
    let is_level = check.name.parse::<checker::transactions::Isolation>().is_ok()
        && check.name != "linearizable";
    match place {
        _ if is_level && !headline.contains(&check.name) => {
            format!(", which violates {}", check.name)
        }
        Some(place) if !headline.contains(&place) => format!(", stuck {place}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_title_ends_with_a_whole_clause() {
        let reason = "n1 has [1, 2], but n2 has [1, 2, 3, 4]. More.";
        assert_eq!(title("other", reason, 40), "n1 has [1, 2], but n2 has [1, 2, 3, 4]");
        assert_eq!(title("other", reason, 35), "n1 has [1, 2]");
    }

    #[test]
    fn a_title_names_the_isolation_level_and_the_place_of_a_hang() {
        let check = |name| results::Check::new(name, results::CheckVerdict::Violation, "");
        let mut hang = check("liveness");
        hang.add_evidence(|it| it.circumstance = Some("in store.Put".into()));

        assert_eq!(context(&check("serializable"), "G2-item"), ", which violates serializable");
        assert_eq!(context(&hang, "no progress"), ", stuck in store.Put");
        assert_eq!(context(&check("linearizable"), "a stale read"), "");
    }

    #[test]
    fn a_headline_names_the_damage_in_place_of_the_anomaly() {
        for (reason, expected) in [
            (
                "lost-work-item in s: 7 is absent. More.",
                "A work queue loses a message: 7 is absent",
            ),
            ("unavailable-stream: no final fence", "A stream is lost or permanently unavailable"),
            ("unlisted: 7 is absent. More.", "unlisted: 7 is absent"),
        ] {
            assert_eq!(headline(checker::message_stream::NAME, reason), expected);
        }
    }

    #[test]
    fn only_the_proof_of_a_stale_read_is_left_out() {
        let proof = "key 0: 1 is ordered before 0; no value was written twice";
        for prefix in ["", "outside the system's promises (damage): "] {
            let headline = format!("{prefix}Stale read on key 0: c5 read 0 after write 1.");
            let short = without_proof(&format!("{headline} {proof}; try --init"));
            assert_eq!(short, format!("{headline} {NOT_REWRITTEN}; try --init"));
        }

        let other = format!("Lost update on key 0. {proof}");
        assert_eq!(without_proof(&other), other);
    }
}
