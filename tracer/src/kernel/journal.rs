//! The journal, which locates the divergence of two runs and its likely source.
//!
//! *Steps* are the behaviour of threads. *Inputs* are the data that the real kernel gave them.
//! Inputs may differ without consequence, so they only explain a difference in the steps.

use std::path::{Path, PathBuf};

use rustc_hash::FxHashMap;

use crate::arch::signatures::name_of;
use crate::kernel::caveat::Caveat;

/// The maximum number of differing inputs that an explanation names.
const NAMED_MAX: usize = 3;

/// The kind of a step, which decides the meaning of its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The value is the time.
    Call(u16),
    /// The value is the deadline.
    Block,
    /// The value is a hash of the data.
    Write,
    /// Like `Write`, for data that left a host. Includes writes that made no ptrace stop.
    Send,
    /// The value is the signal.
    Signal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    actor: u32,
    step: Step,
    value: u64,
}

/// A thread while it runs one executable.
#[derive(Clone, Debug)]
struct Actor {
    thread: u32,
    program: String,
    host: usize,
    host_name: String,
}

#[derive(Clone, Debug)]
struct Input {
    /// The number of steps before it.
    position: usize,
    actor: u32,
    /// An index into `Journal::sources`.
    source: u32,
    hash: u64,
}

/// The steps and inputs of a run, in order.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    entries: Vec<Entry>,
    actors: Vec<Actor>,
    /// The index in `actors` of each thread's current actor, by thread number.
    current: Vec<u32>,
    /// The thread that ran last, by host.
    latest: FxHashMap<usize, u32>,
    inputs: Vec<Input>,
    /// Interns the sources of inputs. A source is an aspect of a file, and the file's path.
    sources: FxHashMap<(&'static str, PathBuf), u32>,
    /// The caveats, each with the number of steps that preceded it.
    caveats: Vec<(usize, Caveat)>,
}

impl Journal {
    /// Names a thread when it is created, and after `execve`.
    pub(crate) fn name(&mut self, thread: u32, program: &str, (host, host_name): (usize, &str)) {
        self.current.resize(self.current.len().max(thread as usize + 1), 0);
        self.current[thread as usize] = self.actors.len() as u32;
        let (program, host_name) = (program.to_owned(), host_name.to_owned());
        self.actors.push(Actor { thread, program, host, host_name });
    }

    pub(crate) fn step(&mut self, thread: u32, step: Step, value: u64) {
        let actor = self.current[thread as usize];
        self.latest.insert(self.actors[actor as usize].host, thread);
        self.entries.push(Entry { actor, step, value });
    }

    pub(crate) fn send(&mut self, host: usize, hash: u64) {
        if let Some(thread) = self.latest.get(&host) {
            self.step(*thread, Step::Send, hash);
        }
    }

