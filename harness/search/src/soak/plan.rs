//! `plan.json`: the cells of a soak, one for each combination of the varied values, and its seeds.
//!
//! Runs are numbered from 0, and a run's number determines its cell and seed. A soak can therefore
//! resume after an interruption, and machines can run shards of one plan without coordination.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cluster::host::release::SCHEDULE;
use judge::triage::known::PlannedBug;
use judge::triage::night::{CellSetting, Setting};
use results::scenario::Mode;
use results::scenario::heuristics::{Change, Changes, Drawn, Heuristics};
use results::spelling;
use results::{Error, PartialSettings, Settings, Span, write_atomically};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use super::cell::Cell;
use super::cell::Given;
use super::schedule::observe::Thresholds;
use super::store::log::Record;
use crate::change::functions::Functions;
use crate::guide::{Search, SearchPlan};
use crate::run::OpenCases;

/// The start of a caveat that names the settings which have ended a comparison.
pub(crate) const NOT_COMPARED: &str =
    "rates are not compared with those of earlier soaks, which differ in";

/// Version of the `plan.json` format.
pub const PLAN_FORMAT: u32 = 1;
/// The maximum number of cells.
pub const CELLS_MAX: usize = 1_000;
/// A default run takes at most a third of its cell's time: startup, recovery and judging need the
/// rest.
const RUNS_PER_CELL_MIN: u64 = 3;
/// The minimum length of a real-time run. A shorter one would rarely include a fault.
const TIME_LIMIT_MIN: Duration = Duration::from_secs(2);

/// The content of `plan.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// [`PLAN_FORMAT`].
    pub format: u32,
    pub cells: Vec<Cell>,
    /// The seed of run 0. Run n has the seed `first_seed + n`.
    pub first_seed: u64,
    /// Whether the user chose `first_seed`.
    pub is_seed_given: bool,
    /// The total number of runs across all shards; null if there is no limit.
    pub runs: Option<u64>,
    /// The duration of the soak; null if there is no limit.
    pub length: Option<Span>,
    pub shard: Shard,
    /// The performance thresholds.
    #[serde(default)]
    pub limits: Thresholds,
    /// The cells that use the guided search.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guided: Vec<usize>,
    /// The cells that search episodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub episodes: Vec<usize>,
    /// The cells that cover sequences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sequences: Vec<usize>,
    /// By cell: see [`SearchPlan::profile`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub profiles: BTreeMap<usize, Changes>,
    /// By cell: the cases of the Raft suite that some of its runs vary.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "situations")]
    pub varied_cases: BTreeMap<usize, Vec<String>>,
    /// By cell: the cases that it begins with, and why it leaves out each of the others.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cases: BTreeMap<usize, Vec<String>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cases_left_out: BTreeMap<usize, BTreeMap<String, String>>,
    /// The heuristics that the guided search omits. They are recorded so that failed seeds keep their
    /// fault schedules if the default changes.
    #[serde(default, skip_serializing_if = "Heuristics::is_empty")]
    pub heuristics_off: Heuristics,
    /// The open bugs that the system files list for the tested versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known_bugs: Vec<PlannedBug>,
    /// The alarms of the system files. A failure is not gone if only its alarm is.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub alarms: BTreeSet<String>,
    /// The build on which failed runs are repeated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<PlannedBase>,
    /// The [`SCHEDULE`] that maps its seeds to runs; 0 if it is unknown.
    #[serde(default)]
    pub schedule: u32,
    /// Whether its directory has the fingerprints of its secrets, as those of earlier versions do not.
    #[serde(default)]
    pub has_fingerprints: bool,
    /// Whether the user chose the search.
    #[serde(skip)]
    pub is_search_given: bool,
    pub began_unix_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedBase {
    /// `--base`.
    pub name: String,
    /// The versions of each candidate and its base. The results hold only for those.
    pub versions: Vec<String>,
    pub functions: Functions,
}

/// One of several disjoint parts of a plan, such as `2/5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The 1-based index of this shard.
    pub number: u64,
    /// The number of shards.
    pub of: u64,
}

