//! The steps of a bug report as a shell script that needs no whitewater.
//!
//! The script has no checker. It claims a reproduction only if it sees the recorded crash, two
//! states that stay different, a lasting outage, or the recorded replies to every write and every
//! cited read. It passes only after its [`confirmation`], with replies that are known to be allowed
//! (see [`registers`]), and if each error and exit that it saw has an excuse.
//!
//! Requests are at least as far apart as in the run. After an outage, the script repeats a request
//! that the run never got answered. A cited transaction that blocks only in the script, as it may
//! after a fix, leaves it undecided.

pub mod confirmation;
mod faults;
mod registers;
mod requests;
mod servers;
mod sql;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cluster::host::shell::{quoted, with_header_values};
use cluster::manifest::{DifferingField, Manifest};
use cluster::secrets::{Mask, Secrets};
use cluster::system::api::{self, Api, FIRST_FENCE, Save};
use cluster::words::{plural, truncate};
use judge::finding::Finding;
use judge::{LIVENESS, REPLICAS};
use results::ops::Op;
use results::timeline::Subject;
use results::{RunDir, derived};
use serde_json::json;

use super::shell::{Client, NODE_VARIABLES};
use super::step::{Act, Step, Steps};
use super::steps::as_read;
use crate::executor::frontend::Frontend;
use crate::run::Provenance;
use confirmation::{Confirmation, TRIES};
use faults::Nemesis;
use registers::Registers;
use requests::{Request, Requests, Role, Symptom, assignment, steps_of};
use servers::Cluster;

/// The operations of a script.
pub const OPERATIONS_MAX: usize = 1_000;
/// Beyond the fences of the run.
const OWN_FENCE: u64 = FIRST_FENCE + 90_000;
const PAUSE_MAX_MS: u64 = 60_000;
const PATIENCE_MIN_S: u64 = 20;
const TITLE_CHARS: usize = 300;
/// Why a script may not be run without asking.
const FOREIGN: &str =
    "the run was not recorded by this user on this machine, from files of their own";
const NOT_RUN: &str =
    "whitewater has not run it, which `whitewater export RUN --format issue --out bug.md` does";
/// It also tells a script from a user's own file.
const USAGE: &str = "\
# whitewater wrote this script, which does not need it. It needs Linux with user namespaces, bash 5,
# util-linux and iproute2, but no privileges. Its servers have a network of their own.
# Exit code: 1 reproduced, 0 not reproduced, 2 the setup failed, 3 undecided.
# Leaders and timing vary, so it tries up to five times, or as often as the variable TRIES says.
";

#[derive(Debug)]
pub struct Script {
    /// `None` unless the requests are commands.
    code: Option<Code>,
    /// The steps that cannot be done by hand.
    pub obstacles: BTreeSet<String>,
    /// Why it may not exit with 0; `None` once it is confirmed.
    unconfirmed: Option<String>,
    confirmation: Option<Confirmation>,
}

#[derive(Debug)]
struct Code {
    /// The comments at its top.
    notes: Vec<String>,
    body: String,
}

/// What a script is about.
pub struct Case<'a> {
    pub run: &'a RunDir,
    pub manifest: &'a Manifest,
    pub finding: &'a Finding,
    pub subject: &'a Subject,
    pub title: &'a str,
    pub expected: &'a str,
    pub secrets: &'a Secrets,
}

impl Script {
    pub fn of(case: &Case<'_>, steps: &Steps) -> Script {
        let of_step = |it: &Step| {
            if let Act::Fault(event) = &it.act { faults::obstacle(event) } else { None }
        };
        let obstacles = BTreeSet::from_iter(steps.all.iter().filter_map(of_step));
        let client = Client::of(case.run, case.manifest);
        let Some(cluster) = Cluster::of(case.run, case.manifest) else {
            return Script::none(obstacles);
        };

        let crash = faults::crash(case.finding, case.manifest);
        let mut writer = Writer {
            requests: Requests {
                client: client.as_ref(),
                subject: case.subject,
                ops: &steps.ops,
                symptom: if crash.is_some() { Symptom::Other } else { symptom(case, steps) },
                healed: case.manifest.times.healed_at.unwrap_or(u64::MAX),
            },
            nemesis: Nemesis {
                stop_signal: stop_signal(client.as_ref(), case.manifest),
                blocked: BTreeMap::new(),
            },
            can_tell: crash.is_some(),
            code: crash.map_or_default(|it| it + "\n"),
            endings: BTreeMap::new(),
            mask: case.secrets.mask(),
            registers: Registers::new(case.manifest.scenario.init.as_deref()),
            commands: 0,
            pauses_ms: 0,
            has_concurrency: false,
            sql_probe: None,
            obstacles: obstacles.clone(),
            cluster,
            case,
            steps,
        };
        writer.sql_probe = writer.begin_sql();
        writer.begin();
        writer.take_steps();

        let has_commands = writer.commands > 0 || steps.ops.is_empty() && writer.can_tell;
        if has_commands { writer.finish() } else { Script::none(obstacles) }
    }

