//! A real Redis server without persistence.

use std::process::Command;

use anyhow::{Result, ensure};

use super::{Supervisor, await_start, binary, new_directory, text};

/// A running server; ends when dropped.
#[derive(Debug)]
pub struct Redis {
    port: u16,
    options: Vec<String>,
    supervisor: Option<Supervisor>,
}

impl Redis {
    /// The password of the default user.
    pub const PASSWORD: &str = "hunter2";

    /// Starts a server with `options` added to its command line.
    pub fn start(options: &[&str]) -> Result<Self> {
        let mut server = Self {
            port: crate::free_port()?,
            options: options.iter().map(|option| (*option).to_owned()).collect(),
            supervisor: None,
        };
        server.restart()?;
        Ok(server)
    }

    /// Starts an empty server on the same port.
    pub fn restart(&mut self) -> Result<()> {
        self.kill();
        let directory = new_directory()?;
        // A sentinel needs a file for its state.
        let file = directory.join("redis.conf");
        std::fs::write(&file, "")?;
        let mut program = vec![text(binary("redis-server", "redis-server")?), text(&file)];
        for (option, value) in [
            ("--bind", "127.0.0.1"),
            ("--port", &self.port.to_string()),
            ("--dir", &text(&directory)),
            ("--pidfile", &text(directory.join("pid"))),
            ("--requirepass", Self::PASSWORD),
            ("--masterauth", Self::PASSWORD),
            ("--repl-diskless-sync-delay", "0"),
            ("--save", ""),
        ] {
            program.extend([option.to_owned(), value.to_owned()]);
        }
        program.extend(self.options.iter().cloned());
        self.supervisor = Some(Supervisor::start(&directory, "KILL", "pid", program)?);
        await_start(&directory, || {
            ensure!(directory.join("pid").exists(), "no process id yet");
            self.command(&["PING"]).map(drop)
        })
    }

    /// Ends the server with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut supervisor) = self.supervisor.take() {
            drop(supervisor.pipe.take());
            let _ = supervisor.process.wait();
        }
    }

    /// The port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL with the default user's password.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://:{}@127.0.0.1:{}", Self::PASSWORD, self.port)
    }

    /// Runs a command and returns the response, one line per value.
    pub fn command(&self, words: &[&str]) -> Result<String> {
        let output = Command::new(binary("redis-cli", "redis-tools")?)
            .args(["-e", "-h", "127.0.0.1", "-p", &self.port.to_string()])
            .env("REDISCLI_AUTH", Self::PASSWORD)
            .args(words)
            .output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{words:?}: {error}");
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.kill();
    }
}
