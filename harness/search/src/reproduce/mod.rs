//! Reproduces the anomaly of a history that has no run directory, such as one from a Jepsen test.
//!
//! Such a history has no seed to replay. Its faults and operations are therefore translated into
//! scenarios, which run until one shows the same kind of anomaly.
//!
//! `subject` checks the history, and `loss` refines its anomaly. `recording` reads it, and `reports`
//! the values of its nemesis events. `faults`, `operations` and `requests` translate it, and
//! `leaders` infers its roles, in part from `node_logs`. `workload` and this module fit the result to
//! a system. `candidates` draws scenarios, from a `window` of the history with its `schedule` and
//! `clock`. `strategy` runs them, in `turns` with the runs of a soak.

mod anomaly;
mod candidates;
mod choices;
mod clock;
mod faults;
mod leaders;
mod loss;
mod node_logs;
mod operations;
mod recording;
mod reports;
mod requests;
mod strategy;
mod subject;
#[cfg(test)]
mod tests;
mod turns;
mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use checker::history::EventKind;
use checker::transactions::Isolation;
use cluster::nemesis;
use cluster::system::{Reads, System};
use judge::HistoryRules;
use results::history::HistorySource;
use results::scenario::Mode;
use results::{BudgetLimits, PartialSettings, Settings, Span};
use tokio::runtime::Handle;

pub use self::anomaly::Anomaly;
use self::candidates::{Candidates, DELAY, GUESSES};
use self::faults::{Fault, Translation, Untranslated};
use self::leaders::{Leaders, Reply, Term};
use self::node_logs::Win;
use self::operations::Translator;
use self::recording::{Recording, Seconds};
pub use self::strategy::{Limits, Outcome, Relation};
use self::subject::Subject;
use super::executor::frontend::{Frontend, usage};
use super::executor::interrupts::Interrupts;
use super::executor::launcher::require_privileges;
use crate::run::{self, Prepared, UsageError};

/// The default time limit of a scenario is at most this.
const TIME_LIMIT_MAX: Duration = Duration::from_secs(20);
/// A set may lack an element for up to 5 s before that counts as a loss.
const QUIESCENCE: Duration = Duration::from_secs(6);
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
    /// The flags with what was inferred, and the keys that the user set.
    flags: PartialSettings,
    given: Vec<&'static str>,
    interrupts: Interrupts,
}

