//! One function per fuzz target. Each takes arbitrary bytes, and panics on a bug.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use checker::budget::Budget;
use checker::history::{Event, EventKind, Failure, History, HistoryBuilder};
use checker::invariants::{Invariants, TraceItem};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::StreamChecker;
use checker::value::Value;
use checker::verdict::{Method, Verdict};
use checker::verify::{verify_linearization, verify_violation};
use checker::workload_checkers::{CheckOutcome, CheckerKind, WorkloadChecker};
use protocol::NodeId;
use protocol::state::{Deriver, Fields, StateLine};
use protocol::trace::{Head, TraceEvent};
use whitewater_results::assertions::Assertion;
use whitewater_results::history::{Folder, HistoryReader, HistorySource, for_each_record, unpack};

/// A check stops after this many polls of its budget.
const POLLS_MAX: u32 = 30;
const CHECK_BYTES_MAX: u64 = 64 << 20;
/// The maximum number of events to read. It bounds the work for compressed input, which may expand
/// greatly.
const EVENTS_MAX: usize = 20_000;

/// Lines of `assert` events or of the Antithesis SDK's output.
pub fn assertions(bytes: &[u8]) {
    for json in bytes.split(|byte| *byte == b'\n').flat_map(serde_json::from_slice) {
        if let Ok(read) = Assertion::of_event(&json) {
            assert_eq!(read.holds.is_none(), json["hit"] == false);
        }
        if let Ok(Some(read)) = Assertion::of_sdk(&json) {
            assert_eq!(read.holds.is_some(), json["antithesis_assert"]["hit"] == true);
        }
    }
}

/// A history file in any format.
pub fn history_jsonl(bytes: &[u8]) {
    history_file(bytes.to_vec());
}

/// A history file in EDN. A leading comment forces that format.
pub fn history_edn(bytes: &[u8]) {
    let _ = whitewater_results::history::edn_to_json(&String::from_utf8_lossy(bytes));
    history_file([b";\n", bytes].concat());
}

fn history_file(bytes: Vec<u8>) {
    let is_plain = !bytes.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]);
    let length = bytes.len();
    if is_plain {
        records(&bytes);
    }
    let Ok(reader) = HistoryReader::from_bytes(Path::new("fuzz"), bytes) else { return };
    let is_in_line_order = reader.is_in_line_order();
    let mut events = Vec::new();
    for event in reader {
        let Ok(event) = event else { break };
        let line_before = events.last().map_or(0, |event: &Event| event.line);
        assert!(event.line >= line_before || !is_in_line_order, "lines never decrease");
        events.push(event);
        assert!(!is_plain || events.len() <= length, "an event takes a byte at least");
        if events.len() == EVENTS_MAX {
            break;
        }
    }
    revisioned(&events);
    workload_checkers(&events);
    for kind in ModelKind::ALL.into_iter().filter(|&kind| kind != ModelKind::MultiRegister) {
        judge(&events, &ModelSpec::natural(kind));
    }
    // Transactions are not partitioned by key, and the streaming checker ignores their keys.
    events.iter_mut().for_each(|event| event.key = None);
    judge(&events, &ModelSpec::natural(ModelKind::MultiRegister));
}

/// Exercises `for_each_record`, which `replay` uses to read nemesis events.
fn records(bytes: &[u8]) {
    let name = format!("whitewater-fuzz-{}-{:?}", std::process::id(), std::thread::current().id());
    let path = std::env::temp_dir().join(name);
    std::fs::write(&path, bytes).expect("the temporary folder can be written to");
    let never: whitewater_results::ShouldStop = Arc::new(|| false);
    let mut lines = Vec::new();
    let _ = for_each_record(&HistorySource::path(&path), &never, &mut |line, _| lines.push(line));
    std::fs::remove_file(&path).expect("it was written");
    assert!(lines.is_sorted(), "lines never decrease");
}

/// Asserts that the workload checkers do not panic on any value, and that a violation cites an
/// operation.
fn workload_checkers(events: &[Event]) {
    for question in CheckerKind::ALL {
        let mut asking = WorkloadChecker::new(question);
        if events.iter().all(|event| asking.push(event.clone()).is_ok())
            && let CheckOutcome::Violated { why, operations } = asking.finish()
        {
            assert!(!operations.is_empty(), "{question}: {why}");
        }
    }
}

