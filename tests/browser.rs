//! A headless browser, to use a page as a person does.
//!
//! Needs Chromium: the program `chromium` on PATH, or the one that the variable CHROMIUM names.
//! Tests talk to it over two pipes, in the DevTools protocol: JSON, each message ended by a zero
//! byte.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

/// A browser with one page.
pub struct Browser {
    process: Child,
    requests: File,
    answers: BufReader<File>,
    calls: u64,
    /// Names the page in each message.
    session: Value,
    _folder: tempfile::TempDir,
}

/// The program; `None`: there is none, and stderr says that a test was skipped.
pub fn find() -> Option<PathBuf> {
    crate::needs::CHROMIUM.find()
}

impl Browser {
    /// Starts `program` and opens `address`.
    pub fn open(program: &Path, address: &str) -> Self {
        Self::start(program, address, None)
    }

    /// Like [`open`](Self::open), for the user with this `home` directory. Chromium trusts the CAs
    /// in its `.pki/nssdb`. Names in `.example` resolve to loopback.
    pub fn open_as(program: &Path, address: &str, home: &Path) -> Self {
        Self::start(program, address, Some(home))
    }

    fn start(program: &Path, address: &str, home: Option<&Path>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let pipe = |name: &str| {
            let path = folder.path().join(name);
            assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
            path
        };
        let (requests, answers) = (pipe("requests"), pipe("answers"));
        let mut command = Command::new("sh");
        // Chromium reads from file 3 and writes to file 4.
        command.args(["-c", r#"exec "$@" 3<"$0/requests" 4>"$0/answers""#]).arg(folder.path());
        command.arg(program).args(["--headless", "--remote-debugging-pipe", "--disable-gpu"]);
        command.args(["--no-first-run", "--disable-sync", "--disable-background-networking"]);
        command.arg("--disable-component-update");
        command.arg(format!("--user-data-dir={}", folder.path().join("profile").display()));
        if let Some(home) = home {
            command.env("HOME", home).arg("--no-proxy-server");
            command.arg("--host-resolver-rules=MAP *.example 127.0.0.1");
        }
        // Chromium does not start as root without this. The folder is new, so its owner runs the
        // test.
        if folder.path().metadata().unwrap().uid() == 0 {
            command.arg("--no-sandbox");
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().unwrap();
        let requests = File::options().write(true).open(requests).unwrap();
        let answers = BufReader::new(File::open(answers).unwrap());
        let session = Value::Null;
        let mut this = Self { process, requests, answers, calls: 0, session, _folder: folder };
        let target = this.call("Target.createTarget", &json!({"url": address}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        this.session = this.call("Target.attachToTarget", &attach)["sessionId"].clone();
        this
    }

    /// Opens `file`, and waits until its scripts have run.
    pub fn open_file(program: &Path, file: &Path) -> Self {
        let mut this = Self::open(program, &format!("file://{}", file.display()));
        let is_loaded = "location.protocol === 'file:' && document.readyState === 'complete'";
        for _ in 0..12_000 {
            if this.value(is_loaded) == true {
                return this;
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        panic!("{} is not loaded after two minutes", file.display());
    }

    fn call(&mut self, method: &str, parameters: &Value) -> Value {
        self.calls += 1;
        let mut request = json!({"id": self.calls, "method": method, "params": parameters});
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        self.requests.write_all(format!("{request}\0").as_bytes()).unwrap();
        loop {
            let mut message = Vec::new();
            self.answers.read_until(0, &mut message).unwrap();
            assert_eq!(message.pop(), Some(0), "the browser ended");
            let mut message: Value = serde_json::from_slice(&message).unwrap();
            if message["id"] == self.calls {
                assert!(message["error"].is_null(), "{message}");
                return message["result"].take();
            }
        }
    }

    /// The value of an expression in the page; null if it has none yet.
    pub fn value(&mut self, expression: &str) -> Value {
        let evaluate = json!({"expression": expression, "returnByValue": true});
        self.call("Runtime.evaluate", &evaluate)["result"]["value"].take()
    }

    /// The text of the element `id`.
    pub fn text(&mut self, id: &str) -> String {
        let text = self.value(&format!("document.getElementById('{id}').innerText"));
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Types into the field `id`.
    pub fn enter(&mut self, id: &str, text: &str) {
        self.value(&format!("document.getElementById('{id}').focus()"));
        self.call("Input.insertText", &json!({"text": text}));
    }

    /// Clicks with the mouse on the first button that has this text and is inside of `selector`.
    /// Returns false if there is none.
    pub fn click(&mut self, selector: &str, text: &str) -> bool {
        let middle = self.value(&format!(
            "(() => {{
              const button = [...document.querySelectorAll('{selector} button')]
                .find(button => button.textContent === '{text}');
              if (!button) return null;
              button.scrollIntoView({{ block: 'center' }});
              const box = button.getBoundingClientRect();
              return {{ x: box.x + box.width / 2, y: box.y + box.height / 2 }};
            }})()"
        ));
        if middle.is_null() {
            return false;
        }
        for kind in ["mousePressed", "mouseReleased"] {
            let mut event = middle.clone();
            event["type"] = json!(kind);
            event["button"] = json!("left");
            event["clickCount"] = json!(1);
            self.call("Input.dispatchMouseEvent", &event);
        }
        true
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _result = self.process.kill();
        let _result = self.process.wait();
    }
}
