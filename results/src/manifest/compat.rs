//! [`Manifest`] and [`Summary`], the predecessors of [`RunManifest`] and [`RunSummary`].

#![expect(deprecated, reason = "defines the deprecated items")]
#![expect(missing_docs, reason = "the successors document the fields and methods")]

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use protocol::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use super::{
    Breach, Formats, Incarnation, Machine, Recovery, RunManifest, RunOutcome, RunSummary,
    SystemModel, TimeMarks, UnexpectedExit, Versions, WorkloadModel,
};
use crate::scenario::compat::Resolved;
use crate::{Error, Span};

/// A [`RunManifest`], a [`Manifest`] or a pointer to one. Functions that were released with the old
/// type accept both.
pub trait AsRunManifest {
    /// The manifest as the current type.
    fn as_run_manifest(&self) -> Cow<'_, RunManifest>;
}

impl AsRunManifest for RunManifest {
    fn as_run_manifest(&self) -> Cow<'_, RunManifest> {
        Cow::Borrowed(self)
    }
}

impl<P: Deref<Target: AsRunManifest>> AsRunManifest for P {
    fn as_run_manifest(&self) -> Cow<'_, RunManifest> {
        (**self).as_run_manifest()
    }
}

/// Ignores an optional field of the wrong type, as [`Manifest::get`] does.
impl AsRunManifest for Manifest {
    fn as_run_manifest(&self) -> Cow<'_, RunManifest> {
        let base = Manifest { scenario: Resolved::default(), more: Map::new(), ..self.clone() };
        let parse = |more| RunManifest::deserialize(json!(Manifest { more, ..base.clone() }));
        let mut more = self.more.clone();
        let manifest = parse(more.clone()).or_else(|_| {
            more.retain(|name, value| {
                parse(Map::from_iter([(name.clone(), value.clone())])).is_ok()
            });
            parse(more)
        });
        let manifest = manifest.expect("the other fields have the same types");
        Cow::Owned(RunManifest { scenario: self.scenario.clone().into(), ..manifest })
    }
}

/// [`RunManifest`], with its optional fields in `more`.
#[deprecated(note = "use `RunManifest`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub id: String,
    pub formats: Formats,
    pub started_at_unix_ns: u64,
    pub outcome: RunOutcome,
    pub seed: u64,
    pub scenario: Resolved,
    pub model: WorkloadModel,
    pub system_model: SystemModel,
    pub traces: bool,
    pub nodes: Vec<NodeId>,
    #[serde(default)]
    pub incarnations: BTreeMap<NodeId, Vec<Incarnation>>,
    #[serde(default)]
    pub subnet: Option<String>,
    #[serde(default)]
    pub versions: Versions,
    #[serde(default)]
    pub binaries: BTreeMap<String, String>,
    #[serde(default)]
    pub argv: Vec<String>,
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    #[serde(default)]
    pub machine: Machine,
    #[serde(default)]
    pub times: TimeMarks,
    #[serde(default)]
    pub exits: Vec<UnexpectedExit>,
    #[serde(default)]
    pub breaches: Vec<Breach>,
    #[serde(default)]
    pub recovery: Option<Recovery>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub digest: BTreeMap<String, String>,
    #[serde(default)]
    pub outside_model: Vec<String>,
    #[serde(flatten)]
    pub more: Map<String, Json>,
}

