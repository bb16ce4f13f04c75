//! Measures whether a lockstep failure also occurs with other seeds, and in real time.
//!
//! A bug report states the results, because its reader will try to reproduce the failure without
//! whitewater's deterministic scheduling.

use std::time::{Duration, Instant};

use cluster::words::markdown::escaped;
use judge::signature::Signature;
use judge::triage::statistics::Rate;
use results::Settings;
use results::scenario::Mode;

use crate::executor::launcher::Launcher;
use crate::regressions::repetition::Repetition;

/// The seeds that are tried before real time, which is enough for a bug report.
pub const FEW_SEEDS: u32 = 8;
const REAL_TIME_RUNS: u32 = 2;
/// The usual time of a run before and after its workload.
const OVERHEAD: Duration = Duration::from_secs(15);

/// The results; `None` for what was not tried.
#[derive(Debug, Default)]
pub struct Trials {
    pub other_seeds: Option<Rate>,
    /// The error says why the scenario cannot run in real time.
    pub real_time: Option<Result<Rate, String>>,
}

impl Trials {
    /// Runs the trials, until the launcher's `should_stop` holds. A run in real time is slow to
    /// interrupt, so it starts only if it can end before `deadline`. Seeds are tried until
    /// the rate is measured, or up to `seeds_max`.
    pub fn of(
        launcher: &Launcher<'_>,
        scenario: &Settings,
        check: &Signature,
        seeds_max: u32,
        jobs: usize,
        deadline: Instant,
    ) -> Trials {
        let rate = |scenario: &Settings, offsets: std::ops::Range<u32>, jobs, mut rate: Rate| {
            let vary = |offset: u32| {
                // Shrinking has selected the scenario with the seeds just above its own.
                let seed =
                    Some(scenario.seed.unwrap_or_default().wrapping_add(u64::from(offset) << 16));
                ((), Settings { seed, ..scenario.clone().unforked() })
            };
            let is_real = scenario.mode != Mode::Lockstep;
            let length = if is_real { scenario.time_limit.0 + OVERHEAD } else { Duration::ZERO };
            let scenarios = offsets.take_while(|_| Instant::now() + length < deadline).map(vary);
            let repetition = Repetition { launcher: *launcher, workers: jobs };
            repetition.recurrences(check, scenarios, |(), has_failed| {
                has_failed.into_iter().for_each(|it| rate.add(it));
                !rate.is_measured()
            });
            rate
        };

        if scenario.mode != Mode::Lockstep {
            let real_time = Some(Ok(rate(scenario, 0..REAL_TIME_RUNS, 1, Rate::default())));
            return Trials { other_seeds: None, real_time };
        }

        // Most seeds come last, so that a short budget still reaches real time.
        let half = 1 + FEW_SEEDS.min(seeds_max / 2);
        let first = rate(scenario, 1..half, jobs, Rate::default());

        // Real-time trials are slow, and a bug enabled by `--bug` is not reported upstream.
        let real_time = scenario.bug.is_empty().then(|| {
            let in_mode = |mode| {
                let Settings { disk, date, .. } = Settings::of_mode(mode);
                let real = Settings { mode, disk, date, ..scenario.clone().unforked() };
                launcher
                    .prepared
                    .for_scenario(real.clone())
                    .map(|_| real)
                    .map_err(|it| it.to_string())
            };
            let real = in_mode(Mode::Tcp).or_else(|why| in_mode(Mode::Stdio).map_err(|_| why))?;
            Ok(rate(&real, 0..REAL_TIME_RUNS, 1, Rate::default()))
        });

        Trials { other_seeds: Some(rate(scenario, half..seeds_max + 1, jobs, first)), real_time }
    }

    /// The result in real time, as a sentence.
    pub fn in_real_time(&self) -> String {
        match &self.real_time {
            Some(Ok(Rate { runs: runs @ 1.., failed })) => {
                format!("In real time, it fails in {failed} of {runs} runs.")
            }
            Some(Err(why)) => format!("It cannot be tried in real time: {why}."),
            _ => "It was not measured in real time.".to_owned(),
        }
    }

    /// Both results, as Markdown.
    pub(super) fn sentences(&self) -> String {
        let seeds = match self.other_seeds {
            Some(Rate { runs: runs @ 1.., failed }) => format!(
                "On a simulated network and clock, the same steps fail with {failed} of {runs} other \
                 seeds. A seed determines the thread schedule and the latencies."
            ),
            _ => "It was not measured with other seeds.".to_owned(),
        };
        format!("{seeds} {}", escaped(&self.in_real_time()))
    }
}
