//! The messages of a run as people read them: in time order, with their arrivals and their requests.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::Deserialize;

use super::pairs::{Pairs, normalised};
use super::{Fate, MessageRecord};
use crate::fault_log::read_fault_log;
use crate::lines::{self, Lines};
use crate::{FaultOp, RunDir};

/// Proxies and decoders log a message some time after it was sent. This many are sorted at a time.
const UNSORTED_MAX: usize = 4_096;
/// A request or a cause is looked for this long before its reply or its effect.
pub const LOOK_BACK_NS: u64 = 2_000_000_000;

/// A message of a run.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its line of the log.
    pub record: MessageRecord,
    /// When it reached its receiver's host: never, once or twice.
    pub arrivals: Vec<u64>,
    /// The number of the request that it answers, on the opposite link.
    pub answers: Option<u64>,
}

impl Message {
    /// Whether its type has one of these words, which are in lower case.
    pub fn is_about(kind: &str, words: &[&str]) -> bool {
        let kind = normalised(kind);
        words.iter().any(|it| kind.contains(it))
    }

    /// What tells it from the run's other messages.
    pub fn id(&self) -> (u64, &str, &str, Option<u64>) {
        (self.record.time, &self.record.src, &self.record.dest, self.record.number)
    }

    /// Its type and its fields, such as `vote term=5 granted=false`.
    pub fn content(&self) -> String {
        let fields = self.record.fields.as_ref().map_or_default(ToString::to_string);
        format!("{} {fields}", self.record.kind).trim_end().to_owned()
    }

    fn fate(&self) -> String {
        let last = self.arrivals.last().map(|ns| format!("{:.4} s", *ns as f64 / 1e9));
        match (self.record.fate, last.filter(|_| self.arrivals != [self.record.time])) {
            (Fate::Delivered, _) => String::new(),
            (Fate::Dropped, _) => ", lost".to_owned(),
            (Fate::Lost, _) => ", lost with its connection".to_owned(),
            (Fate::Duplicated, _) => ", delivered twice".to_owned(),
            (Fate::Replayed, Some(time)) => format!(", delivered again at {time}"),
            (Fate::Replayed, None) => ", to be delivered again".to_owned(),
            (Fate::Delayed | Fate::Reordered | Fate::Held, Some(time)) => {
                format!(", delayed until {time}")
            }
            (Fate::Delayed | Fate::Reordered | Fate::Held, None) => ", delayed".to_owned(),
        }
    }
}

/// `n2 → n1 #3: vote term=5 granted=false, answers #7, lost`. The numbers count on each link.
impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MessageRecord { src, dest, number, .. } = &self.record;
        let number = number.map_or_default(|it| format!(" #{it}"));
        let answers = self.answers.map_or_default(|it| format!(", answers #{it}"));
        write!(f, "{src} → {dest}{number}: {}{answers}{}", self.content(), self.fate())
    }
}

/// What a reader may select a message by. The rest of its line is parsed only if it is selected.
#[derive(Deserialize)]
pub struct Head<'a> {
    /// When it was sent.
    pub time: u64,
    /// Its type.
    #[serde(borrow)]
    pub kind: Cow<'a, str>,
    /// The fault that caused its fate. It may have delayed the message for any time.
    pub fault: Option<u64>,
}

/// The selected messages of a run, in time order. An unreadable log has none.
pub struct Messages<'a> {
    records: Box<dyn Iterator<Item = MessageRecord> + 'a>,
    /// By their time and their position in the log.
    sorted: BTreeMap<(u64, usize), MessageRecord>,
    count: usize,
    /// The time of each fault's heal, at which the messages that it has held arrive.
    heals: BTreeMap<u64, u64>,
    pairs: Pairs,
    is_cut: Arc<AtomicBool>,
}

impl<'a> Messages<'a> {
    /// Reads up to the time `until`. A reply is paired only if its request is selected too.
    pub fn read(run: &RunDir, until: u64, is_selected: impl Fn(&Head<'_>) -> bool + 'a) -> Self {
        let path = run.messages();
        let (mut lines, is_cut) =
            lines::open(&path).ok().map(|it| (Lines::new(it.source), it.cut)).unzip();
        let mut later = 0;
        let records = std::iter::from_fn(move || {
            while later < UNSORTED_MAX {
                let line = lines.as_mut()?.next(&path).ok()??;
                let Ok(head) = serde_json::from_slice::<Head<'_>>(line.bytes) else { continue };
                later = if head.time > until { later + 1 } else { 0 };
                if later == 0
                    && is_selected(&head)
                    && let Ok(record) = serde_json::from_slice(line.bytes)
                {
                    return Some(record);
                }
            }
            None
        });

        let faults = read_fault_log(&run.faults()).map_or_default(|it| it.records);
        let heals = faults.iter().filter(|it| it.op == FaultOp::Heal).map(|it| (it.id, it.time));
        Messages {
            records: Box::new(records.fuse()),
            sorted: BTreeMap::new(),
            count: 0,
            heals: heals.collect(),
            pairs: Pairs::default(),
            is_cut: is_cut.unwrap_or_default(),
        }
    }

    /// Whether the log has turned out to be truncated.
    pub fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Relaxed)
    }

    fn arrivals(&self, record: &MessageRecord) -> Vec<u64> {
        let after = |micros: u64| record.time.saturating_add(micros.saturating_mul(1_000));
        let first = match (record.fate, record.delay_us) {
            (Fate::Dropped | Fate::Lost, _) => None,
            (_, Some(micros)) => Some(after(micros)),
            (Fate::Held, None) => record.fault.and_then(|it| self.heals.get(&it)).copied(),
            // An older log has no delays.
            (_, None) => Some(record.time),
        };
        first.into_iter().chain(record.repeat_us.map(after)).collect()
    }
}

