//! Judges each cluster that was found in the logs, and combines the findings into one verdict.
//!
//! The verdict has one check for each of Raft's invariants, however many clusters there are.
//! Unusable lines may hide a violation, so all but a few torn ones add a check that is `unknown`.

use std::collections::BTreeMap;
use std::io;

use checker::invariants::{
    Anomaly, Extent, Focus, Invariant, Judgement, NODES_MAX, Outcome, Violation,
};
use report::logs::Picture;
use results::evidence::Evidence;
use results::{Check, CheckVerdict, RunVerdict};

use super::citations::{Citations, cite};
use super::clusters::{self, Cluster, about};
use super::collector::Collector;
use super::file::LogFile;
use super::library::{self, Group};
use super::limits::Limits;
use super::replay::Replay;
use super::{Excuses, invariants};
use crate::finding::{Checked, Finding, Findings, verdict};
use crate::history::merge::severity;
use crate::run::violations::{examined, finding, unviolated};

/// The stats that count state lines and clusters, and list the clusters with a violation.
pub const LINES: &str = "state_lines";
pub const CLUSTERS: &str = "clusters";
pub const VIOLATED: &str = "violated_clusters";

/// The check that is unknown if lines cannot be used.
const UNUSABLE: &str = "state-lines";

/// Each rule's violations are quoted for this many clusters.
const CITED_MAX: usize = 10;

/// Each file may end within a line. Beyond those, one line in this many may be torn.
const LINES_PER_TORN: u64 = 100;

const TO_DO: &str = "Compare the lines with \"State lines\" in PROTOCOL.md.";

const RESTORED: &str = "A forced new cluster or a restored backup looks the same. If there was one, check the logs before and after it separately.";
const FORGED: &str = "If this test forges states or messages, skip it with --known. If it deletes a node's data, print `fresh`.";

/// Finds the lines behind a violation, and may add to its text.
type Cite<'a> = &'a dyn Fn(&mut Violation, &mut Replay) -> io::Result<Citations>;

struct Judge<'a> {
    files: &'a [LogFile],
    known: &'a dyn Excuses,
    replay: Replay,
    /// By invariant, the result that says most among the clusters without its violation.
    checks: [Option<Check>; Invariant::ALL.len()],
    /// By invariant, its findings in the order of the clusters.
    findings: [Vec<Finding>; Invariant::ALL.len()],
    extents: [Extent; Invariant::ALL.len()],
    /// The number of violations of each rule.
    counts: BTreeMap<(Invariant, Anomaly), usize>,
    violated: Vec<String>,
    pictures: Vec<Picture>,
    limits: Limits,
    problems: Vec<String>,
}

impl Collector {
    /// The verdict and a picture for each violation; `None` without state lines. With `is_drawn`,
    /// logs without a violation get a picture of their longest cluster.
    pub fn judge(
        mut self,
        is_drawn: bool,
        known: &dyn Excuses,
        should_stop: &dyn Fn() -> bool,
    ) -> Option<(RunVerdict, Vec<Picture>)> {
        self.end_file();
        if self.count == 0 && self.failure.is_none() {
            return None;
        }

        let usable = if self.failure.is_none() { &self.segments[..] } else { &[] };
        let clusters = clusters::of(usable, &self.files);
        let records = self.records.as_ref().filter(|_| self.failure.is_none());
        let groups = records.map_or_default(|it| it.groups(&self.files));
        let mut judge = Judge {
            files: &self.files,
            known,
            replay: Replay { spool: self.spool },
            checks: Default::default(),
            findings: Default::default(),
            extents: [Extent::Whole; Invariant::ALL.len()],
            counts: BTreeMap::new(),
            violated: Vec::new(),
            pictures: Vec::new(),
            limits: Limits::default(),
            problems: self.failure.into_iter().chain(self.defect).collect(),
        };

        for file in self.files.iter().filter(|it| it.is_truncated) {
            judge.limits.note("the rest of truncated files", 1, || results::shown(&file.path));
        }
        for file in records.map_or_default(|it| it.silent_files(&self.files)) {
            let name = results::shown(&file.path);
            judge.problems.extend(
                file.is_truncated.then(|| format!("{name} is truncated before any election")),
            );
            judge.limits.note("files without the library's lines", 1, || name);
        }

        let torn_max = if usable.is_empty() {
            0
        } else {
            self.files.len() as u64 + self.count / LINES_PER_TORN
        };
        match self.first_torn {
            Some(torn) if self.torn_count > torn_max => judge.problems.push(torn),
            Some(torn) => judge.limits.note("torn lines", self.torn_count, || torn),
            None => {}
        }

        let judged = clusters.iter().try_for_each(|it| judge.add(it, should_stop));
        let judged =
            judged.and_then(|()| groups.iter().try_for_each(|it| judge.add_group(it, should_stop)));
        match judged.and_then(|()| if is_drawn { judge.draw_longest(&clusters) } else { Ok(()) }) {
            Err(_) if should_stop() => {
                judge.problems.push("the check was interrupted, or its budget ran out".to_owned())
            }
            Err(error) => judge.problems.push(format!("cannot read a temporary file: {error}")),
            Ok(()) => {}
        }

        let mut pictures = std::mem::take(&mut judge.pictures);
        let mut verdict = judge.finish(self.records.is_some());
        if let Some(longest) = groups.iter().max_by_key(|it| it.lines()) {
            if pictures.is_empty() {
                pictures.push(longest.picture(Focus::default()));
            }
            verdict
                .stats
                .insert(library::LEADERS.to_owned(), library::leaders(&pictures[0]).into());
        }
        verdict.stats.insert(LINES.to_owned(), self.count.into());
        verdict.stats.insert(CLUSTERS.to_owned(), (clusters.len() + groups.len()).into());
        Some((verdict, pictures))
    }
}

