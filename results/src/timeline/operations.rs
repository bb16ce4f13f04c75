//! The steps of client operations in a timeline.

use std::ops::RangeInclusive;

use protocol::NodeId;

use super::Step;
use crate::RunDir;
use crate::assertions::CLIENT_PROGRAM;
use crate::ops::{self, Event, Outcome, Phase};

/// The steps of the operations that are invoked in an interval.
pub(super) fn steps(run: &RunDir, times: &RangeInclusive<u64>) -> impl Iterator<Item = Step> {
    let events = ops::events(run, times, 0).filter(|event| !event.op.client.is_empty());
    events.filter_map(|event| Some(Step::new(event.time, &event.op.client, describe(&event)?)))
}

fn describe(Event { phase, op, .. }: &Event) -> Option<String> {
    let (client, request) = (&op.client, op.request());
    let node = op.node.as_ref().map_or("", NodeId::as_str);
    let is_late = *phase == Phase::LateReply;
    let reply = format!("{} from {node}", if is_late { "late reply" } else { "reply" });

    let what = match (phase, &op.outcome) {
        // A read gets a single step, at its completion.
        (Phase::Invocation, _) if op.f == "read" => return None,
        (Phase::Invocation, _) if node.is_empty() || node == CLIENT_PROGRAM => {
            return Some(format!("client {client} invokes {request}"));
        }
        (Phase::Invocation, _) => {
            return Some(format!("client {client} invokes {request} at {node}"));
        }
        (Phase::Timeout, _) => {
            return Some(format!("client {client} stops waiting for {request}; its reply is late"));
        }

        (_, Outcome::Ok(_)) if node == CLIENT_PROGRAM => format!("{request} ends (exit code 0)"),
        _ if node == CLIENT_PROGRAM => format!("{request} ends ({})", op.error()),
        (_, Outcome::Ok(value)) if op.f == "read" => format!("{request} sees {value} ({reply})"),
        (_, Outcome::Ok(value)) if *value == op.argument => format!("{request} succeeds ({reply})"),
        (_, Outcome::Ok(value)) => format!("{request} returns {value} ({reply})"),
        (_, Outcome::Failed(error)) if is_late => format!("{request} failed ({error}; {reply})"),
        (_, Outcome::Failed(error)) => format!("{request} failed ({error})"),
        (_, Outcome::Unknown(error)) => format!("the outcome of {request} is unknown ({error})"),
    };
    Some(format!("client {client}: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::tests::{LATE_REPLY, run_with};
    use crate::window::ALWAYS;

    #[test]
    fn an_operation_with_a_late_reply_has_one_outcome() {
        let (_out, run) = run_with(LATE_REPLY);

        assert_eq!(
            Vec::from_iter(steps(&run, &ALWAYS).map(|step| step.text)),
            [
                "client c0 invokes write k1 101 at n1",
                "client c0 stops waiting for write k1 101; its reply is late",
                "client c0: read k1 sees 101 (reply from n3)",
                "client c0: write k1 101 succeeds (late reply from n2)",
            ]
        );
    }
}
