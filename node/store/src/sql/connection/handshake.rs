//! Opens a connection: picks a host, checks that it is suitable, detects a pooler and applies the session
//! settings.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

use sqlx::ConnectOptions as _;

use super::batch::Prepared;
use super::hosts::{Lineage, Standing};
use super::pool::close_later;
use super::{Driver, Isolation, Limits, compatible, galera, routing, within};
use crate::sql::dsn::{Host, Options, Role, Server};
use crate::sql::error::{DriverError, Fault};

/// Longest time a server waits for a lock.
const LOCK_LIMIT: Duration = Duration::from_secs(2);

/// A server ends a transaction that is idle for this long, so a stopped node does not block the others.
const IDLE_TRANSACTION_LIMIT: Duration = Duration::from_secs(3);

/// MySQL's `wait_timeout` between transactions. The pool closes an idle connection well before that.
const IDLE_CONNECTION_LIMIT: Duration = Duration::from_secs(120);

/// For this long after all hosts were compared, the chosen one need not be current. A promoted standby is
/// settled meanwhile.
const CHOICE_LIFETIME: Duration = Duration::from_secs(5);

/// Returns: read-only, in recovery, direct connection, session ID.
///
/// The driver sends three settings in its startup packet. A pooler shares server sessions, so it applies them
/// with `SET` or not at all, and their source is not `client`. Statement pooling, which cannot work, fails at
/// `BEGIN`.
const POSTGRES_FACTS: &str = "BEGIN; SELECT current_setting('transaction_read_only'), pg_is_in_recovery()::text, \
    (count(*) = 3)::text, pg_backend_pid()::text FROM pg_catalog.pg_settings \
    WHERE name IN ('application_name', 'DateStyle', 'TimeZone') AND source = 'client'";

/// The use of a pool's connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A partition database: it must be a primary, and needs the store's session settings.
    Partition,
    /// The external user database: it may be a replica, and keeps its own settings.
    External,
}

/// An open connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) driver: Driver,
    /// Nothing may outlive a transaction, because the next one may run in another server session.
    pub(super) stateless: bool,
    /// The server was in read-only mode at the handshake.
    pub(super) is_read_only: bool,
    pub(super) prepared: Prepared,
    pub(super) opened: Instant,
    /// The server's ID of the session. A stateless connection reads it again for each transaction.
    pub(super) session: Option<u64>,
    timeouts: Timeouts,
}

/// How the node's timeouts must be switched at the bounds of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Timeouts {
    /// PostgreSQL's need no switching, and an external user database keeps its own.
    Constant,
    /// MySQL cannot limit idle time in transactions only, so `wait_timeout` is lowered for each.
    MySql,
    /// MariaDB's statement timeout would end a commit's wait for a semi-synchronous replica.
    MariaDb,
}

/// The results of the handshake.
struct Facts {
    is_read_only: bool,
    stateless: bool,
    session: Option<u64>,
    timeouts: Timeouts,
}

impl Connection {
    /// The statements that end a transaction with `verb`, which is `COMMIT` or `ROLLBACK`.
    pub(super) fn end_text(&self, verb: &str) -> String {
        match self.timeouts {
            Timeouts::Constant => verb.to_owned(),
            Timeouts::MySql => format!(
                "SET SESSION wait_timeout = {}; {verb}",
                IDLE_CONNECTION_LIMIT.as_secs()
            ),
            Timeouts::MariaDb => format!("SET STATEMENT max_statement_time = 0 FOR {verb}"),
        }
    }
}

/// Opens connections to the hosts of one DSN.
#[derive(Debug)]
pub(super) struct Connector {
    server: Server,
    pub(super) limits: Limits,
    pub(super) purpose: Purpose,
    /// The host that worked last. It is tried first.
    preferred: AtomicUsize,
    /// Absent for the external user database.
    lineage: Option<Lineage>,
    /// When the hosts were last compared.
    compared: Mutex<Option<Instant>>,
}

impl Connector {
    pub(super) fn new(server: &Server, limits: Limits, purpose: Purpose, lineage: Option<Lineage>) -> Self {
        Self {
            server: server.clone(),
            limits: Limits {
                connect: server.connect_timeout.unwrap_or(limits.connect),
                ..limits
            },
            purpose,
            preferred: AtomicUsize::new(0),
            lineage,
            compared: Mutex::default(),
        }
    }

    /// The longest that [`Self::connect`] takes.
    pub(super) fn duration_max(&self) -> Duration {
        self.limits.connect * u32::try_from(self.server.hosts.len()).unwrap_or(1)
    }

