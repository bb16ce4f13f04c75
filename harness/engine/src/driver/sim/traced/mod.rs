//! Traced lockstep: deterministic execution of unmodified binaries under ptrace.
//!
//! The nodes and the client program each run on a host of a [`tracer::Machine`], one thread at a
//! time, in virtual time. Their packets pass through the same [`Router`](cluster::net::Router) as
//! messages in protocol lockstep. Stdio nodes have no client program: the driver routes the lines
//! that they print.
//!
//! A kill is immediate, or precedes a chosen file operation. A pause deschedules the host's
//! threads. Each host has its own skewed clocks. A node's directory is mounted at the same path in
//! every run.

mod actions;
mod caveats;
mod client;
mod command_traffic;
mod crashes;
mod disk_faults;
mod elections;
mod limits;
mod machine;
mod observe;
mod outside;
mod path_template;
mod pipes;
mod power_loss;
mod segment;
mod site_requests;
mod sites;
mod stacks;
mod stdio;
mod storms;
mod supervisors;
mod tap;
mod view;
mod wire;

pub use machine::Traced;
