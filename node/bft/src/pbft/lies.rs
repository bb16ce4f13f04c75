//! The lies of a Byzantine replica: neighbouring numbers, earlier values, and false certificates.

use super::messages::{Certified, Message, Proposal, Vote};
use super::normal_case::sign_proposal;
use super::{Cx, null_digest, quorum};
use crate::shell::{Batch, Certificate, Random};

pub fn message(
    cx: &mut Cx,
    random: &mut Random,
    message: Message,
    earlier: &[Message],
) -> Option<Message> {
    let earlier = random.pick(earlier.iter().filter_map(|it| match it {
        Message::PrePrepare(proposal) => Some(proposal),
        _ => None,
    }));
    Some(match message {
        Message::PrePrepare(original) => {
            Message::PrePrepare(proposal(cx, random, original, earlier))
        }
        Message::Prepare(signed) | Message::Commit(signed) => {
            let mut vote = signed.statement;
            match random.below(3) {
                0 => vote.view = neighbour(random, vote.view),
                1 => vote.slot = neighbour(random, vote.slot),
                _ => vote.digest = earlier?.vote.statement.digest,
            }
            Message::of_vote(cx.sign(vote))
        }
        Message::ViewChange { signed, mut batches } => {
            let mut view_change = signed.statement;
            match random.below(3) {
                0 => view_change.view += 1,
                1 => (view_change.prepared, batches) = Default::default(),
                _ => {
                    let last = view_change.prepared.last_mut()?;
                    let view = view_change.view - 1;
                    *last = forged(cx, Vote { view, digest: null_digest(), ..last.statement });
                    batches.last_mut().map(Batch::clear);
                }
            }
            Message::ViewChange { signed: cx.sign(view_change), batches }
        }
        Message::NewView { signed, mut proposals } if signed.signer == cx.cluster.me => {
            let mut new_view = signed.statement;
            match proposals.pop_if(|_| random.below(4) > 0) {
                Some(last) => proposals.push(proposal(cx, random, last, earlier)),
                None => drop(new_view.view_changes.pop()),
            }
            Message::NewView { signed: cx.sign(new_view), proposals }
        }
        Message::Decided { mut slots } => {
            let Certified { certificate, batch } = slots.first_mut()?;
            batch.clear();
            if random.below(2) == 0 {
                *certificate = forged(cx, Vote { digest: null_digest(), ..certificate.statement });
            }
            Message::Decided { slots }
        }
        Message::NewView { .. } | Message::Checkpoint(_) | Message::Heartbeat(_) => return None,
    })
}

fn proposal(
    cx: &mut Cx,
    random: &mut Random,
    original: Proposal,
    earlier: Option<&Proposal>,
) -> Proposal {
    let (Vote { view, mut slot, .. }, mut batch) = (original.vote.statement, original.batch);
    match (random.below(3), earlier) {
        (0, _) => slot = neighbour(random, slot),
        (1, Some(earlier)) => batch.clone_from(&earlier.batch),
        _ => drop(batch.pop()),
    }
    sign_proposal(cx, view, slot, batch)
}

/// Forges a certificate by repeating this replica's own signature.
fn forged(cx: &mut Cx, statement: Vote) -> Certificate<Vote> {
    let own = cx.sign(statement);
    Certificate { statement, signatures: vec![(own.signer, own.signature); quorum(cx)] }
}

fn neighbour(random: &mut Random, number: u64) -> u64 {
    if number == 0 || random.below(2) == 0 { number + 1 } else { number - 1 }
}
