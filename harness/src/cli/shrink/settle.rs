//! `whitewater shrink --base`: decides whether a code change introduced a failure.
//!
//! The scenario runs on the current build and on an older one, the base. A finding that the base
//! lacks (a suspicion) may be due to chance, so it is shrunk, and its rate is measured on both
//! builds.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use judge::triage::attribution::Attribution;
use judge::triage::pair::Symptom;
use results::{Settings, exit_code};
use search::change::attribute::{Attributor, Conclusion, Visit};
use search::change::base::Base;
use search::change::pairs::{Builds, Compared};
use search::change::report::Report;
use search::executor::launcher::Launcher;
use search::shrink::job::{Job, NotReproduced};

use super::super::verdict_text::TEXT_AT;
use super::super::{Format, change_text, output};

/// Settles the target's suspicions, up to the first that is not in the base, and returns that one.
pub fn settle(job: &Job<'_>, base: &str) -> anyhow::Result<Conclusion> {
    let base = Base::prepare(base, job.prepared, job.frontend)?;
    let candidate =
        Launcher { should_stop: job.is_interrupted, optional_sites: true, ..job.launcher };
    let builds = Builds { candidate, base: &base };
    let check = job.check();
    let is_wanted = |it: &Symptom| check.as_ref().is_none_or(|check| check.matches(&it.signature));

    job.frontend.step("running it on both builds");
    let scenario = &job.target.scenario;
    let wanted_in = |run: &Compared| {
        run.pair.candidate.findings.iter().map(|it| it.symptom.clone()).find(is_wanted)
    };
    let own = builds.run(scenario).filter(|it| wanted_in(it).is_some());
    let may_excuse = own.is_some() || !scenario.op.is_empty();
    base.caveats().for_each(|it| job.frontend.note(it));

    // Another path or environment moves the schedule. Equal findings under another seed settle nothing.
    let other = || {
        job.frontend
            .step("its seed does not fail here: looking for one under which the builds differ");
        let seeds = job.seeds.clone().take_while(|_| !job.is_over(job.budget() / 2));
        let scenarios = seeds.map(|it| Settings { seed: Some(it), ..scenario.clone().unforked() });
        scenarios
            .filter_map(|it| builds.run(&it))
            .find(|it| it.pair.suspects().iter().any(is_wanted))
    };
    let missing = || NotReproduced("no seed gave a finding that the base lacks".to_owned());
    let compared = &Arc::new(own.or_else(other).ok_or_else(missing)?);

    let mut conclusion = Conclusion::equal(&wanted_in(compared).ok_or_else(missing)?);
    for (ordinal, symptom) in (1..).zip(compared.pair.suspects().iter().filter(|it| is_wanted(it)))
    {
        job.frontend
            .step("shrinking it while the base lacks the finding, and then measuring both rates");
        let mut progress = None;
        loop {
            let budget = job.budget().saturating_sub(job.began.elapsed());
            let attributor = Attributor {
                builds,
                symptom,
                ordinal,
                shrinking: budget / 2,
                budget,
                overtime: Duration::ZERO,
                is_hurried: false,
                workers: job.workers(),
                out: job.out,
            };
            Visit { conclusion, progress } = attributor.visit(compared, progress)?;
            if progress.is_none() || job.is_over(Duration::ZERO) {
                break;
            }
        }
        if conclusion.attribution != Attribution::InBase {
            return Ok(conclusion);
        }
    }

    if !may_excuse {
        conclusion.attribution = Attribution::Undecided;
        conclusion.doubt =
            Some("the base has the failure of another seed, which may be another bug".to_owned());
    }
    Ok(conclusion)
}

/// Prints the result and returns the exit code.
pub fn print(conclusion: &Conclusion, base: &str, format: Format) -> u8 {
    match format {
        Format::Json => output::print_json(conclusion),
        Format::Text => {
            let mut page = output::results_page();
            change_text::report(
                &mut page,
                &Report {
                    conclusion,
                    standing: conclusion.standing(),
                    base,
                    folder: Path::new(""),
                },
            );
            if conclusion.attribution == Attribution::InBase && conclusion.rates.base.runs == 0 {
                page.paragraph(TEXT_AT, "The base has equal findings.");
            }
            output::print(page);
        }
    }

    match conclusion.attribution {
        Attribution::InBase => exit_code::VALID,
        Attribution::Undecided => exit_code::UNKNOWN,
        Attribution::Introduced => exit_code::VIOLATION,
    }
}