impl Shard {
    /// The only shard of an unsharded plan.
    pub const WHOLE: Shard = Shard { number: 1, of: 1 };
}

impl std::str::FromStr for Shard {
    type Err = String;
    fn from_str(text: &str) -> Result<Shard, String> {
        let wrong = || format!("invalid shard `{text}`: expected I/N, such as `2/5`");
        let (number, of) = text.split_once('/').ok_or_else(wrong)?;
        let (number, of) = (number.parse().map_err(|_| wrong())?, of.parse().map_err(|_| wrong())?);
        if (1..=of).contains(&number) { Ok(Shard { number, of }) } else { Err(wrong()) }
    }
}

impl std::fmt::Display for Shard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

/// A key of the scenario and the values that it takes: `nodes=3,5`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variation {
    /// As in a scenario file; `option.NAME` for an option of the nodes.
    pub key: String,
    /// The unparsed values from the command line.
    pub values: Vec<String>,
}

impl std::str::FromStr for Variation {
    type Err = String;
    fn from_str(text: &str) -> Result<Variation, String> {
        let (key, values) = text.split_once('=').ok_or("expected KEY=VALUE,VALUE")?;
        let values: Vec<String> = values.split(',').map(|value| value.trim().to_owned()).collect();
        if values.iter().any(String::is_empty) {
            return Err("expected KEY=VALUE,VALUE".to_owned());
        }
        let mut sorted = values.clone();
        sorted.sort();
        if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("`{}` is listed twice", twice[0]));
        }
        Ok(Variation { key: key.trim().replace('-', "_"), values })
    }
}

/// The prefix of a key that names a node option.
const OPTION: &str = "option.";
/// Keys whose value is a list: `kill+pause` is one value.
const LISTS: [&str; 2] = ["faults", "bug"];
/// Keys whose value is a name, even if it looks like a number.
const NAMES: [&str; 3] = ["system", "binary", "workload"];

impl Variation {
    /// A partial scenario that sets only this key to `value`.
    fn scenario(&self, value: &str) -> Result<PartialSettings, String> {
        let plain = || serde_json::from_str(value).unwrap_or_else(|_| Json::from(value));
        if let Some(option) = self.key.strip_prefix(OPTION) {
            let options = [(option.to_owned(), plain())].into();
            return Ok(PartialSettings { options, ..PartialSettings::default() });
        }
        if let Some(name) = self.key.strip_prefix("env.") {
            let env = [(name.to_owned(), value.to_owned())].into();
            return Ok(PartialSettings { env, ..PartialSettings::default() });
        }
        if self.key == "seed" {
            return Err("the seed cannot be varied: --seed sets the first one".to_owned());
        }
        let json = match self.key.as_str() {
            key if LISTS.contains(&key) => value.split('+').collect::<Vec<_>>().into(),
            // The path of a workload file may itself contain a `+`.
            "workload" if !Path::new(value).is_file() => Json::from(value.replace('+', ",")),
            key if NAMES.contains(&key) => Json::from(value),
            _ => plain(),
        };
        let object = Json::Object([(self.key.clone(), json)].into_iter().collect());
        serde_json::from_value(object)
            .map_err(|error| spelling::with_suggestion(&error.to_string()))
            .map_err(|why| format!("--vary {}={value}: {why}", self.key))
    }
}

