//! Forces races, by running a scenario's episodes one after the other, each on a healthy cluster.
//!
//! Many bugs need one operation to be interrupted at one place while something else happens to the
//! same object. Random faults rarely produce that, so an *episode* arranges one such combination.
//!
//! An episode sets a breakpoint (its *point*), and starts an operation or a recovery (its *subject*).
//! While a thread is held at the breakpoint, [`race`] runs other operations and faults (its
//! *rivals*). Those words are keys of scenario files. All steps are ordinary operations and faults,
//! so the history and the fault log record them as usual.

mod context;
mod race;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::episode::{
    self, IDLE, Log, Menu, OUTAGE, Outage, Played, RECOVERIES, REQUEST, RESTARTS, Recovery, SURVEY,
    Scales, TRANSFER, Victim,
};
use cluster::nemesis::kinds::stall;
use cluster::nemesis::schedule::moments::{Condition, Seen};
use cluster::net::FaultId;
use protocol::NodeId;
use results::fault_log::Cause;
use results::scenario::{Aftermath, Episode};
use results::script::EventTrigger;
use serde_json::json;
use workloads::random::{Draw, Stream};
use workloads::{Operation, Outcome};

use super::Plan;
use super::Schedule;
use super::event::{Action, Nanos, Note, nanos};
use super::workload::Workload;
pub use context::Cluster;
use race::{Hit, Race};

/// How often an operation is invoked until it reaches the point, and how many operations may
/// prepare it.
const TRIES: u32 = 3;
const PREPARATIONS: u32 = 8;
/// The time for the asynchronous part of a subject, after its reply.
const LINGER: Duration = Duration::from_millis(150);
/// The episodes end if the cluster does not settle within this time, or this many elections, or
/// this multiple of its startup.
const PATIENCE_MIN: Duration = Duration::from_secs(12);
const PATIENCE_ELECTIONS: u32 = 4;
const PATIENCE_STARTUPS: u32 = 3;
/// The share of points that fire at a later visit than the first, as in a loop, and the latest such
/// visit.
const LATER: (f64, u64) = (0.15, 4);
const LATER_OF_FILE: (f64, u64) = (0.5, 12);
/// The share of operations that are first awaited at one node. Otherwise the node that is first to
/// reach the point would always be the same.
const PINNED_SHARE: f64 = 0.6;
/// The share of operations that are aimed at the leader: usually, and before a long outage.
const LEADER_SHARES: [f64; 2] = [0.3, 0.65];
/// The share of rival operations that also precede the subject, so that their objects exist and
/// their caches are filled.
const REHEARSED_SHARE: f64 = 0.6;

#[derive(Clone, Copy)]
enum Stage {
    /// Ordinary operations are invoked, until the cluster is healthy and `owed` of them have
    /// succeeded. `is_over` is false before the aftermath.
    Settling { owed: u32, is_over: bool },
    /// Nothing happens, before and during the survey of an idle cluster.
    Idle,
    /// The subject is an operation.
    Operation { tries: u32, preparations: u32, step: Step },
    /// The subject's fault is in force, at least until `owed` operations have succeeded.
    Outage { fault: FaultId, recovery: Recovery, owed: u32 },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Earlier operations have yet to complete.
    Preparing,
    Pending,
    Lingering,
}

/// The state of the current episode.
struct Play {
    record: Played,
    draw: Draw,
    /// Whether the subject has begun.
    has_begun: bool,
    /// The node of the point, or else of the subject.
    node: Option<NodeId>,
    operation: Option<Operation>,
    is_answered: bool,
    /// The trigger of the point, and when it was armed.
    trap: Option<(Condition, Nanos)>,
    is_surveying: bool,
    hit: Option<Hit>,
    race: Option<Race>,
    /// The faults whose effects decide whether the rival and the aftermath took place.
    rival: Option<FaultId>,
    aftermath: Option<FaultId>,
}

