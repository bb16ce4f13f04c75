//! Runs several systems under the same partition, to compare safety and liveness.

mod measure;

use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::system::node_names;
use engine::driver::Watcher;
use protocol::NodeId;
use results::link::Link;
use results::scenario::Mode;
use results::script::{Roles, ScriptedFault};
use results::{PartialSettings, RunVerdict, Span, exit_code};
use serde::Serialize;
use serde_json::{Map, json};
use tokio::runtime::Handle;

use super::executor::campaign::Campaign;
use super::executor::frontend::Frontend;
use super::executor::interrupts::Interrupts;
use super::executor::launcher::Failure;
use crate::run::{self, RunResult};
pub use measure::{Measured, Side};

/// One system of each family.
pub const SYSTEMS: [&str; 8] =
    ["raft", "omnipaxos", "zookeeper", "cometbft", "pbft", "hotstuff", "casper-ffg", "btcd"];

/// The workload runs for the partition's duration divided by this number, both before and after the
/// partition.
const MARGIN_DIVISOR: u32 = 2;

/// The partition that all systems get.
pub struct Partition {
    /// The number of nodes on each side. The leader, if one is known, is on the last side.
    pub sides: Vec<u32>,
    pub duration: Duration,
    pub seed: u64,
}

/// Runs systems one after the other.
pub struct Comparison<'a> {
    pub partition: &'a Partition,
    pub out: &'a Path,
    pub frontend: &'a dyn Frontend,
    /// Creates the progress display of a run.
    pub watcher: &'a (dyn Fn() -> Box<dyn Watcher> + Sync),
    pub runtime: &'a Handle,
    pub interrupts: &'a Interrupts,
}

/// The result of one system.
#[derive(Serialize)]
pub struct Row {
    pub system: String,
    #[serde(flatten)]
    pub measured: Option<Measured>,
    /// Why there is no measurement.
    pub error: Option<String>,
    pub verdict: Option<RunVerdict>,
    pub run: Option<PathBuf>,
    #[serde(skip)]
    pub exit_code: u8,
}

/// Why a system has no measurement, and the exit code for that.
struct Unmeasured {
    code: u8,
    why: String,
}

impl Partition {
    pub fn time_limit(&self) -> Duration {
        self.duration + 2 * (self.duration / MARGIN_DIVISOR)
    }

    /// The scenario for one system. Settings such as the workload and the timeouts keep the
    /// system's defaults.
    fn scenario(&self, system: &str) -> PartialSettings {
        let count = self.sides.iter().sum();
        let nodes = node_names(system, count);
        let mut rest = nodes.iter().cloned();
        let side = |size: &u32| rest.by_ref().take(*size as usize).collect();
        let sides: Vec<Vec<NodeId>> = self.sides.iter().map(side).collect();

        let mut links = Vec::new();
        for side in &sides {
            for to in nodes.iter().filter(|node| !side.contains(node)) {
                links.extend(side.iter().map(|it| Link::new(it.clone(), to.clone()).to_string()));
            }
        }

        let params = [("links", json!(links)), ("effect", json!("block")), ("sides", json!(sides))];
        let partition = ScriptedFault {
            id: None,
            kind: "partition-halves".to_owned(),
            at: Span(self.duration / MARGIN_DIVISOR),
            when: None,
            patience: None,
            lasts: Some(Span(self.duration)),
            targets: sides.last().cloned().unwrap_or_default(),
            roles: Roles { leader: nodes.last().cloned(), node: None },
            params: Map::from_iter(params.map(|(name, value)| (name.to_owned(), value))),
        };

        PartialSettings {
            system: Some(system.to_owned()),
            nodes: Some(count),
            mode: Some(Mode::Lockstep),
            seed: Some(self.seed),
            faults: Some(Vec::new()),
            fault: vec![partition],
            time_limit: Some(Span(self.time_limit())),
            ..PartialSettings::default()
        }
    }
}

impl Comparison<'_> {
    /// Builds, runs and measures a system. A failure is part of its row.
    pub fn row(&self, system: &str) -> Row {
        let (system, exit_code) = (system.to_owned(), exit_code::VALID);
        let mut row =
            Row { system, measured: None, error: None, verdict: None, run: None, exit_code };
        if let Err(Unmeasured { code, why }) = self.fill(&mut row) {
            (row.exit_code, row.error) = (exit_code::worst(row.exit_code, code), Some(why));
        }
        row
    }

    fn fill(&self, row: &mut Row) -> Result<(), Unmeasured> {
        let unknown = |why| Unmeasured { code: exit_code::UNKNOWN, why };
        let interrupted = || unknown("interrupted".to_owned());
        if self.interrupts.was_signalled() {
            return Err(interrupted());
        }

        let scenario = run::resolve(self.partition.scenario(&row.system)).map_err(usage)?;
        let prepared = self.frontend.prepare(scenario).map_err(usage)?;
        let campaign = Campaign {
            prepared: &prepared,
            out: self.out,
            repeat: 1,
            jobs: 1,
            watcher: self.watcher,
            note: &|text| self.frontend.note(text),
            until_violation: false,
            interrupts: self.interrupts,
        };

        let (seed, mut outcome) = (self.partition.seed, None);
        campaign.run(self.runtime, seed..seed + 1, |_, it| outcome.replace(it).is_none());
        let finished = match outcome.ok_or_else(interrupted)? {
            Ok(mut repeated) => repeated.runs.pop().ok_or_else(interrupted)?,
            Err(Failure::Usage(why)) => return Err(usage(why)),
            Err(Failure::Panic(why)) => {
                return Err(Unmeasured { code: exit_code::HARNESS_FAILURE, why });
            }
        };

        row.run = Some(finished.run_dir.path().to_owned());
        match finished.result {
            RunResult::Judged(it) => (row.exit_code, row.verdict) = (it.exit_code(), Some(*it)),
            RunResult::NeverServed(why) | RunResult::Unsupported(why) => return Err(usage(why)),
        }
        let measured = measure::run(&finished.run_dir);
        row.measured = Some(measured.map_err(|why| unknown(format!("{why:#}")))?);
        Ok(())
    }
}

fn usage(why: impl ToString) -> Unmeasured {
    Unmeasured { code: exit_code::USAGE, why: why.to_string() }
}
