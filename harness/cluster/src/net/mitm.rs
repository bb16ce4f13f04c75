//! A man in the middle of the key exchange of PROTOCOL.md, "Encrypted links".
//!
//! It knows no node's secret key. It replaces the sender's public key with its own, and leaves the
//! signature unchanged. It then decrypts each message that was encrypted to its own key, and
//! re-encrypts the message to the receiver's key.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use ed25519_compact::x25519::{PublicKey, SecretKey};
use protocol::NodeId;
use serde_json::Value as Json;

use super::counters::FaultCounters;
use super::effect::{FaultId, Link};
use super::limits::{PLAINTEXT_CHARS_MAX, SECRETS_CACHED_MAX};

type Key = [u8; 32];

/// A test key. It is the same for all faults, so that overlapping faults act as one attacker.
const SECRET: Key = *b"whitewater's man in the middle..";

static PUBLIC: LazyLock<Key> =
    LazyLock::new(|| *SecretKey::new(SECRET).recover_public_key().expect("a valid scalar"));

/// The attacker's state.
#[derive(Debug, Default)]
pub(super) struct Mitm {
    /// Each node's latest public key.
    keys: BTreeMap<NodeId, Key>,
    /// Shared secrets, by the node's public key.
    secrets: BTreeMap<Key, Key>,
    evidence: BTreeMap<FaultId, FaultCounters>,
}

impl Mitm {
    /// The envelope to forward instead of this one, if any. Anything malformed passes unchanged.
    pub fn intercept(&mut self, fault: FaultId, link: &Link, line: &[u8]) -> Option<Vec<u8>> {
        let mut envelope: Json = serde_json::from_slice(line).ok()?;
        let body = envelope.get_mut("body")?;
        let key = key_of(&body["key"])?;
        match body["type"].as_str()? {
            "key_refused" => {
                self.evidence.entry(fault).or_default().keys_refused += u64::from(key == *PUBLIC);
                return None;
            }
            "key_exchange" => {
                self.keys.insert(link.from.clone(), key);
                self.evidence.entry(fault).or_default().keys_substituted += 1;
            }
            _ => self.reseal(fault, link, key, body)?,
        }
        body["key"] = hex(&*PUBLIC);
        let newline = if line.ends_with(b"\n") { "\n" } else { "" };
        Some(format!("{envelope}{newline}").into())
    }

    pub fn counters(&self, fault: FaultId) -> FaultCounters {
        self.evidence.get(&fault).cloned().unwrap_or_default()
    }

    /// Decrypts a message that was encrypted to the substituted key, and re-encrypts it to its
    /// receiver's key.
    fn reseal(&mut self, fault: FaultId, link: &Link, key: Key, body: &mut Json) -> Option<()> {
        key_of(&body["peer_key"]).filter(|to| *to == *PUBLIC)?;
        let (counter, aad) = (body["counter"].as_u64()?, body["type"].as_str()?.as_bytes());
        let sealed = Payload { msg: &bytes(&body["sealed"])?, aad };
        let plain = self.cipher(key)?.decrypt(&nonce(&key, counter), sealed).ok()?;
        let evidence = self.evidence.entry(fault).or_default();
        evidence.messages_decrypted += 1;
        evidence.plaintext.get_or_insert_with(|| {
            let text = format!("{link} {}", String::from_utf8_lossy(&plain));
            text.chars().take(PLAINTEXT_CHARS_MAX).collect()
        });
        let to = *self.keys.get(&link.to)?;
        let plain = Payload { msg: &plain, aad };
        let sealed = self.cipher(to)?.encrypt(&nonce(&PUBLIC, counter), plain).ok()?;
        (body["sealed"], body["peer_key"]) = (hex(&sealed), hex(&to));
        Some(())
    }

    fn cipher(&mut self, key: Key) -> Option<XChaCha20Poly1305> {
        if !self.secrets.contains_key(&key) {
            if self.secrets.len() >= SECRETS_CACHED_MAX {
                self.secrets.clear();
            }
            let secret = PublicKey::from_slice(&key).ok()?.dh(&SecretKey::new(SECRET)).ok()?;
            self.secrets.insert(key, *secret);
        }
        Some(XChaCha20Poly1305::new(&self.secrets[&key].into()))
    }
}

