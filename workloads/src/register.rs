//! `register` and `read-write`: reads, writes and optionally CAS on a few live keys.
//!
//! No value is written twice in a run, which makes histories cheap to check and easy to read.

use checker::model::ModelKind;
use protocol::any::{AnyReply, AnyRequest};
use protocol::error_code;
use protocol::message::{Reply, Request};
use serde_json::{Value as Json, json};

use crate::client_streams::{ClientStreams, OpContext};
use crate::generator::{Drawn, FinalReads, Generator, ModelRef, read_of};
use crate::live_keys::{KeyNames, LiveKeys};
use crate::random::Stream;
use crate::reply;
use crate::{Operation, Outcome, ReplyOutcome, Settings};

/// Each client draws its fraction of reads from this list. A read-heavy client keeps going at a
/// partitioned leader, where a write would block, and so observes stale reads.
const READ_SHARES: &[f64] = &[0.5, 0.5, 0.95, 0.2];
/// Share of writes among the other operations; the rest are CAS.
const WRITE_SHARE: f64 = 0.5;
/// Share of CAS operations that expect a value that was never written, so that histories include
/// failed CAS.
const FAILING_CAS_SHARE: f64 = 0.1;

pub(crate) struct Register {
    streams: ClientStreams,
    /// By key: the last value read or successfully written, which the next CAS expects.
    keys: LiveKeys<Option<u64>>,
    /// Each client's fraction of reads.
    read_shares: Vec<f64>,
    has_cas: bool,
    finals: FinalReads,
}

impl Register {
    pub fn new(settings: &Settings, names: KeyNames) -> Self {
        let stream = Stream::new(settings.seed, "read-shares");
        let read_share =
            |client: usize| *stream.at(client as u64).pick(READ_SHARES).unwrap_or(&0.5);
        Register {
            streams: ClientStreams::new(settings),
            keys: LiveKeys::new(settings, names),
            read_shares: (0..settings.clients).map(read_share).collect(),
            has_cas: true,
            finals: FinalReads::new(settings.clients),
        }
    }

    /// The `read-write` workload: each CAS becomes a write of its new value.
    pub fn without_cas(self) -> Self {
        Register { has_cas: false, ..self }
    }

    /// A read of each live key.
    pub fn reads(&self) -> Vec<Operation> {
        reads_of(self.keys.live(), &self.keys)
    }
}

impl Generator for Register {
    fn reseed(&mut self, seed: u64) {
        self.streams.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        ModelRef::model(ModelKind::CasRegister.name())
    }

    fn next(&mut self, client: usize) -> Operation {
        let OpContext { fresh, mut draw, .. } = self.streams.take(client);
        let kind = draw.unit();
        let key = self.keys.draw(&mut draw);
        let must_fail = draw.chance(FAILING_CAS_SHARE);
        let expected = self.keys.get(key).copied().flatten();
        self.keys.used(key);
        let read_share = self.read_shares[client];
        let (f, value) = if kind < read_share {
            ("read", Json::Null)
        } else if !self.has_cas || kind < read_share + (1.0 - read_share) * WRITE_SHARE {
            ("write", json!(fresh))
        } else {
            // 0 is never written, so a CAS that expects it fails.
            let expected = if must_fail { 0 } else { expected.unwrap_or(0) };
            ("cas", json!([expected, fresh]))
        };
        Operation { f, key: Some(self.keys.name(key)), value }
    }

