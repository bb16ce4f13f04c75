//! Authenticated links: the one place where peer messages leave and enter.
//!
//! Each message carries an HMAC-SHA-256 under a test key of its direction, as with PBFT's
//! authenticators. Unlike a signature, it proves nothing to a third replica. With the option
//! `encrypt`, messages are sealed under exchanged keys instead.

use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use whitewater_node::{Io, Json, from_hex, to_hex};

use super::Cluster;
use super::crypto::test_secret;
use super::encryption::{Encryption, UNAUTHENTICATED_KEY_EXCHANGE};

pub(super) const REKEY_TIMER: &str = "shell-rekey";

/// The links to all peers.
pub(super) struct Links {
    encryption: Option<Encryption>,
}

impl Links {
    pub fn start(io: &mut Io, cluster: &Cluster) -> Links {
        if io.launch.options["encrypt"] != true {
            return Links { encryption: None };
        }
        // The first exchange must follow the trace's `start`.
        io.set_timer(REKEY_TIMER, Duration::ZERO);
        let launch = &io.launch;
        let verifies = !launch.bugs.iter().any(|name| name == UNAUTHENTICATED_KEY_EXCHANGE.name);
        Links {
            encryption: Some(Encryption::new(cluster, launch.seed, launch.heartbeat, verifies)),
        }
    }

    /// Replaces the key pair, once per minimum election timeout.
    pub fn rekey(&mut self, io: &mut Io) {
        self.encrypted(io, Encryption::rekey);
        io.set_timer(REKEY_TIMER, io.launch.election_timeout.start);
    }

    pub fn send(&mut self, io: &mut Io, to: &str, mut body: Json) {
        let now = io.now();
        if self.encrypted(io, |it| it.send(now, to, &body)).is_some() {
            return;
        }
        body["mac"] = to_hex(&mac(&io.launch.id, to, &body).finalize().into_bytes());
        io.send(to, body);
    }

    /// The message as it was sent, if it is authentic.
    pub fn receive(&mut self, io: &mut Io, from: &str, mut body: Json) -> Option<Json> {
        let now = io.now();
        if let Some(opened) = self.encrypted(io, |it| it.receive(now, from, &body)) {
            return opened;
        }
        let tag = from_hex(&body.as_object_mut()?.remove("mac")?)?;
        mac(from, &io.launch.id, &body).verify_slice(&tag).ok().map(|()| body)
    }

    /// If links are encrypted, runs `step` and sends the messages that it queued.
    fn encrypted<T>(&mut self, io: &mut Io, step: impl FnOnce(&mut Encryption) -> T) -> Option<T> {
        let encryption = self.encryption.as_mut()?;
        let result = step(encryption);
        encryption.outbox.drain(..).for_each(|(to, body)| io.send(&to, body));
        Some(result)
    }
}

fn mac(from: &str, to: &str, body: &Json) -> Hmac<Sha256> {
    let mac = Hmac::new_from_slice(&test_secret(&format!("link {from} {to}")));
    mac.expect("HMAC takes a key of any length").chain_update(body.to_string())
}