fn nonce(sender: &Key, counter: u64) -> XNonce {
    let mut nonce = XNonce::default();
    nonce[..16].copy_from_slice(&sender[..16]);
    nonce[16..].copy_from_slice(&counter.to_be_bytes());
    nonce
}

fn hex(bytes: &[u8]) -> Json {
    hex::encode(bytes).into()
}

fn bytes(hex: &Json) -> Option<Vec<u8>> {
    hex::decode(hex.as_str()?).ok()
}

fn key_of(hex: &Json) -> Option<Key> {
    bytes(hex)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const FAULT: FaultId = FaultId(1);
    const TEXT: &[u8] = br#"{"type":"commit","slot":7}"#;

    fn public(secret: u8) -> Key {
        *SecretKey::new([secret; 32]).recover_public_key().unwrap()
    }

    fn cipher(secret: u8, peer: Key) -> XChaCha20Poly1305 {
        let shared = PublicKey::new(peer).dh(&SecretKey::new([secret; 32])).unwrap();
        XChaCha20Poly1305::new(&(*shared).into())
    }

    /// A message from the node with the secret 1.
    fn sealed(to: Key) -> Json {
        let (key, plain) = (public(1), Payload { msg: TEXT, aad: b"commit" });
        let sealed = hex(&cipher(1, to).encrypt(&nonce(&key, 5), plain).unwrap());
        json!({ "type": "commit", "key": hex(&key), "peer_key": hex(&to), "counter": 5, "sealed": sealed })
    }

    fn pass(mitm: &mut Mitm, link: &str, body: &Json) -> Option<Json> {
        let line = format!("{}\n", json!({ "body": body }));
        let forged = mitm.intercept(FAULT, &Link::parse(link).unwrap(), line.as_bytes())?;
        assert!(forged.ends_with(b"}\n"));
        Some(serde_json::from_slice::<Json>(&forged).unwrap()["body"].take())
    }

    #[test]
    fn only_messages_for_the_substituted_key_are_decrypted() {
        let mut mitm = Mitm::default();
        let exchange = json!({ "type": "key_exchange", "key": hex(&public(2)) });
        let substituted = key_of(&pass(&mut mitm, "n2->n1", &exchange).unwrap()["key"]).unwrap();
        assert_eq!(pass(&mut mitm, "n1->n2", &sealed(public(2))), None);
        assert!(!mitm.counters(FAULT).took_effect());

        let forged = pass(&mut mitm, "n1->n2", &sealed(substituted)).unwrap();
        assert_eq!((&forged["key"], &forged["peer_key"]), (&hex(&substituted), &exchange["key"]));
        let resealed = Payload { msg: &bytes(&forged["sealed"]).unwrap(), aad: b"commit" };
        let opened = cipher(2, substituted).decrypt(&nonce(&substituted, 5), resealed);
        assert_eq!(opened.unwrap(), TEXT);
        let plaintext = mitm.counters(FAULT).plaintext.unwrap();
        assert_eq!(plaintext.as_bytes(), [b"n1->n2 ", TEXT].concat());

        for key in [public(2), substituted] {
            pass(&mut mitm, "n1->n2", &json!({ "type": "key_refused", "key": hex(&key) }));
        }
        assert_eq!(mitm.counters(FAULT).keys_refused, 1);
    }

    #[test]
    fn malformed_messages_pass_unchanged() {
        let (link, line) = (Link::new("n1", "n2"), json!({ "body": sealed(*PUBLIC) }).to_string());
        let mut mitm = Mitm::default();
        for body in ["7", "[]", "{\"body\":7}", "{\"body\":[]}"] {
            assert_eq!(mitm.intercept(FAULT, &link, body.as_bytes()), None);
        }
        let random = workloads::random::Stream::new(1, "mitm");
        for counter in 0..200 {
            let (mut draw, mut line) = (random.at(counter), line.clone().into_bytes());
            let at = draw.below(line.len() as u64) as usize;
            line[at] = draw.bits() as u8;
            // The receiver's key is unknown, so nothing can be forged.
            assert_eq!(mitm.intercept(FAULT, &link, &line), None);
            assert_eq!(mitm.intercept(FAULT, &link, &line[..at]), None);
        }
    }
}
