//! The client requests in a bug report's shell script, and what their replies must be.
//!
//! The script has no checker, so it recognises a wrong reply by comparing it with that of the
//! recorded run. Another reply passes only if it fits a linearization of its register, or is an SQL
//! conflict. A failed request or an exit passes only after a declared refusal, the script's own
//! fault or stop signal, or a later success after a start.

use std::collections::BTreeSet;

use cluster::host::shell::quoted;
use cluster::programs::request_loop::fill;
use cluster::system::api::{FENCE, SETUP, Save};
use results::calls::ApiCall;
use results::ops::Op;
use results::timeline::Subject;
use serde_json::{Value as Json, json};

use super::{function, words};
use crate::issue::shell::{ANY_NODE, Client};
use crate::issue::steps::{Sent, is_part};

/// Marks a recorded error.
const FAILED: &str = "FAILED: ";
/// Some tools exit with 0 after an error.
const ERROR: &str =
    r"(?i)\b(err|error|loading|readonly|moved|\w+down|timeout)\b(?!.?: ?(null|false|..\s*[,}]))";

/// See `send` in the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Any,
    Deliver,
    Once,
    Until,
    Same,
    Evidence,
    Outage,
}

/// How a script recognises the failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    /// The cited replies recur, after the same replies to all writes.
    Replies,
    /// A request fails for as long as the healed cluster had to recover.
    Outage,
    /// An exit, a log line or a difference of states, if anything.
    Other,
}

pub struct Request {
    /// `None` if no command makes it.
    pub line: Option<String>,
    pub role: Role,
    pub node: String,
    pub recorded: String,
    pub is_read: bool,
    /// When its last reply arrived.
    pub until: u64,
    /// The assignments that precede `send`, and the filter that follows it.
    pub settings: String,
    pub filter: String,
}

impl Request {
    pub fn new(line: Option<String>, role: Role, node: &str) -> Request {
        let [recorded, settings, filter] = Default::default();
        Request {
            line,
            role,
            node: node.to_owned(),
            recorded,
            is_read: false,
            until: 0,
            settings,
            filter,
        }
    }

    /// Defines the function `request`, and begins the command that uses it.
    pub fn prelude(&self) -> String {
        let line = self.line.as_deref().unwrap_or("false");
        let inner = [ANY_NODE, &self.node]
            .into_iter()
            .find_map(|it| line.strip_suffix(&format!(" # on {it}")));
        function("request", inner.unwrap_or(line))
            + inner.map_or("", |_| "inside=1 ")
            + &self.settings
    }

    pub fn code(&self) -> String {
        let role = format!("{:?}", self.role).to_lowercase();
        self.prelude() + &words(["send", &role, &self.node, &self.recorded]) + &self.filter
    }
}

pub struct Requests<'a> {
    pub client: Option<&'a Client>,
    pub subject: &'a Subject,
    pub ops: &'a [Op],
    pub symptom: Symptom,
    pub healed: u64,
}

