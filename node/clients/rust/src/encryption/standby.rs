//! Prepares an address's device for a failover to a partner, and repairs what the failed host has lost.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tim_e2ee::network::StandbyLogin;
use tim_wire::complete::{TimRequest, op};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::host::{self, Retries};
use super::{Encryption, Error, Shared};
use crate::driver::Order;
use crate::messenger::Chat;
use crate::partner::Write;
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
            encryption.restore_at_standby().await
        } else {
            encryption.prepare_failover().await
        };
        drop(encryption);
        let pause = match result {
            Err(Error::Request(RequestError::Closed) | Error::Send(SendError::Closed)) => return,
            // The server is older than partners.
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
        let response = client.call_complete(request).await?;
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

    /// At the standby, repeats the recent messages that it lacks, after their grants. They have the same
    /// bytes, so they are shown once if the first host returns with them.
    #[tim_macros::boxed]
    pub(super) async fn restore_at_standby(&self) -> Result<(), Error> {
        let client = self.client();
        let Some(partner) = client
            .login
            .partner()
            .filter(|partner| *partner.is_in_use.borrow())
        else {
            return Ok(());
        };
        let _only = partner.restoring.lock().await;
        // A host that has a message also has the grants before it.
        let mut grants = HashMap::<Option<Chat>, Vec<TimRequest>>::new();
        let mut has_lost = false;
        for write in partner.writes() {
            let (message, mid) = match write {
                Write::Grants(request) => {
                    let chat = Chat::named(request.peer.clone(), request.room.clone());
                    grants.entry(chat).or_default().push(*request);
                    continue;
                }
                Write::Message { message, mid } => (message, mid),
            };
            let Some(chat) = Chat::of_message(&message, client.node()) else {
                continue;
            };
            let earlier = grants.remove(&Some(chat.clone())).unwrap_or_default();
            let page = TimRequest {
                mid: Some(mid.saturating_add(1)),
                ..chat.history_request(1)
            };
            let page = unless_refused(host::call(client, &self.0.requests, &page, Retries::new()).await)?;
            let mut items = page.into_iter().flat_map(|page| page.messages).flatten();
            if !items.any(|item| item.message.mid == Some(mid)) {
                self.repeat_grants(earlier).await?;
                match client.send_message(*message).await {
                    Ok(sent) => has_lost |= sent.mid != Some(mid),
                    Err(SendError::Rejected(_)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        // These belong to messages that were in flight.
        self.repeat_grants(grants.into_values().flatten().collect())
            .await?;
        partner.clear();
        if has_lost {
            // The restored messages have new `mid`s.
            partner.losses.fetch_add(1, Ordering::Relaxed);
            client
                .order(Order::Rewound(client.rewind_epoch().wrapping_add(1)))
                .await?;
        }
        Ok(())
    }

    async fn repeat_grants(&self, requests: Vec<TimRequest>) -> Result<(), RequestError> {
        for request in requests {
            unless_refused(host::call(self.client(), &self.0.requests, &request, Retries::new()).await)?;
        }
        Ok(())
    }
}

/// A refusal means that the conversation or its keys have changed. The first host still has the write.
fn unless_refused<T>(result: Result<T, RequestError>) -> Result<Option<T>, RequestError> {
    match result {
        Err(RequestError::Rejected(_)) => Ok(None),
        other => other.map(Some),
    }
}
