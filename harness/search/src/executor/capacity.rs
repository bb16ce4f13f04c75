//! Estimates how many real-time runs this machine can execute in parallel.
//!
//! CPU contention changes a run: it causes election timeouts, and may hide a failure. It causes no
//! false positive, because a proven violation does not depend on speed. The resource usage of a run
//! is therefore measured, and parallelism is limited to leave part of the machine idle.

use std::time::{Duration, Instant};

use cluster::host::cpu_meter::own_and_reaped;
use nix::sys::resource::{UsageWho, getrusage};

/// The fraction of the CPUs that runs may use.
const BUSY_MAX: f64 = 0.7;
/// The fraction of the free memory that runs may use.
const MEMORY_MAX: f64 = 0.5;
/// The maximum number of parallel runs per CPU.
const RUNS_PER_PROCESSOR: usize = 4;

/// The resource usage of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Need {
    /// The average number of busy CPUs.
    pub processors: f64,
    /// An upper bound on the memory of the run's nodes, in bytes.
    pub memory: f64,
    /// The CPUs that other processes used meanwhile. Under such contention, `processors` is an
    /// underestimate.
    pub others: f64,
}

/// The available resources.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Machine {
    pub processors: usize,
    /// Free memory, in bytes.
    pub memory: f64,
}

impl Machine {
    /// The current resources of this machine.
    pub fn here() -> Machine {
        Machine {
            processors: crate::executor::processors(),
            // If free memory is unknown, it imposes no limit.
            memory: cluster::host::machine::free_memory().map_or(f64::INFINITY, |it| it as f64),
        }
    }

    /// The upper limit on parallel runs for this number of CPUs.
    pub fn runs_max(processors: usize) -> usize {
        processors * RUNS_PER_PROCESSOR
    }

    /// The number of such runs that fit in parallel; at least one.
    pub fn fits(&self, need: Need) -> usize {
        let free = (self.processors as f64 - need.others).max(0.0);
        let by_processors = free * BUSY_MAX / need.processors.max(1e-3);
        let by_memory = self.memory * MEMORY_MAX / need.memory.max(1.0);
        (by_processors.min(by_memory) as usize).clamp(1, Machine::runs_max(self.processors))
    }
}

/// The clock ticks of all CPUs since boot.
#[derive(Debug)]
struct Ticks {
    busy: f64,
    total: f64,
}

/// Measures the resource usage of runs.
#[derive(Debug)]
pub struct Gauge {
    began: Instant,
    /// The CPU time of this process and its reaped descendants at the start.
    processor_time: Duration,
    /// The busy and total ticks of all CPUs at the start.
    machine: Option<Ticks>,
}

impl Gauge {
    pub fn start() -> Gauge {
        Gauge { began: Instant::now(), processor_time: own_and_reaped(), machine: ticks() }
    }

    /// The usage per run, given that `runs` parallel runs of `nodes` nodes have finished since the
    /// start.
    pub fn stop(self, runs: usize, nodes: u32) -> Need {
        let spent = own_and_reaped().saturating_sub(self.processor_time).as_secs_f64();
        let wall = self.began.elapsed().as_secs_f64().max(1e-3);
        let busy = self.machine.zip(ticks()).map(|(start, now)| {
            let share = (now.busy - start.busy) / (now.total - start.total).max(1.0);
            share * Machine::here().processors as f64
        });
        let largest = getrusage(UsageWho::RUSAGE_CHILDREN).map_or(0, |usage| usage.max_rss());
        Need {
            processors: spent / wall / runs.max(1) as f64,
            memory: largest as f64 * 1024.0 * f64::from(nodes),
            others: (busy.unwrap_or(0.0) - spent / wall).max(0.0),
        }
    }
}

/// The first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal, …
fn ticks() -> Option<Ticks> {
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let ticks: Vec<f64> = line.split_whitespace().take(8).map_while(|n| n.parse().ok()).collect();
    let (total, idle) = (ticks.iter().sum::<f64>(), ticks.get(3)? + ticks.get(4)?);
    Some(Ticks { busy: total - idle, total })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_runs_leave_part_of_the_machine_idle() {
        let machine = Machine { processors: 2, memory: 8e9 };
        let need = |processors, memory| Need { processors, memory, others: 0.0 };
        let fits = |processors: f64, memory: f64| machine.fits(need(processors, memory));
        assert_eq!(fits(1.9, 1e6), 1, "a run that takes the whole machine has it to itself");
        assert_eq!(fits(0.5, 1e6), 2);
        assert_eq!(fits(0.01, 1e6), 8);
        assert_eq!(fits(0.01, 1.5e9), 2);
        assert_eq!(fits(0.01, 1e12), 1);
        assert_eq!(fits(0.0, 0.0), 8);
        let beside = |others| machine.fits(Need { others, ..need(0.12, 1e6) });
        assert_eq!((beside(1.0), beside(1.9), beside(2.5)), (5, 1, 1), "others have their share");
    }

    #[test]
    fn the_cpu_time_of_children_is_measured() {
        let gauge = Gauge::start();
        let spin = "i=0; while [ $i -lt 200000 ]; do i=$((i+1)); done";
        assert!(std::process::Command::new("sh").args(["-c", spin]).status().unwrap().success());
        let need = gauge.stop(1, 5);
        assert!(need.processors > 0.0 && need.memory > 0.0, "{need:?}");
    }
}
