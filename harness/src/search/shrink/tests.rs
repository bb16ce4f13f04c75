//! Shrinking against a runner that fails as its rules say.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use results::scenario::Draws;
use results::script::{FaultScript, OpScript};
use results::{Resolved, Span};
use serde_json::json;
use workloads::random::Stream;

use super::passes::shrink;
use super::shrinker::{Runner, Shrinker};
use super::trial::Tally;
use super::{real_time, smaller};
use crate::judge::signature::Signature;

/// Fails when `needs` says so; counts how often it is asked.
struct Fake<F> {
    needs: F,
    asked: AtomicU64,
}

impl<F: Fn(&Resolved) -> bool + Sync> Runner for Fake<F> {
    fn violates(&self, scenario: &Resolved, check: &Signature) -> Option<bool> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        Some(check.check() == "other" || (self.needs)(scenario))
    }
}

fn ms(ms: u64) -> Span {
    Span(Duration::from_millis(ms))
}

fn fault(id: u32, kind: &str, at_ms: u64, targets: &[&str]) -> FaultScript {
    serde_json::from_value(json!({
        "id": id, "kind": kind, "at": ms(at_ms), "for": "700ms", "targets": targets,
    }))
    .unwrap()
}

fn large() -> Resolved {
    let fault: Vec<FaultScript> = (0..30)
        .map(|id| match id % 3 {
            0 => fault(id, "kill-minority", 100 + u64::from(id) * 60, &["n1", "n4"]),
            1 => fault(id, "pause-one", 100 + u64::from(id) * 60, &["n2"]),
            _ => FaultScript {
                params: serde_json::from_value(json!({
                    "effect": "drop", "probability": 0.3,
                    "links": ["n1->n2", "n2->n1", "n2->n3", "n3->n2"],
                }))
                .unwrap(),
                ..fault(id, "drop-all", 100 + u64::from(id) * 60, &["n1", "n2", "n3"])
            },
        })
        .collect();
    let op = (0..200)
        .map(|number| OpScript {
            client: number % 5,
            at: ms(u64::from(number) * 10),
            f: "write".into(),
            key: Some(json!("k0")),
            value: json!(number),
            node: None,
        })
        .collect();
    Resolved {
        seed: Some(5),
        faults: vec!["none".into()],
        fault,
        op,
        time_limit: ms(4_000),
        ..Resolved::default()
    }
}

fn shrunk(needs: impl Fn(&Resolved) -> bool + Sync) -> (Resolved, u64) {
    let fake = Fake { needs, asked: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
    let least = shrink(&shrinker, large());
    assert!(shrinker.first_failing(std::slice::from_ref(&least)).is_some());
    (least, fake.asked.load(Ordering::Relaxed))
}

#[test]
fn what_does_not_matter_is_left_out() {
    let (least, asked) = shrunk(|scenario| {
        let kill = scenario
            .fault
            .iter()
            .any(|fault| fault.id == Some(6) && fault.targets.iter().any(|id| id.as_str() == "n1"));
        let has = |value: u64| scenario.op.iter().any(|op| op.value == json!(value));
        kill && has(17) && has(130)
    });
    assert_eq!(least.fault.len(), 1);
    assert_eq!(least.fault[0].targets, ["n1".into()]);
    assert_eq!(least.op.len(), 2);
    assert_eq!((least.nodes, least.clients), (3, 3), "clients 0 and 2 are left");
    assert!(least.time_limit.0 < Duration::from_secs(2), "{:?}", least.time_limit);
    assert!(asked < 250, "{asked} runs");
}

#[test]
fn where_everything_changes_fewer_faults_fail_with_other_seeds() {
    // What fails needs one fault, and a seed that depends on how many there are.
    let needs = |one: &Resolved| {
        let has = one.fault.iter().any(|fault| fault.id == Some(20));
        has && (one.seed.unwrap() + one.fault.len() as u64).is_multiple_of(5)
    };
    let with = |seeds: u64| {
        let fake = Fake { needs, asked: AtomicU64::new(0) };
        let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false).reseeding(seeds);
        let least = shrink(&shrinker, large());
        assert!(needs(&least));
        least.fault.len()
    };
    assert_eq!(with(5), 1);
    assert!(with(1) > 3, "one seed is not enough for that");
}

