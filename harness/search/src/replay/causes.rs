//! Lists what differs between a recorded run and a replay that diverged from it.
//!
//! A deterministic run repeats only under the same conditions. `replay` prints these differences in
//! files, binaries, environment, CPU and kernel as the possible causes, the likeliest first.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cluster::host::environment;
use cluster::manifest::{Entry, Host, Listing, Manifest};
use cluster::system::Unpacked;
use results::RunDir;

const NAMES_MAX: usize = 8;
/// Features that change a runtime's hash function, or the directories that the loader searches.
const DECISIVE_FEATURES: [&str; 7] =
    ["aes", "sse4_2", "avx", "avx2", "avx512f", "rdrand", "sha_ni"];

/// Each difference as a sentence, the likeliest cause first.
pub fn causes(recorded: &RunDir, replayed: &RunDir) -> Vec<String> {
    let [Ok(then), Ok(now)] = [recorded, replayed].map(|it| Manifest::read(&it.manifest())) else {
        return Vec::new();
    };
    let hosts = then.internal.host.as_deref().zip(now.internal.host.as_deref());
    let [old, new] =
        [recorded, replayed].map(|it| Listing::read(&it.path().join(Listing::RECORDED)).ok());
    let Files { changed, missing, added, touched } =
        old.as_ref().zip(new.as_ref()).map_or_default(|(then, now)| files(then, now));
    let pack = Unpacked::of(now.scenario.system.as_ref());
    let omitted =
        pack.as_ref().map(|it| &it.listing).or(old.as_ref()).into_iter().flat_map(Listing::omitted);

    let overridden =
        now.scenario.env.iter().filter(|(name, value)| then.scenario.env.get(*name) != Some(value));
    let mut all = Vec::from_iter(sentence("--env changes", overridden.map(|(name, _)| name)));
    if then.binaries.get("node") != now.binaries.get("node") && pack.is_none() && changed.is_empty()
    {
        all.push("the nodes run another binary".to_owned());
    }
    all.extend(sentence("these files have changed", changed));
    all.extend(sentence("the recorded run read files that are missing here", missing));
    let [before, after] =
        [&then, &now].map(|it| it.internal.inputs.clone().unwrap_or_default().programs);
    let variables = before
        .iter()
        .filter(|(name, digest)| after.get(*name) != Some(digest))
        .filter_map(|(name, _)| name.strip_prefix("variable "));
    all.extend(sentence("the environment has other values for", variables));
    all.extend(hosts.into_iter().flat_map(|(then, now)| settings(then, now)));
    all.extend(sentence(
        "these files were neither compared nor copied",
        omitted.map(|(path, _)| path),
    ));
    if then.binaries.get("whitewater") != now.binaries.get("whitewater") {
        all.push("this is another build of whitewater".to_owned());
    }

    all.extend(hosts.into_iter().flat_map(|(then, now)| processors(then, now)));
    if then.machine.kernel != now.machine.kernel {
        all.push(format!(
            "the kernel was {:?}, and is {:?}",
            then.machine.kernel, now.machine.kernel
        ));
    }
    all.extend(super::other_schedule(&then));
    all.extend(sentence("only the replay used", added));
    all.extend(sentence("the modification time differs for", touched));
    all
}

fn sentence(what: &str, names: impl IntoIterator<Item = impl std::fmt::Debug>) -> Option<String> {
    let mut names = Vec::from_iter(names.into_iter().map(|it| format!("{it:?}")));
    if names.len() > NAMES_MAX {
        names.splice(NAMES_MAX.., [format!("and {} more", names.len() - NAMES_MAX)]);
    }
    (!names.is_empty()).then(|| format!("{what}: {}", names.join(", ")))
}

#[derive(Default)]
struct Files<'a> {
    changed: Vec<&'a PathBuf>,
    missing: Vec<&'a PathBuf>,
    added: Vec<&'a PathBuf>,
    /// Those that only have other attributes.
    touched: Vec<&'a PathBuf>,
}

