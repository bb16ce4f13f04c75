//! Selects a scenario's workloads and their checkers, and validates them against the guarantees
//! that the system file declares in `promises`.
//!
//! A workload is built in, custom, a set of test commands, or the command templates of `[api]`.
//! `Workloads` hides the difference from the code that plans a run.

use std::time::Duration;

use checker::transactions::{Isolation, Level};
use checker::value::Value;
use checker::{message_stream, revisioned};
use cluster::manifest::Manifest;
use cluster::programs::api::ApiGenerator;
use cluster::programs::{self, OwnWorkload, ProgramGenerator};
use cluster::system::test_commands::{self, TestCommands};
use cluster::system::{Promises, Reads, System, api};
use judge::{CheckerChoice, Init, Part, WRITE_VERIFY, history_part, note_answer};
use protocol::NodeId;
use results::manifest::WorkloadModel;
use results::ops;
use results::script::ScriptedOp;
use results::spelling;
use results::{RunDir, Settings, Span};
use workloads::Keys;
use workloads::catalogue::{self, CATALOGUE, Common, Entry, Need};
use workloads::generator::{Generators, ModelRef};

use super::UsageError;
use super::api::ApiWorkload;

/// The workloads of a run.
#[derive(Clone, Debug)]
pub struct Workloads {
    all: Vec<Chosen>,
    promises: Promises,
    /// The system's `model.durable`.
    is_durable: bool,
    /// The number of nodes that take clients.
    client_nodes: usize,
    /// The client is that of SQL, whose nodes all serve one table.
    has_sql: bool,
    clients: usize,
}

#[derive(Clone, Debug)]
enum Chosen {
    /// A built-in workload.
    Known(&'static Entry),
    /// A custom workload.
    Own(OwnWorkload),
    /// The system's test commands.
    Commands,
    Api(Box<ApiWorkload>),
}

impl Chosen {
    fn name(&self) -> &str {
        match self {
            Chosen::Known(entry) => entry.description.name,
            Chosen::Own(own) => &own.name,
            Chosen::Commands => test_commands::WORKLOAD,
            Chosen::Api(_) => api::WORKLOAD,
        }
    }

    fn appends(&self) -> bool {
        self.entry()
            .is_some_and(|entry| entry.description.model == CheckerChoice::ListAppend.name())
    }

    fn transacts(&self) -> bool {
        self.entry().is_some_and(|entry| entry.need == Need::Transactions)
    }

    fn verifies_writes(&self) -> bool {
        self.entry().is_some_and(|entry| entry.description.model == WRITE_VERIFY)
    }

    fn reads(&self) -> ops::Reads {
        match self {
            Chosen::Known(entry) => entry.reads.iter().copied().collect(),
            Chosen::Own(own) => own.reads.clone(),
            Chosen::Commands | Chosen::Api(_) => ops::Reads::default(),
        }
    }

    fn entry(&self) -> Option<&'static Entry> {
        match self {
            Chosen::Known(entry) => Some(entry),
            Chosen::Own(_) | Chosen::Commands | Chosen::Api(_) => None,
        }
    }
}

/// The time in which replicas with eventual reads must converge.
const CONVERGENCE: Duration = Duration::from_secs(10);

/// Streams get this long to recover, even with a shorter `recovery_limit`.
const STREAM_RECOVERY_MIN: Duration = Duration::from_secs(60);

/// The default rate of workloads that compare replicas. Each read returns the whole state, and the
/// nodes exchange all of it.
const COPIES_RATE: f64 = 100.0;

/// The default rate of these workloads; `None` for a closed loop.
pub fn rate(names: &str) -> Option<f64> {
    let is_copied = |name: &str| catalogue::named(name.trim()).is_some_and(|entry| entry.is_copied);
    names.split(',').any(is_copied).then_some(COPIES_RATE)
}

/// The rate of `revisioned-kv` under the tracer. It is high enough for each kind of operation to
/// occur during each fault.
const REVISIONED_TRACED_RATE: f64 = 40.0;

/// The default rate under the tracer, if the workload has its own.
pub fn traced_rate(name: &str) -> Option<f64> {
    (name.trim() == revisioned::NAME).then_some(REVISIONED_TRACED_RATE)
}

