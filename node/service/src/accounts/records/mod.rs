//! The accounts' rows: whether they exist, their creation, their names and their domains.

mod creation;
mod domains;
mod existence;
mod names;
mod provenance;
mod registration;

use super::addresses::{has_valid_owner, is_address};
use super::contested;
use super::existing::Existing;
use super::features::replicates;
use super::replication::Replication;
use super::users::Users;
use crate::error::Error;
pub(super) use creation::without_password;
pub use names::LoginName;
pub(crate) use provenance::recorded;
pub use provenance::refuse_self_registered;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::log_limit::LogLimit;
use tim_store::{Account, BOT_CREDENTIAL};

/// Reads and creates accounts, wherever they are defined.
#[derive(Debug)]
pub struct Records {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) existing: Arc<Existing>,
    pub(super) replication: Arc<Replication>,
    pub(super) registrar_failures: LogLimit,
}

impl Records {
    /// Fails for a bot account, whose sessions must all begin with a bot credential. `secret` is a noun.
    pub(super) async fn refuse_bot(&self, account: &AccountId, secret: &str) -> Result<(), Error> {
        if self.is_bot(account).await? {
            Err(Error::not_for_bots(&format!(
                "a bot has no {secret}: issue a bot credential instead"
            )))
        } else {
            Ok(())
        }
    }

    /// Fails if the account is blocked, or is an address without a valid owner.
    #[crate::boxed]
    pub(super) async fn check_access(&self, account: &AccountId) -> Result<(), Error> {
        contested::check_login(&self.runtime, account).await?;
        let mut blocked = self.runtime.databases.blocked_until(account).await?;
        if blocked.is_some() && replicates(&self.runtime) {
            // Another data centre may have lifted the block. If it does not respond, the block stands.
            _ = self.replication.refresh(account).await;
            blocked = self.runtime.databases.blocked_until(account).await?;
        }
        if let Some(until_ms) = blocked {
            return Err(Error::Banned { until_ms });
        }
        if is_address(&self.runtime, account) && !has_valid_owner(&self.runtime, account).await? {
            return Err(Error::WrongToken);
        }
        Ok(())
    }
}

pub(crate) fn is_bot(account: &Account) -> bool {
    account.password_hash == BOT_CREDENTIAL
}
