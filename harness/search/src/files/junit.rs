//! Writes JUnit XML, for `soak` and `conform`.
//!
//! Only elements that both Jenkins and GitLab read are used. All text is escaped here, so callers
//! may pass a node's output unchanged.

use std::fmt::Write as _;

/// A `testsuite` element.
pub struct Suite {
    /// Also the `classname` of its cases.
    pub name: String,
    /// Names and values.
    pub properties: Vec<(String, u64)>,
    /// The name and status of each `testcase`.
    pub cases: Vec<(String, Status)>,
}

/// The result of a test case.
pub enum Status {
    Passed,
    Failed {
        message: String,
        /// The attribute `type`.
        kind: Option<&'static str>,
        details: String,
    },
    /// With a message.
    Error(String),
    /// With a message.
    Skipped(String),
}

#[derive(Default)]
struct Counts {
    tests: usize,
    failures: usize,
    errors: usize,
    skipped: usize,
}

impl Counts {
    fn of<'a>(suites: impl IntoIterator<Item = &'a Suite>) -> Counts {
        let mut counts = Counts::default();
        for (_, status) in suites.into_iter().flat_map(|suite| &suite.cases) {
            counts.tests += 1;
            match status {
                Status::Passed => {}
                Status::Failed { .. } => counts.failures += 1,
                Status::Error(_) => counts.errors += 1,
                Status::Skipped(_) => counts.skipped += 1,
            }
        }
        counts
    }
}

/// The XML document for these suites.
pub fn document(suites: &[Suite]) -> String {
    let Counts { tests, failures, errors, .. } = Counts::of(suites);
    let suites: String = suites.iter().map(Suite::element).collect();
    let page = format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="whitewater" tests="{tests}" failures="{failures}" errors="{errors}">
{suites}</testsuites>
"#
    );
    cluster::secrets::seen::masked(&page)
}

impl Suite {
    fn element(&self) -> String {
        let Counts { tests, failures, errors, skipped } = Counts::of([self]);
        let suite = escaped(&self.name);
        let mut out = format!(
            "    <testsuite name=\"{suite}\" tests=\"{tests}\" disabled=\"0\" errors=\"{errors}\" \
             failures=\"{failures}\" skipped=\"{skipped}\">\n"
        );
        if !self.properties.is_empty() {
            out += "        <properties>\n";
            for (name, value) in &self.properties {
                let name = escaped(name);
                let _ = writeln!(out, r#"            <property name="{name}" value="{value}"/>"#);
            }
            out += "        </properties>\n";
        }
        for (name, status) in &self.cases {
            let name = escaped(name);
            let _ = writeln!(out, r#"        <testcase name="{name}" classname="{suite}">"#);
            if let Some(element) = status.element() {
                let _ = writeln!(out, "            {element}");
            }
            out += "        </testcase>\n";
        }
        out + "    </testsuite>\n"
    }
}

impl Status {
    fn element(&self) -> Option<String> {
        Some(match self {
            Status::Passed => return None,
            Status::Failed { message, kind, details } => {
                let kind = kind.map_or_default(|it| format!(r#" type="{}""#, escaped(it)));
                let (message, details) = (escaped(message), escaped(details));
                format!(r#"<failure message="{message}"{kind}>{details}</failure>"#)
            }
            Status::Error(message) => format!(r#"<error message="{}"/>"#, escaped(message)),
            Status::Skipped(message) => format!(r#"<skipped message="{}"/>"#, escaped(message)),
        })
    }
}

/// Escapes text for an element or an attribute. Characters that XML 1.0 forbids, and control
/// characters such as the ESC of an ANSI sequence, become visible text: `\u{1b}`.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '<' => out += "&lt;",
            '>' => out += "&gt;",
            '&' => out += "&amp;",
            '"' => out += "&quot;",
            '\'' => out += "&apos;",
            '\n' | '\t' => out.push(char),
            '\u{fffe}' | '\u{ffff}' => out.extend(char.escape_unicode()),
            _ if results::is_control(char) => out.extend(char.escape_unicode()),
            _ => out.push(char),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A suite with a case of each status, and `text` wherever a caller supplies text.
    fn suite(text: &str) -> Suite {
        let text = || text.to_owned();
        let statuses = [
            Status::Passed,
            Status::Failed { message: text(), kind: Some("flaky"), details: text() },
            Status::Error(text()),
            Status::Skipped(text()),
        ];
        let cases = statuses.map(|status| (text(), status)).into();
        Suite { name: text(), properties: vec![(text(), 7)], cases }
    }

    #[test]
    fn a_golden_document() {
        let failed = Status::Failed { message: "m".into(), kind: None, details: "d\n".into() };
        let cases = vec![("c".into(), failed)];
        let other = Suite { name: "y".into(), properties: Vec::new(), cases };
        let expected = r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="whitewater" tests="5" failures="2" errors="1">
    <testsuite name="x" tests="4" disabled="0" errors="1" failures="1" skipped="1">
        <properties>
            <property name="x" value="7"/>
        </properties>
        <testcase name="x" classname="x">
        </testcase>
        <testcase name="x" classname="x">
            <failure message="x" type="flaky">x</failure>
        </testcase>
        <testcase name="x" classname="x">
            <error message="x"/>
        </testcase>
        <testcase name="x" classname="x">
            <skipped message="x"/>
        </testcase>
    </testsuite>
    <testsuite name="y" tests="1" disabled="0" errors="0" failures="1" skipped="0">
        <testcase name="c" classname="y">
            <failure message="m">d
</failure>
        </testcase>
    </testsuite>
</testsuites>
"#;
        assert_eq!(document(&[suite("x"), other]), expected);
    }

    #[test]
    fn text_is_escaped_wherever_it_appears() {
        let text = "</a>]]>&\"'\u{1b}[1m\0\r\u{7f}\u{9b}\u{202e}\u{ffff}é";
        let safe =
            r"&lt;/a&gt;]]&gt;&amp;&quot;&apos;\u{1b}[1m\u{0}\u{d}\u{7f}\u{9b}\u{202e}\u{ffff}é";
        assert_eq!(document(&[suite(text)]), document(&[suite("@")]).replace('@', safe));
    }

    #[test]
    fn escaped_text_has_only_characters_that_xml_allows() {
        // The production `Char` of XML 1.0, section 2.2.
        let is_allowed = |it| matches!(it, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
        assert!(escaped(&String::from_iter('\0'..='\u{10000}')).chars().all(is_allowed));
    }
}
