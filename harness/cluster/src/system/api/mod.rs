//! A product's API: templates of its commands, and the local reads that show its state.
//!
//! The workload `api` tests commands for which the harness has no model. It sends random commands,
//! and then writes a new number as a barrier, the *fence*. Replicas that return the same fence must
//! have the same state. This module validates the table `[api]`, and compiles it for that workload.

mod read;
mod table;
mod template;

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use regex_lite::Regex;
use results::spelling;

use super::System;
use crate::net::Ports;
use crate::words::truncate;
use read::Selector;
pub use read::{Lines, Read, parse};
use table::GroupTable;
pub use table::{Fence, Table, Tool};
pub use template::{Mistake, SLOTS};
use template::{Scope, Template};

/// The name of the workload, of its model, and of the group that every run has.
pub const WORKLOAD: &str = "api";
/// The operations that are no template.
pub const FENCE: &str = "fence";
pub const SETUP: &str = "setup";
/// Fences count from here. They fit an SQL `integer`, and are unlike the time of a run. A script may
/// write smaller ones, at which no states are compared.
pub const FIRST_FENCE: u64 = 1_357_000_000;

/// The commands per second and the length of a dense run, which has no faults.
pub const DENSE_RATE: f64 = 400.0;
pub const DENSE_LENGTH: results::Span = results::Span(Duration::from_secs(5));

/// The default of `settle`.
const SETTLE: Duration = Duration::from_secs(1);
/// The limit on groups, on templates, and on reads after their expansion.
const COUNT_MAX: usize = 400;
/// The words of a template that form its name.
const NAME_WORDS: usize = 5;
/// The expansions of each template that are validated.
const VALIDATED: usize = 50;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Api {
    pub tool: Tool,
    pub fence: Fence,
    pub setup: Vec<String>,
    /// The time after a command in which the state may change by itself.
    pub settle: Duration,
    pub commands: Vec<Command>,
    pub reads: Vec<Read>,
    /// The values that templates draw.
    pub literals: BTreeSet<String>,
    /// The names under which templates save values, including templates that a run omits.
    pub saved: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    pub group: String,
    /// Its first words, made unique. This is the `f` of its operations.
    pub name: String,
    pub source: String,
    pub template: Template,
}

/// The suffix `=> NAME = FIELD` of a command.
pub struct Save<'a> {
    pub name: &'a str,
    /// A JSON pointer, or a regular expression with one group.
    pub field: &'a str,
}

impl Save<'_> {
    /// Splits a command from its suffix.
    pub fn split(text: &str) -> (&str, Option<Save<'_>>) {
        let parts = text.rsplit_once(" => ").and_then(|(command, suffix)| {
            let (name, field) = suffix.split_once('=')?;
            let (name, field) = (name.trim(), field.trim());
            is_word(&name.replace('.', ""))
                .then_some((command.trim_end(), Some(Save { name, field })))
        });
        parts.unwrap_or((text, None))
    }
}

pub fn is_scripted_fence(f: &str, value: &serde_json::Value) -> bool {
    f == FENCE && value.as_u64().is_some_and(|it| it < FIRST_FENCE)
}

fn is_word(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it))
}

/// Whether this is `api`, or a selection such as `api:streams:no-XCLAIM`.
pub fn is_workload(name: &str) -> bool {
    name.split(':').next() == Some(WORKLOAD)
}

/// Refuses an entry of `ignore` or `unordered` that applies to none of the group's reads.
fn check_selectors(group: &GroupTable, reads: &[Read]) -> Result<(), Mistake> {
    let is_unused =
        |entry: &&String| reads.iter().all(|it| Selector::of(entry, &it.label).is_none());
    match group.ignore.iter().chain(&group.unordered).find(is_unused) {
        Some(entry) => Err(Mistake::new(entry, "it applies to no read of this table's `state`")),
        None => Ok(()),
    }
}

