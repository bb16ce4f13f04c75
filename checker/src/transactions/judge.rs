//! Combines the checks into a verdict for each isolation level.

use super::checks::acyclicity::Cycles;
use super::checks::views::{CheckResult, VisibilityChecks};
use super::checks::{patterns, unmask};
use super::cycles::ShouldStop;
use super::findings::{Finding, of_anomaly, of_cycles};
use super::history::record::{Record, Status};
use super::levels::anomalies::{Anomaly, Occurrence};
use super::levels::definition::{ATOMIC, Definition, Pattern, Visibility};
use super::levels::isolation::Isolation;
use super::levels::level::{CycleClass, Dependencies, Order, all_classes};
use super::levels::requirement::{Requirement, Waivers};
use super::schedule::{Witness, level_of};
use super::versions::Versions;
use super::violation::Violation;

/// The verdict on a history for one level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// The requested level.
    pub level: Isolation,
    /// Whether the level holds; `None` if undecided, for the reason in `doubt`.
    pub holds: Option<bool>,
    /// The strongest levels that hold, none of which implies another. Empty if none holds, or if
    /// `doubt` concerns all levels.
    pub strongest: Vec<Isolation>,
    /// The anomalies that decide the verdict, most severe first. They may mask others: see
    /// [`Assessment::violations`].
    pub findings: Vec<Finding>,
    /// Why the absence of findings is inconclusive.
    pub doubt: Option<String>,
    /// The numbers of committed, aborted and indeterminate transactions.
    pub counts: [u64; 3],
    /// The number of keys.
    pub keys: u64,
}

/// The result for one level of a [`Requirement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// The verdict with the waivers applied. Its `strongest` levels hold without any waiver.
    pub judgement: Judgement,
    /// Examples of the waived anomalies that the level proscribes.
    pub waived: Vec<Finding>,
    /// The parts of the level that were not checked.
    pub not_covered: Vec<String>,
    /// If there is a finding `no-order`: the order that it assumes, which its name does not tell.
    pub no_order_under: Option<Order>,
    /// The schedule that proves the level for registers, if there is one and the requirement
    /// wants it.
    pub witness: Option<Witness>,
    /// The findings of the verdict. With [`Requirement::wants_each_kind`]: one for each kind of
    /// anomaly in the history, the earliest first.
    pub violations: Vec<Violation>,
    /// Why `violations` may lack a kind of anomaly, although the requirement wants each.
    pub unexamined: Option<String>,
    /// Whether `violations` omits later cycles that resemble a listed one, on the same keys.
    pub omits_variants: bool,
    /// The cycle classes that are not known to hold.
    pub(super) open_classes: Vec<CycleClass>,
}

/// Checks each required level. The strongest levels that hold are chosen from `all`.
pub(super) fn judge(
    versions: &dyn Versions,
    requirement: Requirement,
    all: &[Isolation],
    should_stop: ShouldStop<'_>,
) -> Vec<Assessment> {
    let levels = requirement.levels();
    let required = Vec::from_iter(levels.iter().map(|level| Definition::of(*level).acyclic));
    let cycles = Cycles::new(versions, &required, should_stop);
    let occurrences = first_occurrences(versions, all_classes().any(|it| cycles.is_open(it)));
    let (views, waivers) = (VisibilityChecks::new(versions, should_stop), requirement.waivers);
    let mut judge =
        Judge { versions, should_stop, waivers, occurrences, cycles, views, holding: Vec::new() };
    for &level in all {
        if judge.holds(level) {
            judge.holding.push(level);
        }
    }
    levels.into_iter().map(|level| judge.assess(level, requirement.wants_witness)).collect()
}

