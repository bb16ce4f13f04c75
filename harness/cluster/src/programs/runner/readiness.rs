//! Decides when the nodes are ready, and when the setup of a test is complete.
//!
//! The workload must not begin while servers are still starting. Depending on the system, a node is
//! ready when it listens on a port, when its container has started and is healthy, or when a
//! `ready` command succeeds.

use std::collections::BTreeMap;
use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::thread::sleep;
use std::time::{Duration, Instant};

use results::Span;

use super::process::{Output, follow};
use super::protocol::{ContainerState, Exited, Readiness};
use super::{HEALTH_CHECK, Runner, SUCCESS};
use crate::host::antithesis::{has_asserted, has_signalled_setup};
use crate::host::supervisor::container::{Marker, POLL, last_line};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// `commands.ready` is killed after this many polls without output.
const READY_POLLS: usize = 40;
/// The least time for an exposed port, which a container need not open.
const PORT_GRACE: Duration = Duration::from_secs(20);
/// A failing health check is given up this long before the start limit.
const CHECK_MARGIN: Duration = Duration::from_secs(2);

/// Whether the node accepts a connection on one of these ports.
pub fn listens(node: &str, ports: &[u16]) -> bool {
    let mut addresses = ports.iter().flat_map(|it| (node, *it).to_socket_addrs()).flatten();
    addresses.any(|it| TcpStream::connect_timeout(&it, CONNECT_TIMEOUT).is_ok())
}

fn closed(node: &str, ports: &[u16]) -> Option<String> {
    (!ports.is_empty() && !listens(node, ports)).then(|| format!("nothing listens on {ports:?}"))
}

impl Runner {
    fn has(&self, subject: &str, marker: Marker) -> bool {
        marker.path(&self.spec.records, subject).exists()
    }

    fn last_line(&self, node: &str) -> Option<String> {
        last_line(&self.spec.records, node)
    }

    /// Describes the first of these dependencies that is not met.
    pub(super) fn unmet(&self, awaits: &[(String, Marker)]) -> Option<String> {
        let (node, _) = awaits.iter().find(|(node, marker)| !self.has(node, *marker))?;
        Some(match self.last_line(node).filter(|_| self.has(node, Marker::Started)) {
            Some(line) => format!("depends on {node}, whose health check fails: {line}"),
            None => format!("depends on {node}"),
        })
    }

