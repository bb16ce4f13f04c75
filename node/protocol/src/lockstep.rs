//! The lockstep protocol. The harness sends a step, and the node answers with its effects and
//! `idle`, one JSON object per line.
//!
//! A node parses a [`Step`] and writes its answer with the `push_…` functions. The harness writes
//! steps with [`push_step`] and passes each line of the answer to [`Answer::line`], which
//! classifies it or reports a [`Breach`]. Envelopes and trace events are passed on as raw text,
//! because routing needs little of their content. `PROTOCOL.md` has a worked example.

mod breach;
mod line;

use std::fmt;
use std::io::Write as _;

use serde::Deserialize;
use serde_json::value::RawValue;

pub use breach::{Breach, quoted};
pub use line::{AnswerLine, Effect, Idle, Routed};

/// The protocol version, sent as `launch.lockstep.version` in `init`.
pub const LOCKSTEP_VERSION: u32 = 1;

/// The mode's name in `describe`.
pub const MODE: &str = "lockstep";
/// Feature: the node honours `halt_after`.
pub const FEATURE_HALT: &str = "halt";
/// The size limit of the answer to one step.
pub const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Feature: the node supports the disk model `forget-unsynced`.
pub const FEATURE_FORGETFUL_DISK: &str = "forgetful-disk";
/// Feature: the node supports the disk model `late-sync`.
pub const FEATURE_LATE_SYNC: &str = "late-sync";
/// Feature: the node honours `write_error` and `sync_error`.
pub const FEATURE_DISK_ERRORS: &str = "disk-errors";

/// The faults that a node simulates during one step.
#[derive(Clone, Copy, Debug, Default)]
pub struct StepFaults {
    /// Halt after this many effects, which may be 0.
    pub halt_after: Option<u64>,
    /// The `errno` with which each write fails.
    pub write_error: Option<i32>,
    /// The `errno` with which each sync fails.
    pub sync_error: Option<i32>,
}

/// One step of input to a node.
#[derive(Debug, Deserialize)]
pub struct Step<'a> {
    /// The step number, from 0 in each incarnation. `idle` echoes it.
    pub step: u64,
    /// The node's virtual clock, its only source of time. Monotonic within an incarnation.
    pub now_ns: u64,
    /// The envelopes to deliver, in order. Empty for a wake-up.
    #[serde(borrow, default)]
    pub deliver: Vec<&'a RawValue>,
    /// The total number of this incarnation's completed syncs, or absent if it is unchanged. Only
    /// with [`crate::launch::Disk::LateSync`].
    #[serde(default)]
    pub synced: Option<u64>,
    /// Halt after this many effects, which may be 0.
    #[serde(default)]
    pub halt_after: Option<u64>,
}