/// The first occurrence of each non-cycle anomaly. A lost update implies a cycle.
fn first_occurrences(versions: &dyn Versions, may_have_cycles: bool) -> Vec<Occurrence> {
    let mut first: [Option<Occurrence>; Anomaly::ALL.len()] = Default::default();
    let mut report = |occurrence: Occurrence| {
        let known = first[occurrence.anomaly as usize].get_or_insert(occurrence);
        if occurrence.transaction < known.transaction {
            *known = occurrence;
        }
    };
    versions.anomalies(&mut report);
    if may_have_cycles {
        versions.lost_updates(&mut report);
    }

    // A fuzzy read is an internal anomaly, too.
    if let Some(fuzzy) = first[Anomaly::FuzzyRead as usize] {
        first[Anomaly::Internal as usize]
            .get_or_insert(Occurrence { anomaly: Anomaly::Internal, ..fuzzy });
    }
    first.into_iter().flatten().collect()
}

/// The analysis that all levels share.
struct Judge<'a> {
    versions: &'a dyn Versions,
    should_stop: ShouldStop<'a>,
    waivers: Waivers,
    occurrences: Vec<Occurrence>,
    cycles: Cycles<'a>,
    views: VisibilityChecks<'a>,
    holding: Vec<Isolation>,
}

/// The findings for one level so far.
#[derive(Default)]
struct LevelFindings {
    findings: Vec<Finding>,
    waived: Vec<Finding>,
    not_covered: Vec<String>,
    doubt: Option<&'static str>,
    no_order_under: Option<Order>,
}

impl LevelFindings {
    fn add(&mut self, finding: Finding, is_waived: bool) {
        if !is_waived {
            self.findings.push(finding);
        } else if self.waived.iter().all(|known| known.name != finding.name) {
            self.waived.push(finding);
        }
    }

    /// Adds the result of a check that stops at its first finding. `is_moot` means that every
    /// possible finding of the check is waived.
    fn add_result(&mut self, result: CheckResult, waivers: Waivers, is_moot: bool) {
        let doubt = match result {
            CheckResult::Holds => return,
            CheckResult::Undecided if self.waived.is_empty() => UNDECIDED,
            CheckResult::Undecided => MASKED,
            CheckResult::Violated(finding) if is_moot || waivers.contains(&finding.name) => {
                self.add(finding, true);
                MASKED
            }
            CheckResult::Violated(finding) => return self.add(finding, false),
        };
        self.doubt = self.doubt.or((!is_moot).then_some(doubt));
    }
}