    pub(crate) fn input(&mut self, thread: u32, source: (&'static str, PathBuf), hash: u64) {
        let fresh = self.sources.len() as u32;
        let source = *self.sources.entry(source).or_insert(fresh);
        let (position, actor) = (self.entries.len(), self.current[thread as usize]);
        self.inputs.push(Input { position, actor, source, hash });
    }

    pub(crate) fn caveat(&mut self, caveat: Caveat) {
        self.caveats.push((self.entries.len(), caveat));
    }

    /// Describes the first divergence from another run and its likely source, if there is one.
    pub fn first_difference(&self, other: &Journal) -> Option<String> {
        let same =
            self.entries.iter().zip(&other.entries).take_while(|(one, other)| one == other).count();
        let (one, again) = (self.entries.get(same), other.entries.get(same));
        let what = match (one, again) {
            (None, None) => return None,
            (Some(one), Some(again)) if (one.actor, one.step) == (again.actor, again.step) => {
                let how = match one.step {
                    Step::Call(_) => "at different times, so it read the clock more often in one",
                    Step::Block => "with different timeouts",
                    Step::Write | Step::Send => "with different contents",
                    Step::Signal => "with different numbers",
                };
                format!("{} in both runs, {how}", self.describe(Some(one)))
            }
            _ => format!(
                "{} in the first run; in the other, {}",
                self.describe(one),
                other.describe(again)
            ),
        };
        // If the runs differ only in which thread ran next, the previous thread is a suspect too:
        // it may have blocked in only one of the runs.
        let previous = self.entries[..same].last().filter(|it| it.step != Step::Block);
        let suspects = [one.map(|it| self.actor(it)), again.map(|it| other.actor(it))];
        let suspects: Vec<&Actor> =
            suspects.into_iter().chain([previous.map(|it| self.actor(it))]).flatten().collect();
        Some(format!("after {same} steps, {what}. {}", self.source(other, same, &suspects)))
    }

    fn actor(&self, entry: &Entry) -> &Actor {
        &self.actors[entry.actor as usize]
    }

    fn describe(&self, entry: Option<&Entry>) -> String {
        let Some(entry) = entry else { return "the machine had stopped".to_owned() };
        let Actor { thread, program, host_name, .. } = self.actor(entry);
        let what = match entry.step {
            Step::Call(call) => format!("called {}", name_of(call.into())),
            Step::Block => "blocked".to_owned(),
            Step::Write => "wrote data".to_owned(),
            Step::Send => "sent data".to_owned(),
            Step::Signal => "got a signal".to_owned(),
        };
        format!("{program} on {host_name} (thread {thread}) {what}")
    }

    /// The likely source of a divergence after `steps` steps.
    fn source(&self, other: &Journal, steps: usize, suspects: &[&Actor]) -> String {
        let is_suspect = |host: &str| suspects.iter().any(|it| it.host_name == host);
        let caveats = self.caveats.iter().chain(&other.caveats);
        let mut caveats =
            caveats.filter(|(at, it)| *at <= steps && it.may_diverge && is_suspect(&it.host));
        let caveat = caveats.next().map(|(_, it)| it);

        let pairs =
            self.inputs.iter().zip(&other.inputs).take_while(|(it, _)| it.position <= steps);
        let differing = pairs.filter(|(one, again)| one.hash != again.hash).map(|(one, _)| one);
        // Only inputs on the suspects' hosts matter. Another host can affect them only through a
        // step, and all earlier steps are equal.
        let mut named: Vec<&Input> = Vec::new();
        for input in differing.filter(|it| is_suspect(&self.actors[it.actor as usize].host_name)) {
            if named.len() < NAMED_MAX && named.iter().all(|it| it.source != input.source) {
                named.push(input);
            }
        }

        let source = |input: &Input| {
            let found = self.sources.iter().find(|(_, number)| **number == input.source);
            found.expect("every input has a source").0
        };
        let Some((first, later)) = named.split_first() else {
            return match caveat {
                Some(caveat) => format!("Likely source: {caveat}"),
                None => "All intercepted inputs were equal. Likely source: a mapped file, or an \
                         instruction that the tracer cannot see, such as `cpuid`, or `rdrand` in \
                         generated code"
                    .to_owned(),
            };
        };

        let (Actor { program, host_name, .. }, (aspect, path)) =
            (&self.actors[first.actor as usize], source(first));
        let mut text = format!(
            "First differing input: the {aspect} of {}, for {program} on {host_name}. {} source: {}",
            path.display(),
            if caveat.is_some() { "Its" } else { "Likely" },
            origin(path)
        );
        for (aspect, path) in later.iter().map(|it| source(it)) {
            text += &format!(". The {aspect} of {} differed too", path.display());
        }
        // An input may differ without any effect, so a known source of divergence comes first.
        caveat.map_or_default(|it| format!("Likely source: {it}. ")) + &text
    }
}

fn origin(path: &Path) -> &'static str {
    match path.starts_with("/proc") || path.starts_with("/sys") {
        true => "kernel state that the tracer does not virtualize",
        false => "a file that changed between the runs, or that the first run left behind",
    }
}

#[cfg(test)]
mod tests {
    use nix::libc;

    use super::*;

    /// A wrapper starts a server, which reads a file and sleeps; then a client runs.
    fn journal(content: u64, deadline: u64) -> Journal {
        let mut journal = Journal::default();
        journal.name(0, "dash", (0, "n1"));
        journal.name(1, "python3", (1, "clients"));
        journal.input(1, ("content", "/sys/harmless".into()), content);
        journal.name(0, "server", (0, "n1"));
        journal.step(0, Step::Call(libc::SYS_read as u16), 0);
        journal.input(0, ("content", "/proc/self/new".into()), content);
        journal.step(0, Step::Block, deadline);
        journal.step(1, Step::Call(libc::SYS_write as u16), deadline);
        journal
    }

    #[test]
    fn a_differing_input_alone_is_no_divergence() {
        assert_eq!(journal(1, 5).first_difference(&journal(2, 5)), None);
    }

    #[test]
    fn a_divergence_names_the_program_and_its_input() {
        assert_eq!(
            journal(1, 5).first_difference(&journal(2, 6)).unwrap(),
            "after 1 steps, server on n1 (thread 0) blocked in both runs, with different timeouts. \
             First differing input: the content of /proc/self/new, for server on n1. \
             Likely source: kernel state that the tracer does not virtualize"
        );
        let unexplained = journal(1, 5).first_difference(&journal(1, 6)).unwrap();
        assert!(unexplained.contains("All intercepted inputs were equal"), "{unexplained}");
        let mut shorter = journal(1, 5);
        shorter.entries.pop();
        let ended = journal(1, 5).first_difference(&shorter).unwrap();
        assert!(ended.contains("called write in the first run; in the other, the machine had"));
    }
}
