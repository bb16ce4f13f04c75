//! The settings that each seed draws, because neither the user nor the system file has fixed them.
//!
//! A scenario stores them as names among its `heuristics`, so that a user can switch each off. The
//! scenario of a run has the drawn values, and none of those names.

use super::heuristics::{Heuristic, Heuristics};

macro_rules! open {
    ($($(#[$doc:meta])* $field:ident: $marker:ident, fixed by $keys:expr;)*) => {
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Open { $($(#[$doc])* pub $field: bool,)* }

        impl Open {
            /// Has each setting for whose heuristic and scenario keys the predicate holds.
            fn each(has: impl Fn(Heuristic, &[&str]) -> bool) -> Open {
                Open { $($field: has(Heuristic::$marker, &$keys),)* }
            }

            /// Its form in a scenario.
            pub fn names(self) -> Vec<&'static str> {
                let all = [$((self.$field, Heuristic::$marker),)*];
                all.into_iter().filter(|it| it.0).map(|it| it.1.name()).collect()
            }
        }
    };
}

open! {
    size: DrawnSize, fixed by ["nodes", "byzantine"];
    pace: DrawnPace, fixed by ["fault_interval", "fault_duration"];
    rate: DrawnRate, fixed by ["rate"];
    length: DrawnLength, fixed by ["time_limit"];
    faults: DrawnFaults, fixed by ["faults"];
    /// Whether a fault or the workload precedes the first election.
    start: DrawnStart, fixed by [];
    /// Whether the clients are mostly idle.
    load: DrawnLoad, fixed by ["rate"];
    /// Whether faults outlast a slow failure detector. The other three apply only to such a run.
    long_faults: LongFaults, fixed by [];
    light_load: LightLoad, fixed by [];
    long_recovery: LongRecovery, fixed by [];
    plain_faults: PlainFaults, fixed by [];
}

impl Open {
    /// The settings that these scenario keys fix.
    pub fn fixed_by(given: &[&str]) -> Open {
        Open::each(|_, keys| keys.iter().any(|key| given.contains(key)))
    }

    /// Removes the open settings from a scenario's `heuristics`, and returns them.
    pub fn take(names: &mut Option<Vec<String>>) -> Open {
        let all = names.as_deref().unwrap_or_default();
        let heuristics = Heuristics::parse(all).unwrap_or_default();

        // Without `long-faults`, the name `plain-faults` is the result of a draw.
        let is_undrawn = all.iter().any(|it| it == Heuristic::LongFaults.name());
        let is_marker = |it: Heuristic| is_undrawn || it != Heuristic::PlainFaults;
        Open::each(|it, _| is_marker(it)).remove_from(names);
        Open::each(|it, _| is_marker(it) && heuristics.has(it))
    }

    pub fn remove_from(self, names: &mut Option<Vec<String>>) {
        let own = self.names();
        names.iter_mut().for_each(|all| all.retain(|name| !own.contains(&name.as_str())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_the_user_switches_off_is_not_open() {
        let names = "drawn-size drawn-rate aim plain-faults no-drawn-rate";
        let mut names = Some(Vec::from_iter(names.split(' ').map(str::to_owned)));
        assert_eq!(Open::take(&mut names), Open { size: true, ..Open::default() });
        assert_eq!(names.unwrap(), ["aim", "plain-faults", "no-drawn-rate"]);
    }
}
