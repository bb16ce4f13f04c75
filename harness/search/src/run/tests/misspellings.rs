//! Misspells the keys and values of the repository's system files, scenarios and known failures.
//!
//! The schemas say which keys exist. Each text that they allow is either listed here as free, or has
//! been misspelt and refused. So a new key fails this test until it is checked or listed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use judge::triage::known::Known;
use results::scenario::{Mode, OFF, parse_toml};
use results::{PartialSettings, Settings};
use serde_json::Value as Json;
use toml::{Table, Value};
use workloads::random::{Draw, Stream};

use super::{repository, toml_files, unbuilt};
use crate::run::{Vocabulary, resolve, resolve_for_search};

/// The ends of the paths of texts that the user invents. `*` is the value of any key of a map, and
/// `{}` is such a key.
const FREE: &str = "
    .run .stdin .ok .body .path .value .headers.* .headers.{} .env.* .env.{} .summary .command .args
    .build .init .unavailable .refused .missing .image .user .files.{} .files.* .text .processes.{}
    .workdir .domain .healthcheck .hostnames .volumes.name .volumes.source .volumes.target .http
    system.name system.version system.binary system.builds system.build_inputs system.describe
    system.alarms system.allow_uncaught system.transient_errors system.not_covered system.outside_paths
    system.addresses.* system.addresses.{} system.requires.* system.requires.{} system.ports.{}
    system.roles.{} system.action.{} system.action.*.tool system.restart.{} system.restart.*.wrapper
    system.env_since.*.* system.env_since.*.{} system.impossible_cases.* system.join.{} .each .separator
    system.options.{} .default .draw .replica_keys .statements.* .rolled_back
    .api.commands .api.setup .api.state .api.ignore .api.unordered .fence.read .fence.write .send.end
    .values.* .values.{} .groups.{} .groups.*.commands .groups.*.state .groups.*.ignore .groups.*.unordered
    .commands.after .commands.before .commands.during .commands.ready .commands.directory
    .sites.only .sites.include .sites.exclude .join_errors .removal_errors
    .decoder.files .decoder.logs .log.regex .log.json.* .log.json.{}
    .contains .known_bug.link .title .reason
    scenario.binary scenario.upgrade_to scenario.options.* .binaries.* .binaries.{} .case.group
    .op.key .op.value_json .when.message .when.site .episode.point .fields.group .params.blocked
";

/// The texts that are checked when a run has begun, or by the only command that reads them.
const CHECKED_LATER: &str = "
    .episode.subject .episode.rivals system.impossible_cases.{}
";

/// A name that means the same in any letter case.
const CASELESS: &str = ".sql.isolation";

/// Tables without a schema, whose keys and values are names all the same.
const UNTYPED: [&str; 3] = [".fault.params", ".when.where", ".log.fields"];

/// How many occurrences of each key or value are misspelt.
const SAMPLES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    System,
    Scenario,
    Known,
}

struct Document {
    kind: Kind,
    path: PathBuf,
    table: Table,
}

struct Schema(Json);

impl Schema {
    fn of(kind: Kind) -> (Schema, &'static str) {
        let (file, root) = match kind {
            Kind::System => ("system", "system"),
            Kind::Scenario => ("scenario", "scenario"),
            Kind::Known => ("known-failures", "known"),
        };
        let text = std::fs::read(repository().join(format!("docs/schemas/{file}.json"))).unwrap();
        (Schema(serde_json::from_slice(&text).unwrap()), root)
    }

    /// The alternatives that a node allows, and those of its items.
    fn forms<'a>(&'a self, node: &'a Json) -> Vec<&'a Json> {
        let target = node["$ref"].as_str().and_then(|it| self.0.pointer(&it[1..]));
        let choices =
            ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|it| node[it].as_array()).flatten();
        let inner = target.into_iter().chain(choices).chain(node.get("items"));
        [node].into_iter().chain(inner.flat_map(|it| self.forms(it))).collect()
    }

    /// The paths of the texts and the keys of maps, which no type restricts.
    fn unrestricted(&self, node: &Json, path: &str, all: &mut BTreeSet<String>) {
        for form in self.forms(node) {
            let is_restricted =
                ["enum", "const", "pattern"].iter().any(|it| form.get(it).is_some());
            if form["type"] == "string" && !is_restricted {
                all.insert(path.to_owned());
            }
            for (key, inner) in form["properties"].as_object().into_iter().flatten() {
                assert_eq!(form["additionalProperties"], false, "{path} takes any key");
                self.unrestricted(inner, &joined(path, key), all);
            }
            if form["additionalProperties"].is_object() {
                all.insert(joined(path, "{}"));
                self.unrestricted(&form["additionalProperties"], &joined(path, "*"), all);
            }
        }
    }
}

/// Keys of one type share a path, wherever they occur.
fn joined(path: &str, key: &str) -> String {
    match (path.rsplit('.').next().unwrap(), key) {
        ("system", "defaults" | "search_defaults") => "scenario".to_owned(),
        ("commands", "container") => "system.roles.*".to_owned(),
        ("op", "when") => "scenario.fault.when".to_owned(),
        (_, "checks") => format!("{path}.may_violate"),
        _ => format!("{path}.{key}"),
    }
}

