//! Two PostgreSQL servers with asynchronous replication, managed by a real Patroni and etcd.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use super::{
    Kind, Server, Supervisor, as_postgres, await_start, binary, give_to_postgres, new_directory,
    postgres_binary, run, text,
};
use crate::free_port;

/// A running Patroni cluster; ends when dropped.
#[derive(Debug)]
pub struct Patroni {
    /// The first is the initial primary.
    pub members: [Server; 2],
    _etcd: Etcd,
}

#[derive(Debug)]
struct Etcd {
    port: u16,
    supervisor: Supervisor,
}

/// Starts a program that writes no PID file of its own.
fn start(directory: &Path, program: Vec<String>) -> Result<Supervisor> {
    give_to_postgres(directory)?;
    let wrapper = [
        "sh",
        "-c",
        r#"cd "$0" && echo $$ > pid && exec "$@""#,
        &text(directory),
    ]
    .map(str::to_owned);
    Supervisor::start(
        directory,
        "TERM",
        "pid",
        as_postgres([wrapper.to_vec(), program].concat()),
    )
}

impl Etcd {
    fn start() -> Result<Self> {
        let port = free_port()?;
        let peer_port = free_port()?;
        let program = vec![
            // The user `postgres` cannot run the Kubernetes test cluster's etcd, which may be first on
            // `PATH`.
            text(binary("/usr/bin/etcd", "etcd-server")?),
            format!("--listen-client-urls=http://127.0.0.1:{port}"),
            format!("--advertise-client-urls=http://127.0.0.1:{port}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peer_port}"),
            format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer_port}"),
            format!("--initial-cluster=default=http://127.0.0.1:{peer_port}"),
        ];
        let directory = new_directory()?;
        let supervisor = start(&directory, program)?;
        await_start(&directory, || {
            Ok(TcpStream::connect(("127.0.0.1", port)).map(drop)?)
        })?;
        Ok(Self { port, supervisor })
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        drop(self.supervisor.pipe.take());
        let _ = self.supervisor.process.wait();
    }
}

fn configuration(directory: &Path) -> PathBuf {
    directory.join("patroni.yaml")
}

fn member(etcd: &Etcd, index: usize) -> Result<Server> {
    let directory = new_directory()?;
    let port = free_port()?;
    let api = free_port()?;
    let programs = text(postgres_binary("postgres")?.parent().context("no directory")?);
    let folder = text(&directory);
    let etcd = etcd.port;
    let yaml = format!(
        "scope: tim
name: db{index}
restapi: {{listen: '127.0.0.1:{api}', connect_address: '127.0.0.1:{api}'}}
etcd3: {{host: '127.0.0.1:{etcd}'}}
watchdog: {{mode: 'off'}}
bootstrap:
  dcs: {{loop_wait: 2, ttl: 120, retry_timeout: 50}}
  initdb: [{{auth: trust}}, {{encoding: UTF8}}, {{locale: C.UTF-8}}]
postgresql:
  listen: '127.0.0.1:{port}'
  connect_address: '127.0.0.1:{port}'
  data_dir: {folder}/data
  bin_dir: {programs}
  pgpass: {folder}/pgpass
  basebackup: {{checkpoint: fast}}
  authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}
  parameters: {{unix_socket_directories: {folder}}}
"
    );
    fs::write(configuration(&directory), yaml)?;
    let program = vec![
        text(binary("patroni", "patroni")?),
        text(configuration(&directory)),
    ];
    let server = Server {
        kind: Kind::Postgres,
        supervisor: Some(start(&directory, program)?),
        directory,
        port,
        databases: 0.into(),
        options: Vec::new(),
    };
    await_start(&server.directory, || server.sql("SELECT 1").map(drop))?;
    Ok(server)
}

impl Patroni {
    /// Starts both members, and waits until they accept connections.
    pub fn start() -> Result<Self> {
        let etcd = Etcd::start()?;
        let members = [member(&etcd, 0)?, member(&etcd, 1)?];
        Ok(Self { members, _etcd: etcd })
    }

    /// Runs `patronictl switchover` until the standby `index` is the primary. Patroni refuses while that is
    /// still starting.
    pub fn switch_over(&self, index: usize) -> Result<()> {
        let standby = &self.members[index];
        let mut program = vec![
            text(binary("patronictl", "patroni")?),
            "-c".to_owned(),
            text(configuration(&standby.directory)),
        ];
        program.extend(["switchover", "--force", "--candidate", &format!("db{index}")].map(str::to_owned));
        await_start(&standby.directory, || {
            let requested = run(&program);
            ensure!(
                standby.sql("SELECT pg_is_in_recovery()")? == "f",
                "still a standby: {requested:?}"
            );
            Ok(())
        })
    }
}
