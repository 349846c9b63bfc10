//! The entry point: one account's store and connection.

pub(crate) mod account;
mod archive;
pub(crate) mod contacts;
pub(crate) mod directory;
pub(crate) mod events;
mod keys;
pub(crate) mod mentions;
pub(crate) mod network;
pub(crate) mod reports;
pub(crate) mod rooms;
pub(crate) mod search;
pub(crate) mod sign_on;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tim_client::Credentials;
use tim_client::wire::Token;
use tokio::sync::{Mutex, broadcast, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout, timeout_at};

pub use self::keys::generate_recovery_key;
use crate::connection::{Core, ENCODING, Link, Session, login, server};
use crate::state::{Shared, State};
use crate::store::{self, KEY_BYTES};
use crate::{
    Config, ConversationId, ConversationList, Error, Event, Options, Repair, Result, Status, Timeline,
};

/// The time limit for saving the encryption keys on the server before a disconnect.
const KEY_SYNC_MAX: Duration = Duration::from_secs(2);
/// An open connection that stays silent for this long after a request is replaced.
const PROBE_MAX: Duration = Duration::from_secs(3);

/// Returns a random key for [`Config::store_key`].
#[must_use]
#[cfg_attr(feature = "uniffi", uniffi::export)]
pub fn generate_store_key() -> Vec<u8> {
    rand::random::<[u8; KEY_BYTES]>().to_vec()
}

/// Rebuilds a closed store after [`Error::StoreDamaged`].
///
/// It keeps the readable unsent messages, drafts, keys and login. Everything else is fetched again. If some
/// of the former are unreadable, the damaged file stays beside the new one, with the extension `damaged`.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
pub async fn repair_store(config: Config) -> Result<Repair> {
    spawn_blocking(move || store::repair(Path::new(&config.store_path), &config.store_key)).await?
}

