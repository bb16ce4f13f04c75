//! The kinds of fault. Each file has a `KINDS` table for one group of `--faults`, and plans its faults
//! as data, which the coordinator executes.

pub mod adversary;
pub(crate) mod client_links;
pub mod clock;
pub(crate) mod damage;
pub mod disk;
pub(crate) mod drop;
pub mod flap;
pub(crate) mod kill;
pub mod lie;
pub(crate) mod membership;
pub(crate) mod messages;
pub mod mitm;
pub mod operators;
pub(crate) mod partition;
pub(crate) mod pause;
pub mod process;
pub(crate) mod restart;
pub(crate) mod ring;
pub mod stall;
pub(crate) mod tcp;
pub(crate) mod transfer;
pub mod twins;
pub mod upgrade;
pub(crate) mod zones;
