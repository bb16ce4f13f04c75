//! Records, plans and summaries for the unit tests of soaks, and of the commands that show them.

use std::collections::BTreeSet;

use judge::testing::known;
use judge::triage::finding::StoredFinding;
use results::{Overall, Settings};

use super::cell::Cell;
use super::criteria::Criteria;
use super::plan::{Plan, Shard};
use super::reports::summary::{State, Summary};
use super::store::log::{Omitted, Record, ShrinkResult};
use super::tally::Tally;

/// The defaults of the flags.
pub(crate) const DEFAULTS: Criteria =
    Criteria { undecided_max: 0.01, runs_min: 0, allows_doubts: false };

/// A record with this verdict and these violated checks.
pub fn record(run: u64, verdict: Overall, violated: &[&str]) -> Record {
    let cause = |it: &&str| StoredFinding { signature: (*it).into(), ..StoredFinding::default() };
    Record {
        run,
        origin: None,
        is_steered: false,
        masked_reason: None,
        work: None,
        cost_ms: None,
        wall_ms: None,
        omitted: Omitted::new(),
        last_burst: BTreeSet::new(),
        refused: BTreeSet::new(),
        hang: None,
        suspicions: Vec::new(),
        case_missed: None,
        is_starved: false,
        base: None,
        cpu_ms: None,
        node_cpu: None,
        cell: 0,
        seed: 100 + run,
        system: "1.0".to_owned(),
        verdict,
        violated: violated.iter().map(|name| (*name).to_owned()).collect(),
        causes: violated.iter().map(cause).collect(),
        further: Vec::new(),
        ties: 0,
        suspects: None,
        experiment: None,
        undecided: Vec::new(),
        cut_short: false,
        reason: String::new(),
        ok: 300,
        ok_under_faults: None,
        disruption: None,
        faults: None,
        ineffective_groups: None,
        p99_ms: None,
        outage_ms: None,
        ok_per_second: None,
        ended_unix_ms: 5,
        exercised: None,
        kept: None,
    }
}

/// A run that failed with these signatures.
pub fn failed(run: u64, signatures: &[&str]) -> Record {
    let cause = |text: &&str| StoredFinding {
        signature: (*text).into(),
        reason: format!("why {text}"),
        ..StoredFinding::default()
    };
    let causes: Vec<StoredFinding> = signatures.iter().map(cause).collect();
    let checks = BTreeSet::from_iter(causes.iter().map(|cause| cause.signature.check()));
    let record = record(run, Overall::Violation, &Vec::from_iter(checks));
    Record { causes, ..record }
}

/// A plan whose cells all have the default scenario.
pub fn plan(cells: usize, runs: Option<u64>, shard: Shard) -> Plan {
    let cell = |at| Cell {
        name: format!("cell={at}"),
        scenario: Settings::default(),
        given: None,
        directory: None,
        stored_heuristics: None,
    };
    let cells = (0..cells).map(cell).collect();
    Plan { cells, first_seed: 100, is_seed_given: true, runs, shard, ..Plan::empty(0) }
}

/// The summary of runs with these signatures. `crash: gap` is a known failure, whose entry also
/// accepts a violation of the `replicas` check.
pub fn summary_of(runs: &[&[&str]]) -> Summary {
    let entry = "[[failure]]\nsignature = 'crash: gap'\nchecks = ['replicas']\nreason = 'bug 7'\n\
                 until = 2999-01-31\n";
    let plan = plan(1, None, Shard::WHOLE);
    let mut tally = Tally::new(1, known(entry).unwrap());
    for (run, signatures) in (0..).zip(runs) {
        let kept = Some(format!("kept/{run}").into());
        tally.add(&Record { kept, ..failed(run, signatures) }, &plan.cells[0].name);
    }
    Summary::new(&plan, &tally, State::Ended, 1_801_396_800_000, DEFAULTS)
}

/// A summary with a new failure, a known one, an unused entry, and an undecided run.
pub fn summary() -> Summary {
    let known = known(
        "[[failure]]\nchecks = [\"liveness\"]\nreason = \"bug <7>\"\nuntil = 2999-01-31\n\
         [[failure]]\nchecks = [\"log-matching\"]\nreason = \"bug 8\"\nuntil = 2999-01-31\n",
    );
    let plan = plan(2, None, Shard::WHOLE);
    let mut tally = Tally::new(2, known.unwrap());
    tally.caveats.insert("n1 wrote /srv/db".to_owned());
    tally.add_checks(0, ["linearizable", "liveness"].map(str::to_owned));
    for run in 0..100 {
        let (verdict, violated): (_, &[&str]) = match run {
            7 | 9 => (Overall::Violation, &["linearizable"]),
            11 => (Overall::Violation, &["liveness"]),
            13 => (Overall::Unknown, &[]),
            _ => (Overall::Valid, &[]),
        };
        let mut record = record(run, verdict, violated);
        record.cell = plan.cell_of(run);
        record.reason = if violated.is_empty() { String::new() } else { format!("a | b <{run}") };
        record.causes.iter_mut().for_each(|it| it.reason.clone_from(&record.reason));
        record.kept = (run == 9).then(|| "failures/linearizable/9".into());
        if run == 13 {
            record.undecided = vec!["vacuity".to_owned()];
        }
        tally.add(&record, &plan.cells[record.cell].name);
    }
    tally.add_shrink_result(ShrinkResult {
        run: 7,
        violated: vec!["linearizable".to_owned()],
        signature: "linearizable".into(),
        runs: 3,
        failed: 3,
        shrunk: Some("failures/linearizable/shrunk.toml".into()),
        fault_events: 2,
        operations: 7,
        ..ShrinkResult::default()
    });
    Summary::new(&plan, &tally, State::Ended, 1_801_396_800_000, DEFAULTS)
}
