//! The code of the rules: a module for each invariant, and two for the samples of `status`.

mod commit_safety;
mod durable_before_sent;
mod election_safety;
mod exactly_once;
mod leader_append_only;
mod leader_completeness;
mod log_matching;
mod membership_safety;
mod monotonicity;
mod read_safety;
mod snapshot_matching;
mod state_machine_safety;
mod wrong_step;

pub(crate) mod log_samples;
pub(crate) mod monitor;
pub(crate) mod samples;
pub(crate) mod snapshot_causes;

use crate::invariants::input::gaps::Gaps;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::place::NodeIndex;
use crate::invariants::state::cluster::{Cluster, Emitted, Update};
use crate::invariants::table::Invariant;
use monitor::{AllTraces, Monitor, ObservedFact, Traced};

/// Generates the dispatch to each [`Monitor`].
macro_rules! monitors {
    ($($field:ident: $Monitor:ty,)*) => {
        #[derive(Debug, Default)]
        pub(crate) struct Monitors {
            $($field: $Monitor,)*
        }

        impl Monitors {
            /// The trace events that the invariant reads.
            pub fn events(invariant: Invariant) -> Vec<&'static str> {
                let all = [$((<$Monitor>::INVARIANT, <$Monitor>::EVENTS),)*].into_iter();
                all.filter(|(of, _)| *of == invariant).flat_map(|(_, events)| events).copied().collect()
            }

            /// The events that the invariant requires, and whether any node emitted each.
            pub fn needs(invariant: Invariant, emitted: &Emitted) -> Vec<(&'static str, bool)> {
                let all = [$((<$Monitor>::INVARIANT, <$Monitor>::needs(emitted)),)*].into_iter();
                all.filter(|(of, _)| *of == invariant).flat_map(|(_, needs)| needs).collect()
            }

            pub fn before(&mut self, traced: Traced<'_>) {
                $(self.$field.before(traced);)*
            }

            pub fn after(&mut self, traced: Traced<'_>, update: &Update) {
                $(self.$field.after(traced, update);)*
            }

            pub fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
                $(self.$field.fact(observed, coverage);)*
            }

            pub fn invalidate(&mut self, node: NodeIndex, incarnation: u32) {
                $(self.$field.invalidate(node, incarnation);)*
            }

            pub fn replace(&mut self, node: NodeIndex) {
                $(self.$field.replace(node);)*
            }

            pub fn forget_below(&mut self, floor: u64, all: AllTraces<'_>) {
                $(self.$field.forget_below(floor, all);)*
            }

            pub fn distrust(&mut self, cluster: &Cluster, gaps: &mut Gaps) {
                $(self.$field.distrust(cluster, gaps);)*
            }

            /// `log_gaps` is `all.gaps` plus the errors of log replay.
            pub fn finish(
                &mut self,
                invariant: Invariant,
                all: AllTraces<'_>,
                log_gaps: &Gaps,
                coverage: &mut Coverage,
            ) -> Judgement {
                let mut judgement = Judgement::valid();
                $(if invariant == <$Monitor>::INVARIANT {
                    let gaps = if <$Monitor>::NEEDS_LOGS { log_gaps } else { all.gaps };
                    judgement = judgement.and(self.$field.finish(AllTraces { gaps, ..all }));
                    self.$field.unchecked().into_iter().for_each(|it| coverage.remove(it));
                })*
                judgement
            }

            pub fn finish_facts(
                &mut self,
                invariant: Invariant,
                all: AllTraces<'_>,
                coverage: &mut Coverage,
            ) -> Judgement {
                let mut judgement = Judgement::valid();
                $(if invariant == <$Monitor>::INVARIANT {
                    judgement = judgement.and(self.$field.finish_facts(all, coverage));
                })*
                judgement
            }
        }
    };
}

// If two monitors of an invariant describe one event, the violation of the first one is kept.
monitors! {
    early_victory: election_safety::early_victory::EarlyVictory,
    torn_votes: election_safety::torn_votes::TornVotes,
    unelected: election_safety::unelected::UnelectedLeaders,
    election_safety: election_safety::ElectionSafety,
    leader_append_only: leader_append_only::LeaderAppendOnly,
    suffixes: log_matching::suffixes::Suffixes,
    log_matching: log_matching::LogMatching,
    stale_requests: leader_completeness::stale_requests::StaleRequests,
    leader_completeness: leader_completeness::LeaderCompleteness,
    state_machine_safety: state_machine_safety::StateMachineSafety,
    later_terms: commit_safety::later_terms::LaterTerms,
    uncommitted: commit_safety::uncommitted::UncommittedUses,
    commit_safety: commit_safety::CommitSafety,
    monotonicity: monotonicity::Monotonicity,
    early_requests: durable_before_sent::early_requests::EarlyRequests,
    truncations: durable_before_sent::truncations::Truncations,
    durable_before_sent: durable_before_sent::DurableBeforeSent,
    exactly_once: exactly_once::ExactlyOnce,
    outdated_campaigns: membership_safety::outdated_campaigns::OutdatedCampaigns,
    membership_safety: membership_safety::MembershipSafety,
    snapshot_matching: snapshot_matching::SnapshotMatching,
    read_safety: read_safety::ReadSafety,
}
