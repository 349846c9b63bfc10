//! The task that empties an address's outbox.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;

use super::{Encryption, Shared};
use crate::backoff;
use crate::network::Waiting;

const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

impl Encryption {
    /// Follows the writes that an address's other host may lack. This device keeps them, and hands them over
    /// if it changes hosts. The list stays empty without a partner as the standby.
    #[must_use]
    pub fn waiting_writes(&self) -> watch::Receiver<Vec<Waiting>> {
        let partner = self.client().login.partner();
        partner.map_or_else(
            || watch::channel(Vec::new()).1,
            |partner| partner.outbox.waiting.subscribe(),
        )
    }
}

pub(super) fn follow(encryption: &Encryption, saved: &[u8]) {
    let Some(partner) = encryption.client().login.partner() else {
        return;
    };
    let storage = encryption.0.outbox_storage.as_ref().map(Arc::downgrade);
    partner.outbox.attach(saved, storage.unwrap_or_default());
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(run(
            Arc::downgrade(&encryption.0),
            encryption.waiting_writes(),
            partner.is_in_use.subscribe(),
            encryption.client().rewind_epochs.clone(),
        ));
    }
}

/// Ends with the client, or when the application drops its handles.
async fn run(
    shared: Weak<Shared>,
    mut waiting: watch::Receiver<Vec<Waiting>>,
    mut logins: watch::Receiver<bool>,
    mut epochs: watch::Receiver<i64>,
) {
    let mut rounds = 0_u32;
    while let Some(client) = shared.upgrade().map(|shared| shared.client.clone()) {
        if let Some(courier) = client.courier() {
            courier.settle().await;
        }
        drop(client);
        rounds = if waiting.borrow().is_empty() {
            0
        } else {
            rounds.saturating_add(1)
        };
        let due = async {
            waiting.wait_for(|all| !all.is_empty()).await.ok();
            tokio::time::sleep(backoff::delay(BACKOFF_MIN, BACKOFF_MAX, rounds, rand::random())).await;
        };
        let changed = tokio::select! {
            () = due => continue,
            changed = logins.changed() => changed,
            changed = epochs.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
        rounds = 0;
    }
}
