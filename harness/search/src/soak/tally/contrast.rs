//! What sets the runs of a failure apart from the other decided runs.
//!
//! This is statistical debugging (Liblit et al., PLDI 2005), with the [`Features`] of a run as its
//! predicates. Only counts are kept, so their size does not depend on the number of runs. One search
//! may both cause a failure and log lines of its own, so the tests are stratified by profile.

mod counts;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use judge::signature::Signature;
use judge::triage::statistics::{Stratum, fisher, is_enriched};
use results::json_log::FormatOne;
use results::{Error, write_atomically};
use serde::{Deserialize, Serialize};

use crate::files::stored::serde_as_array;
use crate::soak::schedule::features::{
    FEATURES_MAX, Features, Kind, SIGNATURES_MAX, fault_hashes, words,
};
use counts::{Occurrences, RunCount, add_counts};

const FILE_NAME: &str = "contrast.json.zst";
const BYTES_MAX: u64 = 512 << 20;
/// The p-value that a feature must reach, however few features were compared.
const SIGNIFICANCE: f64 = 0.01;
/// The accepted chance of a spurious feature among all those of one kind (Bonferroni).
const FAMILY_SIGNIFICANCE: f64 = 0.1;
/// The least difference between its shares among the failing runs and among the others.
const INCREASE_MIN: f64 = 0.25;
const SHOWN: [(Kind, usize); 4] =
    [(Kind::Log, 5), (Kind::Function, 5), (Kind::Fault, 2), (Kind::Option, 2)];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Contrast {
    v: FormatOne,
    pub runs: u32,
    /// Whether features were dropped. An absent one may then have occurred.
    is_full: bool,
    /// By hash.
    features: BTreeMap<u64, FeatureTally>,
    failures: BTreeMap<Signature, Failing>,
    #[serde(default)]
    passing: Passing,
    /// By [`Features::profile`]. An older file has none.
    #[serde(default)]
    profiles: BTreeMap<String, Profile>,
}

/// A feature, over all runs.
#[derive(Clone, Debug, PartialEq)]
struct FeatureTally {
    kind: Kind,
    /// The runs that had it.
    runs: u32,
    /// Its text in a failing run.
    text: String,
}

serde_as_array!(FeatureTally { kind, runs, text });

/// The runs without any failure.
#[derive(Clone, Debug, Default, PartialEq)]
struct Passing {
    runs: u32,
    /// By hash: the runs that logged a line.
    lines: BTreeMap<u64, RunCount>,
}

serde_as_array!(Passing { runs, lines });

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Profile {
    runs: u32,
    /// By hash: the runs that had it.
    features: BTreeMap<u64, RunCount>,
}

/// The runs of one signature.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Failing {
    runs: u32,
    /// By hash.
    features: BTreeMap<u64, Occurrences>,
    /// Its runs in each profile.
    #[serde(default)]
    profiles: BTreeMap<String, RunCount>,
}

/// A feature that is peculiar to the runs of a failure.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Clue {
    pub kind: Kind,
    pub text: String,
    /// The failing runs that had it, and all of them.
    pub failing: (u32, u32),
    /// Likewise for the other runs of their profiles.
    pub others: (u32, u32),
    /// For a log line that only failing runs have, if some have other signatures: the passing runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passing: Option<u32>,
}

impl Clue {
    /// The kind or group of faults that it names.
    pub fn fault(&self) -> Option<&str> {
        self.text.split(' ').next().filter(|_| self.kind == Kind::Fault)
    }

    pub fn counts(&self) -> String {
        let Clue { failing: (with, failing), others: (also, others), .. } = self;
        let passing = self.passing.map(|it| format!(", but in none of the {it} that passed"));
        let passing = passing.unwrap_or_default();
        format!("in {with} of {failing} failing runs, and {also} of {others} others{passing}")
    }

    /// One cause may have several signatures, so a line that no passing run has is also tested as
    /// the mark of a failure of any kind.
    fn p_value(&self) -> f64 {
        let Clue { failing: (with, failing), others: (also, others), .. } = *self;
        let own = fisher(self.failing, self.others);
        match self.passing.filter(|_| own <= FAMILY_SIGNIFICANCE) {
            Some(passing) => {
                own.min(fisher((with + also, failing + also), (0, passing.min(others))))
            }
            None => own,
        }
    }
}

