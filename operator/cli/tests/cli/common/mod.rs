//! Runs the real `tim` and `tim-node` binaries in a temporary directory.

#![allow(dead_code, reason = "each test binary uses a part")]
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test may stop at the first surprise"
)]

pub(crate) mod probe;
pub(crate) mod schema;
pub(crate) mod wait;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;
use tempfile::NamedTempFile;
use tim_local::process::ProcessId;
use wait::Wait;

/// The longest time without progress: within a [`Wait`], or for the response to one request.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Replaces the total time limit of a command that waits. [`Place::run`] ends it on lack of progress instead.
const NO_TIMEOUT: &str = "--timeout=1h";

/// A temporary directory for a cluster and its manifest.
pub(crate) struct Place {
    pub(crate) folder: tempfile::TempDir,
}

/// Returns the binary under test: the one in `TIM_TEST_PROGRAMS`, with `tim-node` beside it, or else the one
/// that cargo has built.
pub(crate) fn program() -> PathBuf {
    std::env::var_os("TIM_TEST_PROGRAMS").map_or_else(
        || PathBuf::from(env!("CARGO_BIN_EXE_tim")),
        |folder| PathBuf::from(folder).join("tim"),
    )
}

/// Builds `tim-node` beside `tim`, once, unless both were given.
pub(crate) fn ensure_node_program() {
    static BUILT: OnceLock<()> = OnceLock::new();
    if std::env::var_os("TIM_TEST_PROGRAMS").is_some() {
        return;
    }
    BUILT.get_or_init(|| {
        let tim = Path::new(env!("CARGO_BIN_EXE_tim"));
        let profile = match tim
            .parent()
            .and_then(Path::file_name)
            .and_then(|name| name.to_str())
        {
            Some("debug") | None => "dev",
            Some(name) => name,
        };
        let mut cargo = Command::new(env!("CARGO"));
        // The build script of `ring` watches these, so the build would never be up to date.
        for (name, _) in std::env::vars()
            .filter(|(name, _)| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            cargo.env_remove(name);
        }
        // The whole workspace and its examples have the features of `cargo test`, after which nothing is left
        // to build.
        let status = cargo
            .args(["build", "--quiet", "--profile", profile])
            .args(["--workspace", "--examples", "--bin", "tim-node"])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .status()
            .unwrap();
        assert!(status.success(), "tim-node builds");
    });
}

/// Returns a YAML document, with its end, for a Secret that keeps a database in the cluster's directory.
fn sqlite_secret(name: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: Secret, metadata: {{name: {name}}}, stringData: {{dsn: 'sqlite:'}}}}\n---\n"
    )
}

