//! The entry point: one account's store and connection.

mod contacts;
mod keys;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tim_client::Credentials;
use tim_client::wire::Token;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Mutex, broadcast, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

pub use self::keys::generate_recovery_key;
use crate::connection::{self, Core, ENCODING, Session};
use crate::state::{Shared, State};
use crate::store::{self, KEY_BYTES};
use crate::{Config, ConversationId, ConversationList, Error, Event, Repair, Result, Status, Timeline};

/// The time limit for saving the encryption keys on the server before a disconnect.
const KEY_SYNC_MAX: Duration = Duration::from_secs(2);

/// Returns a random key for [`Config::store_key`].
#[must_use]
#[cfg_attr(feature = "uniffi", uniffi::export)]
pub fn generate_store_key() -> Vec<u8> {
    rand::random::<[u8; KEY_BYTES]>().to_vec()
}

/// Rebuilds a closed store after [`Error::StoreDamaged`].
///
/// It keeps the readable unsent messages, drafts, keys and login. Everything else is fetched again. If some of the former
/// are unreadable, the damaged file stays beside the new one, with the extension `damaged`.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
pub async fn repair_store(config: Config) -> Result<Repair> {
    spawn_blocking(move || store::repair(Path::new(&config.store_path), &config.store_key)).await?
}