impl Api {
    /// # Errors
    /// The first mistake in the table.
    pub fn compile(table: &Table) -> Result<Api, Mistake> {
        let mut api = Api {
            tool: table.send.clone(),
            fence: table.fence.clone(),
            settle: table.settle.map_or(SETTLE, |it| it.0),
            ..Api::default()
        };
        if let Some(why) = api.tool.mistake() {
            return Err(Mistake::new("send", why));
        }
        if !["{value}", "{value.base64}"].iter().any(|it| api.fence.write.contains(it)) {
            return Err(Mistake::new(&api.fence.write, "`fence.write` must use `{value}`"));
        }
        [&api.fence.write, &api.fence.read].iter().try_for_each(|it| api.check(it, it))?;

        let common = table.common();
        let mut scope = api.add_group(table, WORKLOAD, &common, &common)?;
        for source in table.setup.lines() {
            let all = api.expand(&mut scope, source, api.setup.len())?;
            api.setup.extend(all.into_iter().map(|it| it.text));
        }

        for (name, group) in &table.groups {
            if !is_word(name) || name == WORKLOAD || name.starts_with("no-") {
                return Err(Mistake::new(
                    name,
                    "a group needs another name, of letters and digits",
                ));
            }
            let earlier = api.reads.len();
            api.add_group(table, name, group, &common)?;
            check_selectors(group, &api.reads[earlier..])?;
        }

        for name in table
            .groups
            .keys()
            .map(String::as_str)
            .chain(table.groups.is_empty().then_some(WORKLOAD))
        {
            let has_state = api.reads.iter().any(|it| it.group == name || it.group == WORKLOAD);
            if !has_state || api.commands.iter().all(|it| it.group != name) {
                return Err(Mistake::new(&format!("{name}]"), "it needs `commands` and `state`"));
            }
        }
        check_selectors(&common, &api.reads)?;
        Ok(api)
    }