impl Judge<'_> {
    fn is_implied(&self, level: Isolation) -> bool {
        self.holding.iter().any(|other| other.implies(level))
    }

    /// Whether one of [`Isolation::ALL`] holds without waivers.
    fn holds(&self, level: Isolation) -> bool {
        let Definition { acyclic, visibility, .. } = Definition::of(level);
        !self.occurrences.iter().any(|occurrence| occurrence.anomaly.is_forbidden(level))
            && !self.cycles.is_open(acyclic)
            && (self.is_implied(level)
                || visibility.iter().all(|scope| self.views.check(*scope) == CheckResult::Holds))
    }

    /// The findings by the level's own definition.
    fn examine(&self, level: Isolation) -> LevelFindings {
        let (mut found, definition) = (LevelFindings::default(), Definition::of(level));
        if !self.is_implied(level) {
            self.add_anomalies(level, &mut found);
            let anomalies = found.findings.len();
            self.add_cycles(&definition, &mut found);
            if found.findings.len() == anomalies {
                self.add_visibility(&definition, &mut found);
            }
            found.not_covered.extend(definition.unobservable.map(str::to_owned));
        }
        found
    }

    /// Adds the findings of a weaker level, or else the result of the exhaustive search. The
    /// former name the anomaly, and are shorter.
    fn add_refutation(&self, level: Isolation, found: &mut LevelFindings) {
        // A pattern would report a waived lost update under the name of its cycle.
        let waives_lost_updates = self.waivers.contains(Anomaly::LostUpdate.name());
        let weaker = Isolation::all()
            .filter(|it| *it != level && level.implies(*it))
            .filter(|it| !waives_lost_updates || Definition::of(*it).pattern.is_none())
            .take_while(|_| !(self.should_stop)());
        let mut findings = weaker.map(|it| self.examine(it).findings);
        found.findings = findings.find(|it| !it.is_empty()).unwrap_or_default();
        if !found.findings.is_empty() {
            return;
        }

        let definition = Definition::of(level);
        let refuted = self.cycles.refuted.iter().filter(|it| definition.forbids(it.class));
        let Some(refuted) = refuted.min_by_key(|it| it.order()) else { return };

        // Without a valid order, there is a cycle of unknown kind. The user may have waived it.
        if !self.waivers.may_cover_unknown_cycle() {
            found.findings.push(refuted.finding.clone());
            found.no_order_under = Some(refuted.order());
        }
    }

    /// A schedule does not explain the reads of an anomaly, even if the level allows it.
    fn witness(&self, level: Isolation) -> Option<Witness> {
        let mut schedules = self.cycles.schedules.iter().map(|(class, it)| (level_of(*class), it));
        let (proved, actions) = schedules.find(|(it, _)| Isolation::from(*it).implies(level))?;
        self.occurrences.is_empty().then(|| Witness::new(self.versions, proved, actions))
    }

    fn assess(&self, level: Isolation, wants_witness: bool) -> Assessment {
        let record = self.versions.record();
        let mut found = self.examine(level);
        if found.findings.is_empty() && found.doubt.is_some() {
            self.add_refutation(level, &mut found);
        }

        let LevelFindings { findings, waived, not_covered, no_order_under, .. } = found;
        let not_judged = unchecked_reads(record).or_else(|| ambiguity(record));
        let is_strongest = |one: &Isolation| {
            not_judged.is_none() && !self.holding.iter().any(|it| it != one && it.implies(*one))
        };
        let strongest = self.holding.iter().copied().filter(is_strongest).collect();
        let doubt = not_judged.or(found.doubt.map(str::to_owned));
        let holds = match (findings.is_empty(), &doubt) {
            (false, _) => Some(false),
            (true, Some(_)) => None,
            (true, None) => Some(true),
        };
        let witness = if wants_witness && holds == Some(true) { self.witness(level) } else { None };

        let count = |status| record.transactions.iter().filter(|one| one.status == status).count();
        let counts =
            [Status::Committed, Status::Aborted, Status::Unknown].map(|it| count(it) as u64);
        let keys = record.keys.len() as u64;
        let violations = findings.iter().map(|it| self.locate(it)).collect();
        let open_classes = all_classes().filter(|it| self.cycles.is_open(*it)).collect();
        let judgement = Judgement { level, holds, strongest, findings, doubt, counts, keys };
        Assessment {
            judgement,
            waived,
            not_covered,
            no_order_under,
            witness,
            violations,
            unexamined: None,
            omits_variants: false,
            open_classes,
        }
    }

    fn locate(&self, finding: &Finding) -> Violation {
        let record = self.versions.record();
        let occurrence = self.occurrences.iter().find(|it| it.anomaly.name() == finding.name);
        let key = occurrence.map(|it| record.codes.value(record.keys[it.key as usize].code));
        Violation::new(finding.clone(), key)
    }

    fn add_anomalies(&self, level: Isolation, found: &mut LevelFindings) {
        for occurrence in self.occurrences.iter().filter(|it| it.anomaly.is_forbidden(level)) {
            let fuzzy = Occurrence { anomaly: Anomaly::FuzzyRead, ..*occurrence };
            let is_fuzzy =
                occurrence.anomaly == Anomaly::Internal && self.occurrences.contains(&fuzzy);
            let anomaly = if is_fuzzy { fuzzy.anomaly } else { occurrence.anomaly };
            let is_waived = self.waivers.contains(anomaly.name());
            if is_fuzzy && is_waived {
                continue;
            }
            found.add(of_anomaly(self.versions, *occurrence), is_waived);
            match anomaly {
                _ if !is_waived => {}
                // Without a version order, the dependencies on the key are unknown.
                Anomaly::IncompatibleOrder => found.doubt = Some(MASKED),
                Anomaly::LostUpdate => {}
                _ if self.versions.record().has_registers => {
                    let name = anomaly.name();
                    found.not_covered.push(format!("cycles through the reads that show {name}"));
                }
                _ => {}
            }
        }
    }

    fn add_cycles(&self, definition: &Definition, found: &mut LevelFindings) {
        let Judge { versions, waivers, should_stop, .. } = *self;
        let cycles = &self.cycles;
        for (class, proof) in cycles.known.iter().filter(|it| definition.forbids(it.0)) {
            let mut finding = of_cycles(versions, proof, *class);
            if waivers.contains(Anomaly::LostUpdate.name())
                && proof.iter().all(|it| unmask::is_lost_update(versions.record(), &it.edges))
            {
                Anomaly::LostUpdate.name().clone_into(&mut finding.name);
            }
            let is_waived = waivers.contains(&finding.name);
            found.add(finding, is_waived);
        }
        if cycles.known.iter().any(|it| definition.forbids(it.0))
            || waivers.cover(definition.acyclic)
            || waivers.has_cycles() && cycles.is_refuted(definition.acyclic)
        {
            if found.findings.is_empty() {
                let result = unmask::judge(versions, cycles, definition, waivers, should_stop);
                found.add_result(result, waivers, false);
            }
        } else if cycles.unproved.contains(&definition.acyclic) {
            let allows_dirty_reads = matches!(definition.acyclic, (Dependencies::Writes, _));
            found.doubt.get_or_insert(if allows_dirty_reads { DIVERGENT } else { UNDECIDED });
        }
        if definition.undecided_if_cyclic.is_some_and(|class| cycles.violate(class)) {
            found.doubt = Some(PARTLY_PROSCRIBED);
        }
    }

    fn add_visibility(&self, definition: &Definition, found: &mut LevelFindings) {
        let waivers = self.waivers;
        for &scope in definition.visibility {
            found.add_result(self.views.check(scope), waivers, waivers.cover_single(scope.order()));
            // A waived session anomaly may mask a fractured read.
            if found.doubt == Some(MASKED)
                && found.findings.is_empty()
                && matches!(scope, Visibility::Atomic(_))
            {
                found.add_result(self.views.check(ATOMIC), waivers, false);
            }
        }
        let Some(pattern) = definition.pattern.filter(|_| found.findings.is_empty()) else {
            return;
        };
        let covers = |dependencies| waivers.cover((dependencies, Order::Any));
        let is_moot = match pattern {
            Pattern::Single | Pattern::Monotonic | Pattern::Conflict => {
                waivers.cover_single(Order::Any)
            }
            Pattern::Prefix => covers(Dependencies::Snapshots),
            Pattern::Update => covers(Dependencies::Snapshots) && covers(Dependencies::All),
        };
        found.add_result(
            patterns::judge(self.versions, pattern, self.should_stop),
            waivers,
            is_moot,
        );
    }
}

