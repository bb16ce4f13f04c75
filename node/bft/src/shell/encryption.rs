//! Encrypted links after a signed X25519 exchange, without I/O. PROTOCOL.md has the wire format.
//!
//! There are no sessions that could lose synchronisation. Each message names the two keys that seal
//! it, and a replica that lacks either key asks for a new exchange. This recovers from message
//! loss, from restarts, and from a twin that has other keys.
//! Duplicates and replays are delivered, as on unencrypted links.
//!
//! This is an example for the fault `mitm`, not a secure channel: keys derive from the run's seed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use serde::{Deserialize, Serialize};
use whitewater_node::{Bug, Json, from_hex, json, serde_json, to_hex};
use x25519_dalek::{PublicKey, StaticSecret};

use super::crypto::{Hex, Keys, test_secret};
use super::{Cluster, Id, Signature, Statement};

/// A seeded bug of the shell. A core makes it available by listing it among its own bugs.
pub const UNAUTHENTICATED_KEY_EXCHANGE: Bug = Bug::new(
    "unauthenticated-key-exchange",
    "a replica accepts a peer's X25519 key without checking its signature",
    "confidentiality",
    &["mitm"],
);

/// The number of recent keys that are kept, for this replica and for each peer, to decrypt delayed
/// messages.
const KEYS_MAX: usize = 64;
/// The limit on messages that wait for a peer's first key. Further messages are dropped.
const WAITING_MAX: usize = 64;
/// The cache of shared secrets is emptied at this size.
const SECRETS_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Key(Hex<32>);

impl Statement for Key {
    const DOMAIN: &str = "x25519";
}

#[derive(Deserialize)]
struct Exchange {
    key: Key,
    signature: Signature,
    ask: bool,
}

#[derive(Deserialize)]
struct Sealed<'a> {
    r#type: &'a str,
    key: Key,
    peer_key: Key,
    counter: u64,
}

struct KeyPair {
    secret: StaticSecret,
    public: Key,
    signature: Signature,
}

struct Peer {
    id: Id,
    /// The peer's accepted keys, latest first.
    keys: VecDeque<Key>,
    waiting: Vec<Json>,
    next_ask: Duration,
}

/// The encrypted links to all peers.
pub(super) struct Encryption {
    /// Messages to send, with their receivers.
    pub outbox: Vec<(String, Json)>,
    identities: Keys,
    verifies: bool,
    seed: u64,
    ask_interval: Duration,
    /// This replica's key pairs, latest first. Never empty.
    own: VecDeque<KeyPair>,
    generated: u64,
    sealed: u64,
    peers: BTreeMap<String, Peer>,
    /// The shared secrets, by this replica's key and the peer's key.
    secrets: BTreeMap<(Key, Key), [u8; 32]>,
}

impl Encryption {
    pub fn new(cluster: &Cluster, seed: u64, ask_interval: Duration, verifies: bool) -> Self {
        let peer = |id| {
            let (keys, waiting, next_ask) = Default::default();
            (cluster.name(id).to_owned(), Peer { id, keys, waiting, next_ask })
        };
        let (identities, peers) = (Keys::new(cluster), cluster.peers().map(peer).collect());
        let (outbox, own, generated, sealed, secrets) = Default::default();
        let mut new = Encryption {
            outbox,
            identities,
            verifies,
            seed,
            ask_interval,
            own,
            generated,
            sealed,
            peers,
            secrets,
        };
        new.generate();
        new
    }

    /// Announces a new key to all peers.
    pub fn rekey(&mut self) {
        self.generate();
        for (name, peer) in &self.peers {
            self.outbox.push((name.clone(), self.exchange(peer.keys.is_empty())));
        }
    }

