//! The tally of a soak with `--base`: the findings that the base build lacked under the same seed
//! (*suspicions*), and what became of them.
//!
//! One such finding proves little, because any change of timing gives another execution. This
//! module sums the evidence for each signature, from which the soak decides what to examine next,
//! and whether to blame the change.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use judge::signature::Signature;
use judge::triage::attribution::{Attribution, Open, Score, Standing};
use judge::triage::pair::{Pair, Symptom};
use serde::{Deserialize, Serialize};

use crate::change::attribute::Conclusion;
use crate::change::pairs::Compared;

/// The most open suspicions of a signature that get a scenario file, and that reports list.
pub const LISTED_MAX: usize = 100;
/// So many seeds against none blame a change without trials. Chance gives that once in 4,096 times.
const SEEDS_TO_BLAME: u32 = 12;
/// The base must have had a fair chance in one of so many of its runs.
const RUNS_PER_FAIR_RUN: u64 = 4;
/// A failure that follows the first difference of two runs this closely probably comes from the change.
/// In etcd, most failures of planted regressions followed at once, and those of a moved old bug after seconds.
const DIVERGED_NS_MAX: u64 = 5_000_000;
/// Bounds a line of the log.
const SIGNATURES_MAX: usize = 20;

/// The scenario of a run with suspicions, relative to the soak's directory.
pub fn scenario_of(run: u64) -> PathBuf {
    format!("suspicions/{run}.toml").into()
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suspicion {
    pub run: u64,
    pub symptom: Symptom,
}

/// What the base did under the seed of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BaseRun {
    /// Why it tested far less than the candidate.
    #[serde(skip_serializing_if = "Option::is_none")]
    handicap: Option<String>,
    /// Whether it did not even run to its end.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_down: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_vacuous: bool,
    /// The signatures that only one build had. Both are empty if the base ran only because the
    /// candidate had failed, since such pairs cannot speak for the candidate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    only_candidate: Vec<Signature>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) only_base: Vec<Signature>,
    /// All signatures of the base.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) signatures: BTreeSet<Signature>,
    /// See [`Compared::diverged_ns`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    diverged_ns: BTreeMap<Signature, u64>,
}

impl BaseRun {
    pub fn of(compared: &Compared, is_unbiased: bool) -> BaseRun {
        let Pair { candidate, base } = &compared.pair;
        let signatures =
            BTreeSet::from_iter(base.findings.iter().map(|it| it.symptom.signature.in_any_build()));
        let listed = if is_unbiased { SIGNATURES_MAX } else { 0 };
        BaseRun {
            handicap: base.handicap(candidate),
            is_down: base.problem.is_some(),
            is_vacuous: !base.decided.contains("vacuity"),
            only_candidate: candidate.alone(base).into_iter().take(listed).collect(),
            only_base: base.alone(candidate).into_iter().take(listed).collect(),
            signatures: signatures.into_iter().take(SIGNATURES_MAX).collect(),
            diverged_ns: compared.diverged_ns.clone().into_iter().take(SIGNATURES_MAX).collect(),
        }
    }
}

/// The suspicions of one signature.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Case {
    pub open: BTreeSet<Suspicion>,
    pub concluded: BTreeMap<Suspicion, Conclusion>,
    /// The runs in which no known failure matches it.
    rejected: BTreeSet<u64>,
}

impl Case {
    pub fn unsettled(&self) -> impl Iterator<Item = &Suspicion> {
        let undecided =
            self.concluded.iter().filter(|(_, it)| it.attribution == Attribution::Undecided);
        undecided.map(|(it, _)| it).chain(&self.open)
    }