/// One cell for each combination of the varied values, which override `scenario`. Default run
/// lengths are shortened to fit the soak's `length`.
///
/// # Errors
/// A key or value is invalid, or there are too many combinations.
pub fn cells(
    scenario: &PartialSettings,
    vary: &[Variation],
    length: Option<Span>,
    resolve: impl Fn(PartialSettings) -> Result<Settings, Error>,
) -> Result<Vec<Cell>, String> {
    let count = vary.iter().try_fold(1_usize, |count, it| count.checked_mul(it.values.len()));
    if count.is_none_or(|count| count > CELLS_MAX) {
        return Err(format!("--vary gives more than {CELLS_MAX} combinations"));
    }

    let mut combined = vec![(Vec::new(), scenario.clone())];
    for (at, variation) in vary.iter().enumerate() {
        if vary[..at].iter().any(|other| other.key == variation.key) {
            return Err(format!(
                "{} is varied twice: list all its values in one --vary",
                variation.key
            ));
        }

        let mut next = Vec::with_capacity(combined.len() * variation.values.len());
        for (names, base) in &combined {
            for value in &variation.values {
                let mut names = names.clone();
                names.push(format!("{}={value}", variation.key));
                next.push((names, base.clone().overlaid_by(variation.scenario(value)?)));
            }
        }
        combined = next;
    }

    let shares = combined.len() as u64 * RUNS_PER_CELL_MIN;
    let fitting = length.map(|length| Duration::from_secs(length.0.as_secs() / shares));
    let cell = |(names, scenario): (Vec<String>, PartialSettings)| {
        let name = if names.is_empty() { "default".to_owned() } else { names.join(" ") };
        // Shorten only a default run without scripts: a shortened run could end before a scripted
        // fault or operation.
        let is_default =
            scenario.time_limit.is_none() && scenario.fault.is_empty() && scenario.op.is_empty();
        let given = Some(Given::of(&scenario));
        let mut scenario = resolve(scenario).map_err(|error| format!("{name}: {error}"))?;

        if let Some(fitting) = fitting.filter(|_| is_default) {
            let least = match scenario.mode {
                Mode::Lockstep => Settings::of_mode(Mode::Lockstep).time_limit.0,
                Mode::Tcp | Mode::Stdio => TIME_LIMIT_MIN,
            };
            let limit = scenario.time_limit.0.min(fitting.max(least));
            // Long faults would extend the run again.
            let is_long = scenario.heuristics().open().has(Drawn::LongFaults);
            if limit < scenario.time_limit.0 && is_long {
                let off = Change::from(Drawn::LongFaults).reversed();
                scenario.heuristics.get_or_insert_default().apply(off);
            }
            scenario.time_limit.0 = limit;
        }
        let directory = std::env::current_dir().ok().map(|it| it.display().to_string());
        Ok(Cell { name, scenario, given, directory, stored_heuristics: None })
    };
    combined.into_iter().map(cell).collect()
}

impl Plan {
    /// A plan without cells, such as that of a soak that could not start.
    pub fn empty(began_unix_ms: u64) -> Plan {
        Plan {
            format: PLAN_FORMAT,
            cells: Vec::new(),
            first_seed: 0,
            is_seed_given: false,
            runs: None,
            length: None,
            shard: Shard::WHOLE,
            limits: Thresholds::default(),
            guided: Vec::new(),
            episodes: Vec::new(),
            sequences: Vec::new(),
            profiles: BTreeMap::new(),
            varied_cases: BTreeMap::new(),
            cases: BTreeMap::new(),
            cases_left_out: BTreeMap::new(),
            heuristics_off: Heuristics::default(),
            known_bugs: Vec::new(),
            alarms: BTreeSet::new(),
            base: None,
            schedule: SCHEDULE,
            has_fingerprints: true,
            is_search_given: false,
            began_unix_ms,
        }
    }

    pub(crate) fn cell_of(&self, run: u64) -> usize {
        (run % self.cells.len() as u64) as usize
    }

    pub(crate) fn search_of(&self, cell: usize) -> Search {
        match self.episodes.contains(&cell) {
            true => Search::Episodes,
            false if self.guided.contains(&cell) => Search::Guided,
            false if self.sequences.contains(&cell) => Search::Sequences,
            false => Search::Random,
        }
    }

    /// The search of each cell.
    pub fn searches(&self) -> impl Iterator<Item = Search> {
        (0..self.cells.len()).map(|cell| self.search_of(cell))
    }

    /// Stores the search of each cell.
    #[must_use]
    pub fn with_searches(mut self, searches: Vec<SearchPlan>) -> Plan {
        for (cell, SearchPlan { search, heuristics_off, profile, cases }) in (0..).zip(searches) {
            match search {
                Search::Guided => self.guided.push(cell),
                Search::Episodes => self.episodes.push(cell),
                Search::Sequences => self.sequences.push(cell),
                Search::Random => {}
            }
            self.heuristics_off = heuristics_off;

            let OpenCases { varied, judged, left_out } = cases;
            self.profiles.extend((!profile.is_empty()).then_some((cell, profile)));
            self.varied_cases.extend((!varied.is_empty()).then_some((cell, varied)));
            self.cases.extend((!judged.is_empty()).then_some((cell, judged)));
            self.cases_left_out.extend((!left_out.is_empty()).then_some((cell, left_out)));
        }
        self
    }