/// Adapts a system's default workload to a script, so that the script needs no `workload`.
/// `revisioned-kv` is dropped (`None`) if the script uses an operation that it lacks. `stream`
/// becomes `set` if the script uses only `add` and `read`.
pub fn for_script(default: String, script: &[ScriptedOp]) -> Option<String> {
    let uses_only = |names: &[&str]| script.iter().all(|op| names.contains(&&*op.f));
    match &*default {
        revisioned::NAME if !uses_only(&revisioned::OPERATIONS) => None,
        message_stream::NAME if !script.is_empty() && uses_only(&["add", "read"]) => {
            Some("set".to_owned())
        }
        _ => Some(default),
    }
}

impl Workloads {
    /// The workloads in the scenario's comma-separated list.
    ///
    /// # Errors
    /// A workload is unknown, or does not suit the system or the scenario.
    pub fn new(scenario: &Settings, system: &System) -> Result<Workloads, UsageError> {
        let asked =
            (!scenario.consistency.is_empty()).then(|| scenario.consistency.parse::<Isolation>());
        let asked = asked.transpose().map_err(|error| UsageError(error.to_string()))?;

        let mut promises = system.promises.clone();
        if let Some(sql) = system.sql() {
            promises.transactions = asked.or(promises.transactions);
            promises
                .transactions
                .get_or_insert(sql.level(system, &scenario.options).map_err(UsageError)?.checked);
        } else if scenario.op.iter().any(|it| !it.statements.is_empty()) {
            return Err(UsageError(
                "the `statements` of an `[[op]]` need `[client.sql]`".to_owned(),
            ));
        }

        let mut all: Vec<Chosen> = Vec::new();
        if let Some(commands) = &system.commands {
            judge::HistoryRules::of_commands(&commands.history).map_err(UsageError)?;
            check_commands(scenario)?;
            all.push(Chosen::Commands);
        }

        for name in
            scenario.workload.split(',').map(str::trim).filter(|_| system.commands.is_none())
        {
            if TestCommands::is_workload(name) {
                return Err(UsageError("test commands must be the only workload".to_owned()));
            }
            let chosen = match OwnWorkload::is_path(name) {
                true => Chosen::Own(own(name)?),
                false if api::is_workload(name) => {
                    Chosen::Api(ApiWorkload::new(scenario, system)?.into())
                }
                false => Chosen::Known(known(name, system, &promises)?),
            };
            if all.iter().any(|other| other.name() == chosen.name()) {
                return Err(UsageError(format!("workload `{}` is named twice", chosen.name())));
            }
            all.push(chosen);
        }

        let is_revisioned = |entry: &Entry| entry.description.name == revisioned::NAME;
        if all.len() > 1 && all.iter().filter_map(Chosen::entry).any(is_revisioned) {
            return Err(UsageError(format!(
                "workload `{}` must run alone: it accounts for every revision of the store",
                revisioned::NAME
            )));
        }

        if all.len() > scenario.clients as usize {
            return Err(UsageError(format!(
                "{} workloads need as many clients, and there are {} (--clients)",
                all.len(),
                scenario.clients
            )));
        }

        let needed = all.len() * scenario.nodes as usize;
        let copied = all.iter().find(|chosen| chosen.entry().is_some_and(|entry| entry.is_copied));
        if let Some(copied) = copied.filter(|_| needed > scenario.clients as usize) {
            return Err(UsageError(format!(
                "each client of workload `{}` is bound to one node: give at least {needed} \
                 clients to cover all {} nodes (--clients {needed})",
                copied.name(),
                scenario.nodes
            )));
        }

        check_init(scenario, &all, &system.promises).map_err(UsageError)?;
        promises.transactions = asked.or(promises.transactions);
        Ok(Workloads {
            all,
            promises,
            is_durable: system.model.durable,
            has_sql: system.sql().is_some(),
            client_nodes: system.client_nodes(&system.nodes(scenario.nodes)).len(),
            clients: scenario.clients as usize,
        })
    }

    /// Whether a workload is custom, so that operations may have any name.
    pub fn has_own(&self) -> bool {
        self.all.iter().any(|chosen| matches!(chosen, Chosen::Own(_) | Chosen::Api(_)))
    }

    pub fn transact(&self) -> bool {
        self.all.iter().any(Chosen::transacts)
    }

