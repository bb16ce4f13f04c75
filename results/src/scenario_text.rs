//! Writes [`Settings`] as a scenario file, omitting keys that have their default.

use std::path::Path;

use serde_json::{Map, Value as Json, json};

use crate::scenario::{KEYS, PartialSettings, Settings, parse_toml};
use crate::{Error, is_control};

impl Settings {
    /// TOML that [`PartialSettings::read`] and `resolve` turn back into these settings. `comments`
    /// come first, with control characters escaped.
    pub fn to_toml(&self, comments: &[String]) -> String {
        with_keys(self, comments, &[])
    }

    /// [`Settings::to_toml`] for a reader with other defaults, such as those of a system file. It
    /// also writes the keys that `resolve` would otherwise fill in differently.
    pub fn to_toml_for(
        &self,
        comments: &[String],
        resolve: &dyn Fn(PartialSettings) -> Result<Settings, Error>,
    ) -> String {
        let (all, mut keys) = (object(self), Vec::new());
        let read_back = |text: &str| parse_toml(text, Path::new("")).and_then(resolve);
        loop {
            let text = with_keys(self, comments, &keys);
            let Ok(read) = read_back(&text) else {
                // A default of the reader may contradict a script, as too few clients do.
                let whole = with_keys(self, comments, KEYS);
                return if read_back(&whole).is_ok() { whole } else { text };
            };
            let read = object(&read);
            // A key's default may depend on other keys, so add one differing key at a time and
            // resolve again.
            let mut missing = ["mode"].iter().chain(KEYS).filter(|key| !keys.contains(*key));
            match missing.find(|key| read.get(**key) != all.get(**key)) {
                Some(key) => keys.push(*key),
                None => return text,
            }
        }
    }
}

/// Writes `keys` even if they have their default values.
fn with_keys(scenario: &Settings, comments: &[String], keys: &[&str]) -> String {
    let mut out = String::new();
    for comment in comments.iter().flat_map(|comment| comment.split('\n')) {
        out += format!("# {}", escape_controls(comment)).trim_end();
        out.push('\n');
    }

    let all = object(scenario);
    let mut defaults = object(&Settings::of_mode(scenario.mode));
    // Compare `mode` with the global default. The defaults above were derived from the scenario's
    // own mode, so they would always match it.
    defaults["mode"] = object(&Settings::default())["mode"].clone();

    for key in KEYS.iter().filter(|key| **key != "timing") {
        // `availability = true` raises the defaults of these keys, so always write the keys in that
        // case.
        let is_raised =
            matches!(*key, "op_timeout" | "time_limit") && scenario.availability == Some(true);
        if all.get(*key) == defaults.get(*key) && !is_raised && !keys.contains(key) {
            continue;
        }
        match (*key, all.get(*key).unwrap_or(&Json::Null)) {
            // Write `rate = inf` for an unlimited rate, because an absent key would get the default
            // rate.
            ("rate", Json::Null) => out += "rate = inf\n",
            (key, value) => line(&mut out, key, value),
        }
    }

    for (key, value) in [
        ("init", json!(scenario.init)),
        ("availability", json!(scenario.availability)),
        ("gst", json!(scenario.gst)),
        ("byzantine", json!(scenario.byzantine)),
        ("twins", json!(scenario.twins.then_some(true))),
        ("disk_model", json!(scenario.disk_model)),
        ("binary", json!(scenario.binary)),
        ("upgrade_to", json!(scenario.upgrade_to)),
        ("rollback", json!(scenario.rollback.then_some(true))),
        ("variants", json!(scenario.variants)),
        ("heuristics", json!(scenario.heuristics.as_ref().filter(|it| !it.is_empty()))),
        ("args", json!(scenario.args)),
        ("latency", json!(scenario.latency)),
        ("latency_dist", json!(scenario.latency_dist)),
        ("topology", json!(scenario.topology)),
        ("min_ok_fraction", json!(scenario.min_ok_fraction)),
        ("situation", json!(scenario.situation)),
        ("case", json!(scenario.case)),
        ("keep_roles", json!(scenario.keep_roles)),
        ("jvm_sites", json!(scenario.jvm_sites)),
        ("mark", json!(scenario.mark)),
    ] {
        line(&mut out, key, &value);
    }

    if all.get("timing") != defaults.get("timing") || keys.contains(&"timing") {
        table(&mut out, "[timing]", &all["timing"]);
    }
    if !scenario.env.is_empty() {
        table(&mut out, "[env]", &json!(scenario.env));
    }
    if !scenario.options.is_empty() {
        table(&mut out, "[options]", &json!(scenario.options));
    }

    for branch in &scenario.branch {
        table(&mut out, "[[branch]]", &json!(branch));
    }
    for (name, header) in [("episode", "[[episode]]"), ("fault", "[[fault]]"), ("op", "[[op]]")] {
        for item in all.get(name).and_then(Json::as_array).into_iter().flatten() {
            table(&mut out, header, item);
        }
    }

    if let Some(expect) = &scenario.expect {
        out += "\n[expect]\n";
        line(&mut out, "violation", &json!(expect.violation));
        line(&mut out, "signature", &json!(expect.signature));
        expect.evidence.iter().for_each(|it| table(&mut out, "[expect.evidence]", &json!(it)));
    }
    out
}

fn object(scenario: &Settings) -> Map<String, Json> {
    match serde_json::to_value(scenario) {
        Ok(Json::Object(object)) => object,
        _ => unreachable!("a scenario is a JSON object"),
    }
}

