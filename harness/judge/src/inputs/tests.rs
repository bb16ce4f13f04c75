//! A directory is the sum of its files: random trees, compared with each of their files.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use results::Overall;

use super::{Discovery, Subject};
use crate::watch::Watch;
use crate::{HistoryRules, Options, history_file};

/// A write of 1 and a read of `X` in each format.
const FORMATS: [&str; 9] = [
    r#"{"process":0,"type":"invoke","f":"write","value":1}
{"process":0,"type":"ok","f":"write","value":1}
{"process":1,"type":"invoke","f":"read","value":null}
{"process":1,"type":"ok","f":"read","value":X}
"#,
    r#"[{"process":0,"type":"invoke","f":"write","value":1},{"process":0,"type":"ok","f":"write","value":1},{"process":1,"type":"invoke","f":"read"},{"process":1,"type":"ok","f":"read","value":X}]"#,
    r#"[
  {
    "process": 0,
    "type": "invoke",
    "f": "write",
    "value": 1
  },
  { "process": 0, "type": "ok", "f": "write", "value": 1 },
  { "process": 1, "type": "invoke", "f": "read" },
  { "process": 1, "type": "ok", "f": "read", "value": X }
]"#,
    r#"{"process":0,"type":"ok","f":"write","value":1}
{"process":0,"type":"ok","f":"read","value":X}
"#,
    r#"{"client":1,"op":"put","key":"x","value":1,"start":1,"end":2}
{"client":0,"op":"get","key":"x","value":X,"start":3,"end":4}
"#,
    "{:process 0 :type :invoke :f :write :value 1}\n{:process 0 :type :ok :f :write :value 1}
{:process 1 :type :invoke :f :read :value nil}\n{:process 1 :type :ok :f :read :value X}\n",
    "; A comment\n[{:process\n0 :type\n:invoke :f :write :value 1} {:process\n0 :type\n:ok :f :write :value 1}
{:process\n1 :type\n:invoke :f :read} {:process\n1 :type\n:ok :f :read :value X}]\n",
    "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\tX\n",
    "INFO jepsen.core: Running test\nINFO jepsen.db: Setting up\nINFO jepsen.db: Ready
INFO jepsen.core: Waiting\nINFO jepsen.core: Running workload
INFO jepsen.util: 0\t:invoke\t:write\t1\nINFO jepsen.util: 0\t:ok\t:write\t1
INFO jepsen.util: 1\t:invoke\t:read\tnil\nINFO jepsen.util: 1\t:ok\t:read\tX\n",
];

/// The formats whose lines are all operations, so that they can be recognised without their start.
const LINE_FORMATS: [usize; 3] = [0, 5, 7];