/// A file that has only moved keeps its digest.
fn files<'a>(then: &'a Listing, now: &'a Listing) -> Files<'a> {
    let only_in = |one: &'a Listing, other: &'a Listing| {
        let digests = BTreeSet::from_iter(other.files.values().filter_map(Entry::digest));
        let names = BTreeSet::from_iter(other.files.keys().map(|it| it.file_name()));
        let is_own = |(path, entry): &(&PathBuf, &Entry)| match entry.digest() {
            Some(digest) => !digests.contains(digest),
            None => **entry != Entry::Directory && !names.contains(&path.file_name()),
        };
        Vec::from_iter(one.files.iter().filter(is_own).map(|(path, _)| path))
    };
    let (mut gone, new) = (only_in(then, now), only_in(now, then));

    let [old_names, new_names] =
        [&gone, &new].map(|all| BTreeSet::from_iter(all.iter().map(|&it| it.file_name())));
    let (changed, added) = new.into_iter().partition(|it| old_names.contains(&it.file_name()));
    gone.retain(|it| !new_names.contains(&it.file_name()) && !it.exists());

    let is_touched = |(path, old): &(&PathBuf, &Entry)| {
        now.files.get(*path).is_some_and(|it| it != *old && it.digest() == old.digest())
    };
    let touched = then.files.iter().filter(is_touched).map(|(path, _)| path).collect();
    Files { changed, missing: gone, added, touched }
}

fn settings(then: &Host, now: &Host) -> Vec<String> {
    let value = |host: &Host, name: &str| {
        let found = host.env.get(name).map(PathBuf::from).or(host.paths.get(name).cloned());
        found.map_or("unset".to_owned(), |it| format!("{it:?}"))
    };
    let names = environment::standard().chain(["system_dir", "binary", "cache_dir", "whitewater"]);
    let differing =
        names.map(|it| (it, value(then, it), value(now, it))).filter(|(_, then, now)| then != now);
    differing.map(|(name, then, now)| format!("{name} was {then}, and is {now}")).collect()
}

fn processors(then: &Host, now: &Host) -> Vec<String> {
    let [then, now] = [then, now].map(|it| BTreeSet::from_iter(it.cpu.split(' ')));
    let side = |(what, features): (_, BTreeSet<&str>)| {
        let mut features = Vec::from_iter(features);
        features.sort_by_key(|it| !DECISIVE_FEATURES.contains(it));
        sentence(what, features)
    };
    [("this CPU lacks", &then - &now), ("the recorded CPU lacked", &now - &then)]
        .into_iter()
        .filter_map(side)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each file has a path, a digest and a modification time.
    fn listing(files: &[(&str, &str, i64)]) -> Listing {
        let files = files.iter().map(|&(path, digest, seconds)| {
            let (mtime, digest) = ((seconds, 0), Some(digest.to_owned()));
            (PathBuf::from(path), Entry::File { mode: 0o644, size: 1, mtime, digest })
        });
        Listing { files: files.collect(), ..Listing::default() }
    }

    #[test]
    fn files_are_changed_missing_new_or_touched_but_a_move_is_no_difference() {
        let then = listing(&[
            ("a/libc.so", "1", 0),
            ("a/gone", "2", 0),
            ("a/moved", "3", 0),
            ("conf", "4", 0),
        ]);
        let now = listing(&[
            ("b/libc.so", "5", 0),
            ("b/new", "6", 0),
            ("b/moved", "3", 0),
            ("conf", "4", 9),
        ]);

        let Files { changed, missing, added, touched } = files(&then, &now);
        let names = [changed, missing, added, touched]
            .map(|all| String::from_iter(all.iter().map(|it| it.display().to_string())));
        assert_eq!(names, ["b/libc.so", "a/gone", "b/new", "conf"]);
    }
}