    pub fn send(&mut self, now: Duration, to: &str, body: &Json) {
        let peer = self.peer(to);
        if let Some(&peer_key) = peer.keys.front() {
            let sealed = self.seal(peer_key, body);
            return self.outbox.extend(sealed.map(|sealed| (to.to_owned(), sealed)));
        }
        peer.waiting.extend((peer.waiting.len() < WAITING_MAX).then(|| body.clone()));
        self.ask(now, to);
    }

    /// The plaintext, if this is an authentic sealed message.
    pub fn receive(&mut self, now: Duration, from: &str, body: &Json) -> Option<Json> {
        match body["type"].as_str()? {
            "key_exchange" => self.accept(now, from, Exchange::deserialize(body).ok()?),
            "key_refused" => {}
            _ => match self.open(from, body) {
                None => self.ask(now, from),
                opened => return opened,
            },
        }
        None
    }

    fn accept(&mut self, now: Duration, from: &str, Exchange { key, signature, ask }: Exchange) {
        let signer = self.peer(from).id;
        if self.verifies && !self.identities.verify(&key, &[(signer, signature)]) {
            return self.outbox.push((from.to_owned(), json!({"type": "key_refused", "key": key})));
        }
        if ask {
            self.outbox.push((from.to_owned(), self.exchange(false)));
        }
        let peer = self.peer(from);
        peer.keys.retain(|known| *known != key);
        peer.keys.truncate(KEYS_MAX - 1);
        peer.keys.push_front(key);
        for body in std::mem::take(&mut peer.waiting) {
            self.send(now, from, &body);
        }
    }

    fn ask(&mut self, now: Duration, to: &str) {
        if now >= self.peer(to).next_ask {
            self.peer(to).next_ask = now + self.ask_interval;
            self.outbox.push((to.to_owned(), self.exchange(true)));
        }
    }

    fn exchange(&self, ask: bool) -> Json {
        let KeyPair { public, signature, .. } = &self.own[0];
        json!({"type": "key_exchange", "key": public, "signature": signature, "ask": ask})
    }

    fn generate(&mut self) {
        self.generated += 1;
        let label = format!("x25519 {} {}", self.seed, self.generated);
        let secret = StaticSecret::from(test_secret(&label));
        let public = Key(Hex(PublicKey::from(&secret).to_bytes()));
        let signature = self.identities.sign(public).signature;
        self.own.truncate(KEYS_MAX - 1);
        self.own.push_front(KeyPair { secret, public, signature });
    }

    fn seal(&mut self, peer_key: Key, body: &Json) -> Option<Json> {
        self.sealed += 1;
        let (kind, key, counter) = (body["type"].as_str()?, self.own[0].public, self.sealed);
        let plain = Payload { msg: &body.to_string().into_bytes(), aad: kind.as_bytes() };
        let sealed =
            to_hex(&self.cipher(key, peer_key)?.encrypt(&nonce(key, counter), plain).ok()?);
        Some(json!({
            "type": kind, "key": key, "peer_key": peer_key, "counter": counter, "sealed": sealed,
        }))
    }

