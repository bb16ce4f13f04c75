//! The shrinking pass that removes episodes: the short experiments, such as a forced race, that a
//! scenario runs one after another.

use results::Settings;
use results::scenario::Episode;

use super::{Shrinker, ddmin_nonempty, reseeded};

/// The number of final episodes that are tried alone, and then together.
const SUSPECTS: usize = 3;
/// The seeds with which they are tried. Such a run is short, but an episode has its own draws.
const SEEDS: u64 = 4;

/// Tries the last episodes, which are closest to the finding, and then runs ddmin.
pub fn remove_episodes(shrinker: &Shrinker<'_>, mut best: Settings) -> Settings {
    let with = |best: &Settings, list: &[Episode]| Settings {
        episode: Some(list.to_vec()),
        ..best.clone()
    };
    let all = best.episodes().to_vec();
    if all.len() < 2 {
        return best;
    }
    shrinker.report("removing targeted tests", &best);
    let last = &all[all.len().saturating_sub(SUSPECTS)..];
    let lists =
        Vec::from_iter(last.chunks(1).rev().chain((last.len() < all.len()).then_some(last)));
    let seeds = (0..SEEDS).map(|offset| best.seed.map(|it| it.wrapping_add(offset)));
    let candidates = seeds.flat_map(|seed| {
        let other = reseeded(&best, seed);
        lists.iter().map(move |list| with(&other, list))
    });
    let candidates = candidates.collect();
    best = shrinker.improve(best, candidates);
    with(&best, &ddmin_nonempty(shrinker, best.episodes().to_vec(), |list| with(&best, list)))
}
