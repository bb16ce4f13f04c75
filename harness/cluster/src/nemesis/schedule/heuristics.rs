//! The heuristics of fault schedules and clients, such as a bias towards faults on the
//! leader. Each can be switched off, so that `whitewater score` can measure its effect on
//! finding bugs.

use results::spelling;

macro_rules! heuristics {
    ($($variant:ident $name:literal $is_default:literal,)*) => {
        /// A heuristic. The list below describes each one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Heuristic { $($variant,)* }

        /// Each heuristic with its name, and whether it is on by default.
        const TABLE: &[(Heuristic, &str, bool)] = &[$((Heuristic::$variant, $name, $is_default),)*];
    };
}

// Each line has the name for `--heuristics`, and whether a plain run has the heuristic. Changing
// these defaults changes the schedule of every seed.
heuristics! {
    // A short run keeps to a few fault groups and triggers (Groce et al., ISSTA 2012).
    Swarm "focus" true,
    // Faults wait for an event, such as an election.
    Moments "moments" true,
    // Faults wait for an event that the previous fault leads to.
    Consequences "consequences" true,
    // A fault hits the previous one's node at the same time.
    Joins "joins" true,
    // An outage ends at an election or a snapshot.
    EarlyHeal "early-heal" true,
    // Half of the untriggered faults hit the leader.
    LeaderBias "leader-bias" true,
    // Kills fall between two effects or file operations.
    Halts "halts" true,
    // Kills interrupt an operator action.
    ActionCrash "action-crash" true,
    // A node returns from a long crash just as the leader crashes.
    RollingCrashes "rolling-crashes" true,
    // All idle clients act when a fault begins.
    Rush "rush" true,
    // Extra faults hit a node that has just voted, won, truncated, caught up or reconfigured.
    FollowUps "follow-ups" false,
    // Clients write through a new leader, and then read through the old one.
    Aim "aim" false,
    // Clients idle for random periods, because a steady load repairs stuck followers.
    Lulls "lulls" false,

    // `run::pace` selects these by the kind of system, so `all` does not switch them on.
    //
    // Servers without observers get long faults. Those runs also have a lower rate, a higher
    // recovery limit, and only partitions, kills and pauses.
    LongFaults "long-faults" false,
    LightLoad "light-load" false,
    LongRecovery "long-recovery" false,
    PlainFaults "plain-faults" false,
    // A fault waits for the cluster to recover from the previous one.
    Recover "recover" false,
    // For Maelstrom nodes: one node is isolated for long, and registers are read again.
    LongOutage "long-outage" false,
    Reread "reread" false,
    // A short disk stall precedes a kill.
    SlowSyncs "slow-syncs" false,

    // A search selects these: see `run::profile`. The seed chooses this part of its settings.
    DrawnSize "drawn-size" false,
    DrawnPace "drawn-pace" false,
    DrawnRate "drawn-rate" false,
    DrawnLength "drawn-length" false,
    DrawnFaults "drawn-faults" false,
    // The run keeps to the faults of a single node, or to one or two groups.
    LocalFaults "local-faults" false,
    NarrowFaults "narrow-faults" false,

    // Each seed of a random run replaces the first two with some of the others: see `run::profile`.
    DrawnStart "drawn-start" false,
    DrawnLoad "drawn-load" false,
    // The first fault begins with the workload.
    OpeningFault "opening-fault" false,
    // Both begin before the first election. Not with a client program, whose setup needs a leader.
    EarlyStart "early-start" false,
    // Clients skip most of their operations.
    Trickle "trickle" false,

    // The search of an unmodified server selects these.
    //
    // Most operator actions wait for a healthy cluster.
    CalmActions "calm-actions" false,
    // Clients pause between operations if the cluster does not recover.
    BackOff "back-off" false,

    // The second stage of a soak of the workload `api`: only kills, restarts and actions.
    Recoveries "recoveries" false,
    // Some or all transactions of the SQL client form rounds.
    Rounds "rounds" true,
    OnlyRounds "only-rounds" false,
    // Some runs of a search take a case of the Raft suite: see `run::situation`.
    Situations "situations" true,
}

impl Heuristic {
    pub fn name(self) -> &'static str {
        TABLE[self as usize].1
    }
}

/// Names in stored runs and soaks, which have no effect.
const REMOVED: [&str; 7] =
    ["logs", "messages", "feedback", "strikes", "states", "crash-points", "sites"];

/// The prefix that switches a heuristic off.
pub const OFF: &str = "no-";

/// A set of heuristics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heuristics(u64);

impl Default for Heuristics {
    fn default() -> Heuristics {
        Heuristics(
            TABLE.iter().map(|(it, _, is_default)| u64::from(*is_default) << *it as u32).sum(),
        )
    }
}

impl Heuristics {
    /// The defaults with these changes, in order: `NAME`, `no-NAME` or `all`.
    ///
    /// # Errors
    /// A name is unknown.
    pub fn parse(changes: &[String]) -> Result<Heuristics, String> {
        let mut set = Heuristics::default();
        for change in changes {
            let name = change.strip_prefix(OFF).unwrap_or(change);
            let is_in_all =
                |it: Heuristic| name != change || (it as u32) < Heuristic::LongFaults as u32;
            let named = TABLE.iter().filter(|it| it.1 == name || name == "all" && is_in_all(it.0));
            let bits: u64 = named.map(|it| 1 << it.0 as u32).sum();
            if bits == 0 && !REMOVED.contains(&name) {
                let hint = spelling::hint(name, names(), "docs/internals/search.md#heuristics");
                return Err(format!("no heuristic called `{name}`: {hint}"));
            }
            set.0 = if name == change { set.0 | bits } else { set.0 & !bits };
        }
        Ok(set)
    }

    #[must_use]
    pub fn without(self, heuristic: Heuristic) -> Heuristics {
        Heuristics(self.0 & !(1 << heuristic as u32))
    }

    pub fn has(self, heuristic: Heuristic) -> bool {
        self.0 & 1 << heuristic as u32 != 0
    }
}

/// The names of all heuristics.
pub fn names() -> impl Iterator<Item = &'static str> {
    TABLE.iter().map(|it| it.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(changes: &str) -> Result<Heuristics, String> {
        Heuristics::parse(&changes.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn later_changes_win() {
        let has = |set: Heuristics| [Heuristic::Joins, Heuristic::Aim].map(|it| set.has(it));
        assert_eq!(has(Heuristics::default()), [true, false]);
        assert_eq!(parse("all,no-joins").map(has), Ok([false, true]));
        assert_eq!(parse("aim,no-aim"), Ok(Heuristics::default()));
        assert!(parse("no-focos").unwrap_err().contains("`focos`: did you mean `focus`?"));
    }
}
