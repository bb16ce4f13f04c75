//! [`Scenario`] and [`Resolved`], and the stored form of [`Settings`].
//!
//! The two structs were released without `#[non_exhaustive]`, so they cannot gain fields. They
//! store 13 newer keys in `options` instead, under reserved names such as `@binary` and
//! `@env.NAME`. Format 1 of `run.json` and of a soak's files has the same layout, so [`Settings`]
//! is stored as a [`Resolved`] with the current script types ([`Stored`]). The lists below are
//! frozen: add a new key to `later_keys!`.

#![expect(deprecated, reason = "defines the deprecated items")]
#![expect(missing_docs, reason = "the successors document the fields and methods")]

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use protocol::launch::{Disk, Timing};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value as Json, json};

use super::{
    Branch, ByzantineNodes, Draws, LatencyDist, Mark, Mode, Overrides, PartialSettings, Settings,
    TimingKeys, Topology, is_set,
};
use crate::power_loss::DiskModel;
use crate::script::{Expect, Expectation, FaultScript, OpScript, ScriptedFault, ScriptedOp};
use crate::{BudgetLimits, Date, Error, Span};

type Options = BTreeMap<String, Json>;

const ENV: &str = "@env.";

/// Defines both structs and their conversions. When converting to the new type, a reserved option
/// stays in `options` if its value has the wrong type.
macro_rules! released_keys {
    (fields $fields:tt reserved [$($reserved:ident),*]) => {
        const RESERVED: &[&str] = &[$(concat!("@", stringify!($reserved))),*];
        released_keys!(
            Scenario, PartialSettings, "use `PartialSettings`", Option, TimingKeys, FaultScript,
            OpScript,
            serde(from = "PartialSettings"), serde(skip_serializing_if = "Option::is_none"),
            $fields [$($reserved),*]
        );
        released_keys!(
            Resolved, Settings, "use `Settings`", Required, Timing, FaultScript, OpScript,
            serde(default), serde(),
            $fields [$($reserved),*]
        );
        released_keys!(
            Stored, Settings, "only for files", Required, Timing, ScriptedFault, ScriptedOp,
            serde(default), serde(),
            $fields [$($reserved),*]
        );
    };
    (
        $old:ident, $new:ident, $note:literal, $wrapper:ident, $timing:ty, $fault:ty, $op:ty,
        $serde:meta, $skip:meta,
        { $($key:ident: $ty:ty,)* } [$($reserved:ident),*]
    ) => {
        #[doc = concat!("[`", stringify!($new), "`], with its later keys in `options`.")]
        #[deprecated(note = $note)]
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[$serde]
        pub struct $old {
            $(#[$skip] pub $key: $wrapper<$ty>,)*
            #[$skip]
            pub seed: Option<u64>,
            #[$skip]
            pub rate: Option<f64>,
            #[$skip]
            pub wall_limit: Option<Span>,
            pub timing: $timing,
            #[serde(skip_serializing_if = "BTreeMap::is_empty")]
            pub options: Options,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            pub fault: Vec<$fault>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            pub op: Vec<$op>,
            #[serde(skip_serializing_if = "Option::is_none")]
            pub expect: Option<Expect>,
            #[serde(skip_serializing_if = "Option::is_none")]
            pub mark: Option<Mark>,
        }

        impl Default for $old {
            fn default() -> $old {
                $new::default().into()
            }
        }

        impl From<$new> for $old {
            fn from(new: $new) -> $old {
                let $new { $($key,)* seed, rate, wall_limit, timing, fault, op, mark, .. } = new;
                let mut options = new.options;
                $(if is_set(&new.$reserved) {
                    let name = concat!("@", stringify!($reserved)).into();
                    options.entry(name).or_insert_with(|| json!(new.$reserved));
                })*
                options.extend(new.env.into_iter().map(|it| (format!("{ENV}{}", it.0), it.1.into())));
                let expect = new.expect.map(|it| Expect { violation: it.violation });
                let (fault, op) = (convert(fault), convert(op));
                $old { $($key,)* seed, rate, wall_limit, timing, options, fault, op, expect, mark }
            }
        }

        impl From<$old> for $new {
            fn from(old: $old) -> $new {
                let $old { $($key,)* seed, rate, wall_limit, timing, fault, op, mark, .. } = old;
                let mut options = old.options;
                for name in ["@binary", "@init", "@upgrade_to"] {
                    options.entry(name.into()).and_modify(|value| *value = text(value).into());
                }
                let (fault, op) = (convert(fault), convert(op));
                $new {
                    $($reserved: take(&mut options, concat!("@", stringify!($reserved))),)*
                    env: take_env(&mut options),
                    expect: old.expect.map(|it| Expectation::new(it.violation, None)),
                    $($key,)* seed, rate, wall_limit, timing, options, fault, op, mark,
                    ..$new::default()
                }
            }
        }
    };
}

type Required<T> = T;

released_keys! {
    fields {
        system: String, nodes: u32, workload: String, consistency: String, clients: u32, keys: u32,
        ops_per_key: u32, unknowns_per_key: u32, op_timeout: Span, faults: Vec<String>,
        fault_interval: Span, fault_duration: Span, time_limit: Span, start_limit: Span,
        recovery_limit: Span, mode: Mode, disk: Disk, draws: Draws, date: Date, bug: Vec<String>,
        trace: bool, budget: BudgetLimits, min_ok: u64,
    }
    reserved [
        availability, binary, branch, byzantine, disk_model, gst, heuristics, init, rollback, twins,
        upgrade_to, variants
    ]
}

fn convert<A: Into<B>, B>(list: Vec<A>) -> Vec<B> {
    list.into_iter().map(Into::into).collect()
}

/// Removes a reserved option if it has the type `T`.
fn take<T: Default + for<'a> Deserialize<'a>>(options: &mut Options, name: &str) -> T {
    let value = options.get(name).and_then(|it| T::deserialize(it).ok());
    value.inspect(|_| drop(options.remove(name))).unwrap_or_default()
}

fn text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn take_env(options: &mut Options) -> BTreeMap<String, String> {
    let variables = options.extract_if(.., |name, _| name.starts_with(ENV));
    variables.map(|(name, value)| (name[ENV.len()..].to_owned(), text(&value))).collect()
}

/// Rejects a reserved option that the conversion left in `options` because of its type.
fn check_reserved(options: &Options) -> Result<(), Error> {
    match options.iter().find(|(name, _)| Overrides::is_reserved(name)) {
        Some((name, value)) => {
            let wanted = format!("a valid value of the scenario key `{}`", &name[1..]);
            Err(Error::setting(&format!("{name} = {value}"), wanted))
        }
        None => Ok(()),
    }
}

/// Stores the keys that the released structs lack, each only if it is set.
macro_rules! later_keys {
    ($($key:ident: $ty:ty,)*) => {
        #[derive(Serialize, Deserialize)]
        struct WithLaterKeys {
            #[serde(flatten)]
            stored: Stored,
            $(#[serde(skip_serializing_if = "Option::is_none")] $key: Option<$ty>,)*
        }

        impl Serialize for Settings {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let mut all = self.clone();
                WithLaterKeys { $($key: all.$key.take(),)* stored: all.into() }.serialize(to)
            }
        }

        impl<'de> Deserialize<'de> for Settings {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Settings, D::Error> {
                let WithLaterKeys { stored, $($key,)* } = WithLaterKeys::deserialize(from)?;
                let settings = Settings { $($key,)* ..stored.into() };
                check_reserved(&settings.options).map_err(D::Error::custom)?;
                Ok(settings)
            }
        }

        /// Converts to a [`Scenario`] and back, preserving the keys that a `Scenario` cannot hold.
        fn round_trip(keys: PartialSettings) -> PartialSettings {
            let PartialSettings { expect, fault, op, $($key,)* .. } = keys.clone();
            PartialSettings { expect, fault, op, $($key,)* ..Scenario::from(keys).into() }
        }
    };
}

later_keys! {
    args: Vec<String>,
    latency: Span,
    latency_dist: LatencyDist,
    topology: Topology,
    min_ok_fraction: f64,
    episode: Vec<super::Episode>,
    situation: String,
    keep_roles: bool,
    jvm_sites: bool,
}

impl PartialSettings {
    /// Moves keys that a user wrote as reserved options, such as `--option @binary=PATH`, to their
    /// fields.
    ///
    /// # Errors
    /// [`Error::Setting`] if such a value has the wrong type.
    pub fn without_reserved_options(self) -> Result<PartialSettings, Error> {
        let keys = round_trip(self);
        check_reserved(&keys.options).map(|()| keys)
    }
}

impl Scenario {
    pub fn read(path: &Path) -> Result<Scenario, Error> {
        PartialSettings::read(path).map(Scenario::from)
    }

    #[must_use]
    pub fn overlaid_by(self, flags: Scenario) -> Scenario {
        let Scenario { fault, op, expect, mark, .. } = self.clone();
        let both = PartialSettings::from(self).overlaid_by(flags.into());
        Scenario { fault, op, expect, mark, ..both.into() }
    }

    #[must_use]
    pub fn with_heuristics(mut self, names: Option<Vec<String>>) -> Scenario {
        self.options.extend(names.map(|names| ("@heuristics".to_owned(), names.into())));
        self
    }

    pub fn resolve(self) -> Result<Resolved, Error> {
        PartialSettings::from(self).resolve().map(Resolved::from)
    }
}

impl Resolved {
    fn typed(&self) -> Settings {
        self.clone().into()
    }

    pub fn of_mode(mode: Mode) -> Resolved {
        Settings::of_mode(mode).into()
    }

    pub fn overrides(&self) -> Overrides {
        self.typed().overrides()
    }

    pub fn apply(&mut self, overrides: &Overrides) {
        self.options = overrides.over(std::mem::take(&mut self.options));
    }

    pub fn wall_limit(&self) -> Duration {
        self.typed().wall_limit()
    }

    pub fn check(&self) -> Result<(), Error> {
        let settings = self.typed();
        check_reserved(&settings.options).and_then(|()| settings.check())
    }

    pub fn branches(&self) -> Vec<Branch> {
        self.typed().branch
    }

    #[must_use]
    pub fn branched(&self, branch: Branch) -> Resolved {
        self.typed().branched(branch).into()
    }

    #[must_use]
    pub fn unbranched(self) -> Resolved {
        self.with_branches(&[])
    }

    #[must_use]
    pub fn with_branches(self, branches: &[Branch]) -> Resolved {
        Settings { branch: branches.to_vec(), ..self.into() }.into()
    }

    pub fn heuristics(&self) -> Vec<String> {
        self.typed().heuristics.unwrap_or_default()
    }

    #[must_use]
    pub fn with_heuristics(self, names: Vec<String>) -> Resolved {
        Settings { heuristics: Some(names), ..self.into() }.into()
    }

    pub fn variants(&self) -> Option<u32> {
        self.typed().variants
    }
}

/// Defines deprecated setters of [`Overrides`].
macro_rules! setters {
    ($($name:ident($($field:ident: $ty:ty),*);)*) => {$(
        #[doc = concat!("Sets" $(, " `", stringify!($field), "`")*, ".")]
        #[deprecated(note = "assign the field")]
        #[must_use]
        pub fn $name(self, $($field: $ty),*) -> Overrides {
            Overrides { $($field,)* ..self }
        }
    )*};
}

impl Overrides {
    setters! {
        with_disk_model(disk_model: Option<DiskModel>);
        with_init(init: Option<String>);
        with_trust_embedded(trust_embedded: bool);
        with_upgrade(upgrade_to: Option<String>, rollback: bool);
        with_availability(availability: Option<bool>);
        with_byzantine(byzantine: Option<ByzantineNodes>, twins: bool);
    }

    /// Reads the overrides from a [`Scenario`]'s `options`.
    #[deprecated(note = "use `Settings::overrides`")]
    pub fn of(options: &Options) -> Overrides {
        Resolved { options: options.clone(), ..Resolved::default() }.overrides()
    }

    /// Adds these overrides to a [`Scenario`]'s `options`.
    #[deprecated(note = "use `Settings::apply`")]
    pub fn over(&self, options: Options) -> Options {
        let mut settings = Settings::from(Resolved { options, ..Resolved::default() });
        settings.apply(self);
        Resolved::from(settings).options
    }

    /// Adds the key `gst` to a [`Scenario`]'s `options`.
    #[deprecated(note = "use `PartialSettings::gst`")]
    pub fn with_gst(mut options: Options, gst: Option<Span>) -> Options {
        options.extend(gst.map(|gst| ("@gst".to_owned(), json!(gst))));
        options
    }

    /// Removes the key `gst` from a [`Scenario`]'s `options`.
    #[deprecated(note = "use `PartialSettings::gst`")]
    pub fn take_gst(options: &mut Options) -> Option<Span> {
        take(options, "@gst")
    }

    /// Whether an entry of a [`Scenario`]'s `options` is a scenario key rather than a node option.
    #[deprecated(note = "`Settings::options` has only node options")]
    pub fn is_reserved(name: &str) -> bool {
        RESERVED.contains(&name) || name.starts_with(ENV)
    }
}

/// The scenario as TOML.
#[deprecated(note = "use `Settings::to_toml`")]
pub fn to_toml(scenario: &Resolved, comments: &[String]) -> String {
    scenario.typed().to_toml(comments)
}

/// The scenario as TOML, for a reader with other defaults.
#[deprecated(note = "use `Settings::to_toml_for`")]
pub fn to_toml_for(
    scenario: &Resolved,
    comments: &[String],
    resolve: &dyn Fn(Scenario) -> Result<Resolved, Error>,
) -> String {
    scenario.typed().to_toml_for(comments, &|keys| resolve(keys.into()).map(Settings::from))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::toml_file::parse_toml;

    const FILE: &str = r#"
        mode = "lockstep"
        binary = "/bin/node"
        upgrade_to = "2.0"
        rollback = true
        disk_model = "posix"
        availability = false
        gst = "2s"
        init = { x = 1 }
        byzantine = ["n2"]
        twins = true
        variants = 3
        heuristics = ["no-aim"]
        env = { A = "b" }
        options = { size = 4 }
        branch = [{ at = "1s", seed = 5 }]
    "#;

    fn settings() -> Settings {
        parse_toml::<PartialSettings>(FILE, Path::new("")).unwrap().resolve().unwrap()
    }

    #[test]
    fn later_keys_are_stored_under_their_reserved_names() {
        let stored = json!(settings());
        let options = json!({
            "@availability": false, "@binary": "/bin/node", "@branch": [{ "at": "1s", "seed": 5 }],
            "@byzantine": ["n2"], "@disk_model": "posix", "@env.A": "b", "@gst": "2s",
            "@heuristics": ["no-aim"], "@init": "{\"x\":1}", "@rollback": true, "@twins": true,
            "@upgrade_to": "2.0", "@variants": 3, "size": 4,
        });
        assert_eq!(stored["options"], options);
        assert_eq!(Settings::deserialize(stored).unwrap(), settings());
        assert_eq!(json!(settings().options), json!({ "size": 4 }));
    }

    #[test]
    fn site_triggers_are_stored_and_the_released_type_refuses_them() {
        let text = "fault = [{ kind = 'stall', when = { site = 'f' } }]\n\
                    op = [{ client = 0, f = 'read', when = { site = 'g' } }]";
        let keys = parse_toml::<PartialSettings>(text, Path::new("")).unwrap();
        let settings = keys.without_reserved_options().unwrap().resolve().unwrap();
        assert_eq!(json!(settings)["op"][0]["when"], json!({ "site": "g" }));
        assert_eq!(Settings::deserialize(json!(settings)).unwrap(), settings);
        assert!(Resolved::from(settings).check().is_err());
    }

    #[test]
    fn a_malformed_stored_key_is_an_error() {
        let error = Settings::deserialize(json!({ "options": { "@branch": 7 } })).unwrap_err();
        assert!(error.to_string().contains("scenario key `branch`"), "{error}");
    }

    #[test]
    fn reserved_options_of_a_file_set_their_keys() {
        let read = |text| {
            parse_toml::<PartialSettings>(text, Path::new("")).unwrap().without_reserved_options()
        };
        assert_eq!(read("options = { '@binary' = 'x' }").unwrap(), read("binary = 'x'").unwrap());
        assert_eq!(read("init = 1\noptions = { '@init' = 5 }").unwrap(), read("init = 5").unwrap());
        assert!(read("options = { '@variants' = 'x' }").is_err());
    }

    #[test]
    fn the_released_types_agree_with_their_successors() {
        let resolved = parse_toml::<Scenario>(FILE, Path::new("")).unwrap().resolve().unwrap();
        assert_eq!(json!(resolved), json!(settings()));
        assert_eq!(Overrides::of(&resolved.options), settings().overrides());
        assert_eq!(Overrides::of(&resolved.overrides().over([].into())), settings().overrides());
        assert_eq!((resolved.variants(), resolved.branches().len()), (Some(3), 1));
        assert_eq!(resolved.clone().unbranched().branches(), []);
        assert_eq!(to_toml(&resolved, &[]), settings().to_toml(&[]));
        assert_eq!(json!(Scenario::default()), json!({ "timing": TimingKeys::default() }));
    }
}