    pub(super) fn is_mysql(&self) -> bool {
        let is_mysql = |host: &Host| matches!(host.options, Options::MySql(_));
        self.server.hosts.iter().any(is_mysql)
    }

    /// The error for a host that does not complete the handshake in time.
    pub(super) fn timed_out(&self) -> DriverError {
        let millis = self.limits.connect.as_millis();
        DriverError::new(
            Fault::ConnectTimeout,
            format!("connecting timed out after {millis} ms"),
        )
    }

    /// Returns the host that worked last.
    pub(super) fn host(&self) -> &str {
        &self.server.hosts[self.preferred.load(Ordering::Relaxed)].place
    }

    /// Connects to the host that has the highest mark or, without a lineage, to the first suitable one. A
    /// host in read-only mode is used only if none accepts writes.
    #[tim_macros::boxed]
    pub(super) async fn connect(&self) -> Result<Connection, DriverError> {
        for file in &self.server.files {
            // The driver would fail in mid-handshake, and would not name the file.
            if let Err(error) = tokio::fs::File::open(file).await {
                return Err(DriverError::new(
                    Fault::Tls,
                    format!("cannot read {file}: {error}"),
                ));
            }
        }
        let hosts = &self.server.hosts;
        let first = self.preferred.load(Ordering::Relaxed);
        let compared = *self.compared.lock().unwrap_or_else(PoisonError::into_inner);
        let mut failures = Vec::new();
        let mut writable = Vec::new();
        let mut read_only = None;
        for index in (first..hosts.len()).chain(0..first) {
            let opened = within(self.limits.connect, self.open(&hosts[index])).await;
            match opened.unwrap_or_else(|| Err(self.timed_out())) {
                Ok((_, connection)) if connection.is_read_only => {
                    failures.push((index, DriverError::read_only(Fault::ReadOnly)));
                    if read_only.is_none() {
                        read_only = Some((index, connection));
                    } else {
                        close_later(connection);
                    }
                }
                Ok((standing, connection)) => {
                    let is_chosen = |at: Instant| {
                        standing.is_current() || (at.elapsed() < CHOICE_LIFETIME && !standing.is_superseded())
                    };
                    if self.lineage.is_none()
                        || hosts.len() == 1
                        || (index == first && compared.is_some_and(is_chosen))
                    {
                        self.preferred.store(index, Ordering::Relaxed);
                        return Ok(connection);
                    }
                    writable.push((standing, index, connection));
                }
                Err(error) => failures.push((index, error)),
            }
        }
        if let Some((index, connection)) = read_only {
            if writable.is_empty() {
                self.preferred.store(index, Ordering::Relaxed);
                return Ok(connection);
            }
            close_later(connection);
        }
        self.choose(writable, failures).await
    }

    /// Keeps the best connection. A superseded host is used only if all others have responded, and none is
    /// better.
    #[tim_macros::boxed]
    async fn choose(
        &self,
        mut writable: Vec<(Standing, usize, Connection)>,
        mut failures: Vec<(usize, DriverError)>,
    ) -> Result<Connection, DriverError> {
        writable.sort_by_key(|(standing, index, _)| (*standing, std::cmp::Reverse(*index)));
        let have_responded = failures.iter().all(|(_, error)| error.fault == Fault::ReadOnly);
        let best = writable.pop_if(|(standing, ..)| have_responded || !standing.is_superseded());
        for (_, index, connection) in writable {
            connection.driver.close().await;
            let text = "the server accepts writes but lacks commits, as a former primary does";
            failures.push((index, DriverError::new(Fault::Superseded, text)));
        }
        let (_, index, connection) = best.ok_or_else(|| self.combined(failures))?;
        self.preferred.store(index, Ordering::Relaxed);
        *self.compared.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        Ok(connection)
    }

    /// Returns one error for those of all hosts.
    fn combined(&self, mut failures: Vec<(usize, DriverError)>) -> DriverError {
        let hosts = &self.server.hosts;
        if failures.len() == 1 {
            return failures.remove(0).1;
        }
        failures.sort_by_key(|(index, _)| *index);
        let text: Vec<String> = failures
            .iter()
            .map(|(index, error)| format!("{}: {error}", hosts[*index].place))
            .collect();
        // The error of a host that responded is more useful than that of one that is down.
        let fault = [
            Fault::Unsupported,
            Fault::Superseded,
            Fault::Denied,
            Fault::Tls,
            Fault::Crowded,
            Fault::ReadOnly,
            Fault::Connection,
            Fault::ConnectTimeout,
        ]
        .into_iter()
        .find(|fault| failures.iter().any(|(_, error)| error.fault == *fault));
        DriverError::new(fault.unwrap_or(Fault::Refused), text.join("; "))
    }

