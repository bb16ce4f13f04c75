//! Reproduces the anomaly of a history that has no run directory.
//!
//! `recording` reads the history, and `reports` the values of its nemesis events; `faults` and
//! `operations` translate it; this module fits the result to a system; `candidates` draws scenarios
//! from it; and `strategy` runs them.

mod anomaly;
mod candidates;
mod faults;
mod operations;
mod recording;
mod reports;
mod strategy;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::transactions::Isolation;
use results::history::HistorySource;
use results::scenario::Mode;
use results::{CheckVerdict, Overall, PartialSettings, RunVerdict, Settings, Span};

pub use self::anomaly::Anomaly;
use self::candidates::{Candidates, GUESSES};
use self::faults::{Fault, Translation, Untranslated};
use self::operations::Translator;
use self::recording::Recording;
pub use self::strategy::Outcome;
use super::frontend::{Frontend, usage};
use super::launcher::require_privileges;
use crate::judge::{self, HistoryRules};
use crate::nemesis;
use crate::run::{self, Prepared, UsageError};
use crate::system::System;

/// The default time limit of a scenario is at most this.
const TIME_LIMIT_MAX: Duration = Duration::from_secs(20);
/// Faults that destroy data. Whether a node may safely lose its data depends on the run, so their
/// targets are drawn again.
const DESTRUCTIVE: [&str; 4] = ["damage-", "disk-", "restart-empty", "restart-stale"];

/// A history with an anomaly, and the system to reproduce it on.
pub struct Reproduction {
    pub wanted: Vec<Anomaly>,
    pub untranslated: Untranslated,
    pub candidates: Candidates,
    pub prepared: Prepared,
    /// How the history was checked.
    rules: HistoryRules,
}

impl Reproduction {
    /// Checks and translates the history, and builds the system. `flags` override what is inferred.
    pub fn open(
        source: &HistorySource,
        mut rules: HistoryRules,
        mut flags: PartialSettings,
        frontend: &dyn Frontend,
    ) -> Result<Reproduction, UsageError> {
        let is_named = rules.model.is_some();
        let options = judge::Options { limits: flags.budget, ..judge::Options::default() };
        frontend.step("checking the history");
        let verdict = check(source, &mut rules, options)?;
        let wanted = Anomaly::all(&verdict);
        let violated = verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
        let cited = violated.flat_map(|it| results::evidence::Evidence::of(it).lines).flatten();
        let recording = Recording::read(source, &cited.collect()).map_err(usage)?;
        let Translation { faults, unknown, mut untranslated, .. } = faults::translate(&recording);

        let name = flags.system.clone().unwrap_or_else(|| Settings::default().system);
        let system = System::load(&name).map_err(usage)?;
        let (numbers, is_complete) = nodes(&recording, &faults);
        let size = numbers.values().max().map(|last| *last as u32 + 1);
        let is_numbered =
            |name: &String| name.strip_prefix('n').is_some_and(|it| it.parse::<u8>().is_ok());
        if recording.logged_nodes.is_empty()
            && recording.nodes.is_empty()
            && !numbers.keys().all(is_numbered)
        {
            let what =
                "the nodes of clients: guessed from the order of names, without a jepsen.log";
            untranslated.insert(what.to_owned(), 1);
        }
        flags.nodes =
            flags.nodes.or(size.filter(|it| is_complete || *it > Settings::default().nodes));
        let inferred =
            |model: judge::CheckerChoice| operations::workload(model.name(), is_named, &recording);
        flags.workload = flags.workload.or(rules.model.map(|model| inferred(model).to_owned()));
        if system.promises.transactions.is_none() && flags.consistency.is_none() {
            // A Maelstrom store directory records the isolation level that its node claims. The
            // violated check is named after that level.
            let mut checks = wanted.iter().filter(|it| !it.names.is_empty()).map(|it| &it.check);
            flags.consistency = checks.find(|name| name.parse::<Isolation>().is_ok()).cloned();
        }
        let requested = flags.faults.clone();
        let (base, prepared) = prepare(flags, frontend)?;

        let nodes = system.nodes(base.nodes);
        let named = |(name, at): (String, usize)| Some((name, nodes.get(at)?.clone()));
        let candidates = Candidates {
            names: numbers.into_iter().filter_map(named).collect(),
            homes: size
                .filter(|_| is_complete)
                .map_or(nodes.len(), |it| nodes.len().min(it as usize)),
            keys: system.keys(),
            options: prepared.nodes_options().clone(),
            scriptable: 0,
            faults: Vec::new(),
            outages: Vec::new(),
            guesses: Vec::new(),
            groups: Vec::new(),
            base,
            recording,
            nodes,
        };
        let mut this = Reproduction { wanted, untranslated, candidates, prepared, rules };
        this.fit_operations();
        this.fit_faults(faults, size, requested.as_deref());
        let candidates = &mut this.candidates;
        if !candidates.guesses.is_empty() {
            let has_faults = !candidates.faults.is_empty();
            let hints = if has_faults { &[][..] } else { &candidates.recording.operations };
            candidates.outages = faults::outages(hints, &unknown);
        }
        Ok(this)
    }

