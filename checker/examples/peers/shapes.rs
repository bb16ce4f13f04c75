//! Benchmark histories of a simulated register. Each client invokes its next operation as soon as
//! the last one completes, and an operation takes effect at a random instant of its interval.

use std::fs::File;
use std::io::{BufWriter, Write};

use crate::random::Random;

/// The parameters of a history.
struct Shape {
    /// Whether the history has cas as well as reads and writes.
    cas: bool,
    unknown: Unknown,
    /// The number of distinct values; 0 means that every written value is new.
    values: usize,
    /// Whether one late read is stale.
    stale: bool,
}

/// Which operations are indeterminate.
#[derive(Clone, Copy)]
enum Unknown {
    None,
    /// 1% of the writes and cas operations are indeterminate. They take effect soon or never.
    OnePercent,
    /// Exactly this many writes and cas operations are indeterminate, and many of them take effect
    /// long after their timeout. This is hard for a backtracking search: if it linearizes such a
    /// write too early, it reaches the contradiction only thousands of
    /// operations later.
    PiledUp(u64),
}

/// The shapes by name: `unique` (reads and writes of unique values), `stale` (the same with one
/// stale read), `cas` (with cas, 1% indeterminate), `lost` (with cas, exactly 469 indeterminate
/// writes and cas), `five` (five distinct values).
fn shape(name: &str) -> Option<Shape> {
    let plain = Shape { cas: false, unknown: Unknown::None, values: 0, stale: false };
    Some(match name {
        "unique" => plain,
        "stale" => Shape { stale: true, ..plain },
        "cas" => Shape { cas: true, unknown: Unknown::OnePercent, ..plain },
        "lost" => Shape { cas: true, unknown: Unknown::PiledUp(469), ..plain },
        "five" => Shape { values: 5, ..plain },
        _ => return None,
    })
}

#[derive(Clone, Copy)]
enum Op {
    Read,
    Write(u64),
    Cas(Option<u64>, u64),
}

impl Op {
    fn name(self) -> &'static str {
        match self {
            Op::Read => "read",
            Op::Write(_) => "write",
            Op::Cas(..) => "cas",
        }
    }

    /// The value of the invocation, as JSON.
    fn input(self) -> String {
        match self {
            Op::Read => "null".to_owned(),
            Op::Write(value) => value.to_string(),
            Op::Cas(old, new) => format!("[{},{new}]", json(old)),
        }
    }
}

struct Running {
    process: u64,
    client: usize,
    op: Op,
    /// Whether the operation will be indeterminate.
    lost: bool,
    /// The result once it has taken effect: the register's value, and whether a cas succeeded.
    answer: Option<(Option<u64>, bool)>,
}

fn json(value: Option<u64>) -> String {
    value.map_or_else(|| "null".to_owned(), |value| value.to_string())
}

/// Writes a history as JSON Lines.
pub fn generate(
    name: &str,
    operations: u64,
    clients: usize,
    file: &str,
    seed: u64,
) -> Result<(), Box<dyn std::error::Error>> {
    let shape = shape(name).ok_or("the shapes are unique, stale, cas, lost and five")?;
    let lost_left = match shape.unknown {
        Unknown::PiledUp(count) => count,
        _ => 0,
    };
    let mut simulation = Simulation {
        shape,
        random: Random::new(seed),
        out: BufWriter::new(File::create(file)?),
        state: None,
        known: vec![None; clients],
        idle: (0..clients).map(|client| (client, client as u64)).collect(),
        running: Vec::new(),
        lingering: Vec::new(),
        past: Vec::new(),
        events: 0,
        values: 1,
        next_process: clients as u64,
        lost_left,
    };
    simulation.run(operations)?;
    simulation.out.flush()?;
    Ok(())
}

struct Simulation {
    shape: Shape,
    random: Random,
    out: BufWriter<File>,
    state: Option<u64>,
    /// The value that each client saw last.
    known: Vec<Option<u64>>,
    /// Idle clients, with their process ids.
    idle: Vec<(usize, u64)>,
    running: Vec<Running>,
    /// Timed-out operations that may still take effect.
    lingering: Vec<Running>,
    /// Earlier read results, from which the stale read takes its result.
    past: Vec<u64>,
    events: u64,
    values: u64,
    next_process: u64,
    lost_left: u64,
}

