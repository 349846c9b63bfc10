//! Logs in with the stored credential, this run's secret, or a token from the app.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tim_client::encryption::e2ee::State as DeviceState;
use tim_client::encryption::{DeviceStore, Encryption};
use tim_client::messenger::MessengerOptions;
use tim_client::network::AddressLogin;
use tim_client::wire::ErrorCode;
use tim_client::{Client, Confirm, Credentials, Options};

use super::{Core, ENCODING, Link, Session, jwt, server};
use crate::state::State;
use crate::store::{Kind, Scope};
use crate::{Error, Result};

pub(crate) const OTHER_ACCOUNT: &str = "this store belongs to another account; use one store per account";

/// Returns the device's stored keys, or those of a new device.
pub(crate) fn device_state(state: &State) -> Result<DeviceState> {
    if let Some(saved) = state.store.get::<String>(Kind::Device, Scope::default())? {
        return DeviceState::parse(saved.as_bytes()).map_err(Error::damaged);
    }
    let device = DeviceState::new(&format!("{:032x}", rand::random::<u128>()));
    save(state, Kind::Device, &device.to_bytes())?;
    Ok(device)
}

fn save(state: &State, kind: Kind, json: &[u8]) -> Result<()> {
    let json = str::from_utf8(json).map_err(Error::invalid)?;
    state.store.put(kind, Scope::default(), 0, &json)
}

impl Core {
    pub(super) async fn reconnect(&self, attempt: usize) -> Result<Session> {
        let load = |state: &mut State| Ok(state.account.credential.clone());
        if let Some(credential) = self.shared.with(load).await? {
            match self.connect(Credentials::none(), Some(credential), attempt).await {
                // The next run then knows without a connection that it needs a login.
                Err(error) if error.is_rejection(&[ErrorCode::Token]) => {
                    self.shared
                        .write(|state| Ok(state.account.credential.take()))
                        .await?;
                }
                Err(Error::Rejected { .. }) => {}
                outcome => return outcome,
            }
        }
        let secret = self.secret.lock().clone();
        let is_outdated = |secret: &Credentials| {
            self.options.token_provider.is_some() && jwt::has_expired(secret, crate::timeline::now())
        };
        if let Some(secret) = secret.filter(|secret| !is_outdated(secret)) {
            match self.connect(secret, None, attempt).await {
                // While the provider is down, each repetition would count as a failed login.
                Err(Error::Rejected { .. }) if self.options.token_provider.is_some() => {
                    *self.secret.lock() = None
                }
                outcome => return outcome,
            }
        }
        let token = self.options.new_token().await?;
        *self.secret.lock() = Some(token.clone());
        self.connect(token, None, attempt).await
    }

    /// Logs in, and brings the store to the server's rewind epoch. If the device was removed, it erases the
    /// store and fails.
    pub(crate) async fn connect(
        &self,
        secret: Credentials,
        credential: Option<String>,
        attempt: usize,
    ) -> Result<Session> {
        let session = self.open_session(secret, credential, attempt).await;
        if session.as_ref().is_err_and(Error::is_device_removed) {
            self.erase_removed().await?;
        }
        session
    }

    /// Erases what a removed device has, including the password of this run.
    pub(super) async fn erase_removed(&self) -> Result<()> {
        tracing::warn!("this device was removed from its account, so its store is erased");
        self.secret.lock().take();
        self.shared.blocked.send_replace(HashSet::new());
        self.shared.with(State::erase).await
    }

