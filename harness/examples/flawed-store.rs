//! A single-node store of registers with a selectable flaw, and its clients. The test `ways_in` runs
//! it through every kind of workload.
//!
//! - `flawed-store tcp FLAW DIR` serves the node contract and HTTP on port 7001.
//! - `flawed-store stdio FLAW DIR` is a Maelstrom node.
//! - `flawed-store client` is a client program.
//! - `flawed-store generator` generates a custom workload.
//! - `flawed-store command HOST` is a test command that writes a history.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread::{scope, sleep};
use std::time::Duration;

use serde_json::{Value as Json, json};

const PORT: u16 = 7001;
/// The delay of a late reply. It exceeds a client's timeout.
const LATENESS: Duration = Duration::from_millis(1500);

struct Store {
    flaw: String,
    is_restarted: bool,
    /// A key that was written before the restart.
    first_key: Option<String>,
    file: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// All values of each key, in order.
    values: BTreeMap<String, Vec<Json>>,
    reads: u64,
}

fn error(code: u32) -> Json {
    json!({ "type": "error", "code": code })
}

impl Store {
    fn open(flaw: &str, dir: &Path) -> io::Result<Store> {
        let (file, mut state) = (dir.join("values"), State::default());
        let stored = fs::read(&file);
        if let Ok(bytes) = stored.as_ref().map_err(drop)
            && flaw != "loses-writes"
        {
            state.values = serde_json::from_slice(bytes)?;
        }
        let store = Store {
            flaw: flaw.to_owned(),
            is_restarted: stored.is_ok(),
            first_key: state.values.iter().find(|it| !it.1.is_empty()).map(|it| it.0.clone()),
            file,
            state: state.into(),
        };
        store.save(&store.state.lock().unwrap())?;
        match flaw {
            "dead" if store.is_restarted => sleep(Duration::from_secs(3600)),
            "slow-restart" if store.is_restarted => sleep(Duration::from_secs(3)),
            "slower-restart" if store.is_restarted => sleep(Duration::from_secs(9)),
            _ => {}
        }
        Ok(store)
    }

    fn save(&self, state: &State) -> io::Result<()> {
        let new = self.file.with_extension("new");
        fs::write(&new, serde_json::to_vec(&state.values)?)?;
        fs::rename(new, &self.file)
    }

    /// The body of the reply, if there is one.
    fn serve(&self, request: &Json) -> Option<Json> {
        let (kind, flaw) = (request["type"].as_str()?, self.flaw.as_str());
        let ok = json!({ "type": format!("{kind}_ok") });
        let mut state = self.state.lock().unwrap();
        state.reads += u64::from(kind == "read");
        let is_chosen = kind == "read" && state.reads.is_multiple_of(7);
        assert!(!(flaw == "crashes" && state.reads == 10), "the store crashes");
        let key = request["key"].to_string();
        let is_lost = flaw == "loses-a-key" && self.first_key.as_ref() == Some(&key);
        let values = state.values.entry(key).or_default();
        let reply = match (kind, values.last()) {
            ("init", _) => ok,
            _ if flaw == "wedged" && self.is_restarted => return None,
            ("echo", _) => json!({ "type": "echo_ok", "echo": request["echo"] }),
            _ if is_lost => error(11),
            ("write", _) if flaw == "refuses-writes" => error(11),
            ("write" | "cas", _) if flaw == "read-only" && self.is_restarted => error(11),
            ("read" | "cas", None) => error(20),
            ("read", _) if is_chosen && flaw == "late-and-wrong" => {
                json!({ "type": "read_ok", "value": -1 })
            }
            ("read", _) if is_chosen && flaw == "stale-reads" => {
                json!({ "type": "read_ok", "value": values[0] })
            }
            ("read", Some(value)) => json!({ "type": "read_ok", "value": value }),
            ("cas", Some(value)) if *value != request["from"] => error(22),
            ("write" | "cas", _) => {
                values.push(request[if kind == "cas" { "to" } else { "value" }].clone());
                self.save(&state).ok().map(|()| ok)?
            }
            _ => error(10),
        };
        drop(state);
        if is_chosen && flaw.starts_with("late") {
            sleep(LATENESS);
        }
        Some(reply)
    }

