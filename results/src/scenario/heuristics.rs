//! The heuristics of fault schedules and clients, such as a bias towards faults on the leader, and
//! the settings that a seed may draw. Each can be switched off, so that `whitewater score` can
//! measure its effect on finding bugs.
//!
//! A scenario has [`Changes`]. Each seed replaces their [`Open`] settings by values, which leaves the
//! [`Heuristics`] of its run. This module serves the harness, and is not a stable API.

mod changes;
mod set;

pub use changes::{Change, Changes, each};
pub use set::{Named, Set};

use crate::named::named;

/// The heuristics that are on.
pub type Heuristics = Set<Heuristic>;
/// The settings that each seed draws, because neither the user nor the system file has fixed them.
pub type Open = Set<Drawn>;

macro_rules! switches {
    ($($type:ident),*) => {$(
        impl Named for $type {
            const ALL: &[$type] = $type::ALL;

            fn name(self) -> &'static str {
                self.name()
            }

            fn position(self) -> u32 {
                self as u32
            }
        }
    )*};
}

switches!(Heuristic, Drawn);

named! {
    /// A heuristic, with its name for `--heuristics`.
    Heuristic {
        /// A short run keeps to a few fault groups and triggers (Groce et al., ISSTA 2012).
        Swarm "focus",
        /// Faults wait for an event, such as an election.
        Moments "moments",
        /// Faults wait for an event that the previous fault leads to.
        Consequences "consequences",
        /// A fault hits the previous one's node at the same time.
        Joins "joins",
        /// An outage ends at an election or a snapshot.
        EarlyHeal "early-heal",
        /// Half of the untriggered faults hit the leader.
        LeaderBias "leader-bias",
        /// Kills fall between two effects or file operations.
        Halts "halts",
        /// Kills interrupt an operator action.
        ActionCrash "action-crash",
        /// A node returns from a long crash just as the leader crashes.
        RollingCrashes "rolling-crashes",
        /// All idle clients act when a fault begins.
        Rush "rush",
        /// Extra faults hit a node that has just voted, won, truncated, caught up or reconfigured.
        FollowUps "follow-ups",
        /// Clients write through a new leader, and then read through the old one.
        Aim "aim",
        /// Clients idle for random periods, because a steady load repairs stuck followers.
        Lulls "lulls",

        // `run::profile` selects the rest, by the kind of system, the search or the seed.

        /// Only partitions, kills and pauses. With `long-faults`, only in the runs that get those.
        PlainFaults "plain-faults",
        /// A fault waits for the cluster to recover from the previous one.
        Recover "recover",
        /// For Maelstrom nodes: one node is isolated for long.
        LongOutage "long-outage",
        /// For Maelstrom nodes: registers are read again under partitions.
        Reread "reread",
        /// A short disk stall precedes a kill.
        SlowSyncs "slow-syncs",

        /// The run keeps to the faults of a single node.
        LocalFaults "local-faults",
        /// The run keeps to one or two groups of faults.
        NarrowFaults "narrow-faults",

        /// The first fault begins with the workload.
        OpeningFault "opening-fault",
        /// Both begin before the first election. Not with a client program, whose setup needs a leader.
        EarlyStart "early-start",
        /// Clients skip most of their operations.
        Trickle "trickle",

        /// Most operator actions wait for a healthy cluster.
        CalmActions "calm-actions",
        /// Clients pause between operations if the cluster does not recover.
        BackOff "back-off",

        /// The second stage of a soak of the workload `api`: only kills, restarts and actions.
        Recoveries "recoveries",
        /// Some transactions of the SQL client form rounds.
        Rounds "rounds",
        /// All of them do.
        OnlyRounds "only-rounds",
        /// Some runs of a search take a case of the Raft suite: see `run::case`.
        Cases "situations",
    }
}

named! {
    /// A setting that a seed may draw, with its name for `--heuristics`.
    Drawn {
        /// The number of nodes.
        Size "drawn-size",
        /// The interval and the duration of faults.
        Pace "drawn-pace",
        /// The clients' rate.
        Rate "drawn-rate",
        /// The time limit.
        Length "drawn-length",
        /// Whether the run keeps to few groups of faults.
        Faults "drawn-faults",
        /// Whether a fault or the workload precedes the first election.
        Start "drawn-start",
        /// Whether the clients are mostly idle.
        Load "drawn-load",
        /// Whether faults outlast a slow failure detector.
        LongFaults "long-faults",
        /// A run with long faults gets a lower rate.
        LightLoad "light-load",
        /// A run with long faults gets a higher recovery limit.
        LongRecovery "long-recovery",
    }
}

impl Heuristic {
    /// Whether a plain run has it. Changing this changes the schedule of every seed.
    fn is_default(self) -> bool {
        use Heuristic::*;
        matches!(
            self,
            Swarm
                | Moments
                | Consequences
                | Joins
                | EarlyHeal
                | LeaderBias
                | Halts
                | ActionCrash
                | RollingCrashes
                | Rush
                | Rounds
                | Cases
        )
    }

    /// Whether `all` switches it on. The others suit only some systems or runs.
    fn is_in_all(self) -> bool {
        self.position() <= Heuristic::Lulls.position()
    }
}

impl Open {
    /// The settings that these scenario keys fix.
    pub fn fixed_by(given: &[&str]) -> Open {
        let keys = |drawn| -> &[&str] {
            match drawn {
                Drawn::Size => &["nodes", "byzantine"],
                Drawn::Pace => &["fault_interval", "fault_duration"],
                Drawn::Rate | Drawn::Load => &["rate"],
                Drawn::Length => &["time_limit"],
                Drawn::Faults => &["faults"],
                Drawn::Start | Drawn::LongFaults | Drawn::LightLoad | Drawn::LongRecovery => &[],
            }
        };
        Open::of(|it| keys(it).iter().any(|key| given.contains(key)))
    }
}
