//! Runs the commands of raft_log.py and ticker.py, or the node of idle_ticks.py, on the Rust kit.

use std::time::Duration;

use whitewater_node::{Io, Json, Launch, LogEntry, Node, RaftLog, Request, Ticker, json};

struct Ticking(u32);

impl Node for Ticking {
    const FEATURES: &[&str] = &[];

    fn start(io: &mut Io, _: Vec<Json>) -> Ticking {
        io.start_ticks(Duration::from_millis(10));
        Ticking(0)
    }

    fn tick(&mut self, io: &mut Io) {
        self.0 = (self.0 + 1) % 5;
        if self.0 == 0 {
            io.send("n2", json!({"type": "beat"}));
        }
    }

    fn idle_ticks(&self, io: &Io) -> u32 {
        4 - self.0 + io.launch.option("excess", Json::as_u64) as u32
    }

    fn request(&mut self, _: &mut Io, _: Request) {}
    fn message(&mut self, _: &mut Io, _: &str, _: Json) {}
    fn timer(&mut self, _: &mut Io, _: &str) {}
}

fn run_ticker() {
    let mut ticker = Ticker::new(Duration::ZERO, Duration::from_nanos(10));
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let (now, idle) = line.split_once(' ').unwrap();
        let (due, is_active) = ticker.due(Duration::from_nanos(now.parse().unwrap()));
        let deadline = ticker.deadline(idle.parse().unwrap());
        println!("{} {}", due + u32::from(is_active), deadline.as_nanos());
    }
}

fn main() {
    match std::env::args().nth(1).as_deref() {
        Some("ticker") => return run_ticker(),
        Some("lockstep") => return whitewater_node::run::<Ticking>("0"),
        _ => {}
    }

    let mut log = RaftLog::open(&Launch::from_args("0", &[]), true);
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let [command, index, term, text] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("not four words: {line}");
        };
        let (index, term) = (index.parse().unwrap(), term.parse().unwrap());
        let entry = LogEntry { index, term, data: text.into() };

        match command {
            "term" => log.save_term(term, (text != "-").then_some(text)),
            "append" => log.append(&entry),
            "truncate" => log.truncate(index),
            "snapshot" => log.save_snapshot(&entry),
            "compact" => log.compact(index),
            "sync" => log.sync(),
            "lead" => log.lead(term),
            "step-down" => log.step_down(),
            "commit" => log.commit(index, term),
            _ => panic!("unknown command {command}"),
        }
    }

    print!("{} {}", log.term(), log.vote().unwrap_or("-"));
    for entry in std::iter::once(log.snapshot()).chain(log.entries().values()) {
        print!(" {}:{}:{}", entry.index, entry.term, String::from_utf8_lossy(&entry.data));
    }
}
