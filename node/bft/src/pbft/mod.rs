//! PBFT: M. Castro and B. Liskov, "Practical Byzantine Fault Tolerance" (OSDI 1999), section 4.
//!
//! A *slot* is the paper's sequence number. The departures from the paper:
//!
//! - Quorums have [`Cluster::quorum`] replicas, so that n need not be 3f+1.
//! - A pre-prepare is the primary's prepare, with the batch attached.
//! - Every vote is durable before it is sent, so a replica that restarts is still correct.
//! - A replica does not vote again on a slot that it has executed. It hands out the slot's commit
//!   certificate instead, which also replaces state transfer.

mod bugs;
mod checkpoint;
mod lies;
mod messages;
mod normal_case;
mod retransmission;
#[cfg(test)]
mod tests;
mod view_change;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::shell::{
    Batch, Bug, Certificate, Cluster, Context, Core, Digest, Id, Random, Signature, Signed, Status,
    json,
};
use messages::{Certified, Checkpoint, Message, NewView, Phase, Proposal, ViewChange, Vote};
use view_change::Plan;

/// The number of slots between checkpoints. It is small, so that short runs take many checkpoints.
const CHECKPOINT_INTERVAL: u64 = 4;

/// The distance between the low and the high water mark, which bounds a view-change message.
const WINDOW: u64 = 3 * CHECKPOINT_INTERVAL;

const BATCH_TIMER: &str = "batch";
const HEARTBEAT_TIMER: &str = "heartbeat";
const VIEW_TIMER: &str = "view";

type Cx = Context<Pbft>;

/// Runs a PBFT node.
pub fn run(args: &[String]) {
    crate::shell::run::<Pbft>(args);
}

#[derive(Default)]
struct Pbft {
    // The following fields are durable. Only `apply` changes them, except for the votes in `log`.
    view: u64,
    /// Set from sending the view-change message for `view` until accepting its new-view message.
    is_changing: bool,
    /// The NEW-VIEW message of the latest view that this replica entered; `None` in view 0.
    new_view: Option<Signed<NewView>>,
    plan: Plan,
    /// The slots between the water marks.
    log: BTreeMap<u64, Slot>,
    /// The executed slots, from 1.
    decided: Vec<Certified>,
    /// The last checkpoint that this replica has reached.
    reached: Option<Checkpoint>,
    stable: Option<Certificate<Checkpoint>>,

    /// Each replica's latest checkpoint message.
    checkpoints: BTreeMap<Id, Signed<Checkpoint>>,
    /// Each replica's latest view-change message. The prepared batches are present only if this
    /// replica is the primary of the requested view.
    view_changes: BTreeMap<Id, (Signed<ViewChange>, Vec<Batch>)>,
    /// The view in which the view timer was set, and the event that the timer waits for. A
    /// signature means the execution of the command with that signature. `None` means the start of
    /// the view.
    awaited: Option<(u64, Option<Signature>)>,
    /// View changes since the last execution.
    failed_views: u32,
    /// The batch timer is running.
    is_batching: bool,
}

#[derive(Default)]
struct Slot {
    /// The pre-prepare that this replica has accepted in its current view.
    accepted: Option<Proposal>,
    /// The prepared certificate of the highest view.
    prepared: Option<Certified>,
    /// Each replica's latest prepare and commit.
    votes: Vec<Signed<Vote>>,
}

/// A change of the durable state.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Record {
    Accepted(Proposal),
    Prepared(Certified),
    Decided(Certified),
    Stable(Certificate<Checkpoint>),
    ChangingTo(u64),
    Entered(Signed<NewView>),
}

impl Core for Pbft {
    const FAMILY: &str = "pbft";
    const BUGS: &[Bug] = bugs::ALL;

    type Message = Message;
    type Record = Record;

    fn start(cx: &mut Cx, records: Vec<Record>) -> Pbft {
        let mut pbft = Pbft::default();
        for record in records {
            pbft.apply(cx, record);
        }
        for slot in pbft.log.values_mut() {
            let prepare = slot.accepted.as_ref().map(|it| it.vote.statement);
            let commit = slot.prepared.as_ref().map(|it| it.vote().in_phase(Phase::Commit));
            slot.votes.extend(prepare.into_iter().chain(commit).map(|vote| cx.sign(vote)));
        }
        pbft.announce_checkpoint(cx);
        if pbft.is_changing {
            pbft.announce_view_change(cx);
        } else if pbft.is_primary(cx) {
            cx.trace(pbft.view, "leader", json!({}));
        }
        pbft.send_heartbeat(cx);
        pbft
    }

