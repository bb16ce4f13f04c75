//! The top layer: the public interface and the run loop.

pub(crate) mod api;
mod commands;
pub(crate) mod courier;
mod debugging;
mod jvm;
mod samples;
mod sites;
mod slice;
mod stacks;
mod view;
