//! Tests of the passes and oracles, against fake runners.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use judge::signature::Signature;
use judge::triage::statistics::Rate;
use results::scenario::{Draws, Episode};
use results::script::{ScriptedFault, ScriptedOp};
use results::{Settings, Span};
use serde_json::json;
use workloads::random::Stream;

use super::passes::reduce;
use super::shrinker::{Oracle, Runner, Shrinker};
use super::{real_time, seed_search};
use crate::executor::early_stop::Question;

/// A deterministic runner that counts its runs.
struct Fake<F> {
    fails: F,
    runs: AtomicU64,
}

impl<F: Fn(&Settings) -> bool + Sync> Runner for Fake<F> {
    fn violates(
        &self,
        scenario: &Settings,
        Question { failure: check, .. }: Question<'_>,
    ) -> Option<bool> {
        self.runs.fetch_add(1, Ordering::Relaxed);
        Some(check.check() == "other" || (self.fails)(scenario))
    }
}

/// The candidate with seed 1 fails, and any other runs until it is cancelled.
struct Endless;

impl Runner for Endless {
    fn violates(&self, scenario: &Settings, question: Question<'_>) -> Option<bool> {
        while scenario.seed != Some(1) && !(question.is_cancelled)() {
            std::thread::yield_now();
        }
        (scenario.seed == Some(1)).then_some(true)
    }
}

#[test]
fn a_failure_cancels_the_later_candidates_of_its_batch() {
    let shrinker = Shrinker::new(&Endless, &Signature::default(), 3, &|| false);
    let candidates = [1, 2, 3].map(|seed| Settings { seed: Some(seed), ..large() });
    assert_eq!(shrinker.first_failing(&candidates), Some(0));
    assert_eq!((shrinker.runs(), shrinker.rate()), (3, Rate { failed: 1, runs: 1 }));
}

fn ms(ms: u64) -> Span {
    Span(Duration::from_millis(ms))
}

fn fault(id: u32, kind: &str, at_ms: u64, targets: &[&str]) -> ScriptedFault {
    serde_json::from_value(json!({
        "id": id, "kind": kind, "at": ms(at_ms), "for": "700ms", "targets": targets,
    }))
    .unwrap()
}

