//! A real PgBouncer in front of a test server.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use super::{Supervisor, as_postgres, await_start, binary, give_to_postgres, new_directory, text};

/// A running PgBouncer; ends when dropped.
#[derive(Debug)]
pub struct PgBouncer {
    directory: PathBuf,
    port: u16,
    supervisor: Supervisor,
}

impl PgBouncer {
    /// Pools all databases of the PostgreSQL server at `server_port`, with its defaults except for the
    /// `settings` lines.
    pub fn start(server_port: u16, settings: &str) -> Result<Self> {
        let directory = new_directory()?;
        let port = crate::free_port()?;
        let configuration = directory.join("pgbouncer.ini");
        let folder = text(&directory);
        fs::write(directory.join("users"), "\"postgres\" \"\"\n")?;
        fs::write(
            &configuration,
            format!(
                "[databases]\n* = host=127.0.0.1 port={server_port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
                 listen_port = {port}\nunix_socket_dir = {folder}\npidfile = {folder}/pid\nauth_type = trust\n\
                 auth_file = {folder}/users\n{settings}\n"
            ),
        )?;
        give_to_postgres(&directory)?;
        let program = as_postgres(vec![text(binary("pgbouncer", "pgbouncer")?), text(configuration)]);
        // The signal for an immediate shutdown differs between versions.
        let supervisor = Supervisor::start(&directory, "KILL", "pid", program)?;
        let pooler = Self {
            directory,
            port,
            supervisor,
        };
        await_start(&pooler.directory, || {
            ensure!(pooler.directory.join("pid").exists(), "no process id yet");
            Ok(TcpStream::connect(("127.0.0.1", port)).map(drop)?)
        })?;
        Ok(pooler)
    }

    /// The port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        drop(self.supervisor.pipe.take());
        let _ = self.supervisor.process.wait();
    }
}
