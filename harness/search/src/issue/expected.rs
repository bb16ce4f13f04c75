//! What should have happened, in the product's terms. The reader of a bug report does not know
//! whitewater's checks.

use results::Check;
use results::evidence::Evidence;

const UNTIL_ACKED: &str =
    "the read below returns that message, which a consumer has not acknowledged";

/// By the name of an anomaly, or else of its check: the expected behaviour.
const EXPECTED: &[(&str, &str)] = &[
    (
        "unavailable-stream",
        "the stream accepts and returns messages once all servers are up and connected",
    ),
    ("unavailable-consumer", "the consumer answers once all servers are up and connected"),
    ("stuck-consumer", "the consumer delivers its pending messages"),
    ("lagging-replica", "each replica reaches the stream's last sequence"),
    ("lost-message", "the read below returns that message, which nothing has removed"),
    ("lost-despite-interest", UNTIL_ACKED),
    ("lost-work-item", UNTIL_ACKED),
    ("skipped-message", "the consumer delivers it until its ack"),
    ("not-deduplicated", "the stream has that message once"),
    ("ignored-condition", "that publish is rejected"),
    ("resurrected-message", "the read below omits that message"),
    ("redelivery-after-ack", "that message is not delivered again"),
    ("inconsistent-sequence", "all replies below have the same message at that sequence"),
    (
        "watch-reliable",
        "the watch below delivers exactly the events that were written, or is cancelled",
    ),
    (
        "watch-resumable",
        "the watch below begins with the first event from its start revision on, or is cancelled",
    ),
    ("watch-unique", "the watch below delivers that event once"),
    (
        "linearizable",
        "each operation takes effect at one instant between its request and its reply, so that a read \
         reflects every write that was acknowledged before it began",
    ),
    (
        checker::revisioned::NAME,
        "all replies agree with one order of atomic writes, and a watch delivers each event from its \
         start revision once and in order, unless it is cancelled",
    ),
    (
        checker::message_stream::NAME,
        "the stream is available, each replica has an acknowledged message exactly until a request \
         or the retention policy removes it, and a consumer delivers it until its ack",
    ),
];

/// Completes the sentence "Expected: …"; empty if nothing is known of the check.
pub(super) fn of(check: &Check) -> &'static str {
    let Evidence { anomaly, guarantee, .. } = Evidence::of(check);
    let mut names = anomaly.iter().chain(&guarantee).chain([&check.name]);
    let own = names.find_map(|name| EXPECTED.iter().find(|(known, _)| known == name));

    match (own, check.name.parse::<checker::transactions::Isolation>()) {
        (Some((_, expected)), _) => expected,
        (None, Ok(_)) => {
            "one of these transactions fails, or reads what an order that its isolation level allows would give it"
        }
        (None, Err(_)) => report::meaning::meaning(&check.name).map_or("", |it| it.expected),
    }
}
