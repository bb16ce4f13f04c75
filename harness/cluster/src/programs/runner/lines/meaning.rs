//! Interprets the result of a command line.
//!
//! The exit code alone does not say whether a request succeeded: redis-cli exits with 0 after an
//! error reply, and `consul kv get` with 1 for an absent key. So a result counts as a success only
//! if a pattern says so, or if it has the shape of a result that was verified during setup.
//!
//! A write succeeds only with exit code 0. It is indeterminate if its result is unknown, or shows
//! both a success and a failure. A read that exits with 0 but prints no number is one of these:
//!
//! - A corrupt value, if the output labels other text as the value, as in `value 8zq`.
//! - A failure, if it matches `unavailable`, has a word such as "error", or was seen at startup.
//! - Otherwise unclear: the read is retried, and the verdict quotes the output.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error_code;
use serde_json::{Value as Json, json};

use super::shape::{Shapes, delimiters, text_of, words};
use crate::programs::http_client::decoded;
use crate::programs::request_loop::{error_reply, error_words, unclear_reply};
use crate::programs::runner::process::Printed;
use crate::system::{CommandLine, Sign};

/// The error code of a result that proves nothing. Codes that the protocol does not define are
/// indeterminate.
const INDETERMINATE: u32 = 1000;

/// The length of the output in an error message.
const QUOTED_CHARS: usize = 180;

/// The shapes of verified results.
#[derive(Default)]
pub struct Examples {
    absent: Shapes,
    present: Shapes,
    /// The position of the value among the words of a present key.
    value_at: usize,
    /// The punctuation on both sides of that value.
    delimiters: [String; 2],
    /// The words that surround a value, and that an absent key does not give.
    labels: BTreeSet<String>,
    absent_words: BTreeSet<String>,
    /// What reads printed before they returned a value.
    errors: Shapes,
    /// How often a successful read speaks of an error, as in a warning.
    error_words: usize,
    /// By request type.
    acknowledgements: BTreeMap<String, Shapes>,
}

impl Printed {
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// The exit and the output, for an error message.
    pub fn describe(&self) -> String {
        self.describe_within(QUOTED_CHARS)
    }

    /// Omits the middle of a longer output. Its start is often a banner, and its end the reason.
    pub fn describe_within(&self, chars: usize) -> String {
        let end = match self.code {
            None => "timed out or killed".to_owned(),
            Some(status @ 256..) => format!("HTTP {status}"),
            Some(code) => format!("exit code {code}"),
        };
        let output = self.stdout.split_whitespace().chain(self.stderr.split_whitespace());
        let mut output = Vec::from_iter(Vec::from_iter(output).join(" ").chars());
        if output.len() > chars {
            output.splice(chars / 3..output.len() - chars * 2 / 3, " … ".chars());
        }
        match String::from_iter(output) {
            output if output.is_empty() => format!("{end}, no output"),
            output => format!("{end}: {output}"),
        }
    }

    /// Both streams, or else the exit.
    pub fn output(&self) -> String {
        let output = [&*self.stdout, &self.stderr].concat();
        if output.trim().is_empty() && !self.is_success() { self.describe() } else { output }
    }

    pub fn shows(&self, signs: &[Sign]) -> bool {
        // The output of a killed command may end in the middle of its retries.
        self.code.is_some()
            && signs.iter().any(|sign| match sign {
                Sign::Code(code) => self.code == Some((*code).into()),
                Sign::Output(it) => it.0.is_match(&self.stdout) || it.0.is_match(&self.stderr),
            })
    }
}

impl Examples {
    /// Records the result of reading a key that does not exist.
    pub fn learn_absent(&mut self, line: &CommandLine, request: &Json, printed: &Printed) {
        self.absent_words.extend(words(&printed.stdout).map(str::to_owned));

        // Many tools have one exit code for all errors. A message that names the key is specific.
        let key = text_of(&request["key"]);
        let names_key = printed.stdout.contains(&key) || printed.stderr.contains(&key);
        if line.missing.is_empty() && (printed.is_success() || printed.code.is_some() && names_key)
        {
            self.absent.learn(request, printed);
        }
    }

    /// Whether all results for absent keys were alike.
    pub fn is_absence_uniform(&self) -> bool {
        self.absent.count() <= 1
    }

    /// Records the result of reading a key that has the request's `value`.
    pub fn learn_present(&mut self, request: &Json, printed: &Printed) {
        self.error_words = error_words(&printed.describe());
        let value = text_of(&request["value"]);
        if let Some(at) =
            words(&printed.stdout).position(|it| it == value).filter(|_| printed.is_success())
        {
            if std::mem::replace(&mut self.value_at, at) != at {
                self.present = Shapes::default();
            }
            self.present.learn(request, printed);
            self.delimiters = delimiters(&printed.stdout, at);
            self.labels = words(&printed.stdout)
                .filter(|it| !it.contains(char::is_numeric))
                .map(str::to_owned)
                .collect();
        } else if self.present.count() == 0 && !printed.stdout.contains(char::is_numeric) {
            self.errors.learn(request, printed);
        }
    }