    fn kinds(&self) -> &'static [&'static str] {
        if self.has_cas { &["read", "write", "cas"] } else { &["read", "write"] }
    }

    fn draw(&mut self, client: usize, kind: &str, near: Option<&Operation>) -> Option<Drawn> {
        let OpContext { fresh, mut draw, .. } = self.streams.take(client);
        let same = near.and_then(|it| self.keys.number(it.key.as_ref()?));
        let same = same.filter(|key| self.keys.live().contains(key));
        let key = same.unwrap_or_else(|| self.keys.draw(&mut draw));
        let expected = self.keys.get(key).copied().flatten().unwrap_or(0);
        self.keys.used(key);
        let (f, value) = match kind {
            "read" => ("read", Json::Null),
            "write" => ("write", json!(fresh)),
            _ => ("cas", json!([expected, fresh])),
        };
        Some(Drawn::wanted(Operation { f, key: Some(self.keys.name(key)), value }))
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        request(operation).into()
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        reply::of_known(operation, reply, interpret)
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        Some(self.interpret(client, operation, reply))
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        self.finals.completed(client, operation, outcome);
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

    fn probe(&self) -> AnyRequest {
        request(&self.reads()[0]).into()
    }

    fn quiet(&mut self, _: usize) -> Operation {
        self.finals.quiet(&self.reads())
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        self.finals.next(client, |clients| {
            let stacks = self.keys.revive(clients);
            stacks.iter().map(|numbers| reads_of(numbers, &self.keys)).collect()
        })
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        read_of(operation, self.reads())
    }
}

fn reads_of(numbers: &[u64], keys: &LiveKeys<Option<u64>>) -> Vec<Operation> {
    let read = |&key: &u64| Operation { f: "read", key: Some(keys.name(key)), value: Json::Null };
    numbers.iter().map(read).collect()
}

pub(crate) fn request(operation: &Operation) -> Request {
    let key = operation.key.clone().unwrap_or(Json::Null);
    match operation.f {
        "read" => Request::Read { key },
        "write" => Request::Write { key, value: operation.value.clone() },
        _ => Request::Cas { key, from: operation.value[0].clone(), to: operation.value[1].clone() },
    }
}

