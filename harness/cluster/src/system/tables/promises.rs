//! The consistency, durability and availability guarantees that a system claims.
//!
//! They are the table `[promises]` of a system file. A run is judged against them: a stale read,
//! for example, is no bug of a system that promises only eventual consistency.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use checker::families::{Confirmation, Progress, raft};
use checker::transactions::{Isolation, Level};
use results::Span;
use results::scenario::NODES_MAX;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::system::options::{self, Values};
use crate::system::{Options, System};

/// The bounds of `confirmations` and `block_interval`.
const CONFIRMATIONS: std::ops::RangeInclusive<u32> = 2..=10_000;
const BLOCK_INTERVAL_MAX: Duration = Duration::from_hours(1);
/// The shortest fault that a system with a confirmation depth must tolerate
/// ([`Confirmation::disturbance_max`]). Random faults are no shorter than this.
const DISTURBANCE_MIN: Duration = Duration::from_millis(500);

/// The table `[promises]` of a system file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Promises {
    /// The consistency of reads: `linearizable`, `eventual`, or a staleness bound such as `5s`.
    #[serde(default)]
    pub reads: Reads,
    /// The isolation level of transactions, such as `snapshot-isolation`. Default: the strongest
    /// that `reads` allows.
    #[serde(default, with = "level", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub transactions: Option<Isolation>,
    /// Whether acknowledged writes survive the loss of unsynced data. Default: true for a durable Raft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power_loss: Option<Conditional>,
    /// Whether a majority makes progress under partial and one-way partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partial_partitions: Option<Conditional>,
    /// Whether a node that survives a passing disk error serves again without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_errors: Option<Conditional>,
    /// Whether a majority makes progress while the disk of another node blocks, also of the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_stalls: Option<Conditional>,
    /// Whether a cluster with a stable leader answers each request, at least with an error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replies: Option<Conditional>,
    /// Whether a healthy cluster carries out each transfer and membership change, also of learners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_requests: Option<Conditional>,
    /// Whether the system stays correct if nodes or threads are paused. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pauses: Option<Conditional>,
    /// The opt-in faults that the system tolerates, by name or group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// The confirmation depth at which a block is final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmations: Option<u32>,
    /// The time between two blocks of the whole network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block_interval: Option<Span>,
}

/// A guarantee that may depend on option values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "this promise must be a boolean or a table of option values")]
pub enum Conditional {
    Fixed(bool),
    /// Holds if the options have all of these values.
    With(Values),
}

impl Conditional {
    /// Whether a promise is made, at least with some options.
    pub fn may_hold(promise: &Option<Conditional>) -> bool {
        !matches!(promise, None | Some(Conditional::Fixed(false)))
    }

    /// Whether the promise holds for nodes with these options.
    pub fn holds_with(&self, options: &Values) -> bool {
        match self {
            Self::Fixed(holds) => *holds,
            Self::With(all) => all.iter().all(|(name, value)| options.get(name) == Some(value)),
        }
    }
}

impl System {
    /// Adds the promises that the model implies. Raft requires that a node syncs its state before it
    /// replies, so a durable one that does not must say so.
    pub(crate) fn imply_promises(&mut self) {
        if self.model.family == raft::FAMILY.name && self.model.durable {
            self.promises.power_loss.get_or_insert(Conditional::Fixed(true));
        }
    }

    /// Checks that the promises fit the model and the options of the system file.
    pub(crate) fn validate_promises(&self) -> Result<(), String> {
        self.validate_confirmation()?;
        if !self.sizes.iter().all(|size| (1..=NODES_MAX).contains(size)) {
            return Err(format!("`sizes` must be numbers of nodes from 1 to {NODES_MAX}"));
        }
        if self.promises.may_survive_power_loss() && !self.model.durable {
            return Err("`promises.power_loss` needs `model.durable`".into());
        }

        let options = Options::of(self, None);
        for (key, values) in self.promises.conditions() {
            let checked = options.check(values).and_then(|()| options.refuse_typos(values));
            checked.map_err(|why| format!("`promises.{key}`: {why}"))?;
        }
        Ok(())
    }