impl Place {
    pub(crate) fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        wait::watch_logs(folder.path());
        Self { folder }
    }

    /// Creates a directory with the example manifest as `chat.yaml`. It ends with `config.inline`, to which
    /// tests append keys. Packing is off, so that imported history stays rows.
    pub(crate) fn with_example() -> Self {
        let place = Self::empty();
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/own-databases.yaml");
        let inline =
            "  config:\n    inline:\n      storage: {pack_after_days: 0}\n      directory: {enabled: true}\n";
        let secrets = ["chat-d0", "chat-d1", "chat-d2"].map(sqlite_secret).concat();
        std::fs::write(
            place.file(),
            secrets + &std::fs::read_to_string(example).unwrap() + inline,
        )
        .unwrap();
        place
    }

    /// Replaces the DSN of one of the example's databases.
    pub(crate) fn set_dsn(&self, database: &str, dsn: &str) {
        let secret = sqlite_secret(&format!("chat-{database}"));
        self.edit(&secret, &secret.replace("sqlite:", dsn));
    }

    pub(crate) fn file(&self) -> PathBuf {
        self.folder.path().join("chat.yaml")
    }

    pub(crate) fn edit(&self, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.file()).unwrap();
        assert!(text.contains(from), "{from} is in the file");
        std::fs::write(self.file(), text.replace(from, to)).unwrap();
    }

    /// Appends `spec.listeners` to the manifest, each with its further fields. A declared port must be free,
    /// so every listener gets one of its own.
    pub(crate) fn declare_listeners<const N: usize>(&self, listeners: [(&str, &str); N]) -> [u16; N] {
        let mut text = std::fs::read_to_string(self.file()).unwrap() + "  listeners:\n";
        let ports = listeners.map(|(name, fields)| {
            let port = tim_test_support::free_port().unwrap();
            text.push_str(&format!("  - {{name: {name}, port: {port}, {fields}}}\n"));
            port
        });
        std::fs::write(self.file(), text).unwrap();
        ports
    }

    /// Returns a `tim` command for this directory, without a terminal.
    pub(crate) fn tim(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(program());
        let has = |prefix: &str| arguments.iter().any(|argument| argument.starts_with(prefix));
        let waits = has("--detach") || has("--wait") || matches!(arguments, ["down" | "recover", ..]);
        command
            .args(arguments)
            .args((waits && !has("--timeout")).then_some(NO_TIMEOUT))
            .current_dir(self.folder.path())
            // Keep `tim` from behaving as if cargo had started it.
            .env_remove("CARGO")
            .env_remove("CARGO_MANIFEST_DIR")
            .env_remove("KUBECONFIG")
            .env_remove("XDG_DATA_HOME")
            .env_remove("NO_COLOR")
            .env("HOME", self.folder.path())
            .env("LC_ALL", "C.UTF-8")
            .env("TERM", "xterm-256color")
            .stdin(Stdio::null());
        command
    }

    /// Runs `tim` to completion.
    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        let files = [(); 2].map(|()| NamedTempFile::new().unwrap());
        let [stdout, stderr] = files.each_ref().map(|file| file.reopen().unwrap());
        let mut child = self.tim(arguments).stdout(stdout).stderr(stderr).spawn().unwrap();
        let read = || files.each_ref().map(|file| std::fs::read(file).unwrap());
        let printed = || String::from_utf8_lossy(&read().concat()).into_owned();
        let mut wait = Wait::new();
        while child.try_wait().unwrap().is_none() {
            if !wait.is_progressing(printed) {
                let _ = (child.kill(), child.wait());
                panic!("tim {arguments:?} never ends\n{}\n{}", printed(), self.logs());
            }
        }
        let status = child.wait().unwrap();
        let [stdout, stderr] = read();
        Output {
            status,
            stdout,
            stderr,
        }
    }

    /// Runs `tim` to completion, and returns its exit code.
    pub(crate) fn exit_code(&self, arguments: &[&str]) -> i32 {
        self.run(arguments).status.code().unwrap()
    }

    /// Starts `tim`, and collects its output.
    pub(crate) fn start(&self, arguments: &[&str]) -> Running {
        Running::start(self.tim(arguments))
    }

    /// Returns the status document.
    pub(crate) fn status(&self) -> serde_json::Value {
        self.status_with(&[])
    }

    /// Returns the status document of one of several clusters.
    pub(crate) fn status_of(&self, cluster: &str) -> serde_json::Value {
        self.status_with(&["--cluster", cluster])
    }

    fn status_with(&self, options: &[&str]) -> serde_json::Value {
        let output = self.run(&[&["status", "--output", "json"][..], options].concat());
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stderr)))
    }

    /// Waits until a command that only reads exits with `code` and prints a matching result. A single read
    /// can show a node that has stalled for a moment, or the supervisor's previous conditions.
    pub(crate) fn await_screen(&self, arguments: &[&str], code: i32, wanted: impl Fn(&str) -> bool) {
        let mut wait = Wait::new();
        loop {
            let output = self.run(arguments);
            let screen = String::from_utf8_lossy(&output.stdout);
            if output.status.code() == Some(code) && wanted(&screen) {
                return;
            }
            assert!(
                wait.is_progressing(|| screen.to_string()),
                "tim {arguments:?} never exits with {code} and the expected result: {output:?}\n{}",
                self.logs()
            );
        }
    }

    /// Waits for a matching status, and returns it.
    pub(crate) fn await_status(
        &self,
        what: &str,
        wanted: impl Fn(&serde_json::Value) -> bool,
    ) -> serde_json::Value {
        let mut wait = Wait::new();
        loop {
            let status = self.status();
            if wanted(&status) {
                return status;
            }
            assert!(
                wait.is_progressing(|| format!("{status:#}")),
                "never {what}: {status:#}\n{}",
                self.logs()
            );
        }
    }

    pub(crate) fn await_healthy(&self, nodes: usize) -> serde_json::Value {
        self.await_status(&format!("healthy with {nodes} nodes"), |status| {
            status["verdict"] == "HEALTHY"
                && status["nodes"].as_array().is_some_and(|list| list.len() == nodes)
        })
    }

    /// Returns the tails of all logs, for failure messages.
    pub(crate) fn logs(&self) -> String {
        log_files(self.folder.path())
            .map(|log| {
                let text = std::fs::read_to_string(&log).unwrap_or_default();
                let lines: Vec<&str> = text.lines().rev().take(15).collect();
                let end: Vec<&str> = lines.into_iter().rev().collect();
                format!("== {}\n{}\n", log.display(), end.join("\n"))
            })
            .collect()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // Kill anything that a failed test left running.
        let root = self.folder.path().join(".tim");
        for pid in entries(&root).filter_map(|entry| holder(&entry.path())) {
            kill("-KILL", pid);
        }
        for node in entries(&root).flat_map(|cluster| entries(&cluster.path().join("nodes"))) {
            let record = std::fs::read(node.path().join("process.json")).unwrap_or_default();
            let record: serde_json::Value = serde_json::from_slice(&record).unwrap_or_default();
            if let Some(pid) = record["life"]["process"]["pid"].as_u64() {
                kill("-KILL", pid);
            }
        }
    }
}

