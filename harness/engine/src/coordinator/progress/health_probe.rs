//! Asks a node that is slow to answer for a read of its own state.
//!
//! Under frequent faults, a request may always be waiting for a peer, and a kill comes before any
//! timeout. A local read needs no peer, so a healthy node clears itself within a round trip.

use std::time::Duration;

use cluster::programs::runner::Request;
use protocol::NodeId;
use protocol::any::AnyRequest;
use serde_json::json;

use super::failure_detector::FailureDetector;
use crate::coordinator::compare::replicas::{LOCAL_READ, Reader};
use crate::coordinator::event::{Action, Invoke, Nanos, nanos};
use crate::coordinator::plan::Plan;

/// The least time between two reads.
const INTERVAL: Duration = Duration::from_millis(50);

pub struct HealthProbe {
    pub reader: Reader,
    /// A read of the fence, or else of the first key that a client has used.
    request: Option<AnyRequest>,
    next_at: Nanos,
}

impl HealthProbe {
    pub fn new(plan: &Plan) -> Option<HealthProbe> {
        let commands = plan.bursts.as_ref().map(|it| vec![it.api.fence.read.clone()]);
        plan.has_health_probe().then(|| HealthProbe {
            reader: Reader::new(plan.senders() - 1),
            request: commands.map(|commands| Request::Send { commands, fence: None }.into()),
            next_at: 0,
        })
    }

    pub fn next_wakeup(&self, now: Nanos, detector: &FailureDetector) -> Option<Nanos> {
        let own = self.reader.deadline().or(detector.slow_node().map(|_| self.next_at));
        own.filter(|at| *at > now).into_iter().chain(detector.next_slow_at(now)).min()
    }

    pub fn can_ask(&self) -> bool {
        self.request.is_some()
    }

    pub fn follow(&mut self, actions: &[Action]) {
        for action in actions {
            if let Action::Invoke(Invoke { key: Some(key), .. }) = action {
                self.request
                    .get_or_insert_with(|| AnyRequest::new(LOCAL_READ, json!({ "key": key })));
            }
        }
    }

    /// A slow node is asked repeatedly, and an unheard one at once.
    pub fn advance(
        &mut self,
        now: Nanos,
        slow: Option<&NodeId>,
        unheard: Option<&NodeId>,
        out: &mut Vec<Action>,
    ) {
        let node = if slow.is_some() && now >= self.next_at { slow } else { unheard };
        if self.reader.poll(now, out)
            && let Some((node, request)) = node.zip(self.request.as_ref())
        {
            self.next_at = now + nanos(INTERVAL);
            self.reader.request(now, node, request.clone(), out);
        }
    }
}
