//! Builds and executes the single runs of the Raft suite, on one system.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail};
use cluster::manifest::{CaseResult, Manifest};
use judge::signature::Signature;
use protocol::NodeId;
use results::scenario::Mode;
use results::{CheckVerdict, Overall, PartialSettings, RunDir, RunVerdict, Settings};
use search::executor::frontend::usage;
use search::executor::launcher::Unwatched;
use search::run::{self, Prepared, RunResult, UsageError};
use search::suite::cases::Need;
use search::suite::record::Record;
use search::suite::script::{self, Script, Terms};

use crate::conform::{Request, Row, Status};

pub struct Suite<'a> {
    pub request: &'a Request<'a>,
    /// Its scenario has the settings that all runs share.
    pub prepared: Prepared,
    pub terms: Terms,
    /// The Raft group that the scripts steer.
    pub group: Option<String>,
}

/// A run that was judged.
pub struct Attempt {
    pub dir: RunDir,
    pub verdict: RunVerdict,
    /// For the run of a case.
    pub case: Option<CaseResult>,
    /// Whether it has a violation, and only known ones.
    pub is_known: bool,
}

/// The nodes of a run never became ready.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct NeverServed {
    pub why: String,
    pub dir: RunDir,
}

impl<'a> Suite<'a> {
    pub fn new(request: &'a Request<'a>, scenario: PartialSettings) -> anyhow::Result<Self> {
        let mut base = PartialSettings {
            nodes: Some(script::ALL.len() as u32),
            workload: Some("register".to_owned()),
            faults: Some(Vec::new()),
            trace: Some(true),
            min_ok: Some(1),
            ..scenario
        };

        let prepared = request.frontend.prepare(run::resolve(base.clone()).map_err(usage)?)?;
        let system = prepared.declarations().0;
        if *system.family() != checker::families::raft::FAMILY {
            let family = &system.model.family;
            return Err(usage(format!("--raft is not for systems of the family {family}")).into());
        }

        base.mode = base.mode.or(prepared.offers_lockstep().then_some(Mode::Lockstep));
        let prepared = prepared.for_scenario(run::resolve(base).map_err(usage)?)?;
        Ok(Suite { request, terms: prepared.script_terms(), prepared, group: None })
    }

    pub fn base(&self) -> &Settings {
        self.prepared.scenario()
    }

    pub fn is_interrupted(&self) -> bool {
        self.request.interrupts.was_signalled()
    }

    fn nodes(&self, count: u32) -> Vec<NodeId> {
        self.prepared.declarations().0.nodes(count)
    }

    /// Steers the busiest Raft group of this run from now on.
    pub fn follow_group(&mut self, record: &Record) -> Result<(), UsageError> {
        self.group.clone_from(&record.group);
        match (&self.group, record.node_without_replica()) {
            (Some(group), Some(node)) => Err(usage(format!(
                "the suite needs the busiest Raft group on all five nodes, but {node} has no replica of {group:?}"
            ))),
            _ => Ok(()),
        }
    }

    /// `events` has the kinds of trace event that a healthy cluster wrote.
    pub fn lacks(&self, need: Need, events: &BTreeSet<&str>) -> Option<String> {
        match need {
            Need::Event(ev) if events.contains(ev) => None,
            Need::Event(ev) => {
                Some(format!("state lines, or the trace event `{ev}` (PROTOCOL.md)"))
            }
            Need::Nodes(_) if self.group.is_some() => Some("one Raft group".to_owned()),
            need => self.prepared.lacks(need),
        }
    }

    pub fn script(&self, variation: u64) -> Script {
        Script::new(self.nodes(self.base().nodes), self.terms, variation)
            .of_group(self.group.clone())
    }

