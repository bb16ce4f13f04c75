//! The violation of `liveness` by a lockstep run that exceeded its work budget.

use cluster::manifest::{Flow, Storm, Traffic};
use cluster::words::{plural, truncate};
use results::evidence::Evidence;

use super::liveness::LIVENESS;
use super::stacks::{located, short_name};
use crate::finding::{Checked, Examined, Finding};

const KIND_CHARS: usize = 60;
const ADVICE: &str = "Look for a retry without a delay or a limit. If the system does this much work \
                      by design, raise `model.work_budget` in its system file.";

pub fn check(Storm { time, requests, flows }: &Storm) -> Checked {
    let (anomaly, headline) = match flows.iter().all(|it| it.traffic == Traffic::WakeUps) {
        true => ("timer-storm", "Timer storm: a node wakes up so often that time hardly passes."),
        false => {
            ("message-storm", "Message storm: nodes send far more than the workload explains.")
        }
    };
    let reason = format!(
        "After {:.3} s and {}, and beyond the work budget's allowance, {}",
        *time as f64 / 1e9,
        plural(*requests, "request"),
        Vec::from_iter(flows.iter().map(|it| describe(it, 1))).join("; ")
    );

    let sender = flows.first().map(|it| &it.from);
    let with_stacks = flows.iter().filter(|it| !it.stack.is_empty());
    let evidence = Evidence {
        anomaly: Some(anomaly.to_owned()),
        circumstance: refinement(flows),
        nodes: Vec::from_iter(sender.cloned()),
        events: with_stacks.map(|it| describe(it, usize::MAX)).collect(),
        to_do: Some(ADVICE.to_owned()),
        ..Evidence::default()
    };
    let found = Finding::of_anomaly(LIVENESS, reason, evidence).with_headline(headline);
    let rest = "the run after the storm".to_owned();
    found.at(sender, Some(*time)).alone(Examined::Partial { rest })
}

/// The type of the messages, or else the function that sends them. The link and the counts differ
/// between seeds, so the first name in the alphabet stands for all flows.
fn refinement(flows: &[Flow]) -> Option<String> {
    let kinds = flows.iter().filter_map(|it| match &it.traffic {
        Traffic::Typed(kind) => Some(printable(kind)),
        _ => None,
    });
    let functions = flows.iter().filter_map(|it| it.stack.first()).map(short_name);
    // Without any refinement, a known failure would accept every storm.
    let ports = flows.iter().filter_map(|it| match it.traffic {
        Traffic::Tcp(Some(port)) | Traffic::Udp(port) => Some(format!("port {port}")),
        Traffic::WakeUps => None,
        _ => Some("untyped".to_owned()),
    });
    kinds.min().or_else(|| Some(format!("in {}", functions.min()?))).or_else(|| ports.min())
}

fn describe(Flow { traffic, from, to, excess, stack }: &Flow, frames_max: usize) -> String {
    let what = match traffic {
        Traffic::Typed(kind) => format!("`{}` messages", printable(kind)),
        Traffic::Untyped => "messages without a type".to_owned(),
        Traffic::Tcp(Some(port)) => format!("writes on TCP port {port}"),
        Traffic::Tcp(None) => "TCP writes".to_owned(),
        Traffic::Syn => "TCP connection requests".to_owned(),
        Traffic::Udp(port) => format!("datagrams on UDP port {port}"),
        Traffic::WakeUps => return format!("{from} woke up {excess} times without a message"),
    };
    let sent = format!("{from} sent {to} {excess} {what}");
    match Vec::from_iter(stack.iter().take(frames_max).map(located)).join(", from ") {
        places if places.is_empty() => sent,
        places => format!("{sent}, in {places}"),
    }
}

/// A node chooses the type. In a signature, `*` would be a wildcard.
fn printable(kind: &str) -> String {
    truncate(&kind.replace(|it| "(*)".contains(it) || results::is_control(it), ""), KIND_CHARS)
}

#[cfg(test)]
mod tests {
    use tracer::hang::Frame;

    use super::*;

    fn flow([from, to]: [&str; 2], traffic: Traffic, function: Option<&str>) -> Flow {
        let frame =
            |it: &str| Frame { function: it.to_owned(), file: "src/raft.c".into(), line: 7 };
        let stack = Vec::from_iter(function.map(frame));
        Flow { traffic, from: from.into(), to: to.into(), excess: 50_000, stack }
    }

    fn finding(flows: &[&Flow]) -> Finding {
        let flows = flows.iter().copied().cloned().collect();
        check(&Storm { time: 1, requests: 2, flows }).findings()[0].clone()
    }

    #[test]
    fn the_signature_names_the_type_or_the_function_whichever_flow_is_the_largest() {
        let append = flow(["n3", "n1"], Traffic::Typed("append".into()), Some("replicate"));
        let refusal = flow(["n1", "n3"], Traffic::Typed("refusal".into()), Some("answer"));
        let [ping, pong] =
            ["ping", "pong"].map(|it| flow(["n1", "n2"], Traffic::Udp(7_000), Some(it)));
        let stripped = flow(["n1", "n2"], Traffic::Udp(7_000), None);
        let timer = flow(["n1", "n1"], Traffic::WakeUps, None);

        for (flows, signature) in [
            ([&append, &refusal], "liveness: message-storm (append)"),
            ([&refusal, &append], "liveness: message-storm (append)"),
            ([&pong, &ping], "liveness: message-storm (in ping)"),
            ([&stripped, &stripped], "liveness: message-storm (port 7000)"),
            ([&timer, &timer], "liveness: timer-storm"),
        ] {
            assert_eq!(finding(&flows).signature.to_string(), signature);
        }
        let reason = finding(&[&append]).check.reason;
        assert!(
            reason.ends_with("n3 sent n1 50000 `append` messages, in replicate (raft.c:7)"),
            "{reason}"
        );
    }
}
