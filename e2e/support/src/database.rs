//! Real PostgreSQL and MariaDB servers for tests, started from the distribution's packages.
//!
//! A [`Server`] runs in a temporary directory on a free port of 127.0.0.1. It stops when the test process
//! exits for any reason, because a shell wrapper waits on a pipe that only that process holds open.
//! [`Server::crash`] kills it, and it can be restarted on the same data.
//!
//! A missing server never skips a test: the error names the package to install.

mod galera;
mod patroni;
mod pgbackrest;
mod pgbouncer;
mod pgpool;
mod redis;
mod redis_group;
mod seaweed;
mod upgrade;

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::Progress;

pub use patroni::Patroni;
pub use pgbouncer::PgBouncer;
pub use pgpool::Pgpool;
pub use redis::Redis;
pub use redis_group::{RedisCluster, RedisSentinels};
pub use seaweed::Seaweed;

/// Poll interval while a server starts or stops.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Shell wrapper that runs the server until the pipe closes, then stops it and, unless it will be restarted,
/// removes its directory.
const SUPERVISOR: &str = r#"
directory=$1; signal=$2; pidfile=$3; shift 3
"$@" >> "$directory/log" 2>&1 &
cat > /dev/null
pid=$(head -n 1 "$directory/$pidfile" 2> /dev/null)
[ -n "$pid" ] && kill -s "$signal" "$pid" 2> /dev/null
wait
[ -e "$directory/keep" ] || rm -rf "$directory"
"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Postgres,
    /// MariaDB, or MySQL 8.4 if `TIM_TEST_MYSQL` is set.
    MariaDb,
}

/// A running server; ends when dropped.
#[derive(Debug)]
pub struct Server {
    kind: Kind,
    directory: PathBuf,
    port: u16,
    supervisor: Option<Supervisor>,
    databases: AtomicU32,
    /// Added to the server's command line.
    options: Vec<String>,
}

#[derive(Debug)]
struct Supervisor {
    process: Child,
    /// Closing it ends the server.
    pipe: Option<ChildStdin>,
}

impl Supervisor {
    fn start(directory: &Path, signal: &str, pid_file: &str, program: Vec<String>) -> Result<Self> {
        let mut process = Command::new("sh")
            .arg("-c")
            .arg(SUPERVISOR)
            .arg("supervisor")
            .arg(directory)
            .args([signal, pid_file])
            .args(program)
            // A separate process group, so that a signal to the tests' group cannot prevent the cleanup.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("start the server")?;
        let pipe = process.stdin.take();
        Ok(Self { process, pipe })
    }
}