impl Reproduction {
    /// Checks and translates the history, and builds the system. `flags` override what is inferred.
    pub fn open(
        source: &HistorySource,
        mut rules: HistoryRules,
        mut flags: PartialSettings,
        runtime: &Handle,
        frontend: &'static dyn Frontend,
    ) -> Result<Reproduction, UsageError> {
        let (is_named, given) = (rules.model.is_some(), flags.keys());
        // A short search must not shorten the check.
        let limits = flags
            .budget
            .map(|it| BudgetLimits { time: it.time.max(BudgetLimits::default().time), ..it });
        let options = judge::Options { limits, ..judge::Options::default() };
        frontend.step("checking the history");
        let Subject { anomalies: wanted, recording } = subject::open(source, &mut rules, options)?;
        let Translation { faults, unknown, mut untranslated, .. } = faults::translate(&recording);

        let name = flags.system.clone().unwrap_or_else(|| Settings::default().system);
        let system = System::load(&name).map_err(usage)?;
        let Cluster { numbers, is_complete } = nodes(source, &recording, &faults);
        let size = numbers.values().max().map(|last| *last as u32 + 1);
        let is_numbered =
            |name: &String| name.strip_prefix('n').is_some_and(|it| it.parse::<u8>().is_ok());
        let names_no_nodes = recording.logged_nodes.is_empty() && recording.nodes.is_empty();
        if names_no_nodes && !numbers.keys().all(is_numbered) {
            let what =
                "the nodes of clients: guessed from the order of names, without a jepsen.log";
            untranslated.insert(what.to_owned(), 1);
        }
        flags.nodes =
            flags.nodes.or(size.filter(|it| is_complete || *it > Settings::default().nodes));

        if system.promises.transactions.is_none() && flags.consistency.is_none() {
            // A Maelstrom store directory records the isolation level that its node claims. The
            // violated check is named after that level.
            let mut checks = wanted.iter().filter(|it| !it.names.is_empty()).map(|it| &it.check);
            flags.consistency = checks.find(|name| name.parse::<Isolation>().is_ok()).cloned();
        }

        let requested = flags.faults.clone();
        let model = rules.model.filter(|_| flags.workload.is_none() && system.commands.is_none());
        let suitable =
            model.map_or_default(|it| workload::suitable(it.name(), is_named, &recording, &wanted));
        let Setup { target: Target { base, prepared }, interrupts } =
            prepare(&flags, &suitable, &system, runtime, frontend)?;
        let may_verify = suitable.contains(&judge::WRITE_VERIFY)
            && ["register", "read-write"].contains(&&*base.workload);

        let must_settle = ["set", "log"].contains(&&*base.workload)
            && (system.promises.reads == Reads::Eventual
                || suitable.contains(&judge::WRITE_VERIFY));

        let wins = node_logs::wins(source.name(), &recording);
        let nodes = system.nodes(base.nodes);
        let named = |(name, at): (String, usize)| Some((name, nodes.get(at)?.clone()));
        let candidates = Candidates {
            names: numbers.into_iter().filter_map(named).collect(),
            homes: size
                .filter(|_| is_complete)
                .map_or(nodes.len(), |it| nodes.len().min(it as usize)),
            serving: system.client_nodes(&nodes),
            keys: system.keys(),
            options: prepared.nodes_options().clone(),
            scriptable: 0,
            may_verify,
            quiescence: if must_settle { QUIESCENCE } else { Duration::ZERO },
            faults: Vec::new(),
            outages: Vec::new(),
            gaps: Vec::new(),
            replies: Vec::new(),
            leaders: Leaders::default(),
            has_roles: true,
            knows_leader: prepared.knows_leader(),
            may_await_elections: false,
            election_timeout: prepared.election_timeout().as_secs_f64(),
            is_loss: wanted.iter().any(Anomaly::is_loss),
            guesses: Vec::new(),
            base,
            recording,
            nodes,
        };

        let mut this = Reproduction {
            wanted,
            untranslated,
            candidates,
            prepared,
            rules,
            flags,
            given,
            interrupts,
        };
        this.fit_operations();
        this.fit_faults(faults, size, requested.as_deref());
        this.candidates.infer_leaders(wins);
        this.candidates.find_outages(unknown);
        Ok(this)
    }

    fn fit_operations(&mut self) {
        let Candidates { base, recording, keys, scriptable, .. } = &mut self.candidates;
        let mut translator = Translator::new(&base.workload, *keys);
        let (mut kept_writes, mut dropped_writes) = (0, 0);
        for op in recording.operations.iter().filter(|it| !it.is_final()) {
            if translator.translate(op).is_some() {
                *scriptable += 1;
                kept_writes += usize::from(!op.is_read());
            } else {
                dropped_writes += usize::from(!op.is_read());
                let (f, workload) = (&*op.invocation.f, &base.workload);
                let what = format!("operation {f:?}: cannot be scripted in workload {workload}");
                *self.untranslated.entry(what).or_default() += 1;
            }
        }

        // A script of reads tests nothing, so the operations are generated instead.
        if dropped_writes >= kept_writes {
            *scriptable = 0;
        }
        if recording.omitted > 0 {
            self.untranslated.insert("events beyond the size limit".into(), recording.omitted);
        }
    }

    fn fit_faults(&mut self, faults: Vec<Fault>, size: Option<u32>, requested: Option<&[String]>) {
        let lacks_nodes = size > Some(self.candidates.base.nodes);
        for mut fault in faults {
            let (recorded, mut problem) = (fault.kind.clone(), None);
            if lacks_nodes || DESTRUCTIVE.iter().any(|it| fault.kind.starts_with(it)) {
                fault.targets.clear();
                fault.params.clear();
                problem = Some("targets and parameters are chosen at random".to_owned());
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
                Ok(()) => self.candidates.faults.push(fault.clone()),
                Err(why) => problem = Some(why),
            }
            if let Some(why) = problem {
                *self.untranslated.entry(format!("fault {recorded:?}: {why}")).or_default() += 1;
            }
        }

        let is_admitted = |kind: &&str| {
            self.admit(&Fault { kind: (*kind).into(), ..Fault::default() }, requested).is_ok()
        };
        let guesses = GUESSES.into_iter().filter(is_admitted).collect();
        self.candidates.may_await_elections =
            is_admitted(&DELAY) && self.prepared.reports_elections();
        self.candidates.guesses = guesses;
    }