pub(crate) fn interpret(operation: &Operation, reply: &Reply) -> ReplyOutcome {
    match (operation.f, reply) {
        ("read", Reply::ReadOk { value }) => ReplyOutcome::Done(Outcome::Ok(value.clone())),
        ("write", Reply::WriteOk {}) | ("cas", Reply::CasOk {}) => {
            ReplyOutcome::Done(Outcome::Ok(operation.value.clone()))
        }
        // Reading a missing key is a successful read of null.
        ("read", Reply::Error { code: error_code::KEY_DOES_NOT_EXIST, .. }) => {
            ReplyOutcome::Done(Outcome::Ok(Json::Null))
        }
        (f, Reply::Error { code, text, .. }) => {
            let observed =
                matches!(*code, error_code::KEY_DOES_NOT_EXIST | error_code::PRECONDITION_FAILED);
            if observed && f != "cas" {
                return ReplyOutcome::Breach(format!("error {code} in answer to a {f}: {text}"));
            }
            reply::of_error(*code, text)
        }
        (f, other) => ReplyOutcome::Breach(format!(
            "{other:?} in answer to a {f}: the wrapper or the library may have given it the result of another request"
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::Keys;

    fn generator(settings: Settings, keys: Keys) -> Register {
        Register::new(&settings, KeyNames { keys, prefix: "k", first: 0 })
    }

    fn settings() -> Settings {
        Settings { seed: 7, clients: 3, keys: 2, ops_per_key: 10, unknowns_per_key: 2 }
    }

    fn error(code: u32) -> Reply {
        Reply::Error { code, text: String::new(), leader: None }
    }

    #[test]
    fn written_values_are_unique_and_never_zero() {
        let mut register = generator(settings(), Keys::Text);
        let mut seen = HashSet::new();
        for step in 0..3_000 {
            let operation = register.next(step % 3);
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
    fn read_write_has_only_reads_and_writes_of_unique_values() {
        let mut workload = generator(settings(), Keys::Text).without_cas();
        let mut written = HashSet::new();
        for step in 0..3_000 {
            let operation = workload.next(step % 3);
            match operation.f {
                "read" => assert!(operation.value.is_null()),
                "write" => assert!(written.insert(operation.value.as_u64().unwrap())),
                other => panic!("{other}"),
            }
        }
        assert!(written.len() > 1_000);
    }

    #[test]
    fn clients_draw_independently() {
        let mut both = generator(settings(), Keys::Text);
        let mut one = generator(settings(), Keys::Text);
        for _ in 0..5 {
            both.next(0);
            let with = both.next(1);
            let without = one.next(1);
            assert_eq!(with.f, without.f);
        }
    }

    #[test]
    fn a_key_retires_at_its_limit_of_operations_or_indeterminate_ones() {
        let mut register = generator(settings(), Keys::Text);
        let keys: HashSet<String> =
            (0..60).map(|_| register.next(0).key.unwrap().to_string()).collect();
        assert!(keys.len() >= 5, "{keys:?}");

        let mut register = generator(Settings { ops_per_key: u64::MAX, ..settings() }, Keys::Text);
        let write = Operation { f: "write", key: Some(json!("k0")), value: json!(1) };
        register.completed(0, &write, &Outcome::Info("timeout".into()));
        assert_eq!(register.keys.live(), [0, 1]);
        register.completed(0, &write, &Outcome::Info("timeout".into()));
        assert_eq!(register.keys.live(), [2, 1]);
    }

    #[test]
    fn completions_find_text_and_integer_keys() {
        for (keys, first) in [(Keys::Integers, json!(0)), (Keys::Text, json!("k0"))] {
            let settings = Settings { keys: 1, ops_per_key: u64::MAX, ..settings() };
            let mut register = generator(settings, keys);
            let write = Operation { key: Some(first.clone()), f: "write", value: json!(1) };
            assert_eq!(register.next(0).key, Some(first));
            register.completed(0, &write, &Outcome::Info("timeout".into()));
            register.completed(0, &write, &Outcome::Info("timeout".into()));
            assert_eq!(register.keys.live(), [1], "{keys:?}");
        }
        assert_eq!(generator(settings(), Keys::Text).reads()[1].key, Some(json!("k1")));
    }

    #[test]
    fn cas_expects_the_last_observed_value() {
        let mut register = generator(Settings { keys: 1, ..settings() }, Keys::Text);
        let write = Operation { f: "write", key: Some(json!("k0")), value: json!(99) };
        register.completed(0, &write, &Outcome::Ok(json!(99)));
        let expected: HashSet<u64> = (0..8)
            .map(|_| register.next(0))
            .filter(|operation| operation.f == "cas")
            .filter_map(|operation| operation.value[0].as_u64())
            .collect();
        assert!(expected.contains(&99), "{expected:?}");
    }

    #[test]
    fn only_definite_errors_fail() {
        let cas = Operation { f: "cas", key: Some(json!("k0")), value: json!([1, 2]) };
        let read = Operation { f: "read", key: Some(json!("k0")), value: Json::Null };
        let done = ReplyOutcome::Done;
        let cases = [
            (&cas, error(22), done(Outcome::Fail("precondition-failed".into()))),
            (&cas, error(20), done(Outcome::Fail("key-does-not-exist".into()))),
            (&read, error(20), done(Outcome::Ok(Json::Null))),
            (&cas, error(0), done(Outcome::Info("timeout".into()))),
            (&cas, error(13), done(Outcome::Info("crash".into()))),
            (&cas, error(1234), done(Outcome::Info("error 1234: ".into()))),
            (&cas, error(14), done(Outcome::Fail("abort".into()))),
            (&cas, error(11), ReplyOutcome::Retry("temporarily-unavailable".into())),
            (&cas, Reply::CasOk {}, done(Outcome::Ok(json!([1, 2])))),
        ];
        for (operation, reply, meaning) in cases {
            assert_eq!(interpret(operation, &reply), meaning, "{reply:?}");
        }
        for reply in [Reply::WriteOk {}, error(22)] {
            std::assert_matches!(interpret(&read, &reply), ReplyOutcome::Breach(_), "{reply:?}");
        }
    }
}