#[test]
fn options_are_lowered_so_that_fewer_operations_do() {
    let entries = |one: &Resolved| one.options["entries"].as_u64().unwrap_or(1_000) as usize;
    let needs = |one: &Resolved| one.op.len() >= entries(one) && one.options["chunk"] == 64;
    let fake = Fake { needs, asked: AtomicU64::new(0) };
    let names = ["chunk", "entries", "none"].map(str::to_owned);
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false).lowering(names.into());
    let options = [("chunk".to_owned(), json!(64)), ("entries".to_owned(), json!(10))];
    let least = shrink(&shrinker, Resolved { options: options.into(), ..large() });
    assert_eq!((least.op.len(), entries(&least)), (1, 1));
}

#[test]
fn choices_are_fixed_with_a_seed_that_fails_and_let_go_again() {
    let options = crate::system::Options::default();
    let needs = |one: &Resolved| match one.draws {
        Draws::ByTime => one.seed.unwrap().is_multiple_of(30),
        _ => one.seed.unwrap() % 10 == 5,
    };
    let fake = Fake { needs, asked: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
    let quick = Resolved { recovery_limit: ms(900), ..large() };
    let steady = smaller::steadied(&shrinker, &quick, &options, 0).unwrap();
    assert_eq!((steady.draws, steady.seed, &steady.op), (Draws::ByTime, Some(30), &quick.op));
    let again = smaller::steadied(&shrinker, &quick, &options, 1).unwrap();
    assert_eq!(again.seed, Some(60), "another turn has other seeds");
    let free = smaller::released(&shrinker, steady, ms(45_000));
    assert_eq!((free.draws, free.seed), (Draws::ByNumber, Some(35)));
    assert_eq!(free.recovery_limit, ms(45_000));
}

#[test]
fn links_and_probabilities_are_cut_down() {
    let (least, _) = shrunk(|scenario| {
        scenario.fault.iter().any(|fault| {
            let links = fault.params.get("links").and_then(|links| links.as_array());
            links.is_some_and(|links| links.contains(&json!("n3->n2")))
        })
    });
    let [fault] = least.fault.as_slice() else { panic!("{:?}", least.fault) };
    assert_eq!(fault.params["links"], json!(["n3->n2"]));
    assert_eq!(fault.params["probability"], json!(1.0));
    assert_eq!(fault.targets, ["n3".into()]);
    assert_eq!(least.op.len(), 1, "one operation, else clients would do what the seed says");
}

#[test]
fn a_loss_on_one_link_becomes_single_messages() {
    let (least, _) = shrunk(|scenario| {
        scenario.fault.iter().any(|fault| {
            let of = |key: &str| fault.params.get(key).and_then(|list| list.as_array());
            of("links").is_some_and(|links| links.contains(&json!("n1->n2")))
                || of("messages").is_some_and(|list| {
                    list.contains(&json!("n1->n2#3")) && list.contains(&json!("n1->n2#11"))
                })
        })
    });
    assert_eq!(least.fault[0].params["messages"], json!(["n1->n2#3", "n1->n2#11"]));
}

#[test]
fn the_same_scenario_is_not_run_twice_and_another_check_does_not_count() {
    let fake = Fake { needs: |_: &Resolved| false, asked: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
    for _ in 0..3 {
        assert!(shrinker.first_failing(&[large()]).is_none());
    }
    assert_eq!((fake.asked.load(Ordering::Relaxed), shrinker.runs()), (1, 1));
}

#[test]
fn an_interrupt_keeps_the_best_so_far() {
    let fake = Fake { needs: |s: &Resolved| s.op.len() >= 3, asked: AtomicU64::new(0) };
    let stop = || fake.asked.load(Ordering::Relaxed) >= 12;
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 1, &stop);
    let least = shrink(&shrinker, large());
    assert!(least.op.len() >= 3 && least.fault.is_empty(), "{}", least.op.len());
}

/// In real time: fails now and then.
struct Moody<F> {
    /// How often it fails, of 100 runs.
    percent: F,
    runs: AtomicU64,
}

impl<F: Fn(&Resolved) -> u64 + Sync> Runner for Moody<F> {
    fn violates(&self, scenario: &Resolved, _: &Signature) -> Option<bool> {
        let run = self.runs.fetch_add(1, Ordering::Relaxed);
        let percent = (self.percent)(scenario) as f64;
        Some(Stream::new(7, "moody").at(run).chance(percent / 100.0))
    }
}

fn has(scenario: &Resolved, id: u32) -> bool {
    scenario.fault.iter().any(|fault| fault.id == Some(id))
}

#[test]
fn in_real_time_the_cheapest_part_that_still_fails_is_gone_on_with() {
    let whole = Resolved { op: Vec::new(), ..large() };
    let found_at = Some(Duration::from_millis(700));
    let cuts = real_time::cuts(whole.clone(), found_at);
    let sizes: Vec<_> =
        cuts.iter().map(|cut| (cut.time_limit.0.as_millis(), cut.rate, cut.fault.len())).collect();
    assert_eq!(
        sizes,
        [(1201, Some(100.0), 19), (1201, None, 19), (4000, Some(100.0), 30), (4000, None, 30)]
    );
    assert_eq!(real_time::cuts(whole, None).len(), 2);
    let reproduced = |percent: &(dyn Fn(&Resolved) -> u64 + Sync), runs_max: u64| {
        let runner = Moody { percent, runs: AtomicU64::new(0) };
        let should_stop = || runner.runs.load(Ordering::Relaxed) >= runs_max;
        real_time::reproduce(&cuts, &Shrinker::new(&runner, &"wanted".into(), 1, &should_stop))
    };
    assert_eq!(reproduced(&|_| 60, 1_000).unwrap().scenario, cuts[0]);
    // Only clients without a limit provoke it.
    let found = reproduced(&|one| if one.rate.is_none() { 60 } else { 0 }, 1_000).unwrap();
    assert_eq!((found.scenario, found.tally.failed), (cuts[1].clone(), 2));
    let tally = reproduced(&|_| 0, 40).unwrap_err();
    assert_eq!((tally.runs, tally.failed), (40, 0));
}

#[test]
fn in_real_time_what_matters_is_kept() {
    let whole = Resolved { op: Vec::new(), rate: Some(100.0), ..large() };
    let percent = |one: &Resolved| if has(one, 6) && has(one, 15) { 70 } else { 2 };
    let runner = Moody { percent, runs: AtomicU64::new(0) };
    let kept = Mutex::new(Vec::new());
    let keep = |best: &Resolved, tally: Tally| kept.lock().unwrap().push((best.clone(), tally));
    let tries = Tally { runs: 10, failed: 7 }.tries();
    let shrinker =
        Shrinker::new(&runner, &"wanted".into(), 1, &|| false).trying(tries).kept_by(&keep);
    let least = real_time::shrink(&shrinker, whole);
    assert!(has(&least, 6) && has(&least, 15), "{:?}", least.fault);
    assert!(least.fault.len() <= 3 && least.clients < 5, "{least:?}");
    assert!(shrinker.runs() < 400, "{} runs", shrinker.runs());
    let trail = shrinker.into_trail();
    assert_eq!(trail, kept.into_inner().unwrap(), "every new best is handed over");
    assert_eq!(trail.last().unwrap().0, least);
}
