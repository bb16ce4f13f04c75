//! Names violations of linearizability. A lost write and a stale read look the same to the checker,
//! but a lost write never returns.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use checker::history::EventKind;
use checker::value::Value;

use super::anomaly::{DIRTY_READ, DUPLICATE};
use super::recording::{Operation, Recording, Seconds, written};

/// Without faults, replicas are assumed to lag less than this.
const LAG_MAX: Seconds = 1.0;
/// Only the last reads of this many clients are examined, since each costs a pass over the writes.
const READERS_MAX: usize = 32;

/// A read whose result is known.
#[derive(Clone, Copy)]
struct Read<'a> {
    op: &'a Operation,
    result: &'a Value,
}

/// An acknowledged write that a later read lacks.
struct Missed<'a> {
    write: &'a Operation,
    /// Whether the result has a later element, which a lagging replica rarely has.
    has_hole: bool,
}

/// The writes, and the reads with known results, of one register, set or log.
#[derive(Default)]
struct Object<'a> {
    writes: Vec<&'a Operation>,
    reads: Vec<Read<'a>>,
}

fn objects(recording: &Recording) -> impl Iterator<Item = Object<'_>> {
    let mut objects: BTreeMap<_, Object<'_>> = BTreeMap::new();
    for op in recording.operations.iter().filter(|it| it.outcome != EventKind::Fail) {
        let object = objects.entry(&op.invocation.key).or_default();
        match op.is_read() {
            true => object.reads.extend(op.result.as_ref().map(|result| Read { op, result })),
            false => object.writes.push(op),
        }
    }
    objects.into_values()
}

impl<'a> Object<'a> {
    /// The first write that was acknowledged before a read, and that its result lacks.
    fn missed(&self, Read { op: read, result }: Read<'_>) -> Option<Missed<'a>> {
        let writes = || self.writes.iter().copied();
        let mut earlier = writes().filter(|it| it.outcome == EventKind::Ok && it.end < read.start);
        let are_all = |names: &[&str]| {
            writes().all(|it| names.iter().any(|f| f.eq_ignore_ascii_case(&it.invocation.f)))
        };
        let is_empty = *result == Value::Null || result.may_be_nothing();

        if are_all(&["add", "append"]) {
            let shown: HashSet<_> = result.items().or(is_empty.then_some(&[]))?.iter().collect();
            let missed = earlier.find(|it| !shown.contains(written(it)))?;
            let has_hole = writes().any(|it| it.start > missed.end && shown.contains(written(it)));
            return Some(Missed { write: missed, has_hole });
        }

        // An indeterminate write may take effect at any time.
        let end = |it: &Operation| if it.outcome == EventKind::Ok { it.end } else { f64::MAX };
        let sources = writes().filter(|it| written(it) == result && it.start <= read.end);
        let since = sources.map(end).reduce(f64::max).or(is_empty.then_some(f64::MIN))?;
        earlier
            .find(|it| it.start > since)
            .filter(|_| are_all(&["write", "put", "set", "w", "cas"]))
            .map(|write| Missed { write, has_hole: false })
    }
}

/// The reads that are examined: those of the counterexample, and the last ones.
fn examined<'a>(reads: &[Read<'a>]) -> impl Iterator<Item = Read<'a>> {
    let latest = reads.iter().rev().copied();
    latest.clone().filter(|it| it.op.is_cited).take(READERS_MAX).chain(latest.take(READERS_MAX))
}

/// Whether a read lacks an acknowledged write.
pub fn has_stale_read(recording: &Recording) -> bool {
    objects(recording).any(|it| examined(&it.reads).any(|read| it.missed(read).is_some()))
}

/// Whether the last read of a key lacks an acknowledged write, although every fault had ended by then.
/// A node that is merely cut off or deposed cannot explain that.
pub fn lacks_write_at_end(recording: &Recording, healed: Option<Seconds>) -> bool {
    // Without nemesis events, nothing shows that a fault has ended.
    let healed = healed.filter(|_| !recording.nemesis.is_empty());
    objects(recording).any(|object| {
        let last = object.reads.last().filter(|it| healed.is_some_and(|at| it.op.start > at));
        last.is_some_and(|read| object.missed(*read).is_some())
    })
}

/// The anomalies of reads of a set or log that have an element more often than it was added.
pub fn surplus(recording: &Recording) -> BTreeSet<&'static str> {
    // How often each element may have been added. It is zero if all attempts failed.
    let mut added: HashMap<_, usize> = HashMap::new();
    for op in recording.operations.iter().filter(|it| !it.is_read()) {
        *added.entry((&op.invocation.key, written(op))).or_default() +=
            usize::from(op.outcome != EventKind::Fail);
    }

    let mut names = BTreeSet::new();
    for object in objects(recording) {
        for Read { op, result } in examined(&object.reads) {
            let mut shown: HashMap<_, usize> = HashMap::new();
            for element in result.items().unwrap_or_default() {
                *shown.entry(element).or_default() += 1;
            }
            names.extend(shown.into_iter().filter_map(|(element, times)| {
                let allowed = *added.get(&(&op.invocation.key, element))?;
                (times > allowed).then_some(if allowed == 0 { DIRTY_READ } else { DUPLICATE })
            }));
        }
    }
    names
}

/// The first lost write, and the last read of its key. `healed` is the end of the last fault, if
/// later reads can be taken for converged.
pub fn lost_write(recording: &Recording, healed: Option<Seconds>) -> Option<[&Operation; 2]> {
    let last_write = recording.operations.iter().rfind(|it| !it.is_read())?.start;
    let lost = objects(recording).filter_map(|object| {
        let read @ Read { op: last, .. } = *object.reads.last()?;
        let Missed { write, has_hole } = object.missed(read)?;

        // Each client's last read, if no write or fault can have changed its result.
        let since =
            healed.map_or(last_write, |it| it.max(object.writes[object.writes.len() - 1].start));
        let mut clients = HashSet::new();
        let finals =
            object.reads.iter().rev().filter(|it| {
                it.op.start > since && clients.insert((it.op.client, &it.op.served_by))
            });
        let finals = Vec::from_iter(finals.take(READERS_MAX));
        let is_gone = !finals.is_empty() && finals.iter().all(|it| object.missed(**it).is_some());

        let is_forgotten =
            write.served_by.is_some() && finals.iter().any(|it| it.op.served_by == write.served_by);
        let is_late = recording.is_timed && last.start > write.end + LAG_MAX;
        let is_quiet = recording.nemesis.last().is_none_or(|it| last.start > it.at + LAG_MAX);
        let is_settled = is_late && (has_hole && is_quiet || healed.is_some());
        (is_gone && (is_forgotten || is_settled)).then_some([write, last])
    });
    lost.min_by(|a, b| a[0].start.total_cmp(&b[0].start))
}
