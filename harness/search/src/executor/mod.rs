//! The executor: runs the jobs that a [`Strategy`] proposes, in parallel.
//!
//! The strategy stays on the calling thread, so it needs no locks. Each job has its own thread.

pub mod campaign;
pub(crate) mod capacity;
pub(crate) mod early_stop;
pub mod frontend;
pub mod interrupts;
pub mod launcher;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Mutex, mpsc};
use std::thread::Scope;
use std::time::{Duration, Instant};

/// Interval of [`Strategy::tick`].
const TICK: Duration = Duration::from_millis(200);
/// Stack size of a job: the usual limit of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// Proposes jobs and is given their results.
pub trait Strategy {
    type Job: Send;
    type Output: Send;

    /// The next job, if there is one now. Called again after each result and each tick.
    fn next(&mut self) -> Option<Self::Job>;
    /// Receives every result, in order of completion.
    fn observe(&mut self, output: Self::Output);
    /// Called periodically, for deadlines and progress.
    fn tick(&mut self) {}
}

/// Runs up to `workers` jobs at a time, until none is running and the strategy proposes none.
/// A panic in a job propagates after the other running jobs have ended.
pub fn execute<S: Strategy>(
    strategy: &mut S,
    workers: usize,
    run: impl Fn(S::Job) -> S::Output + Sync,
) {
    // The channel only signals, because one for each type of output is slow to compile.
    let (done, ended) = mpsc::channel::<()>();
    let outputs = Mutex::new(VecDeque::new());
    let (run, done, outputs) = (&run, &done, &outputs);

    std::thread::scope(|scope| {
        let (mut running, mut ticked) = (0, Instant::now());
        loop {
            while running < workers.max(1)
                && let Some(job) = strategy.next()
            {
                let work = move || {
                    let output = catch_unwind(AssertUnwindSafe(|| run(job)));
                    outputs.lock().expect("no panic holds the lock").push_back(output);
                    done.send(()).expect("the receiver outlives the threads");
                };
                spawn(scope, Box::new(work));
                running += 1;
            }
            if running == 0 {
                return;
            }

            if ended.recv_timeout(TICK.saturating_sub(ticked.elapsed())).is_ok() {
                running -= 1;
                let output = outputs.lock().expect("no panic holds the lock").pop_front();
                match output.expect("each signal follows an output") {
                    Ok(output) => strategy.observe(output),
                    Err(panic) => resume_unwind(panic),
                }
            }
            if ticked.elapsed() >= TICK {
                strategy.tick();
                ticked = Instant::now();
            }
        }
    });
}

fn spawn<'scope>(scope: &'scope Scope<'scope, '_>, work: Box<dyn FnOnce() + Send + 'scope>) {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn_scoped(scope, work).expect("cannot start a thread");
}

/// The strategy for a fixed sequence of jobs.
struct Sequence<'a, I, O> {
    jobs: Option<I>,
    observe: &'a mut dyn FnMut(O) -> bool,
}

impl<I: Iterator<Item: Send>, O: Send> Strategy for Sequence<'_, I, O> {
    type Job = I::Item;
    type Output = O;

    fn next(&mut self) -> Option<I::Item> {
        self.jobs.as_mut()?.next()
    }

    fn observe(&mut self, output: O) {
        if !(self.observe)(output) {
            self.jobs = None;
        }
    }
}

/// Starts jobs in order until `observe` returns false. Jobs already running are still observed.
pub fn for_each<J: Send, O: Send>(
    jobs: impl Iterator<Item = J>,
    workers: usize,
    run: impl Fn(J) -> O + Sync,
    mut observe: impl FnMut(O) -> bool,
) {
    execute(&mut Sequence { jobs: Some(jobs), observe: &mut observe }, workers, run);
}

/// Runs all jobs and returns their results in job order.
pub fn map<J: Send, O: Send>(
    jobs: impl Iterator<Item = J>,
    workers: usize,
    run: impl Fn(J) -> O + Sync,
) -> Vec<O> {
    let mut outputs = Vec::new();
    let collect = |output| {
        outputs.push(output);
        true
    };
    for_each(jobs.enumerate(), workers, |(at, job)| (at, run(job)), collect);
    outputs.sort_by_key(|(at, _)| *at);
    outputs.into_iter().map(|(_, output)| output).collect()
}

/// The default number of workers.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Explores a binary tree: each result yields the next jobs.
    #[derive(Default)]
    struct Tree {
        frontier: Vec<u32>,
        seen: Vec<u32>,
        running: usize,
        peak: usize,
    }

    impl Strategy for Tree {
        type Job = u32;
        type Output = u32;

        fn next(&mut self) -> Option<u32> {
            let job = self.frontier.pop()?;
            self.running += 1;
            self.peak = self.peak.max(self.running);
            Some(job)
        }

        fn observe(&mut self, node: u32) {
            self.running -= 1;
            self.seen.push(node);
            self.frontier.extend([2 * node, 2 * node + 1].into_iter().filter(|it| *it < 64));
        }
    }

    #[test]
    fn results_yield_new_jobs_within_the_worker_limit() {
        for workers in 1..5 {
            let mut tree = Tree { frontier: vec![1], ..Tree::default() };
            execute(&mut tree, workers, |node| node);
            tree.seen.sort_unstable();
            assert_eq!((tree.seen, tree.peak), ((1..64).collect(), workers));
        }
    }

    #[test]
    fn jobs_run_in_parallel_and_map_keeps_their_order() {
        let barrier = std::sync::Barrier::new(3);
        assert_eq!(map(0..6, 3, |job| (barrier.wait(), job).1), [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn running_jobs_are_observed_after_a_stop() {
        let mut seen = 0;
        for_each(
            0..100,
            3,
            |job| job,
            |_| {
                seen += 1;
                false
            },
        );
        assert_eq!(seen, 3);
    }

    #[test]
    #[should_panic(expected = "job 0")]
    fn a_panic_propagates_without_deadlock() {
        map(0..100, 4, |job| assert!(job != 0, "job 0"));
    }
}
