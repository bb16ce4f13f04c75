//! Decides which changes of state across a recovery are explained by changes on an idle cluster.
//!
//! The workload `api` expects a restart to keep the state, but some of it changes by itself, such
//! as a TTL. Once a key has expired, no change at its general path (the path without ids, such as
//! `/#` for `/lease-1`) proves a bug, since other keys may expire too. But nothing shows that they
//! did, so their changes leave the check undecided.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;

use cluster::difference::{ANY, Difference};
use cluster::manifest::DifferingField;
use cluster::system::api::Api;
use rustc_hash::FxBuildHasher;
use serde_json::Value as Json;

use super::fields::each_difference;
use super::scanner::Sample;

/// The hash of a field, of an element that a list lost, or of a general path that gained something.
type Place = u64;

#[derive(Default)]
pub struct Volatility {
    /// The places that changed on an idle cluster.
    idle: BTreeSet<Place>,
    /// Those with a [counter](is_counter), by general path.
    counters: BTreeMap<String, BTreeSet<Place>>,
    /// The changes across recoveries that these do not explain, the earliest first.
    unexplained: Vec<Change>,
}

struct Change {
    field: DifferingField,
    places: Vec<Place>,
    is_counter: bool,
}

impl Volatility {
    /// Notes two states with neither a command nor a recovery between them.
    pub fn add_idle(&mut self, api: &Api, samples: [&Sample; 2]) {
        each_difference(api, samples, |field, found| {
            let places = places(&field, found);
            self.idle.extend(&places);
            if is_counter(&field, found) {
                self.counters.entry(field.path).or_default().extend(places);
            }
        });
    }

    /// Notes the states before and after a recovery.
    pub fn add_recovery(&mut self, api: &Api, samples: [&Sample; 2]) {
        each_difference(api, samples, |field, found| {
            let (places, is_counter) = (places(&field, found), is_counter(&field, found));
            self.unexplained.push(Change { field, places, is_counter });
        });
    }

    pub fn first_unexplained(&mut self) -> Option<DifferingField> {
        self.unexplained.retain(|change| {
            // A field that counts in several objects, such as a TTL, does so in all.
            let counting = self.counters.get(&change.field.path).map_or(0, BTreeSet::len);
            let is_explained = change.is_counter && counting > 1
                || change.places.iter().all(|it| self.idle.contains(it));
            !is_explained
        });
        self.unexplained.first().map(|it| it.field.clone())
    }
}

/// Whether a named field changed from one number to another.
fn is_counter(field: &DifferingField, found: &Difference<'_>) -> bool {
    !field.path.ends_with(ANY) && found.values.iter().all(|it| it.is_some_and(Json::is_number))
}

fn places(field: &DifferingField, found: &Difference<'_>) -> Vec<Place> {
    let own = |element: Option<&Json>| {
        FxBuildHasher.hash_one((&field.read, &field.pointer, element.map(Json::to_string)))
    };
    // What a product adds by itself has a new name each time.
    let addition = FxBuildHasher.hash_one(&field.path);

    match (found.surpluses(), found.values) {
        (Some([lost, gained]), _) => {
            lost.into_iter().map(Some).map(own).chain(gained.first().map(|_| addition)).collect()
        }
        (None, [None, _]) => vec![addition],
        (None, _) => vec![own(None)],
    }
}
