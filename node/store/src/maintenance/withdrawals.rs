//! The store's side of the withdrawal log: its encrypted frames, and the replay of a record.

mod conversation;
mod frame;
mod replay;
mod replicated;

use std::sync::atomic::Ordering;

use tokio::sync::mpsc;

use crate::sql::store::Store;
use crate::sql::withdrawal::Attached;

pub use crate::sql::withdrawal::{
    AccountAccess, Committed, Deleted, Payer, TokenAccount, Withdrawal, replaying,
};
pub use frame::{Frame, Item, decode, encode, key_generation, log_name, reencrypt};
pub use replay::{newest_ns, replay, replay_conversation, settle_conversation};

/// Sends the withdrawals of all later commits to `log`. Only the first call has an effect.
pub fn attach(store: &Store, log: mpsc::Sender<Committed>, token_account: TokenAccount) {
    let _ = store.shared.withdrawal_log.set(Attached { log, token_account });
}

/// From now on, closes each rewound database until its replay. Call it before the first client, but after the
/// migrations that a replay needs.
pub fn close_rewound(store: &Store) {
    store.shared.closes_rewound.store(true, Ordering::SeqCst);
}

/// Has the high-water mark of each database raised soon, if it last rose before `time_ms`.
pub fn outdate_marks(store: &Store, time_ms: i64) {
    for name in store.databases() {
        if let Ok(database) = store.database(&name) {
            let seen = &database.inner.timeline;
            if (1..time_ms).contains(&seen.marked_ms()) {
                seen.has_writes.store(true, Ordering::Relaxed);
            }
        }
    }
}

/// Logs a withdrawal that has taken several transactions.
#[tim_macros::boxed]
pub async fn log(store: &Store, withdrawal: Withdrawal) {
    log_all(store, vec![withdrawal]).await;
}

/// [`log()`] for several, with one wait.
#[tim_macros::boxed]
pub async fn log_all(store: &Store, withdrawals: Vec<Withdrawal>) {
    store.shared.log_withdrawals(withdrawals).await;
}
