//! Drivers execute the coordinator's actions on real processes and report events back to it.
//!
//! `real_time` uses the machine's clock; [`sim`] holds the two virtual-time drivers. All three
//! share node launching, health checks and [`record`].

mod client_launch;
mod client_program;
pub mod container;
pub mod data_dir;
mod described;
mod drive_error;
mod health_check;
mod initialization;
mod launcher;
mod limits;
mod node_files;
mod real_time;
pub mod record;
mod reply;
pub mod services;
pub mod sim;
mod stacks;
mod stdio;
pub mod storage;
mod supervised;
mod survey;
mod thread_dumps;
mod trace_tail;
mod tries;
mod twins;
mod virtual_threads;
mod watcher;

pub use container::LIBRARIES;
pub use drive_error::DriveError;
pub use launcher::Surroundings;
pub use node_files::{Launcher, log_tail};
pub use real_time::{RealTime, RealTransport, Setup};
pub use record::digest::{DIGEST_FORMAT, digest_format};
pub use record::kept_data::{copy_tree, tidy_containers};
pub use record::recorder::Recorder;
pub use watcher::Watcher;
