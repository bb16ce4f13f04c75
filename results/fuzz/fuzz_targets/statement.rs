#![no_main]

#[path = "../../../harness/src/debug/statement.rs"]
mod statement;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(statement::Statement { location, expressions, condition }) = text.parse() {
        let mut parts = expressions.iter().chain(&condition).chain([&location]);
        assert!(parts.all(|it| !it.is_empty() && text.contains(it)));
    }
});
