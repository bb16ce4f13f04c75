//! The generator of the workload `api`, which sends random commands from the templates of a system
//! file's `[api]`.
//!
//! After each burst of commands, the workload writes a new number as a barrier, the *fence*. Nodes
//! that return the same fence must have the same state. The coordinator asks for commands with
//! `draw`, and `next` gives the next fence write.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Reply;
use regex_lite::{Captures, Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use workloads::generator::{Drawn, Generator, ModelRef};
use workloads::random::Stream;
use workloads::{Operation, Outcome, ReplyOutcome};

use super::interned;
use super::request_loop::fill;
use super::runner::{Answer, Request};
use crate::system::api::{self, Api, FENCE, FIRST_FENCE, SETUP, SLOTS, Save};
use crate::words::truncate;

/// The weights from which a run draws one for each template. Omitting some lets the state grow in
/// ways that they would undo (swarm testing; Groce et al., ISSTA 2012).
const WEIGHTS: [usize; 5] = [0, 1, 1, 1, 3];
/// How often a command is drawn again, because it needs a value that no reply has supplied yet.
const REDRAWS: usize = 20;
/// The length of a reply in the history, and of a saved value.
const REPLY_CHARS: usize = 500;
const SAVED_BYTES_MAX: usize = 256;

/// The value of a command's completion.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Completion {
    /// The command with its saved values, if it differs from the operation's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent: Option<String>,
    pub reply: String,
    #[serde(rename = "refused", skip_serializing_if = "std::ops::Not::not")]
    pub is_refused: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved: Option<String>,
    /// Why a successful command saved no value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsaved: Option<String>,
}

pub struct ApiGenerator {
    api: Arc<Api>,
    /// Indexes of templates, each as often as its weight.
    weighted: Vec<usize>,
    draws: Stream,
    drawn: u64,
    fences: u64,
    /// The saved values by slot, such as `id.1`.
    slots: BTreeMap<String, String>,
}

impl ApiGenerator {
    pub fn new(api: Arc<Api>, seed: u64) -> ApiGenerator {
        let mut weighted = Vec::new();
        for (at, command) in api.commands.iter().enumerate() {
            let weight =
                Stream::new(seed, &command.name).at(0).pick(&WEIGHTS).copied().unwrap_or(1);
            let is_needed = api.is_first(&command.name) || Save::split(&command.source).1.is_some();
            weighted.extend(std::iter::repeat_n(at, weight.max(is_needed.into())));
        }

        ApiGenerator {
            weighted,
            draws: Stream::new(seed, api::WORKLOAD),
            drawn: 0,
            fences: 0,
            slots: BTreeMap::new(),
            api,
        }
    }

    /// Splits a command from a suffix that names a slot. Any other `=>` belongs to the command.
    fn split<'a>(&self, operation: &'a Operation) -> (&'a str, Option<Save<'a>>) {
        let text = operation.value.as_str().unwrap_or_default();
        let is_slot = |slot: &str| {
            slot.split_once('.').is_some_and(|(name, number)| {
                self.api.saved.contains(name) && number.parse::<u64>().is_ok()
            })
        };
        match Save::split(text) {
            (command, Some(save)) if is_slot(save.name) => (command, Some(save)),
            _ => (text, None),
        }
    }

    /// The text to send; `None` if it needs a value that was not saved.
    fn text(&self, operation: &Operation) -> Option<String> {
        static SLOT: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"<(([\w-]+)\.\d+)>").expect("a constant pattern"));
        if operation.f == FENCE {
            return Some(fill(&self.api.fence.write, &json!({ "value": operation.value })));
        }

        let (command, _) = self.split(operation);
        if !command.contains('<') {
            return Some(command.to_owned());
        }
        let mut is_complete = true;
        let text = SLOT.replace_all(command, |found: &Captures<'_>| {
            let value = self.slots.get(&found[1]);
            is_complete &= value.is_some() || !self.api.saved.contains(&found[2]);
            value.map_or(&found[0], |it| it).to_owned()
        });
        is_complete.then(|| text.into_owned())
    }
}

/// The value that a field of a reply has.
///
/// The harness does not know how a product's language quotes text. So it takes only values that are
/// one inert word in a shell, a URL, JSON and SQL, and that no program takes for an option.
fn saved_value(reply: &str, field: &str) -> Result<String, String> {
    let captured = || {
        let pattern = RegexBuilder::new(field).multi_line(true).build().ok()?;
        Some(pattern.captures(reply)?.get(1)?.as_str().into())
    };
    let value = match if field.starts_with('/') {
        api::parse(reply).pointer(field).cloned()
    } else {
        captured()
    } {
        None | Some(Json::Null) => return Err(format!("the reply has no `{field}`")),
        Some(Json::String(text)) => text,
        Some(other) => other.to_string(),
    };

    let is_inert = value.starts_with(|it: char| it.is_ascii_alphanumeric())
        && value.chars().all(|it| it.is_ascii_alphanumeric() || "_.:-".contains(it))
        && !value.contains("--");
    match is_inert && value.len() <= SAVED_BYTES_MAX {
        true => Ok(value),
        false => Err(format!("`{field}` is not one word of letters, digits and `_.:-`")),
    }
}

