//! The tunable options of a system's nodes, and their values in a run.
//!
//! Options are declared by `describe` and by the system file, which takes precedence. An option
//! that the scenario does not set is drawn from the seed, so that ordinary runs also test settings
//! such as small snapshots and leases. The run's record lists the drawn values.

use std::collections::BTreeMap;

use protocol::describe::{Describe, NodeOption};
use results::spelling;
use serde_json::Value as Json;
use workloads::random::Stream;

use crate::system::System;

/// The scenario value that selects an option's default.
pub const DEFAULT: &str = "default";

/// Which unset options are drawn from the seed. The others keep their default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Draws {
    /// Every option with a `draw` list.
    All,
    /// All except the options that assume bounded clock skew (`trusts_clocks`).
    NoTrustInClocks,
    Nothing,
}

/// Option values, by name.
pub type Values = BTreeMap<String, Json>;

/// The declared options, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options(BTreeMap<String, NodeOption>);

impl Options {
    /// Merges the system file's options over those from `describe`.
    pub fn of(system: &System, describe: Option<&Describe>) -> Options {
        let mut all = describe.map_or_default(|describe| describe.options.clone());
        all.extend(system.options.clone());
        Options(all)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &NodeOption)> {
        self.0.iter()
    }

    /// Checks that each given option exists, and that its value has the type of its default.
    ///
    /// # Errors
    /// A message about the first invalid option.
    pub fn check(&self, given: &Values) -> Result<(), String> {
        for (name, value) in given {
            let Some(option) = self.0.get(name) else {
                let known = self.0.keys().map(String::as_str);
                let hint = spelling::hint(name, known, "`whitewater list options --system SYSTEM`");
                return Err(match self.0.is_empty() {
                    true => format!("no option called `{name}`: the system has none"),
                    false => format!("no option called `{name}`: {hint}"),
                });
            };
            let has_same_type =
                std::mem::discriminant(value) == std::mem::discriminant(&option.default);
            if !has_same_type && value != DEFAULT {
                return Err(format!(
                    "option {name} cannot be {value}: its default is {}",
                    option.default
                ));
            }
        }
        Ok(())
    }

    /// Refuses a misspelling of a value that an option lists.
    pub(crate) fn refuse_typos(&self, given: &Values) -> Result<(), String> {
        for (name, value) in given {
            let listed =
                self.0.get(name).into_iter().flat_map(|it| it.draw.iter().chain([&it.default]));
            refuse_typo(name, value, listed)?;
        }
        Ok(())
    }

    /// Resolves each option: the given value, else a drawn one, else the default.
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

    /// The `nth` value besides its default of each option that is not `fixed`, or a random one if it
    /// has no more. An option such as PreVote selects other code, which the default never reaches.
    pub fn varied(&self, fixed: &Values, seed: u64, stream: &str, nth: usize) -> Values {
        let value = |(name, option, mut others): (&String, &NodeOption, Vec<&Json>)| {
            let stream = Stream::new(seed, &format!("{stream} {name}"));
            stream.at(0).shuffle(&mut others);
            let random = stream.at(1 + nth as u64).pick(&option.draw);
            Some((name.clone(), others.get(nth).copied().or(random)?.clone()))
        };
        self.others(fixed).into_iter().filter_map(value).collect()
    }

    /// The number of sets of [`Options::varied`] that have every value.
    pub fn variety(&self, fixed: &Values) -> usize {
        self.others(fixed).iter().map(|(_, _, others)| others.len()).max().unwrap_or(0)
    }

    /// A lease may outlast a pause by design, so an option that trusts clocks keeps its default.
    fn others(&self, fixed: &Values) -> Vec<(&String, &NodeOption, Vec<&Json>)> {
        let mut open = Vec::new();
        for (name, option) in &self.0 {
            let mut others = Vec::new();
            for value in option.draw.iter().filter(|it| **it != option.default) {
                others.extend((!others.contains(&value)).then_some(value));
            }
            if !(others.is_empty() || option.trusts_clocks || fixed.contains_key(name)) {
                open.push((name, option, others));
            }
        }
        open
    }

    /// Stops drawing the options that a recorded run did not have.
    pub fn draw_only(&mut self, recorded: &Values) {
        for (_, option) in self.0.iter_mut().filter(|(name, _)| !recorded.contains_key(*name)) {
            option.draw.clear();
        }
    }

    /// Whether these values enable an option that assumes bounded clock skew.
    pub fn trust_clocks(&self, values: &Values) -> bool {
        self.0.iter().filter(|(_, option)| option.trusts_clocks).any(|(name, option)| {
            values.get(name).is_some_and(|value| *value != option.default && value != DEFAULT)
        })
    }
}

/// A server may take further values, and a prefix makes another word, as in `sync`, `fsync` and `async`.
pub(super) fn refuse_typo<'a>(
    option: &str,
    value: &Json,
    known: impl IntoIterator<Item = &'a Json>,
) -> Result<(), String> {
    let Some(value) = value.as_str() else { return Ok(()) };
    let is_other_word = |it: &str| {
        let (short, long) = if it.len() < value.len() { (it, value) } else { (value, it) };
        // A doubled first letter is no prefix.
        long.strip_suffix(short)
            .is_some_and(|prefix| !prefix.is_empty() && !short.starts_with(prefix))
    };
    let known = known.into_iter().filter_map(Json::as_str).filter(|it| !is_other_word(it));
    spelling::refuse_typo(&format!("value of `{option}`"), value, known)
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
    fn unset_options_are_drawn_independently() {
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
            // The recorded values reproduce the run under any seed.
            assert_eq!(options.settle(&drawn, seed + 1, Draws::All), drawn);
        }
    }

    #[test]
    fn options_that_trust_clocks_can_be_excluded_from_the_draw() {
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
            (json!({ "sise": 3 }), "did you mean `size`?"),
            (json!({ "x": 3 }), "there are lease, plain, size"),
            (json!({ "size": "3" }), "its default is 1000"),
        ] {
            let error = options.check(&values(given)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let error = Options::default().check(&values(json!({ "x": 3 }))).unwrap_err();
        assert!(error.contains("the system has none"), "{error}");
    }
}
