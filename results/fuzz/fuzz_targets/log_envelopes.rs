#![no_main]
#![allow(dead_code)]

// Stands in for the crate from which `envelopes` imports `host::ansi`.
extern crate self as cluster;
mod host {
    pub use crate::ansi;
}

#[path = "../../../harness/cluster/src/host/ansi.rs"]
pub mod ansi;
#[path = "../../../harness/judge/src/logs/envelopes.rs"]
mod envelopes;
#[path = "../../../harness/judge/src/logs/sections.rs"]
mod sections;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let (mut envelopes, mut sections) =
        (envelopes::Envelopes::default(), sections::Sections::default());
    for (number, message) in (1..).zip(text.lines().filter_map(|line| envelopes.open(line))) {
        sections.read(message.body(), number);
        assert!(sections.outermost.begins <= number && !message.text.contains('\x1b'));
        assert!(message.origin().is_none_or(|it| it.len() <= 3 * text.len()));
    }
});