fn large() -> Settings {
    let fault: Vec<ScriptedFault> = (0..30)
        .map(|id| match id % 3 {
            0 => fault(id, "kill-minority", 100 + u64::from(id) * 60, &["n1", "n4"]),
            1 => fault(id, "pause-one", 100 + u64::from(id) * 60, &["n2"]),
            _ => ScriptedFault {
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
        .map(|number| ScriptedOp {
            client: number % 5,
            at: ms(u64::from(number) * 10),
            f: "write".into(),
            key: Some(json!("k0")),
            value: json!(number),
            node: None,
            ..ScriptedOp::default()
        })
        .collect();
    Settings {
        seed: Some(5),
        faults: vec!["none".into()],
        fault,
        op,
        time_limit: ms(4_000),
        ..Settings::default()
    }
}

fn shrunk(fails: impl Fn(&Settings) -> bool + Sync) -> (Settings, u64) {
    let fake = Fake { fails, runs: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
    let smallest = reduce(&shrinker, large());
    assert!(shrinker.first_failing(std::slice::from_ref(&smallest)).is_some());
    (smallest, fake.runs.load(Ordering::Relaxed))
}

#[test]
fn irrelevant_faults_operations_and_nodes_are_removed() {
    let (smallest, runs) = shrunk(|scenario| {
        let kill = scenario
            .fault
            .iter()
            .any(|fault| fault.id == Some(6) && fault.targets.iter().any(|id| id.as_str() == "n1"));
        let has = |value: u64| scenario.op.iter().any(|op| op.value == json!(value));
        kill && has(17) && has(130)
    });
    assert_eq!(smallest.fault.len(), 1);
    assert_eq!(smallest.fault[0].targets, ["n1".into()]);
    assert_eq!(smallest.op.len(), 2);
    assert_eq!((smallest.nodes, smallest.clients), (3, 3), "clients 0 and 2 are left");
    assert!(smallest.time_limit.0 < Duration::from_secs(2), "{:?}", smallest.time_limit);
    assert!(runs < 250, "{runs} runs");
}

#[test]
fn reseeding_removes_faults_that_a_single_seed_cannot() {
    // The failure needs fault 20, and a seed that depends on the number of faults.
    let fails = |one: &Settings| {
        let has = one.fault.iter().any(|fault| fault.id == Some(20));
        has && (one.seed.unwrap() + one.fault.len() as u64).is_multiple_of(5)
    };
    let with = |seeds: u64| {
        let fake = Fake { fails, runs: AtomicU64::new(0) };
        let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false)
            .with_oracle(Oracle::Deterministic { seeds });
        let smallest = reduce(&shrinker, large());
        assert!(fails(&smallest));
        smallest.fault.len()
    };
    assert_eq!(with(5), 1);
    assert!(with(1) > 3, "a single seed gets stuck");
}

#[test]
fn lowering_an_option_lets_operations_be_removed() {
    let entries = |one: &Settings| one.options["entries"].as_u64().unwrap_or(1_000) as usize;
    let fails = |one: &Settings| one.op.len() >= entries(one) && one.options["chunk"] == 64;
    let fake = Fake { fails, runs: AtomicU64::new(0) };
    let names = ["chunk", "entries", "none"].map(str::to_owned);
    let shrinker =
        Shrinker::new(&fake, &"wanted".into(), 2, &|| false).with_numeric_options(names.into());
    let options = [("chunk".to_owned(), json!(64)), ("entries".to_owned(), json!(10))];
    let smallest = reduce(&shrinker, Settings { options: options.into(), ..large() });
    assert_eq!((smallest.op.len(), entries(&smallest)), (1, 1));
}

#[test]
fn pinning_and_unpinning_find_seeds_that_fail() {
    let options = cluster::system::Options::default();
    let fails = |one: &Settings| match one.draws {
        Draws::ByTime => one.seed.unwrap().is_multiple_of(30),
        _ => one.seed.unwrap() % 10 == 5,
    };
    let fake = Fake { fails, runs: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
    let quick = Settings { recovery_limit: ms(900), ..large() };
    let pinned = seed_search::pin(&shrinker, &quick, &options, 0).unwrap();
    assert_eq!((pinned.draws, pinned.seed, &pinned.op), (Draws::ByTime, Some(30), &quick.op));
    let again = seed_search::pin(&shrinker, &quick, &options, 1).unwrap();
    assert_eq!(again.seed, Some(60), "the next round tests other seeds");
    let unpinned = seed_search::unpin(&shrinker, pinned, ms(45_000));
    assert_eq!((unpinned.draws, unpinned.seed), (Draws::ByNumber, Some(35)));
    assert_eq!(unpinned.recovery_limit, ms(45_000));
}

#[test]
fn links_are_removed_and_probabilities_raised_to_one() {
    let (smallest, _) = shrunk(|scenario| {
        scenario.fault.iter().any(|fault| {
            let links = fault.params.get("links").and_then(|links| links.as_array());
            links.is_some_and(|links| links.contains(&json!("n3->n2")))
        })
    });
    let [fault] = smallest.fault.as_slice() else { panic!("{:?}", smallest.fault) };
    assert_eq!(fault.params["links"], json!(["n3->n2"]));
    assert_eq!(fault.params["probability"], json!(1.0));
    assert_eq!(fault.targets, ["n3".into()]);
    assert_eq!(smallest.op.len(), 1, "an empty script would generate operations");
}

#[test]
fn a_loss_on_one_link_becomes_single_messages() {
    let (smallest, _) = shrunk(|scenario| {
        scenario.fault.iter().any(|fault| {
            let of = |key: &str| fault.params.get(key).and_then(|list| list.as_array());
            of("links").is_some_and(|links| links.contains(&json!("n1->n2")))
                || of("messages").is_some_and(|list| {
                    list.contains(&json!("n1->n2#3")) && list.contains(&json!("n1->n2#11"))
                })
        })
    });
    assert_eq!(smallest.fault[0].params["messages"], json!(["n1->n2#3", "n1->n2#11"]));
}

#[test]
fn results_are_cached_and_other_checks_are_ignored() {
    let fake = Fake { fails: |_: &Settings| false, runs: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
    for _ in 0..3 {
        assert!(shrinker.first_failing(&[large()]).is_none());
    }
    assert_eq!((fake.runs.load(Ordering::Relaxed), shrinker.runs()), (1, 1));
}

#[test]
fn an_interrupt_keeps_the_best_so_far() {
    let fake = Fake { fails: |s: &Settings| s.op.len() >= 3, runs: AtomicU64::new(0) };
    let stop = || fake.runs.load(Ordering::Relaxed) >= 12;
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 1, &stop);
    let smallest = reduce(&shrinker, large());
    assert!(smallest.op.len() >= 3 && smallest.fault.is_empty(), "{}", smallest.op.len());
}

/// A runner that fails at random, as in real time.
struct Flaky<F> {
    /// The failure probability of a scenario.
    percent: F,
    runs: AtomicU64,
}

impl<F: Fn(&Settings) -> u64 + Sync> Runner for Flaky<F> {
    fn violates(&self, scenario: &Settings, _: Question<'_>) -> Option<bool> {
        let run = self.runs.fetch_add(1, Ordering::Relaxed);
        let percent = (self.percent)(scenario) as f64;
        Some(Stream::new(7, "moody").at(run).chance(percent / 100.0))
    }
}

fn has(scenario: &Settings, id: u32) -> bool {
    scenario.fault.iter().any(|fault| fault.id == Some(id))
}

#[test]
fn real_time_starts_from_the_cheapest_scenario_that_fails() {
    let full = Settings { op: Vec::new(), ..large() };
    let found_at = Some(Duration::from_millis(700));
    let starts = real_time::starting_points(full.clone(), found_at);
    let sizes: Vec<_> =
        starts.iter().map(|it| (it.time_limit.0.as_millis(), it.rate, it.fault.len())).collect();
    assert_eq!(
        sizes,
        [(1201, Some(100.0), 19), (1201, None, 19), (4000, Some(100.0), 30), (4000, None, 30)]
    );
    assert_eq!(real_time::starting_points(full, None).len(), 2);
    let reproduced = |percent: &(dyn Fn(&Settings) -> u64 + Sync), runs_max: u64| {
        let runner = Flaky { percent, runs: AtomicU64::new(0) };
        let should_stop = || runner.runs.load(Ordering::Relaxed) >= runs_max;
        real_time::reproduce(&starts, &Shrinker::new(&runner, &"wanted".into(), 1, &should_stop))
    };
    assert_eq!(reproduced(&|_| 60, 1_000).unwrap().scenario, starts[0]);
    // The failure needs an unlimited request rate.
    let found = reproduced(&|one| if one.rate.is_none() { 60 } else { 0 }, 1_000).unwrap();
    assert_eq!((found.scenario, found.rate.failed), (starts[1].clone(), 2));
    let rate = reproduced(&|_| 0, 40).unwrap_err();
    assert_eq!((rate.runs, rate.failed), (40, 0));
}

#[test]
fn the_statistical_oracle_keeps_the_required_faults() {
    let full = Settings { op: Vec::new(), rate: Some(100.0), ..large() };
    let percent = |one: &Settings| if has(one, 6) && has(one, 15) { 70 } else { 2 };
    let runner = Flaky { percent, runs: AtomicU64::new(0) };
    let kept = Mutex::new(Vec::new());
    let keep = |best: &Settings, rate: Rate| kept.lock().unwrap().push((best.clone(), rate));
    let oracle = Oracle::for_rate(Rate { runs: 10, failed: 7 });
    let shrinker =
        Shrinker::new(&runner, &"wanted".into(), 1, &|| false).with_oracle(oracle).on_accept(&keep);
    let smallest = reduce(&shrinker, full);
    assert!(has(&smallest, 6) && has(&smallest, 15), "{:?}", smallest.fault);
    assert!(smallest.fault.len() <= 3 && smallest.clients < 5, "{smallest:?}");
    assert!(shrinker.runs() < 400, "{} runs", shrinker.runs());
    let accepted = shrinker.into_accepted();
    assert_eq!(accepted.last().unwrap().scenario, smallest);
    let accepted = Vec::from_iter(accepted.into_iter().map(|it| (it.scenario, it.rate)));
    assert_eq!(accepted, kept.into_inner().unwrap(), "the callback sees every accepted candidate");
}

#[test]
fn episodes_shrink_to_those_that_matter() {
    let named = |it: u32| Episode { subject: it.to_string(), ..Episode::default() };
    let episode = Some(Vec::from_iter((0..50).map(named)));
    for needed in [vec![named(48)], vec![named(7), named(49)]] {
        let fails = |it: &Settings| needed.iter().all(|one| it.episodes().contains(one));
        let fake = Fake { fails, runs: AtomicU64::new(0) };
        let shrinker = Shrinker::new(&fake, &"wanted".into(), 2, &|| false);
        let all = Settings { episode: episode.clone(), ..Settings::default() };
        assert_eq!(reduce(&shrinker, all).episodes(), needed);
    }
}

#[test]
fn micro_operations_and_their_keys_are_removed() {
    let mut all = large();
    for (number, op) in (0..).zip(&mut all.op) {
        (op.key, op.value) =
            (None, json!([["r", number % 7, null], ["append", number % 5, number]]));
    }
    let needed = json!(["append", 2, 17]);
    let fails =
        |it: &Settings| it.op.iter().any(|op| op.value.as_array().unwrap().contains(&needed));

    let fake = Fake { fails, runs: AtomicU64::new(0) };
    let shrinker = Shrinker::new(&fake, &"wanted".into(), 1, &|| false)
        .with_oracle(Oracle::Deterministic { seeds: 3 });
    assert_eq!(
        Vec::from_iter(reduce(&shrinker, all).op.into_iter().map(|it| it.value)),
        [json!([needed])]
    );
}
