//! `register`: reads, writes and CAS on a few live keys, unique written values.
//!
//! Every value is written at most once in a run, which makes histories easy to judge and easy to
//! read. A key retires after a number of operations, or of operations of unknown outcome, and a
//! fresh one takes its place: pending operations never pile up on one key.

use checker::model::{ModelKind, ModelSpec};
use protocol::error_code;
use protocol::message::{Reply, Request};
use serde_json::{Value as Json, json};

use crate::live_keys::{LiveKeys, Names};
use crate::meaning;
use crate::random::Stream;
use crate::turns::{Turn, Turns};
use crate::{Keys, Meaning, Operation, Outcome, Settings, Workload};

/// Shares of reads among the operations of a client; the seed draws one for each. Who mostly reads goes
/// on where a write would wait, at a leader that was cut off, and sees what is stale there.
const READ_SHARES: &[f64] = &[0.5, 0.5, 0.95, 0.2];
/// Share of writes among the other operations; the rest are CAS.
const WRITE_SHARE: f64 = 0.5;
/// Share of CAS that expect a value that was never written, so that their failure is observed.
const HOPELESS_CAS_SHARE: f64 = 0.1;

/// The workload's state: the live keys, each with the value last seen or written with success, which is
/// what a CAS expects.
pub struct Register {
    turns: Turns,
    keys: LiveKeys<Option<u64>>,
    /// How much of what each client does is reading.
    read_shares: Vec<f64>,
}

impl Register {
    /// A workload at its beginning, whose keys are text.
    pub fn new(settings: Settings) -> Self {
        Register::with_keys(settings, Keys::default())
    }

    /// A workload at its beginning, with keys of this kind.
    pub fn with_keys(settings: Settings, keys: Keys) -> Self {
        Register::with_names(&settings, Names { keys, prefix: "k", first: 0 })
    }

    /// A workload at its beginning, whose keys are called so.
    pub(crate) fn with_names(settings: &Settings, names: Names) -> Self {
        let habits = Stream::new(settings.seed, "read-shares");
        let read_share =
            |client: usize| *habits.at(client as u64).pick(READ_SHARES).unwrap_or(&0.5);
        Register {
            turns: Turns::new(settings),
            keys: LiveKeys::new(settings, names),
            read_shares: (0..settings.clients).map(read_share).collect(),
        }
    }
}

impl Workload for Register {
    fn reseed(&mut self, seed: u64) {
        self.turns.reseed(seed);
    }

    fn model(&self) -> ModelSpec {
        ModelSpec { kind: ModelKind::CasRegister, init: None }
    }

    fn next(&mut self, client: usize) -> Operation {
        let Turn { fresh, mut draw, .. } = self.turns.take(client);
        let kind = draw.unit();
        let key = self.keys.draw(&mut draw);
        let hopeless = draw.chance(HOPELESS_CAS_SHARE);
        let expected = self.keys.get(key).copied().flatten();
        self.keys.used(key);
        let read_share = self.read_shares[client];
        let (f, value) = if kind < read_share {
            ("read", Json::Null)
        } else if kind < read_share + (1.0 - read_share) * WRITE_SHARE {
            ("write", json!(fresh))
        } else {
            // 0 is never written: unless the key is absent, such a CAS meets another value.
            let expected = if hopeless { 0 } else { expected.unwrap_or(0) };
            ("cas", json!([expected, fresh]))
        };
        Operation { f, key: Some(self.keys.name(key)), value }
    }

    fn request(&self, operation: &Operation) -> Request {
        let key = operation.key.clone().unwrap_or(Json::Null);
        match operation.f {
            "read" => Request::Read { key },
            "write" => Request::Write { key, value: operation.value.clone() },
            _ => Request::Cas {
                key,
                from: operation.value[0].clone(),
                to: operation.value[1].clone(),
            },
        }
    }

    fn interpret(&self, operation: &Operation, reply: &Reply) -> Meaning {
        match (operation.f, reply) {
            ("read", Reply::ReadOk { value }) => Meaning::Done(Outcome::Ok(value.clone())),
            ("write", Reply::WriteOk {}) | ("cas", Reply::CasOk {}) => {
                Meaning::Done(Outcome::Ok(operation.value.clone()))
            }
            // Absence is an observation like any other value.
            ("read", Reply::Error { code: error_code::KEY_DOES_NOT_EXIST, .. }) => {
                Meaning::Done(Outcome::Ok(Json::Null))
            }
            (f, Reply::Error { code, text, .. }) => {
                let observed = matches!(
                    *code,
                    error_code::KEY_DOES_NOT_EXIST | error_code::PRECONDITION_FAILED
                );
                if observed && f != "cas" {
                    return Meaning::Breach(format!("error {code} in answer to a {f}: {text}"));
                }
                meaning::of_error(*code, text)
            }
            (f, other) => Meaning::Breach(format!("{other:?} in answer to a {f}")),
        }
    }