impl Generator for ApiGenerator {
    fn judged_by(&self) -> ModelRef {
        ModelRef::model(api::WORKLOAD)
    }

    fn probe(&self) -> AnyRequest {
        Request::Send { commands: vec![self.api.fence.read.clone()], fence: None }.into()
    }

    fn next(&mut self, _: usize) -> Operation {
        self.fences += 1;
        Operation { f: FENCE, key: None, value: (FIRST_FENCE + self.fences).into() }
    }

    /// A command of this group or of the common ones. An empty name stands for all groups.
    fn draw(&mut self, _: usize, group: &str, _: Option<&Operation>) -> Option<Drawn> {
        self.drawn += 1;
        let mut draw = self.draws.at(self.drawn);
        let all = self.weighted.iter().map(|at| &self.api.commands[*at]);
        let all = Vec::from_iter(
            all.filter(|it| group.is_empty() || [group, api::WORKLOAD].contains(&&*it.group)),
        );

        let mut operation = None;
        for _ in 0..REDRAWS {
            let command = draw.pick(&all)?;
            let mut text = command.template.draw(&mut draw);
            if let (_, Some(Save { name, field })) = Save::split(&command.source) {
                text = format!("{text} => {name}.{} = {field}", 1 + draw.below(SLOTS));
            }

            let (f, key) = (interned(&command.name)?, Some(command.group.as_str().into()));
            if self.text(operation.insert(Operation { f, key, value: text.into() })).is_some() {
                break;
            }
        }
        operation.map(Drawn::wanted)
    }

    fn reseed(&mut self, seed: u64) {
        self.draws = Stream::new(seed, api::WORKLOAD);
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        Request::Send { commands: Vec::from_iter(self.text(operation)), fence: None }.into()
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        if let AnyReply::Known(Reply::Error { code, text, .. }) = reply {
            return workloads::error_meaning(*code, text);
        }
        let Some(Answer { text, is_refused }) = Answer::all(reply).pop() else {
            return ReplyOutcome::Done(Outcome::Fail("no reply has supplied its value".into()));
        };

        let reply = truncate(text.trim(), REPLY_CHARS);
        match operation.f {
            FENCE | SETUP if is_refused => return ReplyOutcome::Retry(reply),
            FENCE => return ReplyOutcome::Done(Outcome::Ok(operation.value.clone())),
            _ => {}
        }

        // A refused command may have had an effect, so it is no `fail`.
        let (_, save) = self.split(operation);
        let saved = save.filter(|_| !is_refused).map(|it| saved_value(&text, it.field));
        ReplyOutcome::Done(Outcome::Ok(json!(Completion {
            sent: self.text(operation).filter(|it| operation.value != **it),
            reply,
            is_refused,
            saved: saved.clone().and_then(Result::ok),
            unsaved: saved.and_then(Result::err),
        })))
    }

    fn completed(&mut self, _: usize, operation: &Operation, outcome: &Outcome) {
        if let (_, Some(save)) = self.split(operation)
            && let Outcome::Ok(completion) = outcome
            && let Ok(Completion { saved: Some(value), .. }) = Completion::deserialize(completion)
        {
            self.slots.insert(save.name.to_owned(), value);
        }
    }

    fn last(&mut self, _: usize) -> Option<Operation> {
        None
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arrow_is_sent_and_the_slot_of_an_omitted_template_is_not() {
        let generator =
            ApiGenerator::new(crate::testing::api().select("api:no-POST-ids").unwrap().into(), 1);
        let sent =
            |text: &str| generator.text(&Operation { f: "x", key: None, value: text.into() });

        assert_eq!(sent("filter(r => r.n == 1)").unwrap(), "filter(r => r.n == 1)");
        assert_eq!(sent("DELETE /ids/<id.1>"), None);
    }

    #[test]
    fn a_reply_supplies_only_an_inert_word_to_later_commands() {
        let operation = |text: &str| Operation { f: "x", key: None, value: text.into() };
        let sent_after = |field: &str, id: Json| {
            let mut generator = ApiGenerator::new(crate::testing::api(), 1);
            let create = operation(&format!("POST /ids => id.1 = {field}"));
            let answers = [Answer { text: json!({ "ID": id }).to_string(), is_refused: false }];
            let reply = AnyReply::new("ok", json!({ "answers": answers }));

            let ReplyOutcome::Done(outcome) = generator.interpret(0, &create, &reply) else {
                panic!()
            };
            generator.completed(0, &create, &outcome);
            generator.text(&operation("DELETE /ids/<id.1> <b.1>"))
        };

        assert_eq!(sent_after("/ID", json!("9f-3")).unwrap(), "DELETE /ids/9f-3 <b.1>");
        assert_eq!(sent_after(r":(\d+)", json!(17)).unwrap(), "DELETE /ids/17 <b.1>");
        for id in
            ["a b", "a\nFLUSHALL", "$(id)", "a'", "../x", "-rf", "1--", "{node}", "<id.2>", ""]
        {
            assert_eq!(sent_after("/ID", json!(id)), None, "{id}");
        }
    }
}
