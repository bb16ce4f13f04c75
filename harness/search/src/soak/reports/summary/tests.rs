use crate::soak::testing::summary;

#[test]
fn new_failures_come_first_with_their_seed_and_cell() {
    let summary = summary();
    assert_eq!((summary.outcome, summary.exit_code), ("failed", 1));
    let groups: Vec<_> = summary
        .groups
        .iter()
        .map(|group| (group.checks.join("+"), group.count, group.counting))
        .collect();
    assert_eq!(groups, [("linearizable".to_owned(), 2, 2), ("liveness".to_owned(), 1, 0)]);
    let first = &summary.groups[0].first;
    assert_eq!((first.run, first.seed, first.cell.as_str()), (7, 107, "cell=1"));
    assert_eq!(summary.groups[0].patterns.len(), 1);
    assert_eq!(summary.groups[1].known, ["bug <7>"]);
    assert_eq!(summary.known_failures[1].count, 0);
    let checks = &summary.cells[1].checks;
    assert_eq!((checks[0].name.as_str(), checks[0].violations), ("linearizable", 2));
}
