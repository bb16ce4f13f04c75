//! Swarm testing (Groce et al., ISSTA 2012): restricts a short run to a few fault groups and
//! predefined triggers (*moments*).
//!
//! A bug that needs two particular faults to overlap is rarely hit when all kinds are drawn. A run
//! that is too short to inject every kind therefore uses a subset that its seed selects. Over many
//! seeds every combination occurs, and it occurs repeatedly within its run.

use results::fault_group::Group;
use workloads::random::Stream;

use super::Pace;
use super::moments::Moment;
use crate::nemesis::FaultKind;

/// Share of unrestricted runs, since some bugs need many different faults.
const UNFOCUSED_SHARE: f64 = 0.2;
/// The number of fault groups in a focused run.
const GROUPS: std::ops::Range<u64> = 2..6;
/// A focused run always has one of these groups. Otherwise the leader would never change.
const LEADER_CHANGES: &[Group] = &[Group::Kill, Group::Partition, Group::Pause, Group::Transfer];
/// [`CHANGE_SHARE`] of focused runs also have one of these groups. Otherwise few faults would
/// overlap a reconfiguration, a leadership transfer or a Byzantine fault.
const CHANGES: &[Group] = &[Group::Membership, Group::Transfer, Group::Twins, Group::Lie];
const CHANGE_SHARE: f64 = 0.4;
/// A group's weight is its number of kinds, but at least this.
const WEIGHT_MIN: usize = 3;
/// The number of moments in a focused run.
const MOMENTS: std::ops::Range<u64> = 1..7;

/// The fault kinds and moments of a run.
pub struct Swarm {
    /// A kind is repeated according to its weight.
    pub kinds: Vec<&'static FaultKind>,
    pub moments: Vec<&'static Moment>,
}

/// Draws the focus of a seed. A run that is long enough to inject every kind is not restricted.
pub fn focus(
    seed: u64,
    kinds: Vec<&'static FaultKind>,
    moments: &[&'static Moment],
    pace: Pace,
) -> Swarm {
    let moments = moments.to_vec();
    let fault_count = pace.length.as_nanos() / pace.interval.as_nanos().max(1);
    let mut draw = Stream::new(seed, "nemesis-focus").at(0);
    if fault_count >= kinds.len() as u128 || draw.chance(UNFOCUSED_SHARE) {
        return Swarm { kinds, moments };
    }

    let (groups_kept, moments_kept) = (draw.range(GROUPS) as usize, draw.range(MOMENTS) as usize);
    let mut groups: Vec<Option<Group>> = kinds.iter().map(|kind| kind.group).collect();
    // The initial order affects the shuffle, so changing it would change every seed's focus.
    groups.sort_unstable_by_key(|group| group.map(Group::name));
    groups.dedup();
    draw.shuffle(&mut groups);

    let mut move_up = |to: usize, any_of: &[Group]| {
        let found = groups
            .iter()
            .skip(to)
            .position(|group| group.is_some_and(|group| any_of.contains(&group)));
        if let Some(at) = found {
            groups.swap(to, to + at);
        }
    };
    move_up(0, LEADER_CHANGES);
    if draw.chance(CHANGE_SHARE) {
        move_up(1, CHANGES);
    }
    groups.truncate(groups_kept);

    let mut moments_chosen = moments;
    draw.shuffle(&mut moments_chosen);
    moments_chosen.truncate(moments_kept);

    let mut kept: Vec<&'static FaultKind> = Vec::new();
    for group in groups {
        let of_group = kinds.iter().copied().filter(|kind| kind.group == group);
        let count = of_group.clone().count().max(WEIGHT_MIN);
        kept.extend(of_group.cycle().take(count));
    }
    Swarm { kinds: kept, moments: moments_chosen }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::super::moments;
    use super::*;
    use crate::nemesis::all;

    fn pace(length_s: u64) -> Pace {
        let interval = Duration::from_millis(300);
        Pace { length: Duration::from_secs(length_s), interval, duration: interval }
    }

    fn groups(focus: &Swarm) -> BTreeSet<Group> {
        focus.kinds.iter().filter_map(|kind| kind.group).collect()
    }

    #[test]
    fn short_runs_have_few_groups_and_cover_every_pair() {
        let moments = moments::of_family("raft");
        let every = groups(&focus(0, all(), &moments, pace(600)));
        let mut pairs = BTreeSet::new();
        let mut sizes = BTreeSet::new();
        for seed in 0..1_000 {
            let focus = focus(seed, all(), &moments, pace(4));
            let groups = groups(&focus);
            assert!(
                LEADER_CHANGES.iter().any(|group| groups.contains(group)),
                "seed {seed}: {groups:?}"
            );
            assert!(!focus.moments.is_empty());
            sizes.insert(groups.len());
            if groups.len() < every.len() {
                pairs.extend(groups.iter().flat_map(|a| groups.iter().map(move |b| (*a, *b))));
            }
        }
        assert_eq!(sizes, [2, 3, 4, 5, every.len()].into());
        assert_eq!(pairs.len(), every.len() * every.len());
    }

    #[test]
    fn a_long_run_is_not_restricted() {
        let moments = moments::of_family("raft");
        for seed in 0..20 {
            let focus = focus(seed, all(), &moments, pace(60));
            assert_eq!((focus.kinds.len(), focus.moments), (all().len(), moments.clone()));
        }
    }
}