    #[tim_macros::boxed]
    async fn open(&self, host: &Host) -> Result<(Standing, Connection), DriverError> {
        let connected = match &host.options {
            Options::Postgres(options) => options.connect().await.map(Driver::Postgres),
            Options::MySql(options) => options.connect().await.map(Driver::MySql),
        };
        let mut driver = connected.map_err(DriverError::of_handshake)?;
        let prepared = match host.options {
            Options::Postgres(_) => self.prepare_postgres(&mut driver).await,
            Options::MySql(_) => self.prepare_mysql(&mut driver).await,
        };
        match prepared {
            Ok(facts) => {
                let standing = match &self.lineage {
                    Some(lineage) if facts.is_read_only || self.server.hosts.len() > 1 => {
                        lineage.standing(&mut driver).await
                    }
                    _ => Standing::default(),
                };
                if facts.is_read_only && !standing.is_current() {
                    // It is a replica or a former primary. An open transaction makes a pooler drop its server
                    // connection too.
                    let _ = driver.plain("BEGIN").await;
                    driver.close().await;
                    return Err(DriverError::read_only(Fault::ReadOnly));
                }
                let connection = Connection {
                    driver,
                    is_read_only: facts.is_read_only,
                    stateless: facts.stateless,
                    session: facts.session,
                    timeouts: facts.timeouts,
                    prepared: Prepared::default(),
                    opened: Instant::now(),
                };
                Ok((standing, connection))
            }
            Err(error) => {
                driver.close().await;
                Err(error)
            }
        }
    }

    async fn prepare_postgres(&self, driver: &mut Driver) -> Result<Facts, DriverError> {
        if self.purpose == Purpose::Partition {
            compatible::check_product(driver).await?;
        }
        let facts = driver
            .plain(POSTGRES_FACTS)
            .await
            .map_err(DriverError::of_handshake)?;
        let is_true = |column| facts.text(column).is_some_and(|text| text == "true");
        // Rejecting inside the transaction makes a pooler drop its server connection too.
        self.check_role(facts.is_on(), is_true(1))?;
        let stateless = self.server.stateless || !is_true(2);
        let mut text = "COMMIT".to_owned();
        if !stateless {
            text += &self.postgres_settings(false);
        }
        driver.plain(text).await.map_err(DriverError::of_handshake)?;
        if self.purpose == Purpose::Partition && !facts.is_on() {
            routing::check_reads_reach_primary(driver).await?;
        }
        Ok(Facts {
            is_read_only: facts.is_on() && self.purpose == Purpose::Partition,
            stateless,
            session: facts.number(3),
            timeouts: Timeouts::Constant,
        })
    }

    fn check_role(&self, read_only: bool, standby: bool) -> Result<(), DriverError> {
        let role = self.server.role;
        if standby && (self.purpose == Purpose::Partition || matches!(role, Role::ReadWrite | Role::Primary))
        {
            return Err(DriverError::new(Fault::ReadOnly, "the server is a standby"));
        }
        if read_only && role == Role::ReadWrite {
            return Err(DriverError::read_only(Fault::ReadOnly));
        }
        if (role == Role::ReadOnly && !read_only) || (role == Role::Standby && !standby) {
            let text = "the server is a primary, which target_session_attrs excludes";
            return Err(DriverError::new(Fault::Refused, text));
        }
        Ok(())
    }

    /// Statements that apply the settings to the session or, if `local`, to the transaction. Each starts with
    /// a semicolon.
    ///
    /// All our statements come with their keys, so a nested loop over an index is always the right plan.
    /// Without the planner settings, PostgreSQL keeps the full scans that it planned while the tables were
    /// empty. On large tables it overestimates key ranges, and with `jit` would spend 100 ms or more
    /// compiling each execution. Without statistics it would read a whole key range with a bitmap scan, and
    /// sort it, for each page.
    ///
    /// Without `backend_flush_after`, the kernel collects the pages that a job evicts and writes them in
    /// bursts, behind which every commit's flush waits.
    fn postgres_settings(&self, local: bool) -> String {
        let set = if local { "SET LOCAL" } else { "SET" };
        let mut text = String::new();
        for (name, value) in &self.server.keepalive {
            let _ = write!(text, "; {set} {name} = {value}");
        }
        if self.purpose == Purpose::External {
            return text;
        }
        if !local {
            text += "; SET default_transaction_isolation = 'read committed'";
        }
        let _ = write!(
            text,
            "; {set} idle_in_transaction_session_timeout = {idle}; {set} statement_timeout = {statement}; \
             {set} lock_timeout = {lock}; {set} enable_seqscan = off; {set} enable_hashjoin = off; \
             {set} enable_mergejoin = off; {set} enable_bitmapscan = off; {set} jit = off; {set} bytea_output = hex; \
             SELECT set_config('synchronous_commit', 'on', {local}) \
             WHERE current_setting('synchronous_commit') = 'off' \
             UNION ALL SELECT set_config('backend_flush_after', '256kB', {local}) \
             WHERE current_setting('backend_flush_after', true) = '0'",
            idle = IDLE_TRANSACTION_LIMIT.as_millis(),
            statement = self.limits.statement.as_millis(),
            lock = LOCK_LIMIT.as_millis(),
        );
        text
    }

