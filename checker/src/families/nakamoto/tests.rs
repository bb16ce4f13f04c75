use std::time::Duration;

use super::*;
use crate::families::testing::{cluster, judged, traces};
use crate::families::{Property, Setting};

const SIX: Confirmation = Confirmation::new(6, Duration::from_secs(1));

fn outcome(property: &Property, text: &str) -> String {
    let setting = Setting { confirmation: Some(SIX), has_settled: true, ..cluster(2) };
    let text = format!("n1 tip slot=3 value=a work=8; {text}");
    judged(property, &traces(&FAMILY, setting, &text))
}

#[test]
fn work_decreases_only_at_a_restart() {
    let most_work = |text| outcome(&most_work::PROPERTY, text);
    assert_eq!(most_work("n1 tip slot=3 value=b work=8; n1 tip slot=2 value=c work=9"), "valid");
    assert_eq!(most_work("n1 start; n1 tip slot=0 value=g work=2"), "valid");
    let why = "violation: n1 left a chain with work 8 for one with work 7";
    assert_eq!(most_work("n1 tip slot=4 value=b work=7"), why);
}

#[test]
fn a_reorganisation_stays_above_the_declared_depth() {
    let depth = |text| outcome(&confirmation_depth::PROPERTY, text);
    assert_eq!([depth(""), depth("n1 reorg slot=2 depth=5")], ["valid"; 2]);
    assert!(depth("n1 reorg slot=2 depth=6").starts_with("violation: n1 gave up 6 blocks"));
    let undeclared = traces(&FAMILY, cluster(1), "n1 tip slot=1 value=a work=4");
    assert!(judged(&confirmation_depth::PROPERTY, &undeclared).starts_with("unknown"));
    assert!(judged(&convergence::PROPERTY, &undeclared).starts_with("unknown"));
}

#[test]
fn a_change_of_branch_without_any_reorg_event_is_never_valid() {
    let depth = |text: &str| outcome(&confirmation_depth::PROPERTY, text);
    let other = "n1 tip slot=3 value=b work=9";
    assert!(depth(other).ends_with("the node traces no `reorg`"));
    assert_eq!(depth(&format!("{other}; n1 reorg slot=3 depth=1")), "valid");
    assert_eq!(depth(&format!("n1 start; {other}; {other}; n1 tip slot=4 value=c")), "valid");
}

#[test]
fn all_nodes_end_on_the_chain_with_most_work() {
    let converged = |text: &str| outcome(&convergence::PROPERTY, text);
    let behind = "n1 tip slot=8 value=d work=18; n2 tip slot=2 value=b work=6";
    let why = "violation: n2 ended on a chain with work 6, and n1 with work 18";
    assert_eq!(converged(behind), why);
    assert_eq!(converged(&format!("{behind}; n2 tip slot=8 value=d work=18")), "valid");
    let in_flight = format!("{behind}; n2 tip slot=3 value=a work=8");
    for undecided in ["", "n2 tip slot=3 value=c work=8", &in_flight, &format!("{behind}; n2 GAP")]
    {
        assert!(converged(undecided).starts_with("unknown"), "{undecided}");
    }
}

#[test]
fn faults_without_a_quiet_time_between_them_are_one_disturbance() {
    let tolerates = |faults: &[(u64, u64)]| {
        let seconds = Duration::from_secs;
        SIX.tolerates(faults.iter().map(|&(from, to)| seconds(from)..seconds(to)).collect())
    };
    assert!(tolerates(&[]) && tolerates(&[(8, 13), (0, 5), (1, 2)]));
    assert!(!tolerates(&[(0, 6)]) && !tolerates(&[(0, 3), (2, 6)]));
    assert!(!tolerates(&[(0, 4), (1, 2), (6, 7)]));
}

#[test]
fn a_shorter_chain_with_as_much_work_is_not_behind() {
    let tips = "n1 tip slot=2 value=b work=18; n2 tip slot=8 value=d work=18";
    assert!(outcome(&convergence::PROPERTY, tips).starts_with("unknown"));
}
