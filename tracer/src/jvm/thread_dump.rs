//! Reads the thread dumps that HotSpot prints after SIGQUIT, and finds who waits for a lock.
//!
//! Many threads queue behind a deadlock, and which of them do depends on the load. So the waits are
//! followed to their end: a cycle, or a thread that holds a monitor and waits for something else.

mod file;

use std::collections::BTreeMap;

pub use self::file::FileDump;
use super::origin::{is_of_jdk, is_own_class};
use crate::hang::{Frame, Obstacle, Task};

const START: &str = "Full thread dump ";
/// It follows the last thread. Only the list of deadlocks is later.
const END: &str = "\nJNI global ref";

const DEADLOCK: &str = "Found one Java-level deadlock:";
const DEADLOCK_STACKS: &str = "Java stack information for the threads listed above:";

#[derive(Default)]
struct Thread<'a> {
    name: &'a str,
    id: u64,
    /// As in `java.lang.Thread.State`. The list of deadlocks has none.
    state: &'a str,
    /// The class, method and source of each call, the innermost first.
    calls: Vec<Frame>,
    awaited: Option<u64>,
    /// The monitor that it has released in `Object.wait`, if the dump names it.
    released: Option<u64>,
    /// The monitors that it has entered, the innermost first, each with the index of that call.
    monitors: Vec<(u64, usize)>,
}

/// The thread that holds a lock, and the index of the call that took it.
#[derive(Clone, Copy)]
struct Owner {
    thread: usize,
    call: usize,
}

/// How sure it is that a thread holds a monitor that is listed as `locked`. A compiled `Object.wait`
/// does not say which of them it has released, and most often that is the innermost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    InnermostOfWaiter,
    OuterOfWaiter,
    Certain,
}

/// For each complete dump in a log: the threads that wait for a lock, after those that hold them up.
pub fn blocked_threads(log: &str) -> Vec<Vec<Task>> {
    let dumps = log.split(START).skip(1).filter_map(|it| it.split_once(END));
    dumps.map(|(threads, deadlocks)| blocked(parse(threads), deadlocks)).collect()
}

fn parse(dump: &str) -> Vec<Thread<'_>> {
    let mut threads: Vec<Thread<'_>> = Vec::new();
    for line in dump.lines() {
        if let Some((name, rest)) = header(line) {
            let id = rest.strip_prefix('#').and_then(|it| it.split(' ').next()?.parse().ok());
            threads.push(Thread { name, id: id.unwrap_or(0), ..Thread::default() });
        } else if let Some(thread) = threads.last_mut() {
            thread.add(line);
        }
    }
    threads
}

/// Splits `"NAME" #7 prio=5`, or `"NAME":` in the list of deadlocks.
fn header(line: &str) -> Option<(&str, &str)> {
    let line = line.strip_prefix('"')?;
    line.strip_suffix("\":").map(|name| (name, "")).or_else(|| line.rsplit_once("\" "))
}

impl<'a> Thread<'a> {
    fn add(&mut self, line: &'a str) -> Option<()> {
        if let Some(call) = line.strip_prefix("\tat ") {
            self.calls.push(frame(call)?);
            return None;
        }

        if let Some((_, state)) = line.split_once("java.lang.Thread.State: ") {
            self.state = state.split(' ').next()?;
            return None;
        }

        let (action, rest) = line.strip_prefix("\t- ")?.split_once("<0x")?;
        let (lock, class) = (address(rest)?, rest.split_once("(a ").map_or("", |it| it.1));
        match action.trim_end() {
            "waiting to lock" => self.awaited = Some(lock),
            // JDK 11 says so even of a thread that nobody has notified.
            "waiting to re-lock in wait()" if self.state.ends_with("WAITING") => {
                self.released = Some(lock)
            }
            "waiting to re-lock in wait()" => {
                (self.awaited, self.released) = (Some(lock), Some(lock))
            }
            "waiting on" => self.released = Some(lock),
            "parking to wait for" if is_lock(class) => self.awaited = Some(lock),
            "locked" if self.released != Some(lock) => {
                self.monitors.push((lock, self.calls.len().checked_sub(1)?));
            }
            _ => {}
        }
        None
    }

    /// Whether its wait has a timeout, as in `tryLock`.
    fn is_timed(&self) -> bool {
        self.state == "TIMED_WAITING"
    }

    fn is_in_wait(&self) -> bool {
        self.calls.first().is_some_and(|it| it.function.starts_with("java/lang/Object::wait"))
    }