fn is_listed(list: &str, path: &str) -> bool {
    list.split_whitespace().any(|end| path.ends_with(end))
}

/// A key or a text in a document.
#[derive(Clone)]
struct Place {
    document: usize,
    /// Keys and indexes from the top.
    route: Vec<String>,
    is_key: bool,
}

/// Collects the places of a value by their paths in the schema.
fn collect(
    schema: &Schema,
    nodes: &[&Json],
    value: &Value,
    path: &str,
    at: &Place,
    all: &mut BTreeMap<String, Vec<Place>>,
) {
    let forms = Vec::from_iter(nodes.iter().flat_map(|it| schema.forms(it)));
    let below =
        |step: &str| Place { route: [&at.route[..], &[step.to_owned()]].concat(), ..at.clone() };
    let is_untyped = UNTYPED.iter().any(|it| path.contains(it));
    if is_listed(FREE, path)
        && forms.iter().all(|it| it.get("properties").is_none())
        && !path.ends_with("client.http")
    {
        return;
    }

    match value {
        Value::String(_) if is_listed(FREE, path) => {}
        Value::String(_) => all.entry(path.to_owned()).or_default().push(at.clone()),
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(schema, nodes, item, path, &below(&index.to_string()), all);
            }
        }
        Value::Table(table) => {
            for (key, inner) in table {
                let named = Vec::from_iter(forms.iter().filter_map(|it| it["properties"].get(key)));
                let others =
                    Vec::from_iter(forms.iter().filter_map(|it| it.get("additionalProperties")));
                let (nodes, of_key, of_value) = match named.is_empty() && !is_untyped {
                    true => (others, joined(path, "{}"), joined(path, "*")),
                    false => (named, format!("the key {path}.{key}:"), joined(path, key)),
                };
                all.entry(of_key).or_default().push(Place { is_key: true, ..below(key) });
                collect(schema, &nodes, inner, &of_value, &below(key), all);
            }
        }
        _ => {}
    }
}

/// Swaps, doubles, drops or capitalises a letter of the first word.
fn misspelt(name: &str, draw: &mut Draw) -> Option<String> {
    let mut letters = Vec::from_iter(name.chars());
    let word = name.split([':', ' ']).next()?.chars().count();
    let places = Vec::from_iter((0..word).filter(|at| letters[*at].is_ascii_alphabetic()));
    let at = *draw.pick(&places)?;
    match draw.below(4) {
        0 if places.contains(&(at + 1)) && letters[at] != letters[at + 1] => {
            letters.swap(at, at + 1)
        }
        1 if places.len() > 4 => _ = letters.remove(at),
        2 if letters[at].is_ascii_lowercase() => letters[at].make_ascii_uppercase(),
        _ => letters.insert(at, letters[at]),
    }
    Some(String::from_iter(letters))
}

/// The document with a misspelling at this place, and the misspelt part of its text.
fn mutated(table: &Table, place: &Place, draw: &mut Draw) -> Option<(Table, String)> {
    let mut top = Value::Table(table.clone());
    let (last, parents) = place.route.split_last()?;
    fn step<'a>(value: &'a mut Value, name: &String) -> &'a mut Value {
        if value.is_array() { &mut value[name.parse::<usize>().unwrap()] } else { &mut value[name] }
    }
    let parent = parents.iter().fold(&mut top, step);

    let (right, wrong) = if place.is_key {
        let (table, wrong) = (parent.as_table_mut()?, misspelt(last, draw)?);
        let value = table.remove(last)?;
        table.insert(wrong.clone(), value).is_none().then(|| (last.clone(), wrong))?
    } else {
        let value = step(parent, last);
        let wrong = misspelt(value.as_str()?, draw)?;
        (std::mem::replace(value, wrong.clone().into()).as_str()?.to_owned(), wrong)
    };

    // An error may quote only the part with the mistake, such as one end of a link.
    let parts = |text: &str| {
        let parts = text.trim_prefix(OFF).split([':', ' ', '>', '#', '=', '@']);
        BTreeSet::from_iter(parts.map(|it| it.trim_end_matches('-').to_owned()))
    };
    Some((top.try_into().unwrap(), (&parts(&wrong) - &parts(&right)).pop_first()?))
}

/// The system that the sample scenarios and known failures are for.
fn sample_system() -> String {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("src/run/tests/samples/system.toml")
        .display()
        .to_string()
}