impl Requests<'_> {
    fn role(&self, op: &Op, has_succeeded: bool, is_read: bool) -> Role {
        let is_poll =
            op.f == "watch" && self.subject.cited.iter().any(|it| it.request() == op.request());
        let is_cited = self.subject.cites(op) || is_poll;
        let is_definite = op.is_ok() || op.has_failed();
        let is_probe = op.invoked >= self.healed && (is_cited || self.subject.cited.is_empty());
        let was_answered = cluster::manifest::is_observation(op.error());

        match self.symptom {
            Symptom::Outage if is_probe && !op.is_ok() && !has_succeeded && !was_answered => {
                Role::Outage
            }
            Symptom::Replies if is_cited && is_definite => Role::Evidence,
            Symptom::Replies if !is_read && is_definite => Role::Same,
            _ if has_succeeded && !is_read => Role::Once,
            _ => self.role_without_result(op),
        }
    }

    /// The request that has crashed a node has no reply.
    fn role_without_result(&self, op: &Op) -> Role {
        let was_pending = op.completed.is_none_or(|end| super::as_read(end) >= self.subject.time);
        if self.symptom == Symptom::Other && was_pending { Role::Deliver } else { Role::Any }
    }

    pub fn of_call(&self, call: &ApiCall) -> Request {
        let results = Vec::from_iter(
            call.results
                .iter()
                .enumerate()
                .filter(|(at, (time, _))| *at == 0 || *time <= super::as_read(self.subject.time))
                .map(|(_, it)| it),
        );
        let recorded = match results.first() {
            None => format!("{FAILED}no reply"),
            Some((_, Err(error))) => format!("{FAILED}{error}"),
            _ => Vec::from_iter(results.iter().filter_map(|(_, it)| it.as_deref().ok())).join("\n"),
        };

        let has_succeeded = !recorded.starts_with(FAILED);
        let owners = self.ops.iter().filter(|op| is_part(call, op));
        let role = match owners
            .map(|op| self.role(op, has_succeeded, call.is_read_only))
            .max_by_key(|it| *it as u8)
        {
            _ if call.is_operator && has_succeeded => Role::Until,
            Some(role)
                if !call.is_operator
                    && (!results.is_empty() || matches!(role, Role::Outage | Role::Deliver)) =>
            {
                role
            }
            _ => Role::Any,
        };

        let path = Vec::from_iter(call.name.trim_end_matches(".run").split('.'));
        Request {
            recorded,
            is_read: call.is_read_only,
            until: results.last().map_or(u64::MAX, |(time, _)| *time),
            settings: "pinned=1 ".repeat(usize::from(path[0] == "action")) + &self.signs(&path),
            filter: if matches!(role, Role::Same | Role::Evidence) {
                format!(" facts {}", quoted(&call.name))
            } else {
                String::new()
            },
            ..Request::new(call.shell.clone(), role, call.node.as_str())
        }
    }

    /// A command of `[api]`.
    pub fn of_text(&self, command: &str, role: Role, node: &str) -> Request {
        Request::new(self.client.and_then(|it| it.api_line(command, ANY_NODE)), role, node)
    }

    /// `None` for a fence or a setup command that was repeated later.
    pub fn of_command(&self, op: &Op) -> Option<Request> {
        let (Sent { command, node, reply }, is_ok) = (Sent::of(op, self.client), op.is_ok());
        let role = match op.f.as_str() {
            FENCE | SETUP if is_ok => Role::Until,
            FENCE | SETUP if self.role_without_result(op) == Role::Any => return None,
            _ if is_ok && op.value()["refused"] != true => Role::Once,
            _ => self.role_without_result(op),
        };
        // The script saves its own values.
        let (symbolic, _) = Save::split(op.argument.as_str().unwrap_or_default());
        let is_expanded = op.value()["sent"].is_string() || !is_ok && !symbolic.is_empty();
        let command = if is_expanded { symbolic } else { &command };

        let until = op.end();
        // A command that crashes its node is recorded as refused by the others.
        let recorded = if is_ok { reply } else { format!("{FAILED}no reply") };
        // The workload sends commands that a correct server rejects.
        let settings = "may_refuse=1 ".to_owned();
        Some(Request { recorded, until, settings, ..self.of_text(command, role, &node) })
    }

    /// An operation of `[client.http]` or `[client.command]`.
    /// `None` if no node has executed it, so that it would only change the other replies.
    pub fn of_operation(&self, op: &Op) -> Option<Request> {
        let was_refused = op.has_failed() && !cluster::manifest::is_observation(op.error());
        if was_refused && self.symptom == Symptom::Replies && !self.subject.cites(op) {
            return None;
        }

        let (kind, is_ok) = (op.f.as_str(), op.is_ok());
        let is_http = self.client.is_some_and(|it| it.get(&["client", "http"]).is_some());
        let path = ["client", if is_http { "http" } else { "command" }, kind];
        let node = op.node.as_ref().map_or("n1", |it| it.as_str());
        let line = self.client.and_then(|it| it.shell_line(op, ANY_NODE));

        let mut request = Request {
            recorded: if is_ok { "" } else { FAILED }.to_owned() + &op.result(),
            is_read: !op.writes,
            until: op.end(),
            settings: self.signs(&path)
                + &if is_http { String::new() } else { assignment("error", ERROR) },
            ..Request::new(line, self.role(op, is_ok, !op.writes), node)
        };
        if op.writes {
            request.settings = request.settings.replace("missing=", "absent=");
        } else {
            request.settings += &self.decoder(&path, is_http).unwrap_or_default();
            request.filter =
                format!(" values {}", words(self.values_of(op).iter().map(String::as_str)));
        }
        Some(request)
    }

    /// A command line's setup must succeed once. That of `[client.http]` goes to each server.
    pub fn of_setup(&self, line: &str, servers: &[String]) -> Vec<Request> {
        let path = ["client", "http", SETUP];
        let Some(client) = self.client.filter(|it| it.get(&path).is_some()) else {
            return vec![Request::new(Some(line.to_owned()), Role::Until, "n1")];
        };

        // A refusal means "already exists". The runtime takes `missing` for a success.
        let signs =
            self.signs(&path).replace("missing=", "absent=").replace("refused=", "missing=");
        let at = |node: &String| Request {
            settings: signs.clone(),
            ..Request::new(client.line_of(SETUP, &Json::Null, node), Role::Until, node)
        };
        servers.iter().map(at).collect()
    }

    /// What a read of this key can return.
    fn values_of(&self, read: &Op) -> BTreeSet<String> {
        let own = self.ops.iter().filter(|it| it.key == read.key);
        let values = own.map(|it| &it.argument).chain([read.value()]);
        values
            .map(|it| it.get(1).unwrap_or(it))
            .filter(|it| !it.is_null())
            .map(Json::to_string)
            .collect()
    }

    /// Sets the jq filter that takes the value from a reply.
    fn decoder(&self, path: &[&str], is_http: bool) -> Option<String> {
        let table = self.client?.get(path)?;
        let (place, is_base64) =
            (table.get("value")?.as_str()?, table.get("is_base64").and_then(toml::Value::as_bool));
        let filter = match is_http {
            true => format!(
                "fromjson | reduce {}[] as $k (.; .[if type == \"array\" then $k | tonumber else $k end])",
                steps_of(place)
            ),
            false => format!("., splits(\"\\n\") | match({}).captures[0].string", json!(place)),
        };
        Some(assignment(
            "value",
            &(filter
                + if is_base64 == Some(true) { " | if . then @base64d else . end" } else { "" }),
        ))
    }

    /// The codes and patterns of a table of the system file, as assignments.
    pub fn signs(&self, path: &[&str]) -> String {
        let of_key = |key| {
            let value = self.client?.get(path)?.get(key)?;
            let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter();
            let pattern = |it: &toml::Value| match it.as_integer() {
                Some(code) => Some(format!(r"(^exit|returned error:) {code}\b")),
                None => it.as_str().map(str::to_owned),
            };
            Some(assignment(key, &Vec::from_iter(all.filter_map(pattern)).join("|")))
        };
        ["ok", "missing", "refused", "unavailable"].into_iter().filter_map(of_key).collect()
    }

    pub fn write_fence(&self, fence: u64, role: Role) -> Option<Request> {
        Some(self.of_text(&self.client?.fence(&fence.into())?, role, "n1"))
    }

    pub fn await_fence(&self, fence: u64, role: Role, node: &str) -> Option<Request> {
        let shown = fill(r"{value}|\Q{value.base64}\E", &json!({ "value": fence }));
        let read = self.client?.get(&["api", FENCE, "read"])?.as_str()?;
        // A refusal shows no fence.
        let settings = format!("pinned=1 refused= {}", assignment("ok", &shown));
        Some(Request { settings, recorded: fence.to_string(), ..self.of_text(read, role, node) })
    }
}