const OTHER_FILES: [(&str, &[u8]); 9] = [
    ("settings.json", b"{\"nodes\": 3}\n"),
    ("package.json", b"{\n  \"type\": \"module\",\n  \"process\": \"server\"\n}\n"),
    ("run.json", b"{\"nodes\": 3}\n"),
    (
        "README",
        b"# Histories\n\nEach line is an event:\n
{\"process\":0,\"type\":\"invoke\",\"f\":\"read\"}\n\nThe tests write them.\n",
    ),
    ("server", b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0>\0\x01"),
    ("key", b"\x9c\r\xe1\x02\xff\x17"),
    ("db.log", b"INFO opening /opt/jepsen/data\nINFO ready\n"),
    ("config.toml", b"[server]\nport = 1\n"),
    (".gitkeep", b""),
];

const NAMES: [&str; 12] = [
    "a.jsonl",
    "b.json",
    "C.JSONL",
    "d",
    ".hidden",
    "._e.edn",
    "f.txt",
    "g.jsonl.1",
    "h.zip.bak",
    "history.edn",
    "history.txt",
    "run.json",
];
const FOLDERS: [&str; 5] = ["", "a dir", ".cache/deep/er", "latest", "independent"];

#[derive(Clone, Copy, Debug)]
enum Damage {
    None,
    FirstLine,
    ZeroedStart,
    LastLine,
}

#[derive(Clone, Copy, Debug)]
enum Placing {
    Plain,
    LinkedFile,
    LinkedFolder,
}

#[derive(Clone, Debug)]
enum Item {
    History {
        name: &'static str,
        content: Vec<u8>,
        placing: Placing,
    },
    Other(&'static str, &'static [u8]),
    /// A link that leads to no file of its own, with its target.
    Link(&'static str),
    Socket,
}

fn history() -> impl Strategy<Value = Vec<u8>> {
    let damages =
        [Damage::None, Damage::None, Damage::FirstLine, Damage::ZeroedStart, Damage::LastLine];
    (0..FORMATS.len(), 1..3, select(damages.to_vec()), any::<bool>()).prop_map(
        |(format, read, damage, is_compressed)| {
            let text = FORMATS[format].replace('X', &format!("{read}"));
            let text = match damage {
                Damage::FirstLine if LINE_FORMATS.contains(&format) => format!("?{}", &text[3..]),
                Damage::ZeroedStart if LINE_FORMATS.contains(&format) => {
                    "\0".repeat(99) + &text[3..]
                }
                Damage::LastLine => text + "\n{?\n",
                _ => text,
            };
            if is_compressed { zstd::encode_all(text.as_bytes(), 1).unwrap() } else { text.into() }
        },
    )
}

fn item() -> impl Strategy<Value = Item> {
    let placing = select(&[Placing::Plain, Placing::LinkedFile, Placing::LinkedFolder][..]);
    prop_oneof![
        4 => (select(&NAMES[..]), history(), placing)
            .prop_map(|(name, content, placing)| Item::History { name, content, placing }),
        3 => select(&OTHER_FILES[..]).prop_map(|(name, content)| Item::Other(name, content)),
        1 => select(&["nowhere", "link", ".", ".."][..]).prop_map(Item::Link),
        1 => Just(Item::Socket),
    ]
}

/// The histories of a tree, and the entries that a note must name.
#[derive(Default)]
struct Tree {
    histories: Vec<PathBuf>,
    left_out: Vec<PathBuf>,
}

impl Tree {
    /// Creates an item, unless its name is taken. `outside` is a free path beside the tree.
    fn add(&mut self, folder: &Path, item: &Item, outside: &Path) -> std::io::Result<()> {
        let write = |path: &Path, content: &[u8]| {
            std::io::Write::write_all(&mut std::fs::File::create_new(path)?, content)
        };
        std::fs::create_dir_all(folder)?;
        match item {
            Item::History { name, content, placing } => {
                let mut path = folder.join(name);
                match placing {
                    Placing::Plain => write(&path, content)?,
                    Placing::LinkedFile => write(outside, content).and(symlink(outside, &path))?,
                    Placing::LinkedFolder => {
                        std::fs::create_dir(outside)
                            .and(symlink(outside, folder.join("linked")))?;
                        path = folder.join("linked").join(name);
                        write(&path, content)?;
                    }
                }
                self.histories.push(path);
            }
            Item::Other(name, content) => write(&folder.join(name), content)?,
            Item::Link(target) => {
                symlink(target, folder.join("link"))?;
                self.left_out.push(folder.join("link"));
            }
            Item::Socket => {
                std::os::unix::net::UnixListener::bind(folder.join("socket"))?;
                self.left_out.push(folder.join("socket"));
            }
        }
        Ok(())
    }
}

fn discover(path: &Path) -> Discovery {
    let mut found = Discovery::default();
    found.add_path_or_logs(path);
    found.join_logs(false, false, None, &Watch::start(Default::default(), 1));
    found
}

/// Each subject with its verdict; `None` if it is refused.
fn verdicts(found: &Discovery) -> Vec<(PathBuf, Option<Overall>)> {
    let verdict = |subject: &Subject| match subject {
        Subject::History(source) => {
            Some(history_file(source, &HistoryRules::default(), Options::default()).ok()?.verdict)
        }
        Subject::Run(_) | Subject::Logs(_) => None,
    };
    found.subjects.iter().map(|it| (it.path().to_owned(), verdict(it))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(100) })]

    #[test]
    #[ignore = "second tier"]
    fn a_directory_is_the_sum_of_its_files(
        items in prop::collection::vec((select(&FOLDERS[..]), item()), 1..10),
    ) {
        let (scratch, mut tree) = (tempfile::tempdir().unwrap(), Tree::default());
        let root = scratch.path().join("all");
        for (number, (folder, item)) in items.iter().enumerate() {
            let added = tree.add(&root.join(folder), item, &scratch.path().join(number.to_string()));
            let is_taken = |kind| matches!(kind, std::io::ErrorKind::AlreadyExists | std::io::ErrorKind::AddrInUse);
            prop_assert!(added.as_ref().err().is_none_or(|it| is_taken(it.kind())), "{added:?}");
        }

        let found = discover(&root);
        let note = found.note(false).unwrap_or_default();
        for path in &tree.left_out {
            prop_assert!(note.contains(&results::shown(path)), "{path:?} is not in: {note}");
        }

        // A copy under `latest` is judged once.
        let is_copy = |path: &Path| found.skipped.iter().any(|it| it.path == path && matches!(it.why, super::Why::Duplicate(_)));
        tree.histories.retain(|it| !(it.starts_with(root.join("latest")) && is_copy(it)));
        tree.histories.sort();
        let each = Vec::from_iter(tree.histories.iter().flat_map(|it| verdicts(&discover(it))));
        prop_assert_eq!(found.errors.len(), usize::from(each.is_empty()), "{:?}", found.errors);
        prop_assert_eq!(verdicts(&found), each);
    }
}

#[test]
fn each_format_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for format in FORMATS {
        std::fs::write(&file, format.replace('X', "2")).unwrap();
        let expected = (file.path().to_owned(), Some(Overall::Violation));
        assert_eq!(verdicts(&discover(file.path())), [expected], "{format}");
    }
}