/// The name and type of an optional field of `run.json`, for [`Manifest::get`] and
/// [`Manifest::set`].
#[deprecated(note = "use the fields of `RunManifest`")]
#[derive(Debug)]
pub struct Field<T>(&'static str, PhantomData<T>);

impl<T> Field<T> {
    pub const fn new(name: &'static str) -> Self {
        Field(name, PhantomData)
    }
}

macro_rules! fields {
    ($($constant:ident: $name:ident, $ty:ty;)*) => {$(
        #[doc = concat!("See [`RunManifest::", stringify!($name), "`].")]
        #[deprecated(note = "use the field of `RunManifest`")]
        pub const $constant: Field<$ty> = Field::new(stringify!($name));
    )*};
}

fields! {
    ALARMS: alarms, Vec<String>;
    UNSUPPORTED_TRIGGERS: unsupported_triggers, Vec<String>;
    SYSTEM_VERSION: system_version, String;
    BACKEND: backend, String;
    TOLERATED_FAILURES: tolerated_failures, Option<u32>;
    CHECKPOINTS: checkpoints, u32;
    HINTS_ONLY: status_is_a_hint, bool;
    OBSERVED: observed, bool;
    TRACE_EVENTS: trace_events, Vec<String>;
    TWINS: twins, BTreeMap<NodeId, NodeId>;
    BYZANTINE: byzantine, Vec<NodeId>;
    BYZANTINE_LEADER: byzantine_leader, NodeId;
    CONFIRMATIONS: confirmations, u32;
    BLOCK_INTERVAL: block_interval, Span;
    REPLICAS: replicas, Json;
    UNTESTED: untested, Vec<String>;
    CAVEATS: caveats, Vec<String>;
    TRACED_CPU_MS: traced_cpu_ms, u64;
    ANTITHESIS: antithesis, bool;
}

const STOPPED_AT: Field<Span> = Field::new("stopped_at_wall_limit");
const SEVERAL_LEADERS: Field<bool> = Field::new("several_leaders_a_term");

impl Manifest {
    /// An optional field; `None` if it is absent or has another type.
    pub fn get<T: DeserializeOwned>(&self, field: Field<T>) -> Option<T> {
        T::deserialize(self.more.get(field.0)?).ok()
    }

    /// Whether an optional field is present, with any value.
    pub fn has<T>(&self, field: Field<T>) -> bool {
        self.more.contains_key(field.0)
    }

    pub fn set<T: Serialize>(&mut self, field: Field<T>, value: T) {
        self.more.insert(field.0.to_owned(), json!(value));
    }

    pub fn members(&self) -> Vec<NodeId> {
        self.as_run_manifest().members()
    }

    pub fn correct_nodes(&self) -> Vec<NodeId> {
        self.as_run_manifest().correct_nodes()
    }

    pub fn label(&self, node: &NodeId) -> String {
        self.as_run_manifest().label(node)
    }

    pub fn set_election_timeout_ms_max(&mut self, longest: u64) {
        self.set(Field::new("real_election_timeout_ms_max"), longest);
    }

    pub fn election_timeout_ms_max(&self) -> u64 {
        self.as_run_manifest().election_timeout_ms_max()
    }

    pub fn stopped_at_wall_limit(&mut self, limit: Duration) {
        self.set(STOPPED_AT, Span(limit));
    }

    pub fn wall_limit_reached(&self) -> Option<&str> {
        self.more.get(STOPPED_AT.0)?.as_str()
    }

    pub fn allow_several_leaders_a_term(&mut self) {
        self.set(SEVERAL_LEADERS, true);
    }

    pub fn allows_several_leaders_a_term(&self) -> bool {
        self.get(SEVERAL_LEADERS) == Some(true)
    }

    pub fn write(&self, path: &Path) -> Result<(), Error> {
        super::write(self, path)
    }

    pub fn read(path: &Path) -> Result<Manifest, Error> {
        let manifest: Manifest = crate::json_file::read(path, "run", super::RUN_FORMAT)?;
        manifest.formats.check(path).map(|()| manifest)
    }
}

impl crate::json_file::HasFormat for Manifest {
    fn format(&self) -> u32 {
        self.format
    }
}

/// [`RunSummary`] with the old type of scenario.
#[deprecated(note = "use `RunSummary`")]
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    pub started_at_unix_ns: u64,
    pub seed: u64,
    pub scenario: Resolved,
    #[serde(default)]
    pub versions: Versions,
}

impl Summary {
    pub fn read(path: &Path) -> Result<Summary, Error> {
        let RunSummary { started_at_unix_ns, seed, scenario, versions, .. } =
            RunSummary::read(path)?;
        Ok(Summary { started_at_unix_ns, seed, scenario: scenario.into(), versions })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::tests::sample;

    #[test]
    fn both_types_read_and_write_the_same_file() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("run.json");
        let mut new = RunManifest { observed: true, byzantine: vec!["n2".into()], ..sample() };
        new.scenario.binary = Some("/bin/node".into());
        new.write(&path).unwrap();
        let mut old = Manifest::read(&path).unwrap();
        assert!(old.has(OBSERVED) && !old.has(ALARMS));
        assert_eq!((old.correct_nodes(), &*old.as_run_manifest()), (vec!["n1".into()], &new));
        assert_eq!(Summary::read(&path).unwrap().scenario, old.scenario);
        old.stopped_at_wall_limit(Duration::from_secs(90));
        old.write(&path).unwrap();
        let limit = RunManifest::read(&path).unwrap().stopped_at_wall_limit;
        assert_eq!(limit, Some(Span(Duration::from_secs(90))));

        // Only `RunManifest` rejects a field of the wrong type.
        old.more.insert("twins".into(), 7.into());
        assert!(Box::new(old.clone()).as_run_manifest().observed);
        old.write(&path).unwrap();
        assert!(RunManifest::read(&path).is_err() && Manifest::read(&path).is_ok());
    }
}
