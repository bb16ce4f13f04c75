//! The machine that the harness runs on: process supervision, capability probes, files and logs.

pub(crate) mod antithesis;
pub(crate) mod command;
pub(crate) mod cpu_meter;
pub(crate) mod crash_log;
pub mod doctor;
pub(crate) mod environment;
pub mod guardian;
pub(crate) mod logging;
pub(crate) mod machine;
pub(crate) mod netns;
pub(crate) mod output_file;
pub(crate) mod panics;
pub mod release;
pub(crate) mod scratch;
pub(crate) mod shell;
pub mod stop_signal;
pub mod supervisor;
pub(crate) mod suspensions;
