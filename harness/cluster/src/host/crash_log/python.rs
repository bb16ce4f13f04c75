//! Reads Python's tracebacks.
//!
//! A traceback begins in the function that caught the error, and ends in the one that raised it.

use super::{ErrorKind, is_frame};

pub(super) const TRACEBACK: &str = "Traceback (most recent call last)";
const GROUP: &str = "+ Exception Group Traceback (most recent call last)";
/// One of these separates chained exceptions.
const CHAIN: [&str; 2] = ["The above exception was the direct", "During handling of the above"];

const INSTALLED: [&str; 2] = ["/site-packages/", "/dist-packages/"];
/// Packages that call a server's handlers.
const FRAMEWORKS: &str = "aiohttp anyio django fastapi flask gevent grpc gunicorn hypercorn starlette \
    tornado trio twisted uvicorn waitress werkzeug";

/// Where the commonest of them catch an error. A project may have installed them in any directory.
const CATCHERS: [[&str; 2]; 6] = [
    ["/aiohttp/web_protocol.py", ""],
    ["/django/core/handlers/", ""],
    ["/flask/app.py", "wsgi_app"],
    ["/grpc/_server.py", ""],
    ["/tornado/web.py", ""],
    ["/uvicorn/protocols/", ""],
];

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

    pub fn is_of_known_framework(self) -> bool {
        let is_catcher = |[file, function]: &[&str; 2]| {
            self.path.contains(file) && self.function.starts_with(function)
        };
        self.library().is_some_and(|name| FRAMEWORKS.split(' ').any(|it| it == name))
            || CATCHERS.iter().any(is_catcher)
    }

    /// The name of its package, if that is installed.
    pub fn library(self) -> Option<&'a str> {
        INSTALLED.iter().find_map(|it| self.path.rsplit_once(it)?.1.split('/').next())
    }
}

/// Whether a line has the form `NAME` or `NAME: MESSAGE`, and is no log record such as `INFO: up`.
pub(super) fn names_exception(line: &str) -> bool {
    let name = line.split(": ").next().unwrap_or_default().trim_end_matches(':');
    // A class has a capital, unless it is like `socket.timeout`.
    let is_class = name.contains(char::is_uppercase) || name.contains('.');
    is_class
        && name.contains(char::is_lowercase)
        && name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || "_.<>".contains(it))
}

/// Follows the tracebacks that threads print at the same time, line by line.
#[derive(Default)]
pub(super) struct Overlap {
    /// The tracebacks whose exceptions are still to come.
    open: usize,
    foreign_lines: usize,
}

impl Overlap {
    /// After this many other lines, the rest of a traceback has been lost.
    const FOREIGN_LINES_MAX: usize = 20;

    pub fn is_open(&self) -> bool {
        self.open > 0
    }

    pub fn read(&mut self, line: &str) {
        if line.trim_end().trim_end_matches(':').ends_with(TRACEBACK) && !line.starts_with(' ') {
            (self.open, self.foreign_lines) = (self.open + 1, 0);
        } else if self.is_open() && names_exception(line.trim_end()) {
            self.open -= 1;
        } else if self.is_open() && !line.starts_with(' ') {
            self.foreign_lines += 1;
            if self.foreign_lines > Self::FOREIGN_LINES_MAX {
                self.open = 0;
            }
        }
    }

    /// The length of the traceback that begins in the first line, with all that overlap it.
    pub fn extent(lines: &[String]) -> usize {
        let mut overlap = Overlap::default();
        let is_over = |line: &String| {
            overlap.read(line);
            !overlap.is_open()
        };
        lines.iter().position(is_over).map_or(lines.len(), |it| it + 1)
    }
}

/// Removes what other threads have logged within a traceback. Of overlapping tracebacks, the gravest
/// exception remains.
pub(super) fn untangled(lines: &[String]) -> Vec<String> {
    let (mut plain, mut rest) = (Vec::new(), lines);
    while !rest.is_empty() {
        let (part, later) = rest.split_at(Overlap::extent(rest));
        rest = later;

        let exceptions = (1..part.len()).filter(|at| names_exception(&part[*at]));
        match exceptions.min_by_key(|at| mildness(&part[*at])) {
            Some(at) => {
                let frames =
                    part[1..at].iter().filter(|it| it.starts_with(' ') || *it == super::GAP);
                plain.extend([&part[0]].into_iter().chain(frames).chain([&part[at]]).cloned());
            }
            None => plain.extend_from_slice(part),
        }
    }
    plain
}

/// One error makes other threads or tasks lose their connections.
fn mildness(error: &str) -> (bool, bool) {
    let kind = ErrorKind::of(error);
    (!kind.is_defect(), kind.may_follow_shutdown())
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
        (!is_group).then(|| (mildness(message), lines))
    });
    match members.min_by_key(|(mildness, _)| *mildness) {
        Some((_, member)) => {
            outer.iter().take_while(|it| is_frame(it)).chain(member).cloned().collect()
        }
        None => outer.clone(),
    }
}
