//! Run counts, failure rates and confidence intervals, shared by all searches.

use results::Overall;
use serde::{Deserialize, Serialize};

/// Runs by verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// All runs, including valid ones.
    pub runs: u64,
    /// Runs with a violation.
    pub failed: u64,
    pub undecided: u64,
    pub harness_failed: u64,
}

impl Counts {
    pub fn add(&mut self, verdict: Overall) {
        self.runs += 1;
        match verdict {
            Overall::Valid => {}
            Overall::Violation => self.failed += 1,
            Overall::Unknown => self.undecided += 1,
            Overall::HarnessFailure => self.harness_failed += 1,
        }
    }

    pub fn by_verdict(self) -> [(Overall, u64); 4] {
        [
            (Overall::Valid, self.runs - self.failed - self.undecided - self.harness_failed),
            (Overall::Violation, self.failed),
            (Overall::Unknown, self.undecided),
            (Overall::HarnessFailure, self.harness_failed),
        ]
    }
}

/// How many conclusive runs had a particular failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    pub failed: u32,
    pub runs: u32,
}

impl Rate {
    pub fn add(&mut self, has_failed: bool) {
        self.failed += u32::from(has_failed);
        self.runs += 1;
    }

    /// Whether the sample is large enough to stop measuring. Its relative error depends on the number
    /// of failures.
    pub fn is_measured(self) -> bool {
        self.failed >= 12
    }

    /// Merges two samples.
    #[must_use]
    pub fn and(self, other: Rate) -> Rate {
        Rate {
            failed: self.failed.saturating_add(other.failed),
            runs: self.runs.saturating_add(other.runs),
        }
    }

    pub fn share(self) -> f64 {
        f64::from(self.failed) / f64::from(self.runs.max(1))
    }

    /// The p-value of this rate being so far above a `lower` one.
    pub(crate) fn chance_above(self, lower: Rate) -> f64 {
        fisher((self.failed, self.runs), (lower.failed, lower.runs))
    }

    /// The 95% confidence interval of the share.
    pub fn interval(self) -> (f64, f64) {
        wilson(self.failed, self.runs)
    }

    /// The interval as text: `95% confidence interval 60 to 98%`.
    pub fn interval_text(self) -> String {
        let (low, high) = self.interval();
        format!("95% confidence interval {:.0} to {:.0}%", low * 100.0, high * 100.0)
    }
}

impl FromIterator<bool> for Rate {
    fn from_iter<I: IntoIterator<Item = bool>>(failures: I) -> Rate {
        let mut rate = Rate::default();
        failures.into_iter().for_each(|has_failed| rate.add(has_failed));
        rate
    }
}

impl std::fmt::Display for Rate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {} runs ({})", self.failed, self.runs, self.interval_text())
    }
}

fn ln_choose(n: u32, k: u32) -> f64 {
    (0..k.min(n - k)).map(|it| (f64::from(n - it) / f64::from(it + 1)).ln()).sum()
}

/// The margins of one 2×2 table.
#[derive(Clone, Copy, Debug)]
pub struct Stratum {
    pub runs: u32,
    pub failing: u32,
    pub with_feature: u32,
}

impl Stratum {
    /// The hypergeometric probability that `both` of the failing runs have the feature.
    fn chance_of(self, both: u32) -> Option<f64> {
        let Stratum { runs, failing, with_feature } = self;
        let without = runs.checked_sub(with_feature)?;
        let is_possible = both <= with_feature && failing - both <= without;
        is_possible.then(|| {
            (ln_choose(with_feature, both) + ln_choose(without, failing - both)
                - ln_choose(runs, failing))
            .exp()
        })
    }
}

