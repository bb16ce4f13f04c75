//! The simulated network.

pub(crate) mod inert_options;
pub(crate) mod interface;
pub(crate) mod options;
pub(crate) mod packet;
pub(crate) mod socket;
pub(crate) mod tcp;
mod timer;
pub(crate) mod udp;
pub(crate) mod unix;
