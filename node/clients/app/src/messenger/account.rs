//! The account's password and devices, logging out, and deleting the account.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tim_client::Credentials;
use tim_client::private::PrivateOptions;
use tokio::sync::OwnedMutexGuard;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use super::{Messenger, revive, start, stop, suspend};
use crate::connection::login;
use crate::state::State;
use crate::{Device, Error, Result, Status, store};

/// The result of a logout.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Logout {
    /// If false, the device may stay listed and be woken. Delete its push token, or remove it on another
    /// device.
    pub device_removed: bool,
    /// After a sign-on, the provider's logout page. Open it in the system's browser.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub provider_url: Option<String>,
}

/// The limits and push providers of the server.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct ServerInfo {
    /// The size limit of a file. 0 if attachments are off.
    pub attachment_bytes_max: i64,
    /// The size limit of all of the account's files.
    pub attachment_quota_bytes: i64,
    /// Their current size.
    pub attachment_used_bytes: i64,
    /// Any of `apns`, `fcm` and `web`.
    pub push_providers: Vec<String>,
    /// The key for a Web Push subscription.
    pub vapid_key: Option<String>,
}

impl Messenger {
    /// Calls [`Self::logout_within`] with 5 s, which is also the default in the bindings.
    pub async fn logout(&self, discard_unsent: bool) -> Result<Logout> {
        self.logout_within(discard_unsent, 5000).await
    }
}

/// These calls need a connection, except for the logout.
#[cfg_attr(feature = "uniffi", cfg_eval::cfg_eval)]
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Removes this device with its credential and push registration, if the server can be reached in time.
    /// In any case, it then closes the messenger and deletes the store. It also works on a suspended or
    /// closed messenger.
    ///
    /// It fails if messages are unsent, unless `discard_unsent` is set. If it is cancelled before the
    /// removal, the messenger continues as before.
    #[cfg_attr(
        feature = "uniffi",
        uniffi::method(name = "logout", default(timeout_millis = 5000))
    )]
    pub async fn logout_within(&self, discard_unsent: bool, timeout_millis: u32) -> Result<Logout> {
        let limit = Duration::from_millis(timeout_millis.into());
        if !*self.is_closed.borrow() {
            return self.log_out(discard_unsent, limit).await;
        }
        // The path may have been reused since this messenger's logout.
        if self.is_erased.load(Ordering::Relaxed) {
            return Err(Error::Closed);
        }
        let reopened = Self::load(self.core.config.clone(), self.core.options.clone()).await?;
        reopened.core.secret.lock().clone_from(&self.core.secret.lock());
        let outcome = reopened.log_out(discard_unsent, limit).await;
        self.is_erased.store(outcome.is_ok(), Ordering::Relaxed);
        outcome
    }

    /// Returns whether an administrator has set a password that the user should replace. It needs a
    /// connection.
    pub async fn has_temporary_password(&self) -> Result<bool> {
        Ok(self.core.link()?.client().has_temporary_password().await?)
    }

    /// Changes the password, which logs out the account's other devices.
    pub async fn change_password(&self, old_password: String, new_password: String) -> Result<()> {
        let link = self.core.link()?;
        let new = new_password.clone();
        link.exchange(|client| async move { client.change_password(&old_password, &new).await })
            .await?;
        let name = self
            .core
            .shared
            .with(|state| Ok(state.account.name.clone()))
            .await?;
        let secret = name
            .as_ref()
            .map(|name| Credentials::password(name, &new_password, &self.core.config.domain));
        if secret.is_some() {
            self.core.secret.lock().clone_from(&secret);
        }
        // The change has revoked the credential. If both attempts fail, the next connection gets a new one.
        if self.core.renew_credential(link.client(), name).await != Ok(true)
            && let Some(secret) = secret
        {
            let _ = self.log_in(secret).await;
        }
        Ok(())
    }

    /// Deletes the account with its messages for good, closes the messenger and deletes the store.
    ///
    /// `password` can be a JWT. An external user database also needs the login name, which defaults to that
    /// of `login`. Within five minutes of a sign-on with `reauthenticate`, the password can be empty.
    #[cfg_attr(feature = "uniffi", uniffi::method(default(name = None)))]
    pub async fn delete_account(&self, password: String, name: Option<String>) -> Result<()> {
        let mut task = self.task.lock().await;
        let link = self.core.link()?;
        let load = |State { account, .. }: &mut State| {
            Ok(name
                .or(account.name.clone())
                .unwrap_or_else(|| account.id.clone()))
        };
        let name = self.core.shared.with(load).await?;
        let signed_on = self.signed_on().await?.filter(|_| password.is_empty());
        let password = signed_on.map_or(password, |(credential, _)| credential);
        link.encryption
            .delete_account(&name, &password, PrivateOptions::default())
            .await?;
        self.erase(&mut task).await
    }

    /// Returns the devices that are logged in, latest login first.
    pub async fn devices(&self) -> Result<Vec<Device>> {
        let devices = self.core.link()?.client().devices().await?.into_iter();
        Ok(devices
            .map(|device| Device {
                id: device.id,
                name: device.resource.unwrap_or_default(),
                is_current: device.current,
            })
            .collect())
    }

    /// Logs a device out, and makes it erase its store. If it has encryption keys, call
    /// `remove_encryption_device` instead.
    pub async fn remove_device(&self, id: String) -> Result<()> {
        Ok(self.core.link()?.client().remove_device(&id).await?)
    }

    /// Returns the server's limits and push providers.
    pub async fn server_info(&self) -> Result<ServerInfo> {
        let link = self.core.link()?;
        let (limits, push) = tokio::try_join!(link.client().limits(), link.client().push_providers())?;
        Ok(ServerInfo {
            attachment_bytes_max: limits.attachment_bytes_max,
            attachment_quota_bytes: limits.attachment_quota_bytes,
            attachment_used_bytes: limits.attachment_used_bytes,
            push_providers: push.providers,
            vapid_key: push.vapid_key,
        })
    }
}

