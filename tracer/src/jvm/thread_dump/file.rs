//! Reads the plain text of `jcmd Thread.dump_to_file`, the only dump that has virtual threads.
//!
//! It is no snapshot of one moment, so a cycle in one dump proves nothing. Before JDK 25, it has no
//! states and no locks.

use std::collections::{BTreeMap, BTreeSet};

use super::{Owner, Thread, address, follow_waits, frame, is_lock, owners_of_monitors};
use crate::hang::{Frame, Task};

/// The platform threads and virtual threads of a JVM.
pub struct FileDump<'a> {
    threads: Vec<Thread<'a>>,
    virtual_ids: BTreeSet<u64>,
}

impl<'a> FileDump<'a> {
    /// Skips the lines that it does not understand.
    pub fn parse(text: &'a str) -> Self {
        let (mut threads, mut virtual_ids) = (Vec::new(), BTreeSet::new());
        for line in text.lines() {
            if let Some((thread, is_virtual)) = header(line) {
                virtual_ids.extend(is_virtual.then_some(thread.id));
                threads.push(thread);
            } else if let Some(thread) = threads.last_mut() {
                add(thread, line.trim());
            }
        }

        for thread in &mut threads {
            thread.monitors.retain(|(monitor, _)| thread.released != Some(*monitor));
            // Without the lock's identity, the thread's ID stands for it.
            if thread.state.is_empty() && is_parked(thread) && thread.calls.iter().any(is_acquire) {
                thread.awaited = Some(thread.id);
            }
        }
        FileDump { threads, virtual_ids }
    }

    /// Whether a thread waits for a `java.util.concurrent` lock, whose owner this dump lacks.
    pub fn lacks_owners(&self) -> bool {
        self.threads.iter().any(|it| it.awaited.is_some() && is_parked(it))
    }

    /// The threads that wait for a lock, after those that hold them up; none unless one is virtual.
    /// `lock_owners` is the result of [`lock_owners`](crate::jvm::lock_owners), or empty.
    pub fn blocked(&self, lock_owners: &BTreeMap<u64, u64>) -> Vec<Task> {
        let indices = BTreeMap::from_iter(self.threads.iter().map(|it| it.id).zip(0..));
        let owner = |waiter: &Thread<'_>| {
            let thread = *indices.get(lock_owners.get(&waiter.id)?)?;
            Some((waiter.awaited.filter(|_| is_parked(waiter))?, Owner { thread, call: 0 }))
        };
        let mut owners = owners_of_monitors(&self.threads);
        owners.extend(self.threads.iter().filter_map(owner));

        let tasks = follow_waits(&self.threads, &owners);
        let has_virtual = tasks.iter().any(|it| self.virtual_ids.contains(&it.id));
        if has_virtual { tasks } else { Vec::new() }
    }
}

/// Parses `#7 "NAME" virtual WAITING TIME`. Returns whether the thread is virtual.
fn header(line: &str) -> Option<(Thread<'_>, bool)> {
    let (id, rest) = line.strip_prefix('#')?.split_once(" \"")?;
    let (name, rest) = rest.rsplit_once('"')?;

    let mut words = rest.split_whitespace().peekable();
    let is_virtual = words.next_if_eq(&"virtual").is_some();
    let state = words.next().unwrap_or_default();
    Some((Thread { name, id: id.parse().ok()?, state, ..Thread::default() }, is_virtual))
}

/// Adds `at LOADER/MODULE/a.B.c(B.java:7)`, or `- ACTION <CLASS@HASH>`. An identity hash stands for
/// the lock's address.
fn add(thread: &mut Thread<'_>, line: &str) -> Option<()> {
    let Some(line) = line.strip_prefix("- ") else {
        let call = line.rsplit('/').next()?.trim_start_matches("at ");
        thread.calls.push(frame(call).filter(|_| !line.contains("/0x"))?);
        return None;
    };

    let (action, object) = line.split_once(" <")?;
    let (class, hash) = object.rsplit_once('@')?;
    let lock = address(hash)?;
    match action {
        // A thread that has been notified in `Object.wait` has released this monitor.
        "waiting to lock" => (thread.awaited, thread.released) = (Some(lock), Some(lock)),
        "waiting on" => thread.released = Some(lock),
        "parking to wait for" if is_lock(class) => thread.awaited = Some(lock),
        "locked" => thread.monitors.push((lock, thread.calls.len().checked_sub(1)?)),
        _ => {}
    }
    None
}

fn is_parked(thread: &Thread<'_>) -> bool {
    thread
        .calls
        .iter()
        .any(|it| it.function.starts_with("java/util/concurrent/locks/LockSupport::"))
}

fn is_acquire(call: &Frame) -> bool {
    let method = call.function.strip_prefix("java/util/concurrent/locks/");
    method.is_some_and(|it| it.ends_with("::lock") || it.ends_with("::lockInterruptibly"))
}
