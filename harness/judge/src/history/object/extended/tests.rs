//! Histories of a correct server that extends its values, with and without one wrong read.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use results::Overall::{self, Unknown, Valid, Violation};
use results::history::HistorySource;

use crate::{HistoryRules, Options, history_file};

/// Stored values in EDN, with the argument for `V` and the version for `N`.
const UNDERSTOOD: [&str; 7] = [
    "[N V]",
    "[V N :node]",
    "{:value V :version N}",
    r#"{"rev" N "data" V}"#,
    "{:entry {:index N :payload [V]} :ok true}",
    "[{:v V} {:term 1 :index N}]",
    "#db.Entry{:value V :version N}",
];

/// The results of updates and of reads, from which the relation to the arguments cannot be inferred.
const NOT_UNDERSTOOD: [[&str; 2]; 6] = [
    [r#""V@N""#, r#""V@N""#],
    [r#"{:hash "hN"}"#, r#"{:hash "hN"}"#],
    ["N", "{:value V :revision N}"],
    ["{:value V :version N}", "{:val V :version N}"],
    ["{:value V :version N}", "{:value V :version N :node :n1}"],
    ["V", "{:value V :version N}"],
];

#[derive(Clone, Copy, Debug)]
enum Step {
    Write { value: u32, fate: Fate },
    Cas { new: u32, fate: Fate },
    Read,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Acknowledged,
    /// It times out, and takes effect at once.
    Applied,
    /// It times out, and never takes effect.
    Lost,
}

fn steps(has_cas: bool) -> impl Strategy<Value = Vec<Step>> {
    let fate = || prop::sample::select(&[Fate::Acknowledged, Fate::Applied, Fate::Lost][..]);
    // Few values, so that they repeat, and sometimes equal their versions.
    let step = (0..5, 1..5_u32, fate()).prop_map(move |(kind, value, fate)| match kind {
        0 if has_cas => Step::Cas { new: value, fate },
        0..3 => Step::Write { value, fate },
        _ => Step::Read,
    });
    prop::collection::vec(step, 1..12)
}

/// A sequential server, and its history.
struct Server {
    /// The forms of the results of updates and of reads.
    forms: [&'static str; 2],
    is_queue: bool,
    /// Every value and version that was stored, and how many of them were dequeued.
    stored: Vec<(u32, usize)>,
    dequeued: usize,
    history: String,
}

impl Server {
    fn new(forms: [&'static str; 2], is_queue: bool) -> Server {
        Server { forms, is_queue, stored: Vec::new(), dequeued: 0, history: String::new() }
    }

    fn record(&mut self, f: &str, argument: &str, kind: &str, result: &str) {
        let process = self.history.lines().count();
        for (kind, value) in [("invoke", argument), (kind, result)] {
            self.history +=
                &format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n");
        }
    }

    fn update(&mut self, f: &str, argument: &str, value: u32, fate: Fate) {
        let entry = (value, self.stored.len() + 1);
        self.stored.extend((fate != Fate::Lost).then_some(entry));
        match fate {
            Fate::Acknowledged => self.record(f, argument, "ok", &printed(self.forms[0], entry)),
            Fate::Applied | Fate::Lost => self.record(f, argument, "info", argument),
        }
    }

    fn read(&mut self, entry: Option<(u32, usize)>) {
        let result = entry.map_or("nil".to_owned(), |it| printed(self.forms[1], it));
        self.record(if self.is_queue { "dequeue" } else { "read" }, "nil", "ok", &result);
    }

    fn run(&mut self, steps: &[Step]) {
        for step in steps {
            match (*step, self.stored.last().copied()) {
                (Step::Write { value, fate }, _) => {
                    let f = if self.is_queue { "enqueue" } else { "write" };
                    self.update(f, &value.to_string(), value, fate);
                }
                (Step::Cas { new, fate }, Some((old, _))) if !self.is_queue => {
                    self.update("cas", &format!("[{old} {new}]"), new, fate);
                }
                _ if self.is_queue => {
                    let head = self.stored.get(self.dequeued).copied();
                    self.dequeued += usize::from(head.is_some());
                    self.read(head);
                }
                (_, last) => self.read(last),
            }
        }
    }

    /// `None` if the history is refused.
    fn verdict(&self, verify: bool) -> Option<Overall> {
        let model = if self.is_queue { "queue" } else { "cas-register" };
        verdict(&self.history, model, verify)
    }
}

fn printed(form: &str, (value, version): (u32, usize)) -> String {
    form.replace('V', &value.to_string()).replace('N', &version.to_string())
}

fn verdict(history: &str, model: &str, verify: bool) -> Option<Overall> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, history).unwrap();
    let rules = HistoryRules { model: model.parse().ok(), min_ok: Some(0), ..Default::default() };
    let options = Options { verify, ..Options::default() };
    Some(history_file(&HistorySource::path(file.path()), &rules, options).ok()?.verdict)
}

fn acknowledged(value: u32) -> Step {
    Step::Write { value, fate: Fate::Acknowledged }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_correct_server_is_never_accused(
        forms in prop::sample::select([&UNDERSTOOD.map(|it| [it; 2])[..], &NOT_UNDERSTOOD].concat()),
        steps in any::<bool>().prop_flat_map(steps),
        is_queue: bool,
        verify: bool,
    ) {
        let mut server = Server::new(forms, is_queue);
        server.run(&steps);
        // Unless a read has the argument as a part, only a result can show that the server changes it.
        if !forms[1].contains(" V") && !forms[1].contains("[V") {
            server.run(&[acknowledged(9)]);
        }
        prop_assert_ne!(server.verdict(verify), Some(Violation), "{}", server.history);
    }

    #[test]
    #[ignore = "second tier"]
    fn an_understood_wrapper_hides_no_violation(
        form in prop::sample::select(&UNDERSTOOD[..]),
        steps in any::<bool>().prop_flat_map(steps),
        is_queue: bool,
        // A stale value, an unwritten one, or none at all.
        wrong in prop::sample::select(&[Some((70, 1)), Some((99, 50)), None][..]),
    ) {
        let mut server = Server::new([form; 2], is_queue);
        server.run(&[acknowledged(70), Step::Read]);
        server.run(&steps);
        server.run(&[acknowledged(80)]);
        prop_assert_eq!(server.verdict(false), Some(Valid), "{}", server.history);

        server.read(wrong);
        prop_assert_eq!(server.verdict(false), Some(Violation), "{}", server.history);
    }
}

#[test]
fn versions_tell_equal_values_apart() {
    for form in UNDERSTOOD {
        let mut server = Server::new([form; 2], false);
        server.run(&[acknowledged(7), acknowledged(7)]);
        server.read(Some((7, 1)));
        assert_eq!(server.verdict(false), Some(Violation), "{form}");
    }
}

#[test]
fn a_stale_result_is_a_violation_in_any_form() {
    let mut server = Server::new(NOT_UNDERSTOOD[0], false);
    server.run(&[acknowledged(7), Step::Write { value: 8, fate: Fate::Applied }, Step::Read]);
    assert_eq!(server.verdict(false), Some(Unknown));

    server.run(&[acknowledged(9)]);
    server.read(Some((7, 1)));
    assert_eq!(server.verdict(false), Some(Violation));
}

#[test]
fn an_absent_value_may_have_a_version() {
    let mut server = Server::new([UNDERSTOOD[2]; 2], false);
    server.record("read", "nil", "ok", "{:value nil :version 0}");
    server.run(&[acknowledged(7), Step::Read]);
    assert_eq!(server.verdict(false), Some(Valid));

    server.record("read", "nil", "ok", "{:value nil :version 0}");
    assert_eq!(server.verdict(false), Some(Violation));
}

#[test]
fn wrapped_reads_are_no_violation_in_any_model() {
    for (model, update, argument, read, result) in [
        ("set", "add", "7", ["read", "nil"], "[X]"),
        ("set-full", "add", "7", ["read", "nil"], "#{X}"),
        ("log", "append", "7", ["read", "nil"], "[X]"),
        ("total-queue", "enqueue", "7", ["drain", "nil"], "[X]"),
        ("multi-register", "txn", "[[:w :k 7]]", ["txn", "[[:r :k nil]]"], "[[:r :k X]]"),
        ("rw-register", "txn", "[[:w :k 7]]", ["txn", "[[:r :k nil]]"], "[[:r :k X]]"),
        ("list-append", "txn", "[[:append :k 7]]", ["txn", "[[:r :k nil]]"], "[[:r :k [X]]]"),
    ] {
        for (value, expected) in
            [(printed(UNDERSTOOD[2], (7, 1)), Unknown), ("8".to_owned(), Violation)]
        {
            let mut server = Server::new([UNDERSTOOD[2]; 2], false);
            server.record(update, argument, "info", argument);
            let result = result.replace('X', &value);
            server.record(read[0], read[1], "ok", &result);
            assert_eq!(verdict(&server.history, model, false), Some(expected), "{model}");
        }
    }
}

#[test]
fn forms_that_are_not_understood_are_no_violation_and_a_bare_stale_read_is() {
    const FIRST: [&str; 4] = ["write", "10", "ok", "{:value 10 :version 1}"];
    let judged = |steps: &[[&str; 4]]| {
        let mut server = Server::new(["V"; 2], false);
        steps
            .iter()
            .for_each(|[f, argument, kind, result]| server.record(f, argument, kind, result));
        server.verdict(false)
    };
    let read = |result| ["read", "nil", "ok", result];

    for steps in [
        [FIRST, ["cas", "[1 20]", "ok", "{:value 20 :version 2}"]],
        [["write", "10", "ok", "{:value 10 :node :n1}"], read("{:value 10 :node :n2}")],
        [read("{:version 0}"), FIRST],
        [read("{:value 0 :version 0}"), FIRST],
        [["write", r#""b""#, "info", r#""b""#], read(r#""b@2""#)],
        [["write", "20", "info", "20"], read(r#""n1:20 2""#)],
        [read("{:value 0 :version 0 :found false}"), FIRST],
        [["write", "{:a 2}", "info", "{:a 2}"], read("{:a 2 :rev 2}")],
        [["write", "20", "info", "20"], read(r#"{:value "20" :version 2}"#)],
    ] {
        assert_eq!(judged(&steps), Some(Unknown), "{steps:?}");
    }
    assert_eq!(judged(&[["write", "1", "ok", "1"], read(r#""1""#)]), Some(Violation));
    let second = ["write", "20", "ok", "{:value 20 :version 2}"];
    for wrong in ["10", "{:value 99 :version 3}", "{:value 0 :version 0}"] {
        assert_eq!(judged(&[FIRST, second, read(wrong)]), Some(Violation), "{wrong}");
    }
}
