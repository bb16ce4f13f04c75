//! The integer socket options that the simulation honours, by socket(7) and tcp(7).

use std::ops::RangeInclusive;

use nix::errno::Errno;
use nix::libc;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) keepalive: u32,
    pub(crate) keep_idle_s: u32,
    pub(crate) keep_interval_s: u32,
    pub(crate) keep_count: u32,
    /// `TCP_USER_TIMEOUT`; 0 disables it.
    pub(crate) user_timeout_ms: u32,
    pub(crate) syn_count: u32,
    pub(crate) reuse_address: u32,
    pub(crate) reuse_port: u32,
    pub(crate) v6_only: u32,
    /// The `SO_LINGER` timeout. Only a timeout of 0 has an effect.
    pub(crate) linger_s: Option<u32>,
}

impl Default for Options {
    /// Linux's defaults.
    fn default() -> Options {
        Options {
            keepalive: 0,
            keep_idle_s: 7_200,
            keep_interval_s: 75,
            keep_count: 9,
            user_timeout_ms: 0,
            syn_count: 6,
            reuse_address: 0,
            reuse_port: 0,
            v6_only: 0,
            linger_s: None,
        }
    }
}

impl Options {
    /// `None` for an option that is not simulated.
    pub(crate) fn get(mut self, option: (i32, i32)) -> Option<i32> {
        self.field(option).map(|(field, _)| field.cast_signed())
    }

    /// Ignores an option that is not simulated.
    pub(crate) fn set(&mut self, option: (i32, i32), value: u32) -> Result<(), Errno> {
        match self.field(option) {
            Some((field, None)) => *field = u32::from(value != 0),
            Some((field, Some(range))) if range.contains(&value) => *field = value,
            Some(_) => return Err(Errno::EINVAL),
            None => {}
        }
        Ok(())
    }

    /// The field for a level and name, and its range unless it is a flag.
    fn field(&mut self, option: (i32, i32)) -> Option<(&mut u32, Option<RangeInclusive<u32>>)> {
        use libc::{IPPROTO_IPV6, SOL_SOCKET, SOL_TCP};
        Some(match option {
            (SOL_SOCKET, libc::SO_KEEPALIVE) => (&mut self.keepalive, None),
            (SOL_SOCKET, libc::SO_REUSEADDR) => (&mut self.reuse_address, None),
            (SOL_SOCKET, libc::SO_REUSEPORT) => (&mut self.reuse_port, None),
            (IPPROTO_IPV6, libc::IPV6_V6ONLY) => (&mut self.v6_only, None),
            (SOL_TCP, libc::TCP_KEEPIDLE) => (&mut self.keep_idle_s, Some(1..=32_767)),
            (SOL_TCP, libc::TCP_KEEPINTVL) => (&mut self.keep_interval_s, Some(1..=32_767)),
            (SOL_TCP, libc::TCP_KEEPCNT) => (&mut self.keep_count, Some(1..=127)),
            (SOL_TCP, libc::TCP_SYNCNT) => (&mut self.syn_count, Some(1..=127)),
            (SOL_TCP, libc::TCP_USER_TIMEOUT) => (&mut self.user_timeout_ms, Some(0..=0x7fff_ffff)),
            _ => return None,
        })
    }
}
