#![no_main]
#![allow(dead_code, unused_imports)]

#[path = "../../../harness/cluster/src/observe/library/mod.rs"]
mod library;

mod system {
    pub mod observer {
        #[derive(Clone, Copy, PartialEq)]
        pub enum Library {
            EtcdRaft,
            RaftRs,
            HashicorpRaft,
            Ratis,
            Kraft,
        }
    }
}

use system::observer::Library::{EtcdRaft, HashicorpRaft, Kraft, RaftRs, Ratis};

libfuzzer_sys::fuzz_target!(|text: &str| {
    for format in [EtcdRaft, RaftRs, HashicorpRaft, Ratis, Kraft] {
        let (mut replica, mut reader) = (library::Replica::default(), library::Reader::default());
        let mut membership = library::Membership::new(format);
        for line in text.lines().filter_map(|line| reader.read(format, line)) {
            membership.add(line.own.as_ref().unwrap_or(&"n1".into()), &line);
            for event in replica.push(&line, &Clone::clone) {
                serde_json::from_value::<protocol::trace::Fact>(event).unwrap();
            }
        }
        membership.doubt();
    }
});
