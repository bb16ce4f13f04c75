//! Judges a standalone history file, inferring its checker if none is named.

use std::sync::Arc;
use std::time::Duration;

use checker::model::ModelKind;
use checker::transactions::{Level, Requirement};
use checker::value::Value;
use checker::workload_checkers::CheckerKind;
use results::history::HistorySource;
use results::{Check, CheckVerdict, RunVerdict};

use super::findings::Entries;
use super::findings::Extent;
use super::model::Model;
use super::object::initial_value;
use super::quiescence::QuiescentReads;
use super::tally::Origin;
use super::transactions::{self, Kind};
use super::wrapped_reads::{self, Returned};
use super::{
    activity, ambiguous_model, coverage, durability, events, maelstrom, merge, message_stream,
    object, revisioned, split, workload_checks, workload_detection,
};
use crate::finding::Checked;
use crate::watch::Watch;
use crate::{CheckerChoice, HistoryJudged, HistoryRules, Init, JudgeError, Options, add_duration};

/// Judges a history file that is not part of a run.
///
/// # Errors
/// [`JudgeError`].
pub fn history_file(
    source: &HistorySource,
    rules: &HistoryRules,
    options: Options,
) -> Result<RunVerdict, JudgeError> {
    let mut judged = judge(source, rules, options)?;
    let is_undecided = judged.checks.iter().any(|it| it.verdict == CheckVerdict::Unknown);
    if !is_undecided && !judged.is_violated() {
        judged.checks.extend(judged.tally.observation.lack(rules.min_ok).map(Checked::from));
    }
    Ok(judged.into_verdict(source))
}

/// The same, with typed results. It demands no observation, because the history may be one of
/// several that the test commands of a run wrote.
pub fn judge(
    source: &HistorySource,
    rules: &HistoryRules,
    options: Options,
) -> Result<HistoryJudged, JudgeError> {
    let watch = Watch::start(options.limits.unwrap_or_default(), options.at_once);
    let source = &source.with_late_replies()?.peeked(&watch.for_reader())?;
    let judged = judge_source(source, rules, options, &watch)?;

    // The check may have used up its budget.
    let watch = Watch::start(options.limits.unwrap_or_default(), options.at_once);
    if !judged.is_violated() || !source.may_end_within_a_value(&watch.for_reader()) {
        return Ok(judged);
    }

    // A violation counts only if it does not depend on a value that may be incomplete.
    let shorter = source.filtered(&watch.for_reader(), |line| line.ends_with(b"\n"))?;
    let mut rest = judge_source(&shorter, rules, options, &watch)?;
    if rest.is_violated() {
        return Ok(judged);
    }

    let reason =
        "only the last line shows a violation, but it has no newline, so its value may be cut off";
    let doubt = Check::new("completed", CheckVerdict::Unknown, reason);
    rest.checks.push(doubt.with_advice("If the line is complete, end it with a newline.").into());
    Ok(rest)
}

fn judge_source(
    source: &HistorySource,
    rules: &HistoryRules,
    options: Options,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    let rules = &revisioned::select(source, rules, watch);
    let (init, level) = (rules.init.as_ref(), rules.level);
    let Options { verify, every_key, .. } = options;
    let file = HistoryFile { source, init, level, verify, every_key, watch };
    let judged = match rules.model {
        Some(model) => file.judge_with(model)?,
        None => match maelstrom::Test::of(source, watch) {
            Some(maelstrom::Test { aborted: Some(reason), .. }) => {
                let checks = vec![Check::new("activity", CheckVerdict::Unknown, reason).into()];
                let (failures, tally, stats) = Default::default();
                return Ok(HistoryJudged { checks, failures, tally, extent: Extent::Whole, stats });
            }
            Some(test) => file.judge_maelstrom_test(&test)?,
            None => file.judge_workloads()?,
        },
    };
    Ok(conclude(rules, judged, watch))
}

/// A violation already decides a file's verdict, so the search for more is brief: it takes this
/// long, in histories of this many operations.
const OTHER_KEYS_TIME: Duration = Duration::from_secs(2);
const REREAD_MAX: u64 = 100_000;

const MULTI_REGISTER: Model = Model::Standard(ModelKind::MultiRegister);

/// A history with the flags that apply to every model.
#[derive(Clone, Copy)]
struct HistoryFile<'a> {
    source: &'a HistorySource,
    init: Option<&'a Init>,
    level: Option<Requirement>,
    verify: bool,
    every_key: bool,
    watch: &'a Arc<Watch>,
}