pub(super) const MASKED: &str = "only waived anomalies were found, but others behind them could not be ruled \
    out: check a level that allows the waived ones";

pub(super) const DIVERGENT: &str =
    "reads disagree about the order of committed appends, so G0 cannot be ruled out";

pub(super) const PARTLY_PROSCRIBED: &str = "the history has a G0-process or G1c-process cycle, and this level proscribes only some of those";

/// The doubt when neither a cycle nor a valid order was found.
pub(super) const UNDECIDED: &str =
    "neither an anomaly nor a valid order of the transactions was found";

/// A reason why no level can be proved to hold: a key has more branches than are kept.
pub(super) fn unchecked_reads(record: &Record) -> Option<String> {
    let key = record.codes.value(record.unjudged()?.code);
    Some(format!("{key} has too many reads with incompatible orders, so not all were checked"))
}

/// A reason why no level can be proved to hold: a value does not identify its writer.
pub(super) fn ambiguity(record: &Record) -> Option<String> {
    let element = record.elements.iter().find(|element| element.is_ambiguous)?;
    let lines = record.transactions[element.transaction as usize].lines;
    let value = record.codes.value(element.code);
    Some(format!(
        "{value} is written twice under the same key, or is also its initial value (line {}), so it \
         is unknown which of the two was read",
        lines[0]
    ))
}