    /// Records the result of a write or a compare-and-set that took effect.
    pub fn learn_acknowledgement(&mut self, request: &Json, printed: &Printed) {
        self.acknowledgements.entry(text_of(&request["type"])).or_default().learn(request, printed);
    }

    fn value(&self, line: &CommandLine, printed: &Printed) -> Option<Json> {
        let has_shape = self.present.admit(printed);
        let word = words(&printed.stdout).nth(self.value_at).filter(|_| has_shape);
        let captured = match &line.value {
            Some(pattern) => pattern.0.captures(&printed.stdout)?.get(1)?.as_str(),
            None => word?,
        };

        // A pattern may capture the intact part of a damaged value. Padding may replace a delimiter.
        let word = word.filter(|it| it.contains(captured));
        let mut sides =
            delimiters(&printed.stdout, self.value_at).into_iter().zip(&self.delimiters);
        if word.is_some() && sides.any(|(now, then)| !now.is_empty() && now != *then) {
            return None;
        }
        let text = word.unwrap_or(captured);

        // Other text is a value only if the output labels it as one. A bare word may be an error.
        let is_labelled = has_shape
            && !self.labels.is_subset(&self.absent_words)
            && text.contains(char::is_numeric)
            && error_words(text) == 0
            && !printed.shows(&line.unavailable);
        let written =
            if line.is_base64 { decoded(text) } else { text.parse::<u64>().ok().map(Json::from) };
        written.or_else(|| is_labelled.then(|| text.into()))
    }