    fn commands_pending(&mut self, cx: &mut Cx) {
        self.advance(cx);
    }

    fn message(&mut self, cx: &mut Cx, from: Id, message: Message) {
        match message {
            Message::PrePrepare(proposal) => self.on_pre_prepare(cx, proposal),
            Message::Prepare(vote) | Message::Commit(vote) => self.on_vote(cx, vote),
            Message::Checkpoint(checkpoint) => self.on_checkpoint(cx, checkpoint),
            Message::ViewChange { signed, batches } => self.on_view_change(cx, signed, batches),
            Message::NewView { signed, proposals } => self.on_new_view(cx, signed, proposals),
            Message::Heartbeat(heartbeat) => self.on_heartbeat(cx, from, heartbeat),
            Message::Decided { slots } => self.on_decided(cx, slots),
        }
        self.advance(cx);
    }

    fn timer(&mut self, cx: &mut Cx, name: &str) {
        match name {
            BATCH_TIMER => self.is_batching = false,
            HEARTBEAT_TIMER => self.send_heartbeat(cx),
            VIEW_TIMER => self.change_view(cx, self.view + 1),
            _ => unreachable!("no timer {name} was set"),
        }
        self.advance(cx);
    }

    fn status(&self, cluster: &Cluster) -> Status {
        let leader = (!self.is_changing).then(|| cluster.leader(self.view));
        Status { term: self.view, leader, commit: self.executed() }
    }

    fn mutate(
        &self,
        cx: &mut Cx,
        random: &mut Random,
        message: &Message,
        earlier: &[Message],
    ) -> Option<Message> {
        lies::message(cx, random, message.clone(), earlier)
    }
}

impl Pbft {
    /// Takes every step that the last input has enabled.
    fn advance(&mut self, cx: &mut Cx) {
        self.follow_view_changes(cx);
        self.propose_batch(cx);
        self.commit_prepared(cx);
        self.execute_committed(cx);
        self.announce_checkpoint(cx);
        self.reset_view_timer(cx);
    }

    /// Changes the durable state.
    fn record(&mut self, cx: &mut Cx, record: Record) {
        let is_forgotten = match record {
            Record::Accepted(_) => cx.has_bug(bugs::PRE_PREPARE_NOT_PERSISTED),
            Record::Prepared(_) => cx.has_bug(bugs::PREPARED_NOT_PERSISTED),
            _ => false,
        };
        if !is_forgotten {
            cx.persist(record.clone());
        }
        self.apply(cx, record);
    }

    fn apply(&mut self, cx: &mut Cx, record: Record) {
        match record {
            Record::Accepted(proposal) => {
                let slot = self.log.entry(proposal.vote.statement.slot).or_default();
                slot.accepted = Some(proposal);
            }
            Record::Prepared(prepared) => {
                let slot = self.log.entry(prepared.vote().slot).or_default();
                slot.prepared = Some(prepared);
            }
            Record::Decided(decided) => {
                cx.execute(decided.vote().slot, &decided.batch);
                self.decided.push(decided);
                self.take_checkpoint();
            }
            Record::Stable(certificate) => {
                self.log.retain(|slot, _| *slot > certificate.statement.slot);
                self.stable = Some(certificate);
            }
            Record::ChangingTo(view) => self.set_view(view, true),
            Record::Entered(new_view) => {
                self.set_view(new_view.statement.view, false);
                self.plan = Plan::of(cx, &new_view.statement);
                self.new_view = Some(new_view);
            }
        }
    }

    fn set_view(&mut self, view: u64, is_changing: bool) {
        (self.view, self.is_changing) = (view, is_changing);
        for slot in self.log.values_mut() {
            slot.accepted = None;
        }
    }

    fn is_primary(&self, cx: &Cx) -> bool {
        cx.cluster.leader(self.view) == cx.cluster.me
    }

    fn executed(&self) -> u64 {
        self.decided.len() as u64
    }

    /// The slot of the stable checkpoint. A lagging replica may not have executed it yet.
    fn low_water_mark(&self) -> u64 {
        checkpoint::slot_of(self.stable.as_ref())
    }

    /// Whether this replica votes on a slot.
    fn is_open(&self, slot: u64) -> bool {
        let low = self.low_water_mark();
        slot > low.max(self.executed()) && slot <= low + WINDOW
    }
}

fn quorum(cx: &Cx) -> usize {
    let is_short = cx.has_bug(bugs::QUORUM_ONE_SHORT);
    (cx.cluster.quorum() - usize::from(is_short)).max(1)
}

/// The digest of the null request, which fills gaps after a view change.
fn null_digest() -> Digest {
    Digest::of(&Batch::new())
}
