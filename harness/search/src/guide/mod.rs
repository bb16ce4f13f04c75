//! The searches that learn from earlier runs.
//!
//! The guided search repeats a run up to a rare state, and continues it with a new seed (a
//! *fork*). The search of *episodes* holds a thread at a code location while other operations or
//! a fault run, and records the combinations that it has covered in a [`ledger`].
//!
//! [`signals`] reads what a run reached, the [`Corpus`] remembers it, and the [`Guide`] chooses the
//! next run. A run is a scenario with a seed, and forks or episodes, so it replays without the
//! corpus.

mod corpus;
pub mod ledger;
mod protocol_states;
pub mod signals;
mod source;
#[cfg(test)]
mod tests;
mod weighted;

use std::ops::Range;
use std::time::Duration;

use cluster::nemesis::episode::Log;
use cluster::nemesis::schedule::follow_up::{log_uniform, shortly};
use cluster::nemesis::schedule::heuristics::{Heuristic, Heuristics, OFF};
use results::scenario::{Episode, Fork, SiteName};
use results::{Check, CheckVerdict, Overall, Settings, Span};
use workloads::random::{Draw, Stream};

use crate::run::{Backend, Finished, Prepared, RunResult, is_scripted};
pub use corpus::Corpus;
use corpus::{ForkPoint, Pick, Site, Visit};
pub use judge::triage::origin::Origin;
use ledger::sequences;
use signals::{EpisodeRun, Reached};
use source::Signal;

/// Share of runs that start from a fresh seed, which also draws new node options and fault kinds.
const FRESH_SHARE: f64 = 0.7;
/// Rarity is meaningless in an empty corpus, so the share of forks ramps up by 1/16 per run.
const WARM_RUNS: f64 = 16.0;
/// The share of forks that immediately inject a fault on the node that reached the chosen state.
const STRIKE_SHARE: f64 = 0.9;
/// The shares of forks that begin shortly before and shortly after the chosen state occurred.
/// The other forks begin at the time of the state.
const BEFORE_SHARE: f64 = 0.3;
const AFTER_SHARE: f64 = 0.2;
/// The range of a fork's length, in multiples of the mean fault interval plus duration. A short
/// fork is cheap, and exposes a stuck node before later faults or snapshots repair it.
const SUFFIX_PACES: Range<f64> = 0.25..4.0;
/// A fork lasts long enough for this multiple of `min_ok` operations, so that it is not vacuous.
const MIN_OK_MARGIN: f64 = 4.0;
/// A run with this many forks is not forked again.
const DEPTH_MAX: usize = 16;
/// The share of random runs in a search of episodes. They have the other faults, and overlaps.
const RANDOM_SHARE: f64 = 0.35;
/// The same in the default search of a product, until its sequences are covered.
const RANDOM_SHARE_OF_DEFAULT: f64 = 0.6;

/// How a search chooses its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Search {
    /// Follow up on transitions, aim clients, and fork from rare states.
    Guided,
    /// Disturb each operation, action and recovery of a product at each of its points.
    Episodes,
    /// Random runs, and episodes until each request was followed by each kind of recovery.
    Sequences,
    /// Independent seeds, without situations. For a product, each also draws its pace, rate, length and faults.
    Random,
}

impl Search {
    pub fn name(self) -> &'static str {
        match self {
            Search::Guided => "guided",
            Search::Episodes => "episodes",
            Search::Sequences => "sequences",
            Search::Random => "random",
        }
    }

    /// The default for this kind of system; see docs/internals/search.md#choice-of-defaults.
    pub fn default_for(prepared: &Prepared) -> Search {
        match Search::with_corpus_for(prepared) {
            Search::Episodes if prepared.draws(|it| sequences::FAULTS.contains(&it)) => {
                Search::Sequences
            }
            Search::Episodes => Search::Random,
            search => search,
        }
    }

    /// The default if the user names a corpus, which random runs would ignore.
    pub fn with_corpus_for(prepared: &Prepared) -> Search {
        let is_product = prepared.backend() == Backend::TracedLockstep;
        let search = if is_product { Search::Episodes } else { Search::Guided };
        if search.obstacle(prepared).is_some() { Search::Random } else { search }
    }

    /// The requirement of this search that the scenario does not meet, if any.
    pub fn obstacle(self, prepared: &Prepared) -> Option<&'static str> {
        let is_product = prepared.backend() == Backend::TracedLockstep;
        let has_fraction = prepared.scenario().min_ok_fraction.is_some();
        match self {
            Search::Random => None,
            Search::Guided => obstacle(prepared),
            Search::Episodes | Search::Sequences => obstacle(prepared)
                .or((!is_product).then_some("an unmodified server in lockstep"))
                .or(has_fraction.then_some("a scenario without --min-ok-fraction")),
        }
    }

    /// The situations that some runs take. `chosen` is the search that the user has named.
    pub fn situations(chosen: Option<Search>, prepared: &Prepared, given: &[&str]) -> Vec<String> {
        if chosen == Some(Search::Random) { Vec::new() } else { prepared.open_situations(given) }
    }

    /// The heuristics with which each seed draws the settings that are not among `given`.
    pub fn profile(self, prepared: &Prepared, given: &[&str]) -> Vec<String> {
        // The fraction that can succeed depends on the pace and the size.
        if obstacle(prepared).is_some() || prepared.scenario().min_ok_fraction.is_some() {
            return Vec::new();
        }
        prepared.open_profile(given, self == Search::Guided)
    }
}

