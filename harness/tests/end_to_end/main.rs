//! End-to-end tests of the `whitewater` binary, with real processes, faults and files. They form
//! one test binary, because each test binary links the whole harness.

#[path = "../support/scene.rs"]
mod scene;
mod scripts;
#[path = "../support/mod.rs"]
mod support;

mod adversary;
mod api;
mod assertions;
mod availability;
mod backends;
mod bad_input;
#[cfg(target_arch = "x86_64")]
mod both_modes;
mod branching;
mod bug_reports;
mod builds;
mod byzantine;
mod changes;
mod checking;
#[cfg(target_arch = "x86_64")]
mod clocks;
mod command_line;
#[cfg(target_arch = "x86_64")]
mod command_lines;
mod compatibility;
mod compose;
mod conformance;
mod damaged_histories;
mod damaged_runs;
#[cfg(target_arch = "x86_64")]
mod debugging;
mod detection;
mod documentation;
mod ended_early;
#[cfg(target_arch = "x86_64")]
mod episodes;
mod etcd_reports;
#[cfg(target_arch = "x86_64")]
mod excuses;
mod exec;
mod false_passes;
mod findings;
mod first_screens;
mod fixes;
mod foreign_files;
mod foreign_workloads;
mod formats;
mod full_disk;
mod gdb;
mod hangs;
mod histories;
mod interrupted;
mod isolation_levels;
mod jvm;
mod kits;
mod known_failures;
mod lab;
mod lockstep;
mod logs;
mod maelstrom;
mod maelstrom_lockstep;
mod masked_copies;
mod members;
#[cfg(target_arch = "x86_64")]
mod observers;
mod own_networks;
mod packs;
mod pages;
mod pbft;
mod platforms;
mod portable;
mod progress;
mod raft_suite;
mod releases;
mod replay;
mod reports;
mod reproducing;
mod run_evidence;
mod runs;
#[cfg(target_arch = "x86_64")]
mod runtimes;
mod search;
mod secrets;
mod shrinking;
#[cfg(target_arch = "x86_64")]
mod sites;
mod soak;
#[cfg(target_arch = "x86_64")]
mod sql;
mod state_lines;
mod stdio;
mod stores;
mod stories;
mod storms;
mod strangers;
mod system_files;
mod test_commands;
#[cfg(target_arch = "x86_64")]
mod traced_go;
mod tradeoff;
mod transactions;
mod true_pages;
#[cfg(target_arch = "x86_64")]
mod unmodified;
mod user_files;
mod varied_cases;
mod verdicts;
mod viewer;
#[cfg(target_arch = "x86_64")]
mod waste;
mod ways_in;
mod workloads;
mod workspace;