    /// Whether known failures match all that is unsettled.
    pub fn is_accepted(&self) -> bool {
        self.unsettled().all(|it| !self.rejected.contains(&it.run))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
struct BaseRuns {
    count: u64,
    /// By run.
    handicaps: BTreeMap<u64, String>,
}

/// The runs in which only one build had a signature.
#[derive(Clone, Debug, Default, PartialEq)]
struct OneSided {
    candidate: BTreeSet<u64>,
    base: u32,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Suspicions {
    cases: BTreeMap<Signature, Case>,
    /// By signature, without its source line.
    one_sided: BTreeMap<Signature, OneSided>,
    /// By cell.
    base_runs: BTreeMap<usize, BaseRuns>,
    /// The signatures that the base had in any run.
    of_base: BTreeSet<Signature>,
    /// By signature: the runs that were equal to the base's until just before it.
    sudden: BTreeMap<Signature, BTreeSet<u64>>,
    /// The runs that the base could not complete.
    down: BTreeSet<u64>,
    /// In a merge: the directory of each run's shard.
    pub shards: BTreeMap<u64, PathBuf>,
}

impl Suspicions {
    pub fn add(&mut self, run: u64, cell: usize, base: BaseRun) {
        let BaseRun {
            handicap, is_down, only_candidate, only_base, signatures, diverged_ns, ..
        } = base;
        let runs = self.base_runs.entry(cell).or_default();
        runs.count += 1;
        runs.handicaps.extend(handicap.map(|it| (run, it)));
        self.down.extend(is_down.then_some(run));

        self.of_base.extend(signatures);
        for (signature, _) in diverged_ns.into_iter().filter(|(_, ns)| *ns <= DIVERGED_NS_MAX) {
            self.sudden.entry(signature).or_default().insert(run);
        }
        for signature in only_candidate {
            self.one_sided.entry(signature).or_default().candidate.insert(run);
        }
        for signature in only_base {
            self.one_sided.entry(signature).or_default().base += 1;
        }
    }

    /// Adds a run's `suspects` with this signature. A run that was not compared is suspect as a whole.
    pub fn raise(
        &mut self,
        run: u64,
        signature: &Signature,
        suspects: Option<&[Symptom]>,
        is_known: bool,
    ) {
        let whole = [Symptom { signature: signature.clone(), key: None }];
        for symptom in suspects.unwrap_or(&whole).iter().filter(|it| it.signature == *signature) {
            let case = self.cases.entry(signature.clone()).or_default();
            case.open.insert(Suspicion { run, symptom: symptom.clone() });
            case.rejected.extend((!is_known).then_some(run));
        }
    }

    /// Of several conclusions, an introduced failure counts first, and the least tried one last.
    pub fn conclude(&mut self, run: u64, conclusion: Conclusion) {
        let Some(case) = self.cases.get_mut(&conclusion.symptom.signature) else { return };
        let suspicion = Suspicion { run, symptom: conclusion.symptom.clone() };
        let rank =
            |it: &Conclusion| (it.attribution != Attribution::Undecided, it.attribution, it.trials);
        let supersedes = case.concluded.get(&suspicion).is_some_and(|it| {
            // A resumed soak begins its trials again.
            let is_new_lead =
                (it.standing(), conclusion.standing()) == (Standing::Doubt, Standing::Lead);
            is_new_lead || rank(it) < rank(&conclusion)
        });
        if case.open.remove(&suspicion) || supersedes {
            case.concluded.insert(suspicion, conclusion);
        }
    }

    pub fn of(&self, signature: &Signature) -> &Case {
        static NONE: Case =
            Case { open: BTreeSet::new(), concluded: BTreeMap::new(), rejected: BTreeSet::new() };
        self.cases.get(signature).unwrap_or(&NONE)
    }

    pub fn cases(&self) -> impl Iterator<Item = &Case> {
        self.cases.values()
    }

    pub fn signatures(&self) -> impl Iterator<Item = &Signature> {
        self.cases.keys()
    }

    pub fn has(&self, wanted: Standing) -> bool {
        self.signatures().any(|it| self.standing(it) == wanted)
    }

    /// The seeds under which only one build had the signature.
    pub fn seeds(&self, signature: &Signature) -> Score {
        let runs = self.one_sided.get(&signature.in_any_build());
        runs.map_or_default(|it| Score { candidate: it.candidate.len() as u32, base: it.base })
    }

    /// The same, without those whose finding has been shown on the base.
    pub fn unexplained_seeds(&self, signature: &Signature) -> Score {
        let Some(runs) = self.one_sided.get(&signature.in_any_build()) else {
            return Score::default();
        };
        let unsettled = BTreeSet::from_iter(self.of(signature).unsettled().map(|it| it.run));
        Score { candidate: runs.candidate.intersection(&unsettled).count() as u32, base: runs.base }
    }

    pub fn standing(&self, signature: &Signature) -> Standing {
        let case = self.of(signature);
        let is_untried =
            |it: &&Suspicion| case.concluded.get(it).is_none_or(|it| it.rates.base.runs == 0);
        let untried = case.unsettled().filter(is_untried).map(|it| {
            if self.down.contains(&it.run) { Standing::Uncompared } else { Standing::Doubt }
        });
        let worst = case.concluded.values().map(Conclusion::standing).chain(untried).max();
        let mut worst = worst.unwrap_or(Standing::InBase);

        // Even if the base fails every script, the change may have made an old bug far easier to reach.
        let beyond_chance = Score { candidate: SEEDS_TO_BLAME, base: 0 }.evidence();
        if self.seeds(signature).evidence() >= beyond_chance {
            worst = worst.max(Standing::Lead);
        }
        if !matches!(worst, Standing::Doubt | Standing::Lead) {
            return worst;
        }

        // A script may lose the race that seeds hit. But only its trials show a changed timeout.
        let seeds = self.unexplained_seeds(signature);
        let all = case.concluded.values().map(|it| it.score).fold(seeds, Score::and);
        let was_tried = case.concluded.values().any(|it| it.open == Some(Open::NoRecurrence));
        let may_be_old = case
            .concluded
            .values()
            .any(|it| matches!(it.open, None | Some(Open::Timing | Open::SharedPart)));
        if seeds.candidate >= SEEDS_TO_BLAME && all.base == 0 && was_tried && !may_be_old {
            return Standing::Introduced;
        }

        let is_lead = seeds.is_lead() || all.is_lead() || self.is_new_lead(signature);
        if is_lead { Standing::Lead } else { worst }
    }

    /// Whether nothing in this soak, and no known failure, shows that the base can fail so.
    fn is_new(&self, signature: &Signature) -> bool {
        let case = self.of(signature);
        let is_in_trials = case
            .concluded
            .values()
            .any(|it| it.score.base > 0 || it.attribution == Attribution::InBase);
        !self.of_base.contains(&signature.in_any_build()) && !is_in_trials && !case.is_accepted()
    }

    fn is_new_lead(&self, signature: &Signature) -> bool {
        if !self.is_new(signature) {
            return false;
        }
        if self.sudden.contains_key(&signature.in_any_build()) {
            return true;
        }

        // One regression may have many symptoms. So may an open bug, but then the base has its own.
        let new = self.signatures().filter(|it| self.is_new(it));
        let seeds = new.filter_map(|it| self.one_sided.get(&it.in_any_build()));
        let candidate = BTreeSet::from_iter(seeds.flat_map(|it| &it.candidate)).len() as u32;
        let of_base = self.one_sided.values().filter(|it| it.candidate.is_empty());
        Score { candidate, base: of_base.map(|it| it.base).max().unwrap_or(0) }.is_lead()
    }

    /// Whether no suspicion of a signature has had a trial.
    pub fn is_unexamined(&self, signature: &Signature) -> bool {
        self.of(signature).concluded.values().all(|it| it.open == Some(Open::Unexamined))
    }

    /// Whether a signature lets the soak pass.
    pub fn passes(&self, signature: &Signature, allows_doubts: bool) -> bool {
        match self.standing(signature) {
            Standing::InBase => true,
            Standing::Doubt if self.of(signature).is_accepted() => true,
            Standing::Doubt => allows_doubts && !self.is_unexamined(signature),
            Standing::Uncompared | Standing::Lead | Standing::Introduced => false,
        }
    }

    pub fn has_base_run(&self, cell: usize) -> bool {
        self.base_runs.contains_key(&cell)
    }

    /// Why the base of some cell is of no use for a comparison.
    pub fn base_problem(&self) -> Option<String> {
        self.base_runs.values().find_map(|BaseRuns { count, handicaps }| {
            let failed = handicaps.len() as u64;
            let why = handicaps
                .values()
                .next()
                .filter(|_| (count - failed) * RUNS_PER_FAIR_RUN < *count)?;
            Some(format!("the base shows nothing in {failed} of {count} runs, first because {why}"))
        })
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    const STALE: &str = "linearizable: stale-read";

    /// Adds runs in which only the candidate fails, and as many `against` them. The base has
    /// shown the signature in some run.
    pub fn add(
        all: &mut Suspicions,
        name: &str,
        runs: std::ops::Range<u64>,
        against: u32,
        is_known: bool,
    ) {
        all.of_base.insert(name.into());
        for run in runs {
            all.add(run, 0, BaseRun { only_candidate: vec![name.into()], ..BaseRun::default() });
            all.raise(run, &name.into(), None, is_known);
        }
        for _ in 0..against {
            all.add(99, 0, BaseRun { only_base: vec![name.into()], ..BaseRun::default() });
        }
    }

    #[test]
    fn neither_the_flag_nor_an_entry_passes_more_than_a_doubt() {
        use Standing::{Doubt, Introduced, Lead, Uncompared};
        let symptom = Symptom { signature: STALE.into(), key: None };
        let tried = |open, candidate, base| {
            Some(Conclusion {
                score: Score { candidate, base },
                ..Conclusion::undecided(&symptom, open)
            })
        };
        for (seeds, against, conclusion, standing) in [
            (2, 0, None, Doubt),
            (3, 0, None, Lead),
            (3, 3, None, Doubt),
            (12, 0, None, Lead),
            (3, 0, Some(Conclusion::equal(&symptom)), Doubt),
            (1, 0, tried(Open::NoRecurrence, 0, 0), Doubt),
            (1, 0, tried(Open::FewFailures, 2, 0), Lead),
            (1, 9, tried(Open::FewFailures, 3, 0), Lead),
            (1, 0, tried(Open::NoBase, 1, 0), Uncompared),
            (12, 0, tried(Open::NoRecurrence, 0, 0), Introduced),
            (12, 1, tried(Open::NoRecurrence, 0, 0), Lead),
            (12, 0, tried(Open::Timing, 9, 0), Lead),
        ] {
            for (is_known, flag) in [(false, false), (false, true), (true, false)] {
                let mut all = Suspicions::default();
                add(&mut all, STALE, 0..seeds, against, is_known);
                conclusion.iter().for_each(|it| all.conclude(0, it.clone()));
                assert_eq!(
                    all.standing(&STALE.into()),
                    standing,
                    "{seeds} {against} {conclusion:?}"
                );
                assert_eq!(
                    all.passes(&STALE.into(), flag),
                    standing == Doubt && (flag && conclusion.is_some() || is_known)
                );
            }
        }
    }

    #[test]
    fn a_signature_that_the_base_never_showed_is_judged_more_strictly() {
        // Each run has another signature, and differs from the base's this long before it.
        let soak = |distances_ms: &[u64], of_base: &[&str], is_examined: bool| {
            let mut all = Suspicions::default();
            for (run, ms) in (0..).zip(distances_ms) {
                let signature = Signature::from(format!("linearizable: {run}"));
                let base = BaseRun {
                    only_candidate: vec![signature.clone()],
                    signatures: of_base.iter().map(|it| Signature::from(*it)).collect(),
                    diverged_ns: [(signature.clone(), ms * 1_000_000)].into(),
                    ..BaseRun::default()
                };
                all.add(run, 0, base);
                all.raise(run, &signature, None, false);
                let open = if is_examined { Open::NoRecurrence } else { Open::Unexamined };
                all.conclude(run, Conclusion::undecided(&Symptom { signature, key: None }, open));
            }
            let first = "linearizable: 0".into();
            (all.standing(&first), all.passes(&first, true))
        };

        assert_eq!(soak(&[900, 900], &[], true), (Standing::Doubt, true));
        assert_eq!(soak(&[900], &[], false), (Standing::Doubt, false));
        assert_eq!(soak(&[1], &[], true), (Standing::Lead, false));
        assert_eq!(soak(&[900; 3], &[], true), (Standing::Lead, false));
        assert_eq!(soak(&[1; 3], &["linearizable: 0"], true), (Standing::Doubt, true));
    }

    #[test]
    fn excused_scripts_do_not_outweigh_twelve_seeds_and_a_dead_base_leaves_no_mere_doubt() {
        let (mut all, signature) = (Suspicions::default(), Signature::from(STALE));
        let excuse = Conclusion::equal(&Symptom { signature: signature.clone(), key: None });
        for run in 0..12 {
            assert_eq!(all.standing(&signature), Standing::InBase);
            add(&mut all, STALE, run..run + 1, 0, false);
            all.conclude(run, excuse.clone());
        }
        assert_eq!(all.standing(&signature), Standing::Lead);

        all.add(
            12,
            1,
            BaseRun { handicap: Some("it exits".into()), is_down: true, ..BaseRun::default() },
        );
        all.raise(12, &"a: b".into(), None, false);
        assert_eq!(all.standing(&"a: b".into()), Standing::Uncompared);
        assert!(all.base_problem().is_some());
    }
}
