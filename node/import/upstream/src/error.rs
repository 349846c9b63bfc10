//! The errors that end a reading.

use std::path::PathBuf;

/// Why tim's data cannot be read. tim's databases are unchanged, and the import can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// `tim.json` is missing or invalid.
    #[error("cannot use {}: {cause}; pass the configuration file that tim runs with", .path.display())]
    Config {
        /// The file.
        path: PathBuf,
        /// The defect.
        cause: String,
    },
    /// tim does not keep its data in its own tables on a supported engine.
    #[error(
        "this tim uses {storage}, but only the tables of tim 2.1's inlinedb on SQLite, PostgreSQL and MySQL can be read; {remedy}"
    )]
    Unsupported {
        /// The configured storage.
        storage: &'static str,
        /// The alternative.
        remedy: &'static str,
    },
    /// A connection or query failed.
    #[error(
        "cannot read tim's {database}: {cause}; check that it is reachable from this machine, holds tim's tables and allows reading them"
    )]
    Database {
        /// Its number in `tim.json` and its location, without credentials.
        database: String,
        /// The driver's error.
        cause: String,
    },
    /// The stored IDs fail their check.
    #[error(
        "the IDs in the table timuser were not made with this maskseed; pass the configuration file that tim runs with"
    )]
    OtherSeed,
    /// The temporary index failed.
    #[error("cannot write a temporary file: {0}; set TMPDIR to a directory with free space")]
    Index(#[from] rusqlite::Error),
    /// The reading thread panicked, or its runtime was shut down.
    #[error("the reader of tim's tables has stopped: {0}; repeat the import")]
    Thread(#[from] tokio::task::JoinError),
    /// The receiver has closed. [`crate::Source::send`] returns this as a success.
    #[error("the import has ended")]
    Closed,
}
