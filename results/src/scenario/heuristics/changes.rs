//! The scenario key `heuristics`: what is switched on and off, and its form as a list of names.
//!
//! The list is resolved once, where it is read. Whitewater only *suggests* further heuristics, so
//! what the user has said always holds.

use std::fmt;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Drawn, Heuristic, Heuristics, Named, Open, Set};
use crate::scenario::OFF;
use crate::spelling;

/// The heuristics that only the stored runs and soaks of earlier versions name.
const REMOVED: [&str; 7] =
    ["logs", "messages", "feedback", "strikes", "states", "crash-points", "sites"];

/// The change that switches on each heuristic and drawn setting.
pub fn each() -> impl Iterator<Item = Change> {
    let drawn = Drawn::ALL.iter().copied().map(Change::from);
    Heuristic::ALL.iter().copied().map(Change::from).chain(drawn)
}

/// One item of the list: `NAME`, `no-NAME` or `all`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    subject: Subject,
    is_on: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    All,
    Heuristic(Heuristic),
    Drawn(Drawn),
}

impl Change {
    /// Switches on every heuristic that suits all systems.
    pub const ALL: Change = Change { subject: Subject::All, is_on: true };

    /// The opposite change.
    #[must_use]
    pub fn reversed(self) -> Change {
        Change { is_on: !self.is_on, ..self }
    }

    fn name(self) -> &'static str {
        match self.subject {
            Subject::All => "all",
            Subject::Heuristic(it) => it.name(),
            Subject::Drawn(it) => it.name(),
        }
    }
}

impl From<Heuristic> for Change {
    fn from(heuristic: Heuristic) -> Change {
        Change { subject: Subject::Heuristic(heuristic), is_on: true }
    }
}

impl From<Drawn> for Change {
    fn from(drawn: Drawn) -> Change {
        Change { subject: Subject::Drawn(drawn), is_on: true }
    }
}

impl FromStr for Change {
    type Err = String;

    fn from_str(text: &str) -> Result<Change, String> {
        let name = text.trim_prefix(OFF);
        let known = || each().chain([Change::ALL]);
        let Some(change) = known().find(|it| it.name() == name) else {
            let source = "docs/internals/search.md#heuristics";
            let hint = spelling::hint(name, known().map(Change::name), source);
            return Err(format!("no heuristic called `{name}`: {hint}"));
        };
        Ok(Change { is_on: name == text, ..change })
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_on { "" } else { OFF }, self.name())
    }
}

/// The values that are switched on, and those that are switched off. None is in both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Switches<T: Named> {
    on: Set<T>,
    off: Set<T>,
}

impl<T: Named> Default for Switches<T> {
    fn default() -> Switches<T> {
        Switches { on: Set::default(), off: Set::default() }
    }
}

impl<T: Named> Switches<T> {
    fn switch(&mut self, values: Set<T>, is_on: bool) {
        (self.on, self.off) = match is_on {
            true => (self.on | values, self.off - values),
            false => (self.on - values, self.off | values),
        };
    }

    fn suggest(&mut self, other: Switches<T>) {
        (self.on, self.off) = (self.on | (other.on - self.off), self.off | (other.off - self.on));
    }

    fn list(self) -> impl Iterator<Item = Change>
    where
        Change: From<T>,
    {
        let off = self.off.iter().map(|it| Change::from(it).reversed());
        self.on.iter().map(Change::from).chain(off)
    }
}

/// A scenario's changes to the default heuristics, and the settings that it leaves to the seed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    heuristics: Switches<Heuristic>,
    drawn: Switches<Drawn>,
}

impl Changes {
    /// The default heuristics, with these changes.
    pub fn resolved(self) -> Heuristics {
        (Heuristics::of(Heuristic::is_default) | self.heuristics.on) - self.heuristics.off
    }

    /// The settings that the seed has yet to draw.
    pub fn open(self) -> Open {
        self.drawn.on
    }

    /// Whether it says nothing.
    pub fn is_empty(&self) -> bool {
        *self == Changes::default()
    }

    /// Makes a change, whatever was said before.
    pub fn apply(&mut self, Change { subject, is_on }: Change) {
        match subject {
            Subject::All if is_on => self.heuristics.switch(Set::of(Heuristic::is_in_all), true),
            Subject::All => {
                self.heuristics.switch(Set::of(|_| true), false);
                self.drawn.switch(Set::of(|_| true), false);
            }
            Subject::Heuristic(it) => self.heuristics.switch(Set::from_iter([it]), is_on),
            Subject::Drawn(it) => {
                let drawn = Set::from_iter([it]);
                if !is_on {
                    self.close(drawn);
                }
                self.drawn.switch(drawn, is_on);
            }
        }
    }

    /// Makes each of the other changes, unless these say the opposite.
    pub fn suggest(&mut self, other: Changes) {
        self.heuristics.suggest(other.heuristics);
        self.drawn.suggest(other.drawn);
    }