    fn serve_connection(&self, stream: &TcpStream) -> io::Result<()> {
        let mut input = BufReader::new(stream);
        if input.fill_buf()?.starts_with(b"{") {
            return answer_lines(input, stream, |request| self.serve(&request["body"]));
        }
        loop {
            let head = input.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty());
            let Some(target) = Vec::from_iter(head).into_iter().next() else { return Ok(()) };
            let words = Vec::from_iter(target.split([' ', '/']));
            let request = match words[..] {
                ["PUT", _, key, value, _, _] => {
                    json!({ "type": "write", "key": key, "value": value.parse::<i64>().ok() })
                }
                _ => json!({ "type": "read", "key": words[2] }),
            };
            let Some(reply) = self.serve(&request) else { continue };
            let status = match reply["code"].as_u64() {
                None => 200,
                Some(20) => 404,
                Some(_) => 503,
            };
            let body = reply["value"].to_string();
            let head = format!("HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n", body.len());
            { stream }.write_all((head + &body).as_bytes())?;
        }
    }
}

/// Answers each message in a thread of its own.
fn answer_lines(
    input: impl io::BufRead,
    output: impl Write + Send,
    answer: impl Fn(&Json) -> Option<Json> + Sync,
) -> io::Result<()> {
    let (output, answer) = (&Mutex::new(output), &answer);
    scope(|threads| {
        for line in input.lines() {
            let request: Json = serde_json::from_str(&line?)?;
            threads.spawn(move || {
                let mut body = answer(&request)?;
                body["in_reply_to"] = request["body"]["msg_id"].clone();
                let reply = json!({ "src": request["dest"], "dest": request["src"], "body": body });
                output.lock().unwrap().write_all(format!("{reply}\n").as_bytes()).ok()
            });
        }
        Ok(())
    })
}

/// Sends one request, and returns the body of its reply.
fn call(host: &str, body: &Json) -> Json {
    let Ok(mut stream) = TcpStream::connect((host, PORT)) else { return error(11) };
    let mut exchange = || -> io::Result<Json> {
        stream.set_read_timeout(Some(2 * LATENESS))?;
        stream.write_all(format!("{}\n", json!({ "body": body })).as_bytes())?;
        let mut line = String::new();
        BufReader::new(&stream).read_line(&mut line)?;
        Ok(serde_json::from_str::<Json>(&line)?["body"].take())
    };
    exchange().unwrap_or_else(|_| error(0))
}

fn generate() -> io::Result<()> {
    for (number, line) in io::stdin().lines().enumerate() {
        let message: Json = serde_json::from_str(&line?)?;
        let key = format!("k{}", number % 5);
        let answer = match message["ask"].as_str() {
            Some("begin") => json!({ "probe": { "type": "read", "key": "probe" } }),
            Some("next") if number % 3 == 0 => json!({ "f": "write", "key": key, "value": number }),
            Some("next") => json!({ "f": "read", "key": key, "value": null }),
            Some(_) => Json::Null,
            None => continue,
        };
        println!("{answer}");
    }
    Ok(())
}

/// Reads and writes a register, and fails unless both succeed.
fn command(host: &str) -> io::Result<()> {
    let variable = |name| std::env::var(name).map_err(io::Error::other);
    let process: u64 = variable("WHITEWATER_INVOCATION")?.parse().map_err(io::Error::other)?;
    let history =
        File::options().create(true).append(true).open(variable("WHITEWATER_HISTORY")?)?;
    for (f, value) in [("read", Json::Null), ("write", process.into())] {
        let record = |kind: &str, value: &Json| {
            let event = json!({ "process": process, "type": kind, "f": f, "value": value });
            (&history).write_all(format!("{event}\n").as_bytes())
        };
        record("invoke", &value)?;
        let reply = call(host, &json!({ "type": f, "key": "k", "value": value }));
        match reply["code"].as_u64() {
            None | Some(20) => record("ok", reply.get("value").unwrap_or(&value))?,
            Some(code) => {
                record(if code == 11 { "fail" } else { "info" }, &value)?;
                return Err(io::Error::other(format!("{f} failed with error {code}")));
            }
        }
    }
    Ok(())
}

fn main() -> io::Result<()> {
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("thread 'main' {panic}");
        std::process::exit(101);
    }));
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["tcp", flaw, dir] => {
            let store = &Store::open(flaw, dir.as_ref())?;
            let listener = TcpListener::bind(("0.0.0.0", PORT))?;
            scope(|threads| {
                for stream in listener.incoming().flatten() {
                    threads.spawn(move || store.serve_connection(&stream));
                }
            });
            Ok(())
        }
        ["stdio", flaw, dir] => {
            let store = Store::open(flaw, dir.as_ref())?;
            answer_lines(io::stdin().lock(), io::stdout(), |request| store.serve(&request["body"]))
        }
        ["client"] => answer_lines(io::stdin().lock(), io::stdout(), |request| {
            Some(call(request["dest"].as_str()?, &request["body"]))
        }),
        ["generator"] => generate(),
        ["command", host] => command(host),
        _ => Err(io::Error::other("the arguments are described in the source")),
    }
}