pub fn assignment(name: &str, value: &str) -> String {
    format!("{name}={} ", quoted(value))
}

/// The names in a JSON pointer.
pub fn steps_of(pointer: &str) -> Json {
    pointer.split('/').skip(1).map(|it| it.replace("~1", "/").replace("~0", "~")).collect()
}

#[cfg(test)]
mod tests {
    /// The exit code of a script whose only request runs this command.
    fn verdict(command: &str, step: &str) -> Option<i32> {
        let (functions, _) = include_str!("runtime.sh").split_once("# All processes").unwrap();
        let setup =
            "patience=-1 is_confirmed=1 nodes=(n1) refused=mismatch; touch \"$work/served\"";
        let sql = include_str!("sql.sh");
        let script =
            format!("{sql}{functions}{setup}\nrequest() {{ {command}; }}\n{step}\nconclude");

        let (work, mut bash) = (tempfile::tempdir().unwrap(), std::process::Command::new("bash"));
        bash.args(["-c", &script]).env("work", work.path()).output().unwrap().status.code()
    }

    #[test]
    fn an_unexpected_error_is_neither_a_reproduction_nor_a_pass() {
        let (lost, refused) = (
            "register=0 send evidence n1 null values 7 8; allow 0 =8",
            "send evidence n1 'FAILED: rpc: compacted'",
        );
        for (command, step, code) in [
            ("echo '(nil)'", lost, 1),
            ("echo 8", lost, 0),
            ("echo 8", &format!("is_confirmed=; {lost}"), 3),
            ("echo NOAUTH", lost, 3),
            ("./absent", lost, 2),
            ("echo compacted; false", refused, 1),
            ("echo unknown flag; false", refused, 3),
            ("false", "send outage n1 ''", 1),
            ("echo timed out; false", "send outage n1 'FAILED: timeout'", 1),
            ("echo read-only; false", "send outage n1 'FAILED: timeout'", 3),
            ("echo mismatch", "send outage n1 ''", 0),
            ("false", "read_field n1 '' .; read_field n1 '' .", 3),
            ("echo Connection refused", "send deliver n1 ''; touch \"$work/differs\"", 3),
        ] {
            assert_eq!(verdict(command, step), Some(code), "{command}: {step}");
        }
    }