    fn none(obstacles: BTreeSet<String>) -> Script {
        Script { code: None, obstacles, unconfirmed: None, confirmation: None }
    }

    pub fn exists(&self) -> bool {
        self.code.is_some()
    }

    /// Runs it on the recorded build, if that is safe.
    pub fn confirm(&mut self, frontend: &dyn Frontend, should_stop: &(dyn Fn() -> bool + Sync)) {
        if let (Some(confirmation), Some(text)) = (self.confirmation.take(), self.text()) {
            if let obstacle @ Some(_) = confirmation.obstacle() {
                self.unconfirmed = obstacle;
                return;
            }
            frontend.step(&format!("running the script {TRIES} times on the recorded build"));
            self.unconfirmed = confirmation.run(&text, should_stop).err();
        }
    }

    /// The result of that, as a sentence.
    pub fn status(&self) -> String {
        match &self.unconfirmed {
            None => format!("It exited with 1 in each of {TRIES} tries on the recorded build."),
            Some(why) => format!("It is unconfirmed, so it never exits with 0: {why}."),
        }
    }

    fn text(&self) -> Option<String> {
        let Code { notes, body } = self.code.as_ref()?;
        let status = cluster::secrets::seen::masked(&self.status());
        let notes = String::from_iter(notes.iter().chain([&status]).map(|it| {
            format!("# {}", it.replace(results::is_control, " ")).trim_end().to_owned() + "\n"
        }));

        let is_confirmed = if self.unconfirmed.is_none() { "1" } else { "" };
        Some(format!(
            "#!/usr/bin/env bash\n{notes}{USAGE}# shellcheck disable={QUIET}\nis_confirmed={is_confirmed}\n{body}"
        ))
    }

    /// Writes the script beside a page, or removes an earlier one if there is none.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write_beside(&self, page: &Path) -> Result<Option<PathBuf>, results::Error> {
        use std::os::unix::fs::PermissionsExt as _;

        let mark = USAGE.split(',').next().unwrap_or(USAGE);
        let path = derived::free_name(&page.with_extension("sh"), derived::marked(mark));
        let Some(text) = self.text() else {
            let _ = std::fs::remove_file(&path);
            return Ok(None);
        };

        results::write_atomically(&path, text.as_bytes())?;
        let mode = path.metadata().map_or(0o600, |it| it.permissions().mode());
        let _ = std::fs::set_permissions(
            &path,
            std::fs::Permissions::from_mode(mode | (mode & 0o444) >> 2),
        );
        Ok(Some(path))
    }
}

fn symptom(Case { finding, subject, manifest, .. }: &Case<'_>, steps: &Steps) -> Symptom {
    let is_lagging = finding.check.name == REPLICAS
        && manifest.internal.states.is_some()
        && finding.signature.anomaly() == "lagging";
    let have_all_failed = !subject.cited.is_empty() && subject.cited.iter().all(|it| !it.is_ok());
    if finding.check.name == LIVENESS || is_lagging || have_all_failed {
        return Symptom::Outage;
    }

    // No tool shows the progress notifications that a client has asked for.
    let is_visible =
        !subject.cited.is_empty() && finding.signature.anomaly() != "watch-bookmarkable";
    let has_calls =
        steps.all.iter().any(|it| matches!(&it.act, Act::Call(call) if !call.is_operator));
    if is_visible && (!has_calls || steps.tool.facts.is_some()) {
        Symptom::Replies
    } else {
        Symptom::Other
    }
}

