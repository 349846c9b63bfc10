//! The external user database, which is queried with configured SQL statements.
//!
//! At most `requests_max` statements run or wait at once. After a failure, requests fail fast with a
//! temporary error for `backoff_millis`, which protects a database that is down. An unusable row or parameter
//! is not such a failure, and affects only its own request.

use super::Found;
use super::lists::TooLarge;
use crate::accounts::input::CREDENTIAL_BYTES_MAX;
use crate::accounts::passwords::{self, flags};
use crate::error::Error;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, configuration as wrong, node as causes};
use tim_config::UserDatabase;
use tim_config::reloaded::{Reloaded, Trial};
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::health::requests::Callee;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_node_runtime::log_limit::LogLimit;
use tim_store::{Foreign, ForeignError, ForeignValue, Reads, StatementError};
use tokio::sync::Semaphore;
use tokio::time::Instant;

const LOGIN: &str = "accounts.database.login";
const EXISTS: &str = "accounts.database.exists";
const MAY_MESSAGE: &str = "accounts.database.may_message";
pub(super) const ROSTER: &str = "accounts.database.roster";
pub(super) const ROOMS: &str = "accounts.database.rooms";
pub(super) const ROOM_MEMBERS: &str = "accounts.database.room_members";

const TRUST_REMEDY: &str = "give the server a certificate for the DSN's host name, and name its authority with \
    sslrootcert or ssl-ca; on a trusted network, add sslmode=prefer or ssl-mode=PREFERRED to the DSN";

/// A statement's configuration key and its text.
pub(super) type Statement<'a> = (&'static str, &'a str);

/// The client of the external user database.
#[derive(Debug)]
pub struct ExternalDatabase {
    pub(super) config: UserDatabase,
    dsn: Arc<Reloaded<String>>,
    /// The pools of the DSN in use and of its replacement.
    open: Mutex<BTreeMap<String, Foreign>>,
    places: Semaphore,
    backoff_until: Mutex<Option<Instant>>,
    pub(super) too_large: Mutex<Option<TooLarge>>,
    pub(super) health: Arc<HealthRegistry>,
    unusable: LogLimit,
}

/// A result column: its name in error messages, and its purpose.
type Column = (&'static str, Reads);

const ACCOUNT_ID: Column = ("the account ID", Reads::Id);
const NUMBER: Column = ("a number", Reads::Number);

/// A statement, and the columns that it must return.
struct Expected<'a> {
    key: &'static str,
    text: &'a str,
    columns: &'a [Column],
}

fn unavailable() -> Error {
    Error::Unavailable(
        &causes::USER_DATABASE_FAILS,
        "the external user database is unavailable".to_owned(),
    )
}

/// The outer error is that of an invalid DSN.
fn trial<T>(result: &Result<Result<T, ForeignError>, String>) -> Trial {
    match result {
        Ok(Ok(_)) => Trial::Worked,
        Ok(Err(ForeignError::Rejected(_) | ForeignError::TooMany(_))) => Trial::Inconclusive,
        Ok(Err(error)) => Trial::Failed(error.to_string()),
        Err(reason) => Trial::Failed(reason.clone()),
    }
}

impl ExternalDatabase {
    pub(super) fn new(config: &UserDatabase, health: Arc<HealthRegistry>) -> Self {
        let file = config.dsn_file.clone();
        let read = |file: &std::path::Path| match tim_config::text::read(file) {
            Ok(text) => Ok(text.trim().to_owned()),
            Err(error) => Err(format!("{}: {error}", file.display())),
        };
        let dsn = Arc::new(Reloaded::new(file.read_copy(read), move || read(&file)));
        health.watch("accounts.database.dsn_file", &dsn);
        Self {
            dsn,
            open: Mutex::default(),
            places: Semaphore::new(config.requests_max as usize),
            backoff_until: Mutex::default(),
            too_large: Mutex::default(),
            health,
            unusable: LogLimit::default(),
            config: config.clone(),
        }
    }

    /// Returns whether the external database defines friendships or who may message whom.
    pub(super) fn has_relations(&self) -> bool {
        self.decides_messaging() || !self.config.roster.is_empty()
    }

    pub(super) fn decides_messaging(&self) -> bool {
        !self.config.may_message.is_empty()
    }

    pub(super) fn has_rooms(&self) -> bool {
        !self.config.room_members.is_empty()
    }

    pub(super) async fn log_in(&self, runtime: &Runtime, name: &str, password: &str) -> Result<Found, Error> {
        let most = CREDENTIAL_BYTES_MAX;
        if name.is_empty() || name.len() > most || password.is_empty() || password.len() > most {
            return Ok(Found::Unknown);
        }
        let rows = if self.finds_by_name() {
            self.query((LOGIN, &self.config.login), &[name], 2).await?
        } else {
            self.query((LOGIN, &self.config.login), &[name, password], 1)
                .await?
        };
        let rows = rows.unwrap_or_default();
        let Some((id, rest)) = rows.first().and_then(|row| row.split_first()) else {
            return Ok(Found::Unknown);
        };
        let Some(account) = self.account(runtime, id).await? else {
            return Ok(Found::Unknown);
        };
        Ok(match rest.first() {
            Some(hash) => Found::Stored(account, self.hash(hash)),
            None => Found::Account(account),
        })
    }

