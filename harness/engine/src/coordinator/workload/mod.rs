//! The clients' side of a run: what they invoke, and when and where they invoke it.
//!
//! A run has one of three kinds of `Workload`: generated or scripted operations, test commands
//! (ordinary programs), or the bursts of commands of the workload `api`. The enum lets the phases
//! of the run start and advance each kind in the same way.

pub(crate) mod aim;
pub(crate) mod client;
pub(crate) mod clients;
pub(crate) mod command_service;
pub(crate) mod commands;
pub(crate) mod lulls;
pub(crate) mod op_script;
pub(crate) mod op_source;
pub(crate) mod overdue;
pub(crate) mod pacing;
pub(crate) mod positions;
pub(crate) mod selection;
pub(crate) mod support;
pub(crate) mod totals;
pub(crate) mod unclear;

use std::mem;

use super::compare::bursts::{Bursts, Goal};
use super::event::{Action, Nanos};
use super::plan::Plan;
use clients::Clients;
use commands::Scheduler;
use totals::Totals;

/// What drives the clients of a run.
pub enum Workload {
    /// Generators or a script supply operations, which [`Clients`] invoke.
    Operations,
    /// The system's test commands replace the operations.
    Commands(Box<Scheduler>),
    /// The workload `api`: [`Clients`] invoke bursts of commands, and the nodes' states are compared
    /// after each.
    Bursts(Box<Bursts>),
}

impl Workload {
    pub fn new(plan: &Plan) -> Workload {
        if let Some(commands) = Scheduler::new(plan) {
            Workload::Commands(Box::new(commands))
        } else if let Some(bursts) = Bursts::new(plan) {
            Workload::Bursts(Box::new(bursts))
        } else {
            Workload::Operations
        }
    }

    pub fn reseed(&mut self, seed: u64) {
        match self {
            Workload::Operations => {}
            Workload::Commands(commands) => commands.reseed(seed),
            Workload::Bursts(bursts) => bursts.reseed(seed),
        }
    }

    /// Starts what must precede the first fault. Returns false if there is nothing.
    pub fn prepare(&mut self, now: Nanos, has_status: bool) -> bool {
        match self {
            Workload::Operations => return false,
            Workload::Commands(commands) => commands.prepare(now, has_status),
            Workload::Bursts(bursts) => bursts.pursue(now, Some(Goal::Prepare)),
        }
        true
    }

    /// Starts the load. With `has_episodes`, the episode runner chooses its times.
    pub fn begin(&mut self, now: Nanos, clients: &mut Clients, has_episodes: bool) {
        match self {
            Workload::Operations => {
                clients.begin(now);
                clients.is_directed = has_episodes;
            }
            Workload::Commands(commands) => {
                commands.drive(now, has_episodes);
                clients.is_directed = has_episodes;
            }
            Workload::Bursts(bursts) => {
                clients.begin(now);
                clients.is_directed = true;
                bursts.pursue(now, Some(Goal::Work));
            }
        }
    }

    /// Sets the goal of the bursts. The other workloads have none.
    pub fn pursue(&mut self, now: Nanos, goal: Option<Goal>) {
        if let Workload::Bursts(bursts) = self {
            bursts.pursue(now, goal);
        }
    }

    pub fn has_goal(&self) -> bool {
        matches!(self, Workload::Bursts(bursts) if bursts.goal.is_some())
    }

    /// Whether no test command runs or is due. [`Clients::is_idle`] says the same of operations.
    pub fn are_commands_idle(&self, now: Nanos) -> bool {
        match self {
            Workload::Commands(commands) => commands.is_idle(now),
            Workload::Operations | Workload::Bursts(_) => true,
        }
    }

    /// Shows the bursts the coordinator's latest actions.
    pub fn follow(&mut self, now: Nanos, actions: &[Action]) {
        if let Workload::Bursts(bursts) = self {
            bursts.follow(now, actions);
        }
    }

    /// When the next operation or test command is due, or times out.
    pub fn next_wakeup(&self, now: Nanos, clients: &Clients) -> Option<Nanos> {
        match self {
            Workload::Operations => clients.next_wakeup(),
            Workload::Commands(commands) => commands.next_wakeup(now),
            Workload::Bursts(bursts) => {
                [clients.next_wakeup(), bursts.next_wakeup(now)].into_iter().flatten().min()
            }
        }
    }

    pub fn totals(&self, clients: &Clients) -> Totals {
        match self {
            Workload::Commands(commands) => commands.totals,
            Workload::Operations | Workload::Bursts(_) => clients.totals(),
        }
    }

    /// Ends the bursts, if there are any. Commands that are retried afterwards are plain operations.
    pub fn take_bursts(&mut self) -> Option<Box<Bursts>> {
        match mem::replace(self, Workload::Operations) {
            Workload::Bursts(bursts) => Some(bursts),
            other => {
                *self = other;
                None
            }
        }
    }

    pub fn is_commands(&self) -> bool {
        matches!(self, Workload::Commands(_))
    }

    pub fn is_bursts(&self) -> bool {
        matches!(self, Workload::Bursts(_))
    }
}