impl<'a> Step<'a> {
    /// Parses a step's line. Unknown fields are ignored.
    ///
    /// # Errors
    /// Invalid JSON, or a missing or mistyped field.
    pub fn parse(line: &'a [u8]) -> Result<Step<'a>, serde_json::Error> {
        serde_json::from_slice(line)
    }
}

/// Appends a [`Step`] and a newline. Each item of `deliver` is a single-line JSON envelope;
/// surrounding whitespace is trimmed.
pub fn push_step<'a>(
    line: &mut Vec<u8>,
    step: u64,
    now_ns: u64,
    deliver: impl IntoIterator<Item = &'a [u8]>,
    synced: Option<u64>,
    faults: StepFaults,
) {
    put(line, format_args!(r#"{{"step":{step},"now_ns":{now_ns},"deliver":["#));
    for (nth, envelope) in deliver.into_iter().enumerate() {
        if nth > 0 {
            line.push(b',');
        }
        line.extend_from_slice(envelope.trim_ascii());
    }
    line.push(b']');
    if let Some(syncs) = synced {
        put(line, format_args!(r#","synced":{syncs}"#));
    }
    if let Some(effects) = faults.halt_after {
        put(line, format_args!(r#","halt_after":{effects}"#));
    }
    if let Some(errno) = faults.write_error {
        put(line, format_args!(r#","write_error":{errno}"#));
    }
    if let Some(errno) = faults.sync_error {
        put(line, format_args!(r#","sync_error":{errno}"#));
    }
    line.extend_from_slice(b"}\n");
}

/// Appends a `write` effect: `bytes` were written, but are not yet durable.
pub fn push_write(answer: &mut Vec<u8>, bytes: u64) {
    put(answer, format_args!("{{\"write\":{{\"bytes\":{bytes}}}}}\n"));
}

/// Appends an `fsync` effect: all earlier writes are durable. With
/// [`crate::launch::Disk::LateSync`], it only starts the sync.
pub fn push_fsync(answer: &mut Vec<u8>) {
    answer.extend_from_slice(b"{\"fsync\":{}}\n");
}

/// Appends an `apply` effect for the entry at `index`.
pub fn push_apply(answer: &mut Vec<u8>, index: u64) {
    put(answer, format_args!("{{\"apply\":{{\"index\":{index}}}}}\n"));
}

/// Appends a `trace` effect. `event` is single-line JSON.
pub fn push_trace(answer: &mut Vec<u8>, event: &[u8]) {
    answer.extend_from_slice(b"{\"trace\":");
    answer.extend_from_slice(event.trim_ascii());
    answer.extend_from_slice(b"}\n");
}

/// Appends `idle`, which ends an answer. `wake_ns` requests a wake-up on the node's clock, and must
/// be later than the step's `now_ns`. Without it, the node sleeps until a message arrives.
pub fn push_idle(answer: &mut Vec<u8>, step: u64, wake_ns: Option<u64>) {
    put(answer, format_args!(r#"{{"idle":{{"step":{step}"#));
    if let Some(wake_ns) = wake_ns {
        put(answer, format_args!(r#","wake_ns":{wake_ns}"#));
    }
    answer.extend_from_slice(b"}}\n");
}

fn put(line: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    line.write_fmt(text).expect("writing to memory does not fail");
}

/// Validates the answer to one step, line by line.
#[derive(Clone, Debug)]
pub struct Answer {
    step: u64,
    now_ns: u64,
    halt_after: Option<u64>,
    effects: u64,
    idle: bool,
}

impl Answer {
    /// Expects the answer to a step with these parameters.
    pub fn to(step: u64, now_ns: u64, halt_after: Option<u64>) -> Answer {
        Answer { step, now_ns, halt_after, effects: 0, idle: false }
    }

    /// Parses and validates the next line, with or without its newline.
    ///
    /// # Errors
    /// The line violates the protocol.
    pub fn line<'a>(&mut self, line: &'a [u8]) -> Result<AnswerLine<'a>, Breach> {
        if self.idle {
            return Err(Breach::AfterIdle { step: self.step, line: quoted(line) });
        }
        let read = AnswerLine::parse(line)?;
        match &read {
            AnswerLine::Effect(_) if self.is_halted() => {
                let effects = self.effects;
                return Err(Breach::AfterHalt { step: self.step, effects, line: quoted(line) });
            }
            AnswerLine::Effect(_) => self.effects += 1,
            AnswerLine::Idle(idle) if idle.step != self.step => {
                return Err(Breach::WrongStep { asked: self.step, answered: idle.step });
            }
            AnswerLine::Idle(Idle { wake_ns: Some(wake_ns), .. }) if *wake_ns <= self.now_ns => {
                let (step, wake_ns, now_ns) = (self.step, *wake_ns, self.now_ns);
                return Err(Breach::WakesInThePast { step, wake_ns, now_ns });
            }
            AnswerLine::Idle(_) => self.idle = true,
        }
        Ok(read)
    }

    /// The number of effects so far.
    pub fn effects(&self) -> u64 {
        self.effects
    }

    /// Whether the step has ended with `idle`.
    pub fn is_idle(&self) -> bool {
        self.idle
    }

    /// Whether the node has reached `halt_after`. The only line that may follow is `idle`, and only
    /// if the step had no further effects.
    pub fn is_halted(&self) -> bool {
        self.halt_after == Some(self.effects) && !self.idle
    }

    /// Whether the answer is complete: the node is idle or halted.
    pub fn is_over(&self) -> bool {
        self.idle || self.is_halted()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_round_trips() {
        let envelope = br#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":1,"key":"x"}}"#;
        let with_newline = [&envelope[..], b"\n"].concat();
        let mut line = Vec::new();
        let faults = StepFaults { halt_after: Some(0), ..StepFaults::default() };
        push_step(&mut line, 17, 99, [&envelope[..], &with_newline], Some(2), faults);
        assert_eq!(line.iter().filter(|&&byte| byte == b'\n').count(), 1);
        let step = Step::parse(&line).unwrap();
        assert_eq!((step.step, step.now_ns), (17, 99));
        assert_eq!((step.synced, step.halt_after), (Some(2), Some(0)));
        let deliver: Vec<&[u8]> = step.deliver.iter().map(|raw| raw.get().as_bytes()).collect();
        assert_eq!(deliver, [&envelope[..], &envelope[..]]);

        let wake_up = Step::parse(br#"{"step":1,"now_ns":5,"other":[1]}"#).unwrap();
        assert!(wake_up.deliver.is_empty());
        assert_eq!((wake_up.synced, wake_up.halt_after), (None, None));
        assert!(Step::parse(br#"{"step":1,"deliver":[]}"#).is_err());
        assert!(Step::parse(br#"{"step":1,"now_ns":-1}"#).is_err());
    }

    #[test]
    fn an_answer_round_trips() {
        let mut lines = Vec::new();
        push_write(&mut lines, 40);
        push_fsync(&mut lines);
        push_trace(&mut lines, b"{\"ev\":\"hard\"}\n");
        push_apply(&mut lines, 3);
        push_idle(&mut lines, 4, Some(11));
        let mut answer = Answer::to(4, 10, None);
        let read: Vec<AnswerLine> =
            lines.split_inclusive(|&byte| byte == b'\n').map(|l| answer.line(l).unwrap()).collect();
        let effect = AnswerLine::Effect;
        assert_eq!(
            read,
            [
                effect(Effect::Write { bytes: 40 }),
                effect(Effect::Fsync),
                effect(Effect::Trace("{\"ev\":\"hard\"}")),
                effect(Effect::Apply { index: 3 }),
                AnswerLine::Idle(Idle { step: 4, wake_ns: Some(11) }),
            ]
        );
        assert_eq!((answer.effects(), answer.is_idle(), answer.is_over()), (4, true, true));
    }

    #[test]
    fn a_message_is_routed_by_its_envelope() {
        let text = r#"{"src":"n1","dest":"n2","body":{"type":"vo\u0074e","in_reply_to":7,"x":{}}}"#;
        let message = Routed::parse(text).unwrap();
        assert_eq!((&*message.src, &*message.dest, &*message.kind), ("n1", "n2", "vote"));
        assert_eq!((message.msg_id, message.in_reply_to), (None, Some(7)));
        assert_eq!(message.text, text);
        // Peer message bodies are system-specific, and may use these fields differently.
        let text =
            r#"{"id":3,"src":"n1","dest":"n2","body":{"type":5,"msg_id":"a","in_reply_to":-1}}"#;
        let message = Routed::parse(text).unwrap();
        assert_eq!((&*message.kind, message.msg_id, message.in_reply_to), ("", None, None));
        for broken in [r#"{"src":"n1","body":{}}"#, r#"{"src":1,"dest":"n2","body":{}}"#, "[]"] {
            assert!(Routed::parse(broken).is_none(), "{broken}");
        }
    }

    #[test]
    fn an_unknown_effect_is_counted() {
        let mut answer = Answer::to(0, 0, None);
        let read = answer.line(br#"{"snapshot":{"index":9}}"#).unwrap();
        assert_eq!(read, AnswerLine::Effect(Effect::Other));
        assert_eq!(answer.effects(), 1);
    }

    #[test]
    fn each_breach_has_its_own_message() {
        let breach = |lines: &[&str], halt_after| {
            let mut answer = Answer::to(5, 100, halt_after);
            let mut outcomes: Vec<Option<Breach>> =
                lines.iter().map(|line| answer.line(line.as_bytes()).err()).collect();
            let last = outcomes.pop().unwrap();
            assert!(outcomes.iter().all(Option::is_none), "{outcomes:?}");
            last.map_or_default(|breach| breach.to_string())
        };
        let idle = r#"{"idle":{"step":5,"wake_ns":101}}"#;
        let fsync = r#"{"fsync":{}}"#;
        assert_eq!(breach(&[fsync, idle], None), "");
        assert_eq!(breach(&[fsync, idle], Some(2)), "");
        assert_eq!(breach(&[fsync, idle], Some(1)), "");
        let went_on = breach(&[fsync, fsync], Some(1));
        assert!(went_on.contains("halt after effect 1, but went on"), "{went_on}");
        assert!(breach(&[fsync], Some(0)).contains("halt after effect 0"));
        assert!(breach(&[idle, fsync], None).contains("output after the idle of step 5"));
        assert!(breach(&[r#"{"idle":{"step":4}}"#], None).contains("the idle of step 4"));
        assert!(breach(&[r#"{"idle":{"step":5,"wake_ns":100}}"#], None).contains("not later"));
        assert_eq!(breach(&[r#"{"idle":{"step":5,"wake_ns":null}}"#], None), "");
        for line in ["", "hello", "[]", "{", "7", r#"{"write":{}}"#, "{} {}", "\u{fffd}"] {
            assert!(breach(&[line], None).contains("which carries the protocol"), "{line}");
        }
        let long = "x".repeat(1000);
        assert!(breach(&[&long], None).len() < 500);
    }

    #[test]
    fn invalid_utf8_is_a_breach() {
        let line = b"{\"src\":\"n1\",\"dest\":\"n2\",\"body\":{\"type\":\"a\",\"x\":\"\xff\"}}";
        std::assert_matches!(AnswerLine::parse(line), Err(Breach::NotALine { .. }));
    }
}
