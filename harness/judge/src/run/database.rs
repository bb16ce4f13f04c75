//! What a verdict says about a database: its version, and where each transaction ran.

use std::collections::BTreeSet;

use cluster::manifest::Manifest;
use cluster::system::sql::Statement;
use cluster::words::truncate;
use results::RunDir;
use results::calls::ApiCalls;
use results::evidence::Evidence;

use crate::finding::{Finding, subjects};

/// The stat with the version that the servers reported to the SQL client.
pub const SERVER: &str = "server";
const VERSION_CHARS: usize = 100;

pub fn server_version(run: &RunDir, manifest: &Manifest) -> Option<String> {
    let name = manifest.internal.has_sql.then(|| Statement::Version.name())?;
    let replies =
        ApiCalls::read(run, |it| it.name == name).calls.into_iter().flat_map(|it| it.results);

    // PostgreSQL goes on with its platform and compiler.
    let short =
        |text: String| truncate(text.split(" on ").next().unwrap_or_default(), VERSION_CHARS);
    let versions = BTreeSet::from_iter(replies.filter_map(|(_, it)| it.ok()).map(short));
    (!versions.is_empty()).then(|| Vec::from_iter(versions).join(", "))
}

/// Adds its node to each transaction of a counterexample.
pub fn name_nodes(run: &RunDir, findings: &mut [Finding]) {
    let has_transactions = |it: &&mut Finding| it.evidence.holds.is_some();
    let findings = Vec::from_iter(findings.iter_mut().filter(has_transactions));
    let subjects = subjects(run, &findings);

    for (finding, subject) in findings.into_iter().zip(subjects) {
        let Evidence { operations, lines, .. } = &mut finding.evidence;
        for (sentence, lines) in operations.iter_mut().zip(lines) {
            let op = subject.cited.iter().find(|it| lines.first() == Some(&it.line));
            sentence.extend(op.and_then(|it| it.server()).map(|it| format!(" at {it}")));
        }
    }
}
