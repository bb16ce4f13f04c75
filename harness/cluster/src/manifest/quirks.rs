//! The ways in which earlier versions behaved differently, as in rr's `TraceQuirks`.
//!
//! A replay must repeat them, and a stored run is judged by the rules of its time. A change that
//! moves the schedule of stored runs adds a field here, and a marker in `run.json`.

use results::scenario::Mode;

use super::Manifest;

/// The quirks of a recorded run. A new run has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quirks {
    /// `--faults all` draws no stalls.
    pub no_stalls: bool,
    /// Nor does it draw message faults for UDP ports.
    pub no_datagram_faults: bool,
    /// Traced programs see the host's paths and environment, and their stacks are not aligned.
    pub host_paths: bool,
    /// Traced programs see the host's mounts, cgroups and `/sys`.
    pub host_mounts: bool,
    /// Traced programs see the host's `/etc`, limits, kernel and file systems, and nothing records them.
    pub host_settings: bool,
    /// A traced thread that polls without progress spins for its whole time slice.
    pub busy_polls: bool,
    /// A container has 20 s to open an exposed port.
    pub short_port_wait: bool,
    /// The digest has format 1, which omits the observers' events.
    pub digest_without_events: bool,
    /// The run has no [`super::Service`]: it makes no surveys, and a test command succeeds even if
    /// no node answered it.
    pub no_service_evidence: bool,
    /// The recovery does not wait for earlier work to succeed again, and is never extended. Nor
    /// does the run wait for a crash after its last test command.
    pub short_recovery: bool,
    /// Network faults spare the hosts of test services.
    pub spared_test_hosts: bool,
    /// Without test commands, the recovery ignores ports and the health checks of containers.
    /// No health check is repeated after the last heal.
    pub no_node_surveys: bool,
    /// The final comparison does not wait until the recovery limit for an unavailable replica.
    pub short_comparison: bool,
    /// The workload `api` does not compare the blank lines of replies.
    pub no_blank_lines: bool,
    /// The final reads of transactions do not visit each node, and their staleness is not checked.
    pub no_convergence: bool,
    /// The draws of a traced run come from shared streams, and a clock read takes virtual time.
    pub shared_streams: bool,
    /// Unanswered requests are not repeated, and neither kills nor comparisons wait for a silent node.
    pub no_silences: bool,
    /// A loop of clock reads may always yield at the same read.
    pub even_yields: bool,
    /// Faults ignore the leader that trace events name.
    pub no_elections: bool,
    /// Faults also hit a service that only stops them.
    pub faulted_switches: bool,
    /// A scripted link fault without `links` prefers its first target, and ignores the others.
    pub loose_targets: bool,
    /// The request `setup` of `[client.http]` is not sent.
    pub no_http_setup: bool,
    /// Under the tracer, a delivered segment is acknowledged even if the reverse link is blocked.
    pub unblockable_acks: bool,
    /// Under the tracer, a fault on one of a node's processes counts although it may miss a daemon, and
    /// a graceful restart kills all processes when the first has exited.
    pub ignored_daemons: bool,
    /// The run waits for a recovery although crashes have left no quorum, and the final comparison
    /// ends at the first node that does not answer.
    pub waits_without_quorum: bool,
    /// A random fault may restart a node that nobody has asked anything for a long time.
    pub unasked_restarts: bool,
    /// Client programs use their own timeouts, which count as answers if they are short.
    pub own_timeouts: bool,
    /// Final reads look only for acknowledged writes, and read a node once if it has the key.
    pub acknowledged_only: bool,
    /// A single node draws faults between nodes, which are then skipped.
    pub peerless_faults: bool,
    /// Messages are duplicated without a limit on their rate.
    pub unlimited_duplicates: bool,
    /// A traced loop that only computes and reads the clock hardly lets time pass.
    pub undelayed_clock_loops: bool,
    /// With `availability`, partial partitions are not drawn, whatever the system file now promises.
    pub no_partial_partitions: bool,
    /// A JVM has no sites and no stacks, and the death of its threads is no violation.
    pub opaque_jvms: bool,
}

impl Manifest {
    pub fn quirks(&self) -> Quirks {
        let is_lockstep = self.scenario.mode == Mode::Lockstep;
        let predates_service = self.internal.service.is_none();
        let predates_quorum = self.internal.quorum.is_none();
        let availability = self.internal.availability;
        Quirks {
            no_stalls: !self.internal.draws_stalls,
            no_datagram_faults: !self.internal.draws_datagram_faults,
            host_paths: is_lockstep && self.internal.repeats_with.is_none(),
            host_mounts: is_lockstep && !self.internal.hides_computer,
            host_settings: is_lockstep && self.internal.host.is_none(),
            busy_polls: is_lockstep && !self.internal.awaits_events,
            short_port_wait: is_lockstep && !self.internal.awaits_events,
            digest_without_events: self.internal.digest_format.is_none_or(|it| it <= 1),
            no_service_evidence: predates_service,
            short_recovery: predates_service,
            spared_test_hosts: predates_service,
            no_node_surveys: !self.internal.surveys_nodes,
            short_comparison: !self.internal.awaits_replicas,
            no_blank_lines: !self.internal.compares_blank_lines,
            no_convergence: !self.internal.checks_convergence,
            no_silences: self.internal.silences.is_none(),
            shared_streams: is_lockstep && !self.internal.keys_draws,
            even_yields: is_lockstep && !self.internal.staggers_yields,
            no_elections: !self.internal.follows_elections,
            faulted_switches: !self.internal.follows_elections,
            loose_targets: !self.internal.follows_elections,
            no_http_setup: !self.internal.follows_elections,
            unblockable_acks: is_lockstep && !self.internal.drops_acks,
            ignored_daemons: is_lockstep && !self.internal.drops_acks,
            waits_without_quorum: predates_quorum,
            unasked_restarts: predates_quorum,
            own_timeouts: predates_quorum,
            acknowledged_only: predates_quorum,
            peerless_faults: predates_quorum,
            unlimited_duplicates: predates_quorum,
            undelayed_clock_loops: predates_quorum,
            no_partial_partitions: availability.is_some_and(|terms| !terms.partial_partitions),
            opaque_jvms: !self.internal.examines_jvms,
        }
    }

    /// Says that the run's history depends on its exact build, if it does.
    pub fn fragility(&self) -> Option<String> {
        let cause = match self.internal.unkeyed_programs.first() {
            Some(program) => format!("the Go runtime of {program} was not recognised"),
            None if self.quirks().shared_streams && self.traced_cpu_ms.is_some() => {
                "the run has the schedule of an earlier version".to_owned()
            }
            None => return None,
        };
        Some(format!("{cause}, so even a harmless change of the build may change the history"))
    }
}
