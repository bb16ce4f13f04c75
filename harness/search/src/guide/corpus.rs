//! The corpus of the guided search: the states that runs have reached, with their counts and the
//! places at which they occurred.
//!
//! As in a coverage-guided fuzzer, rare states are preferred as starting points. A new run (a
//! *fork*) repeats an earlier one up to such a place, and then continues with a new seed. `Site`
//! here means that place: a run, a time and a node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use workloads::random::Draw;

use super::Origin;
use super::ledger::Ledger;
use super::signals::Occurrence;
use super::source::Signal;
use super::weighted::weighted;

/// Version of the stored form.
const FORMAT: u32 = 1;
/// The maximum number of states per signal. Further ones are ignored.
const STATES_MAX: usize = 20_000;
/// The maximum number of sites per state. A new one replaces the oldest, so that node options and
/// seeds keep changing.
const SITES_MAX: usize = 3;
/// The share of forks that start at an untried crash point, as long as there is one.
const UNTRIED_SHARE: f64 = 0.7;
/// Unreferenced runs are dropped once this many runs have been added since the last collection.
const GARBAGE_MAX: usize = 1_000;

/// A moment of a run at which a state occurred, and from which a fork can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Site {
    /// The key of its run in [`Corpus::runs`].
    run: u64,
    pub time: u64,
    /// When the run's workload began.
    pub ready: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt_after: Option<u32>,
}

impl Site {
    pub fn new(&Occurrence { time, node, halt_after, .. }: &Occurrence, ready: u64) -> Site {
        Site { run: 0, time, ready, node, halt_after }
    }

    /// The weight for choosing this site. A fork must re-execute the run up to its site, so early
    /// sites are strongly preferred.
    fn weight(&self, overhead: u64) -> f64 {
        (self.time as f64 + overhead as f64 + 1.0).powi(-3)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct State {
    /// The number of runs that reached the state after their last fork.
    runs: u64,
    /// The number of forks from the state.
    picks: u64,
    /// Oldest first.
    sites: Vec<Site>,
}

impl State {
    /// The weight for choosing this state. Rare states are preferred until they have been tried
    /// often.
    fn weight(&self, signal: Signal, overhead: u64) -> f64 {
        let earliest = self.sites.iter().map(|site| site.weight(overhead)).fold(0.0, f64::max);
        // Do not prefer code sites that are reached early. They lie on the path of every request,
        // so fresh runs already stall threads there.
        let earliest = if signal == Signal::Site { f64::from(earliest > 0.0) } else { earliest };
        earliest / (self.runs.max(1) as f64 + self.picks as f64).powi(2)
    }

    fn keep(&mut self, site: Option<Site>) {
        self.sites.extend(site.filter(|it| !self.sites.contains(it)));
        self.sites.drain(..self.sites.len().saturating_sub(SITES_MAX));
    }
}

/// A chosen site of a state.
#[derive(Clone, Debug)]
pub(super) struct Pick {
    pub signal: Signal,
    pub state: String,
    pub time: u64,
    run: u64,
}

/// The start of the next fork.
pub(super) struct ForkPoint {
    pub pick: Pick,
    pub site: Site,
    /// The run that reached the site.
    pub parent: Origin,
}

/// A state that a run reached.
pub(super) struct Visit<'a> {
    pub signal: Signal,
    pub name: &'a str,
    /// `None` if no fork may start there.
    pub site: Option<Site>,
}

/// The states that the guided search has reached in one scenario, and the ledger of its episodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Corpus {
    states: BTreeMap<Signal, BTreeMap<String, State>>,
    /// The origins of runs, keyed by their digest.
    runs: BTreeMap<u64, Origin>,
    #[serde(skip)]
    runs_max: usize,
    #[serde(default, skip_serializing_if = "Ledger::is_empty")]
    pub ledger: Ledger,
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    corpus: T,
}

impl Corpus {
    /// The number of states.
    pub fn size(&self) -> usize {
        self.states.values().map(BTreeMap::len).sum()
    }

    /// A lower bound on the number of runs added.
    pub(super) fn breadth(&self) -> u64 {
        self.states.values().flat_map(BTreeMap::values).map(|it| it.runs).max().unwrap_or(0)
    }