/// Switches these heuristics on. The scenario's own `heuristics` take precedence.
pub(crate) fn with_profile(mut scenario: Settings, profile: &[String]) -> Settings {
    if !profile.is_empty() {
        scenario.heuristics.get_or_insert_default().splice(..0, profile.iter().cloned());
    }
    scenario
}

/// The next run.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub origin: Origin,
    /// The state that it forks from.
    pick: Option<Pick>,
}

impl From<Origin> for Proposal {
    fn from(origin: Origin) -> Proposal {
        Proposal { origin, pick: None }
    }
}

/// The heuristics that are disabled because they were not worth their CPU time; see
/// docs/internals/search.md#choice-of-defaults.
pub fn switched_off() -> Vec<String> {
    ["consequences", "lulls"].map(str::to_owned).into()
}

/// Enables all heuristics except `off`. The scenario's own `heuristics` take precedence.
pub fn guided(scenario: &Settings, off: &[String]) -> Settings {
    let off = off.iter().map(|name| format!("{OFF}{name}"));
    let changes = ["all".to_owned()].into_iter().chain(off).chain(scenario.heuristics().to_vec());
    Settings { heuristics: Some(changes.collect()), ..scenario.clone() }
}

/// Why a search may not change the runs of this scenario. Forks, episodes and profiles move
/// faults and end the run early, which not every scenario allows.
fn obstacle(prepared: &Prepared) -> Option<&'static str> {
    if !prepared.backend().is_deterministic() {
        Some("--mode lockstep")
    } else if is_scripted(prepared.scenario()) || !prepared.draws(|_| true) {
        Some("random faults, and no scripted faults, operations, branches, episodes or upgrade")
    } else if prepared.promises_quiet_times() {
        Some("a fault schedule without --availability and without a confirmation depth")
    } else {
        None
    }
}

/// The states of a finished run. Only valid and vacuous runs contribute states, because a fork of
/// any other run would inherit its failure.
pub fn reached(finished: &Finished, prepared: &Prepared) -> Option<Reached> {
    if let episodes @ Some(_) = signals::episodes(&finished.run_dir) {
        return episodes;
    }
    let mut heuristics = prepared.heuristics;
    for (fault, heuristic) in [("kill-one", Heuristic::CrashPoints), ("stall", Heuristic::Sites)] {
        if !prepared.draws(|kind| kind == fault) {
            heuristics = heuristics.without(heuristic);
        }
    }
    let RunResult::Judged(verdict) = &finished.result else { return None };
    let is_open = |it: &&Check| it.verdict == CheckVerdict::Unknown;
    let is_vacuous = verdict.verdict == Overall::Unknown
        && verdict.checks.iter().filter(is_open).all(|it| it.name == "vacuity");
    ((verdict.verdict == Overall::Valid || is_vacuous) && heuristics.has(Heuristic::Feedback))
        .then(|| signals::read(&finished.run_dir, verdict, heuristics))
        .flatten()
}

/// Chooses the runs of one scenario.
pub struct Guide {
    pub corpus: Corpus,
    pub search: Search,
    has_proposed: bool,
    heuristics: Heuristics,
    nodes: u32,
    /// The scenario's `time_limit`, in ns.
    length: u64,
    /// The mean fault interval plus duration.
    pace: Duration,
    /// The minimum length of the workload phase, in ns.
    shortest: u64,
}

impl Guide {
    /// A guide for a scenario that has the heuristics of its search.
    pub fn new(search: Search, scenario: &Settings, corpus: Corpus) -> Guide {
        let pace = scenario.fault_interval.0.saturating_add(scenario.fault_duration.0);
        let seconds = scenario.rate.map_or(0.0, |it| MIN_OK_MARGIN * scenario.min_ok as f64 / it);
        Guide {
            corpus,
            search,
            has_proposed: false,
            heuristics: Heuristics::parse(scenario.heuristics()).unwrap_or_default(),
            nodes: scenario.nodes,
            length: nanos(scenario.time_limit.0),
            pace,
            shortest: (seconds * 1e9) as u64,
        }
    }