    /// `None` for a monitor that it must have released.
    fn claim(&self, monitor: u64) -> Option<Claim> {
        if !self.is_in_wait() || self.released.is_some() {
            return Some(Claim::Certain);
        }

        let mut entered = self.monitors.iter().map(|(lock, _)| *lock);
        match entered.next() == Some(monitor) {
            true => entered.any(|it| it != monitor).then_some(Claim::InnermostOfWaiter),
            false => Some(Claim::OuterOfWaiter),
        }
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

/// Conditions, latches and futures are awaited by design.
fn is_lock(class: &str) -> bool {
    class.contains("Lock")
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

/// The owner of each monitor is the thread with the strongest claim, if no other has an equal one.
fn owners_of_monitors(threads: &[Thread<'_>]) -> BTreeMap<u64, Owner> {
    let mut claims: BTreeMap<u64, BTreeMap<(Claim, usize), usize>> = BTreeMap::new();
    for (at, thread) in threads.iter().enumerate() {
        // Of the calls that have entered one monitor, the outermost took it.
        for &(monitor, call) in &thread.monitors {
            let claim = thread.claim(monitor).map(|claim| ((claim, at), call));
            claims.entry(monitor).or_default().extend(claim);
        }
    }

    let strongest = |(monitor, mut claims): (u64, BTreeMap<(Claim, usize), usize>)| {
        let ((claim, thread), call) = claims.pop_last()?;
        let is_disputed = claims.keys().any(|(other, _)| *other == claim);
        (!is_disputed).then_some((monitor, Owner { thread, call }))
    };
    claims.into_iter().filter_map(strongest).collect()
}

/// A thread that is blocked within `Object.wait` has been notified, and waits for the monitor that it
/// had released. If the dump does not name that, it is the one which another thread holds.
fn add_relocks(threads: &mut [Thread<'_>], owners: &BTreeMap<u64, Owner>) {
    for (at, thread) in threads.iter_mut().enumerate() {
        if thread.state == "BLOCKED" && thread.is_in_wait() && thread.awaited.is_none() {
            let is_taken = |lock: &u64| owners.get(lock).is_some_and(|it| it.thread != at);
            let taken = thread.monitors.iter().map(|(lock, _)| *lock).find(is_taken);
            thread.awaited = thread.released.or(taken);
        }
    }
}

/// Adds the owners that one of HotSpot's own deadlocks shows. No other part of a dump has those of
/// `java.util.concurrent` locks, and none has the calls that took them.
///
/// Each of its threads waits for the next, and the last for an earlier one. The first few may only
/// queue behind the cycle.
fn add_deadlock(
    threads: &[Thread<'_>],
    text: &str,
    owners: &mut BTreeMap<u64, Owner>,
) -> Option<()> {
    let (waits, stacks) = text.split_once(DEADLOCK_STACKS)?;
    let mut chain = Vec::new();
    for listed in parse(stacks) {
        chain.push(find(threads, &listed, &chain)?);
    }

    let mut add = |waiter: usize, thread: usize| {
        if let Some(lock) = threads[waiter].awaited {
            let entered = threads[thread].monitors.iter().rfind(|(monitor, _)| *monitor == lock);
            let owner = Owner { thread, call: entered.map_or(0, |(_, call)| *call) };
            owners.insert(lock, owner);
        }
    };
    chain.windows(2).for_each(|pair| add(pair[0], pair[1]));

    let (&last, earlier) = chain.split_last()?;
    let lock = threads[last].awaited?;
    let name =
        waits.rsplit_once("which is held by \"")?.1.lines().next()?.trim_end().strip_suffix('"')?;
    // If several threads have that name, one with a twin is likely to hold nothing.
    let has_twin = |at: &&usize| {
        let thread = &threads[**at];
        threads.iter().filter(|it| it.awaited == thread.awaited && it.calls == thread.calls).count()
            > 1
    };
    let &thread = earlier.iter().filter(|at| threads[**at].name == name).min_by_key(has_twin)?;
    owners.entry(lock).or_insert(Owner { thread, call: 0 });
    Some(())
}

/// The thread that a deadlock lists. Names need not be unique, and a collection may have moved the locks.
fn find(threads: &[Thread<'_>], listed: &Thread<'_>, taken: &[usize]) -> Option<usize> {
    let similar = threads.iter().enumerate().filter(|(at, it)| {
        it.name == listed.name && it.calls == listed.calls && !taken.contains(at)
    });
    let best = similar
        .min_by_key(|(_, it)| (it.awaited != listed.awaited, it.monitors != listed.monitors));
    best.map(|(at, _)| at)
}

fn blocked(mut threads: Vec<Thread<'_>>, deadlocks: &str) -> Vec<Task> {
    let mut owners = owners_of_monitors(&threads);
    add_relocks(&mut threads, &owners);
    for deadlock in deadlocks.split(DEADLOCK).skip(1) {
        add_deadlock(&threads, deadlock, &mut owners);
    }
    follow_waits(&threads, &owners)
}

fn follow_waits(threads: &[Thread<'_>], owners: &BTreeMap<u64, Owner>) -> Vec<Task> {
    let next = |at: usize| owners.get(&threads[at].awaited?).copied();

    // Each walk ends at a thread that an earlier one has visited, so the time is linear.
    let (mut holders, mut walks) = (BTreeMap::new(), vec![None; threads.len()]);
    for first in 0..threads.len() {
        let (mut at, mut path) = (first, Vec::new());
        while walks[at].is_none() {
            walks[at] = Some(first);
            let Some(Owner { thread, call }) = next(at) else { break };
            path.push((thread, call));
            at = thread;
        }

        let earlier = &path[..path.len().saturating_sub(1)];
        let is_cycle = walks[at] == Some(first) && next(at).is_some() && !path.is_empty();
        if is_cycle {
            let start = earlier.iter().position(|it| it.0 == at).map_or(0, |it| it + 1);
            let is_endless = path[start..].iter().all(|it| !threads[it.0].is_timed());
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
