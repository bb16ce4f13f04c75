//! Runs a user's checker program on a history.
//!
//! This is how a custom workload is judged when no built-in model fits it. The program reads the
//! history on stdin, and prints a verdict as JSON. If it fails, the verdict is `unknown`.

use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use checker::history::Operation;
use results::evidence::Evidence;
use results::{Check, CheckVerdict};

use crate::host::command::{finish_group_within, kill_on_parent_death};
use crate::host::environment;
pub use crate::manifest::Answer;

impl Answer {
    /// An `unknown` verdict with this reason.
    pub fn unknown(why: String) -> Answer {
        Answer { verdict: CheckVerdict::Unknown, reason: why, lines: Vec::new() }
    }

    /// Converts the answer to a check. Its evidence is the operations at the history lines that the
    /// answer cites.
    pub fn check(&self, name: &str, operations: &[Operation]) -> Check {
        let check = Check::new(name, self.verdict, self.reason.clone());
        let lines = |operation: &Operation| {
            let end = operation.completed.map(|end| end.line);
            [operation.invoked.line].into_iter().chain(end).collect::<Vec<u64>>()
        };
        let is_named = |operation: &&Operation| {
            lines(operation).iter().any(|line| self.lines.iter().flatten().any(|it| it == line))
        };
        let named: Vec<&Operation> = operations.iter().filter(is_named).collect();
        if named.is_empty() {
            return check;
        }
        check.with_evidence(Evidence::of_operations(named).into())
    }
}

/// Runs the checker with the history on stdin. Any failure gives an `unknown` verdict.
pub fn ask(argv: &[String], history: File, limit: Duration) -> Answer {
    let mut command = environment::command(&argv[0]);
    command.args(&argv[1..]).stdin(Stdio::from(history));
    kill_on_parent_death(&mut command);
    let output = match finish_group_within(command, limit) {
        Ok(output) => output,
        Err(why) => return Answer::unknown(format!("the checker could not judge it: {why}")),
    };
    let last = |bytes: &[u8]| {
        String::from_utf8_lossy(bytes).lines().last().unwrap_or("it printed nothing").to_owned()
    };
    if !output.status.success() {
        return Answer::unknown(format!(
            "the checker failed ({}): {}",
            output.status,
            last(&output.stderr)
        ));
    }
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
        let printed = last(&output.stdout);
        Answer::unknown(format!("the checker printed no verdict ({error}): {printed:.200}"))
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Seek as _, Write as _};

    use checker::history::{Outcome, Point};
    use checker::value::Value;

    use super::*;

    #[test]
    fn a_program_reads_the_history_and_prints_a_verdict() {
        let judged = |script: &str| {
            let mut history = tempfile::tempfile().unwrap();
            history.write_all(b"one\ntwo\n").unwrap();
            history.rewind().unwrap();
            let argv = ["sh", "-c", script].map(str::to_owned);
            ask(&argv, history, Duration::from_secs(60))
        };
        let count =
            r#"printf '{"verdict":"violation","reason":"%s lines","lines":[[1,2]]}' $(wc -l)"#;
        let answer = judged(count);
        assert_eq!((answer.verdict, &*answer.reason), (CheckVerdict::Violation, "2 lines"));
        let point = |line| Some(Point { position: line, line });
        let operation = |at: i64, first: u64| Operation {
            process: at,
            f: "draw".into(),
            key: None,
            input: Value::Null,
            outcome: Outcome::Ok(Value::Int(at)),
            invoked: point(first).unwrap(),
            completed: point(first + 1),
        };
        let check = answer.check("own", &[operation(4, 1), operation(5, 3)]);
        let operations = Evidence::of(&check).operations;
        assert_eq!(operations.len(), 1, "{operations:?}");
        assert!(operations[0].contains("process 4 draw"), "{operations:?}");
        for (script, expected) in [
            ("echo no; exit 3", "the checker failed"),
            ("echo fine", "printed no verdict"),
            ("true", "printed no verdict"),
            ("echo '{\"verdict\":\"good\"}'", "printed no verdict"),
        ] {
            let answer = judged(script);
            assert_eq!(answer.verdict, CheckVerdict::Unknown, "{script}");
            assert!(answer.reason.contains(expected), "{}", answer.reason);
        }
    }
}
