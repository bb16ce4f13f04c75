//! Creates a network namespace for each node, and one for the client program.
//!
//! Each node then has its own IP address, so unmodified servers can all listen on the same ports.
//! This module also starts the client program in its namespace.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use cluster::host::guardian::{Guardian, NodeNetwork, StartNode};
use cluster::net::Namespaces;
use cluster::net::netns::{self, NetNamespace, PendingNamespace};
use protocol::NodeId;
use tokio::sync::mpsc;

use crate::coordinator::event::Event;
use crate::driver::client_launch::ClientStart;
use crate::driver::client_program::{CLIENT_PROGRAM, ClientProgram};
use crate::driver::drive_error::DriveError;
use crate::driver::node_files::Launcher;

/// Creates the network namespaces of these nodes.
///
/// # Errors
/// The host does not permit network namespaces.
pub(super) async fn open(
    guardian: &Guardian,
    launcher: &Launcher,
    nodes: &[NodeId],
) -> Result<Namespaces, DriveError> {
    let hosts = launcher.system.hosts_file(nodes);
    let path = launcher.run_dir.hosts();
    std::fs::write(&path, hosts).map_err(DriveError::Scratch)?;
    let log = launcher.run_dir.path().join("harness.log");
    let addresses: Vec<_> = (1..=nodes.len()).map(netns::address).collect();
    let mut pending = Vec::new();
    for (node, own) in nodes.iter().zip(&addresses) {
        let others = addresses.iter().copied().filter(|other| other != own);
        let others = others.chain([netns::CLIENTS]);
        pending.push((
            node.clone(),
            PendingNamespace::begin(guardian, node, *own, others, log.clone())?,
        ));
    }
    let program = NodeId::new(CLIENT_PROGRAM);
    let clients = match &launcher.system.client {
        Some(_) => {
            let others = addresses.iter().copied();
            Some(PendingNamespace::begin(guardian, &program, netns::CLIENTS, others, log)?)
        }
        None => None,
    };
    let mut by_node = std::collections::BTreeMap::new();
    for (node, pending) in pending {
        by_node.insert(node, pending.finish().await?);
    }
    let clients = match clients {
        Some(pending) => Some((program, pending.finish().await?)),
        None => None,
    };
    Ok(Namespaces { nodes: by_node, clients, ports: launcher.system.ports.clone() })
}

/// Starts the client program.
///
/// # Errors
/// Its command cannot be expanded or executed.
pub(super) fn start_program(
    guardian: &Guardian,
    launcher: &Launcher,
    namespace: &Arc<NetNamespace>,
    events: &mpsc::Sender<Event>,
) -> Result<Arc<ClientProgram>, DriveError> {
    let client = launcher.prepare_client(launcher.run_dir.path());
    let ClientStart { argv, env, rootfs, sdk_library, .. } =
        client.map_err(|error| DriveError::Client(error.to_string()))?;
    let failed = |error: std::io::Error| DriveError::Client(error.to_string());
    let (node_input, input) = std::io::pipe().map_err(failed)?;
    let (output, node_output) = std::io::pipe().map_err(failed)?;

    let start = StartNode {
        node: CLIENT_PROGRAM.into(),
        incarnation: 0,
        program: argv[0].clone().into(),
        args: argv[1..].to_vec(),
        env,
        cwd: launcher.run_dir.path().to_owned(),
        log_path: launcher.run_dir.client_log(),
        is_piped: true,
        network: Some(NodeNetwork { hosts: launcher.run_dir.hosts() }),
        sets_clocks: false,
        stop_signal: Default::default(),
        switches_users: rootfs.is_some() && tracer::check_architecture().is_ok(),
        sdk_library,
    };
    let namespace = namespace.fd().map_err(failed)?;
    let descriptors = vec![OwnedFd::from(node_input), OwnedFd::from(node_output), namespace];
    guardian.start_with(start, descriptors)?;
    ClientProgram::begin(input.into(), output.into(), events.clone()).map_err(failed)
}