/// Whether a feature that `observed` failing runs have is more frequent among them within their
/// strata: by `increase` in the Mantel-Haenszel estimate, and with an exact p-value up to `limit`.
pub fn is_enriched(strata: &[Stratum], observed: u32, increase: f64, limit: f64) -> bool {
    let share = |it: &Stratum| f64::from(it.failing) / f64::from(it.runs);
    let sum = |count: fn(&Stratum) -> u32| -> f64 {
        strata.iter().map(|it| share(it) * f64::from(count(it))).sum()
    };
    let excess = f64::from(observed) - sum(|it| it.with_feature);
    if excess <= increase * sum(|it| it.runs.saturating_sub(it.failing)) {
        return false;
    }

    // Hoeffding's bound decides large samples, for which the convolution would be slow.
    let draws = |it: &Stratum| f64::from(it.failing.min(it.runs.saturating_sub(it.failing)));
    if (-2.0 * excess.powi(2) / strata.iter().map(draws).sum::<f64>()).exp() <= limit {
        return true;
    }

    let mut chances = vec![1.0];
    for stratum in strata {
        let mut next = vec![0.0; chances.len() + stratum.failing as usize];
        for both in 0..=stratum.failing {
            let Some(chance) = stratum.chance_of(both) else { continue };
            next[both as usize..]
                .iter_mut()
                .zip(&chances)
                .for_each(|(sum, it)| *sum += chance * it);
        }
        chances = next;
    }
    chances.iter().skip(observed as usize).sum::<f64>() <= limit
}

/// Fisher's exact test, one-sided: whether the first share is higher than chance explains.
pub fn fisher((with, failing): (u32, u32), (also, others): (u32, u32)) -> f64 {
    let observed = ln_choose(failing, with) + ln_choose(others, also)
        - ln_choose(failing.saturating_add(others), with + also);

    let (mut term, mut sum) = (observed.exp(), 0.0);
    for more in 0..=also.min(failing - with) {
        sum += term;
        term *= f64::from(failing - with - more) * f64::from(also - more);
        term /= f64::from(with + more + 1) * f64::from(others - also + more + 1);
    }
    sum
}

/// The 95% Wilson score interval of a proportion of `hits` in `times` trials: E. B. Wilson,
/// "Probable Inference, the Law of Succession, and Statistical Inference" (Journal of the American
/// Statistical Association 22, 1927). Unlike the normal approximation, it holds for few trials and
/// for proportions near 0 and 1.
pub fn wilson(hits: u32, times: u32) -> (f64, f64) {
    /// The normal distribution's 97.5 % quantile.
    const Z: f64 = 1.959_963_984_540_054;
    if times == 0 {
        return (0.0, 1.0);
    }
    let (hits, n) = (f64::from(hits), f64::from(times));
    let share = hits / n;
    let scale = 1.0 + Z * Z / n;
    let centre = (share + Z * Z / (2.0 * n)) / scale;
    let half = Z / scale * (share * (1.0 - share) / n + Z * Z / (4.0 * n * n)).sqrt();
    ((centre - half).max(0.0), (centre + half).min(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_displayed_with_its_interval() {
        let rate = Rate::from_iter([false; 10]);
        assert_eq!(rate.to_string(), "0 of 10 runs (95% confidence interval 0 to 28%)");
        assert_eq!(rate.and(Rate { runs: 2, failed: 2 }), Rate { runs: 12, failed: 2 });
    }

    #[test]
    fn wilson_intervals_as_published() {
        // Published examples, to four digits.
        for (hits, times, low, high) in [
            (0, 10, 0.0, 0.2775),
            (10, 10, 0.7225, 1.0),
            (5, 10, 0.2366, 0.7634),
            (81, 263, 0.2553, 0.3662),
            (1, 29, 0.0061, 0.1718),
        ] {
            let (from, to) = wilson(hits, times);
            assert!(
                (from - low).abs() < 1e-4 && (to - high).abs() < 1e-4,
                "{hits}/{times}: {from} {to}"
            );
        }
        assert_eq!(wilson(0, 0), (0.0, 1.0));
    }
}