/// Asserts that the revisioned and stream checkers do not panic on any value, and cite only
/// operations that exist.
fn revisioned(events: &[Event]) {
    let mut builder = HistoryBuilder::new();
    events.iter().for_each(|event| _ = builder.push(event.clone()));
    let (history, polls) = (builder.finish(), AtomicU32::new(0));
    let should_stop = || polls.fetch_add(1, Ordering::Relaxed) >= POLLS_MAX;
    let budget = Budget { should_stop: &should_stop, bytes_max: CHECK_BYTES_MAX };
    if let Some(violation) = checker::revisioned::judge(&history, &budget).violation {
        assert!(violation.operations.iter().all(|at| *at < history.operations().len()));
    }
    for violation in checker::message_stream::judge(&history, &|_| true).violations {
        assert!(violation.operations.iter().all(|it| history.operations().contains(it)));
    }
}

/// An archive: unpacking terminates, and the unpacked files can be read.
pub fn archive(bytes: &[u8]) {
    let name = format!("whitewater-fuzz-{}", std::process::id());
    let path = std::env::temp_dir().join(name);
    std::fs::write(&path, bytes).expect("the temporary folder can be written to");
    let unpacked = unpack(&path, &|_| true);
    std::fs::remove_file(&path).expect("it was written");
    if let Ok(root) = unpacked {
        read_files(&root);
    }
}

fn read_files(folder: &Folder) {
    let never: whitewater_results::ShouldStop = Arc::new(|| false);
    for source in folder.files.values().flatten() {
        let Ok(reader) = HistoryReader::open_source(source, &never) else { continue };
        let events = reader.take(EVENTS_MAX).take_while(Result::is_ok).count();
        assert!(events <= EVENTS_MAX);
    }
    folder.folders.values().for_each(read_files);
}

/// Lines of a trace.
pub fn trace(bytes: &[u8]) {
    let node = NodeId::new("n1");
    let mut invariants = Invariants::expecting([node.clone()]);
    for line in bytes.split(|&byte| byte == b'\n') {
        let Ok(event) = TraceEvent::parse(line) else {
            let what = "a line that cannot be read".to_owned();
            invariants.push(TraceItem::Gap { node: node.clone(), incarnation: 0, what });
            continue;
        };
        let again = TraceEvent::parse(event.to_line().as_bytes());
        let again = again.expect("what was written can be read");
        // The round trip also holds for an unknown event type, of which the parser keeps only the
        // name.
        assert_eq!(event, again, "what was written is read as it was");
        invariants.push(TraceItem::Event(event));
    }
    assert!(!invariants.finish().is_empty(), "every invariant has an outcome");
    partial_trace(bytes);
    state_lines(bytes);
}

/// The same lines as a log with state lines.
fn state_lines(bytes: &[u8]) {
    let (node, text) = (NodeId::new("n1"), String::from_utf8_lossy(bytes));
    let (mut deriver, mut fields) = (Deriver::new(node.clone(), 0), Fields::default());
    let supply = checker::invariants::Supply { from_states: true, ..Default::default() };
    let mut invariants = Invariants::expecting([node.clone()]).supplied(supply);

    let mut seqs = 0..;
    for line in text.lines().filter_map(StateLine::find).flatten() {
        assert_eq!(StateLine::find(&line.to_string()), Some(Ok(line.clone())));
        let term = line.term;
        for (kind, seq) in deriver.push(line, &mut fields).0.into_iter().zip(&mut seqs) {
            let head = Head { v: 1, node: node.clone(), inc: 0, seq, t_ns: 0, term };
            invariants.push(TraceItem::Event(TraceEvent { head, kind }));
        }
    }
    assert!(!invariants.finish().is_empty(), "every invariant has an outcome");
}

/// The same lines as a partial trace.
fn partial_trace(bytes: &[u8]) {
    let lines = bytes.split(|&byte| byte == b'\n');
    let facts: Vec<_> = lines.filter_map(|line| protocol::trace::Fact::parse(line).ok()).collect();
    let mut supply = checker::invariants::Supply::default();
    let names = facts.iter().map(|(_, fact)| fact.ev.clone());
    supply.events = Some(names.filter(|name| name != "start").collect());
    let mut invariants = Invariants::expecting([NodeId::new("n1")]).supplied(supply);
    for (event, fact) in facts {
        invariants.push_with(TraceItem::Event(event), Some(&fact));
    }
    assert!(!invariants.finish().is_empty(), "every invariant has an outcome");
}