    fn add_group<'a>(
        &mut self,
        table: &Table,
        name: &str,
        own: &'a GroupTable,
        common: &'a GroupTable,
    ) -> Result<Scope<'a>, Mistake> {
        let both = || [common, own].into_iter();
        let domains = both().flat_map(|it| &it.values).map(|(name, it)| (&**name, it.domain()));
        let saves = both().flat_map(|it| it.commands.lines()).filter_map(|it| Save::split(it).1);
        let mut scope = Scope::new(domains.collect(), saves.map(|it| it.name).collect())?;

        for source in own.commands.lines() {
            let template = self.parse_command(&mut scope, source)?;
            let (text, save) = Save::split(source);
            let (group, name) = (name.to_owned(), self.name_for(table, text));
            self.saved.extend(save.map(|it| it.name.to_owned()));
            self.commands.push(Command { group, name, source: source.to_owned(), template });
        }

        for source in own.state.lines() {
            for template::Expansion { text, label, .. } in
                self.expand(&mut scope, source, self.reads.len())?
            {
                let selectors = |of: fn(&GroupTable) -> &Vec<String>| {
                    both().flat_map(of).filter_map(|it| Selector::of(it, &label)).collect()
                };
                let (ignore, unordered) =
                    (selectors(|it| &it.ignore), selectors(|it| &it.unordered));
                self.reads.push(Read { group: name.to_owned(), text, label, ignore, unordered });
            }
        }

        self.literals.append(&mut scope.literals);
        Ok(scope)
    }

    fn parse_command(&self, scope: &mut Scope<'_>, source: &str) -> Result<Template, Mistake> {
        let (text, save) = Save::split(source);
        let is_field =
            |it: &str| it.starts_with('/') || Regex::new(it).is_ok_and(|it| it.captures_len() == 2);
        if save.is_some_and(|it| !is_field(it.field) || !is_word(it.name)) {
            let why = "`=>` needs `NAME = FIELD`, with a JSON pointer or a regular expression with one group";
            return Err(Mistake::new(source, why));
        }
        if self.commands.len() >= COUNT_MAX {
            return Err(Mistake::new(source, format!("there are more than {COUNT_MAX} templates")));
        }

        let template = scope.parse(text)?;
        let draws = workloads::random::Stream::new(0, "validation");
        (0..VALIDATED as u64)
            .try_for_each(|at| self.check(&template.draw(&mut draws.at(at)), source))?;
        Ok(template)
    }

    /// The distinct expansions of a template, which follow `earlier` others.
    fn expand(
        &self,
        scope: &mut Scope<'_>,
        source: &str,
        earlier: usize,
    ) -> Result<Vec<template::Expansion>, Mistake> {
        let mut all = Vec::from_iter(scope.parse(source)?.expansions().take(COUNT_MAX + 1));
        if earlier + all.len() > COUNT_MAX {
            return Err(Mistake::new(
                source,
                format!("its values make more than {COUNT_MAX} commands"),
            ));
        }
        if all.iter().any(|it| it.has_saved) || Save::split(source).1.is_some() {
            return Err(Mistake::new(
                source,
                "only `commands` can save a value, or use a saved one",
            ));
        }

        let mut seen = BTreeSet::new();
        all.retain(|it| seen.insert(it.text.clone()));
        all.iter().try_for_each(|it| self.check(&it.text, source))?;
        Ok(all)
    }

    /// Checks that a command can be sent.
    fn check(&self, command: &str, source: &str) -> Result<(), Mistake> {
        let why = match self.tool.invocation(command) {
            _ if command.is_empty() || command.contains(['\n', '\r']) => {
                "a command must be one line".into()
            }
            _ if self.tool.request(command).is_some() => return Ok(()),
            _ if self.tool.run.is_empty() => {
                "without `send.run`, a command is `METHOD /PATH BODY`".into()
            }
            Ok(_) => return Ok(()),
            Err(why) => why,
        };
        Err(Mistake::new(source, why))
    }

    fn name_for(&self, table: &Table, source: &str) -> String {
        static HEAD: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r#"[A-Za-z][^<>{("'?]*"#).expect("a constant pattern"));
        let head = HEAD.find(source).map_or("command", |it| it.as_str());
        let words = head.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
        let stem = Vec::from_iter(words.take(NAME_WORDS)).join("-");

        // Other checks give a meaning to the names of built-in operations.
        let is_reserved = |name: &str| {
            [WORKLOAD, FENCE, SETUP, "write", "cas", "txn"].contains(&name)
                || ["get", "range", "read", "scan", "watch"].contains(&name)
                || table.groups.contains_key(name)
        };
        let is_free =
            |name: &String| !is_reserved(name) && self.commands.iter().all(|it| it.name != *name);
        let numbered = (2..=COUNT_MAX + 2).map(|number| format!("{stem}-{number}"));
        [stem.clone()].into_iter().chain(numbered).find(is_free).unwrap_or_default()
    }

    /// Whether a template is the first of its group, which usually creates the group's objects.
    pub fn is_first(&self, name: &str) -> bool {
        self.commands
            .chunk_by(|one, next| one.group == next.group)
            .any(|group| group[0].name == name)
    }

    /// The groups from which runs draw.
    pub fn groups(&self) -> Vec<&str> {
        let mut all = Vec::from_iter(self.commands.iter().map(|it| it.group.as_str()));
        all.dedup();
        let has_others = all.len() > 1;
        all.retain(|it| *it != WORKLOAD || !has_others);
        all
    }

    /// The common part, and these groups.
    #[must_use]
    pub fn with_groups(&self, names: &[&str]) -> Api {
        let (mut api, is_kept) = (self.clone(), |it: &str| it == WORKLOAD || names.contains(&it));
        api.commands.retain(|it| is_kept(&it.group));
        api.reads.retain(|it| is_kept(&it.group));
        api
    }

    /// The part that a workload's name selects.
    ///
    /// # Errors
    /// It names no group or template, or leaves no template.
    pub fn select(&self, workload: &str) -> Result<Api, String> {
        let (omitted, groups): (Vec<&str>, Vec<&str>) =
            workload.split(':').skip(1).partition(|it| it.starts_with("no-"));
        if let Some(name) = groups.iter().find(|it| !self.groups().contains(it)) {
            return Err(format!(
                "`[api]` has no group `{name}`, only {}",
                self.groups().join(", ")
            ));
        }

        let mut api = if groups.is_empty() { self.clone() } else { self.with_groups(&groups) };
        for name in omitted.iter().filter_map(|it| it.strip_prefix("no-")) {
            let known = self.commands.iter().flat_map(|it| [&*it.name, &*it.group]);
            if !known.clone().any(|it| it == name) {
                let hint = spelling::hint(name, known, "the field `f` of a history");
                return Err(format!("`[api]` has no group or template `{name}`: {hint}"));
            }
            api.commands.retain(|it| it.name != name && it.group != name);
        }
        if api.commands.is_empty() {
            Err(format!("`{workload}` leaves no template"))
        } else {
            Ok(api)
        }
    }
}