    fn fit_operations(&mut self) {
        let Candidates { base, recording, keys, scriptable, .. } = &mut self.candidates;
        let mut translator = Translator::new(&base.workload, *keys);
        for op in &recording.operations {
            if translator.translate(op).is_some() {
                *scriptable += 1;
            } else {
                let (f, workload) = (&*op.invocation.f, &base.workload);
                let what = format!("operation {f:?}: cannot be scripted in workload {workload}");
                *self.untranslated.entry(what).or_default() += 1;
            }
        }
        if recording.omitted > 0 {
            self.untranslated.insert("events beyond the size limit".into(), recording.omitted);
        }
    }

    fn fit_faults(&mut self, faults: Vec<Fault>, size: Option<u32>, requested: Option<&[String]>) {
        let lacks_nodes = size > Some(self.candidates.base.nodes);
        let mut groups = BTreeSet::new();
        for mut fault in faults {
            let (recorded, mut problem) = (fault.kind.clone(), None);
            if lacks_nodes || DESTRUCTIVE.iter().any(|it| fault.kind.starts_with(it)) {
                fault.targets.clear();
                fault.params.clear();
                problem = Some("targets and parameters are drawn anew".to_owned());
            }
            if fault.trigger.is_some() && self.admit(&fault, requested).is_err() {
                fault.trigger = None;
            }
            if matches!(&*recorded, "restart-graceful" | "restart-crash")
                && self.admit(&fault, requested).is_err()
            {
                fault.kind = "kill-one".into();
                fault.params.clear();
                problem = Some("replaced by kill-one".to_owned());
            }
            match self.admit(&fault, requested) {
                Ok(group) => {
                    groups.insert(group.to_owned());
                    self.candidates.faults.push(fault.clone());
                }
                Err(why) => problem = Some(why),
            }
            if let Some(why) = problem {
                *self.untranslated.entry(format!("fault {recorded:?}: {why}")).or_default() += 1;
            }
        }
        if requested.is_none() {
            self.candidates.groups = groups.into_iter().collect();
        }
        let is_admitted = |kind: &&str| {
            self.admit(&Fault { kind: (*kind).into(), ..Fault::default() }, requested).is_ok()
        };
        self.candidates.guesses = GUESSES.into_iter().filter(is_admitted).collect();
    }

    /// The fault's group, or why the fault is not injected.
    fn admit(&self, fault: &Fault, requested: Option<&[String]>) -> Result<&'static str, String> {
        let kind = nemesis::by_name(&fault.kind).ok_or("unknown to this system")?;
        if kind.group_name() == "upgrade" {
            return Err("upgrades are scheduled by --upgrade-to".into());
        }
        let backend = self.prepared.backend();
        if !kind.is_supported_by(backend) {
            return Err(format!("unsupported in {} (--mode)", backend.name()));
        }
        let is_requested =
            |name: &str| requested.is_some_and(|all| all.iter().any(|it| it == name));
        if requested.is_some()
            && !["all", kind.name, kind.group_name()].into_iter().any(is_requested)
        {
            return Err("excluded by --faults".into());
        }
        let fault = vec![self.candidates.script(fault)];
        let scenario =
            update!(Settings { fault, faults: Vec::new(), ..self.candidates.base.clone() });
        scenario.check().map_err(|error| error.to_string())?;
        let prepared = self.prepared.for_scenario(scenario).map_err(|error| error.0)?;
        if !prepared.outside_model().is_empty() && !is_requested(kind.name) {
            return Err(format!("outside the fault model; --faults all,{} injects it", kind.name));
        }
        prepared.unsupported_triggers().pop().map_or(Ok(kind.group_name()), Err)
    }
}

