//! The reasons for which the log lines of a Raft group prove neither a violation nor its absence.
//!
//! A library's lines were not designed for checking. They may be truncated, name no node, or come
//! from two clusters, and so show two leaders where there was one. Such a doubt leaves the group
//! undecided.

use std::collections::BTreeSet;

use checker::invariants::{Invariant, Violation};
use cluster::observe::library::{Membership, NO_TERM, Says};
use cluster::system::observer::Library;
use protocol::NodeId;

use super::judged::Judged;
use super::{Group, Record};

pub const SEPARATELY: &str = "check the lines of each separately";
const MERGED: &str = "this may be another node's line: give each node its own file, with lines that show its address";

impl Group<'_> {
    /// Refuses the lines of different products, and of members that know nothing of each other.
    pub(super) fn check_unity(&self) -> Result<(), String> {
        let mut membership = Membership::new(self.library);
        for (member, records) in &self.members {
            records.iter().for_each(|it| membership.add(member, &it.line));
        }
        membership.doubt().map_or(Ok(()), |why| Err(format!("{why}: {SEPARATELY}")))
    }

    pub(super) fn check_findings(
        &self,
        judged: &Judged<'_>,
        nodes: &BTreeSet<&NodeId>,
    ) -> Result<(), String> {
        if judged.findings.iter().all(|it| it.violations.is_empty()) {
            return self.check_victories();
        }
        if let Some(record) = judged.misplaced {
            return self.doubt(record, "the lines show a violation, but go back in time here, as those of two clusters would: sort them");
        }

        let lines = self.members.values().flatten().map(|it| &it.line);
        let configured = BTreeSet::from_iter(lines.flat_map(|it| &it.members));
        for (invariant, finding) in Invariant::ALL.into_iter().zip(&judged.findings) {
            for violation in &finding.violations {
                self.check_wholeness(judged, violation, nodes)?;
                if self.library == Library::HashicorpRaft {
                    self.check_identity(judged, invariant, violation)?;
                } else {
                    self.check_names(judged, violation, &configured)?;
                }
            }
        }
        Ok(())
    }

    /// A victory without a term, or a second one of the same member, may hide a second leader.
    fn check_victories(&self) -> Result<(), String> {
        for records in self.members.values().filter(|_| self.library == Library::HashicorpRaft) {
            let mut won = BTreeSet::new();
            for record in records {
                match record.line.says {
                    Says::WinsUnknownTerm => return self.doubt(record, NO_TERM),
                    Says::Wins if !won.insert(record.line.term) => {
                        return self.doubt(record, MERGED);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn check_wholeness(
        &self,
        judged: &Judged<'_>,
        violation: &Violation,
        nodes: &BTreeSet<&NodeId>,
    ) -> Result<(), String> {
        for record in violation.events.iter().map(|it| judged.source(it)) {
            let id = record
                .line
                .own
                .as_ref()
                .map(NodeId::as_str)
                .filter(|it| record.text.starts_with(it));
            let is_headless = id.is_some_and(|id| {
                nodes.iter().any(|it| it.as_str() != id && it.as_str().ends_with(id))
            });
            if record.is_cut || is_headless {
                return self.doubt(record, "this line shows a violation, but may be truncated: if it is whole, end it with a newline");
            }
        }
        Ok(())
    }

    /// An id that no configuration has may be a misread part of its line, and so a second name of a member.
    fn check_names(
        &self,
        judged: &Judged<'_>,
        violation: &Violation,
        configured: &BTreeSet<&NodeId>,
    ) -> Result<(), String> {
        // These two log a configuration so rarely that most excerpts lack it. Their ids are plain
        // numbers, which cannot take in a part of the logger's prefix.
        if configured.is_empty() && matches!(self.library, Library::EtcdRaft | Library::RaftRs) {
            return Ok(());
        }

        for witness in &violation.events {
            let record = judged.source(witness);
            let candidate = match &record.line.says {
                Says::Answers { grant: Some(grant), .. } => Some(&grant.candidate),
                Says::Counts(_) => record.line.own.as_ref(),
                _ => None,
            };
            let mut named = [&witness.node].into_iter().chain(candidate);
            if let Some(stranger) = named.find(|it| !configured.contains(it)) {
                return self.doubt(record, &format!(
                    "this line shows a violation, but no logged configuration has the id `{stranger}`: if it is a member, add the logs from its start on"
                ));
            }
        }
        Ok(())
    }

    /// Most lines of hashicorp/raft name no node, so one log may hold several, and two logs the same.
    fn check_identity(
        &self,
        judged: &Judged<'_>,
        invariant: Invariant,
        violation: &Violation,
    ) -> Result<(), String> {
        let [first, .., last] = &violation.events[..] else { return Ok(()) };
        let addresses = self.members[&last.node].iter().filter_map(|it| it.line.own.as_ref());
        let has_one_address = BTreeSet::from_iter(addresses) == BTreeSet::from([&last.node]);
        let (first, last) = (judged.source(first), judged.source(last));

        let is_one_log =
            self.files[first.file].log == self.files[last.file].log && first.origin == last.origin;
        if invariant == Invariant::Monotonicity && !(has_one_address && is_one_log) {
            return self.doubt(last, &format!("a won term is lost, but {MERGED}"));
        }
        if first.time.is_some() && first.text == last.text && !has_one_address {
            return self.doubt(
                last,
                &format!("this victory repeats {}, as in a copy of that log", self.place(first)),
            );
        }
        Ok(())
    }

    fn doubt(&self, record: &Record, why: &str) -> Result<(), String> {
        Err(format!("{}: {why}", self.place(record)))
    }
}
