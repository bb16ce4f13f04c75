//! Checks the rule of the workload `api`: all states that show the same fence are equal.
//!
//! The *fence* is a number that is written after each burst of commands, as a barrier. A node that
//! returns it should have applied the whole burst.
//!
//! Nodes are compared with each other, and with a *reference*: the state before a restart or an
//! action. A difference is a *suspicion* until it has lasted on a healed cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::manifest::{Divergence, StateResults, record_attempt};
use cluster::system::api::Api;
use protocol::NodeId;

use super::fields::differing;
use super::scanner::{Reading, Sample};
use super::volatility::Volatility;
use crate::coordinator::compare::continuity::Epoch;
use crate::coordinator::compare::replicas::CONVERGENCE_TIMEOUT;
use crate::coordinator::event::{Nanos, nanos};

/// An indeterminate command may take effect until the cluster has been healed for this long.
const LANDING_TIME: Duration = Duration::from_secs(10);
/// The limit on the paths of a divergence, and on those in each list of the results.
const PATHS_MAX: usize = 40;

/// The circumstances of a reading.
#[derive(Clone, Copy, Default)]
pub struct Situation {
    pub now: Nanos,
    /// Since when no fault or action has been in force.
    pub healed_at: Option<Nanos>,
    pub epoch: Epoch,
}

struct Reference {
    sample: Sample,
    epoch: Epoch,
    /// The first state after a recovery that differed from it.
    changed: Option<Sample>,
}

pub struct States {
    api: Arc<Api>,
    situation: Situation,
    /// The acknowledged fence that no command has followed.
    pub fence: Option<u64>,
    /// From when the state at this fence is final. `None` if a command may still take effect.
    settled_at: Option<Nanos>,
    /// The healed time that indeterminate commands still need.
    doubt: Nanos,
    /// The latest reading of each node since the last `refresh`.
    pub readings: BTreeMap<NodeId, Reading>,
    /// The latest state on which nodes agreed, and the last fence that was counted.
    previous: Option<Sample>,
    counted: Option<u64>,
    reference: Option<Reference>,
    suspicion: Option<Divergence>,
    volatility: Volatility,
    /// The commands that were accepted before the first fault.
    accepted_in_calm: Option<u64>,
    pub results: StateResults,
}

fn list(paths: &mut BTreeSet<String>, divergence: Divergence) {
    let room = PATHS_MAX.saturating_sub(paths.len());
    paths.extend(divergence.fields.into_iter().take(room).map(|it| it.path));
}

impl States {
    pub fn new(api: Arc<Api>) -> States {
        States {
            api,
            situation: Situation::default(),
            fence: None,
            settled_at: None,
            doubt: 0,
            readings: BTreeMap::new(),
            previous: None,
            counted: None,
            reference: None,
            suspicion: None,
            volatility: Volatility::default(),
            accepted_in_calm: None,
            results: StateResults::default(),
        }
    }

    /// Follows the time and the faults. Returns whether earlier readings are now out of date.
    pub fn observe(&mut self, now: Nanos, is_healed: bool, epoch: Epoch) -> bool {
        let before = self.situation;
        self.doubt = self.doubt.saturating_sub(before.healed_at.map_or(0, |_| now - before.now));
        self.situation =
            Situation { now, healed_at: is_healed.then(|| before.healed_at.unwrap_or(now)), epoch };
        self.reference.take_if(|it| it.epoch.breaks != epoch.breaks);
        self.results.had_recovery = epoch.recoveries > 0;
        self.accepted_in_calm =
            self.accepted_in_calm.or((!is_healed).then_some(self.results.accepted));

        epoch != before.epoch || is_healed && before.healed_at.is_none()
    }

    /// Notes the invocation of a command.
    pub fn invalidate(&mut self) {
        self.abandon();
        (self.fence, self.reference) = (None, None);
        self.readings.clear();
    }

    /// Notes a command or a fence that may take effect later.
    pub fn doubt(&mut self) {
        (self.doubt, self.reference) = (nanos(LANDING_TIME), None);
    }

    /// Notes an acknowledged fence, which followed all commands.
    pub fn fenced(&mut self, now: Nanos, fence: u64) {
        self.settled_at = (self.doubt == 0).then(|| now.saturating_add(nanos(self.api.settle)));
        self.fence = Some(fence);
        self.readings.clear();
    }

