//! Options of a system's nodes: which there are, and which values hold in a run.
//!
//! They come from `describe` and from the system file, which wins. What a scenario leaves open is
//! drawn by the seed, so that ordinary runs meet small snapshots, leases and whatever else a
//! system may be set to; the record of a run names what was drawn.

use std::collections::BTreeMap;

use protocol::describe::{Describe, NodeOption};
use serde_json::Value as Json;
use workloads::random::Stream;

use super::System;

/// In a scenario: the option's default, whatever that is.
pub const DEFAULT: &str = "default";

/// What a seed may draw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Draws {
    /// Every option that has values to draw from.
    All,
    /// Those that make nodes trust each other's clocks keep their default.
    NoTrustInClocks,
    /// Nothing: what is not given keeps its default.
    Nothing,
}

/// Values by the names of their options.
pub type Values = BTreeMap<String, Json>;

/// The options that a system's nodes have.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options(BTreeMap<String, NodeOption>);

impl Options {
    /// Those of the system file and those that the nodes describe.
    pub fn of(system: &System, describe: Option<&Describe>) -> Options {
        let mut all = describe.map(|describe| describe.options.clone()).unwrap_or_default();
        all.extend(system.options.clone());
        Options(all)
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &NodeOption)> {
        self.0.iter()
    }

    /// Whether values that somebody gives can be meant.
    ///
    /// # Errors
    /// A sentence that names the first that cannot, and what would be right.
    pub fn check(&self, given: &Values) -> Result<(), String> {
        for (name, value) in given {
            let Some(option) = self.0.get(name) else {
                let known: Vec<&str> = self.0.keys().map(String::as_str).collect();
                return Err(match known.is_empty() {
                    true => format!("no option called `{name}`: the system has none"),
                    false => format!("no option called `{name}`: there are {}", known.join(", ")),
                });
            };
            let is_alike = std::mem::discriminant(value) == std::mem::discriminant(&option.default);
            if !is_alike && value != DEFAULT {
                return Err(format!(
                    "option {name} cannot be {value}: its default is {}",
                    option.default
                ));
            }
        }
        Ok(())
    }

    /// What holds in a run: what is given, else what the seed draws, else the default.
    pub fn settle(&self, given: &Values, seed: u64, draws: Draws) -> Values {
        let settle = |(name, option): (&String, &NodeOption)| {
            let may_draw = match draws {
                Draws::All => true,
                Draws::NoTrustInClocks => !option.trusts_clocks,
                Draws::Nothing => false,
            };
            let value = match given.get(name) {
                Some(value) if value == DEFAULT => None,
                Some(value) => Some(value),
                None if may_draw => {
                    Stream::new(seed, &format!("option-{name}")).at(0).pick(&option.draw)
                }
                None => None,
            };
            (name.clone(), value.unwrap_or(&option.default).clone())
        };
        self.0.iter().map(settle).collect()
    }

    /// Stops drawing the options that a recorded run did not have.
    pub fn draw_only(&mut self, recorded: &Values) {
        for (_, option) in self.0.iter_mut().filter(|(name, _)| !recorded.contains_key(*name)) {
            option.draw.clear();
        }
    }

    /// Whether nodes with these values trust each other's clocks.
    pub fn trust_clocks(&self, values: &Values) -> bool {
        self.0.iter().filter(|(_, option)| option.trusts_clocks).any(|(name, option)| {
            values.get(name).is_some_and(|value| *value != option.default && value != DEFAULT)
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn options() -> Options {
        let options = json!({
            "size": { "default": 1000, "draw": [10, 20, 30] },
            "lease": { "default": 0, "draw": [5], "trusts_clocks": true },
            "plain": { "default": "x" },
        });
        Options(serde_json::from_value(options).unwrap())
    }

    fn values(json: Json) -> Values {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn what_is_left_open_is_drawn_and_one_option_does_not_touch_another() {
        let options = options();
        let sizes: std::collections::BTreeSet<u64> = (0..50)
            .map(|seed| options.settle(&Values::new(), seed, Draws::All)["size"].as_u64().unwrap())
            .collect();
        assert_eq!(sizes, [10, 20, 30].into());
        for seed in 0..20 {
            let drawn = options.settle(&Values::new(), seed, Draws::All);
            assert_eq!((&drawn["lease"], &drawn["plain"]), (&json!(5), &json!("x")));
            let given = options.settle(&values(json!({ "lease": "default" })), seed, Draws::All);
            assert_eq!((&given["lease"], &given["size"]), (&json!(0), &drawn["size"]));
            // What a run's record names gives the same run again.
            assert_eq!(options.settle(&drawn, seed + 1, Draws::All), drawn);
        }
    }

    #[test]
    fn clocks_that_err_are_not_trusted_unless_somebody_says_so() {
        let options = options();
        let drawn = options.settle(&Values::new(), 1, Draws::NoTrustInClocks);
        assert_eq!(drawn["lease"], json!(0));
        assert_ne!(drawn["size"], json!(1000));
        assert_eq!(options.settle(&Values::new(), 1, Draws::Nothing)["size"], json!(1000));
        assert!(!options.trust_clocks(&drawn));
        let given = values(json!({ "lease": 7 }));
        assert!(options.trust_clocks(&options.settle(&given, 1, Draws::NoTrustInClocks)));
    }

    #[test]
    fn mistakes_are_named() {
        let options = options();
        assert_eq!(options.check(&values(json!({ "size": 3, "plain": "default" }))), Ok(()));
        for (given, expected) in [
            (json!({ "sise": 3 }), "there are lease, plain, size"),
            (json!({ "size": "3" }), "its default is 1000"),
        ] {
            let error = options.check(&values(given)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let error = Options::default().check(&values(json!({ "x": 3 }))).unwrap_err();
        assert!(error.contains("the system has none"), "{error}");
    }
}
