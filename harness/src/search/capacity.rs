//! How many runs in real time this machine bears at once.
//!
//! Runs that take processor time from each other are other runs: elections time out that would not
//! have, and what fails alone may not fail beside others. (No correct system is accused: what
//! a run proves does not depend on how fast it went.) So what runs need is measured, and only as
//! many go on side by side as leave some of the machine idle.

use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};

use super::cpu_meter::own_and_reaped;

/// Share of the processors that runs may keep busy.
const BUSY_MAX: f64 = 0.7;
/// Share of the free memory that they may take.
const MEMORY_MAX: f64 = 0.5;
/// Runs at once for each processor, however little they need.
const RUNS_PER_PROCESSOR: usize = 4;

/// What one run needs.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Need {
    /// Processors that it keeps busy.
    pub processors: f64,
    /// Memory, in bytes: of its nodes, at most.
    pub memory: f64,
    /// Processors that everybody else on the machine kept busy meanwhile. Beside them a run gets less
    /// than it needs, and seems to need less.
    pub others: f64,
}

/// What there is.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Machine {
    pub processors: usize,
    /// Free memory, in bytes.
    pub memory: f64,
}

impl Machine {
    /// This one, now.
    pub fn here() -> Machine {
        let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let free = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
        let free = free.and_then(|kib| kib.trim().trim_end_matches(" kB").parse::<f64>().ok());
        Machine {
            processors: super::executor::processors(),
            // Where the system does not say, nothing is known to be short.
            memory: free.map_or(f64::INFINITY, |kib| kib * 1024.0),
        }
    }

    /// Most runs that are ever made at once on so many processors.
    pub fn runs_max(processors: usize) -> usize {
        processors * RUNS_PER_PROCESSOR
    }

    /// How many such runs fit on it at once; at least one.
    pub fn fits(&self, need: Need) -> usize {
        let free = (self.processors as f64 - need.others).max(0.0);
        let by_processors = free * BUSY_MAX / need.processors.max(1e-3);
        let by_memory = self.memory * MEMORY_MAX / need.memory.max(1.0);
        (by_processors.min(by_memory) as usize).clamp(1, Machine::runs_max(self.processors))
    }
}

/// Measures what runs need.
#[derive(Debug)]
pub struct Gauge {
    began: Instant,
    /// Processor time of this program and of all that it started and that ended.
    processor_time: Duration,
    /// Of all processors together: the time that they were busy, and all time, in ticks.
    machine: Option<(f64, f64)>,
}

impl Gauge {
    /// Begins to measure.
    pub fn start() -> Gauge {
        Gauge { began: Instant::now(), processor_time: own_and_reaped(), machine: ticks() }
    }

    /// What each of `runs` runs of `nodes` nodes needed that went on side by side since, and ended.
    pub fn stop(self, runs: usize, nodes: u32) -> Need {
        let spent = own_and_reaped().saturating_sub(self.processor_time).as_secs_f64();
        let wall = self.began.elapsed().as_secs_f64().max(1e-3);
        let busy = self.machine.zip(ticks()).map(|((busy, all), (busy_now, all_now))| {
            (busy_now - busy) / (all_now - all).max(1.0) * Machine::here().processors as f64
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
fn ticks() -> Option<(f64, f64)> {
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let ticks: Vec<f64> = line.split_whitespace().take(8).map_while(|n| n.parse().ok()).collect();
    let (all, idle) = (ticks.iter().sum::<f64>(), ticks.get(3)? + ticks.get(4)?);
    Some((all - idle, all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_as_leave_the_machine_some_rest() {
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
    fn what_children_spend_is_measured() {
        let gauge = Gauge::start();
        let spin = "i=0; while [ $i -lt 200000 ]; do i=$((i+1)); done";
        assert!(std::process::Command::new("sh").args(["-c", spin]).status().unwrap().success());
        let need = gauge.stop(1, 5);
        assert!(need.processors > 0.0 && need.memory > 0.0, "{need:?}");
    }
}