    /// Asks for a new fence if a recovery seems to have lost this one. Some products show their
    /// log only after the next write, so only the state at the new fence can prove a loss.
    pub fn renew_lost_fence(&mut self) -> bool {
        let is_current =
            self.reference.as_ref().is_some_and(|it| Some(it.sample.fence) == self.fence);
        let is_behind = self.readings.values().any(|it| matches!(it, Reading::Behind(_)));
        let is_lost = is_current
            && is_behind
            && self.samples().next().is_none()
            && self.situation.healed_at.is_some();

        self.results.lost_fences += u64::from(is_lost);
        self.fence.take_if(|_| is_lost).is_some()
    }

    /// Whether the faults have met neither a command nor a state that they must keep, so that a
    /// further pause could leave the run vacuous.
    pub fn needs_commands(&self) -> bool {
        let StateResults { accepted, across_recoveries, .. } = self.results;
        let is_recovering =
            self.reference.as_ref().is_some_and(|it| it.epoch != self.situation.epoch);
        let has_purpose = accepted > 0 && (is_recovering || across_recoveries > 0);
        self.accepted_in_calm == Some(accepted) && !has_purpose
    }

    pub fn has_reference(&self) -> bool {
        self.reference.is_some()
    }

    pub fn suspected_since(&self) -> Option<Nanos> {
        self.suspicion.as_ref().map(|it| it.times[0].max(it.times[1]))
    }

    /// Gives up a suspicion.
    pub fn abandon(&mut self) {
        self.suspicion.take().into_iter().for_each(|it| list(&mut self.results.unconfirmed, it));
    }

