//! `whitewater conform`: checks a system against the node contract, rule by rule.
//!
//! `contract` checks that nodes and client programs follow whitewater's protocol, and `sensitivity`
//! that a user's workload can detect damage. `raft` is a separate suite of Raft's hard cases.

mod contract;
pub mod raft;
mod report;
mod sensitivity;

use std::path::Path;

use cluster::system::System;
use cluster::system::test_commands::TestCommands;
use results::PartialSettings;
use search::executor::frontend::{Frontend, usage};
use search::executor::interrupts::Interrupts;
use search::run::UsageError;
use search::suite::cases;
use tokio::runtime::Handle;

pub use report::{Report, Row, Status};

/// The folder of the runs in the output directory.
const FOLDER: &str = "conform";

/// The system to check, and the means to run it.
pub struct Request<'a> {
    /// The user's flags: system, mode, bugs, options and overrides. The seed is always set.
    pub scenario: PartialSettings,
    /// Parent directory for run directories.
    pub out: &'a Path,
    pub frontend: &'a dyn Frontend,
    pub runtime: &'a Handle,
    pub interrupts: &'a Interrupts,
    /// Whether a run has only known failures.
    pub is_known: &'a (dyn Fn(&results::RunVerdict, &results::RunDir) -> bool + Sync),
}

/// Checks the contract of the nodes and their client program, and whether a workload that reaches
/// the product through the user's own client or commands can fail. With `rule`, checks only that
/// rule of the contract.
pub fn check(request: &Request, rule: Option<&str>) -> anyhow::Result<Vec<Row>> {
    let (name, workload) = (&request.scenario.system, request.scenario.workload.as_deref());
    let system = System::load_for(name.as_deref().unwrap_or_default(), workload).map_err(usage)?;
    check_impossible_cases(&system)?;

    let default = system.defaults.as_ref().and_then(|it| it.workload.as_deref());
    let has_commands =
        workload.or(default).map_or(system.defaults_to_commands(), TestCommands::is_workload);
    let has_templates =
        system.api.is_some() && workload.or(default).is_none_or(cluster::system::api::is_workload);
    // whitewater itself is the client program of commands, so they have no contract to check.
    let has_contract = !has_commands && !system.has_tool() && !has_templates;
    if !has_contract && let Some(rule) = rule {
        return Err(usage(format!("rule `{rule}` does not apply to commands: omit --rule")).into());
    }
    let mut rows = if has_contract { contract::check(request, rule)? } else { Vec::new() };
    let is_sound = rule.is_none() && rows.iter().all(|it| it.status != Status::Fail);
    if is_sound && (!has_contract || system.client.is_some()) && !request.interrupts.was_signalled()
    {
        rows.extend(sensitivity::check(request)?);
    }
    Ok(rows)
}

/// Refuses an id that is neither a case of the Raft suite nor a rule of the contract.
fn check_impossible_cases(system: &System) -> Result<(), UsageError> {
    for id in system.impossible_cases.keys().filter(|id| !contract::is_rule(id)) {
        cases::named(id)
            .map_err(|why| usage(format!("`impossible_cases`: {why}, and rules such as E5")))?;
    }
    Ok(())
}
