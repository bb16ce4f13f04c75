use std::collections::BTreeSet;

use results::scenario::Mode;

use super::protocol_states::{Cluster, Event};
use super::signals::Occurrence;
use super::source::Signal;
use super::*;

const MS: u64 = 1_000_000;
const READY: u64 = 200 * MS;

fn guide() -> Guide {
    let scenario = guided(&Settings::of_mode(Mode::Lockstep), &[]);
    Guide::new(Search::Guided, &scenario, Corpus::default())
}

fn state(name: &str, ms: u64) -> Occurrence {
    let (name, time) = (name.to_owned(), ms * MS);
    Occurrence { signal: Signal::Protocol, name, time, node: Some(2), halt_after: None }
}

fn teach(guide: &mut Guide, proposal: &Proposal, states: Vec<Occurrence>) -> u64 {
    guide.learn(proposal, Some(&Reached { ready: READY, states, episodes: None })).unwrap()
}

/// A guide after 200 runs, of which only seed 7 reached `rare`.
fn trained(rare: Occurrence) -> Guide {
    let mut guide = guide();
    for seed in 0..200 {
        let states = [state("common", 500)].into_iter().chain((seed == 7).then(|| rare.clone()));
        let new = teach(&mut guide, &Origin::fresh(seed).into(), states.collect());
        assert_eq!(new, u64::from(seed == 0 || seed == 7));
    }
    guide
}

fn branches(guide: &mut Guide, seeds: std::ops::Range<u64>) -> Vec<Proposal> {
    seeds.map(|seed| guide.propose(seed)).filter(|it| !it.origin.branches.is_empty()).collect()
}

#[test]
fn branches_begin_around_a_rare_state_and_fresh_seeds_go_on() {
    assert_eq!(guide().propose(5).origin, Origin::fresh(5));
    let all = branches(&mut trained(state("rare", 2_000)), 1_000..1_060);
    assert!((15..55).contains(&all.len()), "{}", all.len());
    let rare: Vec<Fork> =
        all.iter().filter(|it| it.origin.seed == 7).map(|it| it.origin.branches[0]).collect();
    assert!(rare.len() * 10 > all.len() * 8, "{} of {}", rare.len(), all.len());
    assert!(rare.iter().all(|it| nanos(it.at.0).abs_diff(2_000 * MS) <= 50 * MS));
    assert!(rare.iter().any(|it| nanos(it.at.0) < 2_000 * MS));
    assert!(rare.iter().all(|it| it.heal_at > Some(it.at)));
    assert_eq!(BTreeSet::from_iter(rare.iter().map(|it| it.strike)), [None, Some(2)].into());
}

#[test]
fn a_branch_of_a_branch_repeats_its_prefix_and_counts_only_what_follows() {
    let mut guide = trained(state("rare", 1_000));
    let parent = branches(&mut guide, 1_000..1_020).into_iter().find(|it| it.origin.seed == 7);
    let parent = parent.unwrap();
    let states = vec![state("inherited", 600), state("rare", 1_000), state("deeper", 1_500)];
    assert_eq!(teach(&mut guide, &parent, states), 1);
    let child =
        branches(&mut guide, 2_000..2_020).into_iter().find(|it| it.origin.branches.len() > 1);
    let (Origin { seed, branches, .. }, mut first) =
        (child.unwrap().origin, parent.origin.branches[0]);
    first.heal_at = None;
    assert_eq!((seed, branches[0]), (7, first));
}

#[test]
fn a_site_is_dropped_once_its_branch_fails_or_misses_the_state() {
    for reached in [None, Some(Reached { ready: READY, ..Reached::default() })] {
        let mut guide = trained(state("rare", 2_000));
        let is_after = |it: &Proposal| nanos(it.origin.branches[0].at.0) > 2_000 * MS;
        let proposal = branches(&mut guide, 1_000..1_020).into_iter().find(is_after).unwrap();
        guide.learn(&proposal, reached.as_ref());
        assert!(branches(&mut guide, 2_000..2_050).iter().all(|it| it.origin.seed != 7));
    }
}

