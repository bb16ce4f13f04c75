//! Runs the fuzz targets on a small corpus with a few mutations, so that every test run builds them
//! and catches shallow bugs. See `results/fuzz/README.md` for real fuzzing.

use std::path::Path;

#[path = "../fuzz/src/entries.rs"]
mod entries;

/// SplitMix64, by S. Vigna.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ (bits >> 31)) % end as u64) as usize
    }
}

/// Runs a target on each of its seeds, and on `mutations` mutants of each.
fn feed(target: &str, entry: fn(&[u8]), mutations: usize) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target);
    let mut fed = 0;
    let mut paths: Vec<_> =
        std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    for path in paths {
        // Inputs that a fuzzer added are skipped.
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if !name.starts_with("seed-") {
            continue;
        }
        let seed = std::fs::read(&path).unwrap();
        entry(&seed);
        let mut random = Random(fed);
        for _ in 0..mutations {
            let mut bytes = seed.clone();
            for _ in 0..1 + random.below(4) {
                mutate(&mut bytes, &mut random);
            }
            entry(&bytes);
        }
        fed += 1;
    }
    assert!(fed > 0, "{} holds no seed", folder.display());
}

fn mutate(bytes: &mut Vec<u8>, random: &mut Random) {
    if bytes.is_empty() {
        bytes.push(b'{');
    }
    let at = random.below(bytes.len());
    match random.below(6) {
        0 => bytes[at] ^= 1 << random.below(8),
        1 => bytes[at] = b"[]{}\":,0-\n\\ "[random.below(12)],
        2 => drop(bytes.remove(at)),
        3 => bytes.truncate(at),
        4 => {
            let end = (at + 1 + random.below(40)).min(bytes.len());
            let piece = bytes[at..end].to_vec();
            let to = random.below(bytes.len() + 1);
            bytes.splice(to..to, piece);
        }
        _ => bytes.insert(at, random.below(256) as u8),
    }
}

#[test]
fn history_jsonl() {
    feed("history_jsonl", entries::history_jsonl, 60);
}

#[test]
fn history_edn() {
    feed("history_edn", entries::history_edn, 60);
}

#[test]
fn archives_are_unpacked_or_refused() {
    feed("archive", entries::archive, 60);
}

#[test]
fn assertions() {
    feed("assertions", entries::assertions, 300);
}

#[test]
fn trace() {
    feed("trace", entries::trace, 300);
}

#[test]
#[ignore = "second tier"]
fn checker() {
    feed("checker", entries::checker, 40);
    // The first byte selects the model, and the rest generates the history.
    let mut random = Random(7);
    let wanted = std::env::var("WHITEWATER_HISTORIES").ok().and_then(|count| count.parse().ok());
    for _ in 0..wanted.unwrap_or(500) {
        let length = 1 + random.below(120);
        let bytes: Vec<u8> = (0..length).map(|_| random.below(256) as u8).collect();
        entries::checker(&bytes);
    }
}

/// The error names the line.
#[test]
fn deep_and_huge_lines_are_refused() {
    let line = |value: &str| {
        format!("{{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"value\":{value}}}\n")
    };
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    let deep_edn = format!("{{:process 0 :type :invoke :f :write :value {deep}}}\n");
    let good_edn = "{:process 0 :type :invoke :f :write :value 1}\n";
    let huge = format!("\"{}\"", "x".repeat(whitewater_results::LINE_BYTES_MAX + 1));
    for (good, bad) in
        [(&*line("1"), line(&deep)), (good_edn, deep_edn), (&*line("1"), line(&huge))]
    {
        let text = format!("{good}{bad}");
        let reader = whitewater_results::history::HistoryReader::from_bytes(
            Path::new("h"),
            text.into_bytes(),
        )
        .unwrap();
        let events: Vec<_> = reader.collect();
        assert_eq!(events.len(), 2, "the first line is read, the second refused");
        let error = events[1].as_ref().unwrap_err().to_string();
        assert!(error.contains("line 2") || error.contains(":2"), "{error}");
    }
}
