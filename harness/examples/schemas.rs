//! Generates the JSON Schemas of system files, scenarios and known failures.
//!
//! `cargo run --features schema --example schemas docs/schemas`

use std::path::PathBuf;

use anyhow::Context;
use cluster::system::System;
use judge::triage::known::Known;
use regex_lite::Regex;
use results::scenario::PartialSettings;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema};
use serde_json::{Value as Json, json};

/// The type, name and alias of each `#[serde(alias)]`, which schemars ignores.
const ALIASES: [(&str, &str, &str); 4] = [
    ("CommandLines", "local_read", "local-read"),
    ("Failure", "may_violate", "checks"),
    ("KnownBug", "may_violate", "checks"),
    ("Topology", "tree2", "tree"),
];

fn main() -> anyhow::Result<()> {
    let directory: PathBuf = std::env::args_os().nth(1).context("usage: schemas DIRECTORY")?.into();
    std::fs::create_dir_all(&directory)?;

    for (name, schema) in [
        ("system.json", generate::<System>("whitewater system file")),
        ("scenario.json", generate::<PartialSettings>("whitewater scenario")),
        ("known-failures.json", generate::<Known>("whitewater known failures")),
    ] {
        std::fs::write(directory.join(name), serde_json::to_string_pretty(&schema)? + "\n")?;
    }
    Ok(())
}

/// Uses draft 7, which both Taplo and Tombi read.
fn generate<T: JsonSchema>(title: &str) -> Schema {
    let settings = SchemaSettings::draft07()
        .with_transform(RecursiveTransform(remove_null))
        .with_transform(RecursiveTransform(remove_noise))
        .with_transform(RecursiveTransform(avoid_false_alarms))
        .with_transform(RecursiveTransform(convert_rustdoc))
        .with_transform(RecursiveTransform(require_descriptions));
    let mut schema = settings.into_generator().into_root_schema_for::<T>();

    schema.insert("title".to_owned(), title.into());
    add_aliases(&mut schema);
    schema
}

/// TOML has no null: an `Option` is a key that may be absent.
fn remove_null(schema: &mut Schema) {
    if let Some(Json::Array(types)) = schema.get_mut("type") {
        types.retain(|it| it != "null");
        if let [only] = types.as_slice() {
            let only = only.clone();
            schema.insert("type".to_owned(), only);
        }
    }

    if let Some(Json::Array(mut choices)) = schema.remove("anyOf") {
        choices.retain(|it| it["type"] != "null");
        // With `anyOf`, a validator would blame the whole table for one misspelt key.
        let keyword = if choices.len() == 1 { "allOf" } else { "anyOf" };
        schema.insert(keyword.to_owned(), choices.into());
    }
}

/// Removes Rust's number formats, and the defaults that only mean that a key is absent.
fn remove_noise(schema: &mut Schema) {
    if schema.get("type").is_some_and(|it| it == "integer" || it == "number") {
        schema.remove("format");
    }

    let means_absent = |it: &Json| it.is_null() || it.is_object() || it == "" || *it == json!([]);
    if schema.get("default").is_some_and(means_absent) {
        schema.remove("default");
    }
}

fn avoid_false_alarms(schema: &mut Schema) {
    // Tombi warns about the keys of a free-form value unless they are explicitly allowed.
    if schema.as_object().is_some_and(|it| it.keys().eq(["description"])) {
        schema.insert("additionalProperties".to_owned(), true.into());
    }

    // JSON has no infinity, so Taplo would reject `rate = inf` as a `number`.
    if schema.get("type").is_some_and(|it| it == "number") {
        let others = json!({ "type": ["array", "boolean", "object", "string"] });
        schema.remove("type");
        schema.insert("not".to_owned(), others);
    }
}

/// Joins the lines of each paragraph, and replaces intra-doc links by their text.
fn convert_rustdoc(schema: &mut Schema) {
    let Some(Json::String(text)) = schema.get_mut("description") else { return };
    let link = Regex::new(r"\[([^\]]+)\]\([\w:]+\)|\[(`[^`]+`)\]").expect("it is valid");

    let paragraphs = Vec::from_iter(text.split("\n\n").map(|it| it.replace('\n', " ")));
    *text = link.replace_all(&paragraphs.join("\n\n"), "$1$2").into_owned();
}

fn require_descriptions(schema: &mut Schema) {
    let Some(Json::Object(keys)) = schema.get("properties") else { return };
    for (name, key) in keys {
        assert!(key["description"].is_string(), "the key `{name}` needs a doc comment");
    }
}

fn add_aliases(schema: &mut Schema) {
    for (owner, name, alias) in ALIASES {
        let Some(owner) = schema.pointer_mut(&format!("/definitions/{owner}")) else { continue };
        if let Some(Json::Array(variants)) = owner.get_mut("oneOf") {
            let description = format!("An alias of `{name}`.");
            variants.push(json!({ "type": "string", "const": alias, "description": description }));
        } else {
            owner["properties"][alias] = owner["properties"][name].clone();
        }
    }
}
