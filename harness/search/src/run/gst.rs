//! Sets up the fault `adversary`: the messages that it targets, and the single asynchronous period
//! before the global stabilisation time (`gst`).
//!
//! Under partial synchrony, a protocol must be safe at all times, but live only after that time.
//! The period becomes a scripted fault, so replay and shrinking need no special case for it.

use checker::families::{self, Progress};
use cluster::nemesis::kinds::adversary::{Aim, KIND};
use cluster::programs::interned;
use protocol::framing::Framing;
use results::script::{Roles, ScriptedFault};
use results::{Error, PartialSettings, Settings, Span};

use super::Prepared;

/// The user's own settings for the asynchronous period, without any defaults.
pub(super) struct Request {
    gst: Option<Span>,
    has_faults: bool,
    has_time_limit: bool,
    /// `adversary` is the only fault, and neither its interval nor its duration is given.
    is_alone: bool,
}

impl Request {
    pub(super) fn take(scenario: &mut PartialSettings) -> Request {
        let has_pace = scenario.fault_interval.is_some() || scenario.fault_duration.is_some();
        Request {
            gst: scenario.gst.take(),
            has_faults: scenario.faults.is_some(),
            has_time_limit: scenario.time_limit.is_some(),
            is_alone: scenario.faults.as_ref().is_some_and(|it| *it == [KIND.name]) && !has_pace,
        }
    }

    /// The request, if the scenario has the key `gst`.
    pub(super) fn if_given(self) -> Option<Request> {
        self.gst.is_some().then_some(self)
    }

    /// Converts the period into a scripted fault, which replay and shrinking treat like any other.
    pub(super) fn apply(self, run: &mut Settings) -> Result<(), Error> {
        let gst = match self.gst {
            Some(gst) => gst,
            None if self.is_alone => Span(run.time_limit.0 / 2),
            None => return Ok(()),
        };
        if self.gst.is_some() && !self.has_time_limit {
            run.time_limit.0 = run.time_limit.0.saturating_add(gst.0);
        }
        if gst.0.is_zero() || gst.0 >= run.time_limit.0 {
            let wanted = format!("a time above 0 and below `time_limit` ({})", run.time_limit);
            return Err(Error::Setting { text: format!("gst = {gst}"), wanted });
        }
        // With `availability`, keep the default faults: that check needs faults besides the
        // adversary.
        let keeps_defaults = run.availability == Some(true);
        run.faults.retain(|name| name != KIND.name && (self.has_faults || keeps_defaults));
        if run.faults.is_empty() {
            run.faults.push("none".into());
        }
        run.fault.push(ScriptedFault {
            id: None,
            kind: KIND.name.into(),
            at: Span(Default::default()),
            when: None,
            patience: None,
            lasts: Some(gst),
            targets: Vec::new(),
            roles: Roles::default(),
            params: Default::default(),
        });
        Ok(())
    }
}

impl Prepared {
    /// The adversary's knowledge of this system on this backend.
    pub(super) fn aim(&self) -> Aim {
        let Some(family) = families::by_name(&self.built.system.model.family) else {
            return Aim::default();
        };
        let can = self.backend().capabilities();
        let is_framed = can.message_faults && self.built.system.stream_framing() != Framing::Opaque;
        let types = (can.routes_messages || is_framed).then(|| family.deciding.join(" "));
        Aim {
            types: types.and_then(|types| interned(&types)).unwrap_or_default(),
            has_stable_leader: family.progress == Progress::Leader,
            may_spare: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The faults, the time limit and the scripted period.
    fn resolved(keys: &str) -> Result<String, Error> {
        let scenario = toml::from_str(&format!("mode = 'lockstep'\n{keys}")).unwrap();
        let run = crate::run::resolve(scenario)?;
        assert!(run.gst.is_none());
        let gst = run.fault.iter().filter_map(|it| Some(format!(" {}", it.lasts?)));
        Ok(format!("{} {}{}", run.faults.join(","), run.time_limit, gst.collect::<String>()))
    }

    #[test]
    fn gst_becomes_one_scripted_period() {
        for (keys, expected) in [
            ("gst = '3s'", "none 7s 3s"),
            ("gst = '3s'\ntime_limit = '5s'\nfaults = ['kill', 'adversary']", "kill 5s 3s"),
            ("gst = '3s'\ntime_limit = '5s'\navailability = true", "all 5s 3s"),
            ("faults = ['adversary']", "none 4s 2s"),
            ("faults = ['adversary']\nfault_duration = '1s'", "adversary 4s"),
            ("faults = ['adversary', 'kill']", "adversary,kill 4s"),
        ] {
            assert_eq!(resolved(keys).unwrap(), expected, "{keys}");
        }
        for keys in ["gst = '0s'", "gst = '3s'\ntime_limit = '3s'"] {
            assert!(resolved(keys).unwrap_err().to_string().contains("`time_limit`"), "{keys}");
        }
    }
}
