//! Runs the commands of raft_log.py and ticker.py on the Rust kit.

use std::time::Duration;

use whitewater_node::{Launch, LogEntry, RaftLog, Ticker};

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
    if std::env::args().any(|it| it == "ticker") {
        return run_ticker();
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