impl Mistake {
    /// The line of a file that has the mistake, counted from 1.
    pub(crate) fn line_in(&self, file: &str) -> Option<usize> {
        // The file may have the text with escapes.
        let plain = |text: &str| text.replace(['\\', '\''], "");
        let wanted = plain(self.text.lines().next()?);
        let lines = (1..).zip(file.lines()).skip_while(|(_, line)| !line.contains(WORKLOAD));
        let found = lines.filter(|(_, line)| {
            !line.trim_start().starts_with('#') && plain(line).contains(&wanted)
        });

        // The text may also be a part of a longer line.
        found.min_by_key(|(_, line)| line.trim().len()).map(|(number, _)| number)
    }

    /// The message, with the first of these files that has the text.
    pub fn located(&self, files: &[(String, String)]) -> String {
        let line =
            |(name, text): &(String, String)| Some(format!("{name}:{}", self.line_in(text)?));
        let place = files.iter().find_map(line).or(files.first().map(|(name, _)| name.clone()));
        let text = truncate(self.text.trim_end_matches(']'), 120).replace(results::is_control, " ");
        format!("{}: in `{text}`: {}", place.unwrap_or_default(), self.why)
    }
}

impl System {
    /// Compiles `[api]`. The runner is its client.
    pub(super) fn adopt_api(&mut self) -> Result<(), Mistake> {
        let Some(table) = self.api_table.take() else { return Ok(()) };
        let api = Api::compile(&table)?;
        let lacks_port = api.tool.run.is_empty() && self.ports.number(Ports::CLIENT).is_none();
        if lacks_port {
            return Err(Mistake::new(&api.fence.write, "HTTP requests need `ports.client`"));
        }

        self.api = Some(Arc::new(api));
        self.client.get_or_insert_default();
        Ok(())
    }

    /// Keeps either `[api]`, or the client's means for other workloads.
    pub(super) fn select_api(&mut self, workload: &str) -> Result<(), String> {
        let api = self.api.take();
        let Some(client) = self.client.as_mut().filter(|_| api.is_some()) else { return Ok(()) };
        if !is_workload(workload) {
            let is_served =
                !client.is_empty() || super::test_commands::TestCommands::is_workload(workload);
            let why = format!(
                "system {} has only `[api]`, so the workload `{workload}` needs a `client`",
                self.name
            );
            return if is_served { Ok(()) } else { Err(why) };
        }

        // A client program still starts nodes, reports their status and changes their membership.
        if client.program().is_none() {
            (client.command, client.http, client.sql) = Default::default();
            client.features = vec!["after-start".to_owned()];
        }
        client.features.retain(|it| !it.ends_with("-read"));
        self.api = api;
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use crate::testing::{API as FILE, api};

    #[test]
    fn a_workload_selects_groups_and_omits_templates() {
        let names = |workload| {
            let api = api().select(workload)?;
            let reads = api.reads.into_iter().map(|it| it.text);
            Ok::<_, String>(
                Vec::from_iter(api.commands.into_iter().map(|it| it.name).chain(reads)).join(", "),
            )
        };
        assert_eq!(names("api:kv").unwrap(), "PUT-kv, PUT-kv-2, GET /a, GET /b");
        assert_eq!(names("api:ids:no-POST-ids").unwrap(), "DELETE-ids, GET /ids");
        for wrong in ["api:vk", "api:no-GET", "api:kv:no-kv"] {
            assert!(names(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn no_template_has_the_name_of_a_group() {
        let system = crate::system::tests::parse(&FILE.replace("groups.ids", "groups.POST-ids"));
        assert_eq!(system.unwrap().api.unwrap().commands[0].name, "POST-ids-2");
    }

    #[test]
    fn a_mistake_is_refused_with_its_line() {
        for (right, wrong, line, why) in [
            ("<key> 2", "<kye> 2", 11, "did you mean `key`"),
            ("PUT /kv/<key> 1", "SET <key> 1", 10, "METHOD /PATH"),
            ("a|a|b", "a|<b", 6, "not closed"),
            ("{value}", "7", 5, "`{value}`"),
            ("= /ID", "= ID", 15, "JSON pointer"),
            ("GET /ids", "GET /<id>", 14, "only `commands`"),
            ("GET /ids", "GET /<1..999>", 14, "more than 400"),
            ("state = 'GET /ids'", "", 13, "needs `commands` and `state`"),
            ("'GET /ids'", "'GET /ids'\nignore = ['GET /<key>: /t']", 15, "no read"),
        ] {
            let error =
                crate::system::tests::parse(&FILE.replace(right, wrong)).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("x.toml:{line}: ")) && error.contains(why),
                "{error}"
            );
        }
    }
}
