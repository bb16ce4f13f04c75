//! View changes (section 4.4), and their timer (section 4.5.2).

use std::collections::{BTreeMap, BTreeSet};

use super::checkpoint::slot_of;
use super::messages::{Checkpoint, Message, NewView, Phase, Proposal, ViewChange, Vote};
use super::{Cx, Pbft, Record, VIEW_TIMER, WINDOW, bugs, null_digest, quorum};
use crate::shell::{Batch, Certificate, Digest, Id, Json, Signed, json};

/// The maximum number of doublings of the view timeout.
const DOUBLINGS_MAX: u32 = 10;

/// The state that a view inherits from earlier ones.
#[derive(Default)]
pub struct Plan {
    /// The latest stable checkpoint in the view changes: min-s.
    stable: Option<Certificate<Checkpoint>>,
    /// The digest that the primary must propose for each slot after min-s, up to max-s.
    digests: BTreeMap<u64, Digest>,
}

impl Plan {
    /// For each slot, the prepared certificate of the highest view wins; a gap gets a null request.
    pub fn of(cx: &Cx, new_view: &NewView) -> Plan {
        let view_changes = || new_view.view_changes.iter().map(|it| &it.statement);
        let stable = view_changes().filter_map(|it| it.stable.as_ref());
        let stable = stable.max_by_key(|it| it.statement.slot);
        let prepared = || view_changes().flat_map(|it| &it.prepared).map(|it| it.statement);
        let last = match cx.has_bug(bugs::NEW_VIEW_DROPS_PREPARED) {
            true => 0,
            false => prepared().map(|it| it.slot).max().unwrap_or(0),
        };
        let digest = |slot| {
            let highest = prepared().filter(|it| it.slot == slot).max_by_key(|it| it.view);
            (slot, highest.map_or_else(null_digest, |it| it.digest))
        };
        Plan {
            stable: stable.cloned(),
            digests: (slot_of(stable) + 1..=last).map(digest).collect(),
        }
    }

    pub fn allows(&self, slot: u64, digest: Digest) -> bool {
        self.digests.get(&slot).is_none_or(|required| *required == digest)
    }

    pub fn last_slot(&self) -> Option<u64> {
        self.digests.keys().next_back().copied()
    }
}

impl Pbft {
    /// The timer runs while a command is pending. During a view change it runs only once a quorum
    /// has joined, so that an isolated replica does not run ahead.
    pub(super) fn reset_view_timer(&mut self, cx: &mut Cx) {
        let joined = self.view_changes.values().filter(|it| it.0.statement.view >= self.view);
        let awaited = match self.is_changing {
            true => (joined.count() >= quorum(cx)).then_some((self.view, None)),
            false => cx.oldest_pending().map(|command| (self.view, Some(command.signature))),
        };
        if std::mem::replace(&mut self.awaited, awaited) != awaited {
            let doublings = self.failed_views.saturating_sub(1).min(DOUBLINGS_MAX);
            match awaited {
                Some(_) => cx.set_timer(VIEW_TIMER, cx.timeout * (1 << doublings)),
                None => cx.cancel_timer(VIEW_TIMER),
            }
        }
    }

    /// Stops voting, and asks for a later view.
    pub(super) fn change_view(&mut self, cx: &mut Cx, view: u64) {
        self.record(cx, Record::ChangingTo(view));
        self.failed_views += 1;
        self.announce_view_change(cx);
    }

    pub(super) fn announce_view_change(&mut self, cx: &mut Cx) {
        let prepared = self.log.values().filter_map(|slot| slot.prepared.clone());
        let (prepared, batches): (Vec<_>, _) =
            prepared.map(|it| (it.certificate, it.batch)).unzip();
        let listed = prepared.iter().map(|it| it.statement);
        let listed = Json::from_iter(listed.map(|it| json!([it.slot, it.view, it.digest])));
        let fields = json!({"checkpoint": self.low_water_mark(), "prepared": listed});
        cx.trace(self.view, "view_change", fields);
        let signed = cx.sign(ViewChange { view: self.view, stable: self.stable.clone(), prepared });
        self.view_changes.insert(cx.cluster.me, (signed, batches));
        for peer in cx.cluster.peers() {
            self.send_view_change(cx, peer);
        }
    }

    pub(super) fn send_view_change(&self, cx: &mut Cx, to: Id) {
        let (signed, batches) = &self.view_changes[&cx.cluster.me];
        let batches = if to == cx.cluster.leader(self.view) { batches.clone() } else { Vec::new() };
        cx.send(to, Message::ViewChange { signed: signed.clone(), batches });
    }

