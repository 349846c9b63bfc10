//! Classifies the driver's errors and keeps their cause.

use std::io::ErrorKind;

use sea_orm::{ConnAcquireErr, DbErr, RuntimeErr};
use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;
use sqlx::postgres::{PgDatabaseError, PgSeverity};
use sqlx::sqlite::SqliteError;

/// The cause of a failure, as the server, the driver or the operating system reported it.
///
/// Holds the primary message only. PostgreSQL's detail field, which quotes rows, is left out.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub struct DriverError {
    pub(crate) fault: Fault,
    text: String,
    /// The SQLSTATE with which PostgreSQL has rejected a statement, in a session that goes on.
    rejection: Option<[u8; 5]>,
    /// Whether the user is logged in, but lacks a privilege that the statement needs.
    lacks_privilege: bool,
}

/// The class of a driver's error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A deadlock, a lock timeout or a busy file. Retry the transaction.
    Contention,
    /// The connection was lost or could not be opened.
    Connection,
    /// This process has closed the pool.
    Closed,
    /// The host did not complete the handshake in time.
    ConnectTimeout,
    /// The host refused the connection or the handshake.
    Refused,
    /// TLS could not be negotiated, or the certificate is not trusted.
    Tls,
    /// The server's connection limit is reached.
    Crowded,
    /// The server rejects all writes, and may lack commits, as a standby does.
    ReadOnly,
    /// The server that the cluster uses has rejected a write because it is in read-only mode. It still serves
    /// reads.
    ReadOnlyMode,
    /// The only host that accepts writes is a former primary.
    Superseded,
    /// The statement timed out, or no connection became available.
    Timeout,
    /// Not sent, because an earlier commit is still waiting on the server.
    Stalled,
    /// The server speaks the protocol, but cannot hold a partition.
    Unsupported,
    /// The server is part of a cluster that forbids `GET_LOCK`.
    NoNamedLocks,
    /// The login was refused, or a privilege is missing.
    Denied,
    /// No space left.
    Full,
    Other,
}

impl DriverError {
    pub(crate) fn new(fault: Fault, text: impl Into<String>) -> Self {
        Self {
            fault,
            text: text.into(),
            rejection: None,
            lacks_privilege: false,
        }
    }

    /// The client stopped waiting for a response.
    #[must_use]
    pub fn timeout() -> Self {
        Self::new(Fault::Timeout, "no response within the time limit")
    }

    /// `fault` is [`Fault::ReadOnly`] or [`Fault::ReadOnlyMode`].
    pub(crate) fn read_only(fault: Fault) -> Self {
        Self::new(fault, "the server accepts only read-only transactions")
    }

    /// An error while connecting, which is never the fault of one statement.
    pub(crate) fn of_handshake(error: sqlx::Error) -> Self {
        let is_refusal = matches!(error, sqlx::Error::Database(_) | sqlx::Error::Configuration(_));
        let mut error = Self::from(error);
        if matches!(
            error.fault,
            Fault::Other | Fault::Contention | Fault::Timeout | Fault::Connection
        ) {
            error.fault = if is_refusal {
                Fault::Refused
            } else {
                Fault::Connection
            };
        }
        error
    }