/// One account on this device. Dropping it ends the connection, and closing it first also waits for that.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct Messenger {
    core: Arc<Core>,
    /// The task that keeps the connection, if there is one. The lock orders logins, suspensions and fetches.
    task: Arc<Mutex<JoinSet<()>>>,
    events: Mutex<broadcast::Receiver<Event>>,
    is_closed: watch::Sender<bool>,
    /// Another language drops its objects outside the runtime.
    runtime: tokio::runtime::Handle,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Opens or creates the store without waiting for the network. If it holds a login, it connects in the background.
    #[cfg_attr(feature = "uniffi", uniffi::constructor)]
    pub async fn open(config: Config) -> Result<Arc<Self>> {
        let open = move || {
            let server = connection::server(&config)?;
            let state = State::open(Path::new(&config.store_path), &config.store_key)?;
            Ok::<_, Error>((config, server, state))
        };
        let (config, server, state) = spawn_blocking(open).await??;
        let has_login = state.account.credential.is_some();
        let core = Arc::new(Core {
            shared: Arc::new(Shared::new(state)),
            config,
            server,
            status: watch::Sender::new(Status::LoginRequired),
            secret: None.into(),
            link: None.into(),
            is_fetching: false.into(),
        });
        let (events, mut task) = (core.shared.events.subscribe().into(), JoinSet::new());
        if has_login {
            start(&core, &mut task, None);
        }
        let (task, is_closed) = (Arc::new(task.into()), watch::Sender::new(false));
        Ok(Arc::new(Self {
            core,
            task,
            events,
            is_closed,
            runtime: tokio::runtime::Handle::current(),
        }))
    }

    /// Creates an account, and logs in. A server with open registration needs no invitation code.
    pub async fn register(
        &self,
        name: String,
        password: String,
        invitation_code: Option<String>,
    ) -> Result<()> {
        let (server, secret) = (
            &self.core.server,
            Credentials::password(&name, &password, &self.core.config.domain),
        );
        match invitation_code {
            Some(code) => Box::pin(tim_client::register_with_code(server, &secret, &code, ENCODING)).await?,
            None => Box::pin(tim_client::register(server, &secret, ENCODING)).await?,
        };
        self.log_in(secret).await
    }

    /// Logs in, and stores a device credential for later runs. The password is not stored.
    pub async fn login(&self, name: String, password: String) -> Result<()> {
        self.log_in(Credentials::password(&name, &password, &self.core.config.domain))
            .await
    }

    /// Logs in with a JWT, a login token or a bot's credential. It is not stored, so call this in each run.
    pub async fn login_with_token(&self, token: String) -> Result<()> {
        let (token, name, domain) = (Token::Text(token), None, None);
        self.log_in(Credentials::Token { token, name, domain }).await
    }

    /// Removes this device from the account if there is a connection, closes the messenger and deletes the store.
    /// It fails if messages are unsent, unless `discard_unsent` is set.
    pub async fn logout(&self, discard_unsent: bool) -> Result<()> {
        let load = |state: &mut State| {
            let has_unsent = state
                .local
                .values()
                .any(|local| !local.timeline.unsent.is_empty());
            Ok((
                has_unsent,
                connection::device_state(state)?.device_id().to_owned(),
            ))
        };
        let (has_unsent, device) = self.core.shared.with(load).await?;
        if has_unsent && !discard_unsent {
            return Err(Error::invalid(
                "there are unsent messages; wait for them, or set discard_unsent",
            ));
        }
        if let Ok(link) = self.core.link() {
            // The server may end the session before it responds.
            let _ = link.client().remove_device(&device).await;
        }
        self.close().await;
        let path = &self.core.config.store_path;
        tokio::fs::remove_file(path).await?;
        for suffix in ["-journal", ".damaged", ".lock"] {
            let _ = tokio::fs::remove_file(format!("{path}{suffix}")).await;
        }
        Ok(())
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

    /// Waits for the next event since the messenger was opened. It is cancel safe.
    pub async fn next_event(&self) -> Result<Event> {
        let (mut events, mut is_closed) = (self.events.lock().await, self.is_closed.subscribe());
        tokio::select! {
            event = events.recv() => match event {
                Err(RecvError::Lagged(_)) => Ok(Event::Overflow),
                event => event.map_err(|_| Error::Closed),
            },
            _ = is_closed.wait_for(|is_closed| *is_closed) => Err(Error::Closed),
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

    /// Sets whether only [`Timeline::load_receipts`] fetches the receipts of a room with over 100 members. By default, a new
    /// timeline does too.
    pub async fn set_receipts_on_demand(&self, on_demand: bool) -> Result<()> {
        let set = move |state: &mut State| {
            state.receipts_on_demand = on_demand;
            Ok(())
        };
        self.core.shared.with(set).await
    }

    /// Disconnects, so that the server sends push notifications. Call it when the app enters the background.
    pub async fn suspend(&self) {
        let mut task = self.task.lock().await;
        if let Ok(link) = self.core.link() {
            let _ = timeout(KEY_SYNC_MAX, link.sync_keys()).await;
        }
        stop(&self.core, &mut task).await;
    }

    /// Connects at once, unless there is a connection. Call it in the foreground, and when the network returns.
    pub async fn resume(&self) {
        let mut task = self.task.lock().await;
        if self.core.link().is_err() {
            stop(&self.core, &mut task).await;
            start(&self.core, &mut task, None);
        }
    }

    /// Stores the missed messages after a push, and returns whether that has finished within the time limit.
    ///
    /// Each message is announced as an event. A suspended messenger disconnects again afterwards.
    pub async fn fetch(&self, timeout_millis: u32) -> Result<bool> {
        let (core, task) = (Arc::clone(&self.core), Arc::clone(&self.task));
        // In a task, so that a cancelled call leaves no connection behind.
        let fetch = tokio::spawn(async move {
            let (mut task, mut status) = (task.lock().await, core.status.subscribe());
            let was_suspended = task.is_empty();
            core.is_fetching.store(was_suspended, Ordering::Relaxed);
            if core.link().is_err() {
                stop(&core, &mut task).await;
                start(&core, &mut task, None);
            }
            let is_over = |status: &Status| matches!(status, Status::Online | Status::LoginRequired);
            let _ = timeout(
                Duration::from_millis(timeout_millis.into()),
                status.wait_for(is_over),
            )
            .await
            .is_ok();
            let reached = status.borrow().clone();
            if was_suspended {
                stop(&core, &mut task).await;
            }
            core.is_fetching.store(false, Ordering::Relaxed);
            match reached {
                Status::LoginRequired => Err(Error::LoginRequired),
                reached => Ok(reached == Status::Online),
            }
        });
        fetch.await?
    }

    /// Registers this device for push notifications, now and after each login. `provider` is `apns`, `fcm` or `web`.
    /// Without a connection it only stores the registration.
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
    async fn log_in(&self, secret: Credentials) -> Result<()> {
        let mut task = self.task.lock().await;
        stop(&self.core, &mut task).await;
        let session = Box::pin(self.core.connect(secret.clone(), None, 0)).await;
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