/// Waits until `check` succeeds for the server in `directory`, for as long as its log gains new messages.
fn await_start(directory: &Path, check: impl Fn() -> Result<()>) -> Result<()> {
    let mut progress = Progress::start();
    while let Err(error) = check() {
        let log = fs::read_to_string(directory.join("log")).unwrap_or_default();
        // Without times and process IDs, a repeated message is not new.
        let without_digits = log.replace(char::is_numeric, "");
        if let Err(stall) = progress.observe(without_digits.lines().collect::<BTreeSet<_>>()) {
            bail!("the server did not start, {stall}: {error}; its log: {log}");
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

impl Server {
    /// Creates a data directory, starts a server on it, and waits until it accepts connections.
    pub fn start(kind: Kind) -> Result<Self> {
        Self::create(kind, new_directory()?)
    }

    /// As [`Self::start`], in [`crate::DISK_DIRECTORY`].
    pub fn start_on_disk(kind: Kind) -> Result<Self> {
        Self::start_below(kind, Path::new(crate::DISK_DIRECTORY))
    }

    /// As [`Self::start`], in a new directory below `parent`.
    pub fn start_below(kind: Kind, parent: &Path) -> Result<Self> {
        Self::create(kind, new_directory_in(parent)?)
    }

    fn create(kind: Kind, directory: PathBuf) -> Result<Self> {
        match kind {
            Kind::Postgres => init_postgres(&directory)?,
            Kind::MariaDb => init_mariadb(&directory)?,
        }
        Self::start_in(kind, directory)
    }

    /// Starts a hot standby of this PostgreSQL server, with streaming replication. `SELECT pg_promote()`
    /// promotes it.
    pub fn standby(&self) -> Result<Self> {
        let directory = new_directory()?;
        give_to_postgres(&directory)?;
        let mut program = vec![text(postgres_binary("pg_basebackup")?)];
        program.extend(["--write-recovery-conf", "--checkpoint=fast", "--no-sync"].map(str::to_owned));
        program.push(format!("--dbname={}", self.dsn("postgres")));
        program.push(format!("--pgdata={}", directory.join("data").display()));
        run(&as_postgres(program)).context("pg_basebackup")?;
        Self::start_in(Kind::Postgres, directory)
    }

    /// Restarts the server with TLS, using a certificate and its key in PEM.
    pub fn enable_tls(&mut self, certificate: &str, key: &str) -> Result<()> {
        let [certificate_file, key_file] = ["tls.crt", "tls.key"].map(|name| text(self.directory.join(name)));
        fs::write(&certificate_file, certificate)?;
        fs::write(&key_file, key)?;
        fs::set_permissions(&key_file, fs::Permissions::from_mode(0o600))?;
        self.options = match self.kind {
            Kind::Postgres => {
                give_to_postgres(Path::new(&key_file))?;
                vec![
                    "--ssl=on".to_owned(),
                    format!("--ssl_cert_file={certificate_file}"),
                    format!("--ssl_key_file={key_file}"),
                ]
            }
            Kind::MariaDb => vec![
                format!("--ssl-cert={certificate_file}"),
                format!("--ssl-key={key_file}"),
            ],
        };
        self.restart()
    }

    /// Restarts the server with additional command-line options.
    pub fn restart_with(&mut self, options: &[&str]) -> Result<()> {
        self.options
            .extend(options.iter().map(|option| (*option).to_owned()));
        self.restart()
    }

    /// The DSN of a database through the server's Unix socket.
    #[must_use]
    pub fn socket_dsn(&self, database: &str) -> String {
        let directory = self.directory.display();
        let port = self.port;
        match self.kind {
            Kind::Postgres => format!("postgres://postgres@/{database}?host={directory}&port={port}"),
            Kind::MariaDb => format!("mysql://root@localhost/{database}?socket={directory}/sock"),
        }
    }

    fn start_in(kind: Kind, directory: PathBuf) -> Result<Self> {
        let mut server = Self::stopped(kind, directory)?;
        server.run()?;
        Ok(server)
    }

    fn stopped(kind: Kind, directory: PathBuf) -> Result<Self> {
        Ok(Self {
            kind,
            directory,
            port: crate::free_port()?,
            supervisor: None,
            databases: AtomicU32::new(0),
            options: Vec::new(),
        })
    }

    /// Creates an empty database for one test, and returns its name.
    pub fn create_database(&self) -> Result<String> {
        let name = format!("test_{}", self.databases.fetch_add(1, Ordering::Relaxed));
        self.sql(&format!("CREATE DATABASE {name}"))?;
        Ok(name)
    }

    /// The DSN of a database.
    #[must_use]
    pub fn dsn(&self, database: &str) -> String {
        match self.kind {
            Kind::Postgres => format!("postgres://postgres@127.0.0.1:{}/{database}", self.port),
            Kind::MariaDb => format!("mariadb://root@127.0.0.1:{}/{database}", self.port),
        }
    }

    /// The port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Runs SQL as the administrator, and returns the output of the server's command-line client.
    pub fn sql(&self, text: &str) -> Result<String> {
        match self.kind {
            Kind::Postgres => self.sql_in("postgres", text),
            Kind::MariaDb => self.sql_in("mysql", text),
        }
    }

    /// As [`Self::sql`], in a given database.
    pub fn sql_in(&self, database: &str, text: &str) -> Result<String> {
        let mut client = match self.kind {
            Kind::Postgres => {
                let mut client = Command::new(postgres_binary("psql")?);
                client.args(["-X", "-q", "-A", "-t", "-h", "127.0.0.1", "-U", "postgres", "-p"]);
                client
                    .arg(self.port.to_string())
                    .args(["-v", "ON_ERROR_STOP=1", "-c", text, database]);
                client
            }
            Kind::MariaDb => {
                let mut client = Command::new(mysql_or("mysql-8.4", "mariadb", "mariadb-client")?);
                client.args(["--no-defaults", "-uroot", "--batch", "--skip-column-names", "-S"]);
                client
                    .arg(self.directory.join("sock"))
                    .args(["-e", text, database]);
                client
            }
        };
        let output = client
            .stdin(Stdio::null())
            .output()
            .context("run the database client")?;
        ensure!(
            output.status.success(),
            "{text}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// The process id of the server.
    pub fn pid(&self) -> Result<u32> {
        let path = self.directory.join(self.pid_file());
        let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        text.lines()
            .next()
            .unwrap_or_default()
            .trim()
            .parse()
            .context("read the process id")
    }

    /// Kills the server with SIGKILL and waits for its exit. The data is kept.
    pub fn crash(&mut self) -> Result<()> {
        let children = children_of(self.pid()?)?;
        self.signal("KILL")?;
        self.end()?;
        // PostgreSQL's other processes end by themselves. It refuses to start while one holds shared memory.
        children.into_iter().try_for_each(crate::signal::await_inactive)
    }

    /// Sends a signal to the server. `STOP` freezes it, including its open connections, until `CONT`.
    pub fn signal(&self, signal: &str) -> Result<()> {
        let server = self.pid()?;
        let send = |process| crate::send_signal(process, signal);
        ensure!(send(server)?, "send {signal}: the server has ended");
        if matches!(signal, "STOP" | "CONT") {
            // PostgreSQL has a process per connection. One may have ended meanwhile.
            for child in children_of(server)? {
                send(child)?;
            }
        }
        // The wrapper that switches user stops together with its child, and needs its own `CONT`.
        if let Some(starter) = parent_of(server).filter(|_| signal == "CONT") {
            send(starter)?;
        }
        Ok(())
    }

    /// Starts the server again on its data, on the same port.
    pub fn restart(&mut self) -> Result<()> {
        self.end()?;
        self.run()
    }

    fn pid_file(&self) -> &'static str {
        match self.kind {
            Kind::Postgres => "data/postmaster.pid",
            Kind::MariaDb => "pid",
        }
    }

    fn run(&mut self) -> Result<()> {
        let directory = &self.directory;
        let (signal, mut program) = match self.kind {
            // SIGINT is its fast shutdown: it does not wait for clients.
            Kind::Postgres => (
                "INT",
                postgres_program(&postgres_binary("postgres")?, directory, self.port),
            ),
            Kind::MariaDb => ("TERM", mariadb_program(directory, self.port)?),
        };
        program.extend(self.options.iter().cloned());
        self.launch(signal, program)
    }

    /// Starts `program`, which `signal` ends, and waits until it accepts connections.
    fn launch(&mut self, signal: &str, program: Vec<String>) -> Result<()> {
        let directory = &self.directory;
        self.supervisor = Some(Supervisor::start(directory, signal, self.pid_file(), program)?);
        await_start(directory, || self.sql("SELECT 1").map(drop))
    }

    /// Stops the server if it is running, and waits for its exit. The data is kept.
    fn end(&mut self) -> Result<()> {
        if let Some(mut supervisor) = self.supervisor.take() {
            // A frozen server cannot exit. Ignore errors, because it may already be dead.
            let _ = self.signal("CONT");
            let keep = self.directory.join("keep");
            fs::File::create(&keep)?.flush()?;
            drop(supervisor.pipe.take());
            supervisor.process.wait().context("wait for the server's end")?;
            fs::remove_file(keep)?;
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut supervisor) = self.supervisor.take() {
            let _ = self.signal("CONT");
            drop(supervisor.pipe.take());
            let _ = supervisor.process.wait();
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn children_of(parent: u32) -> Result<Vec<u32>> {
    let processes = fs::read_dir("/proc")?
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    Ok(processes
        .filter(|process| parent_of(*process) == Some(parent))
        .collect())
}

fn parent_of(process: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The second field, the command name, may contain spaces. The parent is the second field after it.
    let after_name = stat.rsplit(')').next()?;
    after_name.split_whitespace().nth(1)?.parse().ok()
}

/// Creates a directory directly under the temporary one, because the length of a socket path is limited.
fn new_directory() -> Result<PathBuf> {
    new_directory_in(&std::env::temp_dir())
}

fn new_directory_in(parent: &Path) -> Result<PathBuf> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let name = format!(
        "tim-db-{}-{}",
        std::process::id(),
        NEXT.fetch_add(1, Ordering::Relaxed)
    );
    let directory = parent.join(name);
    fs::create_dir(&directory).with_context(|| format!("create {}", directory.display()))?;
    Ok(directory)
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|metadata| std::os::unix::fs::MetadataExt::uid(&metadata) == 0)
}

/// Fails in CI's run of `cargo test`, which must also pass on a machine without servers.
fn check_servers_allowed() -> Result<()> {
    anyhow::ensure!(
        std::env::var_os("TIM_TEST_NO_SERVERS").is_none(),
        "this test starts a server: mark it #[ignore = \"needs a database server\"]"
    );
    Ok(())
}

/// Finds a binary on `PATH` or in the directories where distributions install servers.
fn binary(name: &str, package: &str) -> Result<PathBuf> {
    check_servers_allowed()?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/usr/local/sbin", "/sbin"].map(PathBuf::from))
        .map(|folder| folder.join(name))
        .find(|candidate| candidate.is_file())
        .with_context(|| format!("{name} is not installed: install the package {package}"))
}

fn postgres_binary(name: &str) -> Result<PathBuf> {
    check_servers_allowed()?;
    let newest = fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .filter_map(|entry| {
            let path = entry.ok()?.path();
            let version: u32 = path.file_name()?.to_str()?.parse().ok()?;
            Some((version, path.join("bin").join(name)))
        })
        .filter(|(_, path)| path.is_file())
        .max();
    match newest {
        Some((_, path)) => Ok(path),
        None => binary(name, "postgresql"),
    }
}

/// PostgreSQL refuses to run as root.
fn as_postgres(mut program: Vec<String>) -> Vec<String> {
    if is_root() {
        let prefix = ["runuser", "-u", "postgres", "--"];
        program.splice(0..0, prefix.map(str::to_owned));
    }
    program
}

fn run(program: &[String]) -> Result<()> {
    let (name, arguments) = program.split_first().context("no program")?;
    let output = Command::new(name).args(arguments).stdin(Stdio::null()).output()?;
    ensure!(
        output.status.success(),
        "{name}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn text(path: impl AsRef<Path>) -> String {
    path.as_ref().display().to_string()
}

fn give_to_postgres(path: &Path) -> Result<()> {
    if is_root() {
        run(&["chown", "postgres", &text(path)].map(str::to_owned))?;
    }
    Ok(())
}

fn init_postgres(directory: &Path) -> Result<()> {
    let initdb = postgres_binary("initdb")?;
    give_to_postgres(directory)?;
    init_postgres_with(&initdb, &directory.join("data"), &[])
}

fn init_postgres_with(initdb: &Path, data: &Path, further: &[&str]) -> Result<()> {
    let options = [
        "--auth=trust",
        "--username=postgres",
        "--encoding=UTF8",
        "--locale=C.UTF-8",
        "--no-sync",
    ];
    let mut program = vec![text(initdb), "-D".to_owned(), text(data)];
    program.extend(options.iter().chain(further).map(|option| (*option).to_owned()));
    run(&as_postgres(program)).context("initdb")
}

fn postgres_program(postgres: &Path, directory: &Path, port: u16) -> Vec<String> {
    as_postgres(vec![
        text(postgres),
        "-D".to_owned(),
        text(directory.join("data")),
        "-c".to_owned(),
        "listen_addresses=127.0.0.1".to_owned(),
        "-c".to_owned(),
        format!("port={port}"),
        "-c".to_owned(),
        format!("unix_socket_directories={}", directory.display()),
        "-c".to_owned(),
        "max_connections=200".to_owned(),
    ])
}

/// Whether MySQL stands in for MariaDB.
pub fn is_mysql() -> bool {
    std::env::var_os("TIM_TEST_MYSQL").is_some()
}

fn mysql_or(mysql: &str, mariadb: &str, package: &str) -> Result<PathBuf> {
    if is_mysql() {
        binary(mysql, "with e2e/install-tools")
    } else {
        binary(mariadb, package)
    }
}

fn init_mariadb(directory: &Path) -> Result<()> {
    let mut program = vec![
        text(mysql_or("mysqld-8.4", "mariadb-install-db", "mariadb-server")?),
        "--no-defaults".to_owned(),
        format!("--datadir={}", directory.join("data").display()),
        // A starting server deletes the temporary tables that it finds there, even those of other servers.
        format!("--tmpdir={}", directory.display()),
        "--user=root".to_owned(),
    ];
    if is_mysql() {
        program.push("--initialize-insecure".to_owned());
    } else {
        program.extend(["--auth-root-authentication-method=normal", "--skip-test-db"].map(str::to_owned));
    }
    run(&program).context("initialise the data directory")
}

fn mariadb_program(directory: &Path, port: u16) -> Result<Vec<String>> {
    let data = directory.join("data");
    Ok(vec![
        text(mysql_or("mysqld-8.4", "mariadbd", "mariadb-server")?),
        "--no-defaults".to_owned(),
        "--user=root".to_owned(),
        format!("--datadir={}", data.display()),
        format!("--socket={}", directory.join("sock").display()),
        format!("--tmpdir={}", directory.display()),
        "--bind-address=127.0.0.1".to_owned(),
        format!("--port={port}"),
        format!("--pid-file={}", directory.join("pid").display()),
        "--innodb-flush-log-at-trx-commit=1".to_owned(),
        format!("--log-bin={}", data.join("bin").display()),
        "--sync-binlog=1".to_owned(),
        "--max-connections=300".to_owned(),
        // MySQL would also listen on a fixed port; MariaDB ignores this.
        "--loose-mysqlx=OFF".to_owned(),
    ])
}