impl HistoryFile<'_> {
    fn judge_with(self, model: CheckerChoice) -> Result<HistoryJudged, JudgeError> {
        let HistoryFile { source, init, level, verify, watch, .. } = self;
        let refused = |problem: String| Err(events::refused(source, &problem));
        match (model, level) {
            (CheckerChoice::ListAppend | CheckerChoice::RwRegister, _) => {
                let (kind, returned) = match model {
                    CheckerChoice::ListAppend => (Kind::Lists, Returned::Elements),
                    _ => (Kind::Registers, Returned::Value),
                };
                let level = level.unwrap_or_default();
                let judged =
                    transactions::judge(source, kind, level, init, verify, Origin::File, watch)?;
                Ok(wrapped_reads::qualify(judged, source, returned, watch))
            }
            (_, Some(level)) => {
                refused(format!("--consistency {level} is for transactions, not for {model}"))
            }
            (CheckerChoice::Object(model), _) => self.judge_object(Some(model)),
            (CheckerChoice::Revisioned, _) => {
                revisioned::judge(source, init, verify, Origin::File, watch)
            }
            (CheckerChoice::Stream, _) => message_stream::judge(source, init, Origin::File, watch),
            (CheckerChoice::WriteVerify, _) if init.is_some() => {
                refused(format!("{model} takes no --init"))
            }
            (CheckerChoice::WriteVerify, _) => durability::judge(source, None, Origin::File, watch),
            (CheckerChoice::Workload(question), _) => {
                let judged = workload_checks::judge(source, question, init, Origin::File, watch)?;
                let returned = match question {
                    CheckerKind::SetFull | CheckerKind::GSet => Returned::Elements,
                    CheckerKind::TotalQueue => Returned::Value,
                    _ => return Ok(judged),
                };
                Ok(wrapped_reads::qualify(judged, source, returned, watch))
            }
        }
    }

    /// Judges a stored Maelstrom test by its own options. `--consistency` overrides them.
    fn judge_maelstrom_test(self, test: &maelstrom::Test) -> Result<HistoryJudged, JudgeError> {
        let asked = self.level.unwrap_or_default();
        let weakest = asked.or(Level::ReadUncommitted.into());
        let mut judged = match (test.model, &test.levels) {
            (CheckerChoice::Object(_) | CheckerChoice::Workload(_), _) => {
                HistoryFile { level: None, ..self }.judge_with(test.model)?
            }
            _ if weakest == asked => self.judge_with(test.model)?,
            (_, Some(levels)) if *levels == asked.levels() => self.judge_inferred()?,
            (_, Some(levels)) => {
                HistoryFile { level: Some(Requirement::new(levels, asked.waivers)), ..self }
                    .judge_with(test.model)?
            }
            (_, None) => {
                let strict = self.judge_inferred()?;
                let weak = HistoryFile { level: Some(weakest), ..self };
                match strict.is(CheckVerdict::Violation)
                    && !weak.judge_with(test.model)?.is(CheckVerdict::Violation)
                {
                    true => ambiguous_model::disagree(
                        strict,
                        "--consistency strict-serializable",
                        "--consistency read-uncommitted",
                    ),
                    false => strict,
                }
            }
        };

        // Maelstrom's checker accepts registers that start at 0, although its workload asks for
        // nil.
        let zero = Init::Same(0.into());
        if test.model == CheckerChoice::RwRegister
            && self.init.is_none()
            && judged.is(CheckVerdict::Violation)
            && (HistoryFile { init: Some(&zero), ..self })
                .judge_maelstrom_test(test)?
                .is(CheckVerdict::Valid)
        {
            judged = ambiguous_model::disagree(judged, "--init null", "--init 0");
        }

        judged.checks.extend(test.activity(self.source, self.watch).map(Checked::from));
        Ok(judged)
    }

    /// Judges each workload of the history by its own checker.
    fn judge_workloads(self) -> Result<HistoryJudged, JudgeError> {
        let parts =
            self.init.is_none().then(|| split::workloads(self.source, &self.watch.for_reader()));
        let has_transactions =
            |it: &split::Workload| transactions::kind(&it.source, self.watch).is_some();
        let parts =
            parts.flatten().filter(|all| self.level.is_none() || all.iter().any(has_transactions));
        let Some(parts) = parts else { return self.judge_inferred() };

        let judge = |part: split::Workload| {
            let level = self.level.filter(|_| has_transactions(&part));
            let file = HistoryFile { source: &part.source, level, ..self };
            Ok((
                part.name,
                part.model.map_or_else(|| file.judge_inferred(), |it| file.judge_with(it))?,
            ))
        };
        parts
            .into_iter()
            .map(judge)
            .collect::<Result<_, _>>()
            .map(merge::merge)
            .or_else(|_: JudgeError| self.judge_inferred())
    }

    /// Infers the checker from the operations.
    fn judge_inferred(self) -> Result<HistoryJudged, JudgeError> {
        if let Some(model) = workload_detection::detect(self.source, self.watch) {
            return Ok(self.against_weaker(model, self.judge_with(model)?));
        }
        let has_level = self.level.is_some();
        match transactions::kind(self.source, self.watch) {
            Some(Kind::Lists) => self.judge_with(CheckerChoice::ListAppend),
            // Without a level, register transactions are checked for linearizability.
            Some(Kind::Registers) if has_level => self.judge_with(CheckerChoice::RwRegister),
            Some(_) if self.init.is_some_and(Init::needs_rw_register) => {
                let judged = self.judge_with(CheckerChoice::RwRegister)?;
                // `rw-register` is undecided if a value is written twice, because it cannot tell
                // which write a read observed. Try `multi-register` then.
                let is_undecided = judged.is(CheckVerdict::Unknown)
                    && self.init != Some(&Init::Unknown)
                    && !judged.tally.lacks_invocations;
                let second =
                    is_undecided.then(|| self.judge_object(Some(MULTI_REGISTER)).ok()).flatten();
                Ok(second.filter(|it| !it.is(CheckVerdict::Unknown)).unwrap_or(judged))
            }
            Some(Kind::Either) if has_level => self.judge_with(CheckerChoice::ListAppend),
            // The budget ended before the first operation, so either checker answers `unknown`.
            None if has_level && self.watch.ended().is_some() => {
                self.judge_with(CheckerChoice::RwRegister)
            }
            None if has_level => {
                let problem = match self.source.is_lasting() {
                    true => {
                        // A malformed line also hides the kind of the operations.
                        events::count(self.source, Origin::File, self.watch)?;
                        "--consistency is for transactions, but the history has other operations"
                    }
                    false => {
                        "for long piped input, --consistency also needs --model list-append or \
                        rw-register"
                    }
                };
                Err(events::refused(self.source, &problem))
            }
            _ => self.judge_object(None),
        }
    }

    fn judge_object(self, model: Option<Model>) -> Result<HistoryJudged, JudgeError> {
        let init = match self.init {
            Some(init @ Init::Same(value))
                if model == Some(MULTI_REGISTER)
                    && init.needs_rw_register()
                    && self.source.is_lasting() =>
            {
                let keys = transactions::keys(self.source, self.watch).into_iter();
                Some(Init::Same(Value::list(keys.map(|key| Value::list([key, value.clone()])))))
            }
            init => init.cloned(),
        };

        let request = object::CheckRequest {
            source: self.source,
            model,
            init,
            faults: None,
            verify: self.verify,
            claim: None,
            is_of_run: false,
            reads_within: None,
        };
        let mut found = object::judge(&request, self.watch)?;
        if self.every_key {
            found.check_other_keys(&request, self.watch);
        } else if !found.violations().is_empty() && found.tally.invoked <= REREAD_MAX {
            found.check_other_keys(&request, &self.watch.within(OTHER_KEYS_TIME));
        }

        let (mut checks, failures) = found.checks(self.watch, &Entries::new());
        if let Some(hint) = initial_value::hint(&request, &found, self.watch) {
            checks[0].add_note(&hint);
        }
        checks.extend(Check::not_covered(&found.not_covered()).map(Checked::from));

        let mut stats = found.stats();
        if found.verdict.is_some() {
            stats.insert("model".to_owned(), found.model.name().into());
        }
        let mut judged =
            HistoryJudged { checks, failures, tally: found.tally, extent: found.extent, stats };
        if !found.has_other_results {
            let returned = match found.model {
                Model::Standard(ModelKind::Set | ModelKind::Log) => Returned::Elements,
                Model::Standard(ModelKind::KvAppend) => Returned::Appended,
                _ => Returned::Value,
            };
            judged = wrapped_reads::qualify(judged, self.source, returned, self.watch);
        }

        // Select a second checker for the observations that the model ignores.
        let second = found.ignored.and_then(|event| match found.model {
            Model::Standard(ModelKind::Mutex) => event.value.as_int().map(|_| CheckerKind::Lock),
            Model::Standard(ModelKind::Queue) => Some(CheckerKind::TotalQueue),
            _ => None,
        });
        let inferred = CheckerChoice::Object(found.model);
        Ok(
            match (
                model,
                second.filter(|_| judged.is(CheckVerdict::Valid) && self.source.is_lasting()),
            ) {
                (Some(_), _) => judged,
                (None, Some(second)) => self.check_ignored(inferred, judged, second),
                (None, None) => self.against_weaker(inferred, judged),
            },
        )
    }

    /// Checks the observations that an inferred model ignored, after that model found no violation.
    fn check_ignored(
        self,
        model: CheckerChoice,
        mut judged: HistoryJudged,
        question: CheckerKind,
    ) -> HistoryJudged {
        match self.judge_with(CheckerChoice::Workload(question)) {
            Ok(second) if second.is(CheckVerdict::Violation) => ambiguous_model::disagree(
                second,
                &format!("--model {question}"),
                &format!("--model {model}"),
            ),
            Ok(second) if question == CheckerKind::Lock => {
                judged.checks.retain(|check| check.name != Check::NOT_COVERED);
                judged.checks.extend(second.checks);
                judged
            }
            _ => judged,
        }
    }

    /// Downgrades a violation of an inferred model to `unknown` if a weaker model fits and is not
    /// violated.
    fn against_weaker(self, model: CheckerChoice, judged: HistoryJudged) -> HistoryJudged {
        if !judged.is(CheckVerdict::Violation) {
            return judged;
        }
        let is_bank = model == CheckerChoice::Workload(CheckerKind::Bank) && self.init.is_none();
        let (init, flag) =
            if is_bank { (Some(&Init::Unknown), " --init unknown") } else { (self.init, "") };
        let mut weaker = ambiguous_model::weaker(model).iter();
        match weaker
            .find(|weaker| HistoryFile { init, verify: false, ..self }.may_satisfy(**weaker))
        {
            Some(weaker) => ambiguous_model::disagree(
                judged,
                &format!("--model {model}"),
                &format!("--model {weaker}{flag}"),
            ),
            None => judged,
        }
    }

    fn may_satisfy(self, model: CheckerChoice) -> bool {
        if !self.source.is_lasting() {
            return true;
        }
        let Ok(judged) = self.judge_with(model) else { return false };
        // If the checker is undecided, its model fits only if it knows all of the history's
        // operations, and the history ends with quiescent reads.
        let fits = || match model {
            CheckerChoice::Workload(question) => {
                workload_detection::fits(question, self.source, self.watch)
                    && QuiescentReads::new(self.source, self.watch).has_any()
            }
            _ => true,
        };
        judged.is(CheckVerdict::Valid)
            || judged.is(CheckVerdict::Unknown) && (fits() || self.watch.ended().is_some())
    }
}

/// Adds the checks that apply to every model.
fn conclude(rules: &HistoryRules, judged: HistoryJudged, watch: &Watch) -> HistoryJudged {
    let HistoryJudged { mut checks, tally, mut stats, .. } = judged;
    coverage::qualify(&mut checks, &tally);
    let (ok, invoked) = (tally.ok, tally.invoked);
    let is_valid = checks[0].verdict == CheckVerdict::Valid;
    checks.extend(
        activity::lack_of_successes(ok, invoked, rules.min_ok, is_valid).map(Checked::from),
    );
    if tally.is_truncated {
        let reason = "the compressed file is truncated: only its readable prefix was checked";
        checks.push(Check::new("completed", CheckVerdict::Unknown, reason).into());
    } else if let Some(line) = tally.torn_line.filter(|_| invoked == 0) {
        // A damaged first record also hides the format of those that follow.
        let reason =
            format!("the record at line {line} is not closed, and no operation precedes it");
        checks.push(Check::new("completed", CheckVerdict::Unknown, reason).into());
    }
    add_duration(&mut stats, watch.began().elapsed());
    HistoryJudged { checks, stats, ..judged }
}
