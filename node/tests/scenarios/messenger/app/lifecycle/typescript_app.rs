//! An app on the TypeScript layer: a Node.js process that takes one call per line.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// Compiles the app with the SDK's sources, and returns the program.
pub(super) fn bundle(sources: &Path, output: &Path) -> PathBuf {
    let program = output.join("dist/app.mjs");
    let mut command = std::process::Command::new("node");
    let status = command.arg(sources.join("bundle.mjs")).arg(&program).status();
    assert!(status.unwrap().success(), "cannot bundle the app");
    program
}

/// Dropping it sends SIGKILL.
pub(super) struct TypeScriptApp {
    process: Child,
    responses: Lines<BufReader<ChildStdout>>,
}

impl TypeScriptApp {
    pub(super) fn launch(program: &Path, server: &str, directory: &Path, secret: &str) -> Self {
        let mut command = Command::new("node");
        // Optimising WebAssembly and loading certificates would only slow down a short-lived process.
        command.arg("--liftoff-only").env_remove("NODE_EXTRA_CA_CERTS");
        command.arg(program).args([server, secret]).current_dir(directory);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.kill_on_drop(true).spawn().unwrap();
        let responses = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, responses }
    }

    pub(super) async fn call(&mut self, verb: &str, arguments: &Value) -> anyhow::Result<Value> {
        let request = format!("{}\n", json!([verb, arguments]));
        self.process
            .stdin
            .as_mut()
            .unwrap()
            .write_all(request.as_bytes())
            .await?;
        let Some(line) = self.responses.next_line().await? else {
            anyhow::bail!("the app has crashed");
        };
        let response: Value = serde_json::from_str(&line)?;
        match response["error"].as_str() {
            Some(error) => Err(anyhow::anyhow!("{error}")),
            None => Ok(response["result"].clone()),
        }
    }
}
