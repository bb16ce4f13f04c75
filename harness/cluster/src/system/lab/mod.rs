//! Makes a system of a solution of MIT's Raft lab (6.824 and 6.5840), which is only read.
//!
//! The adapter of `node/lab` is built with the solution in the cache. An experiment then finds which
//! parts of the lab the solution has, and where it keeps its state. The system file follows from that.

mod solution;

use std::path::{Path, PathBuf};

use results::shown;
use serde::Deserialize;
use toml::{Table, Value};

pub(super) use self::solution::Solution;
use super::built_in::{LAB, LAB_SYSTEM};
use super::paths::placeholder::literal;
use super::{Places, System, SystemError, build, cache};

/// The part of the experiment's result that decides what is tested (`node/lab/layout`).
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are the fields of a file")]
struct Found {
    is_traced: bool,
    spins: bool,
    replicates: bool,
    persists: bool,
    snapshots: bool,
    skips_own_entries: bool,
    election_timeout_ms: i64,
    problem: String,
    unidentified: Option<Vec<String>>,
}

/// Builds the solution unless it is unchanged, and returns its system file.
pub(super) fn prepare(solution: &Solution) -> Result<PathBuf, String> {
    let digest = blake3::hash(solution.package.as_os_str().as_encoded_bytes());
    let folder = std::path::absolute(cache::folder("lab", &digest.to_hex()[..12]));
    let folder = folder.map_err(|error| error.to_string())?;
    let mut file = buildable(solution).map_err(|error| error.to_string())?;

    build_in(&folder, &file).map_err(|error| match error {
        // The first line has the exit status, and the rest is from the compiler.
        SystemError::Command { why, .. } => {
            let output = why.split_once('\n').map_or(&*why, |(_status, output)| output);
            format!("cannot build {}:\n{output}", shown(&solution.package))
        }
        other => other.to_string(),
    })?;

    let layout = folder.join("layout.json");
    let found = std::fs::read(&layout).and_then(|it| Ok(serde_json::from_slice::<Found>(&it)?));
    adapt(&mut file, &found.map_err(|it| format!("{}: {it}; try --rebuild", shown(&layout)))?);

    // Rewriting an unchanged file would make a running soak hash its inputs again.
    let (path, text) = (folder.join("system.toml"), file.to_string());
    if std::fs::read_to_string(&path).ok().as_ref() != Some(&text) {
        results::write_atomically(&path, text.as_bytes()).map_err(|error| error.to_string())?;
    }
    Ok(path)
}

/// The lab's system file with the solution's build.
fn buildable(solution: &Solution) -> Result<Table, SystemError> {
    let word = |path: &Path| literal(std::path::absolute(path).unwrap_or_default().display());
    let script = cache::extract("lab", LAB)?.join("build.sh");
    let paths = [&script, &solution.root, &solution.package].map(|it| word(it));
    let build = [&["sh".to_owned()], &paths[..], &["{system_dir}".into(), "{whitewater}".into()]];

    let mut file: Table = LAB_SYSTEM.parse().expect("it is a system file");
    file.insert("build".into(), build.concat().into());
    Ok(file)
}

fn build_in(folder: &Path, file: &Table) -> Result<(), SystemError> {
    let system = System::parse(&file.to_string(), "the lab's system")?;
    let places = Places::of_this_binary();
    let mut places = places.map_err(|source| SystemError::Cache { path: folder.into(), source })?;
    places.set("system_dir", folder.display().to_string());

    system.check_requirements(&places)?;
    build(&system, &places, &mut |_| ())
}

/// Restricts the tests to the parts that the solution has, and records what that leaves out.
fn adapt(file: &mut Table, found: &Found) {
    let mut not_covered = Vec::new();
    if !found.is_traced {
        file["defaults"]["mode"] = "stdio".into();
    }
    if found.spins {
        not_covered.push(
            "virtual time, because the solution hardly blocks: it may have a busy loop".to_owned(),
        );
    }
    let longest = &mut file["timing"]["election_timeout_ms_max"];
    *longest = found.election_timeout_ms.max(longest.as_integer().unwrap_or_default()).into();

    if !found.replicates {
        // The adapter answers an echo while its node has a leader.
        file["defaults"].as_table_mut().map(|it| it.insert("workload".into(), "echo".into()));
    }
    if found.skips_own_entries {
        not_covered.push("gaps on applyCh, because the solution skips its own entries".to_owned());
    }
    if !found.persists {
        file["model"]["durable"] = false.into();
        not_covered.push("crashes, because the solution saves nothing to its Persister".to_owned());
    }
    if !found.snapshots {
        file["options"].as_table_mut().map(|it| it.remove("snapshot_entries"));
        not_covered.push("snapshots, because the solution saves none in `Snapshot`".to_owned());
    }

    let unidentified = found.unidentified.as_deref().unwrap_or_default();
    let unobserved = match (&*found.problem, unidentified) {
        _ if !found.replicates => Some("`Start` appends nothing".to_owned()),
        ("", []) => None,
        ("", tags) => Some(format!(
            "no field was identified as `{}` (docs/start/lab.md#naming-fields)",
            tags.join("`, `")
        )),
        (problem, _) => Some(format!("in the experiment that finds their fields, {problem}")),
    };
    if let Some(why) = unobserved {
        // GetState still shows two leaders of a term.
        file["observer"]["state_lines"] = false.into();
        list(&mut file["features"]).push("status".into());
        not_covered.push(format!("the invariants on the peers' logs and votes, because {why}"));
    }
    file.insert("not_covered".into(), not_covered.into());
}

fn list(value: &mut Value) -> &mut Vec<Value> {
    value.as_array_mut().expect("the lab's system file has a list there")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn system_with(changes: &serde_json::Value) -> System {
        let mut found = json!({ "IsTraced": true, "Spins": false, "SkipsOwnEntries": false, "Replicates": true, "Persists": true, "Snapshots": true,
            "ElectionTimeoutMs": 500, "Problem": "" });
        found.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let mut file = LAB_SYSTEM.parse().unwrap();
        adapt(&mut file, &serde_json::from_value(found).unwrap());
        System::parse(&file.to_string(), "lab").unwrap()
    }

    #[test]
    fn each_missing_part_is_left_out_and_named() {
        let whole = system_with(&json!({}));
        assert!(whole.observer.state_lines && whole.model.durable && whole.not_covered.is_empty());

        let early = system_with(&json!({ "Persists": false, "Snapshots": false }));
        assert!(!early.model.durable && !early.options.contains_key("snapshot_entries"));
        assert_eq!(early.not_covered.len(), 2);

        let opaque = system_with(&json!({ "Unidentified": ["commit"], "IsTraced": false }));
        assert!(!opaque.observer.state_lines && opaque.offers(None, "status"));
        assert!(opaque.not_covered[0].contains("`commit`"));
        assert_eq!(opaque.defaults.unwrap().mode, Some(results::scenario::Mode::Stdio));
    }
}
