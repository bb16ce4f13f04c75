//! Migrates the `run.json` of an earlier version, so that the current rules can judge its run.

use results::RunManifest;
use serde_json::{Map, Value as Json, json};

use super::{BlindSpot, LivenessFailure};

/// The phrases of `recovery.unmet` in runs that recorded no kinds, in every wording.
const PHRASES: [(&str, LivenessFailure); 9] = [
    ("no node reports being the leader", LivenessFailure::NoLeader),
    ("no node says that it leads", LivenessFailure::NoLeader),
    ("membership could not be restored", LivenessFailure::Membership),
    ("could not be made all nodes again", LivenessFailure::Membership),
    ("lagging nodes have applied", LivenessFailure::Membership),
    ("entries are applied:", LivenessFailure::Membership),
    ("was answered", LivenessFailure::UnansweredOperation),
    (LAGS, LivenessFailure::LaggingReplica),
    (IS_SILENT, LivenessFailure::UnresponsiveNode),
];

/// These follow the name of a node.
const LAGS: &str = " has applied up to ";
const IS_SILENT: &str = " does not answer";

/// Brings the harness's own fields, which are still JSON in `unknown`, into their current form.
pub(super) fn migrate(manifest: &mut RunManifest) {
    let fields = &mut manifest.unknown;
    fields.entry("heuristics").or_insert_with(|| json!(manifest.scenario.heuristics().resolved()));
    allow_uncaught(fields);
    add_service(fields);

    if let Some(recovery) = &manifest.recovery
        && let Some(Json::Object(service)) = fields.get_mut("service")
    {
        classify_unmet(&recovery.unmet, service);
    }
}

/// Version 0.1.4 stored which of two errors of a JVM the system file did not allow.
fn allow_uncaught(fields: &mut Map<String, Json>) {
    if !fields.contains_key("examines_jvms") || fields.contains_key("allow_uncaught") {
        return;
    }

    let forbidden = fields.remove("forbidden_errors").unwrap_or_default();
    let is_forbidden =
        |name: &str| forbidden.as_array().is_some_and(|it| it.contains(&name.into()));
    let allowed = ["AssertionError", "OutOfMemoryError"].into_iter().filter(|it| !is_forbidden(it));
    fields.insert("allow_uncaught".to_owned(), allowed.collect());
}

/// A run without `service` recorded at most whether a node replied to a test command under faults.
fn add_service(fields: &mut Map<String, Json>) {
    if fields.contains_key("service") {
        return;
    }

    let were_silent = fields.remove("nodes_replied") == Some(false.into());
    let mut blind_spots = Vec::new();
    if let Some(Json::Object(commands)) = fields.get_mut("commands") {
        blind_spots.push(BlindSpot::Unrecorded);
        if were_silent {
            commands.insert("worked_until".to_owned(), 0.into());
        }
    }
    fields.insert("service".to_owned(), json!({ "blind_spots": blind_spots }));
}

/// Recovers the kind of each unmet condition from its sentence, and their nodes if each has one.
fn classify_unmet(sentences: &[String], service: &mut Map<String, Json>) {
    if sentences.is_empty() || service.contains_key("unmet") {
        return;
    }

    let kind = |sentence: &String| {
        let named = PHRASES.iter().find(|(phrase, _)| sentence.contains(phrase));
        named.map_or(LivenessFailure::NoProgress, |(_, kind)| *kind)
    };
    service.insert("unmet".to_owned(), json!(Vec::from_iter(sentences.iter().map(kind))));

    let nodes = sentences.iter().map(|sentence| {
        let (node, _) = sentence.split_once(LAGS).or(sentence.split_once(IS_SILENT))?;
        Some(node)
    });
    service.entry("lagging").or_insert(nodes.collect::<Option<_>>().unwrap_or(json!([])));
}

#[cfg(test)]
mod tests {
    use super::LivenessFailure::{LaggingReplica, NoLeader, NoProgress, UnresponsiveNode};
    use super::*;
    use crate::manifest::{CommandResults, Internal, Manifest};

    /// Reads a `run.json` with these fields of the harness, and these unmet conditions.
    fn read(fields: Json, unmet: &[&str]) -> Internal {
        let mut old = RunManifest::clone(&crate::testing::manifest());
        let recovery =
            json!({ "waited_ns": 1, "limit_ns": 1, "unmet": unmet, "probes": 0, "late_probes": 0 });
        old.recovery = serde_json::from_value(recovery).unwrap();
        old.unknown = serde_json::from_value(fields).unwrap();

        let file = tempfile::NamedTempFile::new().unwrap();
        old.write(file.path()).unwrap();
        Manifest::read(file.path()).unwrap().internal
    }

    #[test]
    fn sentences_become_kinds_and_nodes_unless_those_were_recorded() {
        let of_nodes = ["n2 does not answer `status`", "n3 has applied up to 39, but 40 was"];
        let service = read(json!({}), &of_nodes).service;
        assert_eq!(service.unmet, [UnresponsiveNode, LaggingReplica]);
        assert_eq!(json!(service.lagging), json!(["n2", "n3"]));

        let outage = ["0 operations were served", "no node says that it leads", of_nodes[1]];
        let service = read(json!({ "service": { "lagging": [] } }), &outage).service;
        assert_eq!(service.unmet, [NoProgress, NoLeader, LaggingReplica]);
        assert!(service.lagging.is_empty());

        let service = read(json!({ "service": { "unmet": ["no-leader"] } }), &["why"]).service;
        assert_eq!(service.unmet, [NoLeader]);
    }

    #[test]
    fn test_commands_without_a_service_lack_the_evidence_of_replies() {
        let commands = CommandResults { worked_until: 9, ..CommandResults::default() };
        for (replied, worked_until) in [(true, 9), (false, 0)] {
            let run = read(json!({ "commands": commands, "nodes_replied": replied }), &[]);
            assert_eq!(run.service.blind_spots, [BlindSpot::Unrecorded].into());
            assert_eq!(run.commands.unwrap().worked_until, worked_until);
        }
        assert!(read(json!({}), &[]).service.blind_spots.is_empty());
    }

    #[test]
    fn the_errors_of_a_jvm_that_were_not_forbidden_are_allowed() {
        let fields = json!({ "examines_jvms": true, "forbidden_errors": ["AssertionError"] });
        assert_eq!(read(fields, &[]).allow_uncaught, ["OutOfMemoryError"]);
    }
}