    pub fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.readings.keys().filter_map(|node| self.sample(node))
    }

    pub fn sample(&self, node: &NodeId) -> Option<&Sample> {
        if let Reading::Shown(sample) = self.readings.get(node)? { Some(sample) } else { None }
    }

    /// Judges the readings of a pass.
    pub fn add(&mut self, readings: Vec<(NodeId, Reading)>) {
        self.readings.extend(readings);
        let found = self.across_nodes().or_else(|| self.across_time());
        let Some((since, first)) = self.suspected_since().zip(self.suspicion.take()) else {
            match found {
                None => self.agreed(),
                found => self.suspicion = found,
            }
            return;
        };

        let Situation { now, healed_at, .. } = self.situation;
        let waited = Duration::from_nanos(healed_at.map_or(0, |at| now - at.max(since)));
        match found {
            Some(last) if waited >= CONVERGENCE_TIMEOUT => self.conclude(first, last),
            None if first
                .fields
                .iter()
                .flat_map(|it| &it.nodes)
                .all(|it| self.sample(it).is_some()) =>
            {
                list(&mut self.results.transient, first);
                self.agreed();
            }
            None if waited >= CONVERGENCE_TIMEOUT * 2 => list(&mut self.results.unconfirmed, first),
            _ => self.suspicion = Some(first),
        }
    }

    fn diverge(&self, samples: [&Sample; 2], is_across_recovery: bool) -> Option<Divergence> {
        let mut fields = differing(&self.api, samples);
        fields.retain(|it| !is_across_recovery || !self.results.volatile.contains(&it.path));
        fields.truncate(PATHS_MAX);

        let times = samples.map(|it| it.time);
        (!fields.is_empty()).then_some(Divergence { times, is_across_recovery, fields })
    }

    fn across_nodes(&self) -> Option<Divergence> {
        let first = self.samples().next()?;
        let all = self.samples().skip(1).filter_map(|other| self.diverge([first, other], false));
        all.reduce(|mut found, mut more| {
            more.fields.retain(|new| found.fields.iter().all(|it| it.path != new.path));
            found.fields.extend(more.fields);
            found
        })
    }

    fn across_time(&mut self) -> Option<Divergence> {
        let reference = self.reference.as_ref().filter(|_| self.situation.healed_at.is_some())?;
        let latest = self.samples().next()?.clone();
        let samples = [&reference.sample, &latest];
        let found = self.diverge(samples, true);

        if reference.epoch == self.situation.epoch {
            self.volatility.add_idle(&self.api, samples);
        } else if found.is_none() {
            self.volatility.add_recovery(&self.api, samples);
        } else {
            self.reference.as_mut()?.changed.get_or_insert(latest);
            return found;
        }
        self.results.unexplained = self.volatility.first_unexplained();

        list(&mut self.results.volatile, found?);
        self.reference = None;
        None
    }

    /// A path must differ at both ends of the wait. If the nodes agree, it must also have kept its
    /// new value, or else it changes by itself.
    fn conclude(&mut self, first: Divergence, last: Divergence) {
        let (mut lasting, mut moving) = (Vec::new(), Vec::new());
        for field in &last.fields {
            let Some(earlier) = first.fields.iter().find(|it| it.path == field.path) else {
                continue;
            };
            let has_moved = first.is_across_recovery
                && last.is_across_recovery
                && earlier.values != field.values;
            if has_moved { &mut moving } else { &mut lasting }.push(field.clone());
        }

        if !lasting.is_empty() {
            let since = first.times[0].max(first.times[1]);
            let times = last.times.map(|it| it.min(since));
            self.results.divergence = Some(Divergence { fields: lasting, times, ..last });
        } else if moving.is_empty() {
            list(&mut self.results.transient, first);
            self.suspicion = Some(last);
        } else {
            list(&mut self.results.volatile, Divergence { fields: moving, ..last });
            let latest = self.samples().next().cloned();
            if let Some((reference, latest)) = self.reference.take().zip(latest) {
                reference
                    .changed
                    .iter()
                    .for_each(|it| self.volatility.add_idle(&self.api, [it, &latest]));
                self.volatility.add_recovery(&self.api, [&reference.sample, &latest]);
                self.results.unexplained = self.volatility.first_unexplained();
            }
        }
    }

    /// Counts an agreement, and takes its state as the reference if that is safe.
    fn agreed(&mut self) {
        let Some(sample) = self.samples().min_by_key(|it| it.time).cloned() else { return };
        let has_several = self.samples().nth(1).is_some();
        if has_several && self.counted.replace(sample.fence) != Some(sample.fence) {
            self.results.across_nodes += 1;
        }
        for (read, value) in self.api.reads.iter().zip(&sample.values) {
            record_attempt(&mut self.results.reads, &read.label, value.as_ref().err().cloned());
        }

        let previous = self.previous.as_ref();
        let differs = |it: &Sample| !differing(&self.api, [it, &sample]).is_empty();
        self.results.has_changed = self.results.has_changed || previous.is_some_and(differs);

        // A single reading may hold a tool's error message.
        let is_repeated =
            has_several || previous.is_some_and(|it| it.fence == sample.fence && !differs(it));
        let is_settled = self.settled_at.is_some_and(|at| sample.time >= at);
        let Situation { healed_at, epoch, .. } = self.situation;
        if healed_at.is_some() && is_settled && is_repeated {
            let before =
                self.reference.replace(Reference { sample: sample.clone(), epoch, changed: None });
            self.results.across_recoveries += u64::from(before.is_some_and(|it| it.epoch != epoch));
        }
        self.previous = Some(sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays events after a first fence, one second apart. A reading is two characters, the values of
    /// two nodes, in which `-` is a node without the fence. It may also be the JSON that both return.
    fn play(events: &str) -> &'static str {
        let mut states = States::new(Arc::new(cluster::testing::api().with_groups(&["ids"])));
        let (mut now, mut is_healed, mut epoch) = (0, true, Epoch::default());
        states.fenced(now, 1);

        for event in events.split(' ') {
            now += nanos(Duration::from_secs(if event == "wait" { 20 } else { 1 }));
            epoch.recoveries += u64::from(event == "restart");
            epoch.breaks += u64::from(event == "restore");
            is_healed = (is_healed || event == "heal") && event != "fault";
            states.observe(now, is_healed, epoch);

            let fence = states.fence.unwrap_or(0);
            let json = event.parse::<serde_json::Value>().ok();
            let reading = |(node, value): (NodeId, char)| {
                let values = vec![Ok(json.clone().unwrap_or(value.to_string().into()))];
                let shown = Reading::Shown(Sample {
                    node: node.clone(),
                    time: now,
                    fence,
                    values,
                    lines: BTreeMap::new(),
                });
                (node, if value == '-' { Reading::Behind(String::new()) } else { shown })
            };
            match event {
                "command" => states.invalidate(),
                "accept" => states.results.accepted += 1,
                "hurry" | "pause" => {
                    assert_eq!(states.needs_commands(), event == "hurry", "{events}")
                }
                "timeout" => states.doubt(),
                "renew" => assert!(states.renew_lost_fence()),
                "fence" => states.fenced(now, now),
                "early" => states.fenced(now + 1, now),
                _ if event.len() > 2 && json.is_none() => {}
                _ => states.add(
                    ["n1", "n2"]
                        .map(NodeId::new)
                        .into_iter()
                        .zip(event.chars())
                        .map(reading)
                        .collect(),
                ),
            }
        }

        match &states.results {
            StateResults { divergence: Some(it), .. } if it.is_across_recovery => "changed",
            StateResults { divergence: Some(_), .. } => "diverged",
            _ if states.suspicion.is_some() => "suspected",
            it if !it.unconfirmed.is_empty() => "unconfirmed",
            it if it.unexplained.is_some() => "unexplained",
            it if !it.volatile.is_empty() => "volatile",
            it if !it.transient.is_empty() => "transient",
            it if it.across_recoveries > 0 => "survived",
            _ => "equal",
        }
    }

    #[test]
    fn only_a_difference_that_lasts_on_a_healed_cluster_is_a_divergence() {
        for (events, expected) in [
            ("ab wait ab", "diverged"),
            ("ab ab", "suspected"),
            ("ab wait bb", "transient"),
            ("a- wait a-", "equal"),
            ("ab wait a- wait a-", "unconfirmed"),
            ("fault ab wait heal ab", "suspected"),
        ] {
            assert_eq!(play(events), expected, "{events}");
        }
    }

    #[test]
    fn a_difference_at_one_node_hides_none_at_another() {
        let mut states = States::new(Arc::new(cluster::testing::api().with_groups(&["ids"])));
        let reading = |(node, x, y): (&str, u8, u8)| {
            let values = vec![Ok(serde_json::json!({ "x": x, "y": y }))];
            (
                node.into(),
                Reading::Shown(Sample {
                    node: node.into(),
                    time: 0,
                    fence: 1,
                    values,
                    lines: BTreeMap::new(),
                }),
            )
        };
        states.add([("n1", 0, 0), ("n2", 1, 0), ("n3", 1, 1)].map(reading).into());

        let fields = states.suspicion.unwrap().fields.into_iter();
        assert_eq!(
            Vec::from_iter(fields.map(|it| format!("{}{}", it.nodes[1], it.pointer))),
            ["n2/x", "n3/y"]
        );
    }

    #[test]
    fn a_pause_ends_if_the_faults_would_otherwise_test_nothing() {
        for events in [
            "accept aa pause fault hurry accept pause",
            "accept aa restart fault pause",
            "aa restart fault hurry",
        ] {
            assert_eq!(play(events), "equal");
        }
    }

    #[test]
    fn a_settled_state_must_survive_a_recovery() {
        for (events, expected) in [
            ("aa restart aa", "survived"),
            ("aa restart bb wait bb", "changed"),
            ("a- a- restart b- wait b-", "changed"),
            ("aa restart -- renew fence bb wait bb", "changed"),
            ("aa restart -- renew fence aa", "survived"),
            ("timeout wait fence aa restart bb wait bb", "changed"),
            // Each of these has a harmless explanation.
            ("a- restart b- wait b-", "equal"),
            ("early aa restart bb wait bb", "equal"),
            ("aa restore bb wait bb", "equal"),
            ("aa command fence restart bb wait bb", "equal"),
            ("fault timeout wait heal fence aa restart bb wait bb", "equal"),
            ("aa bb bb restart cc wait cc", "volatile"),
            ("aa restart bb wait cc", "volatile"),
        ] {
            assert_eq!(play(events), expected, "{events}");
        }
    }

    #[test]
    fn a_change_on_an_idle_cluster_explains_only_its_own_key() {
        for (events, expected) in [
            (r#"{"k1":1,"k2":1} {"k2":1} restart {}"#, "unexplained"),
            (r#"{"k1":1,"k2":1} {"k1":2,"k2":1} restart {"k1":3,"k2":0}"#, "unexplained"),
            (r#"{"k1":1,"k2":1} restart {"k1":2} wait {"k1":3}"#, "unexplained"),
            ("[1,2,3] [2,3] restart [3]", "unexplained"),
            ("[1] [1,2] restart []", "unexplained"),
            (r#"{"k1":1,"k2":1} {"k2":1} restart {"k2":1}"#, "volatile"),
            (r#"{"k1":1} {} command fence {"k1":2} restart {}"#, "volatile"),
            (r#"{"k1":1,"k2":9} {"k2":9} restart {"k2":8} {"k2":7}"#, "volatile"),
            ("[1] [1,2] restart [1,2,3]", "volatile"),
            (
                r#"[{"t":9},{"t":9}] [{"t":8},{"t":8}] command fence [0,0,{"t":9}] restart [0,0,{"t":8}]"#,
                "volatile",
            ),
        ] {
            assert_eq!(play(events), expected, "{events}");
        }
    }
}