    #[tim_macros::boxed]
    async fn open_session(
        &self,
        secret: Credentials,
        credential: Option<String>,
        attempt: usize,
    ) -> Result<Session> {
        let name = match &secret {
            Credentials::Password { name, .. } if credential.is_none() => Some(name.clone()),
            _ => None,
        };
        let mut options = Options::new(self.server.clone(), secret);
        options
            .server
            .addresses
            .rotate_left(attempt % self.server.addresses.len());
        if self.fails_over() {
            let urls = self
                .shared
                .with(|state| Ok(state.account.data_centers.clone()))
                .await?;
            server::add_data_centers(&mut options.server, &urls);
        }
        options.resource.clone_from(&self.config.device_name);
        options.encoding = ENCODING;
        options.reconnect = None;
        options.confirm = Confirm::ByApplication;
        // The client's filter would confirm a duplicate whose first copy is not stored yet.
        options.limits.remembered_max = 0;
        let mut messenger = credential
            .into_iter()
            .fold(self.login_options.clone(), MessengerOptions::credential);
        if self.shared.with(|state| Ok(!state.account.id.is_empty())).await? {
            messenger = messenger.returning();
        }
        let (encryption, events) = Encryption::connect(options, messenger, self.device().await?).await?;
        let client = encryption.client();
        let account = client.node().to_owned();
        let epoch = client.rewind_epoch();
        self.shared
            .write(move |state| log_in(state, account, epoch))
            .await?;
        if name.is_some() && self.options.address.is_none() {
            self.renew_credential(client, name).await?;
        }
        let is_foreground = !self.is_fetching.load(Ordering::Relaxed);
        Ok((
            Arc::new(Link::new(Arc::clone(&self.shared), encryption, is_foreground)),
            events,
        ))
    }

    /// Replaces the stored credential. Returns whether the server has issued one.
    pub(crate) async fn renew_credential(&self, client: &Client, name: Option<String>) -> Result<bool> {
        let created = match client.create_device_credential().await.map_err(Error::from) {
            Err(Error::Rejected { .. }) => None,
            created => Some(created?),
        };
        let store = |State { account, .. }: &mut State| {
            (account.credential, account.credential_expires_at) =
                created.map(|created| (created.token, created.expires_at)).unzip();
            account.name = name;
            account.provider_session = None;
            Ok(account.credential.is_some())
        };
        self.shared.write(store).await
    }

    /// An address fails over between its hosts instead.
    pub(super) const fn fails_over(&self) -> bool {
        self.options.failover && self.options.address.is_none()
    }

    async fn device(&self) -> Result<DeviceStore> {
        let load = |state: &mut State| {
            state.lock()?;
            state.logins += 1;
            state.is_guest = false;
            let waiting: Option<String> = state.store.get(Kind::Waiting, Scope::default())?;
            Ok((device_state(state)?, waiting.unwrap_or_default(), state.logins))
        };
        let (device, waiting, login) = self.shared.with(load).await?;
        let saver = |kind| {
            let state = Arc::downgrade(&self.shared.state);
            move |json: &[u8]| {
                let state = state.upgrade().ok_or_else(|| io::Error::other(Error::Closed))?;
                let state = state.blocking_lock();
                let current = state
                    .as_ref()
                    .filter(|state| state.logins == login && state.store.is_locked())
                    .ok_or(Error::Closed);
                current
                    .and_then(|state| {
                        // A guest's state would keep an account from using this store later.
                        if state.is_guest {
                            Ok(())
                        } else {
                            save(state, kind, json)
                        }
                    })
                    .map_err(io::Error::other)
            }
        };
        Ok(DeviceStore::with_storage(device, saver(Kind::Device))
            .with_outbox(waiting.into(), saver(Kind::Waiting)))
    }
}

/// Returns the options that all logins of a messenger share.
pub(crate) fn options(config: &crate::Config, options: &crate::Options) -> MessengerOptions {
    let mut messenger = MessengerOptions::default()
        .local_store()
        .batched_reads()
        .unauthenticated_udtype();
    if options.gaps {
        messenger = messenger.gaps();
    }
    if let Some(address) = &options.address {
        let mut login = AddressLogin::new(address);
        if let Ok(Some(trust)) = server::trust(config) {
            login = login.trusting_partner(trust);
        }
        messenger = messenger.address(login);
    }
    messenger
}

fn log_in(state: &mut State, account: String, epoch: i64) -> Result<()> {
    state.is_guest = account.is_empty();
    if state.account.id.is_empty() {
        state.account.id = account;
    } else if state.account.id != account {
        return Err(Error::invalid(OTHER_ACCOUNT));
    } else if state.account.rewind_epoch != epoch {
        state.rewind()?;
    }
    state.account.rewind_epoch = epoch;
    Ok(())
}