    /// Refuses a misspelling of a value with which a promise holds. It would switch that promise off.
    ///
    /// # Errors
    /// The message quotes both values.
    pub fn check_promised_options(&self, given: &Values) -> Result<(), String> {
        for (name, value) in given {
            let promised = self.promises.conditions().filter_map(|(_, values)| values.get(name));
            let mut listed = self
                .options
                .get(name)
                .into_iter()
                .flat_map(|it| it.draw.iter().chain([&it.default]));
            if !listed.any(|it| it == value) {
                options::refuse_typo(name, value, promised)?;
            }
        }
        Ok(())
    }

    fn validate_confirmation(&self) -> Result<(), String> {
        let Promises { confirmations, block_interval, .. } = self.promises;
        let problem = match self.promises.confirmation() {
            None if confirmations.is_none() && block_interval.is_none() => return Ok(()),
            None => "need each other",
            Some(_) if self.family().progress != Progress::Convergence => {
                "need `model.family = \"nakamoto\"`"
            }
            Some(it)
                if CONFIRMATIONS.contains(&it.depth)
                    && it.block_interval <= BLOCK_INTERVAL_MAX
                    && it.disturbance_max() >= DISTURBANCE_MIN =>
            {
                return Ok(());
            }
            Some(_) => {
                "must be 2 to 10000 and at most 1h, and (confirmations - 1) * block_interval at \
                 least 500ms"
            }
        };
        Err(format!("`promises.confirmations` and `promises.block_interval` {problem}"))
    }
}

impl Promises {
    /// The promises that depend on options, by key.
    fn conditions(&self) -> impl Iterator<Item = (&'static str, &Values)> {
        let all = [
            ("power_loss", &self.power_loss),
            ("partial_partitions", &self.partial_partitions),
            ("disk_errors", &self.disk_errors),
            ("disk_stalls", &self.disk_stalls),
            ("replies", &self.replies),
            ("admin_requests", &self.admin_requests),
            ("pauses", &self.pauses),
        ];
        all.into_iter().filter_map(|(key, promise)| match promise {
            Some(Conditional::With(values)) => Some((key, values)),
            _ => None,
        })
    }

    /// The finality rule, if one is declared.
    pub fn confirmation(&self) -> Option<Confirmation> {
        Some(Confirmation::new(self.confirmations?, self.block_interval?.0))
    }

    /// Whether nodes with these options promise to survive power loss.
    pub fn survives_power_loss(&self, options: &Values) -> bool {
        self.power_loss.as_ref().is_some_and(|promise| promise.holds_with(options))
    }

    pub fn serves_in_partial_partitions(&self, options: &Values) -> bool {
        self.partial_partitions.as_ref().is_some_and(|promise| promise.holds_with(options))
    }

    pub fn recovers_from_disk_errors(&self, options: &Values) -> bool {
        self.disk_errors.as_ref().is_some_and(|promise| promise.holds_with(options))
    }

    pub fn serves_in_disk_stalls(&self, options: &Values) -> bool {
        self.disk_stalls.as_ref().is_some_and(|promise| promise.holds_with(options))
    }

    pub fn answers_each_request(&self, options: &Values) -> bool {
        self.replies.as_ref().is_some_and(|promise| promise.holds_with(options))
    }

    pub fn grants_admin_requests(&self, options: &Values) -> bool {
        self.admin_requests.as_ref().is_some_and(|promise| promise.holds_with(options))
    }

    pub fn tolerates_pauses(&self, options: &Values) -> bool {
        self.pauses.as_ref().is_none_or(|promise| promise.holds_with(options))
    }

    /// The values that options must have in a run with pauses.
    pub fn options_for_pauses(&self) -> Values {
        match &self.pauses {
            Some(Conditional::With(values)) => values.clone(),
            Some(Conditional::Fixed(_)) | None => Values::new(),
        }
    }

    /// Whether it survives power loss with some options.
    pub fn may_survive_power_loss(&self) -> bool {
        Conditional::may_hold(&self.power_loss)
    }

    /// The isolation level that transactions are judged by.
    pub fn level(&self) -> Isolation {
        let strongest = match self.reads {
            Reads::Linearizable => Level::StrictSerializable,
            Reads::Within(_) | Reads::Eventual => Level::Serializable,
        };
        self.transactions.unwrap_or(strongest.into())
    }
}

