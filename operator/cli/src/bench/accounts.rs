//! Numbered benchmark accounts, registered once per server and reused.
//!
//! All passwords derive from one random seed in an owner-only file, which therefore stays small for any
//! number of accounts.

use super::existing::Existing;
use crate::admission::Administered;
use crate::arguments::BenchEncoding;
use crate::failure::{Failure, Outcome};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tim_catalogue::{command_line, protocol};
use tim_client::messenger::MessengerOptions;
use tim_client::wire::{Encoding, ErrorCode};
use tim_client::{
    AccountError, Client, ConnectError, Credentials, Events, Options, Rejection, Server, register,
    register_with_code,
};
use tim_local::file::{Readers, read_optional, write_atomically};

/// Maximum concurrent registrations and logins. Servers hash passwords serially.
const UNDER_WAY_MAX: usize = 16;
/// Attempts at a registration that fails with a database error, such as a lock held by a concurrent one.
const REGISTRATIONS_MAX: u32 = 5;
/// Delay between attempts.
const REGISTRATION_PAUSE: Duration = Duration::from_millis(200);
/// How long a rate-limited registration is retried. Nodes limit registrations per address by default, and
/// concurrent ones compete for that limit.
const THROTTLED_MAX: Duration = Duration::from_secs(60);
/// How long to wait for an earlier session of the same account, or an overload, to end.
const PLACE_MAX: Duration = Duration::from_secs(45);
/// Delay between login attempts during that wait.
const PLACE_INTERVAL: Duration = Duration::from_secs(1);

/// The persisted state for one server.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Known {
    /// Seed of all names and passwords.
    seed: u64,
    /// Accounts with lower numbers have been registered.
    registered: usize,
    /// IDs of the rooms that earlier runs have created and filled, by their parameters.
    #[serde(default)]
    rooms: BTreeMap<String, String>,
}

/// The accounts of one server.
pub(super) struct BenchAccounts {
    path: PathBuf,
    key: String,
    known: Mutex<Known>,
    /// Whether a registration has succeeded in this run.
    registers: AtomicBool,
    /// Whether the server appears to have no account store, and so accepts any name.
    keeps_none: AtomicBool,
    /// Delay between connecting and logging in.
    login_wait: Duration,
    encoding: Encoding,
    /// Set if logins opt in to the messenger extension.
    messenger: Option<MessengerOptions>,
    /// If set, no account is registered and nothing is saved.
    existing: Option<Existing>,
    invitation_code: Option<String>,
    administered: Option<Administered>,
    /// Whether the server has refused or throttled a registration, so that the cluster's token is used.
    needs_token: AtomicBool,
}

/// A logged-in account.
pub(super) struct LoggedIn {
    pub(super) client: Client,
    pub(super) events: Events,
    pub(super) node: String,
}

impl BenchAccounts {
    pub(super) fn open(
        path: &Path,
        key: &str,
        login_wait: Duration,
        existing: Option<Existing>,
    ) -> Outcome<Self> {
        let all = read_all(path)?;
        let known = all
            .get(key)
            .filter(|_| existing.is_none())
            .cloned()
            .unwrap_or_else(|| Known {
                seed: rand::random(),
                registered: 0,
                rooms: BTreeMap::new(),
            });
        Ok(Self {
            path: path.to_owned(),
            key: key.to_owned(),
            known: Mutex::new(known),
            registers: AtomicBool::new(false),
            keeps_none: AtomicBool::new(false),
            login_wait,
            encoding: Encoding::Thrift,
            messenger: None,
            existing,
            invitation_code: None,
            administered: None,
            needs_token: AtomicBool::new(false),
        })
    }

    /// Sets what admits the accounts if registration is not open.
    pub(super) fn admitted_by(
        self,
        invitation_code: Option<String>,
        administered: Option<Administered>,
    ) -> Self {
        Self {
            invitation_code,
            administered,
            ..self
        }
    }

