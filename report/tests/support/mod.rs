//! Headless Chromium, driven over a pair of pipes with its DevTools protocol
//! (<https://chromedevtools.github.io/devtools-protocol/>).

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde_json::{Value as Json, json};

/// The environment variable that names the browser. Otherwise `PATH` is searched for [`NAMES`].
const VARIABLE: &str = "CHROMIUM";
const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];
/// Turns a page that never gets ready into a failure instead of a hang.
const WAIT_MS_MAX: u64 = 300_000;

/// A browser with one page.
pub struct Browser {
    child: Child,
    commands: ChildStdin,
    replies: BufReader<ChildStdout>,
    session: Json,
    last: u64,
    has_loaded: bool,
    /// Uncaught exceptions, and violations of the content security policy.
    pub errors: Vec<String>,
    _profile: tempfile::TempDir,
}

fn program() -> Option<PathBuf> {
    if let Some(named) = std::env::var_os(VARIABLE) {
        return Some(named.into());
    }
    NAMES.iter().find_map(|name| which::which(name).ok())
}

impl Browser {
    /// Starts the browser. If none is installed, prints a notice and returns `None`.
    pub fn start(width: u32, height: u32) -> Option<Browser> {
        let Some(program) = program() else {
            // libtest would hide the output of a print macro.
            let _ = writeln!(
                std::io::stderr(),
                "SKIPPED pages in a browser: Chromium is not on the path, nor named by {VARIABLE}"
            );
            return None;
        };
        let profile = tempfile::tempdir().unwrap();
        // The browser reads commands from descriptor 3 and answers on descriptor 4.
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#]).arg(program);
        command.args([
            "--headless",
            "--remote-debugging-pipe",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--hide-scrollbars",
        ]);
        if std::fs::metadata("/proc/self")
            .is_ok_and(|own| std::os::unix::fs::MetadataExt::uid(&own) == 0)
        {
            // Chromium refuses to start as root otherwise.
            command.arg("--no-sandbox");
        }
        command.arg(format!("--window-size={width},{height}"));
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (commands, replies) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let replies = BufReader::new(replies);
        let mut browser = Browser {
            child,
            commands,
            replies,
            session: Json::Null,
            last: 0,
            has_loaded: false,
            errors: Vec::new(),
            _profile: profile,
        };
        let target = browser.call("Target.createTarget", json!({"url": "about:blank"}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        browser.session = browser.call("Target.attachToTarget", attach)["sessionId"].clone();
        for domain in ["Page", "Runtime", "Log"] {
            browser.call(&format!("{domain}.enable"), json!({}));
        }
        // Keys then reach the page, whether or not its window has the focus.
        browser.call("Emulation.setFocusEmulationEnabled", json!({"enabled": true}));
        browser.resize(width, height);
        Some(browser)
    }

    /// Sets the size of the screen. A narrow one is a phone's.
    pub fn resize(&mut self, width: u32, height: u32) {
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Sends a command and waits for its result.
    pub fn call(&mut self, method: &str, params: Json) -> Json {
        self.last += 1;
        let mut message = json!({"id": self.last, "method": method, "params": params});
        if !self.session.is_null() {
            message["sessionId"] = self.session.clone();
        }
        self.commands.write_all(message.to_string().as_bytes()).unwrap();
        self.commands.write_all(b"\0").unwrap();
        loop {
            let message = self.message();
            if message["id"] == self.last {
                assert!(message["error"].is_null(), "{method}: {}", message["error"]);
                return message["result"].clone();
            }
        }
    }

    fn message(&mut self) -> Json {
        let mut bytes = Vec::new();
        self.replies.read_until(0, &mut bytes).unwrap();
        bytes.pop();
        let message: Json = serde_json::from_slice(&bytes).expect("the browser is still running");
        let params = &message["params"];
        match message["method"].as_str() {
            Some("Page.loadEventFired") => self.has_loaded = true,
            Some("Runtime.exceptionThrown") => {
                self.errors.push(params["exceptionDetails"].to_string());
            }
            Some("Log.entryAdded") if params["entry"]["level"] == "error" => {
                self.errors.push(params["entry"]["text"].to_string());
            }
            _ => {}
        }
        message
    }

    /// Opens a file and waits until it is loaded.
    pub fn open(&mut self, page: &Path) {
        // Without the blank page, a URL that differs only in its fragment would load nothing.
        for url in ["about:blank".to_owned(), format!("file://{}", page.display())] {
            self.has_loaded = false;
            self.call("Page.navigate", json!({ "url": url }));
            while !self.has_loaded {
                self.message();
            }
        }
    }

    /// Evaluates an expression, and awaits it if it is a promise.
    pub fn eval(&mut self, expression: &str) -> Json {
        let params = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let reply = self.call("Runtime.evaluate", params);
        assert!(reply["exceptionDetails"].is_null(), "{expression}: {reply}");
        reply["result"]["value"].clone()
    }

    /// Waits, frame by frame, until an expression is true.
    pub fn wait_for(&mut self, expression: &str) {
        self.eval(&format!(
            "new Promise((done, fail) => {{
                setTimeout(() => fail(new Error('it never became true')), {WAIT_MS_MAX});
                const look = () => ({expression}) ? done(true) : requestAnimationFrame(look);
                look();
            }})"
        ));
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
