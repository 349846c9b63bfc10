//! A device on either SDK. Calls are JSON: the name of a call, and its arguments.
//!
//! The TypeScript side is `node/clients/lifecycle/address.ts`.

use super::rust_device::RustDevice;
use crate::support::raw::DOMAIN;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

#[derive(Clone)]
pub(super) enum Sdk {
    Rust,
    /// With the bundled program.
    TypeScript(PathBuf),
}

impl Sdk {
    pub(super) fn typescript(output: &Path) -> Self {
        let program = output.join("dist/address.mjs");
        let mut command = std::process::Command::new("node");
        command.arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/clients/lifecycle/bundle.mjs"
        ));
        assert!(
            command
                .arg(&program)
                .arg("address.ts")
                .status()
                .unwrap()
                .success()
        );
        Self::TypeScript(program)
    }
}

pub(super) struct Device {
    pub(super) sdk: Sdk,
    pub(super) url: String,
    pub(super) owner: &'static str,
    pub(super) address: String,
    pub(super) id: &'static str,
    /// It holds the files `device` and `device.outbox`.
    pub(super) directory: tempfile::TempDir,
    pub(super) running: Option<Running>,
}

pub(super) enum Running {
    Rust(Box<RustDevice>),
    TypeScript(Box<(Child, Lines<BufReader<ChildStdout>>)>),
}

impl Device {
    #[tim_macros::boxed]
    pub(super) async fn open(&mut self) {
        let Sdk::TypeScript(program) = &self.sdk else {
            self.running = Some(Running::Rust(Box::new(RustDevice::open(self).await)));
            return;
        };
        let mut command = Command::new("node");
        command.arg("--liftoff-only").env_remove("NODE_EXTRA_CA_CERTS");
        command
            .arg(program)
            .args([&self.url, self.owner, DOMAIN, &self.address, self.id]);
        command.current_dir(self.directory.path()).kill_on_drop(true);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let responses = BufReader::new(process.stdout.take().unwrap()).lines();
        self.running = Some(Running::TypeScript(Box::new((process, responses))));
    }

    pub(super) async fn close(&mut self) {
        match self.running.take().unwrap() {
            Running::Rust(device) => Box::pin(device.close()).await,
            Running::TypeScript(mut script) => script.0.kill().await.unwrap(),
        }
    }

    #[tim_macros::boxed]
    pub(super) async fn try_call(&mut self, call: Value) -> anyhow::Result<Value> {
        let (process, responses) = match self.running.as_mut().unwrap() {
            Running::Rust(device) => return device.call(&call).await,
            Running::TypeScript(script) => &mut **script,
        };
        let input = process.stdin.as_mut().unwrap();
        input.write_all(format!("{call}\n").as_bytes()).await?;
        let line = responses.next_line().await?.expect("the device has crashed");
        let mut response: Value = serde_json::from_str(&line)?;
        match response["error"].as_str() {
            Some(error) => anyhow::bail!("{error}"),
            None => Ok(response["result"].take()),
        }
    }

    pub(super) async fn call(&mut self, call: Value) -> Value {
        let result = self.try_call(call.clone()).await;
        result.unwrap_or_else(|error| panic!("{}: {call}: {error}", self.id))
    }
}
