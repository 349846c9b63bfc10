//! Reads the SQL tables of upstream tim 2.1 as the records of a bulk import, while tim keeps running.
//!
//! ```text
//! tim.json -> config -> tables -> survey -> index (a temporary file) <- cluster
//!                          |                  |
//!                          +----> records <---+
//! ```
//!
//! tim stores no domain with an account, keys its relations by hashes, and deletes a relation that ends. So a
//! survey first works these out, and a second pass sends the records. Both run on a blocking thread, which
//! keeps a row cheap.

mod cluster;
mod config;
mod connection;
mod dsn;
mod error;
mod index;
mod output;
mod records;
mod scheme;
mod survey;
mod tables;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use tim_import_format::Item;
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_blocking;

use crate::cluster::Cluster;
use crate::config::Config;
use crate::output::Output;
use crate::tables::Tables;

pub use cluster::{List, Page, Query, Question};
pub use error::Error;

const SAMPLE_NAME: &str = "sample";

/// The tim to read.
#[derive(Debug, Clone)]
pub struct Options {
    /// Its `tim.json`. Relative SQLite paths start at this file's directory.
    pub config: PathBuf,
    /// Domains of its users. The default domain, and those of stored direct messages, need not be listed.
    pub domains: Vec<String>,
}

/// A name and the ID that tim derives for it in the default domain. A cluster that derives another ID has
/// another salt or seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdRule {
    /// The name.
    pub sample_name: String,
    /// Its ID.
    pub sample_id: String,
}

/// The databases of one tim. They are only read.
pub struct Source {
    config: Arc<Config>,
    domains: Vec<String>,
    cluster: Option<Sender<Question>>,
}

/// Omits the salt and the passwords.
impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Source").finish_non_exhaustive()
    }
}

/// Reads tim's configuration, and checks that its databases are readable and belong to it.
///
/// # Errors
/// The file is invalid or names no supported database, a database cannot be read, or its IDs have another
/// seed.
pub async fn open(options: &Options) -> Result<Source, Error> {
    let Options { config, domains } = options.clone();
    spawn_blocking(move || -> Result<Source, Error> {
        let config = Arc::new(Config::read(&config)?);
        let ids = Tables::connect(&config.extents)?.first_accounts()?;
        let invalid = ids.iter().filter(|id| !config.scheme.is_valid(**id)).count();
        // A single damaged row is no reason to refuse the rest.
        if 2 * invalid > ids.len() {
            return Err(Error::OtherSeed);
        }
        Ok(Source {
            config,
            domains,
            cluster: None,
        })
    })
    .await?
}

impl Source {
    /// Returns a sample of how this tim derives IDs.
    #[must_use]
    pub fn id_rule(&self) -> IdRule {
        IdRule {
            sample_name: SAMPLE_NAME.to_owned(),
            sample_id: self.config.scheme.ids.account_id(SAMPLE_NAME, ""),
        }
    }

    /// Counts the rows of accounts, relations, rooms and messages. This only estimates the number of items,
    /// because read positions have no rows.
    ///
    /// # Errors
    /// A database cannot be read.
    pub async fn count(&self) -> Result<u64, Error> {
        let config = Arc::clone(&self.config);
        spawn_blocking(move || Tables::connect(&config.extents)?.count()).await?
    }

    /// Makes [`Self::send`] first ask `cluster` for the relations among tim's accounts and rooms, and end
    /// those that tim lacks.
    #[must_use]
    pub fn against(self, cluster: Option<Sender<Question>>) -> Self {
        Self { cluster, ..self }
    }

    /// Sends the accounts, friendships and blocks, rooms, members, messages and read positions, in this
    /// order. Rows that tim adds meanwhile are left for the next run. It ends early, without an error, if the
    /// receiver closes.
    ///
    /// # Errors
    /// A database or the temporary index fails. A row that cannot be decoded is an item with an error
    /// instead.
    pub async fn send(self, items: Sender<Item>) -> Result<(), Error> {
        match spawn_blocking(move || self.read(&Output::new(items))).await? {
            Err(Error::Closed) => Ok(()),
            result => result,
        }
    }

    fn read(&self, output: &Output) -> Result<(), Error> {
        let scheme = &self.config.scheme;
        let tables = Tables::connect(&self.config.extents)?;
        let (index, is_complete) = survey::run(scheme, &tables, &self.domains, output)?;
        if is_complete && let Some(questions) = &self.cluster {
            let cluster = Cluster {
                questions,
                scheme,
                index: &index,
            };
            cluster.survey()?;
        }
        records::send(scheme, &tables, &index, is_complete, output)
    }
}

#[cfg(test)]
mod tests;