    /// Whether a connection attempt was rejected, as opposed to a timeout or a lost connection.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        matches!(self.fault, Fault::Refused | Fault::Tls | Fault::Crowded)
    }

    /// Whether TLS could not be negotiated, or the certificate is not trusted.
    pub(crate) fn is_tls(&self) -> bool {
        matches!(self.fault, Fault::Tls)
    }

    /// Whether PostgreSQL has aborted the transaction, and skipped the rest of the request.
    pub(crate) fn is_rejection(&self) -> bool {
        self.rejection.is_some()
    }

    pub(crate) fn is_duplicate(&self) -> bool {
        self.rejection == Some(*b"23505")
    }

    /// Whether one statement was denied, as opposed to the login.
    #[must_use]
    pub fn lacks_privilege(&self) -> bool {
        self.lacks_privilege
    }

    /// Whether a connection attempt timed out.
    #[must_use]
    pub fn is_connect_timeout(&self) -> bool {
        self.fault == Fault::ConnectTimeout
    }

    /// Describes a database to which this error has prevented a connection.
    pub(super) fn predicate(&self) -> &'static str {
        match self.fault {
            Fault::Crowded => "is at its connection limit",
            _ => "is unreachable",
        }
    }

    /// A remedy that is more specific than the error code's.
    pub(super) fn remedy(&self) -> Option<&'static str> {
        match self.fault {
            Fault::Tls => {
                Some("check the server's certificate against the TLS mode, CA file and host name in the DSN")
            }
            Fault::NoNamedLocks => Some(
                "on Percona XtraDB Cluster, set pxc_strict_mode = MASTER and lead all nodes to one writer; \
                 on MariaDB, install the latest patch release",
            ),
            Fault::ReadOnlyMode => Some(
                "check the server's free space, and turn off default_transaction_read_only on PostgreSQL or read_only on MySQL; \
                 during a switchover or a move, complete it",
            ),
            _ => None,
        }
    }

    fn of_sqlx(error: &sqlx::Error) -> Self {
        match error {
            sqlx::Error::Database(error) => Self::of_database(error.as_ref()),
            sqlx::Error::Io(error) => {
                let fault = match error.kind() {
                    ErrorKind::StorageFull => Fault::Full,
                    // The last two come from Unix sockets.
                    ErrorKind::ConnectionRefused | ErrorKind::NotFound | ErrorKind::PermissionDenied => {
                        Fault::Refused
                    }
                    // How rustls reports a rejected certificate.
                    ErrorKind::InvalidData => return Self::new(Fault::Tls, format!("TLS: {error}")),
                    ErrorKind::UnexpectedEof => {
                        return Self::new(Fault::Connection, "the server closed the connection");
                    }
                    _ => Fault::Connection,
                };
                Self::new(fault, error.to_string())
            }
            sqlx::Error::Tls(error) => Self::new(Fault::Tls, format!("TLS: {error}")),
            sqlx::Error::PoolTimedOut => Self::new(Fault::Timeout, error.to_string()),
            sqlx::Error::PoolClosed => Self::new(Fault::Closed, error.to_string()),
            sqlx::Error::Protocol(_) | sqlx::Error::WorkerCrashed => {
                Self::new(Fault::Connection, error.to_string())
            }
            _ => Self::new(Fault::Other, error.to_string()),
        }
    }

    fn of_mysql(number: u16, message: &str) -> Self {
        let fault = match number {
            1105 | 1235 if message.contains("GET_LOCK") => Fault::NoNamedLocks,
            _ => mysql_fault(number),
        };
        Self {
            lacks_privilege: matches!(number, 1142 | 1143),
            ..Self::new(fault, format!("{message} (error {number})"))
        }
    }

    fn of_database(error: &dyn DatabaseError) -> Self {
        let source = error.as_error();
        let message = error.message();
        if let Some(error) = source.downcast_ref::<PgDatabaseError>() {
            let code = error.code();
            let fault = postgres_fault(code);
            let goes_on = error.severity() == PgSeverity::Error && fault != Fault::Connection;
            Self {
                fault,
                text: format!("{message} (SQLSTATE {code})"),
                rejection: code.as_bytes().try_into().ok().filter(|_| goes_on),
                lacks_privilege: goes_on && code == "42501",
            }
        } else if let Some(error) = source.downcast_ref::<MySqlDatabaseError>() {
            Self::of_mysql(error.number(), message)
        } else if source.is::<SqliteError>() {
            Self::new(sqlite_fault(error.code().as_deref()), message)
        } else {
            Self::new(Fault::Other, message)
        }
    }
}

impl From<sqlx::Error> for DriverError {
    fn from(error: sqlx::Error) -> Self {
        Self::of_sqlx(&error)
    }
}