/// One account on this device. Dropping it ends the connection, and closing it first also waits for that.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct Messenger {
    pub(crate) core: Arc<Core>,
    /// The task that keeps the connection, if there is one. The lock orders logins, suspensions and fetches.
    task: Arc<Mutex<JoinSet<()>>>,
    events: Mutex<broadcast::Receiver<Event>>,
    details: Mutex<broadcast::Receiver<Option<ConversationId>>>,
    /// The position of the last stored event that this messenger has returned.
    event_position: Mutex<i64>,
    is_closed: watch::Sender<bool>,
    is_erased: AtomicBool,
    /// Another language drops its objects outside the runtime.
    runtime: tokio::runtime::Handle,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Opens or creates the store without waiting for the network. If it holds a login, it connects in the
    /// background.
    #[cfg_attr(feature = "uniffi", uniffi::constructor)]
    pub async fn open(config: Config) -> Result<Arc<Self>> {
        Self::open_with(config, Options::default()).await
    }

    /// Like [`Self::open`], with options. With a token provider, it always connects.
    #[cfg_attr(feature = "uniffi", uniffi::constructor)]
    pub async fn open_with(config: Config, options: Options) -> Result<Arc<Self>> {
        let messenger = Self::load(config, options).await?;
        let has_login = |State { account, options, .. }: &mut State| {
            let is_current = account
                .credential_expires_at
                .is_none_or(|end| end > crate::timeline::now());
            Ok((account.credential.is_some() && is_current) || options.token_provider.is_some())
        };
        if messenger.core.shared.with(has_login).await? {
            start(&messenger.core, &mut *messenger.task.lock().await, None);
        }
        Ok(Arc::new(messenger))
    }

    /// Creates an account, and logs in. A server with open registration needs no invitation code.
    pub async fn register(
        &self,
        name: String,
        password: String,
        invitation_code: Option<String>,
    ) -> Result<()> {
        let server = &self.core.server;
        let secret = Credentials::password(&name, &password, &self.core.config.domain);
        match invitation_code {
            Some(code) => tim_client::register_with_code(server, &secret, &code, ENCODING).await?,
            None => tim_client::register(server, &secret, ENCODING).await?,
        };
        self.log_in(secret).await
    }

    /// Logs in, and stores a device credential for later runs. The password is not stored.
    pub async fn login(&self, name: String, password: String) -> Result<()> {
        self.log_in(Credentials::password(&name, &password, &self.core.config.domain))
            .await
    }

    /// Logs in with a JWT, a login token or a bot's credential. It is not stored, so call this in each run.
    ///
    /// If the server is unreachable, the messenger is `Offline` and keeps trying. The call then fails only
    /// for a new store. A guest's token needs a store without an account, and allows only [`Self::attend`].
    pub async fn login_with_token(&self, token: String) -> Result<()> {
        let token = Token::Text(token);
        let name = None;
        let domain = None;
        self.log_in(Credentials::Token { token, name, domain }).await
    }

    /// Returns the ID of the store's account, once it has logged in.
    pub async fn account(&self) -> Result<Option<String>> {
        let id = self
            .core
            .shared
            .with(|state| Ok(state.account.id.clone()))
            .await?;
        Ok(Some(id).filter(|id| !id.is_empty()))
    }

    /// Returns the state of the connection.
    #[must_use]
    pub fn status(&self) -> Status {
        self.core.status.borrow().clone()
    }

    /// Waits until the server has accepted or refused the login, which `open` does not. It fails with
    /// `Unavailable` at the limit.
    pub async fn is_logged_in(&self, timeout_millis: u32) -> Result<bool> {
        let mut status = self.core.status.subscribe();
        let is_known = |status: &Status| *status == Status::LoginRequired || self.core.link.lock().is_some();
        match timeout(
            Duration::from_millis(timeout_millis.into()),
            status.wait_for(is_known),
        )
        .await
        {
            Ok(Ok(status)) => Ok(*status != Status::LoginRequired),
            _ => Err(Error::unavailable("the login has no response yet")),
        }
    }

    /// Returns a new view of the conversation list.
    #[must_use]
    pub fn conversations(&self) -> Arc<ConversationList> {
        Arc::new(ConversationList::new(Arc::clone(&self.core.shared)))
    }

    /// Makes this device take part in calls, including one that already rings. There is one handle at a time.
    pub fn calls(&self) -> Result<Arc<crate::Calls>> {
        crate::Calls::new(Arc::clone(&self.core), self.is_closed.subscribe(), &self.runtime).map(Arc::new)
    }

    /// Returns a new view of a conversation, with its newest 50 messages.
    pub async fn timeline(&self, conversation: ConversationId) -> Result<Arc<Timeline>> {
        Timeline::open(Arc::clone(&self.core), conversation)
            .await
            .map(Arc::new)
    }

    /// Attends the declared room with this name, which needs an audience and a connection, until the timeline
    /// is dropped. Unless the account is a member, the room is not stored or listed, and causes no events.
    pub async fn attend(&self, room: String) -> Result<Arc<Timeline>> {
        Timeline::attend(Arc::clone(&self.core), room).await.map(Arc::new)
    }

    /// Names the conversation on the screen, if any, which saves traffic. From the first call on, the
    /// `typing` and `receipts` of other rooms are not kept current. Direct conversations are unaffected.
    pub fn watch(&self, conversation: Option<ConversationId>) {
        let room = match conversation {
            Some(ConversationId::Room { room }) => Some(room),
            _ => None,
        };
        let shown = Some(crate::connection::shown_room::Shown { room });
        let replace = |current: &mut Option<_>| std::mem::replace(current, shown.clone()) != shown;
        self.core.shared.shown.send_if_modified(replace);
    }

    /// Sets whether only [`Timeline::load_receipts`] fetches the receipts of a room with over 100 members. By
    /// default, a new timeline does too.
    pub async fn set_receipts_on_demand(&self, on_demand: bool) -> Result<()> {
        let set = move |state: &mut State| {
            state.receipts_on_demand = on_demand;
            Ok(())
        };
        self.core.shared.with(set).await
    }

    /// Disconnects, so that the server sends push notifications. Call it when the app enters the background.
    ///
    /// It also releases the store's lock, so that iOS does not end the app, and another process can open the
    /// store. While that has it, this messenger's writes fail with `StoreInUse`, and `resume` waits.
    pub async fn suspend(&self) {
        let mut task = self.task.lock().await;
        if let Ok(link) = self.core.link() {
            let _ = timeout(KEY_SYNC_MAX, link.sync_keys()).await;
        }
        suspend(&self.core, &mut task).await;
    }

    /// Connects at once, unless a connection responds within 3 s. Call it in the foreground, and when the
    /// network returns.
    pub async fn resume(&self) {
        let mut task = self.task.lock().await;
        revive(&self.core, &mut task, PROBE_MAX).await;
    }

    /// Stores the missed messages after a push, and returns whether that has finished within the time limit.
    ///
    /// Each message is announced as an event. A suspended messenger disconnects again afterwards.
    pub async fn fetch(&self, timeout_millis: u32) -> Result<bool> {
        let core = Arc::clone(&self.core);
        let task = Arc::clone(&self.task);
        // In a task, so that a cancelled call leaves no connection behind.
        let fetch = tokio::spawn(async move {
            let mut task = task.lock().await;
            let limit = Duration::from_millis(timeout_millis.into());
            let deadline = Instant::now() + limit;
            let was_suspended = task.is_empty();
            core.is_fetching.store(was_suspended, Ordering::Relaxed);
            let kept = revive(&core, &mut task, limit / 2).await;
            let fetched = timeout_at(deadline, fetched(&core, kept)).await;
            if was_suspended {
                suspend(&core, &mut task).await;
            }
            core.is_fetching.store(false, Ordering::Relaxed);
            fetched.map_or(Ok(false), |fetched| fetched.map(|()| true))
        });
        fetch.await?
    }

    /// Registers this device for push notifications, now and after each login. `provider` is `apns`, `fcm` or
    /// `web`. Without a connection it only stores the registration.
    pub async fn register_push(&self, provider: String, address: String) -> Result<()> {
        if let Ok(link) = self.core.link() {
            link.client().register_push(&provider, &address).await?;
        }
        self.store_push(Some((provider, address))).await
    }

    /// Deletes this device's push registration. It needs a connection.
    pub async fn unregister_push(&self) -> Result<()> {
        self.core.link()?.client().unregister_push().await?;
        self.store_push(None).await
    }

    /// Disconnects and closes the store. All handles then fail with [`Error::Closed`].
    pub async fn close(&self) {
        self.suspend().await;
        self.core.shared.close().await;
        self.is_closed.send_replace(true);
    }
}

