//! Names an anomaly of a stream or a watch by its damage.
//!
//! A product's authors do not know the names of whitewater's anomalies. So a report says "An
//! acknowledged message is lost", and only the signature says `lost-message`.

const DAMAGE: &[(&str, &str)] = &[
    ("unavailable-stream", "A stream is lost or permanently unavailable"),
    ("unavailable-consumer", "A consumer is lost or permanently unavailable"),
    ("stuck-consumer", "A consumer stops delivering"),
    ("lagging-replica", "A replica never catches up"),
    ("lost-message", "An acknowledged message is lost"),
    ("lost-despite-interest", "A message is lost before its consumers ack it"),
    ("lost-work-item", "A work queue loses a message"),
    ("skipped-message", "A consumer skips a message"),
    ("not-deduplicated", "A retry is stored twice"),
    ("ignored-condition", "A publish succeeds against its condition"),
    ("resurrected-message", "A removed message returns"),
    ("redelivery-after-ack", "A message is delivered after its ack"),
    ("inconsistent-sequence", "Two messages share a sequence"),
    ("watch-reliable", "A watch misses or alters an event"),
    ("watch-resumable", "A watch misses its first events"),
    ("watch-unique", "A watch repeats an event"),
];

/// The start of a sentence about this anomaly, if its name does not speak for itself.
pub(super) fn of(anomaly: &str) -> Option<&'static str> {
    DAMAGE.iter().find(|(name, _)| *name == anomaly).map(|(_, damage)| *damage)
}
