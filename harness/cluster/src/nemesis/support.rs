//! Which backend supports which fault, derived from the capability table.
//!
//! A backend is a way to execute a run, such as real time with TCP proxies, or virtual time under
//! ptrace. The support table in docs/reference/faults.md is generated from these rules.

use results::fault_group::Group;

use super::{Assumption, FaultKind, Need};
use crate::system::Backend;

impl FaultKind {
    /// Whether the backend can inject this fault into a system that meets its other requirements.
    pub fn is_supported_by(&self, backend: Backend) -> bool {
        let can = backend.capabilities();
        match (self.needs, self.assumes) {
            (Some(Need::RoutedClients), _) => can.routes_messages,
            (Some(Need::Sockets), _) => can.tcp_faults,
            (Some(Need::OwnedDisks | Need::DiskErrors | Need::DiskStalls), _) => can.disk_faults,
            (Some(Need::Sites | Need::ShortWrites), _) => can.intercepts_syscalls,
            (Some(Need::KeyExchange), _) => can.message_faults,
            (Some(Need::Halt), _) => can.crash_points,
            (Some(Need::Restarts | Need::Upgrade), _) => can.restarts,
            // Actions run in a client program, which needs sockets. A supervisor is controlled over
            // stdio, so the node's stdio must not carry messages.
            (Some(Need::Action | Need::Processes | Need::ProcessRestarts), _) => {
                !can.routes_messages
            }
            _ if self.is_message_fault() => can.message_faults,
            _ => !self.needs_client_links() || can.client_links,
        }
    }

    /// Whether this is its name, or that of its group.
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.group_name() == name
    }

    /// Whether it drops, duplicates or reorders single peer messages.
    pub fn is_message_fault(&self) -> bool {
        matches!(self.assumes, Some(Assumption::LossyPeers | Assumption::RepeatedPeers))
    }

    /// Whether the fault needs separate links for each client. Losing replies is the exception
    /// among the client-link faults, because it also works on a shared link.
    pub fn needs_client_links(&self) -> bool {
        self.group == Some(Group::ClientLinks)
            && self.name != super::kinds::client_links::LOSE_REPLY
    }

    /// The backends that support it.
    pub fn backends(&self) -> impl Iterator<Item = Backend> {
        Backend::ALL.into_iter().filter(|backend| self.is_supported_by(*backend))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::all;

    const MARKER: &str = "<!-- The rest is generated: WHITEWATER_UPDATE_DOCS=1 cargo test -p whitewater-cluster --lib fault_reference -->\n";

    /// The support table: one row for all faults with the same backends, then the random triggers.
    fn reference() -> String {
        let cells = |holds: &dyn Fn(Backend) -> bool| {
            Backend::ALL.map(|backend| if holds(backend) { "yes" } else { "no" }).join(" | ")
        };
        let faults = all().into_iter().filter(|kind| kind.group.is_some());
        let faults = faults
            .map(|kind| (format!("`{}`", kind.name), cells(&|on| kind.is_supported_by(on))))
            .chain([(
                "crash points (`halt_after`, `between_syncs`)".to_owned(),
                cells(&|on| on.capabilities().crash_points),
            )]);
        let mut rows: Vec<(String, String)> = Vec::new();
        for (name, support) in faults {
            match rows.iter_mut().find(|row| row.1 == support) {
                Some((names, _)) => *names = format!("{names}, {name}"),
                None => rows.push((name, support)),
            }
        }
        let trace = cells(&|on| on.capabilities().draws_trace_triggers);
        let message = cells(&|on| on.capabilities().draws_message_triggers);
        rows.push(("random `trace` triggers".to_owned(), trace));
        rows.push(("random `message` triggers".to_owned(), message));
        let rows: Vec<String> =
            rows.iter().map(|(names, support)| format!("| {names} | {support} |\n")).collect();
        let backends = Backend::ALL.map(Backend::label).join(" | ");
        let rule = "|---".repeat(Backend::ALL.len() + 1);
        format!("\n| faults | {backends} |\n{rule}|\n{}", rows.concat())
    }

    #[test]
    fn the_fault_reference_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/faults.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (prose, generated) = page.split_once(MARKER).expect("the page has the marker");
        if std::env::var_os("WHITEWATER_UPDATE_DOCS").is_some() {
            std::fs::write(path, format!("{prose}{MARKER}{}", reference())).unwrap();
        } else {
            assert!(generated == reference(), "docs/reference/faults.md is stale: {MARKER}");
        }
    }
}
