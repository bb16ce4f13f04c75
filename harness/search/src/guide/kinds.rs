//! The kinds of run, and the table that chooses among them.

use cluster::manifest::Manifest;
use cluster::nemesis::episode::Log;
use judge::triage::origin::RunKind;
use results::scenario::Episode;
use workloads::random::Stream;

use super::cases::{Earlier, Queue};
use super::ledger::Ledger;
use super::{Origin, Search, SearchPlan, stages};
use crate::run::{Finished, Prepared, RunResult, is_scripted};
use crate::suite::cases;

/// One in four of a search's first runs varies a case. Variations soon stop finding anything new, so
/// later it is one in eight.
const EARLY_RUNS: u64 = 256;
const EARLY_PERIOD: u64 = 4;
const LATE_PERIOD: u64 = 8;
/// The shares of runs that the searches `episodes` and `sequences` leave to random faults. Targeted
/// tests use only some faults, and never overlap them.
const RANDOM_SHARE_OF_EPISODES: f64 = 0.35;
const RANDOM_SHARE_OF_SEQUENCES: f64 = 0.6;

struct Kind {
    /// Whether the search has such runs.
    condition: fn(&Chooser, &Turn<'_>) -> bool,
    /// Whether this run is among their share.
    share: fn(&Chooser, &Turn<'_>) -> bool,
    /// `None` if nothing of the kind is left to try.
    run: fn(&mut Chooser, &Turn<'_>) -> Option<Origin>,
}

/// The first kind that has a run gets the turn. A random run gets any other: it alone has all faults,
/// and measures how often a failure occurs.
const KINDS: [Kind; 6] = [SQL_ROUNDS, API_STAGE, CASE, VARIATION, SEQUENCE, TARGETED];

/// Most anomalies of isolation need only interleaved statements, and faults would slow those down.
const SQL_ROUNDS: Kind = Kind {
    condition: |chooser, turn| chooser.has_stages(turn),
    share: |_, turn| stages::has_only_rounds(turn.prepared, turn.index),
    run: |_, turn| Some(Origin { stage: Some(RunKind::Rounds), ..turn.fresh() }),
};

/// Most differences between replicas need no fault, or only a restart.
const API_STAGE: Kind = Kind {
    condition: |chooser, turn| chooser.has_stages(turn) && turn.prepared.api().is_some(),
    share: |_, turn| turn.stage().is_some(),
    run: |_, turn| Some(Origin { stage: turn.stage(), ..turn.fresh() }),
};

/// Random faults seldom reach Raft's hard cases, so those come first. Only the very first run does
/// not, because it shows whether the system serves at all, and how long a run takes.
const CASE: Kind = Kind {
    condition: |_, turn| turn.has_room_for_cases,
    share: |_, turn| turn.index_in_shard > 0,
    run: |chooser, turn| chooser.case(turn.seed),
};

/// A bug may need a case with other parts, timing or options, or with a crash.
const VARIATION: Kind = Kind {
    condition: |_, turn| turn.has_room_for_cases,
    share: |_, turn| (turn.index_in_shard + 1) % turn.period() == 0,
    run: |chooser, turn| chooser.variation(turn.index_in_shard / turn.period(), turn.seed),
};

/// Many bugs of servers need only a request and then a recovery, such as an update and a restart.
const SEQUENCE: Kind = Kind {
    condition: |chooser, _| matches!(chooser.search, Search::Sequences | Search::Episodes),
    share: Chooser::is_targeted,
    run: |chooser, turn| turn.with_episodes(chooser.ledger.plan_sequences(turn.seed)),
};

/// Others need one combination: an operation is held here, while that happens to the same object.
const TARGETED: Kind = Kind {
    condition: |chooser, _| chooser.search == Search::Episodes,
    share: Chooser::is_targeted,
    run: |chooser, turn| turn.with_episodes(chooser.ledger.plan(turn.seed)),
};

/// A run that is to be chosen.
pub struct Turn<'a> {
    pub prepared: &'a Prepared,
    pub seed: u64,
    /// The number of earlier runs of the scenario, in all shards and in this one.
    pub index: u64,
    pub index_in_shard: u64,
    /// See [`super::Allowance`].
    pub has_room_for_cases: bool,
}

impl Turn<'_> {
    fn fresh(&self) -> Origin {
        Origin::fresh(self.seed)
    }

    fn stage(&self) -> Option<RunKind> {
        stages::stage(self.prepared, self.prepared.api()?, self.index, self.seed)
    }

    fn period(&self) -> u64 {
        if self.index_in_shard < EARLY_RUNS { EARLY_PERIOD } else { LATE_PERIOD }
    }

    fn with_episodes(&self, episodes: Vec<Episode>) -> Option<Origin> {
        (!episodes.is_empty()).then(|| Origin { episodes, ..self.fresh() })
    }
}

/// What a search learns from a finished run. Workers read it, to keep that I/O off the scheduler.
#[derive(Default)]
pub struct Lesson {
    /// Its targeted tests, and its number of nodes.
    episodes: Option<(Box<Log>, u32)>,
    /// The size of its cluster, if only its case asked for that, and the nodes never served.
    pub unserved_size: Option<u32>,
}

impl Lesson {
    pub fn of(finished: &Finished, origin: &Origin, prepared: &Prepared) -> Lesson {
        let episodes = Log::read(&finished.run_dir).ok().flatten().and_then(|log| {
            let manifest = Manifest::read(&finished.run_dir.manifest()).ok()?;
            Some((Box::new(log), manifest.scenario.nodes))
        });
        let size = origin.case.as_ref().and_then(|id| cases::named(id).ok()?.nodes());
        let is_claimed = |size: &u32| {
            *size == prepared.scenario().nodes || prepared.declarations().0.sizes.contains(size)
        };
        let is_unserved =
            |size: &u32| !is_claimed(size) && matches!(finished.result, RunResult::NeverServed(_));
        Lesson { episodes, unserved_size: size.filter(is_unserved) }
    }
}

/// Chooses the runs of one scenario.
pub struct Chooser {
    pub search: Search,
    pub ledger: Ledger,
    cases: Queue,
    has_had_random_run: bool,
}

impl Chooser {
    /// `shard` is its number, from 0, and the number of shards.
    pub fn resume(
        plan: &SearchPlan,
        ledger: Ledger,
        earlier: &Earlier,
        shard: (u64, u64),
    ) -> Chooser {
        let cases = Queue::new(&plan.cases, earlier, shard);
        Chooser { search: plan.search, ledger, cases, has_had_random_run: false }
    }

