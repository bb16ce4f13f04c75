#![no_main]

extern crate whitewater_results as results;

// The harness has no public interface, so the parser is compiled here.
#[path = "../../../harness/cluster/src/system/api/template.rs"]
#[expect(dead_code, reason = "only the parser is fuzzed")]
mod template;

use template::{Domain, Scope};

// The first line is a template, and the next two are the values `a` and `b`.
libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut lines = text.lines();
    let source = lines.next().unwrap_or_default();
    let domains = ["a", "b"].into_iter().zip(lines.map(Domain::Separated)).collect();

    let parsed = Scope::new(domains, ["s"].into()).and_then(|mut scope| scope.parse(source));
    for expansion in parsed.iter().flat_map(|it| it.expansions().take(20)) {
        assert!(!expansion.text.contains(['\n', '\r', '\0']));
    }
});