impl From<DbErr> for DriverError {
    fn from(error: DbErr) -> Self {
        let fault = match &error {
            DbErr::Conn(RuntimeErr::SqlxError(source))
            | DbErr::Exec(RuntimeErr::SqlxError(source))
            | DbErr::Query(RuntimeErr::SqlxError(source)) => return Self::of_sqlx(source),
            DbErr::ConnectionAcquire(ConnAcquireErr::Timeout) => Fault::Timeout,
            DbErr::ConnectionAcquire(_) => Fault::Closed,
            _ => Fault::Other,
        };
        Self::new(fault, error.to_string())
    }
}

/// Classifies the primary result codes of <https://www.sqlite.org/rescode.html>, the low byte of an extended
/// code.
fn sqlite_fault(code: Option<&str>) -> Fault {
    let code: i32 = code.and_then(|code| code.parse().ok()).unwrap_or(0);
    match code & 0xff {
        5 | 6 => Fault::Contention,
        3 | 8 | 23 => Fault::Denied,
        13 => Fault::Full,
        10 | 14 => Fault::Connection,
        _ => Fault::Other,
    }
}

/// Classifies PostgreSQL's SQLSTATE codes (appendix A of its manual).
fn postgres_fault(code: &str) -> Fault {
    match code {
        "40001" | "40P01" | "55P03" => Fault::Contention,
        "57014" => Fault::Timeout,
        "53100" => Fault::Full,
        "42501" | "3D000" => Fault::Denied,
        "25006" => Fault::ReadOnlyMode,
        "53300" => Fault::Crowded,
        "25P03" => Fault::Connection,
        _ if code.starts_with("08") || code.starts_with("57P") => Fault::Connection,
        _ if code.starts_with("28") => Fault::Denied,
        _ => Fault::Other,
    }
}

/// Classifies the server error numbers of MySQL and MariaDB.
fn mysql_fault(number: u16) -> Fault {
    match number {
        1205 | 1213 | 1020 => Fault::Contention,
        1969 | 3024 | 1317 => Fault::Timeout,
        1021 | 1114 | 1041 => Fault::Full,
        1044 | 1045 | 1049 | 1129 | 1130 | 1142 | 1143 | 1227 | 1698 | 1820 | 1862 | 3118 | 4151 => {
            Fault::Denied
        }
        1290 | 1792 | 1836 | 1874 => Fault::ReadOnlyMode,
        1040 | 1203 | 1226 => Fault::Crowded,
        1047 | 1053 | 1152..=1161 | 1184 | 1927 | 2006 | 2013 | 4031 => Fault::Connection,
        _ => Fault::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_that_forbids_the_migration_lock_gets_a_remedy() {
        for number in [1105, 1235] {
            let remedy = |message| DriverError::of_mysql(number, message).remedy();
            assert!(
                remedy("prohibits use of GET_LOCK")
                    .unwrap()
                    .contains("pxc_strict_mode = MASTER")
            );
            assert_eq!(remedy("another error"), None);
        }
    }

    #[test]
    fn engine_error_codes_are_classified() {
        assert_eq!(sqlite_fault(Some("517")), Fault::Contention);
        assert_eq!(sqlite_fault(Some("13")), Fault::Full);
        assert_eq!(sqlite_fault(Some("2067")), Fault::Other);
        assert_eq!(postgres_fault("40P01"), Fault::Contention);
        assert_eq!(postgres_fault("57P01"), Fault::Connection);
        assert_eq!(postgres_fault("28P01"), Fault::Denied);
        assert_eq!(postgres_fault("23505"), Fault::Other);
        assert_eq!(mysql_fault(1213), Fault::Contention);
        assert_eq!(mysql_fault(1045), Fault::Denied);
        assert_eq!(mysql_fault(1129), Fault::Denied);
        assert_eq!(mysql_fault(1062), Fault::Other);
    }
}