    pub(super) fn on_view_change(
        &mut self,
        cx: &mut Cx,
        signed: Signed<ViewChange>,
        batches: Vec<Batch>,
    ) {
        let ViewChange { view, prepared, .. } = &signed.statement;
        let is_new = self.is_ahead(*view)
            && signed.signer != cx.cluster.me
            && self.view_changes.get(&signed.signer).is_none_or(|it| it.0.statement.view < *view);
        let has_batches = cx.cluster.leader(*view) != cx.cluster.me
            || batches.iter().map(Digest::of).eq(prepared.iter().map(|it| it.statement.digest));
        if is_new && has_batches && is_valid(cx, &signed) {
            self.view_changes.insert(signed.signer, (signed, batches));
        }
    }

    /// Joins a view change once f+1 replicas, and so at least one correct replica, have begun it.
    /// The primary of the new view also completes the change.
    pub(super) fn follow_view_changes(&mut self, cx: &mut Cx) {
        let mut views = Vec::from_iter(self.view_changes.values().map(|it| it.0.statement.view));
        views.sort_unstable();
        if let Some(&view) = views.iter().rev().nth(cx.cluster.faulty())
            && view > self.view
        {
            self.change_view(cx, view);
        }
        if self.is_changing && self.is_primary(cx) {
            self.send_new_view(cx);
        }
    }

    fn send_new_view(&mut self, cx: &mut Cx) {
        let joined = || self.view_changes.values().filter(|it| it.0.statement.view == self.view);
        if joined().count() < quorum(cx) {
            return;
        }
        let (view_changes, batches): (_, Vec<_>) = joined().cloned().unzip();
        let batches = batches.into_iter().flatten().chain([Batch::new()]);
        let batches = BTreeMap::from_iter(batches.map(|batch| (Digest::of(&batch), batch)));
        let signed = cx.sign(NewView { view: self.view, view_changes });
        self.enter_view(cx, signed.clone());
        cx.trace(self.view, "leader", json!({}));
        let mut proposals = Vec::new();
        for (slot, digest) in self.plan.digests.clone() {
            if self.is_open(slot) {
                proposals.push(self.propose(cx, slot, batches[&digest].clone()));
            }
        }
        cx.broadcast(Message::NewView { signed, proposals });
        // Delay the next proposal: backups would drop a pre-prepare that overtook the new-view
        // message.
        self.start_batching(cx);
    }

    pub(super) fn on_new_view(
        &mut self,
        cx: &mut Cx,
        signed: Signed<NewView>,
        proposals: Vec<Proposal>,
    ) {
        let NewView { view, view_changes } = &signed.statement;
        let signers = BTreeSet::from_iter(view_changes.iter().map(|it| it.signer));
        if self.is_ahead(*view)
            && signed.signer == cx.cluster.leader(*view)
            && signers.len() >= quorum(cx)
            && cx.verify(&signed)
            && view_changes.iter().all(|it| it.statement.view == *view && is_valid(cx, it))
        {
            self.enter_view(cx, signed);
        }
        for proposal in proposals {
            self.on_pre_prepare(cx, proposal);
        }
    }

    fn enter_view(&mut self, cx: &mut Cx, signed: Signed<NewView>) {
        let signers = cx.cluster.names(signed.statement.view_changes.iter().map(|it| it.signer));
        self.record(cx, Record::Entered(signed));
        cx.trace(self.view, "new_view", json!({"signers": signers}));
        if let Some(stable) = self.plan.stable.clone() {
            self.stabilize(cx, stable);
        }
    }

    /// Whether this replica has yet to enter a view.
    fn is_ahead(&self, view: u64) -> bool {
        view > self.view || (view == self.view && self.is_changing)
    }
}

/// Whether a view-change message is signed, and its certificates prove its claims.
fn is_valid(cx: &mut Cx, signed: &Signed<ViewChange>) -> bool {
    let ViewChange { view, stable, prepared } = &signed.statement;
    let (low, quorum) = (slot_of(stable.as_ref()), quorum(cx));
    let is_plausible = |it: Vote| {
        it.phase == Phase::Prepare && it.view < *view && it.slot > low && it.slot - low <= WINDOW
    };
    prepared.len() as u64 <= WINDOW
        && prepared.iter().all(|it| is_plausible(it.statement))
        && cx.verify(signed)
        && stable.iter().all(|it| cx.verify_certificate(it, quorum))
        && prepared.iter().all(|it| cx.verify_certificate(it, quorum))
}
