//! The steps of the SQL client: which transactions a report needs, and their statements as a listing.

use std::collections::{BTreeMap, BTreeSet};

use cluster::host::shell::pipeline;
use cluster::manifest::Manifest;
use cluster::programs::runner::{self, Spec};
use cluster::system::sql::Statement;
use cluster::words::markdown::{block, code};
use cluster::words::truncate;
use results::calls::{ApiCall, ApiCalls};
use results::evidence::Evidence;
use results::ops::Op;
use results::timeline::Subject;
use results::{Check, RunDir};

use super::seconds;
use super::step::{Act, SqlStep, Step};

/// A shorter wait for a reply is a round trip.
const BLOCKED_NS: u64 = 4_000_000;
/// The listing mentions a pause of this length.
const PAUSE_NS: u64 = 1_000_000_000;

/// What the SQL client was started with.
pub fn spec(run: &RunDir) -> Option<Spec> {
    serde_json::from_slice(
        &std::fs::read(run.path().join(runner::DIRECTORY).join(runner::SPEC)).ok()?,
    )
    .ok()
}

fn keys(op: &Op) -> BTreeSet<String> {
    let steps = op.steps().into_iter().flatten().map(|it| &it[1]);
    steps
        .chain(Some(&op.key).filter(|it| !it.is_null()))
        .map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned))
        .collect()
}

fn is_named(subject: &Subject, key: &str) -> bool {
    subject.has_key(&key.parse().unwrap_or(key.into()))
}

/// A `lock` is none, because its row decides the next statement.
pub fn is_read(call: &ApiCall) -> bool {
    [Statement::Read, Statement::ReadByIndex].iter().any(|it| it.name() == call.name)
}

/// The rows that a finding depends on.
pub struct Scope {
    /// Empty for all rows.
    keys: BTreeSet<String>,
    has_named_keys: bool,

    pub subject: Subject,
}

impl Scope {
    /// Of a random run, only the rows count that a writing transaction links to the finding's.
    pub fn of(run: &RunDir, manifest: &Manifest, subject: &Subject) -> Scope {
        let mut scope =
            Scope { keys: BTreeSet::new(), has_named_keys: false, subject: subject.clone() };
        if !manifest.internal.has_sql {
            return scope;
        }
        let all = Vec::from_iter(Op::all(run));
        let named = |op: &Op| keys(op).into_iter().filter(|it| is_named(subject, it));
        let named = BTreeSet::from_iter(subject.cited.iter().flat_map(named));
        scope.has_named_keys = !named.is_empty();

        if manifest.scenario.op.is_empty() && !named.is_empty() {
            let writes =
                all.iter().rev().filter(|it| it.writes && it.invoked <= scope.subject.time);
            let mut writes = Vec::from_iter(writes.map(keys));
            let mut before = usize::MAX;
            scope.keys = named;
            while std::mem::replace(&mut before, writes.len()) > writes.len() {
                writes.retain_mut(|it| {
                    let is_apart = it.is_disjoint(&scope.keys);
                    if !is_apart {
                        scope.keys.append(it);
                    }
                    is_apart
                });
            }
        }
        scope
    }

    pub fn has(&self, op: &Op) -> bool {
        self.keys.is_empty() || self.subject.cites(op) || !self.keys.is_disjoint(&keys(op))
    }

    /// The statements of each operation's last attempt. The earlier ones had no effect.
    pub fn steps(&self, run: &RunDir, ops: &[Op], check: &Check) -> Vec<Step> {
        let attempt = |op: &Op| (Some(op.client.clone()), op.msg_ids.last().copied());
        let owners = BTreeMap::from_iter(ops.iter().map(|op| (attempt(op), op)));
        let owner = |call: &ApiCall| owners.get(&(call.client.clone(), call.msg_id)).copied();
        let mut calls = ApiCalls::read(run, |it| owner(it).is_some()).calls;
        calls.sort_by_key(|it| it.time);

        let (cited, mut sessions, mut steps) =
            (Evidence::of(check).lines, BTreeMap::new(), Vec::new());
        for call in calls {
            let Some(op) = owner(&call) else { continue };
            let is_apart = call
                .key
                .as_ref()
                .is_some_and(|it| !self.keys.is_empty() && !self.keys.contains(it));
            if is_apart && !op.writes {
                continue;
            }

            // Only transactions keep their process within one connection.
            let connection = (op.process, (op.f != "txn").then_some(op.line));
            let next = session_name(sessions.len());
            let session = sessions.entry(connection).or_insert(next).clone();

            let number = cited.iter().position(|it| it.first() == Some(&op.line));
            let is_labelled = call.name == Statement::Begin.name() && check.reason.contains("T1");
            let (time, text) = (call.time, code(&format!("{session}: {}", call.request)));
            steps.push(Step::new(
                time,
                text,
                Act::Sql(SqlStep {
                    label: number.filter(|_| is_labelled).map(|it| format!("T{}", it + 1)),
                    is_cited: self.subject.cites(op) && (op.is_ok() || op.has_failed()),
                    is_incidental: is_read(&call)
                        && !call.key.as_deref().is_some_and(|it| is_named(&self.subject, it))
                        && self.has_named_keys,
                    has_committed: op.is_ok(),
                    session,
                    call,
                }),
            ));
        }
        steps
    }
}