    /// Runs a scenario with the user's seed plus `offset`.
    ///
    /// # Errors
    /// [`NeverServed`], a [`UsageError`] if the system does not admit the scenario, or the harness
    /// has failed.
    pub fn try_run(&self, scenario: Settings, offset: u64) -> anyhow::Result<Attempt> {
        let Request { runtime, out, interrupts, .. } = self.request;
        let seed = scenario.seed.unwrap_or_default().wrapping_add(offset);
        let prepared = self.prepared.for_scenario(Settings { seed: Some(seed), ..scenario })?;
        let finished = runtime
            .block_on(prepared.run(seed, out, interrupts.receiver(seed), &mut Unwatched))
            .map_err(|UsageError(why)| anyhow!(why))?;

        let (dir, verdict) = match finished.result {
            RunResult::Judged(verdict) => (finished.run_dir, *verdict),
            RunResult::NeverServed(why) => bail!(NeverServed { why, dir: finished.run_dir }),
            RunResult::Unsupported(why) => return Err(usage(why).into()),
        };
        if let (Overall::HarnessFailure, Some(failure)) =
            (verdict.verdict, verdict.harness_failures.first())
        {
            bail!("{}: {} ({})", failure.during, failure.reason, dir.path().display());
        }

        let case = Manifest::read(&dir.manifest())?.internal.case;
        let is_known =
            verdict.verdict == Overall::Violation && (self.request.is_known)(&verdict, &dir);
        Ok(Attempt { case, dir, verdict, is_known })
    }

    /// The records of a run of five nodes.
    pub fn record(&self, run: &RunDir) -> Result<Record, results::Error> {
        let promises = &self.prepared.declarations().0.promises;
        Record::read(run, &self.nodes(self.base().nodes), self.group.as_ref(), promises)
    }

    /// Like [`Suite::try_run`], but nodes that never serve are a [`UsageError`].
    pub fn run(&self, scenario: Settings, offset: u64) -> anyhow::Result<Attempt> {
        self.try_run(scenario, offset).map_err(|error| match error.downcast::<NeverServed>() {
            Ok(never_served) => usage(never_served.why).into(),
            Err(error) => error,
        })
    }
}

impl Attempt {
    /// Deletes the run, unless a row names it.
    pub fn discard_unless_cited(&self, rows: &[Row]) {
        if rows.iter().all(|row| row.run_dir.as_deref() != Some(self.dir.path())) {
            let _ = std::fs::remove_dir_all(self.dir.path());
        }
    }

    /// Whether a check is undecided for another reason than that the run tested too little.
    pub fn is_doubtful(&self) -> bool {
        let mut checks = self.verdict.checks.iter();
        checks.any(|it| it.verdict == CheckVerdict::Unknown && it.name != "vacuity")
    }

    /// The checks with this result, and the reason of the earliest.
    pub fn finding(&self, result: CheckVerdict) -> Option<String> {
        let checks = || self.verdict.checks.iter().filter(|check| check.verdict == result);
        let first = match result {
            CheckVerdict::Violation => judge::causes::earliest(&self.verdict)?,
            _ => checks().next()?.clone(),
        };
        let names: Vec<&str> = checks().map(|check| check.label()).collect();
        Some(format!(
            "{} ({}): {}",
            result.as_str(),
            names.join(", "),
            first.headline().unwrap_or(&first.reason)
        ))
    }

    /// The causes of its violations.
    pub fn signatures(&self) -> Vec<Signature> {
        judge::causes::causes(&self.verdict).into_iter().map(|it| it.signature).collect()
    }

    /// The row of a run that belongs to no case, if it has a violation or is doubtful.
    pub fn failure(&self, id: &str, title: &str) -> Option<Row> {
        let (status, detail) = match self.finding(CheckVerdict::Violation) {
            Some(violation) if self.is_known => (Status::Known, violation),
            Some(violation) => (Status::Fail, violation),
            None if self.is_doubtful() => {
                (Status::NotReached, self.finding(CheckVerdict::Unknown)?)
            }
            None => return None,
        };

        Some(Row {
            id: id.to_owned(),
            title: title.to_owned(),
            status,
            detail,
            fix: None,
            signatures: self.signatures(),
            run_dir: Some(self.dir.path().to_owned()),
        })
    }
}