    async fn prepare_mysql(&self, driver: &mut Driver) -> Result<Facts, DriverError> {
        const SESSION: &str = "CAST(CONNECTION_ID() AS CHAR)";
        let facts = |session, timeouts, is_read_only| Facts {
            is_read_only,
            stateless: false,
            session,
            timeouts,
        };
        if self.purpose == Purpose::External {
            let response = driver
                .plain(format!("SELECT {SESSION}"))
                .await
                .map_err(DriverError::of_handshake)?;
            return Ok(facts(response.number(0), Timeouts::Constant, false));
        }
        let version = compatible::check_product(driver).await?;
        let query = format!("{}, {SESSION}", driver.read_only_query());
        let response = driver.plain(query).await.map_err(DriverError::of_handshake)?;
        self.check_role(response.is_on(), false)?;
        if self.server.hosts.len() > 1 {
            compatible::check_single_primary(driver).await?;
        }
        galera::catch_up(driver)
            .await
            .map_err(DriverError::of_handshake)?;
        let lock = LOCK_LIMIT.as_secs();
        let statement = self.limits.statement;
        let (kind, timeouts) = if version.contains("MariaDB") {
            let idle = IDLE_TRANSACTION_LIMIT.as_secs();
            let seconds = statement.as_secs_f64();
            (
                Timeouts::MariaDb,
                format!("idle_transaction_timeout = {idle}, max_statement_time = {seconds}"),
            )
        } else {
            let idle = IDLE_CONNECTION_LIMIT.as_secs();
            let millis = statement.as_millis();
            (
                Timeouts::MySql,
                format!("wait_timeout = {idle}, max_execution_time = {millis}"),
            )
        };
        let mut settings = format!(
            "SET SESSION {timeouts}, innodb_lock_wait_timeout = {lock}, lock_wait_timeout = {lock}, \
             sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'; \
             SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"
        );
        if response.is_on() {
            // A privileged user could write despite `read_only`.
            settings += ", READ ONLY";
        }
        driver.plain(settings).await.map_err(DriverError::of_handshake)?;
        Ok(facts(response.number(1), kind, response.is_on()))
    }

    /// The statements that begin a transaction. If they return `on`, the server must be left. On a stateless
    /// connection, the second column is the session ID.
    pub(super) fn begin_text(&self, connection: &Connection, isolation: Isolation) -> String {
        let begin = match (&connection.driver, isolation) {
            (Driver::MySql(_), Isolation::Snapshot) => {
                "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; BEGIN"
            }
            (Driver::Postgres(_), Isolation::Snapshot) => "BEGIN ISOLATION LEVEL REPEATABLE READ",
            (_, Isolation::Session) if connection.stateless => "BEGIN ISOLATION LEVEL READ COMMITTED",
            (_, Isolation::Session) => "BEGIN",
        };
        if connection.timeouts == Timeouts::MySql {
            return format!(
                "SET SESSION wait_timeout = {}; {begin}",
                IDLE_TRANSACTION_LIMIT.as_secs()
            );
        }
        let read_only = match (connection.stateless, self.purpose) {
            (false, _) => return begin.to_owned(),
            (true, Purpose::External) => "'off'::text",
            // A pooler can switch to a standby without closing its clients' connections.
            (true, Purpose::Partition) if connection.is_read_only => {
                "CASE WHEN pg_is_in_recovery() THEN 'on' ELSE 'off' END"
            }
            (true, Purpose::Partition) => "current_setting('transaction_read_only')",
        };
        format!(
            "{begin}{}; SELECT {read_only}, pg_backend_pid()::text",
            self.postgres_settings(true)
        )
    }
}