    /// Why the fault is not injected, if it is not.
    fn admit(&self, fault: &Fault, requested: Option<&[String]>) -> Result<(), String> {
        let kind = nemesis::by_name(&fault.kind).ok_or("unknown to this system")?;
        if kind.group_name() == "upgrade" {
            return Err("upgrades are scheduled by --upgrade-to".into());
        }
        let backend = self.prepared.backend();
        if !kind.is_supported_by(backend) && !kind.is_message_fault() {
            return Err(format!("unsupported in {} (--mode)", backend.label()));
        }
        let is_requested =
            |name: &str| requested.is_some_and(|all| all.iter().any(|it| it == name));
        let selected = requested.map(nemesis::select).transpose()?;
        if selected.is_some_and(|all| all.iter().all(|it| it.name != kind.name)) {
            return Err("excluded by --faults".into());
        }
        let fault = vec![self.candidates.script(fault)];
        let scenario = Settings { fault, faults: Vec::new(), ..self.candidates.base.clone() };
        scenario.check().map_err(|error| error.to_string())?;
        let prepared = self.prepared.for_scenario(scenario).map_err(|UsageError(why)| why)?;
        if !prepared.outside_model().is_empty() && !is_requested(kind.name) {
            return Err(format!("outside the fault model; --faults all,{} injects it", kind.name));
        }
        prepared.unsupported_triggers().pop().map_or(Ok(()), Err)
    }
}

impl Candidates {
    fn infer_leaders(&mut self, wins: Vec<Win>) {
        let served = self.recording.operations.iter().filter(|op| op.outcome == EventKind::Ok);
        let mut replies = Vec::from_iter(served.map(|op| Reply {
            at: op.end,
            node: self.node_of(op).clone(),
            is_write: !op.is_read(),
        }));
        replies.sort_by(|a, b| a.at.total_cmp(&b.at));

        let terms = wins.into_iter().filter_map(|Win { at, node }| {
            Some(Term { at, node: self.names.get(&node)?.clone(), is_elected: true })
        });
        self.leaders = Leaders::infer(terms.collect(), &replies);
        let writes = replies.iter().filter(|it| it.is_write);
        self.gaps = faults::gaps(&Vec::from_iter(writes.map(|it| it.at)));
        self.replies = replies;
    }

    /// Finds the periods that need a guessed fault: those of `unknown` nemeses, and without any
    /// translated fault, all timeouts, gaps and changes of leader.
    fn find_outages(&mut self, mut unknown: Vec<Range<Seconds>>) {
        if self.guesses.is_empty() {
            return;
        }
        if !self.faults.is_empty() {
            self.outages = faults::outages(&[], &unknown);
            return;
        }

        let writes = Vec::from_iter(self.replies.iter().filter(|it| it.is_write).map(|it| it.at));
        for term in &self.leaders.terms {
            let last_write = writes[..writes.partition_point(|it| *it < term.at)].last();
            unknown.extend(last_write.map(|at| at + (term.at - at) / 100.0..term.at));
        }
        unknown.extend(self.gaps.iter().cloned());
        self.outages = faults::outages(&self.recording.operations, &unknown);
    }
}

/// The nodes of a history.
struct Cluster {
    numbers: BTreeMap<String, usize>,
    /// Whether they are the whole cluster.
    is_complete: bool,
}

