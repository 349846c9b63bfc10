//! A real Pgpool-II in front of a primary and its standby.

use std::fs;
use std::net::TcpStream;

use anyhow::{Result, ensure};

use super::{Server, Supervisor, await_start, binary, new_directory, text};

/// A running Pgpool-II; ends when dropped.
#[derive(Debug)]
pub struct Pgpool {
    port: u16,
    supervisor: Supervisor,
}

impl Pgpool {
    /// Has its defaults except for the `settings` lines, and for the weights: every balanced read goes to the
    /// standby.
    pub fn start(primary: &Server, standby: &Server, settings: &str) -> Result<Self> {
        let directory = new_directory()?;
        let port = crate::free_port()?;
        let folder = text(&directory);
        fs::write(directory.join("pcp.conf"), "")?;
        fs::write(
            directory.join("pgpool.conf"),
            format!(
                "backend_clustering_mode = 'streaming_replication'\nlisten_addresses = '127.0.0.1'\nport = {port}\n\
                 pcp_listen_addresses = ''\nsocket_dir = '{folder}'\nunix_socket_directories = '{folder}'\n\
                 pcp_socket_dir = '{folder}'\nlogdir = '{folder}'\npid_file_name = '{folder}/pgpool.pid'\n\
                 sr_check_user = 'postgres'\n\
                 backend_hostname0 = '127.0.0.1'\nbackend_port0 = {}\nbackend_weight0 = 0\n\
                 backend_hostname1 = '127.0.0.1'\nbackend_port1 = {}\nbackend_weight1 = 1\n{settings}\n",
                primary.port(),
                standby.port()
            ),
        )?;
        let program = vec![
            text(binary("pgpool", "pgpool2")?),
            "--dont-detach".to_owned(),
            format!("--config-file={folder}/pgpool.conf"),
            format!("--pcp-file={folder}/pcp.conf"),
        ];
        let supervisor = Supervisor::start(&directory, "INT", "pgpool.pid", program)?;
        let pooler = Self { port, supervisor };
        await_start(&directory, || {
            let log = fs::read_to_string(directory.join("log"))?;
            ensure!(log.contains("successfully started"), "not started yet");
            Ok(TcpStream::connect(("127.0.0.1", port)).map(drop)?)
        })?;
        Ok(pooler)
    }

    /// The DSN of a database, through the pooler.
    #[must_use]
    pub fn dsn(&self, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}", self.port)
    }
}

impl Drop for Pgpool {
    fn drop(&mut self) {
        drop(self.supervisor.pipe.take());
        let _ = self.supervisor.process.wait();
    }
}