    pub(crate) fn search_plan(&self, cell: usize) -> SearchPlan {
        let of = |all: &BTreeMap<usize, Vec<String>>| all.get(&cell).cloned().unwrap_or_default();
        let left_out = self.cases_left_out.get(&cell).cloned().unwrap_or_default();
        SearchPlan {
            search: self.search_of(cell),
            heuristics_off: self.heuristics_off,
            profile: self.profiles.get(&cell).copied().unwrap_or_default(),
            cases: OpenCases { varied: of(&self.varied_cases), judged: of(&self.cases), left_out },
        }
    }

    pub(crate) fn draws_pace(&self, cell: usize) -> bool {
        self.profiles.get(&cell).is_some_and(|it| it.open().has(Drawn::Pace))
    }

    /// The scenario of a cell's runs, with the heuristics of its search.
    pub fn scenario(&self, cell: usize) -> Settings {
        self.search_plan(cell).apply(&self.cells[cell].scenario)
    }

    pub fn setting(&self) -> Setting {
        let cell = |(at, cell): (usize, &Cell)| CellSetting {
            name: cell.name.clone(),
            heuristics: self.scenario(at).heuristics(),
            checks: BTreeSet::new(),
        };
        Setting {
            began_unix_ms: self.began_unix_ms,
            first_seed: self.first_seed,
            cells: self.cells.iter().enumerate().map(cell).collect(),
            alarms: self.alarms.clone(),
        }
    }

    pub(crate) fn seed_of(&self, run: u64) -> u64 {
        self.first_seed.wrapping_add(run)
    }

    /// Whether a run belongs to this shard. The shards' numbers of runs of any cell differ by at
    /// most one.
    pub(crate) fn is_in_shard(&self, run: u64) -> bool {
        let cells = self.cells.len() as u64;
        let (round, cell) = (run / cells, run % cells);
        (round + cell) % self.shard.of == self.shard.number - 1
    }

    /// This shard's first run with a number of at least `run`.
    pub(crate) fn next_from(&self, run: u64) -> Option<u64> {
        let mut candidates = run..self.runs.unwrap_or(u64::MAX);
        candidates.find(|run| self.is_in_shard(*run))
    }

    /// The number of runs in this shard; `None` if there is no limit.
    pub fn shard_runs(&self) -> Option<u64> {
        let cells = self.cells.len() as u64;
        let of = self.shard.of;
        self.runs.map(|runs| {
            // The assignment repeats with this period, in which each shard has `cells` runs.
            let period = cells.saturating_mul(of);
            let rest = (runs / period * period..runs).filter(|run| self.is_in_shard(*run)).count();
            runs / period * cells + rest as u64
        })
    }

    /// Whether both are shards of the same plan.
    pub(crate) fn is_same_plan(&self, other: &Plan) -> bool {
        let has_same_runs = (self.first_seed, self.runs, self.shard.of)
            == (other.first_seed, other.runs, other.shard.of);
        let has_same_limits = self.limits == other.limits;
        let has_same_builds =
            self.base.as_ref().map(|it| &it.versions) == other.base.as_ref().map(|it| &it.versions);
        let has_same_cells = (&self.cells, &self.profiles) == (&other.cells, &other.profiles);
        let has_same_search = self.searches().eq(other.searches())
            && (&self.varied_cases, &self.cases) == (&other.varied_cases, &other.cases)
            && (self.guided.is_empty() || self.heuristics_off == other.heuristics_off);

        has_same_runs && has_same_limits && has_same_builds && has_same_cells && has_same_search
    }