    pub fn api(&self) -> Option<&ApiWorkload> {
        if let Chosen::Api(api) = self.all.first()? { Some(api) } else { None }
    }

    /// Starts the workloads' generators.
    ///
    /// # Errors
    /// A custom generator cannot be started.
    pub fn begin(
        &self,
        settings: &workloads::Settings,
        keys: Keys,
        nodes: &[NodeId],
    ) -> Result<Generators, String> {
        let has_stale_reads = self.promises.reads == Reads::Eventual;
        let common = Common { settings, keys, nodes, has_stale_reads };
        let entries: Vec<Option<&Entry>> = self.all.iter().map(Chosen::entry).collect();
        let mut parts = Vec::new();
        for (at, chosen) in self.all.iter().enumerate() {
            let part = match (common.begin(&entries, at), chosen) {
                (Some(part), _) => part,
                (None, Chosen::Known(_)) => unreachable!("it is in the catalogue"),
                (None, Chosen::Commands) => Box::new(programs::runner::NoOperations),
                (None, Chosen::Api(it)) => {
                    Box::new(ApiGenerator::new(it.of_seed(settings.seed), settings.seed))
                }
                (None, Chosen::Own(own)) => {
                    let settings = common.settings_of(at, entries.len());
                    Box::new(ProgramGenerator::begin(own, &settings, nodes)?)
                }
            };
            parts.push((chosen.name().to_owned(), part));
        }
        Ok(Generators::new(parts))
    }

    /// Runs the checkers of the custom workloads, and records their results in the manifest.
    ///
    /// # Errors
    /// The history cannot be read, or the manifest cannot be written.
    pub fn ask_checkers(&self, run: &RunDir, limit: Duration) -> Result<(), results::Error> {
        let owns = |chosen: &Chosen| matches!(chosen, Chosen::Own(own) if !own.checker.is_empty());
        if !self.all.iter().any(owns) {
            return Ok(());
        }
        let mut manifest = Manifest::read(&run.manifest())?;
        for (at, chosen) in self.all.iter().enumerate().filter(|(_, chosen)| owns(chosen)) {
            let Chosen::Own(own) = chosen else { continue };
            let history = history_part(run, &manifest, at, self.all.len())?;
            let answer = programs::ask(&own.checker, history, limit);
            note_answer(&mut manifest, &own.name, &answer);
        }
        manifest.write(&run.manifest())
    }

    /// Whether the isolation level makes any stale read of a transaction an anomaly.
    fn has_fresh_transactions(&self) -> bool {
        self.promises.level().implies(Level::StrongSnapshotIsolation.into())
    }

    /// Whether the check `durability` applies to the workload.
    fn checks_durability(&self, chosen: &Chosen) -> bool {
        if !chosen.transacts() {
            return chosen.verifies_writes();
        }
        if !self.is_durable || self.has_fresh_transactions() {
            return false;
        }
        // An isolation level alone does not make the replicas of a register agree.
        let is_alone = self.client_nodes == 1;
        let must_agree = is_alone
            || self.promises.reads != Reads::Linearizable
            || self.has_sql && self.client_nodes > 1;
        chosen.appends() || must_agree
    }

    /// The indexes of the workloads of transactions that end with reads at each node.
    pub fn read_at_each_node(&self) -> Vec<usize> {
        let applies =
            |&at: &usize| self.all[at].transacts() && self.checks_durability(&self.all[at]);
        let parts = Vec::from_iter((0..self.all.len()).filter(applies));

        // The ordinary final reads of lists already wait for one node.
        let is_redundant = self.client_nodes == 1 && parts.iter().all(|&at| self.all[at].appends());
        if is_redundant { Vec::new() } else { parts }
    }

    /// Whether the workload's checks enforce the limit that `promises.reads` puts on stale reads.
    fn enforces_reads(&self, chosen: &Chosen) -> bool {
        let Some(entry) = chosen.entry() else {
            return match self.promises.reads {
                Reads::Linearizable => true,
                Reads::Within(_) => false,
                Reads::Eventual => matches!(chosen, Chosen::Api(_)),
            };
        };

        match (self.promises.reads, entry.need) {
            (Reads::Linearizable, _) | (Reads::Within(_), Need::FreshReads) => true,
            (_, Need::Transactions) if self.has_fresh_transactions() => true,
            (Reads::Within(_), need) => need == Need::Transactions,
            // Each client of a set makes its final reads at one node.
            (Reads::Eventual, Need::FreshReads) => {
                self.clients >= self.all.len() * self.client_nodes
            }
            (Reads::Eventual, _) => {
                entry.is_copied
                    || chosen.name() == message_stream::NAME
                    || self.checks_durability(chosen)
            }
        }
    }

