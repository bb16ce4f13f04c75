//! Digests, Ed25519 signatures and certificates.
//!
//! These are test keys: each is derived from its node's id, so anyone can compute it. A twin
//! thereby has the key of its original. A replica signs only with its own key.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;

use ed25519_dalek::{Signer, SigningKey, Verifier, VerifyingKey};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};
use whitewater_node::{Json, from_hex, serde_json, to_hex};

use super::{Cluster, Id};

/// The cache of valid signatures is emptied at this size.
const CACHED_MAX: usize = 1 << 16;

/// Bytes, written in hexadecimal in messages, records and traces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hex<const N: usize>(pub [u8; N]);

/// SHA-256, truncated to 128 bits to keep traces readable.
pub type Digest = Hex<16>;

/// An Ed25519 signature.
pub type Signature = Hex<64>;

/// Something that replicas sign.
pub trait Statement: Serialize {
    /// Unique to the type, so that a signature is valid for no other type with the same fields.
    const DOMAIN: &str;
}

/// A statement with one signature, which [`super::Context::verify`] checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed<T> {
    pub statement: T,
    pub signer: Id,
    pub signature: Signature,
}

/// A statement with many signatures, which [`super::Context::verify_certificate`] checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate<T> {
    pub statement: T,
    pub signatures: Vec<(Id, Signature)>,
}

/// Verified votes, collected by statement. A signer counts once for each.
#[derive(Clone, Debug)]
pub struct Votes<T>(BTreeMap<T, BTreeMap<Id, Signature>>);

/// A replica's signing key, and everyone's verifying keys.
pub(super) struct Keys {
    me: Id,
    own: SigningKey,
    all: Vec<VerifyingKey>,
    /// Never iterated, so its order does not matter.
    valid: HashSet<(Id, Digest, Signature)>,
}

impl Digest {
    /// A digest that no value is known to have.
    pub const ZEROS: Digest = Hex([0; 16]);

    /// The digest of a value's JSON.
    pub fn of(value: &impl Serialize) -> Digest {
        let hash = Sha256::digest(serde_json::to_vec(value).expect("maps have string keys"));
        Hex(std::array::from_fn(|index| hash[index]))
    }
}

impl<const N: usize> fmt::Debug for Hex<N> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "{}", to_hex(&self.0))
    }
}

impl<const N: usize> Serialize for Hex<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        to_hex(&self.0).serialize(serializer)
    }
}

impl<'de, const N: usize> Deserialize<'de> for Hex<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = from_hex(&Json::String(String::deserialize(deserializer)?));
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Hex).ok_or_else(|| D::Error::custom(format!("expected {N} bytes in hexadecimal")))
    }
}

impl<T> Certificate<T> {
    /// The signers as listed, with any repetitions.
    pub fn signers(&self) -> impl Iterator<Item = Id> {
        self.signatures.iter().map(|(signer, _)| *signer)
    }

    /// The number of different signers.
    pub fn distinct_signers(&self) -> usize {
        self.signers().collect::<BTreeSet<_>>().len()
    }
}

impl<T> Default for Votes<T> {
    fn default() -> Self {
        Votes(BTreeMap::new())
    }
}

impl<T: Clone + Ord> Votes<T> {
    /// Adds a vote, and returns the number of signers of its statement.
    pub fn insert(&mut self, vote: Signed<T>) -> usize {
        let signatures = self.0.entry(vote.statement).or_default();
        signatures.insert(vote.signer, vote.signature);
        signatures.len()
    }

    /// A certificate of exactly `quorum` signatures, if the statement has enough.
    pub fn certificate(&self, statement: &T, quorum: usize) -> Option<Certificate<T>> {
        let all = self.0.get(statement).filter(|all| all.len() >= quorum)?;
        let signatures = all.iter().take(quorum).map(|(id, signature)| (*id, *signature)).collect();
        Some(Certificate { statement: statement.clone(), signatures })
    }

    /// Discards the votes for the statements that `keep` rejects.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.0.retain(|statement, _| keep(statement));
    }
}

/// A test secret, which anyone can derive from the same label.
pub(super) fn test_secret(label: &str) -> [u8; 32] {
    Sha256::digest(format!("whitewater test key: {label}")).into()
}

impl Keys {
    pub fn new(cluster: &Cluster) -> Keys {
        let key = |name: &str| SigningKey::from_bytes(&test_secret(name));
        Keys {
            me: cluster.me,
            own: key(cluster.name(cluster.me)),
            all: cluster.names.iter().map(|name| key(name).verifying_key()).collect(),
            valid: HashSet::new(),
        }
    }

    pub fn sign<T: Statement>(&mut self, statement: T) -> Signed<T> {
        let digest = Digest::of(&(T::DOMAIN, &statement));
        let signature = Hex(self.own.sign(&digest.0).to_bytes());
        self.remember((self.me, digest, signature));
        Signed { statement, signer: self.me, signature }
    }

    /// Whether all these signatures are valid for the statement.
    pub fn verify<T: Statement>(&mut self, statement: &T, signatures: &[(Id, Signature)]) -> bool {
        let digest = Digest::of(&(T::DOMAIN, statement));
        signatures.iter().all(|&(signer, signature)| self.verify_one(signer, digest, signature))
    }

    fn verify_one(&mut self, signer: Id, digest: Digest, signature: Signature) -> bool {
        if self.valid.contains(&(signer, digest, signature)) {
            return true;
        }
        let parsed = ed25519_dalek::Signature::from_bytes(&signature.0);
        let key = self.all.get(signer.0);
        let is_valid = key.is_some_and(|key| key.verify(&digest.0, &parsed).is_ok());
        if is_valid {
            self.remember((signer, digest, signature));
        }
        is_valid
    }

    fn remember(&mut self, entry: (Id, Digest, Signature)) {
        if self.valid.len() >= CACHED_MAX {
            self.valid.clear();
        }
        self.valid.insert(entry);
    }
}