/// A well-formed history that is generated from the bytes.
pub fn checker(bytes: &[u8]) {
    let (spec, events) = generate_history(bytes);
    judge(&events, &spec);
}

/// Compares the in-memory and streaming checkers, and verifies the verdict.
fn judge(events: &[Event], spec: &ModelSpec) {
    let mut builder = HistoryBuilder::new();
    let mut stream = StreamChecker::new(spec.clone(), Budget::unlimited());
    for event in events {
        let Err(error) = builder.push(event.clone()) else { continue };
        // The streaming checker must also reject an ill-formed history.
        let mut pushed = events.iter().map(|event| stream.push(event.clone()));
        assert!(pushed.any(|pushed| pushed.is_err()), "{} streams take this: {error}", spec.kind);
        return;
    }
    let history = builder.finish();
    let in_memory = judge_in_memory(&history, spec);
    let streamed = judge_stream(events, spec);
    // Either checker may exhaust its budget, or reject an operation that the model lacks.
    if let (Some(in_memory), Some(streamed)) = (in_memory, streamed) {
        assert_eq!(in_memory, streamed, "the stream differs");
    }
}

/// Whether the history is linearizable; `None` if the budget ran out or the model rejected it.
fn judge_in_memory(history: &History, spec: &ModelSpec) -> Option<bool> {
    let polls = AtomicU32::new(0);
    let stop = || polls.fetch_add(1, Ordering::Relaxed) > POLLS_MAX;
    let budget = Budget { should_stop: &stop, bytes_max: CHECK_BYTES_MAX };
    let mut orders = Vec::new();
    let mut sink = |order| orders.push(order);
    match checker::linearize(history, spec, &Method::ALL, &budget, &mut sink).ok()? {
        Verdict::Valid(_) => {
            let verified = verify_linearization(history, spec, &orders);
            assert!(verified.is_ok(), "{verified:?}");
            Some(true)
        }
        Verdict::Violation(violation) => {
            let verified = verify_violation(history, spec, &violation);
            assert!(verified.is_ok(), "{verified:?}: {violation:#?}");
            Some(false)
        }
        Verdict::Unknown(_) => None,
    }
}

fn judge_stream(events: &[Event], spec: &ModelSpec) -> Option<bool> {
    let polls = AtomicU32::new(0);
    let stop = || polls.fetch_add(1, Ordering::Relaxed) > POLLS_MAX;
    let budget = Budget { should_stop: &stop, bytes_max: CHECK_BYTES_MAX };
    let mut stream = StreamChecker::new(spec.clone(), budget).holding(8);
    for event in events {
        stream.push(event.clone()).ok()?;
    }
    match stream.finish().ok()? {
        Verdict::Valid(_) => Some(true),
        Verdict::Violation(_) => Some(false),
        Verdict::Unknown(_) => None,
    }
}

/// Generates a well-formed history. The first byte selects the model, and whether written values
/// are unique. Each further pair of bytes selects an event's process, operation and values.
pub fn generate_history(bytes: &[u8]) -> (ModelSpec, Vec<Event>) {
    let Some((&first, rest)) = bytes.split_first() else {
        return (ModelSpec::natural(ModelKind::CasRegister), Vec::new());
    };
    let kind = ModelKind::ALL[usize::from(first) % ModelKind::ALL.len()];
    let is_unique = first & 0x80 != 0;

    let mut events: Vec<Event> = Vec::new();
    let mut open: [Option<Event>; 8] = Default::default();
    let mut names: [i64; 8] = [0, 1, 2, 3, 4, 5, 6, 7];
    for (line, &[what, which]) in (1_u64..).zip(rest.as_chunks().0.iter().take(400)) {
        let process = usize::from(what & 7);
        let event = match open[process].take() {
            None => {
                let fresh = if is_unique { 8 + line as i64 } else { i64::from(which & 3) };
                let (f, value) = invocation(kind, what >> 3, fresh, i64::from(which >> 5));
                let key = (which & 4 != 0).then(|| Value::Int(i64::from(which >> 3 & 1)));
                let event = Event {
                    line,
                    process: names[process],
                    kind: EventKind::Invoke,
                    f: f.into(),
                    key,
                    value,
                    failure: None,
                };
                open[process] = Some(event.clone());
                event
            }
            Some(invoked) => {
                let (kind, value, failure) = completion(kind, &invoked, what >> 3, which, &events);
                if kind == EventKind::Info {
                    names[process] += 8;
                }
                Event { line, kind, value, failure, ..invoked }
            }
        };
        events.push(event);
    }

    (ModelSpec::natural(kind), events)
}