    /// How long an acknowledged write may be missing from the final reads, if that is checked.
    fn durable_within(&self, chosen: &Chosen, recovery_limit: Duration) -> Option<Duration> {
        let staleness = match self.promises.reads {
            Reads::Within(span) => span.0,
            Reads::Eventual => CONVERGENCE,
            Reads::Linearizable => Duration::ZERO,
        };
        self.checks_durability(chosen).then(|| recovery_limit.max(staleness))
    }

    /// The extra time for final operations. Each stream and consumer may be a separate consensus
    /// group, and only the final operations on it show whether it has recovered.
    pub fn final_time(&self, recovery_limit: Duration) -> Option<Duration> {
        let has_streams = self.all.iter().any(|it| it.name() == message_stream::NAME);
        let of_streams = has_streams.then(|| recovery_limit.max(STREAM_RECOVERY_MIN));
        self.all
            .iter()
            .filter_map(|it| self.durable_within(it, recovery_limit))
            .chain(of_streams)
            .max()
    }

    /// The extra time in which the final reads may read every written key at several nodes.
    pub fn verification_time(&self, time_limit: Duration) -> Duration {
        let is_needed =
            self.all.iter().any(Chosen::verifies_writes) || !self.read_at_each_node().is_empty();
        if is_needed { time_limit.saturating_mul(3) } else { Duration::ZERO }
    }

    /// The operations that the workloads declare as reads.
    pub fn reads(&self) -> ops::Reads {
        self.all.iter().flat_map(Chosen::reads).collect()
    }

    /// The model and parameters by which each workload's history is judged.
    pub fn parts(&self, behaviours: &Generators, recovery_limit: Duration) -> Vec<Part> {
        let part = |((name, judged_by), chosen): ((&str, ModelRef), &Chosen)| {
            let WorkloadModel { name: model, init } = recorded(&judged_by);
            let is_enforced = self.enforces_reads(chosen);
            let mut part = Part {
                workload: name.to_owned(),
                model,
                init,
                consistency: None,
                reads_within: None,
                durable_within: self.durable_within(chosen, recovery_limit).map(Span),
                unchecked_reads: (!is_enforced).then(|| self.promises.reads.to_string()),
                may_lose_writes: chosen.transacts()
                    && !self.has_fresh_transactions()
                    && !self.checks_durability(chosen),
            };

            if chosen.transacts() {
                let level = self.promises.level();
                let is_said = level != Isolation::default();
                part.consistency = is_said.then(|| level.name().to_owned());
            }
            let is_implied = chosen.transacts() && self.has_fresh_transactions();
            if let Reads::Within(span) = self.promises.reads
                && is_enforced
                && !is_implied
            {
                part.reads_within = Some(span);
            }
            part
        };
        behaviours.judged_by().zip(&self.all).map(part).collect()
    }
}

/// Checks that the model of each workload can start from the scenario's `init`.
fn check_init(scenario: &Settings, all: &[Chosen], promises: &Promises) -> Result<(), String> {
    let Some(init) = Init::of_scenario(scenario)? else { return Ok(()) };
    all.iter().try_for_each(|chosen| {
        let model = match chosen {
            Chosen::Known(entry)
                if entry.need == Need::FreshReads && promises.reads == Reads::Eventual =>
            {
                None
            }
            Chosen::Known(_) if chosen.verifies_writes() => None,
            Chosen::Known(entry) => Some(entry.description.model),
            Chosen::Own(own) => own.model.as_deref(),
            Chosen::Commands | Chosen::Api(_) => None,
        };
        let refusal = || format!("the checker of workload `{}` takes no --init", chosen.name());
        init.check(model.ok_or_else(refusal)?.parse()?)
    })
}