    /// Proposes a run with this seed, or a fork that uses this seed after its fork point.
    pub fn propose(&mut self, seed: u64) -> Proposal {
        let mut draw = Stream::new(seed, "guide").at(0);
        if self.search != Search::Guided {
            return Origin { episodes: self.episodes(seed, &mut draw), ..Origin::fresh(seed) }
                .into();
        }

        let fresh_share = FRESH_SHARE.max(1.0 - self.corpus.breadth() as f64 / WARM_RUNS);
        let picked =
            (!draw.chance(fresh_share)).then(|| self.corpus.pick(nanos(self.pace), &mut draw));
        let Some(ForkPoint { pick, site, parent }) = picked.flatten() else {
            return Origin::fresh(seed).into();
        };
        let name = (pick.signal == Signal::Site).then(|| SiteName::new(&pick.state));
        let fork = self.fork(site, name, seed, &mut draw);
        let inherited = parent.branches.into_iter().filter(|it| it.at < fork.at).map(|mut it| {
            it.heal_at = None;
            it
        });
        let origin =
            Origin { branches: inherited.chain([fork]).collect(), ..Origin::fresh(parent.seed) };
        Proposal { origin, pick: Some(pick) }
    }

    /// None for a random run.
    fn episodes(&mut self, seed: u64, draw: &mut Draw) -> Vec<Episode> {
        let has_points = self.search == Search::Episodes;
        // Even the shortest soak must inject the faults that episodes do not use.
        let is_first = !std::mem::replace(&mut self.has_proposed, true);
        if draw.chance(if has_points { RANDOM_SHARE } else { RANDOM_SHARE_OF_DEFAULT }) || is_first
        {
            return Vec::new();
        }

        match self.corpus.ledger.plan_sequences(seed) {
            none if none.is_empty() && has_points => self.corpus.ledger.plan(seed),
            sequences => sequences,
        }
    }

    fn fork(&self, site: Site, name: Option<SiteName>, seed: u64, draw: &mut Draw) -> Fork {
        let has_point = site.halt_after.is_some() || name.is_some();
        let offset = nanos(shortly(draw));
        let at = match draw.unit() {
            _ if has_point => site.time,
            share if share < BEFORE_SHARE => site.time.saturating_sub(offset),
            share if share < BEFORE_SHARE + AFTER_SHARE => site.time.saturating_add(offset),
            _ => site.time.saturating_add(1),
        };
        let at = at.max(site.ready.saturating_add(1));
        let paces = |count: f64| Duration::from_nanos((nanos(self.pace) as f64 * count) as u64);
        let suffix = log_uniform(paces(SUFFIX_PACES.start), paces(SUFFIX_PACES.end), draw);
        // A fork with a stall must last long enough for the stall to end and show its effect.
        let suffix = suffix.max(if name.is_some() { self.pace } else { Duration::ZERO });
        let end = at.saturating_add(nanos(suffix)).max(site.ready.saturating_add(self.shortest));
        let strikes = self.heuristics.has(Heuristic::Strikes) && draw.chance(STRIKE_SHARE);
        let mut fork = Fork::new(Span(Duration::from_nanos(at)), seed);
        fork.heal_at = Some(Span(Duration::from_nanos(end)));
        fork.strike = site.node.filter(|_| strikes || has_point);
        (fork.halt_after, fork.site) = (site.halt_after, name);
        fork
    }

    /// Adds what a proposed run has [`reached`]. The guided search returns the number of new states.
    pub fn learn(&mut self, proposal: &Proposal, reached: Option<&Reached>) -> Option<u64> {
        // A fork would repeat the seed without its situation.
        if proposal.origin.situation.is_some() {
            return None;
        }

        if self.search != Search::Guided {
            match reached.and_then(|it| it.episodes.as_deref()) {
                Some(EpisodeRun { log, nodes }) => {
                    self.corpus.ledger.add(log, *nodes > 1 || *nodes == self.nodes)
                }
                None if proposal.origin.episodes.is_empty() => {}
                None => self.corpus.ledger.add(&Log::default(), false),
            }
            return None;
        }

        let forked_at = proposal.origin.branches.last().map_or(0, |it| nanos(it.at.0));
        // Forget the site if its fork failed, so that the same failure is not found repeatedly.
        // Also forget it if the fork did not reach the state, which can happen on another version
        // of the system.
        if let Some(pick) = &proposal.pick {
            let is_expected = pick.time < forked_at || pick.signal == Signal::CrashPoint;
            let is_missed = reached.map(|it| is_expected && !it.has(pick.signal, &pick.state));
            if is_missed != Some(false) {
                self.corpus.forget(pick, is_missed.is_some());
            }
        }
        let Some(Reached { ready, states, .. }) = reached else { return Some(0) };
        // A fork needs time for its own faults.
        let latest = ready.saturating_add(self.length).saturating_sub(nanos(self.pace) / 2);
        let is_shallow = proposal.origin.branches.len() < DEPTH_MAX;
        let own = states.iter().filter(|it| it.time > forked_at).map(|it| {
            let site = Site::new(it, *ready);
            let may_fork = is_shallow && it.time <= latest;
            Visit { signal: it.signal, name: &it.name, site: may_fork.then_some(site) }
        });
        Some(self.corpus.add(&proposal.origin, own))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
