//! Changes to a run that a scenario cannot express, such as wrapping its workload, rewriting
//! messages, or leaving killed nodes down.
//!
//! `conform` uses them for its experiments on a system.

use cluster::net::Rewrite;
use cluster::system::System;
use protocol::describe::Describe;
use workloads::generator::{Generator, Generators};

use super::Prepared;

type Wrap = Box<dyn Fn(Generators) -> Box<dyn Generator> + Send + Sync>;

#[derive(Default)]
pub struct Hooks {
    /// Wraps the scenario's workload, anew for each run.
    pub workload: Option<Wrap>,
    pub rewrite: Option<Rewrite>,
    /// Whether killed nodes are never restarted.
    pub stays_down: bool,
    /// See [`engine::coordinator::FaultPlan::optional_sites`].
    pub optional_sites: bool,
    /// Whether a JVM gets sites although no fault needs them.
    pub measures_coverage: bool,
}

impl Prepared {
    pub fn with_hooks(mut self, hooks: Hooks) -> Prepared {
        self.hooks = hooks;
        self
    }

    /// The system file, the output of `describe`, and the maximum election timeout in milliseconds.
    pub fn declarations(&self) -> (&System, Option<&Describe>, u64) {
        (&self.built.system, self.built.describe.as_ref(), self.timing().election_timeout_ms_max)
    }
}