/// Refuses the settings that test commands would ignore.
fn check_commands(scenario: &Settings) -> Result<(), UsageError> {
    let ignored = [
        (!scenario.op.is_empty(), "`[[op]]`"),
        (scenario.availability == Some(true), "--availability"),
        (!scenario.consistency.is_empty(), "--consistency: set `commands.history.consistency`"),
    ];
    let refuse = |(_, key)| Err(UsageError(format!("test commands take no {key}")));
    ignored.into_iter().find(|it| it.0).map_or(Ok(()), refuse)
}

/// Loads a custom workload.
fn own(path: &str) -> Result<OwnWorkload, UsageError> {
    let own = OwnWorkload::load(path).map_err(UsageError)?;
    match &own.model {
        Some(model) => match model.parse::<CheckerChoice>() {
            Ok(_) => Ok(own),
            Err(why) => Err(UsageError(format!("{path}: {why}"))),
        },
        None => Ok(own),
    }
}

/// A built-in workload, if the system's promises cover it.
fn known(name: &str, system: &System, promises: &Promises) -> Result<&'static Entry, UsageError> {
    let entry = catalogue::named(name).ok_or_else(|| {
        let known = CATALOGUE.iter().map(|it| it.description.name);
        let source = "`whitewater list workloads`, or give the path of your own workload's file";
        UsageError(format!("no workload called `{name}`: {}", spelling::hint(name, known, source)))
    })?;
    let has_dirty_reads =
        system.sql().is_some() && !promises.level().implies(Level::ReadCommitted.into());
    let lacking = |entry: &Entry| {
        let is_unfit = has_dirty_reads && entry.need != Need::Transactions;
        lacking(entry, promises).or(is_unfit.then_some("reads of committed data"))
    };

    let Some(missing) = lacking(entry) else { return Ok(entry) };
    let fit = CATALOGUE.iter().filter(|entry| lacking(entry).is_none());
    let names: Vec<&str> = fit.map(|entry| entry.description.name).collect();
    Err(UsageError(format!(
        "workload {} needs {missing}, which system {} does not promise ([promises] in its file); \
         compatible workloads: {}",
        entry.description.name,
        system.name,
        names.join(", ")
    )))
}

/// The promise that the workload needs and the system does not make.
fn lacking(entry: &Entry, promises: &Promises) -> Option<&'static str> {
    match entry.need {
        // The model of `revisioned-kv` does not support bounded staleness.
        Need::FreshReads if entry.description.name == revisioned::NAME => {
            matches!(promises.reads, Reads::Eventual | Reads::Within(_)).then(|| entry.need.name())
        }
        Need::FreshReads => {
            let is_judged = promises.reads != Reads::Eventual || entry.bears_stale_reads();
            (!is_judged).then(|| entry.need.name())
        }
        Need::Snapshots => {
            let has_snapshots = promises.level().implies(Level::SnapshotIsolation.into());
            (!has_snapshots).then(|| entry.need.name())
        }
        Need::Transactions | Need::Acknowledged => None,
    }
}

/// The model as the manifest stores it. A stored history is judged from this initial state, even if
/// a later version changes the workload's.
pub fn recorded(judged_by: &ModelRef) -> WorkloadModel {
    // A value that JSON cannot represent is stored as a string.
    let as_json = |value: &Value| {
        let text = value.to_string();
        serde_json::from_str(&text).unwrap_or(serde_json::Value::String(text))
    };
    WorkloadModel {
        name: judged_by.model.clone().into_owned(),
        init: judged_by.init.as_ref().map(as_json),
    }
}

#[cfg(test)]
mod tests {
    use results::history::json_to_value;

    use super::*;

    fn system(promises: &str) -> System {
        let text = format!(
            "name = \"x\"\ncommand = [\"x\"]\n[promises]\n{promises}\n[model]\nfamily = \"raft\"\n\
             durable = true\nretry_safe = true\npeer_delivery = \"lossy\"\n"
        );
        System::parse(&text, "test").unwrap()
    }

    #[test]
    fn a_run_has_the_reads_that_its_workloads_declare() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("own.toml");
        let text = "name = 'own'\ngenerator = ['g']\nmodel = 'set'\nreads = ['peek']\n";
        std::fs::write(&path, text).unwrap();