/// The verdict on the history, which must be a violation. Sets the model that was inferred.
fn check(
    source: &HistorySource,
    rules: &mut HistoryRules,
    options: judge::Options,
) -> Result<RunVerdict, UsageError> {
    let mut verdict = judge::history_file(source, rules, options).map_err(usage)?;
    if rules.model.is_none() {
        rules.model = verdict.stats.get("model").and_then(|name| name.as_str()?.parse().ok());
        // Without an explicit model, `check` reports `unknown` for a violation that a weaker model
        // would allow. If the history has keys, check it again with the inferred model: keyed
        // objects are linearizable in our workloads, and runs are judged by the system's promises
        // anyway.
        if verdict.verdict == Overall::Unknown
            && Recording::read(source, &BTreeSet::new()).is_ok_and(|it| it.has_keys())
        {
            verdict = judge::history_file(source, rules, options).map_err(usage)?;
        }
    }
    let undecided = verdict.checks.iter().find(|it| it.verdict == CheckVerdict::Unknown);
    let why = match (verdict.verdict, undecided) {
        (Overall::Violation, _) => return Ok(verdict),
        (Overall::Valid, _) => "is valid".to_owned(),
        (_, Some(check)) => format!("is undecided: {}", check.reason),
        (_, None) => "could not be checked".to_owned(),
    };
    Err(usage(format!("nothing to reproduce: {} {why}", results::shown(source.name()))))
}

/// The numbers of the history's nodes, and whether they are the whole cluster.
fn nodes(recording: &Recording, faults: &[Fault]) -> (BTreeMap<String, usize>, bool) {
    if !recording.logged_nodes.is_empty() {
        return (recording.logged_nodes.iter().cloned().zip(0..).collect(), true);
    }
    let mut names: BTreeSet<&str> = recording.nodes.iter().map(String::as_str).collect();
    names.extend(faults.iter().flat_map(Fault::linked));
    let is_complete = !names.is_empty();
    names.extend(faults.iter().flat_map(|fault| &fault.targets).map(String::as_str));
    (faults::number_nodes(names), is_complete)
}

/// Builds the system. The default mode is lockstep, if the system supports it.
fn prepare(
    flags: PartialSettings,
    frontend: &dyn Frontend,
) -> Result<(Settings, Prepared), UsageError> {
    let resolve = |mode| {
        // Clear `budget`, which limits the search and not a run. Lower `min_ok`, because a window
        // may hold few operations.
        let scenario = update!(PartialSettings {
            mode,
            budget: None,
            min_ok: flags.min_ok.or(Some(1)),
            ..flags.clone()
        });
        let mut base = run::resolve(scenario).map_err(usage)?;
        base.time_limit = flags.time_limit.unwrap_or(Span(base.time_limit.0.min(TIME_LIMIT_MAX)));
        base.clients = flags.clients.unwrap_or(base.clients.max(base.nodes));
        Ok::<_, UsageError>(base)
    };
    // Whether the requested faults are supported depends on the mode.
    let base = resolve(flags.mode)?;
    let built = frontend.prepare(update!(Settings { faults: Vec::new(), ..base.clone() }))?;
    let with = |base: Settings| {
        let prepared = built.for_scenario(base.clone())?;
        require_privileges(&prepared).map(|()| (base, prepared))
    };
    if flags.mode.is_none() && built.offers_lockstep() {
        match resolve(Some(Mode::Lockstep)).and_then(with) {
            Ok(in_lockstep) => return Ok(in_lockstep),
            Err(why) => frontend.note(&format!("not using lockstep: {why}")),
        }
    }
    with(base)
}