/// Validates a document as a run and a soak would.
fn validate(document: &Document, table: &Table) -> Result<(), String> {
    let text = table.to_string();
    let prepare = |scenario: PartialSettings| {
        let scenario =
            PartialSettings { system: scenario.system.or(Some(sample_system())), ..scenario };
        unbuilt(resolve(scenario).map_err(|it| it.to_string())?).map(drop)
    };

    match document.kind {
        Kind::Scenario => prepare(parse_toml(&text, &document.path).map_err(|it| it.to_string())?),
        Kind::Known => {
            let mut vocabulary =
                Vocabulary::of([&Settings { system: sample_system(), ..Settings::default() }]);
            vocabulary.labels.push("mode=lockstep".to_owned());
            vocabulary.check_known(&Known::parse(&text, &document.path)?)
        }
        Kind::System => {
            // The copy needs the files beside the original.
            let directory = tempfile::tempdir().unwrap();
            for entry in document.path.parent().unwrap().read_dir().unwrap().flatten() {
                std::os::unix::fs::symlink(entry.path(), directory.path().join(entry.file_name()))
                    .unwrap();
            }
            let path = directory.path().join("misspelt.toml");
            std::fs::write(&path, text).unwrap();

            let scenario = PartialSettings {
                system: Some(path.display().to_string()),
                ..PartialSettings::default()
            };
            prepare(scenario.clone())?;
            if table.contains_key("search_defaults") {
                let search =
                    resolve_for_search(PartialSettings { mode: Some(Mode::Lockstep), ..scenario });
                unbuilt(search.map_err(|it| it.to_string())?)?;
            }
            Ok(())
        }
    }
}

fn documents() -> Vec<Document> {
    const COMPLETE: [&str; 3] =
        ["node/adapters", "node/kits", "harness/search/src/run/tests/samples"];

    let mut all = Vec::new();
    for (path, table) in
        toml_files(&[&COMPLETE[..], &["node/bft", "node/raft", "docs/examples"]].concat())
    {
        let kind = match table.keys().find(|it| {
            ["model", "failure", "fault", "faults", "case", "episode", "situation"]
                .contains(&it.as_str())
        }) {
            Some(key)
                if key == "model" && table.contains_key("name") && table["model"].is_table() =>
            {
                Kind::System
            }
            Some(key) if key == "failure" => Kind::Known,
            Some(key) if key != "model" => Kind::Scenario,
            _ => continue,
        };

        // Some examples need a build, or a working directory.
        let document = Document { kind, path, table };
        match validate(&document, &document.table) {
            Ok(()) => all.push(document),
            Err(why) => {
                let must_work =
                    COMPLETE.iter().any(|it| document.path.starts_with(repository().join(it)));
                assert!(
                    !must_work && !why.contains("did you mean"),
                    "{}: {why}",
                    document.path.display()
                );
            }
        }
    }
    all
}

#[test]
#[ignore = "second tier"]
fn each_misspelt_key_or_name_is_refused_by_an_error_that_quotes_it() {
    let documents = documents();
    let (mut places, mut unrestricted) = (BTreeMap::new(), BTreeSet::new());
    for kind in [Kind::System, Kind::Scenario, Kind::Known] {
        let (schema, root) = Schema::of(kind);
        schema.unrestricted(&schema.0, root, &mut unrestricted);
        for (document, it) in documents.iter().enumerate().filter(|(_, it)| it.kind == kind) {
            let top = Place { document, route: Vec::new(), is_key: false };
            collect(&schema, &[&schema.0], &it.table.clone().into(), root, &top, &mut places);
        }
    }

    let is_checked = |path: &String| !is_listed(FREE, path) && !is_listed(CHECKED_LATER, path);
    let unseen = unrestricted.iter().filter(|it| is_checked(it) && !places.contains_key(*it));
    let mut faults =
        Vec::from_iter(unseen.map(|it| format!("no sample has {it}, and it is not free")));

    for (path, places) in places.iter_mut().filter(|(path, _)| is_checked(path)) {
        let mut draw = Stream::new(1, path).at(0);
        draw.shuffle(places);
        for place in places.iter().take(SAMPLES) {
            let document = &documents[place.document];
            let Some((table, wrong)) = mutated(&document.table, place, &mut draw) else { continue };

            let result = validate(document, &table);
            let is_same = is_listed(CASELESS, path) && wrong != wrong.to_lowercase();
            if !is_same && !result.as_ref().is_err_and(|why| why.contains(&wrong)) {
                faults.push(format!("{path} `{wrong}` in {}: {result:?}", document.path.display()));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_typo_in_a_text_that_is_otherwise_free_is_refused() {
    let path = PathBuf::from(sample_system());
    let text = std::fs::read_to_string(&path).unwrap();
    let document = Document { kind: Kind::System, path, table: Table::new() };
    let with = |keys: &str| validate(&document, &format!("{keys}\n{text}").parse().unwrap());

    assert_eq!(with("env.A = '{data_dir} {ID} ${data_dirs} {options.sync}'"), Ok(()));
    assert!(with("env.A = '{options.snyc}'").unwrap_err().contains("`options.snyc`"));
    assert!(with("action.b = { summary = 'b', since = '1.1O' }").unwrap_err().contains("1.1O"));
    assert!(with("ports.pere = 1").unwrap_err().contains("`peer`"));
    assert!(with("defaults.options.sync = 'Always'").unwrap_err().contains("`always`"));
    assert_eq!(with("defaults.options.sync = 'sometimes'"), Ok(()));
    assert!(with("impossible_cases.split-vot = 'why'").unwrap_err().contains("`split-vote`"));
}