    /// Counts the states of a run, each at its first site. Returns the number of new ones.
    pub(super) fn add<'a>(
        &mut self,
        origin: &Origin,
        states: impl Iterator<Item = Visit<'a>>,
    ) -> u64 {
        let digest = blake3::hash(&serde_json::to_vec(origin).expect("an origin is JSON"));
        let run = u64::from_le_bytes(*digest.as_bytes().first_chunk().expect("it has 32 bytes"));
        let (mut counted, mut new) = (BTreeSet::new(), 0);
        for Visit { signal, name, site } in states.filter(|it| counted.insert((it.signal, it.name)))
        {
            let known = self.states.entry(signal).or_default();
            if !known.contains_key(name) && known.len() < STATES_MAX {
                known.insert(name.to_owned(), State::default());
                new += 1;
            }
            let Some(state) = known.get_mut(name) else { continue };
            state.runs = state.runs.saturating_add(1);
            state.keep(site.map(|site| Site { run, ..site }));
        }
        self.runs.insert(run, origin.clone());
        if self.runs.len() > self.runs_max {
            self.collect_garbage();
        }
        new
    }

    fn collect_garbage(&mut self) {
        let sites = self.states.values().flat_map(BTreeMap::values).flat_map(|it| &it.sites);
        let referenced: BTreeSet<u64> = sites.map(|site| site.run).collect();
        self.runs.retain(|run, _| referenced.contains(run));
        self.runs_max = self.runs.len() + GARBAGE_MAX;
    }

    /// Chooses a site to fork from. The signal is drawn first, so that a signal with many states
    /// cannot dominate. `overhead` is the cost of a fork apart from its prefix, in virtual ns.
    pub(super) fn pick(&mut self, overhead: u64, draw: &mut Draw) -> Option<ForkPoint> {
        let crash_points = self.states.get(&Signal::CrashPoint).into_iter().flatten();
        let untried = crash_points.filter(|(_, it)| it.picks == 0 && !it.sites.is_empty());
        let rarest = untried.min_by_key(|(_, it)| it.runs).filter(|_| draw.chance(UNTRIED_SHARE));
        let (signal, name) = match rarest {
            Some((name, _)) => (Signal::CrashPoint, name.clone()),
            None => {
                let has_sites =
                    |it: &BTreeMap<_, State>| it.values().any(|it| !it.sites.is_empty());
                let signals = self
                    .states
                    .iter()
                    .filter(|(signal, it)| signal.weight() > 0.0 && has_sites(it));
                let (signal, states) = weighted(signals, |(signal, _)| signal.weight(), draw)?;
                let (name, _) =
                    weighted(states.iter(), |(_, it)| it.weight(*signal, overhead), draw)?;
                (*signal, name.clone())
            }
        };
        let state = self.states.get_mut(&signal)?.get_mut(&name)?;
        state.picks = state.picks.saturating_add(1);
        let site = *weighted(state.sites.iter(), |it| it.weight(overhead), draw)?;
        let pick = Pick { signal, state: name, time: site.time, run: site.run };
        Some(ForkPoint { pick, site, parent: self.runs.get(&site.run)?.clone() })
    }

    /// Removes a site. If `is_missed`, the fork did not reach the state, and does not count as a
    /// pick.
    pub(super) fn forget(&mut self, pick: &Pick, is_missed: bool) {
        if let Some(state) =
            self.states.get_mut(&pick.signal).and_then(|it| it.get_mut(&pick.state))
        {
            state.sites.retain(|site| site.run != pick.run);
            state.picks = state.picks.saturating_sub(is_missed.into());
        }
    }

    /// Merges another corpus of the same scenario. Shards start from the same inherited counts, so
    /// the merge takes the maximum of two counts, not their sum.
    pub fn merge(&mut self, other: Corpus) {
        self.runs.extend(other.runs);
        self.ledger.merge(other.ledger);
        for (signal, states) in other.states {
            let known = self.states.entry(signal).or_default();
            for (name, theirs) in states {
                if known.len() < STATES_MAX || known.contains_key(&name) {
                    let state = known.entry(name).or_default();
                    state.runs = state.runs.max(theirs.runs);
                    state.picks = state.picks.max(theirs.picks);
                    theirs.sites.into_iter().for_each(|site| state.keep(Some(site)));
                }
            }
        }
    }

    /// Serialises the corpus.
    pub fn encode(&mut self) -> Vec<u8> {
        self.collect_garbage();
        serde_json::to_vec(&Stored { format: FORMAT, corpus: &*self }).expect("a corpus is JSON")
    }

    /// Deserialises a corpus.
    ///
    /// # Errors
    /// The data is corrupt, or has a newer format.
    pub fn decode(bytes: &[u8]) -> Result<Corpus, String> {
        let text = |error: serde_json::Error| error.to_string();
        match serde_json::from_slice::<Stored<serde::de::IgnoredAny>>(bytes).map_err(text)?.format {
            FORMAT => Ok(serde_json::from_slice::<Stored<Corpus>>(bytes).map_err(text)?.corpus),
            other => Err(format!("corpus format {other}, but this version reads format {FORMAT}")),
        }
    }
}