impl Iterator for Messages<'_> {
    type Item = Message;

    fn next(&mut self) -> Option<Message> {
        while self.sorted.len() < UNSORTED_MAX
            && let Some(record) = self.records.next()
        {
            self.count += 1;
            self.sorted.insert((record.time, self.count), record);
        }

        let (_, record) = self.sorted.pop_first()?;
        let arrivals = self.arrivals(&record);
        Some(Message { answers: self.pairs.add(&record, &arrivals), record, arrivals })
    }
}

/// The messages that last reached a node up to a time, each with its arrival, the latest last.
pub fn last_to(
    run: &RunDir,
    node: &str,
    time: u64,
    is_candidate: impl Fn(&MessageRecord) -> bool,
) -> Vec<(u64, Message)> {
    let since = time.saturating_sub(LOOK_BACK_NS);
    let all = Messages::read(run, time, |it| it.time >= since || it.fault.is_some());
    let all = all.filter(|it| it.record.dest == node);
    let arrived = all.filter(|it| is_candidate(&it.record)).filter_map(|message| {
        Some((message.arrivals.iter().copied().rfind(|it| *it <= time)?, message))
    });
    let mut recent = Vec::from_iter(arrived.filter(|(arrival, _)| *arrival >= since));
    recent.sort_by_key(|(arrival, _)| *arrival);
    recent
}

#[cfg(test)]
mod tests {
    use super::super::{Fields, MessageLogWriter};
    use super::*;

    /// Each message is its time in µs, its link, its body, and its delays in µs.
    fn run(messages: &[(u64, &str, &str, &[u64])]) -> (tempfile::TempDir, RunDir) {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let mut log = MessageLogWriter::create(&run.messages()).unwrap();
        for (number, &(micros, link, body, delays)) in (0..).zip(messages) {
            let ((src, dest), (kind, fields)) = (link.split_at(2), body.split_once(' ').unwrap());
            let fate = [Fate::Dropped, Fate::Delivered, Fate::Replayed][delays.len()];
            let record = MessageRecord {
                number: Some(number),
                fields: Fields::of_object(fields),
                delay_us: delays.first().copied(),
                repeat_us: delays.get(1).copied(),
                ..MessageRecord::new(micros * 1_000, src, dest, kind, fate)
            };
            log.write(&record).unwrap();
        }
        log.finish().unwrap();
        (out, run)
    }

    fn answers(messages: &[(u64, &str, &str, &[u64])]) -> Vec<Option<u64>> {
        let (_out, run) = run(messages);
        Messages::read(&run, u64::MAX, |_| true).map(|it| it.answers).collect()
    }

    #[test]
    fn a_reply_is_paired_only_with_the_one_request_that_it_can_answer() {
        let (ask, refuse) = (r#"request_vote {"term":5}"#, r#"vote {"term":7,"granted":false}"#);
        let lost_and_repeated =
            [(0, "n1n2", ask, &[][..]), (10, "n1n2", ask, &[5]), (90, "n2n1", refuse, &[5])];
        assert_eq!(answers(&lost_and_repeated), [None, None, Some(1)]);

        let ambiguous =
            [(0, "n1n2", ask, &[5][..]), (10, "n1n2", ask, &[5]), (90, "n2n1", refuse, &[5])];
        assert_eq!(answers(&ambiguous), [None; 3]);
        let in_one_step = [ambiguous[0], ambiguous[1], (15, "n2n1", refuse, &[5])];
        assert_eq!(answers(&in_one_step), [None, None, Some(1)]);

        let in_flight = [(0, "n1n2", ask, &[500][..]), (90, "n2n1", refuse, &[5])];
        let of_another = [(0, "n1n3", ask, &[5][..]), (90, "n2n1", refuse, &[5])];
        let pre_vote =
            [(0, "n1n2", r#"request_vote {"pre":true}"#, &[5][..]), (90, "n2n1", refuse, &[5])];
        assert_eq!([in_flight, of_another, pre_vote].map(|it| answers(&it)), [[None; 2]; 3]);

        let by_id = [
            (0, "c1n1", r#"read {"msg_id":4}"#, &[5][..]),
            (1, "c1n1", r#"read {"msg_id":5}"#, &[5]),
            (2, "n1n2", "MsgApp {}", &[5]),
            (90, "n1c1", r#"error {"in_reply_to":4}"#, &[5]),
            (91, "n2n1", "MsgAppResp {}", &[5]),
        ];
        assert_eq!(answers(&by_id), [None, None, None, Some(0), Some(2)]);
    }

    #[test]
    fn messages_are_sorted_and_the_last_to_arrive_may_be_an_old_copy() {
        let (_out, run) = run(&[
            (30, "n3n1", "ping {}", &[5]),
            (0, "n2n1", r#"append {"term":1}"#, &[5, 900]),
            (880, "n2n1", "append {}", &[]),
        ]);
        let all = Vec::from_iter(Messages::read(&run, 500_000, |_| true).map(|it| it.to_string()));
        assert_eq!(
            all,
            ["n2 → n1 #1: append term=1, delivered again at 0.0009 s", "n3 → n1 #0: ping"]
        );

        let last =
            |micros: u64| last_to(&run, "n1", micros * 1_000, |_| true).pop()?.1.record.number;
        assert_eq!([4, 5, 899, 900].map(last), [None, Some(1), Some(0), Some(1)]);
    }
}
