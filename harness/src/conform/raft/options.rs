//! The values of the system's options with which the suite repeats a case, and those that it has
//! covered.

use std::collections::BTreeMap;

use cluster::system::options::Values;
use protocol::describe::NodeOption;
use results::Settings;
use search::run::{Backend, Prepared};
use search::suite::cases::Case;
use serde::Serialize;
use serde_json::Value as Json;

use super::suite::Suite;

/// By option that has a `draw`.
#[derive(Debug, Default, Serialize)]
pub struct Coverage(pub BTreeMap<String, Covered>);

#[derive(Debug, Serialize)]
pub struct Covered {
    /// The values with which a case was reached and held.
    pub covered: Vec<Json>,
    /// The other values of its `draw`.
    pub missed: Vec<Json>,
}

impl Coverage {
    pub fn new(prepared: &Prepared) -> Coverage {
        let drawn = prepared.nodes_options().iter().filter(|(_, option)| !option.draw.is_empty());
        let nothing = |(name, option): (&String, &NodeOption)| {
            (name.clone(), Covered { covered: Vec::new(), missed: distinct(&option.draw) })
        };
        Coverage(drawn.map(nothing).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, values: &Values) {
        for (name, Covered { covered, missed }) in &mut self.0 {
            let Some(value) = values.get(name).filter(|it| !covered.contains(it)) else { continue };
            covered.push(value.clone());
            missed.retain(|it| it != value);
        }
    }
}

/// The options of a case's further runs.
///
/// The first set changes every option. A cheap case then gets the remaining values of each option.
/// Which value comes first differs between the cases.
pub fn sets(case: &Case, suite: &Suite) -> Vec<Values> {
    let (options, fixed) = (suite.prepared.nodes_options(), suite.prepared.fixed_options());
    let longest @ 1.. = options.variety(&fixed) else { return Vec::new() };

    let set = |nth| options.varied(&fixed, suite.base().seed.unwrap_or_default(), case.id, nth);
    match (suite.prepared.backend(), case.is_staged()) {
        // The first set gets both variations of the script.
        (Backend::ProtocolLockstep, true) => [0].into_iter().chain(0..longest).map(set).collect(),
        _ => vec![set(0)],
    }
}

/// The varied options that a run has, as the end of a sentence.
pub fn describe(varied: &Values, run: &Settings) -> String {
    let used = varied.iter().filter(|(name, value)| run.options.get(*name) == Some(value));
    let used = Vec::from_iter(used.map(|(name, value)| format!("{name} = {value}")));
    if used.is_empty() { String::new() } else { format!(" (with {})", used.join(", ")) }
}

fn distinct(values: &[Json]) -> Vec<Json> {
    let is_first = |(at, value): &(usize, &Json)| !values[..*at].contains(value);
    values.iter().enumerate().filter(is_first).map(|(_, value)| value.clone()).collect()
}
