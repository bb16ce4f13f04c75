//! Shows the nodes of a Compose file by their services' names. Stored records keep the ids.

use serde_json::Value as Json;

use super::RunManifest;
use crate::{Check, RunVerdict};

/// The keys of evidence whose values quote the system under test.
const QUOTING: [&str; 7] =
    ["log_tail", "quotation", "line", "lines", "message", "details", "cause"];

impl RunManifest {
    /// The name of a node's service; `SERVICE-N` for one of several replicas.
    pub(super) fn service_name(&self, id: &str) -> Option<String> {
        let service = self.services.iter().find(|it| it.0.as_str() == id)?.1;
        let replicas = self.nodes.iter().filter(|it| self.services.get(it) == Some(service));
        let replicas = Vec::from_iter(replicas.map(|it| it.as_str()));
        let number = replicas.iter().position(|it| *it == id)? + 1;
        Some(if replicas.len() > 1 { format!("{service}-{number}") } else { service.clone() })
    }

    /// Replaces the node ids in a sentence. Paths, and all occurrences of `quotes`, are left alone.
    pub fn name_services(&self, text: &str, quotes: &[&str]) -> String {
        let quotes = quotes.iter().map(|it| it.trim()).filter(|it| it.contains(' '));
        let spans = quotes.flat_map(|it| text.match_indices(it)).map(|(at, it)| at..at + it.len());
        let (spans, mut named, mut at) = (Vec::from_iter(spans), String::new(), 0);
        let is_delimiter = |it: char| !it.is_alphanumeric() && !"/_`\"".contains(it);
        for part in text.split_inclusive(is_delimiter) {
            let word = part.trim_end_matches(is_delimiter);
            let name = self.service_name(word).filter(|_| !spans.iter().any(|it| it.contains(&at)));
            named += name.as_deref().unwrap_or(word);
            named += &part[word.len()..];
            at += part.len();
        }
        named
    }

    /// A copy of this run's verdict for display, in which services are named.
    pub fn with_service_names(&self, verdict: &RunVerdict) -> RunVerdict {
        let mut named = verdict.clone();
        if self.services.is_empty() {
            return named;
        }
        named.checks = verdict.checks.iter().map(|it| self.name_check(it)).collect();
        for key in [RunVerdict::CAVEATS, RunVerdict::SITES, "exceptions"] {
            named.stats.get_mut(key).into_iter().for_each(|it| self.name_in(it, &[]));
        }
        named
    }

    /// The same for one check.
    pub fn name_check(&self, check: &Check) -> Check {
        let (mut named, mut quotes) = (check.clone(), Vec::new());
        if !self.services.is_empty() {
            collect_quotes(&check.evidence, false, &mut quotes);
            named.reason = self.name_services(&check.reason, &quotes);
            self.name_in(&mut named.evidence, &quotes);
        }
        named
    }

    fn name_in(&self, evidence: &mut Json, quotes: &[&str]) {
        match evidence {
            Json::String(text) => *text = self.name_services(text, quotes),
            Json::Array(items) => items.iter_mut().for_each(|it| self.name_in(it, quotes)),
            Json::Object(fields) => {
                let ours = fields.iter_mut().filter(|it| !QUOTING.contains(&it.0.as_str()));
                ours.for_each(|it| self.name_in(it.1, quotes));
            }
            _ => {}
        }
    }
}

fn collect_quotes<'a>(evidence: &'a Json, is_quote: bool, quotes: &mut Vec<&'a str>) {
    match evidence {
        Json::String(text) if is_quote => quotes.push(text),
        Json::Array(items) => items.iter().for_each(|it| collect_quotes(it, is_quote, quotes)),
        Json::Object(fields) => fields.iter().for_each(|(key, value)| {
            collect_quotes(value, is_quote || QUOTING.contains(&key.as_str()), quotes);
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Check, CheckVerdict};

    #[test]
    fn ids_become_names_except_in_paths_and_in_the_output_of_nodes() {
        let model = serde_json::json!({ "family": "none", "durable": true, "retry_safe": false, "peer_delivery": "fifo" });
        let workload = crate::manifest::WorkloadModel { name: "commands".into(), init: None };
        let mut manifest = RunManifest::new(
            "r",
            Default::default(),
            workload,
            serde_json::from_value(model).unwrap(),
        );
        manifest.services = [("n1", "db"), ("n2", "db"), ("n3", "proxy")]
            .map(|it| (it.0.into(), it.1.into()))
            .into();
        manifest.nodes = manifest.services.keys().cloned().collect();
        let reason = "n2 and n3 (nodes/n3/log), not n33: lost peer n1";
        let evidence = serde_json::json!({ "node": "n2", "log_tail": ["lost peer n1"] });
        let check = Check::new("exit", CheckVerdict::Violation, reason).with_evidence(evidence);
        let named = manifest.with_service_names(&RunVerdict::new("r", vec![check], Vec::new()));
        assert_eq!(named.checks[0].reason, "db-2 and proxy (nodes/n3/log), not n33: lost peer n1");
        assert_eq!(
            named.checks[0].evidence,
            serde_json::json!({ "node": "db-2", "log_tail": ["lost peer n1"] })
        );
    }
}
