//! Chooses the test commands of one run from a system's templates, by the seed.
//!
//! Test commands are ordinary programs that serve as the workload. As in Antithesis, a *template*
//! is a set of commands that belong together, and a *driver* is a command that makes the load. A
//! run uses one template.

use std::time::Duration;

use cluster::system::test_commands::{Kind, TestCommand, TestCommands};
use workloads::random::Stream;

/// The commands of one run.
#[derive(Clone, Debug)]
pub struct Selection {
    pub commands: Vec<TestCommand>,
    pub(crate) timeout: Duration,
    /// Whether a ready node is known to serve.
    pub(crate) has_ready: bool,
    /// Whether the commands share their links with health checks, or with nodes.
    pub(crate) shares_links: bool,
    /// Whether the commands use a product without a link.
    pub(crate) is_embedded: bool,
    /// Whether containers may set up the test, before any command runs.
    pub(crate) has_setup: bool,
    /// Whether the workload is an entrypoint, which need not end by itself.
    pub(crate) is_endless: bool,
}

impl Selection {
    /// Whether a kill could hit a driver inside a node, after which `finally_` must not run.
    pub fn would_lose_finally(&self) -> bool {
        self.commands.iter().any(|it| it.kind == Kind::Finally)
            && self.commands.iter().any(|it| it.kind.is_driver() && it.role.is_some())
    }

    /// Draws a template. From that template, draws a first command, a final command, and either one
    /// singleton driver or all the other drivers.
    pub fn draw(all: &TestCommands, seed: u64) -> Selection {
        let mut draw = Stream::new(seed, "test-template").at(0);
        let template = draw.pick(&all.templates).cloned().unwrap_or_default();
        let mut one = |is_candidate: fn(Kind) -> bool| {
            draw.pick(&Vec::from_iter(template.iter().filter(|it| is_candidate(it.kind)))).copied()
        };
        let first = one(|kind| kind == Kind::First);
        let last = one(|kind| matches!(kind, Kind::Eventually | Kind::Finally));
        let singleton = one(Kind::is_driver).filter(|it| it.kind == Kind::Singleton);
        let is_selected = |it: &&TestCommand| match it.kind {
            Kind::Before | Kind::Anytime | Kind::After => true,
            Kind::Parallel | Kind::Serial => singleton.is_none(),
            _ => [first, last, singleton].contains(&Some(*it)),
        };
        let commands: Vec<_> = template.iter().filter(is_selected).cloned().collect();
        let has_ready = !all.ready.is_empty();
        Selection {
            shares_links: has_ready
                || all.client.is_some()
                || commands.iter().any(|it| it.role.is_some()),
            commands,
            timeout: all.timeout(),
            has_ready,
            is_embedded: all.is_embedded,
            has_setup: all.is_project || all.container.is_some(),
            is_endless: all.entrypoint,
        }
    }

    /// An upper bound of the time that the commands take outside the faults.
    pub fn extra_time(&self) -> Duration {
        let alone = self.commands.iter().filter(|it| !it.kind.runs_under_faults()).count();
        self.timeout.saturating_mul(alone as u32 + 1)
    }
}
