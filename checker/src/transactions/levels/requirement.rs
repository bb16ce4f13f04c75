//! The levels that a history must satisfy, and the anomalies that are waived.

use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use super::anomalies::Anomaly;
use super::isolation::Isolation;
use super::level::{CycleClass, Dependencies, Order, all_classes, suffix};

/// A set of isolation levels, with waivers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requirement {
    /// A bit for each of [`Isolation::all`].
    levels: u64,
    /// Anomalies that violate none of the levels.
    pub waivers: Waivers,
    /// Whether to return [`Assessment::witness`](crate::transactions::Assessment::witness), which
    /// holds a copy of the history.
    pub wants_witness: bool,
    /// Whether to go on after a violation, until
    /// [`Assessment::violations`](crate::transactions::Assessment::violations) has each kind of
    /// anomaly.
    pub wants_each_kind: bool,
}

impl Requirement {
    /// Requires all of `levels`.
    pub fn new(levels: &[Isolation], waivers: Waivers) -> Requirement {
        let bit = |(at, level)| u64::from(levels.contains(&level)) << at;
        let levels = Isolation::all().enumerate().map(bit).sum();
        Requirement { levels, waivers, ..Requirement::default() }
    }

    /// Requires `level` if the requirement has no level yet.
    #[must_use]
    pub fn or(self, level: Isolation) -> Requirement {
        let Requirement { levels, .. } = Requirement::new(&[level], self.waivers);
        if self.levels == 0 { Requirement { levels, ..self } } else { self }
    }

    /// The levels: strict serializability if none was named.
    pub fn levels(self) -> Vec<Isolation> {
        let bits = self.or(Isolation::default()).levels;
        let named = |(at, level)| (bits & (1_u64 << at) != 0_u64).then_some(level);
        Isolation::all().enumerate().filter_map(named).collect()
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.levels().into_iter().map(Isolation::name).collect::<Vec<_>>().join(","))
    }
}

/// A set of anomaly names. Parse each name into a `Waivers`, then collect them to get their union.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waivers {
    /// A bit for each of `NAMES`.
    bits: u32,
}

/// An unrecognised anomaly name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no anomaly {name:?} to waive; there are {}", NAMES.join(", "))]
pub struct UnknownAnomaly {
    /// The name that was given.
    pub name: String,
}

static NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let others = Anomaly::ALL.map(Anomaly::name).into_iter().chain(["cyclic-versions"]);
    all_classes().flat_map(cycle_names).chain(others.map(str::to_owned)).collect()
});

/// The names of the cycles that belong to `class` and to no weaker class.
fn cycle_names(class: CycleClass) -> impl Iterator<Item = String> {
    let names: &[&str] = match class.0 {
        Dependencies::Writes => &["G0"],
        Dependencies::Reads => &["G1c"],
        Dependencies::Snapshots => &["G-single-item", "G-nonadjacent-item"],
        Dependencies::All => &["G2-item"],
    };
    names.iter().map(move |name| format!("{name}{}", suffix(class.1)))
}

impl Waivers {
    /// The waived names.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let names = NAMES.iter().enumerate();
        names.filter(move |(at, _)| self.bits & (1 << at) != 0).map(|(_, name)| name.as_str())
    }

    /// Whether findings of this name are waived.
    pub fn contains(self, name: &str) -> bool {
        // If the order of two versions is cyclic, some read is stale whichever version came first.
        // A stale read is a G-single, so waiving G-single also waives `cyclic-versions`.
        let cause = name.replace("cyclic-versions", "G-single-item");
        self.names().any(|waived| waived == name || waived == cause)
    }

    /// Whether any cycle is waived.
    pub(crate) fn has_cycles(self) -> bool {
        all_classes().flat_map(cycle_names).any(|name| self.contains(&name))
    }

    /// Whether a cycle of unknown kind may be waived.
    pub(crate) fn may_cover_unknown_cycle(self) -> bool {
        self.has_cycles() || self.contains(Anomaly::LostUpdate.name())
    }

    /// Whether all cycles that belong to `class` and to no weaker class are waived.
    pub(crate) fn cover(self, class: CycleClass) -> bool {
        cycle_names(class).all(|name| self.contains(&name))
    }

    /// Whether G-single is waived for `order` and for every weaker order.
    pub(crate) fn cover_single(self, order: Order) -> bool {
        let mut orders = Order::ALL.into_iter().filter(|it| *it <= order);
        orders.all(|order| self.contains(&format!("G-single-item{}", suffix(order))))
    }
}

impl FromIterator<Waivers> for Waivers {
    fn from_iter<I: IntoIterator<Item = Waivers>>(all: I) -> Waivers {
        Waivers { bits: all.into_iter().fold(0, |bits, one| bits | one.bits) }
    }
}

impl FromStr for Waivers {
    type Err = UnknownAnomaly;

    fn from_str(name: &str) -> Result<Waivers, UnknownAnomaly> {
        // Histories have no predicate reads, so the `-item` suffix is optional: G2 means G2-item.
        let plain = |name: &str| name.to_ascii_lowercase().replace("-item", "");
        let given = plain(name.trim().trim_start_matches(':'));
        let meant: &[&str] = match given.as_str() {
            "g1" => &["g1a", "g1b", "g1c"],
            "g1-process" => &["g1c-process"],
            "g1-realtime" => &["g1c-realtime"],
            "write-skew" => &["g2"],
            "internal" => &["internal", "fuzzy-read"],
            other => &[other],
        };
        let bit = |(at, name): (usize, &String)| u32::from(meant.contains(&&*plain(name))) << at;
        match NAMES.iter().enumerate().map(bit).sum() {
            0 => Err(UnknownAnomaly { name: name.to_owned() }),
            bits => Ok(Waivers { bits }),
        }
    }
}