impl Judge<'_> {
    fn add(&mut self, cluster: &Cluster<'_>, should_stop: &dyn Fn() -> bool) -> io::Result<()> {
        let labels = cluster.labels();
        if self.known.skips(&labels) {
            self.limits.note("clusters that --known skips", 1, || cluster.name.clone());
            let skipped = Outcome::Skipped {
                why: "--known skips all clusters that could show it".to_owned(),
            };
            Invariant::ALL.into_iter().for_each(|it| self.add_outcome(&cluster.name, it, &skipped));
            return Ok(());
        }

        let is_too_large = cluster.nodes.len() + cluster.silent.len() > NODES_MAX;
        let too_large =
            || is_too_large.then(|| format!("the state lines name more than {NODES_MAX} nodes"));
        if let Some(why) = too_large().or_else(|| cluster.mixture(self.files)) {
            self.problems.push(cluster.about(&why));
            return Ok(());
        }

        let checked = invariants::check(cluster, &mut self.replay, self.files, should_stop)?;
        self.limits.add(cluster, &checked, self.files);

        if checked.findings.iter().any(|it| it.outcome == Outcome::Valid) {
            self.problems.extend(cluster.missing_leader().map(|it| cluster.about(&it)));
        }

        let (files, is_shifted) = (self.files, checked.fields.count_from_zero());
        let is_test = cluster.parts().any(|it| it.segment.section.begins > 0);
        self.add_findings(
            &cluster.name,
            &labels,
            checked.findings,
            is_test.then_some(FORGED),
            &|violation, replay| {
                violation.why.extend(is_shifted.then_some(" (indexes are counted from 1 here)"));
                cite(cluster, &violation.events, violation.focus, replay, files)
            },
        )
    }

    fn add_group(&mut self, group: &Group<'_>, should_stop: &dyn Fn() -> bool) -> io::Result<()> {
        if should_stop() {
            return Err(io::ErrorKind::Interrupted.into());
        }

        match group.judge(&mut self.limits) {
            Ok(mut judged) => {
                let findings = std::mem::take(&mut judged.findings);
                self.add_findings(&group.name, "", findings, Some(RESTORED), &|violation, _| {
                    Ok(judged.cite(group, violation))
                })
            }
            Err(why) => {
                self.problems.push(about(&group.name, &why));
                Ok(())
            }
        }
    }

    /// Adds the results of the cluster with this name.
    fn add_findings(
        &mut self,
        name: &str,
        labels: &str,
        mut all: Vec<Judgement>,
        to_do: Option<&str>,
        cite: Cite<'_>,
    ) -> io::Result<()> {
        all.iter_mut()
            .flat_map(|it| &mut it.violations)
            .for_each(|it| it.why = about(name, &it.why));
        let is_violated = all.iter().any(|it| !it.violations.is_empty());
        if is_violated && self.known.accepts(labels, &violations(name, &all)) {
            self.limits.note("violations that --known accepts", 1, || name.to_owned());
            for judged in all.iter_mut().filter(|it| !it.violations.is_empty()) {
                judged.violations.clear();
                judged.outcome = Outcome::Skipped { why: "its violations are known".to_owned() };
            }
        }

        let mut names = Vec::new();
        for (invariant, judged) in Invariant::ALL.into_iter().zip(all) {
            let extent = &mut self.extents[invariant as usize];
            *extent = judged.extent.max(*extent);
            match judged.violations.is_empty() {
                true => self.add_outcome(name, invariant, &judged.outcome),
                false => names.push(invariant.name()),
            }
            for violation in judged.violations {
                self.add_violation(invariant, violation, to_do, cite)?;
            }
        }
        self.violated.extend((!names.is_empty()).then(|| about(name, &names.join(", "))));
        Ok(())
    }

    fn add_outcome(&mut self, name: &str, invariant: Invariant, outcome: &Outcome) {
        let mut check = unviolated(invariant.name(), outcome);
        if check.verdict == CheckVerdict::Unknown {
            check.reason = about(name, &check.reason);
            check.add_evidence(|it| it.to_do = Some(TO_DO.to_owned()));
        }

        let known = &mut self.checks[invariant as usize];
        if known.as_ref().is_none_or(|it| severity(it.verdict) < severity(check.verdict)) {
            *known = Some(check);
        }
    }

    fn add_violation(
        &mut self,
        invariant: Invariant,
        mut violation: Violation,
        to_do: Option<&str>,
        cite: Cite<'_>,
    ) -> io::Result<()> {
        let count = self.counts.entry((invariant, violation.anomaly)).or_default();
        *count += 1;
        if *count > CITED_MAX {
            return Ok(());
        }

        let Citations { sentences, picture } = cite(&mut violation, &mut self.replay)?;
        let to_do = to_do.map(str::to_owned);
        let evidence = Evidence { events: sentences, to_do, ..Evidence::default() };
        let found = finding(invariant.name(), &violation, evidence);
        self.pictures.push(Picture { finding: Some(found.clone().store()), ..picture });
        self.findings[invariant as usize].push(found);
        Ok(())
    }

    fn draw_longest(&mut self, clusters: &[Cluster<'_>]) -> io::Result<()> {
        let longest =
            clusters.iter().max_by_key(|it| it.parts().map(|it| it.segment.length).sum::<u64>());
        if let Some(cluster) =
            longest.filter(|it| self.pictures.is_empty() && it.nodes.len() <= NODES_MAX)
        {
            self.pictures
                .push(cite(cluster, &[], Focus::default(), &mut self.replay, self.files)?.picture);
        }
        Ok(())
    }

    fn finish(mut self, is_library: bool) -> RunVerdict {
        let mut checks = Vec::new();
        for ((all, extent), check) in self.findings.into_iter().zip(self.extents).zip(self.checks) {
            // Unusable lines and unjudged clusters may hide any violation.
            let extent = if self.problems.is_empty() { extent } else { Extent::Partial };
            checks.extend(
                Findings { all, examined: examined(extent) }
                    .violated()
                    .or(check.map(Checked::from)),
            );
        }

        let of_paper = checks.get(..=Invariant::StateMachineSafety as usize).unwrap_or_default();
        if self.problems.is_empty() && of_paper.iter().all(|it| it.verdict == CheckVerdict::Skipped)
        {
            self.problems.extend(of_paper.first().map(|it| it.reason.clone()));
        }

        let valid = Invariant::ALL
            .into_iter()
            .zip(&checks)
            .filter(|(_, it)| it.verdict == CheckVerdict::Valid);
        let limits = self.limits.sentences(valid.map(|(invariant, _)| invariant));
        if !self.problems.is_empty() {
            let more = self.problems.len() - 1;
            let (name, section) = if is_library {
                ("log-lines", "Logs of a Raft library")
            } else {
                (UNUSABLE, "Logs with state lines")
            };
            let mut check = unviolated(name, &Outcome::Unknown { gaps: self.problems });
            check
                .reason
                .extend((more > 0).then(|| format!(" (and {more} more: see --format json)")));
            check.add_evidence(|it| {
                it.to_do = Some(format!("See \"{section}\" in docs/reference/commands.md."))
            });
            checks.push(check.into());
        }
        checks.extend(Check::not_covered(&limits).map(Checked::from));

        let mut verdict = verdict(&self.files[0].path.display().to_string(), checks, Vec::new());
        verdict.stats.insert(VIOLATED.to_owned(), self.violated.into());
        verdict
    }
}

/// The violations of one cluster, without their evidence.
fn violations(name: &str, all: &[Judgement]) -> RunVerdict {
    let mut checks = Vec::new();
    for (invariant, judged) in Invariant::ALL.into_iter().zip(all) {
        let all = judged
            .violations
            .iter()
            .map(|it| finding(invariant.name(), it, Evidence::default()))
            .collect();
        checks.extend(Findings { all, examined: examined(judged.extent) }.violated());
    }
    verdict(name, checks, Vec::new())
}