pub struct EpisodeRunner {
    seed: u64,
    script: VecDeque<Episode>,
    /// The points of the whole script.
    points: Vec<String>,
    /// The faults that the scenario selects, each with whether it is a disaster recovery.
    kinds: Vec<(&'static FaultKind, bool)>,
    scales: Scales,
    /// The time between two ordinary operations.
    interval: Nanos,
    began: Nanos,
    stage: Stage,
    /// The deadline of the stage, and the time of its next ordinary operation.
    until: Nanos,
    next_load: Nanos,
    /// The successes since the stage began, less one for each indeterminate operation.
    streak: u32,
    /// The successes that `min_ok` still requires.
    missing_ok: u32,
    effective: BTreeSet<FaultId>,
    has_crashed: bool,
    play: Play,
    pub log: Log,
}

impl Play {
    fn new(seed: u64, episode: Episode) -> Play {
        Play {
            // Keyed by the content, so that removing an episode leaves the others unchanged.
            draw: Stream::new(seed, &json!(episode).to_string()).at(0),
            record: Played { episode, ..Played::default() },
            has_begun: false,
            node: None,
            operation: None,
            is_answered: false,
            trap: None,
            is_surveying: false,
            hit: None,
            race: None,
            rival: None,
            aftermath: None,
        }
    }
}

impl EpisodeRunner {
    /// `None` if the run has no episodes.
    pub fn new(plan: &Plan) -> Option<EpisodeRunner> {
        let Plan { faults, clients, .. } = plan;
        let Schedule::Episodes(episodes) = &faults.schedule else { return None };

        let seconds = Duration::try_from_secs_f64(1.0 / clients.rate.unwrap_or(1_000.0));
        let election = Duration::from_millis(plan.timing.election_timeout_ms_max);
        let kinds =
            faults.kinds.iter().filter(|it| plan.nodes.len() > 1 || !episode::needs_peer(it));
        Some(EpisodeRunner {
            seed: plan.seed,
            script: episodes.iter().cloned().collect(),
            points: episodes.iter().filter_map(|it| it.point.clone()).collect(),
            kinds: kinds.map(|kind| (*kind, faults.is_recovery(kind))).collect(),
            scales: Scales {
                election,
                op_timeout: clients.op_timeout,
                fault: faults.pace.duration,
                run: faults.pace.length,
            },
            interval: nanos(seconds.unwrap_or(PATIENCE_MIN).min(PATIENCE_MIN)),
            began: 0,
            stage: Stage::Idle,
            until: 0,
            next_load: 0,
            streak: 0,
            missing_ok: clients.min_ok.try_into().unwrap_or(u32::MAX),
            effective: BTreeSet::new(),
            has_crashed: false,
            play: Play::new(plan.seed, Episode::default()),
            log: Log::default(),
        })
    }

    /// Draws the later episodes from another seed.
    pub fn reseed(&mut self, seed: u64) {
        self.seed = seed;
    }

    fn kind(&self, name: &str) -> Option<&'static FaultKind> {
        self.kinds.iter().map(|it| it.0).find(|kind| kind.name == name)
    }