/// The consistency of reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename_all = "kebab-case"))]
pub enum Reads {
    /// A read reflects every write that was acknowledged before it began.
    #[default]
    Linearizable,
    /// A read may return any earlier state, but converges to the latest after writes stop.
    Eventual,
    /// Bounded staleness: a read returns a state that is at most this old.
    #[cfg_attr(feature = "schema", schemars(untagged))]
    Within(Span),
}

impl fmt::Display for Reads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reads::Linearizable => f.write_str("linearizable"),
            Reads::Within(span) => span.fmt(f),
            Reads::Eventual => f.write_str("eventual"),
        }
    }
}

impl FromStr for Reads {
    type Err = String;

    fn from_str(text: &str) -> Result<Reads, String> {
        match text {
            "linearizable" => Ok(Reads::Linearizable),
            "eventual" => Ok(Reads::Eventual),
            span => span.parse().map(Reads::Within).map_err(|_| {
                format!(
                    "`reads` must be \"linearizable\", \"eventual\" or a staleness bound such as \
                     \"5s\", not {text:?}"
                )
            }),
        }
    }
}

impl Serialize for Reads {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Reads {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Reads, D::Error> {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}

mod level {
    use super::*;

    pub fn serialize<S: Serializer>(level: &Option<Isolation>, to: S) -> Result<S::Ok, S::Error> {
        level.map(Isolation::name).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Isolation>, D::Error> {
        let name = String::deserialize(from)?;
        name.parse().map(Some).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn power_loss_may_depend_on_an_option() {
        let holds = |text: &str| {
            let options = Values::from([("sync".into(), "always".into())]);
            toml::from_str::<Promises>(text).unwrap().survives_power_loss(&options)
        };
        assert!(holds("power_loss = true") && holds("power_loss = { sync = 'always' }"));
        assert!(!holds("") && !holds("power_loss = false") && !holds("power_loss.sync = '2m'"));
        let promises = toml::from_str("power_loss.snyc = 1").unwrap();
        let system = System { promises, ..System::load("etcd").unwrap() };
        assert!(system.validate_promises().unwrap_err().contains("no option called `snyc`"));
    }

    #[test]
    fn a_durable_raft_promises_to_survive_power_loss_unless_it_says_otherwise() {
        let promises = |family: &str, durable: bool, keys: &str| {
            let text = format!(
                "name = 'x'\ncommand = ['x']\n{keys}\n[model]\nfamily = '{family}'\n\
                 durable = {durable}\nretry_safe = true\npeer_delivery = 'fifo'"
            );
            System::parse(&text, "x.toml").unwrap().promises.may_survive_power_loss()
        };
        assert!(
            promises("raft", true, "") && !promises("raft", true, "promises.power_loss = false")
        );
        assert!(!promises("raft", false, "") && !promises("none", true, ""));
        assert!(!System::load("pysyncobj").unwrap().promises.may_survive_power_loss());
    }

    #[test]
    fn a_confirmation_depth_needs_an_interval_and_its_family() {
        for (system, text, says) in [
            ("btcd", "confirmations = 6", "need each other"),
            ("btcd", "confirmations = 1\nblock_interval = '1s'", "must be 2 to"),
            ("btcd", "confirmations = 6\nblock_interval = '1ms'", "at least 500ms"),
            ("etcd", "confirmations = 6\nblock_interval = '1s'", "nakamoto"),
        ] {
            let promises = toml::from_str(text).unwrap();
            let system = System { promises, ..System::load(system).unwrap() };
            assert!(system.validate_promises().unwrap_err().contains(says), "{text}");
        }
    }

    #[test]
    fn consistency_levels_and_staleness_bounds_are_parsed() {
        let read = |text: &str| toml::from_str::<Promises>(text).map_err(|error| error.to_string());
        assert_eq!(read("").unwrap(), Promises::default());
        let weak = read("reads = \"5s\"\ntransactions = \"causal\"").unwrap();
        assert_eq!((weak.reads.to_string(), weak.level()), ("5s".into(), Isolation::Causal));
        assert_eq!(read("reads = \"eventual\"").unwrap().level(), Level::Serializable.into());
        for (text, expected) in [
            ("reads = \"stale\"", "a staleness bound"),
            ("transactions = \"acid\"", "there is no isolation level"),
            ("writes = \"fast\"", "unknown field"),
        ] {
            assert!(read(text).unwrap_err().contains(expected), "{text}");
        }
    }
}