    /// Returns whether the login statement takes only the name, and leaves the password to the node.
    pub(in crate::accounts) fn finds_by_name(&self) -> bool {
        self.config.login.matches('?').count() == 1
    }

    /// Returns the account that the login statement selects for a name. Needs [`Self::finds_by_name`].
    #[crate::boxed]
    pub(in crate::accounts) async fn find_by_name(
        &self,
        runtime: &Runtime,
        name: &str,
    ) -> Result<Option<AccountId>, Error> {
        let rows = self.query((LOGIN, &self.config.login), &[name], 2).await?;
        match rows.unwrap_or_default().first().and_then(|row| row.first()) {
            Some(id) => self.account(runtime, id).await,
            None => Ok(None),
        }
    }

    /// The account for the ID that the login statement returned.
    async fn account(&self, runtime: &Runtime, id: &ForeignValue) -> Result<Option<AccountId>, Error> {
        let valid = |id: &str| AccountId::new(id).ok().filter(|_| runtime.ids.is_valid(id));
        // An account that release 0.1.0 created under a padded or binary ID keeps that ID.
        if let ForeignValue::Text { raw: Some(raw), .. } = id
            && let Some(existing) = valid(raw)
            && runtime.databases.find_account(&existing).await?.is_some()
        {
            return Ok(Some(existing));
        }
        let account = id.text().and_then(valid);
        if account.is_none() {
            self.cannot_use(
                LOGIN,
                "an ID is invalid; expected 1 to 64 bytes without '|' or byte 131",
            );
        }
        Ok(account)
    }

    /// The hash to verify. It is empty, and matches no password, if the row's hash is absent, locked or
    /// unsupported.
    fn hash(&self, value: &ForeignValue) -> String {
        let hash = passwords::unlabelled(value.text().unwrap_or_default());
        if passwords::is_verifiable(hash) {
            return hash.to_owned();
        }
        if !flags::is_disabled(hash) {
            let reason = format!(
                "a password hash is unsupported; expected {}",
                passwords::VERIFIABLE
            );
            self.cannot_use(LOGIN, &reason);
        }
        String::new()
    }

    /// Logs a problem of one request. It stays out of the node's status, because any client can cause one.
    fn cannot_use(&self, key: &str, reason: &str) {
        let report = Report::new(&causes::USER_RECORD_UNUSABLE, format!("{key}: {reason}"));
        self.unusable.warn(&report);
    }

    pub(super) async fn exists(&self, account: &AccountId) -> Result<bool, Error> {
        if self.config.exists.is_empty() {
            return Ok(true);
        }
        self.returns_positive((EXISTS, &self.config.exists), &[account.as_str()])
            .await
    }

    pub(in crate::accounts) async fn may_message(
        &self,
        from: &AccountId,
        to: &AccountId,
    ) -> Result<(), Error> {
        let asked = [from.as_str(), to.as_str()];
        let statement = (MAY_MESSAGE, self.config.may_message.as_str());
        if self.returns_positive(statement, &asked).await? {
            Ok(())
        } else {
            Err(Error::DeniedByPolicy)
        }
    }

    /// Returns whether the first row holds a positive number.
    async fn returns_positive(&self, statement: Statement<'_>, parameters: &[&str]) -> Result<bool, Error> {
        let rows = self.query(statement, parameters, 1).await?.unwrap_or_default();
        let first = rows.first().and_then(|row| row.first());
        Ok(first.is_some_and(ForeignValue::is_positive))
    }

    /// Checks that the database accepts each statement and returns the expected columns. An unreachable
    /// database passes.
    ///
    /// # Errors
    /// The report names the unusable statement, its fault and the remedy.
    pub(super) async fn check(&self) -> Result<(), Report> {
        let pool = match self.dsn.current().and_then(|dsn| self.pool(dsn)) {
            Ok(pool) => pool,
            Err(reason) => {
                self.failed(&reason);
                return Ok(());
            }
        };
        for statement in self.statements() {
            let Expected { key, text, columns } = statement;
            let parameters = text.matches('?').count();
            let (columns, reads): (Vec<&str>, Vec<Reads>) = columns.iter().copied().unzip();
            let observed = match pool.check(text, parameters, &reads).await {
                Ok(()) => continue,
                Err(error @ StatementError::Type { .. }) => {
                    let remedy = format!(
                        "make {key} select {}; convert other types with CAST",
                        columns.join(", then ")
                    );
                    let report = Report::new(&wrong::INVALID_VALUE, format!("{key}: {error}"));
                    return Err(report.with_remedy(remedy));
                }
                Err(StatementError::Unreachable(reason)) => {
                    self.failed(&reason);
                    return Ok(());
                }
                // The node would reject every login, so it must not replace one that works.
                Err(StatementError::Untrusted(reason)) => {
                    let observed =
                        format!("accounts.database.dsn_file: the server is not verified: {reason}");
                    return Err(Report::new(&wrong::INVALID_VALUE, observed).with_remedy(TRUST_REMEDY));
                }
                Err(StatementError::Refused(reason)) => {
                    let observed = format!("{key}: the database rejected the statement: {reason}");
                    let remedy = format!("correct {key}, or grant the DSN's user read access to its tables");
                    return Err(Report::new(&wrong::INVALID_VALUE, observed).with_remedy(remedy));
                }
                Err(StatementError::Columns(found)) => (found, columns.get(found)),
            };
            let (found, missing) = observed;
            let missing = missing.copied().unwrap_or_default();
            let observed = format!(
                "{key}: the statement returns {found} columns; column {} is missing: {missing}",
                found + 1
            );
            let remedy = format!("make {key} select, in this order: {}", columns.join(", "));
            return Err(Report::new(&wrong::INVALID_VALUE, observed).with_remedy(remedy));
        }
        Ok(())
    }

