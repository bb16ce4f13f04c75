use cluster::nemesis::episode::SURVEY;
use proptest::prelude::*;
use results::scenario::Episode;

use super::*;

fn names<const N: usize>(all: [&str; N]) -> BTreeSet<String> {
    all.map(str::to_owned).into()
}

fn log(played: Vec<Played>) -> Log {
    let menu = Menu {
        operations: names(["get", "put"]),
        subjects: names(["restart"]),
        faults: names(["kill-one", "disk-stall"]),
        aftermaths: [Aftermath::Read, Aftermath::Restart].into(),
        ..Menu::default()
    };
    Log { menu, played, ..Log::default() }
}

/// What a product does. It never reaches `rare` again, and its disk cannot stall.
fn perform(episode: Episode) -> Played {
    let points = match episode.subject.as_str() {
        _ if episode.point.is_some() => names([]),
        "get" => names(["tick", "lookup"]),
        "put" => names(["tick", "lookup", "apply+unlock.1", "sync wal", "rare"]),
        "restart" => names(["tick", "replay"]),
        _ => names(["tick", "sync wal"]),
    };
    Played {
        is_reached: episode.point.as_ref().is_some_and(|it| it != "rare"),
        rivals: episode.rivals.iter().filter(|it| *it != "disk-stall").cloned().collect(),
        aftermath: Some(episode.aftermath),
        points,
        episode,
        time: 0,
    }
}

fn surveyed() -> Ledger {
    let calm = |name: &str| Episode { subject: name.into(), ..Episode::default() };
    let mut ledger = Ledger::default();
    ledger.add(&log([IDLE, "get", "put", "restart"].map(calm).map(perform).into()), true);
    ledger
}

fn searched(seeds: std::ops::Range<u64>) -> Ledger {
    let mut ledger = surveyed();
    for seed in seeds {
        ledger.add(&log(ledger.plan(seed).into_iter().map(perform).collect()), true);
    }
    ledger
}

fn stored(ledger: &Ledger) -> Ledger {
    serde_json::from_str(&serde_json::to_string(ledger).unwrap()).unwrap()
}

#[test]
fn a_search_surveys_first_also_with_a_stored_ledger() {
    for ledger in [Ledger::default(), stored(&searched(0..3))] {
        assert_eq!(Vec::from_iter(ledger.plan(1).into_iter().map(|it| it.subject)), [SURVEY]);
    }
}

#[test]
fn the_code_of_an_idle_cluster_is_no_point_but_its_file_operations_are() {
    let plans = (0..5).flat_map(|seed| surveyed().plan(seed));
    let points = BTreeSet::from_iter(plans.filter_map(|it| it.point));
    assert_eq!(points, names(["apply+unlock.1", "lookup", "rare", "replay", "sync wal"]));
}

#[test]
fn only_what_happened_is_covered() {
    let coverage = searched(0..60).coverage();
    // `rare` is set aside. That leaves five points of subjects, each with three of four rivals.
    assert_eq!(coverage.triples[0], 15, "{coverage:?}");
    assert_eq!(coverage.subjects["put"], [3, 3]);
    let never = ["get", "put", "restart"].map(|it| (it.to_owned(), "disk-stall".to_owned()));
    assert_eq!(coverage.never, never.into());
    assert!(
        coverage
            .headline()
            .ends_with("never: get with disk-stall, put with disk-stall, restart with disk-stall")
    );
}

#[test]
fn a_point_that_is_missed_repeatedly_is_set_aside() {
    let episode =
        Episode { subject: "put".into(), point: Some("rare".into()), ..Episode::default() };
    let misses = log(vec![perform(episode); MISSES_MAX as usize]);
    let points = [false, true].map(|counts_misses| {
        let mut ledger = surveyed();
        ledger.add(&misses, counts_misses);
        ledger.coverage().points
    });
    assert_eq!(points, [5, 4]);
}

#[test]
fn uncovered_pairs_come_first() {
    let mut ledger = surveyed();
    let rivals = Vec::from_iter(ledger.rival_names().cloned());
    for (name, point) in ledger.subjects.values_mut().flat_map(|it| &mut it.points) {
        point.rivals.extend(rivals.iter().filter(|_| name != "replay").cloned());
    }
    let count = |ledger: &Ledger| {
        let plans = (0..20).flat_map(|seed| ledger.plan(seed));
        plans.filter(|it| it.point.as_deref() == Some("replay")).count()
    };
    assert!(count(&ledger) > 3 * count(&surveyed()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn merging_is_commutative_and_idempotent_and_loses_no_rival(a in 0..1_000_u64, b in 0..1_000_u64) {
        let [a, b] = [a, b].map(|seed| stored(&searched(seed..seed + 1)));
        let merged = |mut own: Ledger, other: &Ledger| {
            own.merge(other.clone());
            own
        };
        let both = merged(a.clone(), &b);
        prop_assert_eq!(&both, &merged(b.clone(), &a));
        prop_assert_eq!(&both, &merged(both.clone(), &a));
        for (subject, own) in a.subjects.iter().chain(&b.subjects) {
            for (name, point) in &own.points {
                prop_assert!(point.rivals.is_subset(&both.subjects[subject].points[name].rivals));
            }
        }
    }
}