    /// Fails unless this incarnation of the node is ready.
    pub(super) fn check(&self, node: &str, incarnation: u32) -> io::Result<()> {
        let problem = match &self.spec.nodes[node] {
            Readiness::Ports(ports) => closed(node, ports),
            Readiness::Container(state) => self.check_container(node, incarnation, state),
            Readiness::Command(argv) => {
                let env = BTreeMap::from([(HEALTH_CHECK.into(), "1".into())]);
                let (child, output) = self.start(argv, &env)?;
                let Exited { status, tail, .. } =
                    follow(child, Output::new(output, None), READY_POLLS)?;
                let last_line = tail.last().map_or("", String::as_str);
                (status != SUCCESS).then(|| format!("`ready`: {status}: {last_line}"))
            }
        };
        let problem = problem.or_else(|| {
            (!self.is_agent_ready(node)).then(|| "it cannot run its test commands".into())
        });
        problem.map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Why a container is not ready.
    fn check_container(
        &self,
        node: &str,
        incarnation: u32,
        state: &ContainerState,
    ) -> Option<String> {
        let subject = format!("{node}.{incarnation}");
        if !self.has(&subject, Marker::Started) {
            let unmet = self.unmet(&state.awaits).map(|it| format!("it {it}"));
            let of_hook = || self.last_line(node).filter(|_| !self.has(node, Marker::Started));
            return unmet
                .or_else(of_hook)
                .or(Some("it has not started, or `post_start` still runs".into()));
        }
        let is_healthy = self.has(&subject, Marker::Healthy);
        if state.is_job || state.has_check && is_healthy {
            return (!is_healthy).then(|| "its job has not completed".to_owned());
        }
        let mut has_waited = false;
        if state.has_check {
            // Under Docker, a failing check blocks only the services that depend on it. So a check
            // that has never passed is given up, and the ports decide.
            let line = self.last_line(node).unwrap_or("it has not completed".into());
            has_waited = self.began.elapsed() + CHECK_MARGIN > self.spec.start_limit;
            if self.has(node, Marker::Healthy)
                || !has_waited && !self.has(node, Marker::Uncheckable)
            {
                return Some(format!("its health check fails: {line}"));
            }
            let note = format!("the health check of {node} did not pass, and was ignored: {line}");
            self.state().notes.entry(node.to_owned()).or_insert(note);
        }
        let first_asked = *self.state().waits.entry(subject).or_insert_with(Instant::now);
        let Some(why) = closed(node, &state.ports) else {
            self.state().opened.entry(node.to_owned()).or_insert(first_asked.elapsed());
            return None;
        };
        (has_waited && incarnation == 0 || self.may_open(node, first_asked.elapsed()))
            .then_some(why)
    }

    /// Whether a container may still open an exposed port.
    fn may_open(&self, node: &str, waited: Duration) -> bool {
        if waited <= PORT_GRACE {
            return true;
        }
        if let Some(first) = self.state().opened.get(node) {
            return waited <= *first * 2;
        }

        let has_time = self.began.elapsed() + CHECK_MARGIN <= self.spec.start_limit;
        if !has_time {
            let note = format!(
                "{node} opened none of its exposed ports within {} (--start-limit), so the tests began without it",
                Span(self.spec.start_limit)
            );
            self.state().notes.entry(node.to_owned()).or_insert(note);
        }
        has_time && !has_signalled_setup(&self.spec.records)
    }

    /// Returns once a container has signalled `setup_complete`, or none will.
    pub(super) fn await_setup(&self) -> io::Result<()> {
        let (spec, failed) =
            (&self.spec, |why| Err(io::Error::other(format!("the test service {why}"))));

        // A node that serves nothing may be there to send the signal.
        let has_helper = spec.nodes.values().any(|node| {
            matches!(node, Readiness::Container(it)
                if it.is_test_service || it.ports.is_empty() && !it.has_check && !it.is_job)
        });
        let is_driver = spec.commands.values().any(Vec::is_empty);
        let nodes = spec.nodes.keys().filter(|_| spec.is_project);
        let mut sources = Vec::from_iter(nodes.map(|it| spec.records.join("nodes").join(it)));
        sources.push(spec.records.clone());

        loop {
            let (is_late, unmet) =
                (self.began.elapsed() > spec.start_limit, self.unmet(&spec.awaits));
            let exit = self.state().entrypoint.clone();
            match exit {
                _ if unmet.is_some() && is_late => return failed(unmet.unwrap_or_default()),
                _ if unmet.is_some() => {}
                _ if !spec.is_project && spec.entrypoint.is_empty() => return Ok(()),
                _ if sources.iter().any(|it| has_signalled_setup(it)) => return Ok(()),
                Some(Err(why)) => return failed(format!("could not be started: {why}")),
                // A workload that got as far as an assertion is judged, however it ended.
                Some(Ok((_, Exited { status, .. })))
                    if is_driver && (status == SUCCESS || has_asserted(&spec.records)) =>
                {
                    let note = "the workload ended before the faults began, because no service signalled setup_complete";
                    self.state().notes.insert(String::new(), note.to_owned());
                    return Ok(());
                }
                Some(Ok((_, Exited { status, tail, .. }))) if status != SUCCESS => {
                    return failed(format!(
                        "ended ({status}) before the setup was complete:\n  {}",
                        tail.join("\n  ")
                    ));
                }
                Some(Ok(_)) if !(spec.is_project && has_helper) => return Ok(()),
                _ if is_late => {
                    let limit = Span(spec.start_limit);
                    let note = format!(
                        "no service signalled setup_complete within {limit} (--start-limit), so the tests began without it"
                    );
                    self.state().notes.insert(String::new(), note);
                    return Ok(());
                }
                _ => {}
            }
            sleep(POLL);
        }
    }
}
