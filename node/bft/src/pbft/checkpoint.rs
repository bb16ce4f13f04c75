//! Garbage collection (section 4.3): checkpoints move the water marks.

use super::messages::{Checkpoint, Message};
use super::{CHECKPOINT_INTERVAL, Cx, Pbft, Record, quorum};
use crate::shell::{Certificate, Digest, Signed, json};

/// The slot of a stable checkpoint. The initial state, slot 0, needs no certificate.
pub fn slot_of(stable: Option<&Certificate<Checkpoint>>) -> u64 {
    stable.map_or(0, |it| it.statement.slot)
}

impl Pbft {
    /// Takes a checkpoint if one is due at the slot just executed.
    pub(super) fn take_checkpoint(&mut self) {
        let slot = self.executed();
        if slot.is_multiple_of(CHECKPOINT_INTERVAL) {
            let since = &self.decided[(slot - CHECKPOINT_INTERVAL) as usize..];
            let digests = Vec::from_iter(since.iter().map(|it| it.vote().digest));
            self.reached = Some(Checkpoint { slot, history: Digest::of(&(self.reached, digests)) });
        }
    }

    /// Sends the last checkpoint, once.
    pub(super) fn announce_checkpoint(&mut self, cx: &mut Cx) {
        let announced = self.checkpoints.get(&cx.cluster.me).map(|it| it.statement);
        if let Some(reached) = self.reached.filter(|it| Some(*it) != announced) {
            let signed = cx.sign(reached);
            cx.broadcast(Message::Checkpoint(signed.clone()));
            self.count_checkpoint(cx, signed);
        }
    }

    pub(super) fn on_checkpoint(&mut self, cx: &mut Cx, signed: Signed<Checkpoint>) {
        let known = self.checkpoints.get(&signed.signer).map_or(0, |it| it.statement.slot);
        if signed.statement.slot > known.max(self.low_water_mark()) && cx.verify(&signed) {
            self.count_checkpoint(cx, signed);
        }
    }

    fn count_checkpoint(&mut self, cx: &mut Cx, signed: Signed<Checkpoint>) {
        let statement = signed.statement;
        self.checkpoints.insert(signed.signer, signed);
        let matching = self.checkpoints.values().filter(|it| it.statement == statement);
        let signatures = Vec::from_iter(matching.map(|it| (it.signer, it.signature)));
        if signatures.len() >= quorum(cx) {
            self.stabilize(cx, Certificate { statement, signatures });
        }
    }

    /// Raises the low water mark, and discards the log below it.
    pub(super) fn stabilize(&mut self, cx: &mut Cx, certificate: Certificate<Checkpoint>) {
        let slot = certificate.statement.slot;
        if slot > self.low_water_mark() {
            let signers = cx.cluster.names(certificate.signers());
            self.record(cx, Record::Stable(certificate));
            cx.trace(self.view, "stable", json!({"slot": slot, "signers": signers}));
        }
    }
}
