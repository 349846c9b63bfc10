//! Prepares an address's device for a failover to a partner.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tim_e2ee::network::StandbyLogin;
use tim_wire::extension::{TimRequest, op};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Encryption, Error, Shared};
use crate::{Advice, RequestError, SendError, backoff};

/// Another device may add or change the standby at any time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
const BACKOFF_MIN: Duration = Duration::from_millis(250);

pub(super) fn follow(encryption: &Encryption) {
    if let (Some(partner), Ok(runtime)) = (encryption.client().login.partner(), Handle::try_current()) {
        let logins = partner.is_in_use.subscribe();
        runtime.spawn(run(
            Arc::downgrade(&encryption.0),
            logins,
            Arc::clone(&partner.changes),
        ));
    }
}

/// A `changed` event without a conversation may announce another standby.
pub(super) fn observe(encryption: &Encryption, event: &crate::Event) {
    let client = encryption.client();
    if let Some(partner) = client.login.partner()
        && let [crate::messenger::Update::Changed { chat: None }] = client.updates(event)[..]
    {
        partner.changes.notify_one();
    }
}

/// Acts after each login, until the application drops its handles or the client is closed.
async fn run(shared: Weak<Shared>, mut logins: watch::Receiver<bool>, changes: Arc<tokio::sync::Notify>) {
    let mut failures = 0;
    while let Some(encryption) = shared.upgrade().map(Encryption) {
        let is_at_standby = *logins.borrow_and_update();
        let result = if is_at_standby {
            // The standby may lack this device's latest keys and private names.
            encryption
                .device()
                .await
                .sync()
                .await
                .map(drop)
                .map_err(Error::from)
        } else {
            encryption.prepare_failover().await
        };
        drop(encryption);
        let pause = match result {
            Err(Error::Request(RequestError::Closed) | Error::Send(SendError::Closed)) => return,
            // A quick retry would be refused too.
            Err(error)
                if error
                    .rejection()
                    .is_some_and(|why| why.advice() != Advice::RetryLater) =>
            {
                REFRESH_INTERVAL
            }
            Err(_) => backoff::delay(BACKOFF_MIN, REFRESH_INTERVAL, failures, rand::random()),
            Ok(()) => REFRESH_INTERVAL,
        };
        failures = if pause == REFRESH_INTERVAL {
            0
        } else {
            failures.saturating_add(1)
        };
        tokio::select! {
            () = changes.notified() => {}
            login = timeout(pause, logins.changed()) => if let Ok(Err(_)) = login {
                return;
            },
        }
    }
}

impl Encryption {
    /// Gets and stores this device's credential for its address's standby, and the settings that a forced
    /// move restores. That happens by itself after each login and every five minutes, so call it only before
    /// a short run ends. It does nothing for a local account, or at the standby.
    ///
    /// # Errors
    /// The request fails, or the store cannot be written.
    #[tim_macros::boxed]
    pub async fn prepare_failover(&self) -> Result<(), Error> {
        let client = self.client();
        let Some(partner) = client
            .login
            .partner()
            .filter(|partner| !*partner.is_in_use.borrow())
        else {
            return Ok(());
        };
        let logins = partner.is_in_use.subscribe();
        let request = TimRequest {
            op: op::STANDBY_CREDENTIAL.to_owned(),
            ..TimRequest::default()
        };
        let response = client.call(request).await?;
        // Only the first host may name the standby.
        if logins.has_changed().unwrap_or(true) {
            return Err(RequestError::Disconnected.into());
        }
        let url = response.network.and_then(|network| network.standby?.client_url);
        let login = url
            .zip(response.token)
            .map(|(url, credential)| StandbyLogin::new(url, credential));
        client.login.set_partner(login.as_ref());
        let mut device = self.device().await;
        if let Some(settings) = response.settings {
            device.keep_settings(&settings).await?;
        }
        Ok(device.keep_standby_login(login).await?)
    }
}