    /// Whether this plan of an interrupted soak tests the same subject as `requested`. Other
    /// settings may differ, because the `[defaults]` of a system file supply them.
    pub(crate) fn matches_request(&self, requested: &Plan) -> bool {
        let subject = |Cell { name, scenario, .. }: &Cell| {
            let system = (scenario.system.clone(), scenario.overrides());
            (name.clone(), system, scenario.mode, scenario.bug.clone())
        };
        let is_same_seed = match requested.is_seed_given {
            true => self.first_seed == requested.first_seed,
            false => !self.is_seed_given,
        };
        let is_same_extent = (self.runs, self.length, self.shard)
            == (requested.runs, requested.length, requested.shard);
        let is_judged_alike = (self.limits, &self.base) == (requested.limits, &requested.base);
        let is_same_subject =
            self.cells.iter().map(subject).eq(requested.cells.iter().map(subject));

        is_same_seed && is_same_extent && is_judged_alike && is_same_subject
    }

    /// Whether a record's run number, cell and seed belong to this plan. This detects some corrupt
    /// lines.
    pub fn has(&self, record: &Record) -> bool {
        let is_planned = self.runs.is_none_or(|runs| record.run < runs)
            && record.seed == self.seed_of(record.run);
        (is_planned || record.is_retry()) && record.cell == self.cell_of(record.run)
    }

    /// Whether the plan has a limit on runs or time, so that stopping can leave it unfinished.
    pub(crate) fn has_end(&self) -> bool {
        self.runs.is_some() || self.length.is_some()
    }

    /// The deadline.
    pub(crate) fn ends_unix_ms(&self) -> Option<u64> {
        let length = self.length?.0.as_millis();
        Some(self.began_unix_ms.saturating_add(u64::try_from(length).unwrap_or(u64::MAX)))
    }

    /// Writes the file.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        let mut text = serde_json::to_string_pretty(self).expect("a plan has string keys");
        text.push('\n');
        write_atomically(path, text.as_bytes())
    }

    /// Reads the file.
    ///
    /// # Errors
    /// The file is unreadable, invalid, or of a newer format.
    pub fn read(path: &Path) -> Result<Plan, String> {
        let problem = |problem: String| format!("{}: {problem}", results::shown(path));
        let text = std::fs::read(path).map_err(|error| problem(error.to_string()))?;
        let json: Json =
            serde_json::from_slice(&text).map_err(|error| problem(error.to_string()))?;
        match json.get("format").and_then(Json::as_u64) {
            Some(format) if format > u64::from(PLAN_FORMAT) => {
                return Err(problem(format!(
                    "plan format {format}, but this version reads format {PLAN_FORMAT}"
                )));
            }
            _ => {}
        }
        let mut plan = Plan::deserialize(&json).map_err(|error| problem(error.to_string()))?;
        for (at, cell) in plan.cells.iter_mut().enumerate() {
            cell.stored_heuristics =
                json["cells"][at]["scenario"]["options"].get("@heuristics").cloned();
        }
        let is_usable = !plan.cells.is_empty() && (1..=plan.shard.of).contains(&plan.shard.number);
        if is_usable { Ok(plan) } else { Err(problem("invalid plan".to_owned())) }
    }
}

#[cfg(test)]
pub mod tests {
    use proptest::prelude::*;

    use super::*;
    pub use crate::soak::testing::plan;

    fn combine(vary: &[&str]) -> Result<Vec<Cell>, String> {
        let vary: Result<Vec<Variation>, String> = vary.iter().map(|text| text.parse()).collect();
        let base = PartialSettings { mode: Some(Mode::Lockstep), ..PartialSettings::default() };
        cells(&base, &vary?, None, PartialSettings::resolve)
    }

    #[test]
    fn every_combination_is_a_cell_with_its_values() {
        assert_eq!(combine(&[]).unwrap()[0].name, "default");
        let vary = ["nodes=3,5", "faults=kill+pause,none", "option.size=4", "time-limit=1s"];
        let cells = combine(&vary).unwrap();
        let names: Vec<&str> = cells.iter().map(|cell| cell.name.as_str()).collect();
        assert_eq!(names.len(), 4);
        assert_eq!(names[1], "nodes=3 faults=none option.size=4 time_limit=1s");
        let scenario = &cells[2].scenario;
        assert_eq!((scenario.nodes, scenario.mode), (5, Mode::Lockstep));
        assert_eq!(scenario.faults, ["kill", "pause"]);
        assert_eq!(scenario.options["size"], 4);
        assert_eq!(scenario.time_limit.to_string(), "1s");
    }