/// Replaces the connection of a cancelled logout, which sends neither presence nor messages.
struct UndoLogout<'a> {
    messenger: &'a Messenger,
    was_suspended: bool,
    /// Set while the logout runs. Later calls wait for this lock until the logout is undone.
    task: Option<OwnedMutexGuard<JoinSet<()>>>,
}

impl Drop for UndoLogout<'_> {
    fn drop(&mut self) {
        let Some(mut task) = self.task.take() else { return };
        let core = Arc::clone(&self.messenger.core);
        let was_suspended = self.was_suspended;
        self.messenger.runtime.spawn(async move {
            suspend(&core, &mut task).await;
            core.is_fetching.store(false, Ordering::Relaxed);
            core.shared.is_logging_out.store(false, Ordering::Relaxed);
            if core.shared.state.lock().await.is_some() && !was_suspended {
                start(&core, &mut task, None);
            }
        });
    }
}

impl Messenger {
    #[tim_macros::boxed]
    async fn log_out(&self, discard_unsent: bool, limit: Duration) -> Result<Logout> {
        let task = Arc::clone(&self.task).lock_owned().await;
        // Without a transaction, so that it works on a full disk.
        let prepare = move |state: &mut State| {
            if !discard_unsent
                && state
                    .local
                    .all()
                    .any(|(_, local)| !local.timeline.unsent.is_empty())
            {
                return Err(Error::invalid(
                    "there are unsent messages; wait for them, or set discard_unsent",
                ));
            }
            state.lock()?;
            Ok(login::device_state(state)?.device_id().to_owned())
        };
        let device = self.core.shared.with(prepare).await?;
        let signed_on = self.signed_on().await?;
        let mut undo = UndoLogout {
            messenger: self,
            was_suspended: task.is_empty(),
            task: None,
        };
        let task: &mut JoinSet<()> = undo.task.insert(task);
        self.core.shared.is_logging_out.store(true, Ordering::Relaxed);
        let (device_removed, provider_url) = if let Some((credential, session)) = signed_on {
            match timeout(limit, self.end_sign_on(&credential, &session)).await {
                Ok(Ok(url)) => (true, url),
                _ => (false, None),
            }
        } else {
            let removal = timeout(limit, self.remove_own_device(task, &device, limit));
            (removal.await == Ok(true), None)
        };
        if !device_removed {
            tracing::warn!("the logout has not removed this device from its account");
        }
        let erased = self.erase(task).await;
        drop(undo.task.take());
        erased.map(|()| Logout {
            device_removed,
            provider_url,
        })
    }

    async fn remove_own_device(&self, task: &mut JoinSet<()>, device: &str, limit: Duration) -> bool {
        self.core.is_fetching.store(true, Ordering::Relaxed);
        revive(&self.core, task, limit / 2).await;
        let mut status = self.core.status.subscribe();
        let is_known = |status: &Status| *status != Status::Connecting || self.core.link.lock().is_some();
        let _ = status.wait_for(is_known).await;
        let Ok(link) = self.core.link() else { return false };
        // The server may end the session before it responds.
        link.client().remove_device(device).await.is_ok()
            || status
                .wait_for(|status| *status == Status::LoginRequired)
                .await
                .is_ok()
    }

    async fn erase(&self, task: &mut JoinSet<()>) -> Result<()> {
        stop(&self.core, task).await;
        self.core.secret.lock().take();
        self.core.set_status(Status::LoginRequired);
        self.core.shared.close().await;
        self.is_closed.send_replace(true);
        let path = self.core.config.store_path.clone();
        spawn_blocking(move || store::erase(&path)).await??;
        self.is_erased.store(true, Ordering::Relaxed);
        Ok(())
    }
}
