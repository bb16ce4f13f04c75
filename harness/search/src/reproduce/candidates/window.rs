//! Chooses the part of a history that one scenario covers, and its faults, leaders and times.

use std::ops::Range;

use checker::message_stream;
use results::script::ScriptedFault;

use super::{Candidates, Tactic, span};
use crate::reproduce::choices::Choices;
use crate::reproduce::clock::{Clock, Pace};
use crate::reproduce::leaders::{Hints, Leaders, Source, Timed};
use crate::reproduce::recording::{Operation, Seconds};

/// How long before its focus a window starts at the latest.
const LEADS: [Seconds; 4] = [1.0, 3.0, 6.0, 15.0];
/// How many faults it has before and after its focus.
const FAULTS: [usize; 4] = [2, 1, 3, 5];
/// A window of the whole history has this many times as much.
const WHOLE: usize = 4;
/// How long after its last event a window ends.
const TAIL: Seconds = 0.5;
/// The number of the counterexample's operations that keep their distance from other events.
const CITED_MAX: usize = 64;

/// Factors on recorded times, in addition to the ratio of election timeouts.
const SCALES: [f64; 5] = [1.0, 1.0, 1.0, 0.5, 2.0];
/// In election timeouts: the longest time between two events, the time for an election, and the
/// timeout of a stage that waits for one.
const GAPS: [f64; 4] = [2.0, 1.0, 4.0, f64::INFINITY];
const ELECTIONS: [f64; 3] = [1.5, 2.5, 0.0];
const ELECTION_MAX: f64 = 4.0;
/// Clients that are served again so soon after a fault did not wait for an election.
const ELECTION_MIN: Seconds = 0.1;

/// A new cluster may be unable to place a stream at once, and a script does not retry.
const STREAM_DELAY: Seconds = 3.0;
/// The time between the polls of a watch.
const POLL_INTERVAL: Seconds = 0.5;
/// How long before its first response a watch may have been opened.
pub const WATCH_LEADS: [Seconds; 3] = [0.0, 0.1, 0.2];

pub struct Window<'a> {
    /// The period whose faults and operations the scenario has.
    pub period: Range<Seconds>,
    /// The counterexample's operations, which it has even if they lie outside the period.
    pub cited: Vec<&'a Operation>,
    pub clock: Clock,
    /// `None` if nodes keep their names.
    pub leaders: Option<Leaders>,
    pub faults: Vec<ScriptedFault>,
}

impl Candidates {
    pub(super) fn window(&self, tactic: Tactic, choices: &mut Choices) -> Window<'_> {
        let is_whole =
            tactic == Tactic::History || tactic == Tactic::Faults && choices.of(&[false, true]);
        let (period, cited) = self.extent(if is_whole { WHOLE } else { 1 }, choices);
        let faults = self.faults_in(&period, choices);

        let leaders = match self.leaders.source {
            Source::Guess => self.hints().guess(&faults, choices),
            _ => self.leaders.clone(),
        };
        let elections = self.elections(&faults, &leaders, period.end);
        let may_await = self.may_await_elections && !elections.is_empty();
        let awaits = may_await && tactic != Tactic::Faults && choices.of(&[true, true, false]);

        let mut events = vec![period.start, period.end];
        events.extend(cited.iter().flat_map(|it| [it.start, it.end.min(period.end.max(it.start))]));
        events.extend(faults.iter().flat_map(|it| [it.during.start, it.during.end]));
        events.extend(elections.iter().map(|it| it.end));

        // Without elections, nothing says which waits are needless.
        let has_elections = !faults.is_empty() && self.nodes.len() > 1;
        let gap = if has_elections { choices.of(&GAPS) } else { f64::INFINITY };
        let election = if awaits { ELECTION_MAX } else { choices.of(&ELECTIONS) };
        let pace = Pace {
            scale: self.scale() * choices.of(&SCALES),
            gap_max: gap * self.election_timeout,
            election_min: election * self.election_timeout,
            delay: if self.base.workload == message_stream::NAME { STREAM_DELAY } else { 0.0 },
            length_max: self.base.time_limit.0.as_secs_f64() * if is_whole { 4.0 } else { 2.0 },
        };
        let clock = Clock::new(events, &elections, pace);

        // Without a known leader, the nodes' identity may matter more than a presumed role.
        let is_plausible = self.knows_leader || leaders.source != Source::Guess;
        let has_roles = self.has_roles && choices.of(&[is_plausible, is_plausible, true]);
        let leaders = has_roles.then_some(leaders);