impl Messenger {
    /// Opens the store, and does not connect.
    async fn load(config: Config, options: Options) -> Result<Self> {
        let open = move || {
            let server = server::at(&config.server, &config)?;
            let login_options = login::options(&config, &options);
            let mut state = State::open(Path::new(&config.store_path), &config.store_key)?;
            state.options = options.clone();
            Ok::<_, Error>(Core {
                shared: Arc::new(Shared::new(state)),
                config,
                options,
                login_options,
                server,
                status: watch::Sender::new(Status::LoginRequired),
                secret: None.into(),
                link: None.into(),
                is_fetching: false.into(),
            })
        };
        let core = Arc::new(spawn_blocking(open).await??);
        Ok(Self {
            events: core.shared.events.subscribe().into(),
            details: core.shared.details.subscribe().into(),
            event_position: Mutex::default(),
            core,
            task: Arc::default(),
            is_closed: watch::Sender::new(false),
            is_erased: false.into(),
            runtime: tokio::runtime::Handle::current(),
        })
    }

    async fn log_in(&self, secret: Credentials) -> Result<()> {
        let mut task = self.task.lock().await;
        stop(&self.core, &mut task).await;
        let mut session = self.core.connect(secret.clone(), None, 0).await;
        if session.as_ref().is_err_and(Error::is_device_removed) {
            // The store is empty now, and the user has asked for this login.
            session = self.core.connect(secret.clone(), None, 0).await;
        }
        // These logins have no stored credential to start from.
        let is_per_run = matches!(secret, Credentials::Token { .. }) || self.core.options.address.is_some();
        if let (Err(error @ Error::Unavailable { .. }), true) = (&session, is_per_run) {
            *self.core.secret.lock() = Some(secret);
            self.core.set_status(Status::Offline {
                reason: error.to_string(),
            });
            task.spawn(Arc::clone(&self.core).run(None));
            return self.account().await?.map(drop).ok_or_else(|| error.clone());
        }
        if session.is_ok() {
            *self.core.secret.lock() = Some(secret);
        }
        // After a failure, the stored credential may still work.
        let outcome = session.as_ref().map(drop).map_err(Error::clone);
        start(&self.core, &mut task, session.ok());
        outcome
    }

    async fn store_push(&self, push: Option<(String, String)>) -> Result<()> {
        let store = |state: &mut State| {
            state.account.push = push;
            Ok(())
        };
        self.core.shared.write(store).await
    }
}

impl Drop for Messenger {
    fn drop(&mut self) {
        // The client may be waiting for a key, which would keep its session open.
        if let Some(link) = self.core.link.lock().take() {
            self.runtime.spawn(link.client().clone().close());
        }
    }
}

fn start(core: &Arc<Core>, task: &mut JoinSet<()>, session: Option<Session>) {
    *core.link.lock() = session.as_ref().map(|(link, _)| Arc::clone(link));
    core.set_status(Status::Connecting);
    task.spawn(Arc::clone(core).run(session));
}

async fn stop(core: &Core, task: &mut JoinSet<()>) {
    task.shutdown().await;
    core.disconnect().await;
    if *core.status.borrow() != Status::LoginRequired {
        core.set_status(Status::Suspended);
    }
}

async fn suspend(core: &Core, task: &mut JoinSet<()>) {
    stop(core, task).await;
    let unlock = |state: &mut State| {
        state.store.unlock();
        Ok(())
    };
    let _ = core.shared.with(unlock).await;
}

/// Returns the connection if it responds in time, and otherwise starts a new one.
async fn revive(core: &Arc<Core>, task: &mut JoinSet<()>, limit: Duration) -> Option<Arc<Link>> {
    if let Ok(link) = core.link()
        && link.responds(limit.min(PROBE_MAX)).await
    {
        return Some(link);
    }
    task.shutdown().await;
    if let Some(link) = core.link.lock().take() {
        link.abandon();
    }
    core.disconnect().await;
    start(core, task, None);
    None
}

/// Waits until the missed messages are stored. A connection that was `kept` has requested them too early.
async fn fetched(core: &Core, kept: Option<Arc<Link>>) -> Result<()> {
    let mut status = core.status.subscribe();
    if let Some(kept) = kept {
        let is_replaced = |status: &Status| match &*core.link.lock() {
            Some(link) => !Arc::ptr_eq(link, &kept),
            None => *status != Status::Online,
        };
        tokio::select! {
            Ok(()) = kept.catch_up_again() => return Ok(()),
            _ = status.wait_for(is_replaced) => {}
        }
    }
    let is_over = |status: &Status| matches!(status, Status::Online | Status::LoginRequired);
    match status.wait_for(is_over).await.as_deref() {
        Ok(Status::Online) => Ok(()),
        _ => Err(Error::LoginRequired),
    }
}