    fn open(&mut self, from: &str, body: &Json) -> Option<Json> {
        let Sealed { r#type, key, peer_key, counter } = Sealed::deserialize(body).ok()?;
        self.peer(from).keys.contains(&key).then_some(())?;
        let sealed = Payload { msg: &from_hex(&body["sealed"])?, aad: r#type.as_bytes() };
        let plain = self.cipher(peer_key, key)?.decrypt(&nonce(key, counter), sealed).ok()?;
        serde_json::from_slice(&plain).ok()
    }

    /// The cipher for a pair of keys. Returns `None` if `own` is not one of this replica's keys, or
    /// if `peer` is a low-order point.
    fn cipher(&mut self, own: Key, peer: Key) -> Option<XChaCha20Poly1305> {
        if !self.secrets.contains_key(&(own, peer)) {
            let pair = self.own.iter().find(|pair| pair.public == own)?;
            let secret = pair.secret.diffie_hellman(&PublicKey::from(peer.0.0));
            secret.was_contributory().then_some(())?;
            if self.secrets.len() >= SECRETS_MAX {
                self.secrets.clear();
            }
            self.secrets.insert((own, peer), secret.to_bytes());
        }
        Some(XChaCha20Poly1305::new(&self.secrets[&(own, peer)].into()))
    }

    fn peer(&mut self, name: &str) -> &mut Peer {
        self.peers.get_mut(name).expect("the kit admits only peers")
    }
}

/// The nonce begins with the sender's key. XChaCha20 derives its subkey from the first 16 bytes, so
/// each direction has its own subkey.
fn nonce(sender: Key, counter: u64) -> XNonce {
    let mut nonce = XNonce::default();
    nonce[..16].copy_from_slice(&sender.0.0[..16]);
    nonce[16..].copy_from_slice(&counter.to_be_bytes());
    nonce
}

#[cfg(test)]
mod tests {
    use super::super::Random;
    use super::*;

    const NAMES: [&str; 2] = ["n1", "n2"];
    const NOW: Duration = Duration::ZERO;

    fn replica(me: usize, seed: u64, verifies: bool) -> Encryption {
        let cluster = Cluster { me: Id(me), names: NAMES.map(str::to_owned).to_vec() };
        Encryption::new(&cluster, seed, Duration::ZERO, verifies)
    }

    /// Sends a message from n1, and delivers all messages. Returns whether n2 got it.
    fn arrives(pair: &mut [Encryption; 2]) -> bool {
        let (message, mut opened) = (json!({"type": "commit", "slot": "secret"}), Vec::new());
        pair[0].send(NOW, "n2", &message);
        while let Some(from) = pair.iter().position(|it| !it.outbox.is_empty()) {
            let (_, body) = pair[from].outbox.remove(0);
            assert!(!body.to_string().contains("secret"));
            opened.extend(pair[1 - from].receive(NOW, NAMES[from], &body));
        }
        opened == [message]
    }

    #[test]
    fn a_link_recovers_from_a_lost_exchange_and_from_a_restart() {
        let mut pair = [replica(0, 1, true), replica(1, 2, true)];
        assert!(arrives(&mut pair));
        pair[0].rekey();
        pair[0].outbox.clear();
        assert_eq!([arrives(&mut pair), arrives(&mut pair)], [false, true]);
        pair[1].rekey();
        assert!(arrives(&mut pair), "the previous key still opens it");
        pair[1] = replica(1, 3, true);
        assert_eq!([arrives(&mut pair), arrives(&mut pair)], [false, true]);
    }

    #[test]
    fn only_the_bug_accepts_a_substituted_key() {
        let mut forged = replica(0, 1, true).exchange(false);
        forged["key"] = json!(replica(0, 9, true).own[0].public);
        for verifies in [true, false] {
            let mut victim = replica(1, 2, verifies);
            victim.receive(NOW, "n1", &forged);
            victim.send(NOW, "n1", &json!({"type": "commit"}));
            let first = &victim.outbox[0].1;
            assert_eq!(first["type"] == "key_refused", verifies);
            assert_eq!(first["peer_key"] == forged["key"], !verifies);
        }
    }

    #[test]
    fn a_damaged_message_is_never_opened_as_another() {
        let mut pair = [replica(0, 1, true), replica(1, 2, true)];
        let (message, mut random) = (json!({"type": "commit", "slot": 7}), Random(1));
        assert!(arrives(&mut pair));
        pair[0].send(NOW, "n2", &message);
        for body in [pair[0].outbox.remove(0).1, pair[0].exchange(true)] {
            for _ in 0..500 {
                let mut line = body.to_string().into_bytes();
                let at = random.below(line.len() as u64) as usize;
                line[at] = random.below(128) as u8;
                let body = serde_json::from_slice(&line).unwrap_or_default();
                assert!(pair[1].receive(NOW, "n1", &body).is_none_or(|opened| opened == message));
            }
        }
    }
}