/// Numbers the history's nodes.
fn nodes(source: &HistorySource, recording: &Recording, faults: &[Fault]) -> Cluster {
    if source.is_etcd_report(&(std::sync::Arc::new(|| false) as _)) {
        // A report has a directory for each member. The suite's clusters have one or three.
        let entries = source.name().read_dir().into_iter().flatten().flatten();
        let members =
            entries.filter(|it| it.file_name().to_string_lossy().starts_with("server-")).count();
        let size = if members > 0 { members } else { 3 };
        let numbers = (0..size).map(|at| (format!("n{}", at + 1), at)).collect();
        return Cluster { numbers, is_complete: true };
    }
    if !recording.logged_nodes.is_empty() {
        let numbers = recording.logged_nodes.iter().cloned().zip(0..).collect();
        return Cluster { numbers, is_complete: true };
    }

    let mut names: BTreeSet<&str> = recording.nodes.iter().map(String::as_str).collect();
    names.extend(faults.iter().flat_map(Fault::linked));
    let is_complete = !names.is_empty();
    names.extend(faults.iter().flat_map(|fault| &fault.targets).map(String::as_str));
    Cluster { numbers: faults::number_nodes(names), is_complete }
}

/// The scenario from which candidates are derived, and its built system.
struct Target {
    base: Settings,
    prepared: Prepared,
}

struct Setup {
    target: Target,
    interrupts: Interrupts,
}

/// Builds the system, and selects the first suitable workload that it has.
fn prepare(
    flags: &PartialSettings,
    suitable: &[&str],
    system: &System,
    runtime: &Handle,
    frontend: &'static dyn Frontend,
) -> Result<Setup, UsageError> {
    let with = |name: &str| PartialSettings { workload: Some(name.to_owned()), ..flags.clone() };
    // Whether faults are supported depends on the mode. `write-verify` needs no promise.
    let plain = resolve(
        &suitable.first().map_or(flags.clone(), |_| with(judge::WRITE_VERIFY)),
        flags.mode,
    )?;
    let built = frontend.prepare(Settings { faults: Vec::new(), ..plain })?;
    let interrupts = Interrupts::listen(runtime, frontend);
    if suitable.is_empty() {
        return in_best_mode(flags, &built, frontend).map(|target| Setup { target, interrupts });
    }

    let mut reasons = Vec::new();
    for name in suitable {
        let supported = workload::is_declared(system, name).and_then(|is_declared| {
            let target =
                in_best_mode(&with(name), &built, frontend).map_err(|UsageError(why)| why)?;
            if !is_declared {
                workload::try_out(&target.base, &target.prepared, runtime, &interrupts)?;
            }
            Ok(target)
        });
        match supported {
            Ok(target) => return Ok(Setup { target, interrupts }),
            Err(why) => reasons.push(format!("\n{name}: {why}")),
        }
    }
    Err(usage(format!(
        "{} can run no workload that shows this anomaly:{}",
        system.name,
        reasons.concat()
    )))
}

fn resolve(flags: &PartialSettings, mode: Option<Mode>) -> Result<Settings, UsageError> {
    // Clear `budget`, which limits the search and not a run. Lower `min_ok`, because a window
    // may hold few operations.
    let scenario =
        PartialSettings { mode, budget: None, min_ok: flags.min_ok.or(Some(1)), ..flags.clone() };
    let mut base = run::resolve(scenario).map_err(usage)?;
    base.time_limit = flags.time_limit.unwrap_or(Span(base.time_limit.0.min(TIME_LIMIT_MAX)));
    base.clients = flags.clients.unwrap_or(base.clients.max(base.nodes));
    Ok(base)
}

/// The default mode is lockstep, if the system supports it.
fn in_best_mode(
    flags: &PartialSettings,
    built: &Prepared,
    frontend: &dyn Frontend,
) -> Result<Target, UsageError> {
    let with = |mode| {
        let base = resolve(flags, mode)?;
        let prepared = built.for_scenario(base.clone())?;
        require_privileges(&prepared).map(|()| Target { base, prepared })
    };

    if flags.mode.is_some() || !built.offers_lockstep() {
        return with(flags.mode);
    }
    with(Some(Mode::Lockstep))
        .or_else(|why| with(None).inspect(|_| frontend.note(&format!("not using lockstep: {why}"))))
}