    #[test]
    fn default_run_lengths_fit_the_soak() {
        for (length, vary, seconds) in [
            ("25s", "nodes=3", 8),
            ("1m", "nodes=3,5", 10),
            ("1s", "nodes=3", 2),
            ("8h", "nodes=3", 60),
            ("25s", "time-limit=1m", 60),
            ("3s", "mode=lockstep", 4),
        ] {
            let varied = [vary.parse().unwrap()];
            let cells = cells(
                &PartialSettings::default(),
                &varied,
                length.parse().ok(),
                PartialSettings::resolve,
            );
            assert_eq!(
                cells.unwrap()[0].scenario.time_limit.0.as_secs(),
                seconds,
                "{length} {vary}"
            );
        }
    }

    #[test]
    fn invalid_variations_are_rejected() {
        for (vary, expected) in [
            (&["nodes"][..], "KEY=VALUE"),
            (&["nodes=3,"], "KEY=VALUE"),
            (&["nodes=3,3"], "twice"),
            (&["nodes=3", "nodes=5"], "nodes is varied twice"),
            (&["node=3"], "unknown field `node`"),
            (&["nodes=many"], "--vary nodes=many: "),
            (&["nodes=3,0"], "nodes=0: "),
            (&["seed=1,2"], "--seed"),
        ] {
            let error = combine(vary).unwrap_err();
            assert!(error.contains(expected), "{vary:?} gives {error}");
        }
        let many: Vec<String> = (0..1001).map(|at| at.to_string()).collect();
        let error = combine(&[&format!("clients={}", many.join(","))]).unwrap_err();
        assert!(error.contains("more than 1000"), "{error}");
    }

    #[test]
    fn a_plan_reads_back_and_a_newer_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("plan.json");
        let plan = Plan { cells: combine(&["nodes=3,5"]).unwrap(), ..plan(1, None, Shard::WHOLE) };
        plan.write(&path).unwrap();
        assert_eq!(Plan::read(&path).unwrap(), plan);
        std::fs::write(&path, r#"{"format":9}"#).unwrap();
        assert!(Plan::read(&path).unwrap_err().contains("plan format 9"));
        std::fs::write(&path, r#"{"format":1"#).unwrap();
        assert!(Plan::read(&path).unwrap_err().contains("plan.json: EOF"));
    }

    #[test]
    fn shards_are_parsed_as_fractions() {
        assert_eq!("2/5".parse(), Ok(Shard { number: 2, of: 5 }));
        for wrong in ["0/5", "6/5", "2", "a/5", "0/0"] {
            assert!(wrong.parse::<Shard>().unwrap_err().contains("2/5"), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn shards_partition_the_runs_evenly(
            cells in 1..12_usize, of in 1..9_u64, runs in 0..400_u64,
        ) {
            let plan = |number| plan(cells, Some(runs), Shard { number, of });
            let mut owners = vec![0; runs as usize];
            let mut counts = Vec::new();
            for number in 1..=of {
                let plan = plan(number);
                let mut next = plan.next_from(0);
                let mut count = 0;
                let mut of_cells = vec![0_u64; cells];
                while let Some(run) = next {
                    owners[run as usize] += 1;
                    of_cells[plan.cell_of(run)] += 1;
                    count += 1;
                    next = plan.next_from(run + 1);
                }
                prop_assert_eq!(plan.shard_runs(), Some(count));
                let (least, most) = (of_cells.iter().min(), of_cells.iter().max());
                prop_assert!(most.unwrap() - least.unwrap() <= 1, "{:?}", of_cells);
                counts.push(count);
            }
            prop_assert!(owners.iter().all(|count| *count == 1));
            let spread = counts.iter().max().unwrap() - counts.iter().min().unwrap();
            let extra = cells as u64 % of;
            prop_assert!(spread <= 1 + extra.min(of - extra), "{:?}", counts);
        }
    }
}
