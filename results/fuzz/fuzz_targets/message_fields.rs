#![no_main]

use results::message_log::Fields;

libfuzzer_sys::fuzz_target!(|message: &[u8]| {
    let Some(fields) = Fields::of_message(message) else { return };
    let line = serde_json::to_string(&fields).unwrap();
    assert!(line.len() < 2_000 && !line.contains('\n'), "{line}");
    assert_eq!(serde_json::from_str::<Fields>(&line).unwrap().to_string(), fields.to_string());
});