/// A feature that may be a clue.
struct Candidate {
    clue: Clue,
    hash: u64,
    /// That of the pooled strata.
    p_value: f64,
    /// Its mean time in the failing runs.
    mean_ms: u32,
    /// The failing runs that had it, before or after the symptom.
    any: u32,
    strata: Vec<Stratum>,
}

impl Candidate {
    /// Pooled strata can show a difference that none of them has (Simpson's paradox).
    fn is_significant(&self, limit: f64) -> bool {
        let own_limit = if self.clue.passing.is_some() { FAMILY_SIGNIFICANCE } else { limit };
        self.p_value <= limit
            && (self.strata.len() == 1
                || is_enriched(&self.strata, self.any, INCREASE_MIN, own_limit))
    }
}

impl From<Features> for Contrast {
    fn from(Features { by_hash, symptoms, profile }: Features) -> Contrast {
        let once = RunCount { runs: 1 };
        let has_passed = symptoms.is_empty();
        let lines = by_hash.iter().filter(|(_, it)| it.kind == Kind::Log && has_passed);
        let lines = lines.map(|(hash, _)| (*hash, once)).collect();
        let passing = Passing { runs: has_passed.into(), lines };

        let failures = symptoms.into_iter().map(|symptom| {
            let end = |kind| if kind == Kind::Function { symptom.onset } else { symptom.time };
            let features = by_hash.iter().map(|(hash, it)| {
                let is_before = it.time <= end(it.kind);
                let total_ms = if is_before { (it.time / 1_000_000) as u32 } else { 0 };
                (*hash, Occurrences { any: 1, before: is_before.into(), total_ms })
            });
            (
                symptom.signature,
                Failing {
                    runs: 1,
                    features: features.collect(),
                    profiles: [(profile.clone(), once)].into(),
                },
            )
        });
        let failures = failures.collect();

        let counts = by_hash.keys().map(|it| (*it, once)).collect();
        let profiles = [(profile, Profile { runs: 1, features: counts })].into();
        let features = by_hash
            .into_iter()
            .map(|(hash, it)| (hash, FeatureTally { kind: it.kind, runs: 1, text: it.text }))
            .collect();
        Contrast { runs: 1, features, failures, passing, profiles, ..Contrast::default() }
    }
}

impl Contrast {
    /// Adds other runs. A feature that either side may have dropped is dropped, so counts stay exact.
    pub fn merge(&mut self, other: Contrast) {
        if other.is_full {
            self.features.retain(|hash, _| other.features.contains_key(hash));
        }
        for (hash, more) in other.features {
            if let Some(own) = self.features.get_mut(&hash) {
                own.runs = own.runs.saturating_add(more.runs);
                let sorts_first = !more.text.is_empty() && more.text < own.text;
                if own.text.is_empty() || sorts_first {
                    own.text = more.text;
                }
            } else if !self.is_full {
                self.features.insert(hash, more);
                self.is_full = self.features.len() >= FEATURES_MAX;
            }
        }
        self.is_full |= other.is_full;
        self.runs = self.runs.saturating_add(other.runs);

        let Passing { runs: passed, lines } = other.passing;
        self.passing.runs = self.passing.runs.saturating_add(passed);
        add_counts(
            &mut self.passing.lines,
            lines.into_iter().filter(|(hash, _)| self.features.contains_key(hash)),
        );

        for (name, more) in other.profiles {
            let own = self.profiles.entry(name).or_default();
            let features = more.features.into_iter();
            add_counts(
                &mut own.features,
                features.filter(|(hash, _)| self.features.contains_key(hash)),
            );
            own.runs = own.runs.saturating_add(more.runs);
        }

        for (signature, more) in other.failures {
            if self.failures.len() < SIGNATURES_MAX || self.failures.contains_key(&signature) {
                let own = self.failures.entry(signature).or_default();
                let features =
                    more.features.into_iter().filter(|(hash, _)| self.features.contains_key(hash));
                add_counts(&mut own.features, features);
                add_counts(&mut own.profiles, more.profiles);
                own.runs = own.runs.saturating_add(more.runs);
            }
        }
    }

