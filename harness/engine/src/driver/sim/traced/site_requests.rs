//! Collects the sites that a scenario needs, and names the files in the sites of file operations.
//!
//! A *site* is a code location or a file operation at which the tracer can hold a thread or fire a
//! trigger. The driver keeps the scenario's requests so that it can report those that the nodes'
//! binaries cannot meet.

use std::collections::BTreeSet;
use std::path::Path;

use cluster::nemesis::episode;
use cluster::nemesis::kinds::stall;
use results::coverage_events::template;
use tracer::SiteWatch;

use super::limits::FOLDER;
use crate::coordinator::Plan;
use crate::coordinator::Schedule;

/// The scenario's use of sites.
pub(super) struct SiteRequests {
    /// The names of code in scripted triggers, sorted.
    pub(super) named: Vec<String>,
    pub(super) draws_stalls: bool,
    pub(super) names_stalls: bool,
    pub(super) watches: Vec<SiteWatch>,
    /// The sizes of the peer messages during a survey.
    pub(super) sent: Option<BTreeSet<String>>,
}

impl SiteRequests {
    pub(super) fn new(plan: &Plan) -> SiteRequests {
        let named = plan.scripted_triggers().filter_map(|it| it.site);
        let named = named.filter(|it| !tracer::is_file_site(it) && !episode::is_send_point(it));
        let draws = !matches!(plan.faults.schedule, Schedule::Episodes(_));
        SiteRequests {
            named: BTreeSet::from_iter(named).into_iter().collect(),
            draws_stalls: draws && plan.faults.kinds.iter().any(|kind| stall::is_stall(kind)),
            names_stalls: draws && plan.faults.names_stalls,
            watches: Vec::new(),
            sent: None,
        }
    }
}

/// A file's name in the sites of its operations: the template of its path, relative to the data
/// directory if it is below that. Logs, traces and temporary files have none.
pub(super) fn file_name(path: &Path) -> Option<String> {
    let is_stateless =
        [FOLDER, "/tmp", "/dev", "/proc", "/var/log"].iter().any(|it| path.starts_with(it));
    let own = path.strip_prefix(Path::new(FOLDER).join("data")).ok();
    let path = own.or((!is_stateless).then_some(path))?.to_string_lossy();
    Some(template(if path.is_empty() { "." } else { &path }))
}