    /// No longer leaves these settings to the seed.
    pub fn close(&mut self, settings: Open) {
        // It was meant only for the seeds that draw long faults.
        if settings.has(Drawn::LongFaults) && self.open().has(Drawn::LongFaults) {
            self.forget(Heuristic::PlainFaults);
        }
        self.drawn.on = self.drawn.on - settings;
    }

    /// No longer switches this heuristic on.
    pub fn forget(&mut self, heuristic: Heuristic) {
        self.heuristics.on = self.heuristics.on.without(heuristic);
    }

    /// A short list that gives these changes.
    pub fn list(mut self) -> Vec<Change> {
        let all = Set::of(Heuristic::is_in_all);
        let Switches { on, off } = self.heuristics;
        let has_all = (all - on - off).is_empty() && !(all - off).is_empty();
        if has_all {
            self.heuristics.on = on - all;
        }

        let first = has_all.then_some(Change::ALL).into_iter();
        first.chain(self.heuristics.list()).chain(self.drawn.list()).collect()
    }

    /// Reads the list of a stored run or soak, which may name heuristics that no longer exist.
    ///
    /// # Errors
    /// It has a name that no version knew.
    pub fn read_stored<'de, D: Deserializer<'de>>(from: D) -> Result<Changes, D::Error> {
        parse(&stored_names(from)?)
    }
}

/// The items of a stored list, without the [`REMOVED`] ones.
pub(super) fn stored_names<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let mut names = Vec::<String>::deserialize(from)?;
    names.retain(|name| !REMOVED.contains(&name.trim_prefix(OFF)));
    Ok(names)
}

fn parse<E: Error>(names: &[String]) -> Result<Changes, E> {
    names.iter().map(|name| name.parse::<Change>().map_err(E::custom)).collect()
}

/// Later changes win.
impl<C: Into<Change>> FromIterator<C> for Changes {
    fn from_iter<I: IntoIterator<Item = C>>(list: I) -> Changes {
        let mut changes = Changes::default();
        list.into_iter().for_each(|it| changes.apply(it.into()));
        changes
    }
}

impl Serialize for Changes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.list().iter().map(Change::to_string))
    }
}

impl<'de> Deserialize<'de> for Changes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Changes, D::Error> {
        parse(&Vec::deserialize(from)?)
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Changes {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Heuristics".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let all = each().chain([Change::ALL]).flat_map(|it| [it, it.reversed()]);
        let all = all.map(|it| it.to_string());
        schemars::json_schema!({ "type": "array", "items": { "enum": Vec::from_iter(all) } })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{from_value, json};

    use super::*;

    fn changes(list: &str) -> Changes {
        list.split(',').map(|it| it.parse::<Change>().unwrap()).collect()
    }

    fn lists() -> impl Strategy<Value = Vec<Change>> {
        let on = prop::sample::select(Vec::from_iter(each().chain([Change::ALL])));
        let change = (on, any::<bool>()).prop_map(|(on, is_on)| Change { is_on, ..on });
        prop::collection::vec(change, 0..30)
    }

    #[test]
    fn later_changes_win() {
        let has = |it: Changes| [Heuristic::Joins, Heuristic::Aim].map(|of| it.resolved().has(of));
        assert_eq!(has(Changes::default()), [true, false]);
        assert_eq!(has(changes("all,no-joins")), [false, true]);
        assert_eq!(has(changes("aim,no-aim")), [true, false]);
        assert_eq!(
            json!(changes("drawn-size,drawn-rate,no-drawn-rate").open()),
            json!(["drawn-size"])
        );
        assert!("no-focos".parse::<Change>().unwrap_err().contains("did you mean `focus`?"));
    }

    #[test]
    fn plain_faults_end_with_the_long_faults_that_they_were_meant_for() {
        let is_plain = |list| changes(list).resolved().has(Heuristic::PlainFaults);
        assert!(!is_plain("long-faults,plain-faults,no-long-faults"));
        assert!(is_plain("plain-faults,no-long-faults"));
    }

    #[test]
    fn only_stored_lists_may_have_removed_names() {
        for name in REMOVED.into_iter().flat_map(|it| [it.to_owned(), format!("{OFF}{it}")]) {
            let list = json!(["aim", name]);
            assert_eq!(Changes::read_stored(&list).unwrap(), changes("aim"));
            assert!(name.parse::<Change>().is_err() && from_value::<Changes>(list).is_err());
        }
    }

    proptest! {
        #[test]
        fn the_written_list_gives_the_same_changes(list in lists()) {
            let changes = Changes::from_iter(list);
            prop_assert_eq!(from_value::<Changes>(json!(changes)).unwrap(), changes);
        }

        #[test]
        fn no_suggestion_overrides_a_change(given in lists(), suggested in lists()) {
            let given = Changes::from_iter(given);
            let mut both = given;
            both.suggest(Changes::from_iter(suggested));

            prop_assert!((given.heuristics.on - both.resolved()).is_empty());
            prop_assert!(given.heuristics.off.iter().all(|it| !both.resolved().has(it)));
            prop_assert!(given.drawn.off.iter().all(|it| !both.open().has(it)));
        }
    }
}