fn invocation(kind: ModelKind, what: u8, value: i64, other: i64) -> (&'static str, Value) {
    let text = || Value::text(&format!("{value},"));
    let value_of = |has_argument: bool| if has_argument { Value::Int(value) } else { Value::Null };
    let names: &[(&'static str, bool)] = match kind {
        ModelKind::CasRegister => &[("read", false), ("write", true), ("cas", true)],
        ModelKind::MultiRegister => &[("txn", true)],
        ModelKind::KvAppend => &[("get", false), ("put", true), ("append", true)],
        ModelKind::Mutex => &[("acquire", false), ("release", false)],
        ModelKind::Set => &[("read", false), ("add", true), ("remove", true), ("contains", true)],
        ModelKind::Counter => &[("read", false), ("add", true)],
        ModelKind::Queue => &[("dequeue", false), ("enqueue", true)],
        ModelKind::Log => &[("read", false), ("append", true)],
    };
    let (f, has_argument) = names[usize::from(what) % names.len()];
    let value = match (kind, f) {
        (_, "cas") => Value::list([Value::Int(other), Value::Int(value)]),
        (ModelKind::KvAppend, "put" | "append") => text(),
        (_, "txn") => {
            let read = Value::list(["read".into(), other.into(), Value::Null]);
            let write = Value::list(["write".into(), (other & 1).into(), value.into()]);
            match what % 3 {
                0 => Value::list([read]),
                1 => Value::list([write]),
                _ => Value::list([read, write]),
            }
        }
        _ => value_of(has_argument),
    };
    (f, value)
}

fn completion(
    kind: ModelKind,
    invoked: &Event,
    what: u8,
    which: u8,
    events: &[Event],
) -> (EventKind, Value, Option<Failure>) {
    match what {
        0 => return (EventKind::Info, Value::Null, None),
        1 => return (EventKind::Fail, invoked.value.clone(), None),
        2 if &*invoked.f == "cas" => {
            return (EventKind::Fail, invoked.value.clone(), Some(Failure::PreconditionFailed));
        }
        3 if &*invoked.f == "cas" => {
            return (EventKind::Fail, invoked.value.clone(), Some(Failure::KeyDoesNotExist));
        }
        _ => {}
    }

    // Picks the `which`-th most recent argument.
    let arguments: Vec<&Value> = events
        .iter()
        .rev()
        .filter(|event| event.kind == EventKind::Invoke && event.value != Value::Null)
        .map(|event| &event.value)
        .take(16)
        .collect();
    let seen = arguments.get(usize::from(which) % arguments.len().max(1)).copied();
    let seen = match seen {
        Some(Value::List(pair)) if kind == ModelKind::CasRegister => pair.get(1).cloned(),
        seen => seen.cloned(),
    };
    let seen = seen.unwrap_or(Value::Null);

    let collection =
        || Value::list(arguments.iter().rev().take(usize::from(which & 7)).copied().cloned());
    let value = match (kind, &*invoked.f) {
        (ModelKind::Set | ModelKind::Log, "read") => collection(),
        (ModelKind::Counter, "read") => Value::Int(i64::from(which)),
        (ModelKind::KvAppend, "get") => {
            let texts = arguments.iter().rev().take(usize::from(which & 7));
            Value::text(&texts.filter_map(|value| value.as_text()).collect::<String>())
        }
        (_, "read" | "dequeue") => seen,
        (_, "remove" | "contains") => Value::Bool(which & 1 == 1),
        (_, "txn") => {
            let steps = invoked.value.as_list().unwrap_or_default().iter();
            Value::list(steps.map(|step| match step.as_list() {
                Some([kind, register, Value::Null]) => Value::list([
                    kind.clone(),
                    register.clone(),
                    if which & 8 == 0 { Value::Null } else { Value::Int(i64::from(which & 3)) },
                ]),
                _ => step.clone(),
            }))
        }
        (ModelKind::Log, "append") if which & 8 == 0 => Value::Int(i64::from(which & 7)),
        (ModelKind::Log, "append") => Value::Null,
        _ => invoked.value.clone(),
    };
    (EventKind::Ok, value, None)
}