        let placed = faults.iter().enumerate().map(|(index, fault)| {
            let leader = leaders.as_ref().and_then(|it| fault.leader(it, &faults[..index]));
            fault.place(&clock, leader, awaits)
        });
        let mut faults = Vec::from_iter(placed);
        faults
            .extend(elections.iter().filter(|_| awaits).map(|it| self.await_election(it, &clock)));
        faults.retain(|script| script.at < span(clock.end()));
        faults.sort_by_key(|script| script.at.0);
        Window { period, cited, clock, leaders, faults }
    }

    /// A period around one operation of the counterexample, and its operations that are nearest.
    fn extent(&self, factor: usize, choices: &mut Choices) -> (Range<Seconds>, Vec<&Operation>) {
        let Range { start: first, end: last } = self.recording.window();
        let all = self.recording.operations.iter();
        let mut cited = Vec::from_iter(all.filter(|it| it.is_cited && it.start <= last));

        // A write is lost soon after it, and a read is stale because of what precedes it.
        let any = choices.draw.pick(&cited).map_or(last, |it| it.start);
        let focus = choices.of(&[if self.is_loss { first } else { last }, first, last, any]);
        cited.sort_by(|a, b| (a.start - focus).abs().total_cmp(&(b.start - focus).abs()));
        cited.truncate(CITED_MAX);

        let mut starts = Vec::from_iter(self.faults.iter().map(|it| it.start));
        starts.extend(self.outages.iter().map(|it| it.start));
        starts.sort_by(f64::total_cmp);
        starts.dedup();
        let (before, after) = starts.split_at(starts.partition_point(|it| *it <= focus));

        let earliest = before.iter().rev().take(factor * choices.of(&FAULTS)).next_back();
        let start = earliest.map_or(focus, |it| it - TAIL);
        let start = start.min(focus - factor as f64 * choices.of(&LEADS) / self.scale());
        let excluded = after.get(factor * choices.of(&FAULTS));
        let end = excluded.map_or(f64::MAX, |it| *it).min(last.max(first) + TAIL);

        // Without faults, only the operations can explain the anomaly.
        let start = if starts.is_empty() { start.min(first - TAIL) } else { start };
        (start.max(0.0)..end, cited)
    }

    fn hints(&self) -> Hints<'_> {
        Hints {
            nodes: &self.nodes,
            replies: &self.replies,
            witness: self.witness(),
            election_min: self.election_timeout / 4.0 / self.scale(),
        }
    }

    /// The periods from the start or end of a fault until a leader served again.
    fn elections(&self, faults: &[Timed], leaders: &Leaders, end: Seconds) -> Vec<Range<Seconds>> {
        let mut causes =
            Vec::from_iter(faults.iter().flat_map(|it| [it.during.start, it.during.end]));
        causes.sort_by(f64::total_cmp);
        let after_cause = |time: Seconds| {
            let cause = causes[..causes.partition_point(|it| *it < time)].last()?;
            (time < end).then_some(*cause..time)
        };

        let terms = leaders.terms.iter().filter(|it| it.is_elected).skip_while(|it| it.at <= 0.0);
        let mut all = Vec::from_iter(terms.filter_map(|it| after_cause(it.at)));
        let waits = self.gaps.iter().filter_map(|it| after_cause(it.end));
        all.extend(waits.filter(|it| it.end - it.start > ELECTION_MIN));

        all.sort_by(|a, b| a.end.total_cmp(&b.end));
        all.dedup_by(|later, earlier| later.start == earlier.start);
        all
    }

    /// The ratio of the system's election timeout to the history's, unless they are similar. The
    /// median time without a write stands for the latter.
    fn scale(&self) -> f64 {
        let mut lengths = Vec::from_iter(self.gaps.iter().map(|it| it.end - it.start));
        lengths.sort_by(f64::total_cmp);
        let shows_elections = self.recording.is_timed && self.nodes.len() > 1;
        let median = lengths.get(lengths.len() / 2).filter(|_| shows_elections);
        let ratio = median.map(|it| self.election_timeout / it);
        ratio.filter(|it| !(0.3..3.0).contains(it)).unwrap_or(1.0)
    }
}

impl Window<'_> {
    /// The times at which a watch is opened and polled. A report has only those of its responses.
    pub fn polls(
        &self,
        watch: &Operation,
        lead: Seconds,
        compactions: &[&Operation],
    ) -> Vec<Seconds> {
        let revision = |op: &Operation| op.invocation.value.field("revision")?.as_int();
        let start = revision(watch);
        let opened = match start {
            // It was not cancelled, so it preceded the compaction of its revision.
            Some(_) => compactions
                .iter()
                .find(|it| revision(it) > start)
                .map_or(f64::MAX, |it| it.start - 0.01),
            None => watch.start - WATCH_LEADS[1],
        };

        let (first, last) = (
            self.clock.at(opened.min(watch.start - lead)),
            self.clock.at(watch.end.min(self.period.end - TAIL) + TAIL / 2.0),
        );
        let polls =
            (0..).map(|it| first + f64::from(it) * POLL_INTERVAL).take_while(|it| *it < last);
        polls.chain([last.max(first)]).collect()
    }
}
