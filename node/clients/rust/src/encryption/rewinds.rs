//! The task that repairs a device's keys and sessions after each rewind of the server.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;

use super::{Encryption, Shared};
use crate::backoff;

const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(15);

/// Without a runtime, the device repairs what it uses, when it next syncs or sends.
pub(super) fn follow(encryption: &Encryption) {
    let mut epochs = encryption.client().rewind_epochs.clone();
    epochs.mark_unchanged();
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(run(Arc::downgrade(&encryption.0), epochs));
    }
}

/// Ends with the client.
async fn run(shared: Weak<Shared>, mut epochs: watch::Receiver<i64>) {
    while epochs.changed().await.is_ok() {
        let mut failures = 0;
        while epochs.has_changed().is_ok() && must_retry(&shared).await {
            tokio::time::sleep(backoff::delay(BACKOFF_MIN, BACKOFF_MAX, failures, rand::random())).await;
            failures = failures.saturating_add(1);
        }
    }
}

/// Makes one attempt, unless the application has dropped its handles.
async fn must_retry(shared: &Weak<Shared>) -> bool {
    let Some(encryption) = shared.upgrade().map(Encryption) else {
        return false;
    };
    let mut device = encryption.device().await;
    device.host().is_repairing.store(true, Ordering::Relaxed);
    let result = device.rewound().await;
    device.host().is_repairing.store(false, Ordering::Relaxed);
    let Err(error) = result else {
        return false;
    };
    tracing::warn!(
        reason = error.code(),
        "cannot restore the encryption keys after a rewind"
    );
    error.is_transient()
}