    pub(super) fn with_encoding(self, encoding: BenchEncoding) -> Self {
        let encoding = match encoding {
            BenchEncoding::Thrift => Encoding::Thrift,
            BenchEncoding::Json => Encoding::Json,
        };
        Self { encoding, ..self }
    }

    /// Makes logins opt in to the messenger extension and name their device, as the chat page does.
    pub(super) fn opted_in(self, has_batched_reads: bool) -> Self {
        let options = MessengerOptions::default().device("tim-bench");
        Self {
            messenger: Some(if has_batched_reads {
                options.batched_reads()
            } else {
                options
            }),
            ..self
        }
    }

    /// Registers the accounts up to a number.
    ///
    /// # Errors
    /// The server does not respond, or refuses.
    pub(super) async fn ensure(
        &self,
        count: usize,
        server: &(impl Fn(usize) -> Server + Sync),
        done: impl Fn(),
    ) -> Outcome<()> {
        if self.existing.is_some() {
            return Ok(());
        }
        let first = self.known.lock().registered;
        let mut registering = stream::iter(first..count)
            .map(|number| async move { self.register(number, &server(number)).await })
            .buffered(UNDER_WAY_MAX);
        while let Some(registered) = registering.next().await {
            registered?;
            done();
        }
        let mut known = self.known.lock();
        known.registered = known.registered.max(count);
        self.save(&known)
    }

    /// Returns the IDs of accounts in numerical order, registering any that are missing.
    ///
    /// # Errors
    /// As [`Self::log_in`].
    pub(super) async fn ids(
        &self,
        numbers: Range<usize>,
        server: &(impl Fn(usize) -> Server + Sync),
        done: impl Fn(),
    ) -> Outcome<Vec<String>> {
        let end = numbers.end;
        let mut asking = stream::iter(numbers)
            .map(|number| async move { self.id(number, server(number)).await })
            .buffered(UNDER_WAY_MAX);
        let mut ids = Vec::new();
        while let Some(id) = asking.next().await {
            ids.push(id?);
            done();
        }
        let mut known = self.known.lock();
        known.registered = known.registered.max(end);
        self.save(&known)?;
        Ok(ids)
    }

    async fn id(&self, number: usize, server: Server) -> Outcome<String> {
        if let Some(id) = self.register(number, &server).await? {
            return Ok(id);
        }
        // Only a login reveals the ID of an existing account.
        let LoggedIn { client, node, .. } = self
            .log_in_when_free(number, server, &|options| options.reconnect = None)
            .await?;
        client.close().await;
        Ok(node)
    }

    /// Returns the number of the first account that no run has registered.
    pub(super) fn n_known(&self) -> usize {
        self.known.lock().registered
    }