    /// The features of most runs of a failure that chance does not explain. Those of each kind are
    /// sorted by their p-value, and then by time.
    pub fn clues(&self, signature: &Signature) -> Vec<Clue> {
        self.clues_by_hash(signature).into_iter().map(|(_, clue)| clue).collect()
    }

    /// Those of these kinds and groups of faults that are clues, the best first.
    pub fn peculiar_faults<'a>(&self, signature: &Signature, names: &[&'a str]) -> Vec<&'a str> {
        let named = |(hash, _)| names.iter().copied().find(|it| fault_hashes(it).contains(&hash));
        self.clues_by_hash(signature).into_iter().filter_map(named).collect()
    }

    /// Whether this is a log line that no passing run has.
    fn only_fails(&self, hash: u64) -> bool {
        let is_line = self.features.get(&hash).is_some_and(|it| it.kind == Kind::Log);
        is_line && self.passing.runs > 0 && !self.passing.lines.contains_key(&hash)
    }

    /// A feature's counts in each profile that has a failure. Options are assigned regardless of the
    /// profile, or determine it, so they have one stratum of all runs, as older files do.
    fn strata(&self, own: &Failing, hash: u64) -> Vec<Stratum> {
        let Some(&FeatureTally { kind, runs: with_feature, .. }) = self.features.get(&hash) else {
            return Vec::new();
        };
        let of_profile = |(name, &RunCount { runs: failing }): (&String, &RunCount)| {
            let Profile { runs, features } = self.profiles.get(name)?;
            let with_feature = features.get(&hash).map_or(0, |it| it.runs);
            Some(Stratum { runs: *runs, failing, with_feature })
        };

        let strata = Vec::from_iter(own.profiles.iter().filter_map(of_profile));
        let is_whole =
            strata.iter().map(|it| u64::from(it.failing)).sum::<u64>() == u64::from(own.runs);
        match is_whole && kind != Kind::Option {
            true => strata,
            false => vec![Stratum { runs: self.runs, failing: own.runs, with_feature }],
        }
    }

    fn clues_by_hash(&self, signature: &Signature) -> Vec<(u64, Clue)> {
        let Some(own) = self.failures.get(signature) else { return Vec::new() };
        let message = BTreeSet::from_iter(words(
            signature.cause().trim_end_matches("[last line]").as_bytes(),
        ));
        let is_symptom = |text: &str| {
            signature.is_message()
                && !message.is_empty()
                && message.is_subset(&words(text.as_bytes()).collect())
        };

        let candidate = |(hash, &Occurrences { any, before, total_ms }): (&u64, &Occurrences)| {
            let is_typical = (own.runs.div_ceil(2).max(2)..=own.runs).contains(&before);
            let FeatureTally { kind, text, .. } = self.features.get(hash).filter(|_| is_typical)?;
            let strata = self.strata(own, *hash);
            let sum =
                |count: fn(&Stratum) -> u32| strata.iter().map(count).fold(0, u32::saturating_add);
            let others = sum(|it| it.runs).saturating_sub(own.runs);
            let also = sum(|it| it.with_feature).checked_sub(any).filter(|it| *it < others)?;

            let increase =
                f64::from(before) / f64::from(own.runs) - f64::from(also) / f64::from(others);
            (increase >= INCREASE_MIN && !text.is_empty() && !is_symptom(text)).then(|| {
                let clue = Clue {
                    kind: *kind,
                    text: text.clone(),
                    failing: (before, own.runs),
                    others: (also, others),
                    passing: (also > 0 && self.only_fails(*hash)).then_some(self.passing.runs),
                };
                Candidate {
                    p_value: clue.p_value(),
                    mean_ms: total_ms / before,
                    clue,
                    hash: *hash,
                    strata,
                    any,
                }
            })
        };
        let mut all = Vec::from_iter(own.features.iter().filter_map(candidate));
        all.sort_by(|a, b| {
            a.p_value
                .total_cmp(&b.p_value)
                .then((a.mean_ms, &a.clue.text).cmp(&(b.mean_ms, &b.clue.text)))
        });

        let of_kind = |(kind, most)| {
            let varying = self
                .features
                .values()
                .filter(|it| it.kind == kind && (2..self.runs).contains(&it.runs));
            let limit = SIGNIFICANCE.min(FAMILY_SIGNIFICANCE / varying.count() as f64);
            all.iter().filter(move |it| it.clue.kind == kind && it.is_significant(limit)).take(most)
        };
        SHOWN.into_iter().flat_map(of_kind).map(|it| (it.hash, it.clue.clone())).collect()
    }

    /// Adds a shard's counts. Its soaks repeat each other's runs, so only the longest one counts.
    pub fn add_shard(&mut self, soaks: &[&PathBuf], caveats: &mut BTreeSet<String>) {
        let read = |it: &&PathBuf| Contrast::read(it).map_err(|why| caveats.insert(why)).ok();
        self.merge(soaks.iter().filter_map(read).max_by_key(|it| it.runs).unwrap_or_default());
    }

    /// The counts in a soak's directory.
    fn read(folder: &Path) -> Result<Contrast, String> {
        let path = folder.join(FILE_NAME);
        if !path.exists() {
            return Ok(Contrast::default());
        }

        let read = || -> std::io::Result<Contrast> {
            let text = zstd::Decoder::new(std::fs::File::open(&path)?)?.take(BYTES_MAX);
            Ok(serde_json::from_reader(std::io::BufReader::new(text))?)
        };
        read().map_err(|error| {
            format!("some runs are not compared: {}: {error}", results::shown(&path))
        })
    }

    pub fn write(&self, folder: &Path) -> Result<(), Error> {
        let text = serde_json::to_vec(self).expect("the keys are text or numbers");
        let bytes = zstd::encode_all(&text[..], 1).expect("a slice can be read");
        write_atomically(&folder.join(FILE_NAME), &bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::schedule::features::Symptom;

    /// A run that logs one line per unit of time, and fails at time 2.
    fn run(failures: &[&str], lines: &[&str]) -> Contrast {
        run_of("", failures, lines)
    }

    fn run_of(profile: &str, failures: &[&str], lines: &[&str]) -> Contrast {
        let symptom = |name: &&str| Symptom { signature: (*name).into(), time: 2, onset: 2 };
        let mut all = Features {
            symptoms: failures.iter().map(symptom).collect(),
            profile: profile.to_owned(),
            ..Features::default()
        };
        for (time, line) in (0..).zip(lines) {
            all.add(Kind::Log, words(line.as_bytes()), time, || (*line).to_owned());
        }
        all.into()
    }

    fn sum(runs: impl IntoIterator<Item = Contrast>) -> Contrast {
        let mut all = Contrast::default();
        runs.into_iter().for_each(|it| all.merge(it));
        all
    }

    #[test]
    fn only_a_peculiar_line_before_the_symptom_is_a_clue_in_any_order_of_shards() {
        let failing = |it| {
            run(
                &["crash: no table"],
                &["ready", &format!("drop {it}"), "panic: no table", "restart"],
            )
        };
        let (failed, passed) =
            (sum((0..5).map(failing)), sum((0..40).map(|_| run(&[], &["ready"]))));
        let all = sum([failed.clone(), passed.clone()]);
        assert_eq!(all, sum([passed.clone(), failed]));

        let signature = "crash: no table".into();
        let [clue] = &all.clues(&signature)[..] else { panic!("{all:?}") };
        assert_eq!((&*clue.text, clue.failing, clue.others), ("drop 0", (5, 5), (0, 40)));
        assert_eq!(sum([failing(0), passed]).clues(&signature), []);
        assert_eq!(sum([failing(0), failing(1), run(&[], &[])]).clues(&signature), []);
    }

    #[test]
    fn a_line_of_the_search_that_fails_most_is_no_clue() {
        let runs = |count, profile, failures: &[&str], lines: &[&str]| {
            sum((0..count).map(|_| run_of(profile, failures, lines)))
        };
        let clues =
            |all: &Contrast| Vec::from_iter(all.clues(&"a".into()).into_iter().map(|it| it.text));

        let mut all = sum([
            runs(10, "episodes", &["a"], &["slow disk", "orphan"]),
            runs(10, "episodes", &[], &["slow disk"]),
            runs(80, "random", &[], &[]),
        ]);
        assert_eq!(clues(&all), ["orphan"]);
        assert_eq!(all.clues(&"a".into())[0].others, (0, 10));

        all.merge(runs(1, "random", &["a"], &["orphan"]));
        assert_eq!(clues(&all), ["orphan"]);

        all.profiles.clear();
        assert_eq!(clues(&all), ["orphan", "slow disk"], "as in an older file");
    }

    #[test]
    fn the_stratified_test_multiplies_the_chances_of_its_strata() {
        let tea = Stratum { runs: 8, failing: 4, with_feature: 4 };
        for (strata, observed, p) in
            [(1, 3, 17.0 / 70.0), (2, 8, 1.0 / 4900.0), (2, 7, 33.0 / 4900.0)]
        {
            let holds = |limit| is_enriched(&vec![tea; strata], observed, 0.0, limit);
            assert!(holds(p * 1.001) && !holds(p * 0.999), "{strata} {observed}");
        }
    }

    #[test]
    fn after_the_onset_a_log_line_is_a_clue_but_a_function_is_not() {
        let failing = || {
            let symptom = Symptom { signature: "a".into(), time: 9, onset: 2 };
            let mut all = Features { symptoms: vec![symptom], ..Features::default() };
            for (kind, name, time) in [
                (Kind::Function, "purge", 1),
                (Kind::Function, "retry", 5),
                (Kind::Log, "orphan", 5),
            ] {
                all.add(kind, [name.as_bytes()], time, || name.to_owned());
            }
            Contrast::from(all)
        };

        let all = sum((0..45).map(|it| if it < 5 { failing() } else { run(&[], &[]) }));
        let clues = Vec::from_iter(all.clues(&"a".into()).into_iter().map(|it| it.text));
        assert_eq!(clues, ["orphan", "purge"]);
    }

    #[test]
    fn the_counts_are_read_back_and_a_torn_file_is_a_caveat() {
        let folder = tempfile::tempdir().unwrap();
        let (path, file) = (folder.path().to_owned(), folder.path().join(FILE_NAME));
        let loaded = || {
            let (mut all, mut caveats) = (Contrast::default(), BTreeSet::new());
            all.add_shard(&[&path], &mut caveats);
            (all.runs, caveats.len())
        };

        sum([run(&["a"], &["rare"]), run(&[], &[])]).write(&path).unwrap();
        assert_eq!(loaded(), (2, 0));

        let bytes = std::fs::read(&file).unwrap();
        std::fs::write(&file, &bytes[..bytes.len() / 2]).unwrap();
        assert_eq!(loaded(), (0, 1));
    }

    #[test]
    fn the_p_value_is_that_of_the_lady_tasting_tea() {
        assert!((fisher((3, 4), (1, 4)) - 17.0 / 70.0).abs() < 1e-12);
    }

    #[test]
    fn a_line_that_no_passing_run_has_is_a_clue_although_other_failures_have_it() {
        let runs = |count, failures: &'static [&str], lines: &'static [&str]| {
            sum((0..count).map(|_| run(failures, lines)))
        };
        let all = sum([
            runs(4, &["a"], &["orphan"]),
            runs(2, &["b"], &["orphan"]),
            runs(2, &["after"], &["", "", "", "orphan"]),
            runs(2, &["other"], &[]),
            runs(30, &[], &[]),
        ]);
        let counts = all.clues(&"a".into())[0].counts();
        assert!(counts.ends_with("4 of 36 others, but in none of the 30 that passed"), "{counts}");
    }

    #[test]
    fn the_counts_are_bounded_and_a_dropped_feature_is_no_clue() {
        let features = (0..2 * FEATURES_MAX as u64)
            .map(|it| (it, FeatureTally { kind: Kind::Log, runs: 1, text: String::new() }));
        let full =
            sum([Contrast { runs: 99, features: features.collect(), ..Contrast::default() }]);
        let failed = sum((0..9).map(|_| run(&["a"], &["rare"])));

        for all in [sum([full.clone(), failed.clone()]), sum([failed, full])] {
            assert_eq!((all.features.len(), all.clues(&"a".into())), (FEATURES_MAX, vec![]));
        }
    }
}