#[test]
fn logs_beside_a_run_are_found_once() {
    let root = tempfile::tempdir().unwrap();
    let state =
        r#"{"node":"n1","seq":1,"term":1,"vote":null,"role":"follower","commit":0,"last":0}"#;
    let line = &*format!("whitewater_state {state}\n");
    for (name, content) in [
        ("run/run.json", r#"{"format":1,"scenario":{}}"#),
        ("run/nodes/n1/log", line),
        ("tests/output", line),
    ] {
        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    symlink("tests/output", root.path().join("last")).unwrap();

    let found = discover(root.path());
    let [Subject::Run(_), Subject::Logs(logs)] = &found.subjects[..] else {
        panic!("{:?}", found.errors)
    };
    let names = Vec::from_iter(logs.files.iter().map(|it| it.name()));
    assert_eq!(names, [root.path().join("tests/output")]);
}

#[test]
fn a_history_in_a_run_is_named() {
    let root = tempfile::tempdir().unwrap();
    let history = &*FORMATS[0].replace('X', "2");
    std::fs::create_dir(root.path().join("notes")).unwrap();
    for (name, content) in [
        ("run.json", r#"{"format":1,"scenario":{}}"#),
        ("history.jsonl", history),
        ("notes/mine", history),
    ] {
        std::fs::write(root.path().join(name), content).unwrap();
    }

    let note = discover(root.path()).note(false).unwrap();
    assert!(note.contains("notes/mine (in a run") && !note.contains("jsonl"), "{note}");
}

#[test]
fn a_log_in_json_and_a_library_s_resource_are_no_histories() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("server.jar")).unwrap();
    for (name, content) in [
        ("a.jsonl", &*FORMATS[0].replace('X', "1")),
        ("server.log", "{\"process\":12,\"type\":\"info\",\"message\":\"ready\",\"time\":1}\n"),
        ("server.jar/data_readers.edn", ""),
    ] {
        std::fs::write(root.path().join(name), content).unwrap();
    }

    let expected = (root.path().join("a.jsonl"), Some(Overall::Valid));
    assert_eq!(verdicts(&discover(root.path())), [expected]);
}