    fn completed(&mut self, operation: &Operation, outcome: &Outcome) {
        let Some(key) = operation.key.as_ref().and_then(|name| self.keys.number(name)) else {
            return;
        };
        let Some(known) = self.keys.get(key) else { return };
        match (operation.f, outcome) {
            ("read" | "write", Outcome::Ok(value)) => *known = value.as_u64(),
            ("cas", Outcome::Ok(value)) => *known = value[1].as_u64(),
            (_, Outcome::Info(_)) if operation.f != "read" => self.keys.unknown(key),
            _ => {}
        }
    }

    fn final_operations(&self) -> Vec<Operation> {
        self.keys
            .live()
            .iter()
            .map(|&key| Operation { f: "read", key: Some(self.keys.name(key)), value: Json::Null })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn settings() -> Settings {
        Settings { seed: 7, clients: 3, keys: 2, ops_per_key: 10, unknowns_per_key: 2 }
    }

    fn error(code: u32) -> Reply {
        Reply::Error { code, text: String::new(), leader: None }
    }

    #[test]
    fn written_values_are_unique_and_never_zero() {
        let mut register = Register::new(settings());
        let mut seen = HashSet::new();
        for turn in 0..3_000 {
            let operation = register.next(turn % 3);
            let written = match operation.f {
                "write" => operation.value.as_u64(),
                "cas" => operation.value[1].as_u64(),
                _ => continue,
            };
            assert!(written.is_some_and(|value| value > 0 && seen.insert(value)), "{operation:?}");
        }
        assert!(seen.len() > 1_000);
    }

    #[test]
    fn taking_operations_of_one_client_away_leaves_the_others_arguments() {
        let mut both = Register::new(settings());
        let mut one = Register::new(settings());
        for _ in 0..5 {
            both.next(0);
            let with = both.next(1);
            let without = one.next(1);
            assert_eq!(with.f, without.f);
        }
    }

    #[test]
    fn a_key_retires_after_its_operations_and_after_its_unknowns() {
        let mut register = Register::new(settings());
        let keys: HashSet<String> =
            (0..60).map(|_| register.next(0).key.unwrap().to_string()).collect();
        assert!(keys.len() >= 5, "{keys:?}");

        let mut register = Register::new(Settings { ops_per_key: u64::MAX, ..settings() });
        let write = Operation { f: "write", key: Some(json!("k0")), value: json!(1) };
        register.completed(&write, &Outcome::Info("timeout".into()));
        assert_eq!(register.keys.live(), [0, 1]);
        register.completed(&write, &Outcome::Info("timeout".into()));
        assert_eq!(register.keys.live(), [2, 1]);
    }

    #[test]
    fn keys_are_text_unless_asked_otherwise_and_are_known_again() {
        for (keys, first) in [(Keys::Integers, json!(0)), (Keys::Text, json!("k0"))] {
            let settings = Settings { keys: 1, ops_per_key: u64::MAX, ..settings() };
            let mut register = Register::with_keys(settings, keys);
            let write = Operation { key: Some(first.clone()), f: "write", value: json!(1) };
            assert_eq!(register.next(0).key, Some(first));
            register.completed(&write, &Outcome::Info("timeout".into()));
            register.completed(&write, &Outcome::Info("timeout".into()));
            assert_eq!(register.keys.live(), [1], "{keys:?}");
        }
        assert_eq!(Register::new(settings()).final_operations()[1].key, Some(json!("k1")));
    }

    #[test]
    fn cas_expects_what_was_seen_last() {
        let mut register = Register::new(Settings { keys: 1, ..settings() });
        let write = Operation { f: "write", key: Some(json!("k0")), value: json!(99) };
        register.completed(&write, &Outcome::Ok(json!(99)));
        let expected: HashSet<u64> = (0..8)
            .map(|_| register.next(0))
            .filter(|operation| operation.f == "cas")
            .filter_map(|operation| operation.value[0].as_u64())
            .collect();
        assert!(expected.contains(&99), "{expected:?}");
    }

    #[test]
    fn only_proof_makes_a_fail() {
        let register = Register::new(settings());
        let cas = Operation { f: "cas", key: Some(json!("k0")), value: json!([1, 2]) };
        let read = Operation { f: "read", key: Some(json!("k0")), value: Json::Null };
        let done = Meaning::Done;
        let cases = [
            (&cas, error(22), done(Outcome::Fail("precondition-failed".into()))),
            (&cas, error(20), done(Outcome::Fail("key-does-not-exist".into()))),
            (&read, error(20), done(Outcome::Ok(Json::Null))),
            (&cas, error(0), done(Outcome::Info("timeout".into()))),
            (&cas, error(13), done(Outcome::Info("crash".into()))),
            (&cas, error(1234), done(Outcome::Info("error 1234: ".into()))),
            (&cas, error(14), done(Outcome::Fail("abort".into()))),
            (&cas, error(11), Meaning::Retry("temporarily-unavailable".into())),
            (&cas, Reply::CasOk {}, done(Outcome::Ok(json!([1, 2])))),
        ];
        for (operation, reply, meaning) in cases {
            assert_eq!(register.interpret(operation, &reply), meaning, "{reply:?}");
        }
        for reply in [Reply::WriteOk {}, error(22)] {
            assert!(matches!(register.interpret(&read, &reply), Meaning::Breach(_)), "{reply:?}");
        }
    }
}
