//! Receives the reports of the nodes' supervisors in real time.
//!
//! A *supervisor* is a process of the harness inside a node. It runs the node's `init` command, and
//! signals single processes for faults. The coordinator needs to know when `init` has completed,
//! and takes a confirmed signal as the evidence of its fault.

use std::os::fd::OwnedFd;

use cluster::host::supervisor::Report;
use protocol::NodeId;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;

use super::RealTime;
use super::node_pipes::non_blocking;
use crate::coordinator::event::Event;
use crate::driver::supervised::{self, Control};

impl RealTime {
    /// Connects to the supervisor of a node with several processes, and returns the supervisor's
    /// stdin and stdout. Returns no descriptors for other nodes.
    pub(super) fn connect_supervisor(&mut self, node: &NodeId) -> std::io::Result<Vec<OwnedFd>> {
        if !self.launcher.has_processes(node) {
            return Ok(Vec::new());
        }
        let (control, reports, theirs) = Control::open()?;
        self.controls.insert(node.clone(), control);
        let reports = pipe::Receiver::from_owned_fd(non_blocking(reports.into())?)?;
        let (node, events) = (node.clone(), self.events.clone());
        tokio::spawn(async move {
            let mut lines = BufReader::new(reports).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                if let Some(Report::Done(request)) = supervised::reports(line.as_bytes()).pop() {
                    let _ = events.send(Event::Supervised { node: node.clone(), request }).await;
                }
            }
        });
        Ok(theirs.into())
    }

    /// Reports the beginning and the end of each `init`.
    pub(super) fn poll_init(&mut self) {
        for (node, incarnation) in &self.running {
            self.follow_ups.extend(self.launcher.poll_init(node, *incarnation));
        }
    }
}