/// A to Z, then A2 to Z2, and so on. T would look like a transaction.
fn session_name(at: usize) -> String {
    const LETTERS: &str = "ABCDEFGHIJKLMNOPQRSUVWXYZ";
    let (lap, letter) = (at / LETTERS.len(), &LETTERS[at % LETTERS.len()..][..1]);
    if lap == 0 { letter.to_owned() } else { format!("{letter}{}", lap + 1) }
}

/// Removes the statements of the transactions that a finding does not cite, and returns their number.
pub fn keep_cited(steps: &mut Vec<Step>) -> usize {
    let is_cited = |it: &Step| matches!(&it.act, Act::Sql(it) if it.is_cited);
    if !steps.iter().any(is_cited) {
        return 0;
    }
    steps.extract_if(.., |it| matches!(it.act, Act::Sql(_)) && !is_cited(it)).count()
}

/// How to connect, and the steps as SQL. All other steps are comments.
pub fn listing(run: &RunDir, manifest: &Manifest, steps: &[Step]) -> String {
    let mut text = "Each letter is a session with its own connection".to_owned();
    if let Some(tool) = spec(run).and_then(|it| it.sql) {
        let argv = tool
            .commands
            .values()
            .next()
            .map_or(&[][..], |it| &it[..it.len().saturating_sub(tool.dialect.flags().len())]);
        text += &format!(", as from {}", code(&pipeline(argv, "")));
        let first = tool.statements.get(&Statement::Connect).filter(|it| !it.is_empty());
        text.extend(first.map(|it| format!(", which begins with {}", code(it))));
    }

    let (mut lines, mut last) = (Vec::new(), None);
    for (at, step) in steps.iter().enumerate() {
        let pause = last.map_or(0, |it| step.time - it);
        lines.extend((pause >= PAUSE_NS).then(|| format!("-- Wait {}.", seconds(pause))));
        last = Some(step.time).filter(|it| Some(*it) >= manifest.times.ready);

        match &step.act {
            Act::Sql(statement) => lines.push(line(statement, manifest, &steps[at + 1..])),
            Act::Call(call) if call.shell.is_none() => lines.push(format!("{};", call.request)),
            _ => lines.extend(
                [&step.text]
                    .into_iter()
                    .chain(&step.below)
                    .map(|it| format!("-- {}", Step::plain(it))),
            ),
        }
    }
    format!("{text}.\n\n{}", block("sql", &lines))
}

fn line(
    SqlStep { call, session, label, .. }: &SqlStep,
    manifest: &Manifest,
    later: &[Step],
) -> String {
    let mut remarks = Vec::from_iter(label.clone());
    if let Some((time, result)) = call.results.first() {
        let is_overtaken = later.first().is_some_and(|it| it.time < *time);
        remarks.extend(
            (is_overtaken && *time > call.time + BLOCKED_NS)
                .then(|| format!("returns after {}", seconds(time - call.time))),
        );

        remarks.extend(match result {
            Ok(rows) if !rows.is_empty() => Some(format!("returns '{}'", rows.escape_debug())),
            Ok(_) => (is_read(call)
                || call.name == Statement::Lock.name()
                || call.name.starts_with("update"))
            .then(|| "no row".to_owned()),
            Err(error) => Some(truncate(error, super::LINE_CHARS)),
        });
    }

    let node = if manifest.nodes.len() > 1 {
        format!(" at {}", manifest.label(&call.node))
    } else {
        String::new()
    };
    let comment =
        if remarks.is_empty() { String::new() } else { format!("  -- {}", remarks.join("; ")) };
    format!("/* {session}{node} */ {};{comment}", call.request)
}
