//! The faults and operations that a bug requires (its *needs*), and whether they preceded a
//! finding.
//!
//! Different bugs can have the same symptom, so a known failure can list its needs, and triage
//! compares them with the steps of a run. A shrunk scenario has one fault where others would do as
//! well, so needs name classes of faults, such as `any restart`.

use results::fault_group::Group;
use results::ops::{Effect, Reads};

pub use crate::system::Steps;

/// The faults after which a process starts again.
const RESTART: &str = "any restart";
/// The faults that let a node or a thread fall behind the others.
pub const DELAY: &str = "any delay";

/// One entry of a list of needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need<'a> {
    /// A kind, group or class of faults, or an action.
    Fault(&'a str),
    Operation(&'a str),
}

/// The class of a kind of fault. Each action is a class of its own.
pub fn class_of(fault: &str) -> &str {
    match Group::of_fault(fault) {
        Some(Group::Kill | Group::Restart) if !loses_data(fault) => RESTART,
        Some(Group::Pause | Group::Stall | Group::Partition | Group::Drop | Group::Delay) => DELAY,
        Some(Group::Restart | Group::Process) | None => fault,
        Some(group) => group.name(),
    }
}

fn loses_data(fault: &str) -> bool {
    matches!(fault, "restart-empty" | "restart-stale")
}

/// Whether a kind of fault supplies a need. Some faults restart or delay a node as a side effect.
pub fn supplies(fault: &str, need: &str) -> bool {
    let group = Group::of_fault(fault);
    let side_effect = match group {
        Some(group) if group.restarts_nodes() => Some(RESTART),
        Some(Group::Process) => Some(if fault == "process-kill" { RESTART } else { DELAY }),
        _ if fault == "disk-stall" => Some(DELAY),
        Some(Group::Disk) => Some(RESTART),
        _ => group.filter(|it| it.acts_on_peer_messages()).map(|_| DELAY),
    };
    [Some(fault), Some(class_of(fault)), group.map(Group::name), side_effect].contains(&Some(need))
}

/// Whether some fault can supply this need.
pub fn is_fault(need: &str) -> bool {
    [RESTART, DELAY].contains(&need)
        || need.starts_with("action-")
        || Group::ALL.iter().any(|it| it.name() == need)
        || super::by_name(need).is_some()
}

/// # Errors
/// No fault can supply this need.
pub fn check_fault(need: &str) -> Result<(), String> {
    is_fault(need).ok_or_else(|| {
        format!(
            "`needs` has `{}`, which is not `{RESTART}`, `{DELAY}`, an action, or a fault or group of `whitewater list faults`",
            need.escape_debug()
        )
    })
}

impl Steps {
    /// Its faults, and then its operations.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Need<'_>> {
        let faults = self.faults.iter().map(|it| Need::Fault(it));
        faults.chain(self.operations.iter().map(|it| Need::Operation(it)))
    }

    pub fn has(&self, need: Need<'_>) -> bool {
        match need {
            Need::Fault(need) => self.faults.iter().any(|it| supplies(it, need)),
            Need::Operation(need) => self.operations.iter().any(|it| it == need),
        }
    }

    pub fn meet(&self, needs: &Steps) -> bool {
        needs.iter().all(|it| self.has(it))
    }

    /// These needs as they apply to a run with these reads. Steps have no reads, so those are ignored,
    /// but only beside a write: without any operation, the needs would fit far more findings.
    #[must_use]
    pub fn without_reads(&self, reads: &Reads) -> Steps {
        let mut needs = self.clone();
        needs.operations.retain(|it| reads.effect_of_kind(it) != Effect::Read);
        if needs.operations.is_empty() { self.clone() } else { needs }
    }

    /// The needs that these steps do not supply.
    #[must_use]
    pub fn lack(&self, needs: &Steps) -> Steps {
        needs.iter().filter(|it| !self.has(*it)).collect()
    }

    /// The needs of a failure whose shrunk scenario has these steps.
    #[must_use]
    pub fn as_needs(&self) -> Steps {
        let general = self.iter().map(|it| match it {
            Need::Fault(fault) => Need::Fault(class_of(fault)),
            operation => operation,
        });
        general.collect()
    }
}

/// Keeps the first of equal needs.
impl<'a> FromIterator<Need<'a>> for Steps {
    fn from_iter<I: IntoIterator<Item = Need<'a>>>(needs: I) -> Steps {
        let mut steps = Steps::default();
        for need in needs {
            let (list, name) = match need {
                Need::Fault(name) => (&mut steps.faults, name),
                Need::Operation(name) => (&mut steps.operations, name),
            };
            if list.iter().all(|it| it != name) {
                list.push(name.to_owned());
            }
        }
        steps
    }
}

impl std::fmt::Display for Steps {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&[self.faults.clone(), self.operations.clone()].concat().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::steps;

    #[test]
    fn another_fault_of_the_same_class_supplies_a_need() {
        for (shrunk, run, lacking) in [
            ("kill-all, purge", "restart-graceful, publish, purge", ""),
            ("kill-one", "restart-empty", ""),
            ("restart-empty", "kill-one", "restart-empty"),
            ("pause-one", "disk-stall", ""),
            ("stall, kill-one", "partition-halves", "any restart"),
            ("action-scale, purge", "action-scale-one, publish", "action-scale, purge"),
            ("membership-remove", "membership-churn", ""),
        ] {
            assert_eq!(steps(run).lack(&steps(shrunk).as_needs()).to_string(), lacking);
        }
    }
}