        let workload = format!("watch,{}", path.display());
        let scenario = Settings { workload, ..Settings::default() };
        let workloads = Workloads::new(&scenario, &system("")).unwrap();
        assert_eq!(workloads.reads(), ops::Reads::from_iter(["peek", "watch"]));
    }

    fn parts(workload: &str, promises: &str) -> Result<Vec<Part>, String> {
        let scenario = Settings { workload: workload.into(), ..Settings::default() };
        let workloads =
            Workloads::new(&scenario, &system(promises)).map_err(|error| error.to_string())?;
        let settings = workloads::Settings {
            seed: 1,
            clients: 10,
            keys: 2,
            ops_per_key: 9,
            unknowns_per_key: 9,
        };
        Ok(workloads.parts(
            &workloads.begin(&settings, Keys::Text, &[]).unwrap(),
            scenario.recovery_limit.0,
        ))
    }

    #[test]
    fn a_history_is_judged_by_the_promises_of_the_system() {
        let judged = |workload: &str, promises: &str| {
            let part = parts(workload, promises).unwrap().remove(0);
            (part.model, part.consistency, part.reads_within.map(|span| span.to_string()))
        };
        let said = |text: &str| Some(text.to_owned());
        assert_eq!(judged("set", ""), ("set".into(), None, None));
        assert_eq!(judged("set", "reads = \"5s\""), ("set".into(), None, said("5s")));
        assert_eq!(judged("set", "reads = \"eventual\""), ("g-set".into(), None, None));
        assert_eq!(judged("list-append", ""), ("list-append".into(), None, None));
        let serializable = ("list-append".into(), said("serializable"), said("5s"));
        assert_eq!(judged("list-append", "reads = \"5s\""), serializable);
        assert_eq!(judged("queue", "reads = \"eventual\""), ("queue".into(), None, None));
        assert_eq!(parts("register, set", "").unwrap().len(), 2);
    }

    #[test]
    fn durability_is_checked_where_the_level_allows_stale_reads() {
        for (workload, promises, seconds) in [
            ("list-append", "", None),
            ("list-append", "transactions = \"serializable\"", Some(30)),
            ("list-append", "transactions = \"strong-read-committed\"", Some(30)),
            ("list-append", "reads = \"50s\"", Some(50)),
            ("rw-register", "reads = \"eventual\"", Some(30)),
            ("rw-register", "transactions = \"serializable\"", None),
        ] {
            let within = parts(workload, promises).unwrap()[0].durable_within;
            assert_eq!(within.map(|it| it.0.as_secs()), seconds, "{workload} {promises}");
        }
    }

    #[test]
    fn a_promise_that_no_check_enforces_is_recorded() {
        for (workload, reads, is_enforced) in [
            ("bank", "linearizable", true),
            ("bank", "1s", false),
            ("bank", "eventual", false),
            ("write-verify", "1s", false),
            ("write-verify", "eventual", true),
            ("rw-register", "1s", true),
            ("rw-register", "eventual", true),
            ("set", "eventual", true),
        ] {
            let part = parts(workload, &format!("reads = '{reads}'")).unwrap().remove(0);
            assert_eq!(part.unchecked_reads.is_none(), is_enforced, "{workload} {reads}");
        }
    }

    #[test]
    fn a_workload_beyond_the_promises_is_refused_with_alternatives() {
        for (workload, promises, expected) in [
            ("fly", "", "no workload called `fly`"),
            ("register,revisioned-kv", "", "must run alone"),
            ("revisioned-kv", "reads = \"5s\"", "needs linearizable reads"),
            ("set,set", "", "named twice"),
            ("counter", "reads = \"eventual\"", "needs linearizable reads"),
            (
                "bank",
                "transactions = \"read-committed\"",
                "needs transactions with snapshot isolation",
            ),
        ] {
            let error = parts(workload, promises).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let error = parts("counter", "reads = \"eventual\"").unwrap_err();
        assert!(error.contains(" set") && !error.contains("read-write"), "{error}");
    }

    #[test]
    fn a_run_is_judged_from_the_state_that_its_workload_begins_with() {
        let list = Value::list([1.into(), "a".into()]);
        for init in [None, Some(Value::Null), Some(0.into()), Some(list)] {
            let judged_by = ModelRef { init, ..ModelRef::model("set") };
            let recorded = recorded(&judged_by);
            assert_eq!(recorded.name, "set");
            assert_eq!(recorded.init.as_ref().map(json_to_value), judged_by.init);
        }
    }
}