    /// Records `count` further accounts as registered, so that later runs do not treat them as new.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn newcomers_are_known(&self, count: usize) -> Outcome<()> {
        let mut known = self.known.lock();
        known.registered += count;
        self.save(&known)
    }

    /// Returns the room that an earlier run created for these parameters.
    pub(super) fn room(&self, made_for: &str) -> Option<String> {
        self.known.lock().rooms.get(made_for).cloned()
    }

    /// Returns a room that `--accounts` names.
    pub(super) fn existing_room(&self, number: usize) -> Option<String> {
        self.existing.as_ref()?.rooms.get(number).cloned()
    }

    /// Returns the guests' token from `--accounts`.
    pub(super) fn guest_token(&self) -> Option<String> {
        self.existing.as_ref()?.guest.clone()
    }

    pub(super) fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Records a room for later runs.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn remember_room(&self, made_for: String, room: String) -> Outcome<()> {
        let mut known = self.known.lock();
        known.rooms.insert(made_for, room);
        self.save(&known)
    }

    /// Registers an account and returns its ID. Returns `None` if it already exists or the server has no
    /// account store.
    ///
    /// # Errors
    /// The server does not respond, or refuses.
    pub(super) async fn register(&self, number: usize, server: &Server) -> Outcome<Option<String>> {
        if self.existing.is_some() || self.keeps_none.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let credentials = self.credentials(number);
        let mut tries = 0;
        let begun = Instant::now();
        loop {
            if let Some(cluster) = &self.administered
                && self.needs_token.load(Ordering::Relaxed)
            {
                return cluster
                    .create_account(&self.name(number), &self.password(number))
                    .await;
            }
            tries += 1;
            let registered = match &self.invitation_code {
                Some(code) => register_with_code(server, &credentials, code, Encoding::Thrift).await,
                None => register(server, &credentials, Encoding::Thrift).await,
            };
            let error = match registered {
                Ok(id) => {
                    self.registers.store(true, Ordering::Relaxed);
                    return Ok(Some(id));
                }
                Err(error) => error,
            };
            let AccountError::Refused(rejection) = error else {
                let observed = format!("registering {}: {error}", self.name(number));
                return Err(Failure::new(&command_line::SERVER_UNREACHABLE, observed));
            };
            if let Some(cluster) = &self.administered
                && spares_administrators(&rejection)
                && cluster.registration().await.is_some()
            {
                self.needs_token.store(true, Ordering::Relaxed);
                continue;
            }
            let no_accounts = match rejection.code() {
                // An interrupted run registered it without recording that.
                Some(ErrorCode::HasExist) => return Ok(None),
                Some(ErrorCode::Database) if tries < REGISTRATIONS_MAX => {
                    tokio::time::sleep(REGISTRATION_PAUSE).await;
                    continue;
                }
                Some(ErrorCode::Overload) if begun.elapsed() < THROTTLED_MAX => {
                    tokio::time::sleep(REGISTRATION_PAUSE).await;
                    continue;
                }
                Some(ErrorCode::Database | ErrorCode::Interface) => !self.registers.load(Ordering::Relaxed),
                _ => false,
            };
            if no_accounts {
                // If this guess is wrong, the login will fail.
                self.keeps_none.store(true, Ordering::Relaxed);
                return Ok(None);
            }
            return Err(Failure::new(
                &command_line::ACCOUNT_REFUSED,
                format!("registering {}: {rejection}", self.name(number)),
            ));
        }
    }

    /// Logs in, registering the account again if the server has lost it.
    ///
    /// # Errors
    /// The server does not respond, or refuses.
    pub(super) async fn log_in(
        &self,
        number: usize,
        server: Server,
        adjust: &impl Fn(&mut Options),
    ) -> Outcome<LoggedIn> {
        let connected = self.connect(number, server, adjust).await?;
        connected.map_err(|error| self.not_logged_in(number, &error))
    }

    /// Logs in, retrying while the server is overloaded or still counts an earlier session of the account.
    ///
    /// # Errors
    /// As [`Self::log_in`].
    pub(super) async fn log_in_when_free(
        &self,
        number: usize,
        server: Server,
        adjust: &impl Fn(&mut Options),
    ) -> Outcome<LoggedIn> {
        let deadline = Instant::now() + PLACE_MAX;
        loop {
            match self.connect(number, server.clone(), adjust).await? {
                Err(ConnectError::LoginRefused(rejection))
                    if is_temporary(&rejection) && Instant::now() < deadline =>
                {
                    tokio::time::sleep(PLACE_INTERVAL).await;
                }
                connected => return connected.map_err(|error| self.not_logged_in(number, &error)),
            }
        }
    }

    async fn connect(
        &self,
        number: usize,
        server: Server,
        adjust: &impl Fn(&mut Options),
    ) -> Outcome<Result<LoggedIn, ConnectError>> {
        let mut options = Options::new(server.clone(), self.credentials(number));
        options.resource = "tim bench".into();
        options.login_wait = self.login_wait;
        options.encoding = self.encoding;
        adjust(&mut options);
        let connected = match self.start_client(options.clone()).await {
            Err(ConnectError::LoginRefused(rejection)) if !is_temporary(&rejection) => {
                self.register(number, &server).await?;
                self.start_client(options).await
            }
            other => other,
        };
        Ok(connected.map(|(client, events)| {
            let node = client.node().to_owned();
            LoggedIn { client, events, node }
        }))
    }

    async fn start_client(&self, options: Options) -> Result<(Client, Events), ConnectError> {
        match self.messenger.clone() {
            Some(messenger) => Client::connect_messenger(options, messenger).await,
            None => Client::connect(options).await,
        }
    }

    fn not_logged_in(&self, number: usize, error: &ConnectError) -> Failure {
        match error {
            ConnectError::LoginRefused(rejection) => Failure::new(
                &command_line::ACCOUNT_REFUSED,
                format!("{}: {rejection}", self.name(number)),
            ),
            other => Failure::new(&command_line::SERVER_UNREACHABLE, other.to_string()),
        }
    }

    /// Logs accounts in with limited concurrency, and returns them in numerical order.
    ///
    /// # Errors
    /// As [`Self::log_in`].
    pub(super) async fn log_in_all(
        &self,
        count: usize,
        server: &(impl Fn(usize) -> Server + Sync),
        adjust: &(impl Fn(&mut Options) + Sync),
        done: impl Fn(),
    ) -> Outcome<Vec<LoggedIn>> {
        let mut logging_in = stream::iter(0..count)
            .map(|number| self.log_in_when_free(number, server(number), adjust))
            .buffered(UNDER_WAY_MAX);
        let mut all = Vec::with_capacity(count);
        while let Some(logged_in) = logging_in.next().await {
            all.push(logged_in?);
            done();
        }
        Ok(all)
    }

    pub(super) fn credentials(&self, number: usize) -> Credentials {
        if let Some(existing) = &self.existing {
            return Credentials::password(&self.name(number), &existing.password, &existing.domain);
        }
        Credentials::password(&self.name(number), &self.password(number), "")
    }

    fn password(&self, number: usize) -> String {
        let seed = self.known.lock().seed;
        // Upstream tim accepts at most 21 bytes. These passwords protect nothing, so a non-cryptographic hash
        // suffices.
        let mut hasher = DefaultHasher::new();
        (seed, number).hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    }

    fn name(&self, number: usize) -> String {
        if let Some(existing) = &self.existing {
            return format!("{}{number}", existing.prefix);
        }
        let seed = self.known.lock().seed;
        // A separate hash of the seed, so that names differ between machines without revealing passwords.
        let mut hasher = DefaultHasher::new();
        ("name", seed).hash(&mut hasher);
        format!("bench-{:08x}-{number}", hasher.finish() >> 32)
    }

    fn save(&self, known: &Known) -> Outcome<()> {
        if self.existing.is_some() {
            return Ok(());
        }
        let mut all = read_all(&self.path)?;
        all.insert(self.key.clone(), known.clone());
        let text = serde_json::to_vec_pretty(&all).map_err(|error| Failure::unexpected(&error))?;
        write_atomically(&self.path, &text, Readers::Owner).map_err(|error| Failure::unexpected(&error))
    }
}

fn is_temporary(rejection: &Rejection) -> bool {
    matches!(rejection.code(), Some(ErrorCode::OverEntry | ErrorCode::Overload))
}

/// Returns whether a registration was refused by a rule that applies only to clients.
fn spares_administrators(rejection: &Rejection) -> bool {
    let causes = [
        &protocol::INVITATION_CODE_REQUIRED,
        &protocol::REGISTRATION_CLOSED,
    ];
    rejection.code() == Some(ErrorCode::Overload)
        || causes.iter().any(|cause| rejection.info.starts_with(cause.code))
}

fn read_all(path: &Path) -> Outcome<BTreeMap<String, Known>> {
    let content = read_optional(path).map_err(|error| Failure::unexpected(&error))?;
    content.map_or_else(
        || Ok(BTreeMap::new()),
        |content| serde_json::from_slice(&content).map_err(|error| Failure::unexpected(&error)),
    )
}