#[test]
fn every_crash_point_is_tried_exactly_and_the_rarest_first() {
    let mut guide = guide();
    let point = |at: u32| Occurrence {
        signal: Signal::CrashPoint,
        halt_after: Some(at),
        ..state(&format!("rename {at}"), 1_000 + u64::from(at))
    };
    for seed in 0..6 {
        let noise = (0..300).map(|it| state(&format!("{seed} {it}"), 900));
        teach(
            &mut guide,
            &Origin::fresh(seed).into(),
            (seed as u32..6).map(point).chain(noise).collect(),
        );
    }
    let mut tried = Vec::new();
    for branch in branches(&mut guide, 100..200).iter().map(|it| it.origin.branches[0]) {
        let Some(at) = branch.halt_after else { continue };
        assert_eq!((nanos(branch.at.0), branch.strike), (point(at).time, Some(2)));
        tried.extend((!tried.contains(&at)).then_some(at));
    }
    // The weighted choice may pick a crash point out of order, so check only the first and the
    // last.
    assert_eq!((tried.len(), tried[0], tried[5]), (6, 0, 5), "{tried:?}");
}

#[test]
fn a_stored_corpus_proposes_the_same_and_merges_idempotently() {
    let mut first = trained(state("rare", 2_000));
    let bytes = first.corpus.encode();
    let mut second = guide();
    second.corpus.merge(Corpus::decode(&bytes).unwrap());
    second.corpus.merge(Corpus::decode(&bytes).unwrap());
    assert_eq!(second.corpus.encode(), bytes);
    assert!((300..340).all(|seed| first.propose(seed).origin == second.propose(seed).origin));
    assert!(Corpus::decode(br#"{"format":2,"corpus":7}"#).unwrap_err().contains("format 2"));
    assert!((0..bytes.len()).all(|end| Corpus::decode(&bytes[..end]).is_err()));
}

#[test]
fn states_are_relative_to_the_latest_leader() {
    let states = |names: [&str; 2], term: u64| {
        let mut cluster = Cluster::new(names.map(str::to_owned).to_vec());
        let next = term + 1;
        let events = [
            (0, format!(r#""ev":"leader","term":{term}"#)),
            (
                0,
                format!(
                    r#""ev":"append","term":{term},"ents":[[1,{term},"cmd",1],[2,{term},"cfg",2]]"#
                ),
            ),
            (0, format!(r#""ev":"cfg","term":{term},"idx":2,"voters":["{}"]"#, names[1])),
            (1, format!(r#""ev":"leader","term":{next}"#)),
            (1, format!(r#""ev":"append","term":{next},"ents":[[1,{next},"noop",3]]"#)),
            (0, format!(r#""ev":"trunc","term":{next},"from_idx":1"#)),
        ];
        let mut step = |(at, fields): (usize, String)| {
            cluster.step(0, at, Event::parse(format!("{{{fields}}}").as_bytes()).unwrap())
        };
        let last = events.map(&mut step).into_iter().last().unwrap();
        last.into_iter().map(|state| state.name).collect::<Vec<_>>()
    };
    let found = states(["n1", "n2"], 1);
    for name in
        ["trunc: log diverges, configuration pending", "trunc: no voter", "trunc: after cfg"]
    {
        assert!(found.iter().any(|it| it == name), "{name}: {found:?}");
    }
    assert_eq!(found, states(["b", "a"], 90));
}

#[test]
fn any_sequence_of_events_is_accepted() {
    let kinds = ["start", "leader", "append", "trunc", "synced", "commit", "snap", "cfg", "other"];
    let mut cluster = Cluster::new(vec!["n1".into(), "n2".into()]);
    for number in 0..5_000 {
        let mut draw = Stream::new(1, "events").at(number);
        let [a, b, c] = [(); 3].map(|()| *draw.pick(&[0, 1, 2, 3, u64::MAX]).unwrap());
        let event = serde_json::json!({
            "ev": draw.pick(&kinds), "op": draw.pick(&["take", "install"]), "term": a, "idx": b,
            "from_idx": c, "snap_idx": c, "snap_term": a, "ents": [[c, b, "cmd", null]],
            "role": if draw.chance(0.1) { serde_json::json!(7) } else { serde_json::Value::Null },
        });
        let event = Event::parse(event.to_string().as_bytes()).unwrap();
        assert!(cluster.step(number, draw.below(2) as usize, event).len() < 200);
    }
}
