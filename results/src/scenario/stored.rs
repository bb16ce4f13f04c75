//! The form of [`Settings`] in `run.json` and in a soak's files.
//!
//! It differs from the struct in one way: some keys are among the `options`, under names such as
//! `@binary` and `@env.NAME`. A new key needs nothing here.

use std::collections::BTreeMap;
use std::mem::take;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value as Json, json};

use super::heuristics::Changes;
use super::{Fields, Fork, Settings, is_set};
use crate::script::Expectation;

type Options = BTreeMap<String, Json>;

const ENV: &str = "@env.";
/// The keys that hold text. A flag may have stored a number for them.
const TEXTS: [&str; 3] = ["@binary", "@init", "@upgrade_to"];

macro_rules! among_options {
    ($($key:ident),*) => {
        fn move_into_options(settings: &mut Settings) {
            $(if is_set(&settings.$key) {
                let value = json!(take(&mut settings.$key));
                settings.options.insert(concat!("@", stringify!($key)).to_owned(), value);
            })*
        }

        fn move_out_of_options<E: Error>(settings: &mut Settings) -> Result<(), E> {
            $(if let Some(value) = remove(&mut settings.options, stringify!($key))? {
                settings.$key = value;
            })*
            Ok(())
        }
    };
}

among_options! {
    availability, binary, branch, byzantine, disk_model, gst, heuristics, init, rollback, twins,
    upgrade_to, variants
}

fn remove<T: DeserializeOwned, E: Error>(options: &mut Options, key: &str) -> Result<Option<T>, E> {
    let name = format!("@{key}");
    let Some(value) = options.remove(&name) else { return Ok(None) };
    let value = if TEXTS.contains(&name.as_str()) { text(&value).into() } else { value };

    let invalid =
        |_| E::custom(format!("{value} is not a valid value of the scenario key `{key}`"));
    T::deserialize(&value).map(Some).map_err(invalid)
}

fn text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut stored = self.clone();
        move_into_options(&mut stored);
        for (name, value) in take(&mut stored.env) {
            stored.options.insert(format!("{ENV}{name}"), value.into());
        }

        // The signature and its evidence belong to a regression test, and not to its runs.
        stored.expect = stored.expect.map(|it| Expectation::new(it.violation, None));
        Fields::serialize(&stored, to)
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Settings, D::Error> {
        let mut settings = Fields::deserialize(from)?;
        if let Some(forks) = settings.options.get_mut("@branch") {
            // `move_out_of_options` names the key if its value is invalid.
            *forks = Fork::read_stored(&*forks).map_or(forks.clone(), |it| json!(it));
        }
        if let Some(names) = settings.options.get_mut("@heuristics") {
            *names = json!(Changes::read_stored(&*names).map_err(D::Error::custom)?);
        }
        move_out_of_options(&mut settings)?;

        let variables = settings.options.extract_if(.., |name, _| name.starts_with(ENV));
        settings.env.extend(variables.map(|(name, it)| (name[ENV.len()..].to_owned(), text(&it))));
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::from_value;

    use super::*;
    use crate::PartialSettings;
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
        args = ["-v"]
        op = [{ client = 0, f = "read", when = { site = "g" } }]
    "#;

    #[test]
    fn some_keys_are_stored_among_the_options() {
        let settings =
            parse_toml::<PartialSettings>(FILE, Path::new("")).unwrap().resolve().unwrap();
        let stored = json!(settings);
        let options = json!({
            "@availability": false, "@binary": "/bin/node", "@branch": [{ "at": "1s", "seed": 5 }],
            "@byzantine": ["n2"], "@disk_model": "posix", "@env.A": "b", "@gst": "2s",
            "@heuristics": ["no-aim"], "@init": "{\"x\":1}", "@rollback": true, "@twins": true,
            "@upgrade_to": "2.0", "@variants": 3, "size": 4,
        });
        assert_eq!((&stored["options"], &stored["args"]), (&options, &json!(["-v"])));
        assert_eq!((stored.get("binary"), stored.get("seed")), (None, Some(&Json::Null)));
        assert_eq!(from_value::<Settings>(stored).unwrap(), settings);
    }

    #[test]
    fn a_malformed_stored_key_is_an_error() {
        let error = from_value::<Settings>(json!({ "options": { "@branch": 7 } })).unwrap_err();
        assert!(error.to_string().contains("scenario key `branch`"), "{error}");
    }
}
