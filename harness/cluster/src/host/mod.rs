//! The machine that the harness runs on: process supervision, capability probes, files and logs.

pub mod ansi;
pub mod antithesis;
pub mod command;
pub mod cpu_meter;
pub mod crash_log;
pub mod doctor;
pub mod environment;
pub mod guardian;
pub mod logging;
pub mod machine;
pub mod netns;
pub mod output_file;
pub mod panics;
pub mod python;
pub mod release;
pub mod scratch;
pub mod shell;
pub mod stop_signal;
pub mod supervisor;
pub mod suspensions;