fn table(out: &mut String, header: &str, fields: &Json) {
    *out += &format!("\n{header}\n");
    for (key, value) in fields.as_object().into_iter().flatten() {
        match (header, key.as_str()) {
            ("[[op]]", "value") if has_null(value) => {
                line(out, "value_json", &value.to_string().into());
            }
            _ => line(out, key, value),
        }
    }
}

fn line(out: &mut String, key: &str, value: &Json) {
    if !value.is_null() {
        *out += &format!("{} = {}\n", bare(key), inline(value));
    }
}

/// Whether there is a null inside a value.
fn has_null(value: &Json) -> bool {
    let is_null_or_has_one = |value: &Json| value.is_null() || has_null(value);
    match value {
        Json::Array(items) => items.iter().any(is_null_or_has_one),
        Json::Object(fields) => fields.values().any(is_null_or_has_one),
        _ => false,
    }
}

/// A value on one line. Nested nulls are omitted, since TOML has none.
fn inline(value: &Json) -> String {
    let list = |items: Vec<String>, open: &str, close: &str| match items.is_empty() {
        true => format!("{}{}", open.trim(), close.trim()),
        false => format!("{open}{}{close}", items.join(", ")),
    };
    match value {
        Json::Array(items) => {
            list(items.iter().filter(|item| !item.is_null()).map(inline).collect(), "[", "]")
        }
        Json::Object(fields) => {
            let fields = fields.iter().filter(|(_, value)| !value.is_null());
            let fields = fields.map(|(key, value)| format!("{} = {}", bare(key), inline(value)));
            list(fields.collect(), "{ ", " }")
        }
        // JSON's string escapes are valid in TOML.
        other => escape_controls(&other.to_string()),
    }
}

fn bare(key: &str) -> String {
    let is_bare =
        !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-');
    if is_bare { key.to_owned() } else { inline(&Json::from(key)) }
}

/// Writes control characters as `\uXXXX`. TOML forbids them in comments, and in strings it also
/// forbids DEL, which JSON leaves unescaped.
fn escape_controls(text: &str) -> String {
    let mut out = String::new();
    for char in text.chars() {
        match is_control(char) {
            true => out += &format!("\\u{:04x}", u32::from(char)),
            false => out.push(char),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Mode, Overrides};
    use crate::script::Expectation;

    #[test]
    fn settings_round_trip() {
        let mut scenario = Settings {
            nodes: 3,
            seed: Some(7),
            rate: Some(12.5),
            mode: Mode::Lockstep,
            faults: vec![],
            bug: vec!["forget-term-and-vote".into()],
            ..Settings::default()
        };
        scenario.timing.heartbeat_ms = 20;
        scenario.options = [("a b".to_owned(), json!("x")), ("c".to_owned(), json!(5))].into();
        scenario.apply(&Overrides::new(Some("/a b".into()), [("A.b".into(), "1".into())].into()));
        scenario.availability = Some(true);
        scenario.expect =
            Some(Expectation::new("liveness".into(), Some("liveness: no-leader".into())));
        scenario.mark = Some(crate::scenario::Mark::MustStayFixed);
        scenario.fault = serde_json::from_value(json!([
            { "id": 3, "kind": "kill-one", "at": "1250ms", "for": "400ms", "targets": ["n1"],
              "params": { "halt_after": 2 },
              "when": { "trace": "hard", "where": { "vote": { "set": true } }, "after": "3ms" } },
            { "kind": "drop-all", "at": "1s", "targets": ["n1"],
              "params": { "links": ["n1->n2"], "effect": "drop", "probability": 0.5 } },
        ]))
        .unwrap();
        scenario.op = serde_json::from_value(json!([
            { "client": 1, "at": "20ms", "f": "cas", "key": "k\"0", "value": [1, 2], "node": "n2" },
            { "client": 0, "at": "21ms", "f": "read", "key": "k0" },
            { "client": 2, "at": "22ms", "f": "txn", "value": [["r", "a'\"b", null], ["w", "y", { "z": null }]] },
        ]))
        .unwrap();
        let text = scenario.to_toml(&["A story.".into(), String::new(), "Its end.".into()]);
        assert!(text.starts_with("# A story.\n#\n# Its end.\n"), "{text}");
        let read: PartialSettings =
            parse_toml(&text, Path::new("s.toml")).unwrap_or_else(|error| {
                panic!("{error}\n{text}");
            });
        assert_eq!(read.resolve().unwrap(), scenario, "{text}");
        assert_eq!(Settings::default().to_toml(&[]), "");
    }

    #[test]
    fn a_script_keeps_its_clients_for_a_reader_with_fewer() {
        let op =
            serde_json::from_value(json!([{ "client": 2, "at": "1ms", "f": "read", "key": "k" }]))
                .unwrap();
        let scenario = Settings { op, ..Settings::default() };
        let resolve = |it: PartialSettings| {
            PartialSettings { clients: it.clients.or(Some(1)), ..it }.resolve()
        };

        let text = scenario.to_toml_for(&[], &resolve);
        assert_eq!(parse_toml(&text, Path::new("")).and_then(resolve).unwrap(), scenario);
    }

    #[test]
    fn any_character_reads_back_from_comments_keys_and_values() {
        for char in ('\0'..='\u{a0}').chain(['\u{2028}', '\u{202e}', '\u{feff}', '\u{1f600}']) {
            let odd = format!("a{char}nodes = 1");
            let options = [(odd.clone(), json!(odd))].into();
            let scenario = Settings { options, seed: Some(u64::MAX), ..Settings::default() };
            let text = scenario.to_toml(&[odd]);
            assert!(!text.replace('\n', "").contains(is_control), "{text:?}");
            let read: PartialSettings = parse_toml(&text, Path::new("s.toml")).unwrap();
            assert_eq!(read.resolve().unwrap(), scenario, "{text:?}");
        }
    }
}