/// Returns a Secret with a certificate for another host name, issued by an unknown CA.
pub(crate) fn secret_of_a_certificate() -> (String, String) {
    use tim_plan::trust::{Authority, Holder};
    let now = jiff::Timestamp::now();
    let holder = Holder::Node {
        name: "public".into(),
        dns_names: vec!["chat.example.com".into()],
        addresses: Vec::new(),
    };
    let leaf = Authority::new("public", now)
        .and_then(|authority| authority.issue("public", &holder, now))
        .unwrap();
    let secret = serde_json::json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": {"name": "chat-tls"},
        "stringData": {"tls.crt": leaf.certificate, "tls.key": leaf.key.as_str()},
    });
    (format!("---\n{secret}\n"), leaf.certificate)
}

/// Returns the process ID in the cluster's lock file.
pub(crate) fn supervisor(folder: &Path) -> Option<u64> {
    holder(&folder.join(".tim/chat.lock"))
}

fn log_files(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let logs = entries(&folder.join(".tim")).flat_map(|cluster| entries(&cluster.path().join("logs")));
    logs.map(|log| log.path())
}

fn entries(directory: &Path) -> impl Iterator<Item = std::fs::DirEntry> + use<> {
    std::fs::read_dir(directory).into_iter().flatten().flatten()
}

/// The process that a lock file names; `None` for any other file.
fn holder(file: &Path) -> Option<u64> {
    let holder = std::fs::read(file).ok()?;
    serde_json::from_slice::<serde_json::Value>(&holder).ok()?["process"]["pid"].as_u64()
}