    #[test]
    fn another_reply_passes_only_if_it_is_known_to_be_allowed() {
        let stale = "register=0 send evidence n1 7 values 7 8; allow 0 =8";
        let sql = |reply: &str, status: u8| {
            format!(
                "sql_receive() {{ reply='{reply}'; return {status}; }}; sql_expect evidence T1 7"
            )
        };
        for (command, step, code) in [
            ("echo 8", stale, 0),
            ("echo '(nil)'", stale, 3),
            ("echo 7", "register=0 send outage n1 '' values 7 8; allow 0 =8", 3),
            ("echo 8", "send evidence n1 7 cat", 3),
            (":", &sql("ERROR:  40001: could not serialize", 1), 0),
            (":", &sql("9", 0), 3),
            ("echo 'curl: (52) Empty reply'; false", "may_refuse=1; read_field n1 '' .", 3),
        ] {
            assert_eq!(verdict(command, step), Some(code), "{command}: {step}");
        }
    }

    #[test]
    fn an_error_or_exit_passes_only_with_an_excuse() {
        let log = |line: &str| format!("write \"$work/n1/log\" \"{line}\"");
        let exit = "declare -A pids grace; : & pids[n1]=$!; is_up() { false; }";
        let sql = "sql_receive() { reply='ERROR:  XX000: damaged'; false; }; sql_expect any T1 ''";
        for (command, step, code) in [
            ("false", "send deliver n1 'FAILED: timeout'", 3),
            ("false", "send any n1 7", 3),
            ("echo mismatch", "send any n1 7", 0),
            ("false", "may_refuse=1 send any n1 7", 0),
            ("exit 124", "may_refuse=1 send any n1 7", 3),
            ("false", "begin_fault n2; send any n1 7", 0),
            ("false", "begin_fault n2; end_fault n2; send any n1 7", 3),
            ("false", "begin_fault n2; end_fault n2; send any n1 7; note_success", 0),
            ("false", "send any n1 'FAILED: timeout'", 3),
            (":", exit, 3),
            (":", &format!("{exit}; grace[n1]=30"), 0),
            (":", &log("thread 'main' panicked at src/log.rs:1:1"), 3),
            (":", &format!("alarms=(CORRUPT); {}", log("CORRUPT index")), 3),
            (":", sql, 3),
        ] {
            let step = format!("{step}; touch \"$work/differs\"");
            assert_eq!(verdict(command, &step), Some(code), "{command}: {step}");
        }
    }

    #[test]
    fn one_undecided_try_rules_out_a_pass() {
        let (_, tries) = include_str!("runtime.sh").split_once("# All processes").unwrap();
        let exit_code = |verdicts: &str| {
            let stub = format!(
                "verdicts=(x {verdicts}); setpriv() {{ echo ${{verdicts[try]}} >$work/verdict; }}"
            );
            let (work, mut bash) =
                (tempfile::tempdir().unwrap(), std::process::Command::new("bash"));
            bash.args(["-c", &format!("orders=(sequential) TRIES=2; {stub}\n#{tries}")]);
            bash.env("TMPDIR", work.path()).output().unwrap().status.code().unwrap()
        };
        assert_eq!(["0 0", "3 0", "0 3", "3 1"].map(exit_code), [0, 3, 3, 1]);
    }
}
