//! Chooses the messages of the diagram, in one pass over the log.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::rc::Rc;

use results::RunDir;
use results::message_log::{Head, LOOK_BACK_NS, Message, Messages};

use crate::activity::Activity;
use crate::page::Told;

/// The types of an election's messages have one of these.
pub const ELECTION_WORDS: &[&str] = &["vote", "elect", "timeoutnow", "notification"];
/// The most messages of elections. Those that most closely precede a leader or a focus are kept.
const OF_ELECTIONS_MAX: usize = 400;
/// The messages before the first focus, before each other one, and after any.
const FIRST_MAX: usize = 150;
const OTHER_MAX: usize = 12;
const AFTER_MAX: usize = 6;
const AFTER_NS: u64 = 100_000_000;
/// The window of a focus without messages.
const DEFAULT_LENGTH_NS: u64 = 1_000_000_000;
/// Types may not show an election, so a few messages of any type precede the first leaderships.
const LEADERSHIPS_MAX: usize = 20;
const BEFORE_LEADER_MAX: usize = 4;
const BEFORE_LEADER_NS: u64 = 50_000_000;
/// Outside the windows, lines that are this far apart are separated.
const GAP_NS: u64 = 100_000_000;

/// A time around which the diagram has all messages and events.
#[derive(Clone, Copy)]
pub struct Focus<'a> {
    pub time: u64,
    pub finding: Option<&'a Told>,
    /// Otherwise the clients' events start hidden.
    pub is_about_clients: bool,
}

impl Focus<'_> {
    pub(super) fn cause(&self) -> Option<&Message> {
        self.finding?.received.as_ref().map(|it| &it.message)
    }
}

/// The messages of the diagram.
pub(super) struct Selection {
    /// In time order.
    pub messages: Vec<Message>,
    /// The intervals of which no message is left out, in time order.
    pub windows: Vec<RangeInclusive<u64>>,
    /// The number of messages of elections that are left out.
    pub omitted: usize,
    pub is_truncated: bool,
}

/// The last messages up to a time, and the first ones after it, by their number in the pass.
struct Window {
    time: u64,
    /// It shrinks when a message is left out.
    times: RangeInclusive<u64>,
    before_max: usize,
    after: usize,
    kept: VecDeque<(usize, Rc<Message>)>,
}

impl Window {
    fn new(time: u64, before_ns: u64, after_ns: u64, before_max: usize) -> Window {
        let times = time.saturating_sub(before_ns)..=time.saturating_add(after_ns);
        Window { time, times, before_max, after: 0, kept: VecDeque::new() }
    }

    fn offer(&mut self, number: usize, message: &Rc<Message>) {
        let time = message.record.time;
        if !self.times.contains(&time) {
            return;
        }

        if time > self.time {
            self.after += 1;
            if self.after > AFTER_MAX {
                self.times = *self.times.start()..=time - 1;
                return;
            }
        } else if self.kept.len() == self.before_max
            && let Some((_, first)) = self.kept.pop_front()
        {
            self.times = first.record.time..=*self.times.end();
        }
        self.kept.push_back((number, Rc::clone(message)));
    }
}

impl Selection {
    pub fn read(run: &RunDir, activity: &Activity, foci: &[Focus<'_>]) -> Selection {
        let leads = activity.nodes.iter().flat_map(|it| &it.leads);
        let mut ends = Vec::from_iter(leads.map(|it| it.from * 1_000 + 999));
        ends.sort_unstable();

        let of_foci = foci.iter().enumerate().map(|(at, it)| {
            Window::new(
                it.time,
                LOOK_BACK_NS,
                AFTER_NS,
                if at == 0 { FIRST_MAX } else { OTHER_MAX },
            )
        });
        let of_leaders = ends.iter().take(LEADERSHIPS_MAX);
        let of_leaders =
            of_leaders.map(|it| Window::new(*it, BEFORE_LEADER_NS, 0, BEFORE_LEADER_MAX));
        let mut windows = Vec::from_iter(of_foci.chain(of_leaders));
        ends.extend(foci.iter().map(|it| it.time));
        ends.sort_unstable();

        let near = Vec::from_iter(windows.iter().map(|it| it.times.clone()));
        let causes = Vec::from_iter(foci.iter().filter_map(Focus::cause));
        let is_selected = |head: &Head<'_>| {
            near.iter().any(|it| it.contains(&head.time))
                || causes.iter().any(|it| it.record.time == head.time)
                || Message::is_about(&head.kind, ELECTION_WORDS)
        };

        let mut log = Messages::read(run, u64::MAX, is_selected);
        let (mut kept, mut of_elections, mut all_of_elections) =
            (BTreeMap::new(), BTreeMap::new(), 0);
        for (number, message) in log.by_ref().map(Rc::new).enumerate() {
            windows.iter_mut().for_each(|it| it.offer(number, &message));
            if causes.iter().any(|it| it.id() == message.id()) {
                kept.insert(number, Rc::clone(&message));
            }
            if super::is_of_election(&message) {
                let time = message.record.time;
                let next = ends.get(ends.partition_point(|it| *it < time)).or(ends.last());
                of_elections.insert((next.map_or(0, |it| it.abs_diff(time)), number), message);
                all_of_elections += 1;
                if of_elections.len() > OF_ELECTIONS_MAX {
                    of_elections.pop_last();
                }
            }
        }

        kept.extend(of_elections.into_iter().map(|((_, number), it)| (number, it)));
        kept.extend(windows.iter().flat_map(|it| it.kept.iter().cloned()));
        let messages = Vec::from_iter(kept.into_values().map(Rc::unwrap_or_clone));
        let shown = messages.iter().filter(|it| super::is_of_election(it)).count();
        Selection {
            messages,
            windows: joined(&windows[..foci.len()]),
            omitted: all_of_elections - shown,
            is_truncated: log.is_cut(),
        }
    }

    fn window_of(&self, time: u64) -> Option<usize> {
        self.windows.iter().position(|it| it.contains(&time))
    }

    /// Whether a fault or a new leader at this time is outside the windows, but near a message.
    pub fn needs_context(&self, time: u64) -> bool {
        let next = self.messages.partition_point(|it| it.record.time < time);
        let mut neighbours = self.messages.iter().skip(next.saturating_sub(1)).take(2);
        self.window_of(time).is_none()
            && neighbours.any(|it| it.record.time.abs_diff(time) <= LOOK_BACK_NS)
    }

    /// Whether much may be left out between two lines.
    pub fn has_gap(&self, before: u64, time: u64) -> bool {
        let (one, other) = (self.window_of(before), self.window_of(time));
        one != other || one.is_none() && time - before > GAP_NS
    }
}

/// The intervals of the windows, without overlaps.
fn joined(windows: &[Window]) -> Vec<RangeInclusive<u64>> {
    let interval = |it: &Window| match it.kept.is_empty() {
        true => it.time.saturating_sub(DEFAULT_LENGTH_NS)..=it.time,
        false => it.times.clone(),
    };
    let mut all = Vec::from_iter(windows.iter().map(interval));
    all.sort_by_key(|it| *it.start());
    all.dedup_by(|next, last| {
        let overlaps = next.start() <= last.end();
        if overlaps {
            *last = *last.start()..=*last.end().max(next.end());
        }
        overlaps
    });
    all
}