fn stop_signal(client: Option<&Client>, manifest: &Manifest) -> String {
    let own = client.and_then(|it| it.get(&["stop_signal"])?.as_str());
    let option = manifest.scenario.options.get("stop_signal").and_then(|it| it.as_str());
    own.into_iter().chain(option).find(|it| it.starts_with("SIG")).unwrap_or("SIGTERM").to_owned()
}

fn words<'a>(all: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(all.into_iter().map(quoted)).join(" ")
}

fn function(name: &str, body: &str) -> String {
    let lines = body.lines().map(|it| format!("  {it}").trim_end().to_owned() + "\n");
    format!("{name}() {{\n{}}}\n", String::from_iter(lines))
}

struct Writer<'a> {
    case: &'a Case<'a>,
    steps: &'a Steps,
    requests: Requests<'a>,
    cluster: Cluster,
    mask: Mask,
    nemesis: Nemesis,
    registers: Registers,
    code: String,
    /// The code that ends each stream and each request in the background, by its time and step.
    endings: BTreeMap<(u64, usize), String>,
    /// The workload's requests that have a command.
    commands: usize,
    /// The sum of the pauses between its steps.
    pauses_ms: u64,
    /// Whether a request began before the previous one had ended.
    has_concurrency: bool,
    /// Present for the SQL client: a read of its table.
    sql_probe: Option<String>,
    obstacles: BTreeSet<String>,
    /// Whether any step can show the failure.
    can_tell: bool,
}

