//! The built-in models, one per file.

mod bag;
mod chain;
mod counter;
mod future_calls;
mod kv_append;
mod log;
mod multi_register;
mod mutex;
mod queue;
mod register;
mod resumable;
mod set;
mod shape;
mod standard;

pub(crate) use bag::Bag;
pub(crate) use chain::Chain;
pub(crate) use counter::{Counter, CounterOp};
pub(crate) use kv_append::{KvAppend, KvOp};
pub(crate) use log::{Log, LogOp};
pub(crate) use multi_register::MultiRegister;
pub(crate) use mutex::{Mutex, MutexOp};
pub(crate) use queue::{Queue, QueueOp};
pub(crate) use register::{Interferers, Register, RegisterOp, UNOBSERVED};
pub(crate) use resumable::Resumable;
pub(crate) use set::{Set, SetOp, has};
pub(crate) use standard::{OwnOp, Standard, StandardOp, StandardState, convert};
