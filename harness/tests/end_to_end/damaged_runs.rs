//! A run with a violation never passes in silence because one of its files is damaged or ends early.

use std::path::{Path, PathBuf};

use judge::Options;
use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use results::{Check, Overall, RunDir};
use walkdir::{DirEntry, WalkDir};
use workloads::random::Stream;

use crate::scene::{Scene, check, read_json};

const RAFT: &str = include_str!("../../systems/raft.toml");
const STATE_LINES: &str = "env.STATE_LINES = '1'\nobserver.state_lines = true";

/// The files of a run, without the nodes' own.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = WalkDir::new(folder).into_iter().filter_entry(|it| it.file_name() != "data");
    let files = entries.map(Result::unwrap).filter(|it| it.file_type().is_file());
    files.map(DirEntry::into_path).collect()
}

/// The file emptied, cut off within and after a line, and with a line whose syntax is broken.
fn damaged(whole: &[u8], name: &str) -> Vec<Vec<u8>> {
    let trials: u64 = std::env::var("TRIALS").map_or(1, |text| text.parse().unwrap());
    let mut all = vec![Vec::new()];
    for trial in 0..trials {
        let at = Stream::new(1, name).at(trial).below(whole.len() as u64) as usize;
        let line = whole[..at].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        all.extend([whole[..at].to_vec(), whole[..line].to_vec()]);
        if whole[line] == b'{' {
            all.push([&whole[..line], b"[", &whole[line + 1..]].concat());
        }
    }
    all
}

/// Removes and damages each file of a violating run in turn. The run may pass only if its verdict
/// lists more that was not covered.
pub fn assert_no_damage_clears(path: &Path) {
    let judged = || judge::run_dir(&RunDir::open(path).ok()?, Options::default()).ok();
    let limits = |checks: &[Check]| checks.iter().find(|it| it.name == Check::NOT_COVERED).cloned();
    let original = judged().unwrap();
    assert_eq!(original.verdict, Overall::Violation, "{}", path.display());

    for file in files(path) {
        let name = file.strip_prefix(path).unwrap().to_str().unwrap();
        let whole = std::fs::read(&file).unwrap();
        if whole.is_empty() {
            continue;
        }

        for content in damaged(&whole, name).into_iter().map(Some).chain([None]) {
            match &content {
                Some(content) => std::fs::write(&file, content).unwrap(),
                None => std::fs::remove_file(&file).unwrap(),
            }
            if let Some(verdict) = judged().filter(|it| it.verdict == Overall::Valid) {
                let (file, length) = (file.display(), content.map(|it| it.len()));
                assert_ne!(
                    limits(&verdict.checks),
                    limits(&original.checks),
                    "{file}: {length:?} of {} bytes",
                    whole.len()
                );
            }
        }
        std::fs::write(&file, whole).unwrap();
    }
}

/// `ways_in` does the same for histories, crashes and outages under each kind of workload.
#[test]
#[ignore = "second tier"]
fn no_damage_clears_a_violation_in_traces_state_lines_logs_or_assertions() {
    let scene = Scene::new("damaged-runs");
    let run = "run --system s.toml --mode lockstep --nodes 3 --seed 1..20 --until violation --jobs 1 \
               --rate 20 --min-ok 1 --time-limit 3s --faults kill-all --bug forget-term-and-vote --out out";
    for keys in ["", STATE_LINES] {
        scene.file("s.toml", format!("{keys}\n{RAFT}"));
        scene.whitewater(run).expect(VIOLATION);
        assert_no_damage_clears(scene.runs("out").last().unwrap());
    }

    let stored = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/released/runs");
    crate::fixes::shell(&scene, &format!("mkdir stored && cp -r '{stored}'/*-violation stored"));
    assert_eq!(scene.runs("stored").len(), 3);
    scene.runs("stored").iter().for_each(|run| assert_no_damage_clears(run));
}

#[test]
#[ignore = "second tier"]
fn a_trace_that_ends_before_its_node_is_incomplete() {
    for keys in ["", STATE_LINES] {
        let scene = Scene::new("early-end");
        scene.file("s.toml", format!("{keys}\n{RAFT}"));
        let flags = "--nodes 3 --seed 1 --rate 30 --time-limit 6s --faults partition-leader";
        scene
            .whitewater(&format!("run --system s.toml --mode lockstep {flags} --out out"))
            .expect(VALID);
        let run = scene.only_run("out");

        // Without recorded lengths, a shortened file looks as if its node had stopped tracing.
        let mut manifest = read_json(&run.join("run.json"));
        manifest.as_object_mut().unwrap().remove("checkpoints");
        manifest["formats"].as_object_mut().unwrap().remove("checkpoints");
        std::fs::write(run.join("run.json"), manifest.to_string()).unwrap();
        std::fs::remove_file(run.join("checkpoints.jsonl")).unwrap();
        assert!(
            !scene
                .whitewater("check out/latest")
                .expect(VALID)
                .words()
                .contains("last trace event")
        );

        for node in ["n1", "n2", "n3"] {
            let path = run.join(format!("nodes/{node}/trace.0.jsonl"));
            let trace = std::fs::read_to_string(&path).unwrap();
            let is_early = |line: &&str| {
                line.parse::<serde_json::Value>().unwrap()["t_ns"].as_u64() < Some(2_000_000_000)
            };
            std::fs::write(
                path,
                String::from_iter(trace.split_inclusive('\n').take_while(is_early)),
            )
            .unwrap();

            let verdict = scene.whitewater("check out/latest --format json").expect(UNKNOWN).json();
            assert!(
                check(&verdict, "log-matching").to_string().contains("but `status` shows"),
                "{verdict}"
            );
        }

        std::fs::write(run.join("status.jsonl"), "").unwrap();
        let done = scene.whitewater("check out/latest").expect(VALID);
        assert!(done.words().contains("acknowledged writes after the last trace event"), "{done}");
    }
}