    /// Returns the configured statements.
    fn statements(&self) -> Vec<Expected<'_>> {
        let config = &self.config;
        let login: &[Column] = match config.login.matches('?').count() {
            1 => &[ACCOUNT_ID, ("the password hash", Reads::Hash)],
            _ => &[ACCOUNT_ID],
        };
        let all: [(_, _, &[Column]); 6] = [
            (LOGIN, &config.login, login),
            (EXISTS, &config.exists, &[NUMBER]),
            (MAY_MESSAGE, &config.may_message, &[NUMBER]),
            (ROSTER, &config.roster, &[("the friend ID", Reads::Id)]),
            (ROOMS, &config.rooms, &[("the room ID", Reads::Id)]),
            (
                ROOM_MEMBERS,
                &config.room_members,
                &[("the member ID", Reads::Id)],
            ),
        ];
        let set = all.into_iter().filter(|(_, text, _)| !text.is_empty());
        set.map(|(key, text, columns)| Expected { key, text, columns })
            .collect()
    }

    /// Runs a statement. Returns `None` if the database rejects a parameter or a row.
    pub(super) async fn query(
        &self,
        (key, text): Statement<'_>,
        parameters: &[&str],
        columns: usize,
    ) -> Result<Option<Vec<Vec<ForeignValue>>>, Error> {
        let place = self.places.try_acquire();
        let _place = place
            .map_err(|_| Error::overloaded("too many pending queries (accounts.database.requests_max)"))?;
        if self
            .backoff_until
            .lock()
            .is_some_and(|until| Instant::now() < until)
        {
            return Err(unavailable());
        }
        if self.backoff_until.lock().take().is_some() {
            self.dsn.reload();
        }
        let run = |dsn| Box::pin(async move { Ok(self.pool(dsn)?.rows(text, parameters, columns).await) });
        let call = self
            .health
            .begin_call(Callee::Service(&causes::USER_DATABASE_FAILS));
        let result = self.dsn.attempt(run, trial).await;
        call.end(matches!(result, Ok(Ok(Ok(_)))));
        match result.flatten().map_err(|reason| self.failed(&reason))? {
            Ok(rows) => {
                self.health.clear(&Component::UserDatabase);
                self.answered((key, parameters));
                Ok(Some(rows))
            }
            Err(error @ ForeignError::Rejected(_)) => {
                self.cannot_use(key, &error.to_string());
                Ok(None)
            }
            Err(ForeignError::TooMany(_)) => Err(self.has_too_many_rows((key, parameters))),
            Err(error) => Err(self.failed(&error.to_string())),
        }
    }

    /// Returns the connection pool of a DSN, and closes those of replaced DSNs.
    fn pool(&self, dsn: String) -> Result<Foreign, String> {
        let mut open = self.open.lock();
        if open.len() > 1 {
            let needed = [self.dsn.replacement(), self.dsn.current().ok()];
            for (_, old) in open.extract_if(.., |known, _| !needed.iter().flatten().any(|dsn| dsn == known)) {
                // Closing waits for the running statements.
                tokio::spawn(async move { old.close().await });
            }
        }
        if let Some(pool) = open.get(&dsn) {
            return Ok(pool.clone());
        }
        let config = &self.config;
        let timeout = Duration::from_millis(config.timeout_millis);
        let pool = Foreign::open(&dsn, config.connections_max, timeout, config.rows_max as usize);
        let pool = pool.map_err(|error| error.to_string())?;
        open.insert(dsn, pool.clone());
        Ok(pool)
    }

    fn failed(&self, reason: &str) -> Error {
        *self.backoff_until.lock() = Some(Instant::now() + Duration::from_millis(self.config.backoff_millis));
        let report = Report::new(
            &causes::USER_DATABASE_FAILS,
            format!("accounts.database: {reason}"),
        );
        self.health.raise(Component::UserDatabase, Effect::Told, report);
        unavailable()
    }
}
