//! A real nginx in a temporary directory, as a single foreground process.

use super::{Wait, free_port};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const PROGRAM: &str = "/usr/sbin/nginx";
const STREAM_MODULE: &str = "/usr/lib/nginx/modules/ngx_stream_module.so";
pub const X_FORWARDED_FOR: &str = "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;";

/// An HTTP server block that passes `prefix` to `upstream`, and its port.
pub fn http_proxy(prefix: &str, upstream: u16, header: &str) -> (u16, String) {
    let port = free_port().unwrap();
    let block = format!(
        "server {{ listen 127.0.0.1:{port}; location {prefix} {{ proxy_pass http://127.0.0.1:{upstream}/; \
         proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; \
         {header} }} }}\n"
    );
    (port, block)
}

/// Stops when dropped.
pub struct Nginx {
    process: Child,
    directory: TempDir,
}

impl Nginx {
    /// Starts nginx with the given contents of its `http` and `stream` blocks, and waits until it listens.
    pub async fn start(http: &str, stream: &str) -> Self {
        assert!(
            Path::new(STREAM_MODULE).exists(),
            "nginx or its stream module is missing: run e2e/install-prerequisites"
        );
        let directory = TempDir::new().unwrap();
        let root = directory.path();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary.map(|kind| format!("{kind}_temp_path {kind};")).concat();
        let config = format!(
            "load_module {STREAM_MODULE};\ndaemon off;\nmaster_process off;\npid pid;\nerror_log stderr;\nevents {{}}\n\
             http {{ access_log off; {temporary}\n{http} }}\nstream {{ {stream} }}\n"
        );
        std::fs::write(root.join("nginx.conf"), config).unwrap();
        let process = Command::new(PROGRAM)
            .arg("-p")
            .arg(root)
            .args(["-c", "nginx.conf"])
            .stdin(Stdio::null())
            .stderr(std::fs::File::create(root.join("log")).unwrap())
            .spawn()
            .unwrap();
        let mut nginx = Self { process, directory };
        let mut wait = Wait::start();
        // It writes the file after it has opened its ports.
        while !nginx.directory.path().join("pid").exists() {
            let is_running = nginx.process.try_wait().unwrap().is_none();
            assert!(is_running && wait.continues(), "nginx did not start");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        nginx
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.directory.path().join("log"));
            eprintln!("--- nginx ---\n{}", log.unwrap_or_default());
        }
    }
}
