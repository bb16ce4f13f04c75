#![no_main]
#![allow(dead_code)]

#[path = "../../../harness/cluster/src/programs/runner/sql/output.rs"]
mod output;

/// Stands in for the harness, so that any text can reach the parser of errors.
mod programs {
    pub mod request_loop {
        pub fn error_words(text: &str) -> usize {
            text.len() % 2
        }
    }
}

libfuzzer_sys::fuzz_target!(|text: &str| match output::rows(text) {
    Ok(rows) => assert!(output::value(&rows).is_none() || !rows.contains('\n')),
    Err(error) => {
        let is_open = error.code(true, &[]) == protocol::error_code::TIMEOUT;
        assert!(is_open || text.contains("40001") || text.contains("40P01"));
    }
});