    fn one_of(&mut self, names: &[&str]) -> Option<&'static FaultKind> {
        let kinds = Vec::from_iter(names.iter().filter_map(|name| self.kind(name)));
        self.play.draw.pick(&kinds).copied()
    }

    /// Marks the start of the workload.
    pub fn begin(&mut self, cluster: &mut Cluster<'_>) {
        let has_any = |names: &[&str]| names.iter().any(|name| self.kind(name).is_some());
        let names = || self.kinds.iter().map(|it| it.0.name);
        let fits = |it: &Recovery| it.victim == Victim::Any || cluster.nodes.iter().count() > 1;
        let recoveries = RECOVERIES.iter().filter(|it| has_any(it.kinds) && fits(it));
        let recoveries = recoveries.map(|it| it.name);
        let requests = names().filter(|it| *it == TRANSFER || it.starts_with("action-"));
        let rivals =
            self.kinds.iter().filter(|it| !it.1 && episode::rival_row(it.0.name).is_some());
        // Without `status` or events, the leader is only a guess.
        let rivals = rivals.filter(|it| {
            it.0.name != "partition-leader"
                || cluster.nodes.have_status()
                || cluster.nodes.have_elections()
        });
        let aftermaths = [
            (Aftermath::Read, true),
            (Aftermath::Compare, cluster.versioned.is_some()),
            (Aftermath::Restart, has_any(RESTARTS)),
            (Aftermath::Lead, has_any(&[TRANSFER])),
        ];
        let menu = Menu {
            operations: cluster.kinds().into_iter().collect(),
            unsupported: BTreeSet::new(),
            subjects: recoveries.chain(requests).map(str::to_owned).collect(),
            faults: rivals.map(|it| it.0.name.to_owned()).collect(),
            aftermaths: aftermaths.into_iter().filter(|it| it.1).map(|it| it.0).collect(),
        };
        let mistake =
            episode::mistake(self.script.make_contiguous(), &menu, cluster.workload.is_commands());
        cluster.out.extend(mistake.map(|why| Action::Note(Note::Unfired(why))));
        if self.script.pop_front_if(|it| it.subject == SURVEY).is_some() {
            let calm = |name: &str| Episode { subject: name.into(), ..Episode::default() };
            let mut all = Vec::from_iter(menu.operations.iter().chain(&menu.subjects));
            self.play.draw.shuffle(&mut all);
            all.into_iter().for_each(|subject| self.script.push_front(calm(subject)));
            self.script.push_front(calm(IDLE));
        }
        (self.log.menu, self.began) = (menu, cluster.now);
        let is_idle = self.script.front().is_some_and(|it| it.subject == IDLE);
        let warm_up = if is_idle { 0 } else { 4 << self.play.draw.below(4) };
        self.settle(warm_up, true, cluster.now);
    }

    /// The armed trigger of the current point.
    pub fn condition(&self) -> Option<&Condition> {
        self.play.trap.as_ref().map(|it| &it.0)
    }

    pub fn seen(&mut self, seen: &Seen<'_>) {
        if let Seen::Site(visit) = seen
            && let Some((condition, armed)) = self.play.trap.take_if(|it| it.0.sees(seen))
        {
            let cause = Cause::Fired {
                when: condition.trigger.into(),
                armed_ns: Some(armed - self.began),
                event: seen.describe(),
                late_ns: None,
                episode: Some(self.log.played.len() + 1),
            };
            self.play.hit = Some(Hit { node: visit.node.clone(), cause, is_exclusive: false });
        }
    }

    /// Notes that the subject has been answered, which may be its point.
    fn replied(&mut self, cluster: &mut Cluster<'_>) {
        let (point, cause) =
            (episode::reply_point(&self.play.record.episode.subject), self.cause());
        let Play { record, node, hit, .. } = &mut self.play;
        if record.episode.point.is_none() {
            record.points.insert(point);
        } else if record.episode.point == Some(point) {
            *hit = node.clone().map(|node| Hit { node, cause, is_exclusive: false });
            self.race(cluster);
        }
    }

    fn is_at_outage(&self) -> bool {
        self.play.record.episode.point.as_deref() == Some(OUTAGE)
    }

    /// Begins the rivals at another node than the subject's, once. Returns whether it did.
    fn race_in_outage(&mut self, cluster: &mut Cluster<'_>) -> bool {
        let Some(absent) = self.play.node.clone().filter(|_| !self.play.record.is_reached) else {
            return false;
        };
        let Some(node) = cluster.other_node(&absent, &mut self.play.draw) else { return false };

        self.play.hit = Some(Hit { node, cause: self.cause(), is_exclusive: true });
        self.race(cluster);
        self.play.node = Some(absent);
        true
    }

    /// Takes the result of the survey that has just ended.
    pub fn surveyed(&mut self, points: &BTreeSet<String>) {
        let is_current = self.play.record.episode.point.is_none() && self.play.has_begun;
        let last = self.log.played.last_mut().filter(|_| !is_current);
        last.unwrap_or(&mut self.play.record).points.extend(points.iter().cloned());
    }

    /// Notes the outcomes of operations, the effects of faults, and crashes.
    pub fn follow(&mut self, actions: &[Action]) {
        for action in actions {
            if let (Action::Complete(it), Some(own)) = (action, &self.play.operation) {
                self.play.is_answered |=
                    (it.f, &it.key, &it.value) == (own.f, &own.key, &own.value);
            }
            match action {
                Action::Complete(it) if matches!(it.outcome, Outcome::Ok(_)) => {
                    self.streak += 1;
                    self.missing_ok = self.missing_ok.saturating_sub(1);
                }
                Action::Complete(it) if matches!(it.outcome, Outcome::Info(_)) => {
                    self.streak = self.streak.saturating_sub(1);
                }
                Action::Complete(it) if matches!(&it.outcome, Outcome::Fail(why) if why == "not-supported") =>
                {
                    self.log.menu.unsupported.insert(it.f.to_owned());
                }
                Action::Fault(it) if it.shows_effect() => {
                    self.effective.insert(FaultId(it.id as u32));
                }
                Action::Note(Note::UnexpectedExit { .. }) => self.has_crashed = true,
                _ => {}
            }
        }
    }

    /// The recorded trigger of the current episode's faults. Episodes count from 1.
    fn cause(&self) -> Cause {
        Cause::Episode { episode: self.log.played.len() + 1 }
    }

    pub fn next_wakeup(&self, now: Nanos) -> Option<Nanos> {
        let race = self.play.race.as_ref().map(Race::next_wakeup);
        [self.until, self.next_load].into_iter().chain(race).filter(|at| *at > now).min()
    }

    fn enter(&mut self, stage: Stage, now: Nanos, limit: Duration) {
        (self.stage, self.until, self.streak) = (stage, now.saturating_add(nanos(limit)), 0);
        self.next_load = now + 1;
    }

    /// The successes that show that the cluster has survived the rivals. Operations need none.
    fn owed(&self) -> u32 {
        self.play.rival.is_some().into()
    }

    fn settle(&mut self, owed: u32, is_over: bool, now: Nanos) {
        let patience = PATIENCE_MIN
            .max(self.scales.election() * PATIENCE_ELECTIONS)
            .max(Duration::from_nanos(self.began) * PATIENCE_STARTUPS);
        self.enter(Stage::Settling { owed, is_over }, now, patience);
    }

    /// Takes the steps that are due. Returns false once no episode can follow.
    pub fn advance(&mut self, cluster: &mut Cluster<'_>) -> bool {
        self.race(cluster);

        let (now, is_due) = (cluster.now, cluster.now >= self.until);
        let is_racing = self.play.race.is_some();
        match self.stage {
            Stage::Settling { .. } if self.has_crashed => return false,
            Stage::Settling { owed, is_over } if is_racing => {
                self.settle(owed, is_over, now);
                self.next_load = now;
            }
            Stage::Settling { owed, is_over } => {
                let is_comparing = cluster.is_comparing();
                let enough = if is_due { owed.min(1) } else { owed };
                let is_served = self.streak >= enough || self.log.menu.operations.is_empty();
                if !is_served || !cluster.is_healthy() || is_comparing && !is_due {
                    self.load(!is_served, cluster);
                    return !is_due;
                } else if is_over {
                    return self.next_episode(cluster);
                }
                self.disarm(cluster);
                self.aftermath(cluster);
            }

            Stage::Idle if is_due && !self.play.is_surveying => {
                self.arm(None, cluster);
                self.enter(Stage::Idle, now, self.scales.idle());
            }
            Stage::Idle if is_due => {
                self.disarm(cluster);
                self.settle(4, true, now);
            }
            Stage::Idle => {}

            Stage::Operation { .. } if self.play.record.is_reached => {
                self.settle(self.owed(), false, now)
            }
            Stage::Operation { tries, preparations, step } => {
                let is_idle = cluster.pending() == 0;
                if is_due || is_idle && step == Step::Preparing {
                    self.invoke_subject(tries, preparations, cluster);
                } else if is_idle && step == Step::Pending {
                    let step = Step::Lingering;
                    let has_succeeded = self.streak > 0;
                    self.enter(Stage::Operation { tries, preparations, step }, now, LINGER);
                    if has_succeeded {
                        self.replied(cluster);
                    }
                }
            }

            Stage::Outage { .. } if is_racing && self.is_at_outage() => {}
            Stage::Outage { fault, recovery, owed } => {
                if self.is_at_outage() && self.streak > 0 && self.race_in_outage(cluster) {
                    return true;
                }

                let is_done = match recovery.outage {
                    Outage::Request => self.effective.contains(&fault),
                    Outage::Loaded => self.streak >= owed,
                    Outage::Brief | Outage::Long => false,
                };
                if is_done || is_due {
                    cluster.faults.end(now, Some(fault));
                    if recovery.follows_heal && !self.is_at_outage() {
                        self.arm(None, cluster);
                    } else if matches!(recovery.outage, Outage::Loaded | Outage::Long) {
                        self.disarm(cluster);
                    } else if is_done {
                        self.replied(cluster);
                    }
                    self.settle(2, false, now);
                    self.next_load = now + nanos(LINGER);
                } else if recovery.outage != Outage::Request {
                    self.load(recovery.outage == Outage::Loaded, cluster);
                }
            }
        }

        true
    }

    /// Begins the rivals after a visit of the point, and continues them.
    fn race(&mut self, cluster: &mut Cluster<'_>) {
        if let Some(hit) = self.play.hit.take() {
            let (rivals, menu) = (&self.play.record.episode.rivals, &self.log.menu);
            let fault = rivals.iter().find_map(|name| self.kind(name));
            let kinds = rivals.iter().filter(|it| menu.operations.contains(*it)).cloned().collect();
            let site = hit.cause.site();
            let may_stall = self.kind(stall::KIND.name).is_some()
                && site.is_some_and(|it| !episode::is_send_point(it));
            let (means, draw) = ((self.scales, may_stall), &mut self.play.draw);
            let race = Race::begin(&hit, (fault, kinds), means, draw, cluster);
            (self.play.node, self.play.rival) = (Some(race.node.clone()), race.fault);
            (self.play.record.is_reached, self.play.race) = (true, Some(race));
        }
        let Play { race, operation, is_answered, draw, rival, record, .. } = &mut self.play;
        let subject = (operation.as_ref(), *is_answered);
        let has_effect = rival.is_some_and(|it| self.effective.contains(&it));
        if let Some(race) = race.take_if(|it| it.advance(subject, has_effect, draw, cluster)) {
            record.rivals.extend(race.invoked);
        }
    }

    /// Invokes an ordinary operation if one is due: at the scenario's rate if `is_wanted` and the
    /// cluster serves, and otherwise just often enough to notice a change.
    fn load(&mut self, is_wanted: bool, cluster: &mut Cluster<'_>) {
        if cluster.now < self.next_load {
            return;
        }
        if let Workload::Bursts(bursts) = cluster.workload
            && is_wanted
        {
            bursts.request(cluster.now, "", matches!(self.stage, Stage::Settling { .. }));
        } else if cluster.pending() < 2 {
            cluster.send_next(None, false);
        }
        let slow = nanos(self.scales.election / 5).max(self.interval);
        let is_fast =
            is_wanted && (self.streak > 0 || cluster.is_healthy() && cluster.pending() < 2);
        self.next_load = cluster.now + if is_fast { self.interval } else { slow };
    }

    /// Arms the point on one node or on all, or begins the survey of a calm episode.
    fn arm(&mut self, node: Option<NodeId>, cluster: &mut Cluster<'_>) {
        let Play { record, draw, has_begun, trap, is_surveying, .. } = &mut self.play;
        let is_first = !std::mem::replace(has_begun, true);
        if let site @ Some(_) = record.episode.point.clone() {
            let is_file = site.as_deref().is_some_and(tracer::is_file_site);
            let (share, most) = if is_file { LATER_OF_FILE } else { LATER };
            let count = (is_first && draw.chance(share)).then(|| {
                let most = draw.range(3..most + 2);
                draw.range(2..most) as u32
            });
            let trigger = EventTrigger { site, node, count, ..EventTrigger::default() };
            *trap = Condition::new(&trigger).ok().map(|it| (it, cluster.now));
        } else if !std::mem::replace(is_surveying, true) {
            cluster.out.push(Action::Survey(true));
        }
    }

    fn disarm(&mut self, cluster: &mut Cluster<'_>) {
        self.play.trap = None;
        if std::mem::take(&mut self.play.is_surveying) {
            cluster.out.push(Action::Survey(false));
        }
    }

    /// Records the current episode, and begins the next one that this run offers.
    fn next_episode(&mut self, cluster: &mut Cluster<'_>) -> bool {
        self.record();
        while let Some(episode) = self.script.pop_front() {
            let subject = episode.subject.clone();
            self.play = Play::new(self.seed, episode);
            self.play.record.time = cluster.now - self.began;
            let recovery = RECOVERIES.into_iter().find(|it| it.name == subject);
            if subject == IDLE {
                self.enter(Stage::Idle, cluster.now, self.scales.idle());
            } else if self.log.menu.operations.contains(&subject) {
                // A survey must not see the asynchronous parts of earlier operations.
                let is_calm = self.play.record.episode.point.is_none();
                let step = if is_calm { Step::Lingering } else { Step::Preparing };
                let Play { record, draw, .. } = &mut self.play;
                for kind in record.episode.rivals.iter().filter(|it| **it != subject) {
                    if self.log.menu.operations.contains(kind) && draw.chance(REHEARSED_SHARE) {
                        let node = cluster.node(Victim::Any, draw);
                        cluster.send(kind, &node, None);
                    }
                }
                self.enter(
                    Stage::Operation { tries: 0, preparations: 0, step },
                    cluster.now,
                    LINGER * 2,
                );
            } else if let Some(kind) =
                self.one_of(recovery.map_or(&[subject.as_str()][..], |it| it.kinds))
            {
                self.inject_subject(kind, recovery.unwrap_or(REQUEST), cluster);
            } else {
                continue;
            }
            return true;
        }
        // Ordinary operations make up for episodes that have too few.
        let owed = std::mem::take(&mut self.missing_ok);
        self.settle(owed, true, cluster.now);
        owed > 0
    }

    fn invoke_subject(&mut self, tries: u32, preparations: u32, cluster: &mut Cluster<'_>) {
        let mut faults = self.play.record.episode.rivals.iter().filter_map(|it| self.kind(it));
        let leader_share = LEADER_SHARES[usize::from(faults.any(episode::is_outage))];
        let (now, draw) = (cluster.now, &mut self.play.draw);
        let victim = if draw.chance(leader_share) { Victim::Leader } else { Victim::Any };
        let (node, other) = (cluster.node(victim, draw), cluster.node(victim, draw));
        let pinned = (tries == 0 && draw.chance(PINNED_SHARE)).then_some(other);
        let may_continue = tries < TRIES && preparations < PREPARATIONS;
        let subject = &self.play.record.episode.subject;
        let Some(drawn) = may_continue.then(|| cluster.send(subject, &node, None)).flatten() else {
            self.disarm(cluster);
            return self.settle(0, false, now);
        };
        let stage = if drawn.is_preparation {
            self.disarm(cluster);
            Stage::Operation { tries, preparations: preparations + 1, step: Step::Preparing }
        } else {
            self.arm(pinned, cluster);
            (self.play.node, self.play.operation) = (Some(node), Some(drawn.operation));
            self.play.is_answered = false;
            Stage::Operation { tries: tries + 1, preparations, step: Step::Pending }
        };
        self.enter(stage, now, self.scales.longest());
    }

    fn inject_subject(
        &mut self,
        kind: &'static FaultKind,
        recovery: Recovery,
        cluster: &mut Cluster<'_>,
    ) {
        let (now, cause, is_at_outage) = (cluster.now, self.cause(), self.is_at_outage());
        let draw = &mut self.play.draw;
        let node = cluster.node(recovery.victim, draw);
        let fault = cluster.faults.direct(now, kind, Some(node.clone()), None, cause);
        let limit = match recovery.outage {
            // The others may first have to elect a leader.
            _ if is_at_outage => self.scales.longest() + self.scales.election(),
            Outage::Brief => self.scales.brief(draw),
            Outage::Long => self.scales.election(),
            Outage::Loaded | Outage::Request => self.scales.longest(),
        };
        let owed = 2 << draw.below(5);
        self.play.node = Some(node);
        self.enter(Stage::Outage { fault, recovery, owed }, now, limit);
        if self.is_at_outage() {
            self.play.has_begun = true;
        } else if !recovery.follows_heal {
            self.arm(None, cluster);
        }
    }

    fn aftermath(&mut self, cluster: &mut Cluster<'_>) {
        let (now, cause) = (cluster.now, self.cause());
        let (node, wanted) = (self.play.node.clone(), self.play.record.episode.aftermath);
        let kind = match wanted {
            _ if !self.play.record.is_reached => None,
            Aftermath::Restart => self.one_of(RESTARTS),
            Aftermath::Lead if cluster.leader() != node => self.kind(TRANSFER),
            Aftermath::Compare if cluster.versioned.is_none() => None,
            _ => {
                match cluster.versioned.as_mut().filter(|_| wanted == Aftermath::Compare) {
                    Some(versioned) => versioned.request(now),
                    None if self.play.rival.is_none() && self.play.operation.is_some() => {}
                    None => cluster.send_next(node.as_ref(), true),
                }
                self.play.record.aftermath = Some(wanted);
                None
            }
        };
        // The rivals' operations look at the subject's object again.
        let Play { record, operation, draw, rival, .. } = &mut self.play;
        let count = 1 + usize::from(rival.is_some());
        for kind in record
            .episode
            .rivals
            .iter()
            .filter(|it| self.log.menu.operations.contains(*it))
            .take(count)
        {
            let node = node
                .clone()
                .filter(|_| draw.chance(0.5))
                .unwrap_or_else(|| cluster.node(Victim::Any, draw));
            _ = record.is_reached.then(|| cluster.send(kind, &node, operation.as_ref()));
        }
        let lasts = Some(self.scales.brief(&mut self.play.draw));
        self.play.aftermath = kind.map(|kind| cluster.faults.direct(now, kind, node, lasts, cause));
        let has_fault = self.play.rival.or(self.play.aftermath).is_some();
        self.settle(if has_fault { 3 } else { 1 }, true, now);
    }

    /// Moves the current episode to the log, if its subject has begun.
    fn record(&mut self) {
        let done = Play::new(self.seed, Episode::default());
        let Play { mut record, has_begun, rival, aftermath, .. } =
            std::mem::replace(&mut self.play, done);
        let has_effect =
            |fault: Option<FaultId>| fault.is_some_and(|it| self.effective.contains(&it));
        let fault = record.episode.rivals.iter().find(|name| self.kind(name).is_some());
        record.rivals.extend(fault.filter(|_| has_effect(rival)).cloned());
        record.aftermath =
            record.aftermath.or(has_effect(aftermath).then_some(record.episode.aftermath));
        self.log.played.extend(has_begun.then_some(record));
    }

    /// Ends the episodes at the end of the fault phase. A run that was to disturb points, and
    /// reached none, has not tested what it was asked to.
    pub fn close(&mut self, cluster: &mut Cluster<'_>) {
        self.disarm(cluster);
        self.record();
        let played = || self.log.played.iter().filter(|it| it.is_reached);
        let has_no_rival = played().all(|it| it.rivals.is_empty() && !it.episode.rivals.is_empty());
        let why = match (self.points.first(), played().next()) {
            (Some(point), None) => {
                format!("no targeted test reached the step to interrupt, such as `{point}`")
            }
            (_, Some(first)) if has_no_rival => {
                format!(
                    "no concurrent step of a targeted test took effect, such as `{}`",
                    first.episode.rivals[0]
                )
            }
            _ => {
                let is_partial = played().filter(|it| it.is_complete()).count() < self.points.len();
                return cluster
                    .out
                    .extend(is_partial.then_some(Action::Note(Note::PartialEpisodes)));
            }
        };
        cluster.out.push(Action::Note(Note::Unfired(why)));
    }
}
