//! A waiver must not mask other anomalies. Compares waivers with the levels that allow exactly the
//! waived anomalies.

use super::super::verify::check_cycle;
use super::super::{InitialState, Isolation, Level, Requirement, Waivers};
use super::levels::stale_histories;
use super::oracle::{Keys, judge, recorded};

#[test]
fn waiving_an_absent_anomaly_passes_no_violation() {
    for keys in [Keys::Lists, Keys::Registers] {
        for history in stale_histories(keys) {
            let required = Requirement::new(&[], "G1".parse().unwrap());
            let all = recorded(keys, &history).assess(required, &InitialState::Empty, &|| false);
            let passes = judge(keys, &history, Isolation::default()).holds == Some(true);
            assert_eq!(all.unwrap()[0].judgement.holds == Some(true), passes, "{history:?}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn waiving_the_difference_between_two_levels_gives_the_weaker_one() {
    let all_rw = "G2,G-single,G-nonadjacent,lost-update,internal";
    for (strong, names, weak) in [
        (Level::Serializable, "G2", Level::SnapshotIsolation.into()),
        (Level::Serializable, "G2,G-nonadjacent", Isolation::ParallelSnapshotIsolation),
        (Level::Serializable, all_rw, Level::ReadCommitted.into()),
        (
            Level::StrictSerializable,
            "G2,G2-process,G2-realtime",
            Level::StrongSnapshotIsolation.into(),
        ),
    ] {
        let waivers: Waivers = names.split(',').map(|it| it.parse::<Waivers>().unwrap()).collect();
        let required = Requirement::new(&[strong.into()], waivers);
        for keys in [Keys::Lists, Keys::Registers] {
            let mut passed = 0;
            for history in stale_histories(keys) {
                let all =
                    recorded(keys, &history).assess(required, &InitialState::Empty, &|| false);
                let one = all.unwrap().remove(0);
                let both = one.judgement.holds.zip(judge(keys, &history, weak).holds);
                assert!(both.is_none_or(|(a, b)| a == b), "{names}: {history:?} {one:?}");
                for finding in &one.judgement.findings {
                    assert!(!waivers.contains(&finding.name));
                    assert!(finding.reasons.is_empty() || check_cycle(finding).is_ok());
                }
                passed += u32::from(one.judgement.holds == Some(true) && !one.waived.is_empty());
            }
            assert!(passed > 0, "{names} {keys:?}");
        }
    }
}
