//! The subject of the conformance experiments: a system in one mode, with a fault-free scenario for
//! them to start from.
//!
//! Many rules of the node contract concern optional features. This module decides from the system's
//! declarations which rules apply.

use std::time::Duration;

use anyhow::Result;
use checker::families::raft;
use cluster::system::{Backend, Extensions, Reads, System, options};
use protocol::NodeId;
use protocol::describe::Describe;
use protocol::framing::Framing as WireFraming;
use results::scenario::Mode;
use results::{PartialSettings, Settings, Span};
use search::executor;
use search::executor::frontend::usage;
use search::run::Prepared;
use serde_json::Value as Json;
use workloads::Keys;

use super::{Findings, Request, Rule};

/// The default `start_limit`, unless 8 election timeouts are longer.
const START_LIMIT: Duration = Duration::from_secs(15);
/// The largest factor by which load extends a timeout.
const SLOWDOWN_MAX: f64 = 6.0;

pub struct Subject<'a> {
    pub request: &'a Request<'a>,
    pub prepared: &'a Prepared,
    pub system: &'a System,
    pub describe: Option<&'a Describe>,
    pub mode: Mode,
    pub nodes: Vec<NodeId>,
    /// The maximum election timeout.
    pub election: Duration,
    /// A scenario without faults.
    pub base: Settings,
    /// Whether the system serves `read` and `write` with linearizable reads.
    pub has_registers: bool,
}

/// Extends a real-time limit by the load per processor.
pub fn patience(limit: Duration) -> Duration {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load: f64 = load.split(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0.0);
    limit.mul_f64((load / executor::processors() as f64).clamp(1.0, SLOWDOWN_MAX))
}

/// The key with this number.
pub fn key(keys: Keys, number: u64) -> Json {
    match keys {
        Keys::Integers => number.into(),
        Keys::Text => format!("k{number}").into(),
    }
}

impl<'a> Subject<'a> {
    pub fn new(request: &'a Request, prepared: &'a Prepared, mode: Mode) -> Result<Self> {
        let (system, describe, _) = prepared.declarations();
        let defaults = system.defaults.as_deref().cloned().unwrap_or_default();
        let scenario = PartialSettings {
            mode: Some(mode),
            nodes: defaults.nodes.or(Some(3)),
            faults: Some(Vec::new()),
            min_ok: Some(1),
            ..request.scenario.clone()
        };
        let mut base = search::run::resolve(scenario).map_err(usage)?;
        let first = base.workload.split(',').next().unwrap_or_default().trim();
        let has_registers = ["register", "read-write", "revisioned-kv"].contains(&first)
            && system.promises.reads == Reads::Linearizable;
        base.workload = if has_registers { "register" } else { first }.to_owned();
        let election = Duration::from_millis(prepared.for_scenario(base.clone())?.declarations().2);
        let limit = START_LIMIT.max(election * 8);
        let limit = if mode == Mode::Lockstep { limit } else { patience(limit) };
        base.start_limit = defaults.start_limit.unwrap_or(Span(limit));
        let nodes = system.nodes(base.nodes);
        Ok(Subject {
            request,
            prepared,
            system,
            describe,
            mode,
            nodes,
            election,
            base,
            has_registers,
        })
    }

    /// The base scenario without randomised options.
    pub fn with_default_options(&self) -> Settings {
        let mut scenario = self.base.clone();
        for (name, _) in self.prepared.nodes_options().iter() {
            scenario.options.entry(name.clone()).or_insert(options::DEFAULT.into());
        }
        scenario
    }

    pub fn offers(&self, feature: &str) -> bool {
        self.system.offers(self.describe, feature)
            || self.system.client.as_ref().is_some_and(|client| client.offers(feature))
    }

    pub fn is_product(&self) -> bool {
        self.system.client.is_some()
    }

    /// A plain Maelstrom node, which receives only Maelstrom's messages.
    pub fn is_plain(&self) -> bool {
        self.system.only_mode() == Some(Mode::Stdio)
            && self.system.extensions() == Extensions::NONE
            && self.system.features.is_none()
    }

