//! Reads Python's tracebacks.
//!
//! A traceback begins in the function that caught the error, and ends in the one that raised it.

use super::{ErrorKind, is_frame};

pub(super) const TRACEBACK: &str = "Traceback (most recent call last)";
const GROUP: &str = "+ Exception Group Traceback (most recent call last)";
/// One of these separates chained exceptions.
const CHAIN: [&str; 2] = ["The above exception was the direct", "During handling of the above"];

const INSTALLED: [&str; 2] = ["/site-packages/", "/dist-packages/"];
/// Frameworks that a project may have copied into any directory.
const FRAMEWORKS: &str = "aiohttp anyio django fastapi flask gevent grpc gunicorn hypercorn starlette \
    tornado trio twisted uvicorn waitress werkzeug";

/// A line `File "PATH", line N, in FUNCTION`.
#[derive(Clone, Copy)]
pub(super) struct Frame<'a> {
    pub at: usize,
    pub path: &'a str,
    pub function: &'a str,
}

impl<'a> Frame<'a> {
    pub fn of(lines: &'a [String], at: usize) -> Option<Frame<'a>> {
        let (path, rest) = lines[at].strip_prefix("  File \"")?.split_once('"')?;
        Some(Frame { at, path, function: rest.rsplit_once(" in ").map_or("", |it| it.1) })
    }

    pub fn is_of_standard_library(self) -> bool {
        let is_installed = INSTALLED.iter().any(|it| self.path.contains(it));
        self.path.starts_with("<frozen ") || self.path.contains("/lib/python3") && !is_installed
    }

    /// The name of its package, if that is installed or a known framework.
    pub fn library(self) -> Option<&'a str> {
        let installed =
            INSTALLED.iter().find_map(|it| self.path.rsplit_once(it)?.1.split('/').next());
        let is_framework = |name: &&str| FRAMEWORKS.split(' ').any(|it| it == *name);
        installed.or_else(|| self.path.rsplit('/').skip(1).find(is_framework))
    }
}

/// The frames of the traceback whose exception is in line `at`, the outermost first.
pub(super) fn frames(lines: &[String], at: usize) -> Vec<Frame<'_>> {
    let is_part = |line: &&String| line.starts_with(' ') || *line == super::GAP;
    let start = at - lines[..at].iter().rev().take_while(is_part).count();
    (start..at).filter_map(|at| Frame::of(lines, at)).collect()
}

/// The part of a report from its last traceback on, if those are a chain of exceptions. The earlier
/// ones were handled.
pub(super) fn last_of_chain(mut report: &[String]) -> &[String] {
    while report.first().is_some_and(|it| it.contains(TRACEBACK)) {
        let mut messages = (1..report.len()).filter(|at| !is_frame(&report[*at])).skip(1);
        // The message of an exception may have several lines.
        let link = messages
            .by_ref()
            .take(super::CAUSE_LINES)
            .find(|at| is_chain_link(&report[*at]) || report[*at].contains(TRACEBACK));
        match link.filter(|at| is_chain_link(&report[*at])).and_then(|_| messages.next()) {
            Some(next) => report = &report[next..],
            None => break,
        }
    }
    report
}

pub(super) fn is_chain_link(line: &str) -> bool {
    CHAIN.iter().any(|it| line.starts_with(it))
}

/// Whether a line lies within the box of an exception group.
pub(super) fn is_in_group(line: &str) -> bool {
    line.starts_with("  ") && ["|", "+-"].iter().any(|it| line.trim_start().starts_with(it))
}

/// Replaces each exception group with the plain traceback of its gravest member.
pub(super) fn ungrouped(lines: Vec<String>) -> Vec<String> {
    let (mut plain, mut lines) = (Vec::new(), lines.into_iter().peekable());
    while let Some(line) = lines.next() {
        if !line.contains(GROUP) {
            plain.push(line);
            continue;
        }
        let group = Vec::from_iter(std::iter::from_fn(|| lines.next_if(|it| is_in_group(it))));
        plain.push(format!("{TRACEBACK}:"));
        plain.extend(gravest_member(&group));
    }
    plain
}

/// The frames of the outermost group, and then the frames and the message of one exception in it.
fn gravest_member(group: &[String]) -> Vec<String> {
    let text = |line: &String| line.split_once("| ").map_or("", |it| it.1).to_owned();
    let boxes = group.split(|it| it.trim_start().starts_with("+-"));
    let boxes = Vec::from_iter(boxes.map(|it| Vec::from_iter(it.iter().map(text))));
    let outer = &boxes[0];

    let members = boxes[1..].iter().filter_map(|lines| {
        let lines = last_of_chain(lines);
        let lines = &lines[usize::from(lines.first()?.contains(TRACEBACK))..];
        let message = lines.iter().find(|it| !is_frame(it))?;
        let is_group = message.contains(" sub-exception");
        (!is_group).then(|| (ErrorKind::of(message, &[]), lines))
    });
    // One task's error cancels the others, which may then lose their connections.
    match members.min_by_key(|(kind, _)| (!kind.is_defect(), kind.may_follow_shutdown())) {
        Some((_, member)) => {
            outer.iter().take_while(|it| is_frame(it)).chain(member).cloned().collect()
        }
        None => outer.clone(),
    }
}
