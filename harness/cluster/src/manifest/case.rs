//! What a run of a case of the Raft suite showed, beyond the ordinary checks.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaseResult {
    pub outcome: CaseOutcome,
    /// What happened, or what was missing.
    pub evidence: String,
    /// The cause in the signature, if the outcome is a failure.
    pub cause: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CaseOutcome {
    /// The script did not bring about its situation.
    Missed,
    /// Some node has no replica, so a minority of the nodes may be a majority of the replicas.
    LacksReplica,
    /// The implementation's design avoids the decisive step, or it promises nothing about it.
    Avoided,
    Held,
    Violated,
    /// A lack of progress, which may be chance if only one run shows it.
    Stalled,
    /// The same, but repetitions with other seeds went through the situation, and none stalled.
    StalledByChance,
    /// The same, and a deterministic repetition with another seed stalled too.
    StalledAgain,
}

impl CaseOutcome {
    /// Whether the run went through the situation.
    pub fn is_reached(self) -> bool {
        matches!(self, CaseOutcome::Held | CaseOutcome::Violated | CaseOutcome::StalledAgain)
    }

    /// What a stall is, given the outcomes of its repetitions. `None` is one that went wrong otherwise.
    pub fn of_stall(repetitions: &[Option<CaseOutcome>], is_deterministic: bool) -> CaseOutcome {
        use CaseOutcome::{Avoided, Held, Missed, Stalled, StalledAgain, StalledByChance};
        let went_through = |it: &Option<CaseOutcome>| matches!(it, Some(Held | Avoided));

        // In real time, a busy machine may explain any number of stalls.
        if repetitions.contains(&Some(Stalled)) && is_deterministic {
            StalledAgain
        } else if repetitions.iter().any(went_through)
            && repetitions.iter().all(|it| went_through(it) || *it == Some(Missed))
        {
            StalledByChance
        } else {
            Stalled
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CaseOutcome::{self, *};

    #[test]
    fn a_stall_is_chance_only_if_its_repetitions_make_progress() {
        assert_eq!(CaseOutcome::of_stall(&[Some(Missed), Some(Held)], true), StalledByChance);
        assert_eq!(CaseOutcome::of_stall(&[Some(Held), Some(Stalled)], true), StalledAgain);

        for repetitions in
            [&[][..], &[Some(Missed)], &[Some(Held), Some(Stalled)], &[Some(Held), None]]
        {
            assert_eq!(CaseOutcome::of_stall(repetitions, false), Stalled, "{repetitions:?}");
        }
    }
}
