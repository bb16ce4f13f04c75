//! Reads the thread dumps that HotSpot prints after SIGQUIT, and finds who waits for a lock.
//!
//! Many threads queue behind a deadlock, and which of them do depends on the load. So the waits are
//! followed to their end: a cycle, or a thread that holds a monitor and waits for something else.

use std::collections::BTreeMap;

use super::origin::{is_of_jdk, is_own_class};
use crate::hang::{Frame, Obstacle, Task};

const START: &str = "Full thread dump ";
/// It follows the last thread. Only the list of deadlocks is later.
const END: &str = "\nJNI global ref";

#[derive(Default)]
struct Thread<'a> {
    name: &'a str,
    id: u64,
    /// The class, method and source of each call, the innermost first.
    calls: Vec<Frame>,
    awaited: Option<u64>,
    /// Whether its wait has a timeout, as in `tryLock`.
    is_timed: bool,
    /// The monitor that it has released in `Object.wait`.
    released: Option<u64>,
    /// Its monitors, each with the index of the call that entered it.
    monitors: Vec<(u64, usize)>,
}

/// For each complete dump in a log: the threads that wait for a lock, after those that hold them up.
pub fn blocked_threads(log: &str) -> Vec<Vec<Task>> {
    let dumps = log.split(START).skip(1).filter_map(|it| it.split_once(END));
    dumps.map(|(threads, deadlocks)| blocked(&parse(threads), deadlocks)).collect()
}

fn parse(dump: &str) -> Vec<Thread<'_>> {
    let mut threads: Vec<Thread<'_>> = Vec::new();
    for line in dump.lines() {
        if let Some((name, rest)) = line.strip_prefix('"').and_then(|it| it.rsplit_once("\" ")) {
            let id = rest.strip_prefix('#').and_then(|it| it.split(' ').next()?.parse().ok());
            threads.push(Thread { name, id: id.unwrap_or(0), ..Thread::default() });
        } else if let Some(thread) = threads.last_mut() {
            thread.add(line);
        }
    }
    threads
}

impl Thread<'_> {
    fn add(&mut self, line: &str) -> Option<()> {
        if let Some(call) = line.strip_prefix("\tat ") {
            self.calls.push(frame(call)?);
            return None;
        }

        self.is_timed |= line.contains("Thread.State: TIMED_WAITING");
        let (action, rest) = line.strip_prefix("\t- ")?.split_once("<0x")?;
        let (lock, class) = (address(rest)?, rest.split_once("(a ").map_or("", |it| it.1));
        match action.trim_end() {
            "waiting to lock" => self.awaited = Some(lock),
            "waiting to re-lock in wait()" => {
                (self.awaited, self.released) = (Some(lock), Some(lock))
            }
            "waiting on" => self.released = Some(lock),
            // Conditions, latches and futures are awaited by design.
            "parking to wait for" if class.contains("Lock") => self.awaited = Some(lock),
            "locked" if self.released != Some(lock) => {
                self.monitors.push((lock, self.calls.len().checked_sub(1)?));
            }
            _ => {}
        }
        None
    }

    /// The product's calls, without its wrappers of locks, or else those outside the JDK.
    fn frames(&self, from: usize) -> Vec<Frame> {
        let calls = self.calls[from..].iter();
        let mut own =
            Vec::from_iter(calls.clone().filter(|it| is_own_class(&it.function)).cloned());
        if own.is_empty() {
            own.extend(calls.filter(|it| !is_of_jdk(&it.function)).cloned());
        }

        let wrappers = own.iter().take_while(|it| is_lock_wrapper(it)).count();
        own.split_off(wrappers.min(own.len().saturating_sub(1)))
    }
}

/// As in `AutoCloseableLock::acquire` and `RaftLog::writeLock`.
fn is_lock_wrapper(frame: &Frame) -> bool {
    let (class, method) = frame.function.split_once("::").unwrap_or_default();
    class.ends_with("Lock") || ["lock", "readLock", "writeLock", "tryLock"].contains(&method)
}

fn address(text: &str) -> Option<u64> {
    u64::from_str_radix(text.split(|it: char| !it.is_ascii_hexdigit()).next()?, 16).ok()
}

/// Parses `a.B.c(module@1/B.java:7)`. A hidden class, as of a lambda, has an address in its name.
fn frame(call: &str) -> Option<Frame> {
    let (name, source) = call.trim_end().strip_suffix(')')?.split_once('(')?;
    let (class, method) = name.rsplit_once('.').filter(|_| !name.contains("/0x"))?;
    let (file, line) = source.rsplit('/').next()?.split_once(':').unwrap_or_default();
    let function = format!("{}::{method}", class.replace('.', "/"));
    Some(Frame { function, file: file.to_owned(), line: line.parse().unwrap_or(0) })
}

/// The thread that holds each lock, with the index of the call that took it. A dump names the owner
/// of a `java.util.concurrent` lock only in a deadlock, and never its call.
fn owners(threads: &[Thread<'_>], deadlocks: &str) -> BTreeMap<u64, (usize, usize)> {
    let mut owners = BTreeMap::new();
    for (at, thread) in threads.iter().enumerate() {
        owners.extend(thread.monitors.iter().map(|(lock, call)| (*lock, (at, *call))));
    }

    let owner = |rest: &str| {
        let name = rest
            .split_once("which is held by \"")?
            .1
            .lines()
            .next()?
            .trim_end()
            .strip_suffix('"')?;
        let at = threads.iter().position(|it| it.name == name && it.awaited.is_some())?;
        Some((address(rest)?, (at, 0)))
    };
    owners.extend(deadlocks.split("waiting for ownable synchronizer 0x").skip(1).filter_map(owner));
    owners
}

fn blocked(threads: &[Thread<'_>], deadlocks: &str) -> Vec<Task> {
    let owners = owners(threads, deadlocks);
    let next = |at: usize| owners.get(&threads[at].awaited?).copied();

    // Each walk ends at a thread that an earlier one has visited, so the time is linear.
    let (mut holders, mut walks) = (BTreeMap::new(), vec![None; threads.len()]);
    for first in 0..threads.len() {
        let (mut at, mut path) = (first, Vec::new());
        while walks[at].is_none() {
            walks[at] = Some(first);
            let Some((owner, call)) = next(at) else { break };
            path.push((owner, call));
            at = owner;
        }

        let earlier = &path[..path.len().saturating_sub(1)];
        let is_cycle = walks[at] == Some(first) && next(at).is_some() && !path.is_empty();
        if is_cycle {
            let start = earlier.iter().position(|it| it.0 == at).map_or(0, |it| it + 1);
            let is_endless = path[start..].iter().all(|it| !threads[it.0].is_timed);
            holders.extend(path[start..].iter().copied().filter(|_| is_endless));
        } else if threads[at].awaited.is_none() {
            holders.extend(path.last().copied());
        }
    }

    let task = |(at, thread): (usize, &Thread<'_>)| {
        let holder = holders.get(&at).and_then(|call| thread.frames(*call).into_iter().next());
        let (id, lock, frames) = (thread.id, thread.awaited, thread.frames(0));
        let is_involved = (holder.is_some() || lock.is_some()) && !frames.is_empty();
        is_involved.then_some(Task {
            id,
            is_goroutine: false,
            obstacle: Obstacle::Lock,
            lock,
            holder,
            frames,
        })
    };
    let mut tasks = Vec::from_iter(threads.iter().enumerate().filter_map(task));
    tasks.sort_by_key(|it| (it.holder.is_none(), std::cmp::Reverse(it.frames.len())));
    tasks
}
