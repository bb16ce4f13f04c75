//! Collects the sites that a scenario needs, and names the files in the sites of file operations.
//!
//! A *site* is a code location or a file operation at which the tracer can hold a thread or fire a
//! trigger. The driver keeps the scenario's requests so that it can report those that the nodes'
//! binaries cannot meet.

use std::collections::BTreeSet;
use std::path::Path;

use cluster::nemesis::episode;
use cluster::nemesis::kinds::stall;
use cluster::system::cache;
use tracer::{Machine, SiteWatch};

use super::limits::FOLDER;
use super::path_template::template;
use crate::coordinator::Plan;
use crate::coordinator::Schedule;
use crate::driver::Launcher;

/// The scenario's use of sites.
pub(super) struct SiteRequests {
    /// The names of code in scripted triggers, sorted.
    pub(super) named: Vec<String>,
    pub(super) draws_stalls: bool,
    pub(super) names_stalls: bool,
    pub(super) rewrites_classes: bool,
    pub(super) watches: Vec<SiteWatch>,
    /// The sizes of the peer messages during a survey.
    pub(super) sent: Option<BTreeSet<String>>,
}

impl SiteRequests {
    pub(super) fn new(plan: &Plan, launcher: &Launcher) -> SiteRequests {
        let named = plan.scripted_triggers().filter_map(|it| it.site);
        let named = named.filter(|it| !tracer::is_file_site(it) && !episode::is_send_point(it));
        let named = Vec::from_iter(BTreeSet::from_iter(named));
        let draws = !matches!(plan.faults.schedule, Schedule::Episodes(_));
        let draws_stalls = draws && plan.faults.kinds.iter().any(|kind| stall::is_stall(kind));

        // Rewritten classes cost CPU time, so a run that has no use for them goes without.
        let uses_sites = draws_stalls || !draws || !named.is_empty();
        SiteRequests {
            named,
            draws_stalls,
            names_stalls: draws && plan.faults.names_stalls,
            rewrites_classes: launcher.jvm_sites.unwrap_or(uses_sites),
            watches: Vec::new(),
            sent: None,
        }
    }

    pub(super) fn apply(&self, machine: &mut Machine, launcher: &Launcher) -> std::io::Result<()> {
        let targets = launcher.nodes.len() - launcher.system.spared(&launcher.nodes);
        machine.find_sites(launcher.system.sites.scope(self.named.clone()), targets);
        machine.name_files(file_name);

        if self.rewrites_classes {
            machine.rewrite_classes(cache::root().join("classes-1"))?;
        }
        Ok(())
    }
}

/// A file's name in the sites of its operations: the template of its path, relative to the data
/// directory if it is below that. Logs, traces and temporary files have none.
fn file_name(path: &Path) -> Option<String> {
    let is_stateless =
        [FOLDER, "/tmp", "/dev", "/proc", "/var/log"].iter().any(|it| path.starts_with(it));
    let own = path.strip_prefix(Path::new(FOLDER).join("data")).ok();
    let path = own.or((!is_stateless).then_some(path))?.to_string_lossy();
    Some(template(if path.is_empty() { "." } else { &path }))
}