pub(crate) fn kill(signal: &str, pid: u64) {
    // The shell's own `kill`: a minimal system has no such program.
    let _ = Command::new("sh")
        .args(["-c", r#"kill "$@""#, "sh", signal, &pid.to_string()])
        .stderr(Stdio::null())
        .status();
}

pub(crate) fn is_alive(pid: u64) -> bool {
    ProcessId::of(pid.try_into().unwrap()).is_some_and(ProcessId::is_alive)
}

/// Sends a request without a body, and returns the status line.
pub(crate) fn http(url: &str, method: &str, path: &str) -> String {
    request(
        url,
        &format!("{method} {path}"),
        "Content-Length: 0\r\nConnection: close",
    )
}

fn send(url: &str, what: &str, headers: &str) -> TcpStream {
    let authority = url.split("//").nth(1).unwrap().split('/').next().unwrap();
    let mut stream = TcpStream::connect(authority).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    write!(
        stream,
        "{what} HTTP/1.1\r\nHost: {authority}\r\n{headers}\r\n\r\n"
    )
    .unwrap();
    stream
}

pub(crate) fn request(url: &str, what: &str, headers: &str) -> String {
    let mut line = String::new();
    let _ = BufReader::new(send(url, what, headers)).read_line(&mut line);
    line
}

/// As [`request`], but returns the whole response.
pub(crate) fn response(url: &str, what: &str, headers: &str) -> String {
    let mut text = String::new();
    let headers = format!("{headers}\r\nConnection: close");
    let _ = send(url, what, &headers).read_to_string(&mut text);
    text
}

/// Returns whether a WebSocket upgrade succeeds.
pub(crate) fn upgrades(url: &str, path: &str) -> bool {
    let key =
        "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
    request(
        url,
        &format!("GET {path}"),
        &format!("Connection: Upgrade\r\n{key}"),
    )
    .contains(" 101 ")
}

/// Waits until `wanted` holds.
pub(crate) fn await_that(what: &str, wanted: impl Fn() -> bool) {
    poll(Wait::new(), what, wanted);
}

/// [`await_that`] for a state that passes quickly.
pub(crate) fn await_moment(what: &str, wanted: impl FnMut() -> bool) {
    poll(Wait::eager(), what, wanted);
}

fn poll(mut wait: Wait, what: &str, mut wanted: impl FnMut() -> bool) {
    while !wanted() {
        assert!(wait.is_progressing(String::new), "never {what}");
    }
}

/// A running `tim` process.
///
/// It prints to files, so that a test reads everything that was printed so far. With pipes, the reader of one
/// stream could lag behind the other stream and behind other processes.
pub(crate) struct Running {
    pub(crate) child: Child,
    pub(crate) input: Option<ChildStdin>,
    output: NamedTempFile,
    errors: NamedTempFile,
    has_ended: bool,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let output = NamedTempFile::new().unwrap();
        let errors = NamedTempFile::new().unwrap();
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(output.reopen().unwrap())
            .stderr(errors.reopen().unwrap())
            .spawn()
            .unwrap();
        let input = child.stdin.take();
        Self {
            child,
            input,
            output,
            errors,
            has_ended: false,
        }
    }

    pub(crate) fn output(&self) -> String {
        self.read(&self.output)
    }

    pub(crate) fn errors(&self) -> String {
        self.read(&self.errors)
    }

    /// Leaves out a last line that may still be incomplete.
    fn read(&self, file: &NamedTempFile) -> String {
        let mut text = String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
        if !self.has_ended {
            text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
        }
        text
    }

    /// Waits for a text in the output, and returns the whole output.
    pub(crate) fn await_output(&self, wanted: &str) -> String {
        let mut wait = Wait::new();
        loop {
            let output = self.output();
            if output.contains(wanted) {
                return output;
            }
            let errors = self.errors();
            assert!(
                wait.is_progressing(|| format!("{output}{errors}")),
                "never {wanted:?} in\n{output}\n{errors}"
            );
        }
    }

    pub(crate) fn type_line(&mut self, line: &str) {
        writeln!(self.input.as_mut().unwrap(), "{line}").unwrap();
    }

    pub(crate) fn signal(&self, signal: &str) {
        kill(signal, self.child.id().into());
    }

    /// Closes its input and waits for it to exit.
    pub(crate) fn finish(&mut self) -> ExitStatus {
        self.input = None;
        self.await_end()
    }

    pub(crate) fn await_end(&mut self) -> ExitStatus {
        let mut wait = Wait::new();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                self.has_ended = true;
                return status;
            }
            assert!(
                wait.is_progressing(|| self.output() + &self.errors()),
                "never ends\n{}\n{}",
                self.output(),
                self.errors()
            );
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