impl Simulation {
    fn run(&mut self, operations: u64) -> std::io::Result<()> {
        let mut left = operations;
        while left > 0 || !self.running.is_empty() {
            if left > 0 && !self.idle.is_empty() {
                self.begin(left)?;
                left -= 1;
                continue;
            }
            let mean_delay =
                if matches!(self.shape.unknown, Unknown::PiledUp(_)) { 400 } else { 4 };
            if !self.lingering.is_empty() && self.random.below(mean_delay) == 0 {
                let place = self.random.below(self.lingering.len());
                let mut late = self.lingering.swap_remove(place);
                self.take_effect(&mut late);
            }
            let place = self.random.below(self.running.len());
            let mut running = self.running.swap_remove(place);
            let times_out = running.lost && self.random.below(2) == 0;
            if running.answer.is_none() && !times_out {
                self.take_effect(&mut running);
                self.running.push(running);
            } else {
                self.end(running, operations)?;
            }
        }
        Ok(())
    }

    fn begin(&mut self, left: u64) -> std::io::Result<()> {
        let place = self.random.below(self.idle.len());
        let (client, process) = self.idle.swap_remove(place);
        self.values += 1;
        let fresh = match self.shape.values {
            0 => self.values,
            values => self.random.below(values) as u64,
        };
        let dice = self.random.below(10);
        let piled =
            self.lost_left > 0 && self.random.below(left as usize) < self.lost_left as usize;
        let op = match if piled { 5 + dice / 2 } else { dice } {
            0..5 => Op::Read,
            5..8 if self.shape.cas => Op::Cas(self.known[client], fresh),
            _ => Op::Write(fresh),
        };
        let one_percent = matches!(self.shape.unknown, Unknown::OnePercent)
            && !matches!(op, Op::Read)
            && self.random.below(100) == 0;
        self.lost_left -= u64::from(piled);
        self.line(process, "invoke", op, &op.input(), "")?;
        let lost = piled || one_percent;
        self.running.push(Running { process, client, op, lost, answer: None });
        Ok(())
    }

    fn end(&mut self, done: Running, operations: u64) -> std::io::Result<()> {
        if done.lost {
            self.line(done.process, "info", done.op, "null", ",\"error\":\"timeout\"")?;
            self.idle.push((done.client, self.next_process));
            self.next_process += 1;
            if done.answer.is_none() && self.random.below(2) == 0 {
                self.lingering.push(done);
            }
            return Ok(());
        }
        let (mut value, applied) = done.answer.expect("what is known took effect");
        if matches!(done.op, Op::Read) {
            if self.shape.stale && self.events > operations && self.past.len() > 1_000 {
                value = Some(self.past[self.past.len() - 500]);
                self.shape.stale = false;
            }
            self.past.extend(value.filter(|_| self.shape.stale));
        }
        self.known[done.client] = value;
        let text = match done.op {
            Op::Read => json(value),
            op => op.input(),
        };
        let (kind, error) = match applied {
            true => ("ok", ""),
            false => ("fail", ",\"error\":\"precondition-failed\""),
        };
        self.line(done.process, kind, done.op, &text, error)?;
        self.idle.push((done.client, done.process));
        Ok(())
    }

    fn line(
        &mut self,
        process: u64,
        kind: &str,
        op: Op,
        value: &str,
        error: &str,
    ) -> std::io::Result<()> {
        let (index, name) = (self.events, op.name());
        self.events += 1;
        writeln!(
            self.out,
            "{{\"index\":{index},\"time\":{index},\"process\":{process},\"type\":\"{kind}\",\
             \"f\":\"{name}\",\"value\":{value}{error}}}"
        )
    }

    fn take_effect(&mut self, running: &mut Running) {
        let applied = match running.op {
            Op::Read => true,
            Op::Write(value) => {
                self.state = Some(value);
                true
            }
            Op::Cas(old, new) if old == self.state => {
                self.state = Some(new);
                true
            }
            Op::Cas(..) => false,
        };
        running.answer = Some((self.state, applied));
    }
}
