#![no_main]

use tracer::jvm::{FileDump, Selection, blocked_threads, changes, lock_owners, sites_of};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    blocked_threads(&String::from_utf8_lossy(bytes));
    FileDump::parse(&String::from_utf8_lossy(bytes)).blocked(&lock_owners(bytes));

    let (directory, all) = (tempfile::tempdir().unwrap(), Selection::default());
    for name in ["A.class", "a.jar"] {
        std::fs::write(directory.path().join(name), bytes).unwrap();
    }
    for path in [directory.path().to_owned(), directory.path().join("a.jar")] {
        let _ = sites_of(&path, &all);
        let build = [path];
        assert!(changes(&build, &build, &all).unwrap_or_default().functions.is_empty());
    }
});
