//! Runs the commands of raft_log.py on the Rust kit's Raft log.

use whitewater_node::{Launch, LogEntry, RaftLog};

fn main() {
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