impl Writer<'_> {
    /// The nodes that take requests.
    fn servers(&self) -> Vec<String> {
        let of_ops = self.steps.ops.iter().filter_map(|it| Some(it.server()?.as_str()));
        let all = of_ops.chain(
            self.case
                .manifest
                .nodes
                .iter()
                .filter(|it| self.case.subject.nodes.contains(it))
                .map(|it| it.as_str()),
        );
        BTreeSet::from_iter(all).into_iter().map(str::to_owned).collect()
    }

    fn begin(&mut self) {
        let (Case { manifest, finding, expected, .. }, tool) = (self.case, &self.steps.tool);
        let factor = if self.requests.symptom == Symptom::Outage { 2 } else { 0 };
        let patience = (manifest.scenario.recovery_limit.0.as_secs() * factor).max(PATIENCE_MIN_S);
        let reason = truncate(&finding.check.reason, 3 * TITLE_CHARS);
        let settings =
            [("should", *expected), ("finding", &reason), ("patience", &patience.to_string())];
        self.code.extend(settings.map(|(name, value)| assignment(name, &self.shown(value)) + "\n"));
        self.code += &format!("alarms=({})\n", words(manifest.alarms.iter().map(String::as_str)));
        self.code.extend(tool.unavailable.iter().map(|it| assignment("unavailable", it) + "\n"));
        self.code.extend(tool.ok.iter().map(|it| assignment("ok", it) + "\n"));
        self.code.extend(tool.facts.iter().map(|it| function("facts", it)));
        if manifest.internal.states.is_some() {
            self.code += &(self.requests.signs(&["api", "send"]) + "\n");
        }

        // An SQL session has its recorded environment.
        let client = self.requests.client.filter(|_| self.sql_probe.is_none());
        for (name, value) in client.map_or_default(|it| it.variables(manifest)) {
            match value {
                Some(value) => {
                    self.code += &format!("client_env+=({})\n", quoted(&format!("{name}={value}")));
                }
                None => self.lose(&format!("the client's variable {name}")),
            }
        }

        // A hidden header becomes one variable.
        for name in client.map_or_default(|it| it.ambiguous_headers(&self.steps.ops)) {
            self.lose(&format!("several values of the header {name}"));
        }

        if manifest.has_images() {
            self.lose("the files and variables of container images");
        }
        if self.cluster.has_further_processes() {
            self.lose("watching the further processes of a node for exits");
            self.code += "doubt 'the further processes of a node were not watched'\n";
        } else if self.requests.client.is_some_and(|it| it.get(&["processes"]).is_some()) {
            // The run has no record of their commands.
            self.lose("the further processes of a node");
        }
        if self.steps.omitted > 0 {
            self.lose(&format!(
                "{} that the script omits",
                plural(self.steps.omitted as u64, "operation")
            ));
        }

        for node in &manifest.nodes {
            self.code += &format!("\n{}", self.cluster.start(node.as_str(), 0, false));
        }
        self.code += &format!("await_ports {}\n", words(self.servers().iter().map(String::as_str)));
    }

    /// A text that is only printed, and so needs no secret.
    fn shown(&self, text: &str) -> String {
        with_header_values(&self.mask.text(text), "***").replace(cluster::manifest::OMITTED, "***")
    }

    /// Notes a step without which a correct system could give the recorded replies.
    fn lose(&mut self, what: &str) {
        if self.obstacles.insert(what.to_owned()) && self.requests.symptom != Symptom::Other {
            self.code += &(words(["stray", &format!("the steps need {what}")]) + "\n");
        }
    }

    fn take_steps(&mut self) {
        let ready = self.case.manifest.times.ready.unwrap_or(0);
        let (mut last, mut is_set_up) = (0, false);
        for (number, step) in (1..).zip(&self.steps.all) {
            if step.time >= ready && !std::mem::replace(&mut is_set_up, true) {
                self.fence(OWN_FENCE + 1, Role::Until, &self.servers());
                if let Some(read) = self.sql_probe.clone() {
                    self.servers().iter().for_each(|it| self.insist(it, &read));
                }
            }
            // A reply in the instant of a heal may follow from it.
            let is_event = matches!(step.act, Act::Fault(_) | Act::Start { .. } | Act::Nothing);
            self.end_pending(step.time.saturating_sub(is_event.into()));

            let pause = ((step.time - std::mem::replace(&mut last, step.time)) / 1_000_000)
                .min(PAUSE_MAX_MS);
            self.pauses_ms += pause;
            let title = truncate(&self.shown(&step.text), TITLE_CHARS);
            let title = Step::plain(&title);
            self.code += &format!("\nstep {pause} {}\n", quoted(&format!("{number}. {title}")));
            self.take(step, number);
        }

        self.end_pending(u64::MAX);
        if self.requests.symptom == Symptom::Outage {
            self.fence(OWN_FENCE + 2, Role::Outage, &self.servers());
            self.probe_sql();
        }
    }

    fn take(&mut self, step: &Step, number: usize) {
        let request = match &step.act {
            Act::Nothing => return,
            Act::Fault(event) => return self.code.push_str(&self.nemesis.code(event)),
            Act::Stop(node) => return self.code.push_str(&(words(["stop", node.as_str()]) + "\n")),
            Act::Start { node, incarnation, is_wiped } => {
                return self.code.push_str(&self.cluster.start(
                    node.as_str(),
                    *incarnation,
                    *is_wiped,
                ));
            }
            Act::Read { field, side } => return self.read(field, *side),
            Act::Setup(line) => {
                let requests = self.requests.of_setup(line, &self.servers());
                return requests.iter().for_each(|it| self.send(it));
            }
            Act::Sql(statement) => return self.take_statement(statement, number),
            Act::Call(call) if call.shell.is_none() && self.sql_probe.is_some() => {
                return self.insist(call.node.as_str(), &call.request);
            }
            Act::Call(call) => Some(self.requests.of_call(call)),
            Act::Command(op) => self.requests.of_command(op),
            Act::Operation(op) => self.requests.of_operation(op),
        };
        let Some(mut request) = request else { return };
        let is_operator = matches!(&step.act, Act::Call(call) if call.is_operator);
        self.commands += usize::from(request.line.is_some() && !is_operator);
        if let (Act::Operation(op), Some(_)) = (&step.act, &request.line)
            && let Some(register) = self.registers.add(op, number, step.time, request.until)
        {
            request.settings += &assignment("register", &register.to_string());
        }

        if let Some(line) = request.line.as_ref().and_then(|it| it.strip_suffix(" &")) {
            self.code += &format!("{}open_stream {number}\n", function("request", line));
            request.line = Some(format!("close_stream {number}"));
            let code = self.code_of(&request) + "\n";
            self.endings.insert((request.until, number), code);
            return;
        }

        // It may be waiting for the end of a fault.
        let meanwhile = self.steps.all[number..].iter().take_while(|it| it.time <= request.until);
        let overlaps =
            meanwhile.into_iter().any(|it| matches!(it.act, Act::Fault(_) | Act::Start { .. }));
        let saving = if let Act::Command(op) = &step.act { saving(op, number) } else { None }
            .unwrap_or_default();
        let mut later = self.steps.all[number..].iter().take_while(|it| it.time < request.until);
        let is_concurrent = request.role != Role::Until
            && later.any(|it| matches!(it.act, Act::Call(_) | Act::Command(_) | Act::Operation(_)));
        if (overlaps || is_concurrent) && request.role != Role::Outage && request.line.is_some() {
            let code = self.code_of(&request);
            self.code += &format!("{code} &\npending{number}=$!\n");
            if !overlaps {
                self.code += "wait_if_sequential\n";
            }
            self.has_concurrency |= is_concurrent;
            self.endings
                .insert((request.until, number), format!("wait \"$pending{number}\"\n{saving}"));
        } else {
            self.send(&request);
            self.code += &saving;
        }
    }

    fn send(&mut self, request: &Request) {
        let code = self.code_of(request);
        self.code += &(code + "\n");
    }

    /// Also notes what the request needs, and what it can show.
    fn code_of(&mut self, request: &Request) -> String {
        let Some(line) = &request.line else {
            if !request.is_read || request.role != Role::Any {
                self.lose("a request that no command makes");
            }
            return String::new();
        };
        if matches!(request.role, Role::Same | Role::Evidence) && request.recorded.contains('…') {
            self.lose("a reply that was too long to record");
        }

        let command =
            if line.starts_with("printf ") { line.rsplit(" | ").next() } else { Some(&**line) };
        let is_tool = |it: &&str| it.chars().all(|it| it.is_alphanumeric() || it == '-');
        let program = command.and_then(|it| it.split(' ').next());
        program.filter(is_tool).map(|it| self.cluster.need(it));
        program
            .and_then(|it| it.strip_prefix("./"))
            .map(|it| self.cluster.needed.entry(it.to_owned()).or_default());

        self.can_tell |= matches!(request.role, Role::Evidence | Role::Outage);
        request.code()
    }

    fn end_pending(&mut self, until: u64) {
        let due = self.endings.extract_if(.., |(time, _), _| *time <= until);
        self.code.extend(due.map(|(_, code)| code));
    }

    /// In the workload `api`: writes a fence, and waits until these nodes show it.
    fn fence(&mut self, fence: u64, role: Role, nodes: &[String]) {
        let reads = nodes.iter().filter_map(|it| self.requests.await_fence(fence, role, it));
        let all = Vec::from_iter(self.requests.write_fence(fence, role).into_iter().chain(reads));
        if self.case.manifest.internal.states.is_some() {
            self.code += "\necho 'Waiting until the servers show a new write.'\n";
            all.iter().for_each(|it| self.send(it));
        }
    }

    fn read(&mut self, field: &DifferingField, side: usize) {
        let (node, fence) = (field.nodes[side].as_str(), OWN_FENCE + 3);
        if side == 0 {
            // A write between the two readings would make equal states differ.
            self.end_pending(u64::MAX);
            self.fence(fence, Role::Until, &[]);
        }
        self.requests.await_fence(fence, Role::Until, node).inspect(|it| self.send(it));

        let api = self
            .requests
            .client
            .and_then(|it| Api::compile(&it.get(&["api"])?.clone().try_into().ok()?).ok());
        let Some(read) = api.iter().flat_map(|it| &it.reads).find(|it| it.text == field.read)
        else {
            return;
        };
        self.code += &self.requests.of_text(&field.read, Role::Any, node).prelude();
        self.code +=
            if field.values.iter().any(|it| it.contains("refus")) { "may_refuse=1 " } else { "" };
        self.code += &(words([
            "read_field",
            node,
            &field.values[side],
            &field_filter(read, &field.pointer),
        ]) + "\n");
        self.can_tell = true;
    }

    fn finish(mut self) -> Script {
        let Case { run, manifest, title, secrets, .. } = self.case;
        let allowed = self.registers.code();
        let mut steps = std::mem::take(&mut self.code)
            + "\n"
            + allowed
                .as_deref()
                .unwrap_or("doubt 'it has too many requests to judge their replies'\n");
        for name in NODE_VARIABLES {
            steps = variables::with_variable(&steps, &format!("{{{{{name}}}}}"), name);
        }
        let saves = self.steps.ops.iter().filter_map(|it| Save::split(it.argument.as_str()?).1);
        for slot in BTreeSet::from_iter(saves.map(|it| it.name)) {
            steps = variables::with_variable(&steps, &format!("<{slot}>"), &slot_variable(slot));
        }
        if ["jq ", "value=", "field("].iter().any(|it| steps.contains(it)) {
            self.cluster.need("jq");
        }

        let (steps, preparation) = self.cluster.prepare(run, manifest, self.requests.client, steps);
        let body = function("steps", &steps) + "\n" + &function("prepare", &preparation);
        let (body, secrets) = variables::without_secrets(&body, secrets);
        let mut variables = BTreeSet::from_iter(secrets.keys().cloned());

        let list = |all: Vec<&str>| all.join(", ");
        let mut notes = vec![self.shown(title), String::new()];
        notes.extend(
            self.obstacles
                .iter()
                .map(|it| format!("CANNOT BE DONE BY HAND, and is left out: {it}.")),
        );
        notes.extend((!self.can_tell).then(|| {
            "No reply or exit shows this failure, so the script only takes the steps.".into()
        }));
        notes.extend(allowed.is_none().then(|| {
            "It has too many requests to judge their replies, so it never exits with 0. Shrink the run.".into()
        }));
        notes.extend(self.has_concurrency.then(|| {
            "Some requests overlapped. Each try sends them in sequence, and then anew with that overlap.".into()
        }));
        notes.push(format!(
            "It takes these from the current directory or PATH: {}.",
            list(self.cluster.needed.keys().map(String::as_str).collect())
        ));
        if manifest.has_images() {
            notes.push("Its commands were meant for containers, and may change this host's files. Read them.".into());
            variables.insert("RUN_ON_HOST".into());
        }
        let variables = Vec::from_iter(variables.iter().map(String::as_str));
        notes.extend(
            (!variables.is_empty())
                .then(|| format!("Set these variables first: {}.", list(variables.clone()))),
        );

        let body = format!(
            "secrets=({})\norders=({})\n\n{body}\n{}{}",
            variables.join(" "),
            if self.has_concurrency { "sequential concurrent" } else { "sequential" },
            if self.sql_probe.is_some() { include_str!("sql.sh") } else { "" },
            include_str!("runtime.sh")
        );

        let confirmation = match Provenance::of(run) {
            _ if !self.can_tell => Err("it cannot see the failure"),
            _ if manifest.has_images() => {
                Err("whitewater never runs a container's commands on the host")
            }
            None => Err(FOREIGN),
            Some(provenance) => Ok(Confirmation {
                provenance,
                needed: self.cluster.needed,
                variables: secrets.into_iter().filter_map(|(name, it)| Some((name, it?))).collect(),
                is_idle: self.requests.symptom == Symptom::Outage,
                least_time: std::time::Duration::from_millis(self.pauses_ms),
            }),
        };
        Script {
            code: Some(Code { notes, body }),
            obstacles: self.obstacles,
            unconfirmed: Some(confirmation.as_ref().err().copied().unwrap_or(NOT_RUN).to_owned()),
            confirmation: confirmation.ok(),
        }
    }
}

/// Quoted data may look like code, and the runtime calls functions and sets variables by name.
const QUIET: &str = "SC1003,SC1111,SC1112,SC2016,SC2026,SC2154,SC2209,SC2317,SC2329";

/// Keeps a value of a step's reply for later commands, since it may differ in each run.
fn saving(op: &Op, number: usize) -> Option<String> {
    let (_, save) = Save::split(op.argument.as_str()?);
    let Save { name, field } = save.filter(|_| op.value()["saved"].is_string())?;
    let filter = match field.starts_with('/') {
        true => field_filter(&api::Read::default(), field) + " | fromjson",
        false => format!("first(splits(\"\\n\") | match({}).captures[0].string)", json!(field)),
    };
    Some(words(["save", &number.to_string(), &slot_variable(name), &filter]) + "\n")
}

fn slot_variable(slot: &str) -> String {
    format!("saved_{}", slot.replace(|it: char| !it.is_ascii_alphanumeric(), "_"))
}

/// The jq filter for a field of a reply, after `ignore` and `unordered`.
fn field_filter(read: &api::Read, pointer: &str) -> String {
    let [ignored, unordered] = read.selectors(steps_of);
    format!("field({}; {ignored}; {unordered})", steps_of(pointer))
}
