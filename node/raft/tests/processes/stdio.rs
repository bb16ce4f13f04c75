//! Nodes on stdio, with the test as their router.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use serde_json::{Value as Json, json};

use crate::cluster::{BINARY, TIMEOUT};

type Inputs = Arc<Mutex<BTreeMap<String, ChildStdin>>>;

/// Three nodes. Peer messages are forwarded immediately, and client replies are queued.
struct Pipes {
    dir: tempfile::TempDir,
    children: BTreeMap<String, Child>,
    inputs: Inputs,
    answers: mpsc::Receiver<Json>,
    to_answers: mpsc::Sender<Json>,
    msg_id: u64,
}

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

impl Pipes {
    fn new() -> Pipes {
        let (to_answers, answers) = mpsc::channel();
        Pipes {
            dir: tempfile::tempdir().unwrap(),
            children: BTreeMap::new(),
            inputs: Inputs::default(),
            answers,
            to_answers,
            msg_id: 0,
        }
    }

    fn data_dir(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn launch(&mut self, name: &str) {
        std::fs::create_dir_all(self.data_dir(name)).unwrap();
        let mut child = Command::new(BINARY)
            .args(["--mode", "stdio", "--data-dir"])
            .arg(self.data_dir(name))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        self.inputs.lock().unwrap().insert(name.to_owned(), child.stdin.take().unwrap());
        let output = BufReader::new(child.stdout.take().unwrap());
        let (inputs, answers) = (self.inputs.clone(), self.to_answers.clone());
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                let message: Json = serde_json::from_str(&line).unwrap();
                let dest = message["dest"].as_str().unwrap();
                match inputs.lock().unwrap().get_mut(dest) {
                    // A message to a dead node is lost.
                    Some(input) => drop(writeln!(input, "{line}")),
                    None => drop(answers.send(message)),
                }
            }
        });
        self.children.insert(name.to_owned(), child);
        let init = json!({"type": "init", "node_id": name, "node_ids": NAMES});
        assert_eq!(self.ask(name, init)["type"], "init_ok");
    }

    fn ask(&mut self, name: &str, mut body: Json) -> Json {
        self.msg_id += 1;
        body["msg_id"] = self.msg_id.into();
        let line = json!({"src": "c1", "dest": name, "body": body}).to_string();
        writeln!(self.inputs.lock().unwrap().get_mut(name).unwrap(), "{line}").unwrap();
        loop {
            let answer = self.answers.recv_timeout(TIMEOUT).expect("an answer");
            if answer["body"]["in_reply_to"] == self.msg_id {
                return answer["body"].clone();
            }
        }
    }

    /// Tries the nodes in turn until one does not reply with error 11.
    fn ask_the_leader(&mut self, body: &Json) -> Json {
        loop {
            for name in NAMES {
                let answer = self.ask(name, body.clone());
                if answer["code"] != 11 {
                    return answer;
                }
            }
        }
    }
}

impl Drop for Pipes {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[test]
fn maelstroms_init_is_enough_and_writes_survive_a_kill_of_all() {
    let mut pipes = Pipes::new();
    for name in NAMES {
        pipes.launch(name);
    }
    let write = json!({"type": "write", "key": 1, "value": [1, "a"]});
    assert_eq!(pipes.ask_the_leader(&write)["type"], "write_ok");
    assert_eq!(pipes.ask("n1", json!({"type": "fly"}))["code"], 10);
    for child in pipes.children.values_mut() {
        child.kill().unwrap();
        child.wait().unwrap();
    }
    for name in NAMES {
        pipes.launch(name);
    }
    let read = pipes.ask_the_leader(&json!({"type": "read", "key": 1}));
    assert_eq!(read["value"], json!([1, "a"]));
    pipes.inputs.lock().unwrap().clear();
    for child in pipes.children.values_mut() {
        assert_eq!(child.wait().unwrap().code(), Some(0), "at the end of input");
    }
}
