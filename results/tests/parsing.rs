//! The fast parser agrees with serde_json, and the reader enforces its limits.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use checker::value::Value;
use proptest::prelude::*;
use whitewater_results::history::{HistoryReader, NESTING_MAX, parse_line, parse_line_plainly};
use whitewater_results::{Error, LINE_BYTES_MAX, ShouldStop};

fn assert_parsers_agree(line: &[u8]) {
    assert_eq!(parse_line(line), parse_line_plainly(line), "{:?}", String::from_utf8_lossy(line));
}

#[test]
fn both_parsers_agree_on_edge_cases() {
    let event = |more: &str| format!(r#"{{"process":1,"type":"ok","f":"read",{more}}}"#);
    for value in [
        "null",
        "true",
        "false",
        "0",
        "-0",
        "-1",
        "01",
        "-01",
        "1.0",
        "1e3",
        "-",
        "+1",
        "1x",
        "999999999999999999",
        "9999999999999999999",
        "9223372036854775807",
        "-9223372036854775808",
        "9223372036854775808",
        "18446744073709551615",
        "18446744073709551616",
        "1e400",
        "123456789012345678901234567890",
        "\"\"",
        "\"a\\nb\"",
        "\"\\u0041\"",
        "\"\\ud83d\\ude00\"",
        "\"\\ud83d\"",
        "\"é😀\"",
        "\"a\tb\"",
        "\"\u{7f}\"",
        "[]",
        "[ ]",
        "[1]",
        "[1,2]",
        "[1 ,2 , 3]",
        "[1,]",
        "[,1]",
        "[1 2]",
        "[[1,2],[3,\"x\"]]",
        "{}",
        "{\"a\":1}",
        "[{\"b\":[1.5]}]",
        "{\"a\":1,\"a\":2}",
        "nul",
        "nulll",
        "tru",
        "\"open",
        "[1",
        "NaN",
        "Infinity",
        "'x'",
        "",
    ] {
        for name in ["value", "key", "error", "time", "index", "process", "f", "type", "x"] {
            assert_parsers_agree(event(&format!("\"{name}\":{value}")).as_bytes());
            assert_parsers_agree(format!("{{\"{name}\":{value}}}").as_bytes());
            assert_parsers_agree(format!(" {{ \"{name}\" :\t{value} }} ").as_bytes());
        }
    }
    for line in [
        "",
        " ",
        "{",
        "}",
        "{}",
        "{}}",
        "{} x",
        "[]",
        "null",
        "{,}",
        "{\"a\"}",
        "{\"a\":}",
        "{\"process\":1,\"process\":2,\"type\":\"ok\",\"f\":\"read\"}",
        "{\"x\":1,\"x\":2,\"process\":1,\"type\":\"ok\",\"f\":\"read\"}",
        "{\"pro\\u0063ess\":1,\"type\":\"ok\",\"f\":\"read\"}",
        "{\"process\":1,\"type\":\"ok\",\"f\":\"read\",}",
        "{\"process\":1,\"type\":\"ok\",\"f\":\"read\"} ",
        "{\"process\":1,\"type\":\"ok\",\"f\":\"read\"}\u{0}",
        "{\"process\":\"nemesis\",\"type\":\"odd\"}",
        "{\"process\":\"nemesis\",\"type\":7}",
        "{\"process\":\"n\\u0065mesis\"}",
        "{\"process\":1,\"type\":\"fail\",\"f\":\"cas\",\"error\":\":precondition-failed\"}",
        "{\"process\":1,\"type\":\"fail\",\"f\":\"cas\",\"error\":[\"key-does-not-exist\",1.5]}",
        "{\"process\":1,\"type\":\"fail\",\"f\":\"cas\",\"error\":[[\"key-does-not-exist\"]]}",
    ] {
        assert_parsers_agree(line.as_bytes());
    }
    // Control characters and invalid UTF-8 at every position.
    let line = br#"{"process":1,"type":"ok","f":"read","value":"x","node":"y","error":"z"}"#;
    for at in 0..line.len() {
        for byte in [0x00, 0x1f, 0x80, 0xc3, 0xff] {
            let mut damaged = line.to_vec();
            damaged[at] = byte;
            assert_parsers_agree(&damaged);
            damaged.insert(at, b'\\');
            assert_parsers_agree(&damaged);
        }
    }
}

#[test]
fn both_parsers_stop_at_the_same_depth() {
    for depth in NESTING_MAX - 3..NESTING_MAX + 3 {
        for name in ["value", "key", "error", "x"] {
            let value = format!("{}{}", "[".repeat(depth), "]".repeat(depth));
            let line = format!(r#"{{"process":1,"type":"ok","f":"read","{name}":{value}}}"#);
            assert_parsers_agree(line.as_bytes());
            // The enclosing object counts as a level.
            assert_eq!(parse_line(line.as_bytes()).is_ok(), depth < NESTING_MAX, "{depth}");
        }
    }
    // Brackets in strings do not count.
    let text = "[{".repeat(100) + "\\\"" + &"[".repeat(100);
    let line = format!(r#"{{"process":1,"type":"ok","f":"read","value":"{text}"}}"#);
    assert_parsers_agree(line.as_bytes());
    assert!(parse_line(line.as_bytes()).is_ok());
}

/// JSON text, biased towards the shapes in real histories.
fn json(depth: u32) -> BoxedStrategy<String> {
    let scalar = prop_oneof![
        4 => any::<i64>().prop_map(|number| number.to_string()),
        4 => (-9..100_i64).prop_map(|number| number.to_string()),
        1 => any::<f64>().prop_map(|number| serde_json::json!(number).to_string()),
        1 => any::<u128>().prop_map(|number| number.to_string()),
        2 => Just("null".to_owned()),
        1 => prop_oneof![Just("true".to_owned()), Just("false".to_owned())],
        3 => "[a-z0-9-]{0,9}".prop_map(|text| format!("\"{text}\"")),
        1 => any::<String>().prop_map(|text| serde_json::json!(text).to_string()),
        1 => "[-+0-9.eE]{1,6}",
        1 => r#""[\\"nu0-9a-f]{0,8}""#,
        1 => prop_oneof![
            Just("\"invoke\"".to_owned()),
            Just("\"fail\"".to_owned()),
            Just("\"cas\"".to_owned()),
            Just("\"precondition-failed\"".to_owned()),
        ],
    ];
    scalar
        .prop_recursive(depth, 16, 4, |inner| {
            let blank = "[ \t]{0,2}";
            let list = prop::collection::vec((inner.clone(), blank), 0..4).prop_map(|items| {
                let items: Vec<String> = items
                    .into_iter()
                    .map(|(item, blank)| format!("{blank}{item}{blank}"))
                    .collect();
                format!("[{}]", items.join(","))
            });
            let object = prop::collection::vec(("[a-c]", inner), 0..3).prop_map(|fields| {
                let fields: Vec<String> =
                    fields.into_iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
                format!("{{{}}}", fields.join(","))
            });
            prop_oneof![3 => list, 1 => object]
        })
        .boxed()
}

fn line() -> impl Strategy<Value = String> {
    let name = prop_oneof![
        Just("index"),
        Just("time"),
        Just("process"),
        Just("type"),
        Just("f"),
        Just("key"),
        Just("value"),
        Just("error"),
        Just("client"),
        Just("msg_ids"),
        Just("vALUE"),
        Just(""),
    ];
    let odd = prop::collection::vec((name, json(3), "[ \t\r]{0,1}"), 0..9).prop_map(|fields| {
        let fields: Vec<String> = fields
            .into_iter()
            .map(|(name, value, blank)| format!("{blank}\"{name}\"{blank}:{blank}{value}{blank}"))
            .collect();
        format!("{{{}}}", fields.join(","))
    });
    let kind = prop_oneof![Just("invoke"), Just("ok"), Just("fail"), Just("info")];
    let f = prop_oneof![Just("read"), Just("write"), Just("cas"), Just("txn"), Just("own")];
    // Fields come in any order.
    let usual = (any::<i64>(), kind, f, json(2), json(1), json(1), any::<u64>()).prop_flat_map(
        |(process, kind, f, value, key, error, time)| {
            Just(vec![
                format!("\"process\":{process}"),
                format!("\"type\":\"{kind}\""),
                format!("\"f\": \"{f}\""),
                format!("\"value\":{value}"),
                format!("\"key\":{key}"),
                format!("\"error\":{error}"),
                format!("\"time\":{time}"),
                "\"more\":[1, {\"a\": [1.5]}]".to_owned(),
            ])
            .prop_shuffle()
            .prop_flat_map(|fields| (Just(fields), 3..9_usize))
            .prop_map(|(mut fields, kept)| {
                fields.truncate(kept);
                format!("{{{}}}", fields.join(", "))
            })
        },
    );
    prop_oneof![odd, usual]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    #[ignore = "second tier"]
    fn both_parsers_agree(line in line()) {
        assert_parsers_agree(line.as_bytes());
    }

    #[test]
    #[ignore = "second tier"]
    fn both_parsers_agree_on_corrupted_lines(line in line(), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut bytes = line.into_bytes();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        assert_parsers_agree(&bytes);
        bytes.truncate(at);
        assert_parsers_agree(&bytes);
    }
}

/// The lines of a history of writes.
fn long_lines(count: usize) -> Vec<String> {
    (0..count)
        .map(|at| {
            let (kind, number) = if at % 2 == 0 { ("invoke", at) } else { ("ok", at - 1) };
            // Varying lengths move the chunk boundaries.
            let pad = "x".repeat(at * 7 % 131);
            format!(
                r#"{{"index":{at},"process":0,"type":"{kind}","f":"write","value":{number},"pad":"{pad}"}}"#
            )
        })
        .collect()
}

#[test]
fn line_numbers_continue_across_chunks() {
    let lines = long_lines(20_000);
    let text = lines.join("\n") + "\n";
    assert!(text.len() > 2_000_000, "several pieces");
    let packed = zstd::encode_all(text.as_bytes(), 1).unwrap();
    let windows = text.replace('\n', "\r\n");
    for bytes in [text.as_bytes(), &packed, windows.as_bytes()] {
        let reader = HistoryReader::from_bytes(Path::new("h"), bytes.to_vec()).unwrap();
        for (at, event) in reader.enumerate() {
            let event = event.unwrap();
            assert_eq!(event.line, at as u64 + 1);
            assert_eq!(event.value, Value::Int((at - at % 2) as i64));
        }
    }
    // The reader yields the events before a malformed line, then its error, and then ends.
    for wrong in [0, 1, 4_999, 12_345, 19_999] {
        let mut lines = lines.clone();
        lines[wrong] = "{\"process\":0}".to_owned();
        let text = lines.join("\n") + "\n";
        let mut reader = HistoryReader::from_bytes(Path::new("h"), text.into_bytes()).unwrap();
        let yielded = reader.by_ref().take_while(Result::is_ok).count();
        assert_eq!(yielded, wrong);
        assert!(reader.next().is_none());
        lines.insert(0, String::new());
        let text = lines.join("\n");
        let reader = HistoryReader::from_bytes(Path::new("h"), text.into_bytes()).unwrap();
        let error = reader.filter_map(Result::err).next().unwrap().to_string();
        assert!(error.starts_with(&format!("h:{}: `type` is missing", wrong + 2)), "{error}");
    }
}

#[test]
#[ignore = "second tier"]
fn an_overlong_line_is_reported_with_its_number() {
    let lines = long_lines(10).join("\n");
    let fitting = |length: usize| {
        let head = r#"{"process":0,"type":"info","f":"write","pad":""#;
        format!("{head}{}\"}}", "x".repeat(length - head.len() - 2))
    };
    let text = format!("{lines}\n{}\n", fitting(LINE_BYTES_MAX).replace("info", "invoke"));
    let text = text.replace("\"invoke\"", "\"info\"");
    let reader = HistoryReader::from_bytes(Path::new("h"), text.into_bytes()).unwrap();
    assert_eq!(reader.map(Result::unwrap).count(), 11);
    for end in ["", "\n", "\n{}\n"] {
        let text = format!("{lines}\n{}{end}", fitting(LINE_BYTES_MAX + 1));
        let reader = HistoryReader::from_bytes(Path::new("h"), text.into_bytes()).unwrap();
        let error = reader.filter_map(Result::err).next().unwrap().to_string();
        assert!(error.starts_with("h:11: a line of more than 16777216 bytes"), "{error}");
    }
}

#[test]
fn a_decompression_bomb_hits_the_line_limit() {
    // One line of 96 MiB, which compresses to a few kilobytes.
    let mut packer = zstd::Encoder::new(Vec::new(), 1).unwrap();
    packer.write_all(b"\n\n").unwrap();
    for _ in 0..96 {
        packer.write_all(&vec![b'['; 1 << 20]).unwrap();
    }
    let packed = packer.finish().unwrap();
    assert!(packed.len() < 1 << 16);
    let reader = HistoryReader::from_bytes(Path::new("h"), packed).unwrap();
    let error = reader.filter_map(Result::err).next().unwrap().to_string();
    assert!(error.starts_with("h:3: "), "{error}");
}

#[test]
fn reading_can_be_cancelled() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), long_lines(20_000).join("\n")).unwrap();
    let polls = Arc::new(AtomicU64::new(0));
    let count = |until: u64| {
        polls.store(0, Ordering::Relaxed);
        let asked = Arc::clone(&polls);
        let should_stop: ShouldStop =
            Arc::new(move || asked.fetch_add(1, Ordering::Relaxed) >= until);
        let mut yielded = 0;
        let reader = match HistoryReader::open_until(file.path(), &should_stop) {
            Ok(reader) => reader,
            Err(error) => return (0, Some(error)),
        };
        for event in reader {
            match event {
                Ok(_) => yielded += 1,
                Err(error) => return (yielded, Some(error)),
            }
        }
        (yielded, None)
    };
    let (all, error) = count(u64::MAX);
    assert!(all == 20_000 && error.is_none());
    let asked = polls.load(Ordering::Relaxed);
    assert!(asked > 10, "{asked}");
    let mut fewer = 0;
    for until in (0..asked - 1).step_by(7) {
        let (yielded, error) = count(until);
        std::assert_matches!(error, Some(Error::Stopped { .. }), "{until}: {error:?}");
        assert!(yielded < all);
        fewer += u64::from(yielded > 0);
    }
    assert!(fewer > 0, "what was read before is given");
}

#[test]
fn integers_beyond_64_bits_stay_distinct() {
    let value = |digits: &str| {
        let line = format!(r#"{{"process":0,"type":"ok","f":"read","value":{digits}}}"#);
        parse_line(line.as_bytes()).unwrap().unwrap().event.value
    };
    let (one, other) = ("1180591620717411303424", "1180591620717411303425");
    assert_eq!(value(one), value(one));
    assert_ne!(value(one), value(other));
    assert_eq!(value(one).to_string(), one);
}