    pub fn backend(&self) -> Backend {
        self.system.backend(self.mode)
    }

    pub fn applies(&self, rule: Rule) -> bool {
        self.lacks(rule).is_none()
    }

    /// Why the declarations of the system exclude a rule.
    pub fn lacks(&self, rule: Rule) -> Option<&'static str> {
        use Rule::*;
        let System { model, observer, .. } = self.system;
        let traces = self.system.writes_traces(self.describe);
        let extensions = self.system.extensions();

        Some(match rule {
            InvalidConfig | ConfigFields | PeerAddresses | Stops | Addressing | Pipelining
            | AnyJson | RequestFields | Deduplicates | Malformed | Hint
                if self.is_product() =>
            {
                "not for unmodified servers"
            }
            InvalidConfig | ConfigFields | Stops | Addressing | Pipelining
                if !self.system.ports.is_empty() =>
            {
                "not tested with `ports`"
            }
            InvalidConfig | ConfigFields | AnyJson | RequestFields | UnknownType | Malformed
                if self.is_plain() =>
            {
                "not for plain Maelstrom nodes"
            }
            ReadWrite | Cas | AnyJson | RequestFields | Deduplicates | Malformed | MissingKey
            | Mismatch | Observations | Hint | LocalRead
                if !self.has_registers =>
            {
                "no linearizable registers"
            }
            PeerAddresses | Framing | HashOwn | Transfer | Hint | Concurrent
                if self.nodes.len() == 1 =>
            {
                "one node"
            }
            PeerAddresses | Framing if self.mode != Mode::Tcp => "only in --mode tcp",
            Framing if self.system.peer_framing == WireFraming::Opaque => "no `peer_framing`",
            Restarts | Durable if !model.durable => "not `durable`",
            Deduplicates if !model.retry_safe => "not `retry_safe`",
            Describe if self.describe.is_none() => "no `describe`",
            Hello if !extensions.hello => "no feature `hello`",
            Status if !extensions.status => "no feature `status`",
            Transfer if !self.offers("transfer") => "no feature `transfer`",
            Members if !self.offers("membership") => "no feature `membership`",
            Idle | Wakes | Halts | Forgets | LateSync
                if self.backend() != Backend::ProtocolLockstep =>
            {
                "only for the lockstep protocol"
            }
            Deterministic if self.mode != Mode::Lockstep => "only in --mode lockstep",
            Halts if !self.offers("halt") => "no feature `halt`",
            Forgets if !self.offers("forgetful-disk") => "no feature `forgetful-disk`",
            LateSync if !self.offers("late-sync") => "no feature `late-sync`",
            _ if super::rules::TRACE_RULES.contains(&rule) && !traces => "no feature `trace`",
            TraceOrder | HashEqual | HashOwn if *self.system.family() != raft::FAMILY => {
                "only for Raft's events"
            }
            TraceStart | TraceHead | TraceSeq | Unbuffered | HashOwn | TraceOff
                if self.system.is_observed() =>
            {
                "its Raft events come from logs or state lines"
            }
            TraceStart | Unbuffered | HashOwn if !self.system.trace_events.is_empty() => {
                "a partial trace"
            }
            TraceOrder if observer.state_lines => "state lines do not show fsyncs",
            StateLines if !observer.state_lines => "no `observer.state_lines`",
            ClientRuns | Concurrent if !self.is_product() => "no client program",
            LocalRead if !self.offers("local-read") => "no feature `local-read`",
            Patterns if observer.log.is_empty() => "no log patterns",
            Decoder if observer.decoder.is_none() => "no decoder",
            _ => return None,
        })
    }

    pub fn check_description(&self) -> Findings {
        let mut found = Findings::default();
        if let Some(Describe { protocol, modes, .. }) = self.describe {
            let is_ours = *protocol == protocol::PROTOCOL_VERSION;
            found.require(Rule::Describe, is_ours, format!("`protocol` is {protocol}"));
            for mode in &self.system.modes {
                found.require(
                    Rule::Describe,
                    modes.contains(mode),
                    format!("`modes` lacks {mode}"),
                );
            }
        }
        found
    }
}
