//! Cuts a history at a divergence. The part that remains is valid if the store was correct until then.

use super::request::{Call, Request, Watch};
use crate::history::Operation;

/// Keeps the replies and events below `revision`, which is known to exist from position `deadline` on.
pub(super) fn at_revision(
    calls: &mut Vec<Call>,
    watches: &mut [Watch],
    revision: i64,
    deadline: u64,
) {
    calls.retain_mut(|call| {
        let is_beyond = call.reached().max(call.request.at()) >= Some(revision);
        if !is_beyond && call.invoked < deadline {
            return true;
        }

        // The call created no earlier revision, but it may explain a refusal or a lease.
        call.response = None;
        matches!(call.request, Request::Compact(_) | Request::Grant(_))
    });

    for watch in watches {
        end_watch(watch, revision - 1);
    }
}

/// Keeps the history before `position`, and later events below `revision`.
pub(super) fn at_position(
    calls: &mut Vec<Call>,
    watches: &mut [Watch],
    operations: &[Operation],
    position: u64,
    revision: i64,
) {
    calls.retain(|call| call.invoked < position);
    for call in calls {
        call.response.take_if(|response| response.completed >= position);
    }

    for watch in watches {
        let is_earlier =
            |at: usize| operations[at].completed.is_some_and(|it| it.position < position);
        let earlier = watch.polls.iter().filter(|it| !watch.is_untimed && is_earlier(it.operation));
        let last = earlier.map(|poll| poll.reached).fold(revision - 1, i64::max);
        end_watch(watch, last);
    }
}

fn end_watch(watch: &mut Watch, last: i64) {
    watch.restrict(watch.first(), watch.last().min(last));
    for poll in &mut watch.polls {
        poll.reached = poll.reached.min(last);
    }
}