    /// Translates a command's result to a reply body.
    pub fn interpret(&self, line: &CommandLine, request: &Json, printed: &Printed) -> Json {
        let (kind, error) =
            (text_of(&request["type"]), |code| error_reply(code, &printed.describe()));
        let signs = [
            (&line.unavailable, error_code::TEMPORARILY_UNAVAILABLE),
            (&line.missing, error_code::KEY_DOES_NOT_EXIST),
            (&line.refused, error_code::PRECONDITION_FAILED),
        ];
        let failure = signs.into_iter().find(|it| printed.shows(it.0)).map(|it| it.1);

        if kind == "read" {
            let is_absent = failure
                .map_or(self.absent.admit(printed), |it| it == error_code::KEY_DOES_NOT_EXIST);
            return match self.value(line, printed).filter(|_| printed.is_success() && !is_absent) {
                Some(value) => json!({ "type": "read_ok", "value": value }),
                None if is_absent => json!({ "type": "read_ok", "value": null }),
                None if printed.is_success()
                    && failure.is_none()
                    && !self.errors.admit(printed) =>
                {
                    unclear_reply(
                        error_code::TEMPORARILY_UNAVAILABLE,
                        &printed.describe(),
                        self.error_words,
                    )
                }
                // A read has no effect, so its failure is definite.
                None if printed.code.is_some() => error(error_code::TEMPORARILY_UNAVAILABLE),
                None => error(error_code::TIMEOUT),
            };
        }

        let indeterminate =
            || error_reply(INDETERMINATE, &format!("outcome unknown, {}", printed.describe()));
        let examples = self.acknowledgements.get(&kind);
        let (is_acknowledged, may_be_acknowledged) = match &line.ok {
            Some(pattern) => {
                (pattern.0.is_match(&printed.stdout), pattern.0.is_match(&printed.stdout))
            }
            None => {
                examples.map_or((false, false), |it| (it.admit(printed), it.admit_end_of(printed)))
            }
        };

        match failure {
            // A tool may report a failed attempt, and then succeed with another one.
            Some(_) if printed.is_success() && may_be_acknowledged => indeterminate(),
            Some(code) => error(code),
            None if printed.is_success() && is_acknowledged => {
                json!({ "type": format!("{kind}_ok") })
            }
            None => indeterminate(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(code: i32, stdout: &str, stderr: &str) -> Printed {
        Printed {
            code: Some(code).filter(|it| *it >= 0),
            stdout: stdout.into(),
            stderr: stderr.into(),
        }
    }

    /// Interprets a result on the key `k5`, after examples on the key `k900` with the value 77.
    fn meaning(
        [absent, written, present]: &[Printed; 3],
        keys: &str,
        kind: &str,
        result: &Printed,
    ) -> Json {
        let (line, mut examples) = (toml::from_str(keys).unwrap(), Examples::default());
        let request = |kind: &str, key: &str| json!({ "type": kind, "key": key, "value": 77 });
        examples.learn_absent(&line, &request("read", "k900"), absent);
        examples.learn_acknowledgement(&request("write", "k900"), written);
        examples.learn_present(&request("read", "k900"), present);
        let reply = examples.interpret(&line, &request(kind, "k5"), result);
        match reply["code"].as_u64().map(|it| it as u32) {
            Some(error_code::TEMPORARILY_UNAVAILABLE) => "fail".into(),
            Some(code) if !error_code::is_definite(code) => "info".into(),
            _ => reply.get("value").cloned().unwrap_or(reply["type"].clone()),
        }
    }

    #[test]
    fn only_a_result_like_a_verified_one_is_a_success() {
        let redis = [printed(0, "\n", ""), printed(0, "OK\n", ""), printed(0, "77\n", "")];
        let warns = ["", "", "77"].map(|it| printed(0, it, "WARNING: no TLS\n"));
        let consul = [
            printed(1, "", "Error! No key exists at: k900"),
            printed(0, "Success! k900", ""),
            printed(0, "77", ""),
        ];
        let terse = [printed(1, "", "error"), printed(0, "", ""), printed(0, "k900\n77", "")];
        let greets = |reply: &str| {
            printed(
                0,
                &format!("Connected to the store at port 7000, protocol version 2.\n{reply}"),
                "",
            )
        };
        let banner = ["(nil)", "OK", "77"].map(greets);
        let table = ["none", "OK", "v |77|"].map(|it| printed(0, it, ""));
        let status = ["404", "200", "77 200"].map(|it| printed(0, it, ""));
        let refusal = printed(0, "READONLY You can't write against a read only replica.", "");
        for (tool, keys, kind, result, expected) in [
            (&redis, "", "write", printed(0, "OK\n", ""), json!("write_ok")),
            (&redis, "", "write", refusal.clone(), json!("info")),
            (&redis, "unavailable = ['^READONLY']", "write", refusal.clone(), json!("fail")),
            (
                &redis,
                "unavailable = ['^READONLY']",
                "write",
                Printed { code: None, ..refusal },
                json!("info"),
            ),
            (
                &redis,
                "unavailable = ['leader']",
                "write",
                printed(0, "OK", "no leader"),
                json!("info"),
            ),
            (
                &redis,
                "unavailable = ['leader']",
                "write",
                printed(0, "no leader\nOK", ""),
                json!("info"),
            ),
            (&banner, "", "write", greets("OK"), json!("write_ok")),
            (&banner, "", "write", greets("ERR"), json!("info")),
            (&banner, "", "read", greets("ERR"), json!("fail")),
            (&status, "", "write", printed(0, "503", ""), json!("info")),
            (&status, "", "read", printed(0, "5 200", ""), json!(5)),
            (&status, "", "read", printed(0, "503", ""), json!("fail")),
            (&redis, "", "read", printed(0, "12\n", ""), json!(12)),
            (&redis, "", "read", printed(0, "\n", ""), Json::Null),
            (&redis, "", "read", printed(0, "ERR 42", ""), json!("fail")),
            (&redis, "", "read", printed(0, "", "connection reset"), json!("fail")),
            (&redis, "", "read", printed(-1, "12\n", ""), json!("info")),
            (&warns, "", "write", printed(0, "", "WARNING: no TLS\n"), json!("write_ok")),
            (&warns, "", "write", printed(0, "", "WARNING: no TLS\nERROR 2013\n"), json!("info")),
            (&consul, "", "read", printed(1, "", "Error! No key exists at: k5"), Json::Null),
            (&consul, "", "read", printed(1, "", "Error querying agent: /v1/kv/k5"), json!("fail")),
            (&terse, "", "read", printed(1, "", "error"), json!("fail")),
            (&table, "", "read", printed(0, "v |  5|", ""), json!(5)),
            (&table, "", "read", printed(0, "v |-5|", ""), json!("fail")),
            (&table, r"value = '(\d+)'", "read", printed(0, "v |5zq|", ""), json!("5zq")),
            (&terse, "missing = [1]", "read", printed(1, "", "error"), Json::Null),
            (&terse, "", "read", printed(0, "k5\n5", ""), json!(5)),
            (
                &terse,
                "value = 'v=(.*)'\nis_base64 = true",
                "read",
                printed(0, "v=MTc=", ""),
                json!(17),
            ),
        ] {
            assert_eq!(meaning(tool, keys, kind, &result), expected, "{kind} {keys} {result:?}");
        }
    }

    #[test]
    fn a_constant_warning_and_a_garbled_trial_excuse_nothing() {
        let (mut examples, read) =
            (Examples::default(), json!({ "type": "read", "key": "k9", "value": 77 }));
        let warned = |stdout| printed(0, stdout, "failed to load settings");
        ["LOADING", "77", "zq", "77"]
            .iter()
            .for_each(|it| examples.learn_present(&read, &warned(it)));
        let is_unclear = |stdout| {
            examples
                .interpret(&CommandLine::default(), &read, &warned(stdout))
                .to_string()
                .contains("neither")
        };
        assert_eq!(["zq", "LOADING", "ERR busy"].map(is_unclear), [true, false, false]);
    }
}
