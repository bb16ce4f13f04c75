#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| whitewater_fuzz::entries::assertions(bytes));
