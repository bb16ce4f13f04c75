//! The virtual-time drivers, in which a seed repeats a run exactly.
//!
//! In *protocol lockstep* (`lockstep`), nodes cooperate: they act only when the driver sends them a
//! step. In *traced lockstep* (`traced`), unmodified binaries run under ptrace.
//!
//! Both implement `event_loop::Driver` over the shared `state::Sim`, which holds the coordinator,
//! the clock, the timer queue and the records. A driver supplies only how nodes execute.

mod budget;
mod damage;
mod event_loop;
mod excuses;
pub mod freeze;
mod health;
mod limits;
pub mod lockstep;
pub mod processor;
mod state;
mod timers;
#[cfg(target_arch = "x86_64")]
pub mod traced;
mod transcript;