    /// The chooser of a search that has no shards, and knows no earlier one.
    pub fn new(plan: &SearchPlan) -> Chooser {
        Chooser::resume(plan, Ledger::default(), &Earlier::default(), (0, 1))
    }

    pub fn choose(&mut self, turn: &Turn<'_>) -> Origin {
        for Kind { condition, share, run } in KINDS {
            if condition(self, turn)
                && share(self, turn)
                && let Some(origin) = run(self, turn)
            {
                return origin;
            }
        }
        self.has_had_random_run = true;
        turn.fresh()
    }

    /// The next case as the suite runs it, until each has had its runs.
    pub fn case(&mut self, seed: u64) -> Option<Origin> {
        let (case, attempt) = self.cases.next()?;
        Some(Origin { case: Some(case.id.into()), attempt: Some(attempt), ..Origin::fresh(seed) })
    }

    /// The search's `nth` variation of a case.
    pub fn variation(&self, nth: u64, seed: u64) -> Option<Origin> {
        let case = self.cases.varied(nth, seed)?;
        Some(Origin { case: Some(case.id.into()), ..Origin::fresh(seed) })
    }

    pub fn learn(&mut self, origin: &Origin, lesson: &Lesson, prepared: &Prepared) {
        lesson.unserved_size.into_iter().for_each(|size| self.cases.exclude_size(size));
        match &lesson.episodes {
            _ if origin.episodes.is_empty() => {}
            Some((log, nodes)) => {
                self.ledger.add(log, *nodes > 1 || *nodes == prepared.scenario().nodes);
            }
            None => self.ledger.add(&Log::default(), false),
        }
    }

    fn has_stages(&self, turn: &Turn<'_>) -> bool {
        self.search != Search::Guided && !is_scripted(turn.prepared.scenario())
    }

    /// Even the shortest search has a random run first.
    fn is_targeted(&self, turn: &Turn<'_>) -> bool {
        let random_share = match self.search {
            Search::Episodes => RANDOM_SHARE_OF_EPISODES,
            _ => RANDOM_SHARE_OF_SEQUENCES,
        };
        self.has_had_random_run && !Stream::new(turn.seed, "guide").at(0).chance(random_share)
    }
}
