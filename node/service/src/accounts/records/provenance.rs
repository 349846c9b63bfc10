//! Keeps a backend's names from reaching the accounts that users have registered.

use super::Records;
use crate::error::Error;
use futures::{StreamExt as _, TryStreamExt as _};
use tim_catalogue::administration::NAME_SELF_REGISTERED;
use tim_core::border::account::Provenance;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_store::{Account, AccountRow};
use tim_wire::ErrorCode;

/// Concurrent requests to the other data centres for the names of one call.
const FETCHES_AT_ONCE: usize = 8;

/// Returns the provenance that an account can record at the active feature level.
pub(crate) fn recorded(runtime: &Runtime, provenance: Provenance) -> Provenance {
    provenance.at(runtime.databases.store().features().level())
}

/// Fails if a user has registered the account. Every operation that reaches an account by a name from a
/// backend calls it. `subject` begins the error's text.
pub fn refuse_self_registered(account: &Account, subject: &str) -> Result<(), Error> {
    if account.provenance != Provenance::Registration {
        return Ok(());
    }
    let detail =
        format!("{subject}: a user has registered this name, and the backend has not adopted the account");
    Err(Error::refused(ErrorCode::HasExist, &NAME_SELF_REGISTERED, detail))
}

impl Records {
    /// Reads the rows of accounts, including those that another data centre has created a moment ago.
    #[crate::boxed]
    pub async fn current_rows(&self, ids: &[AccountId]) -> Result<Vec<AccountRow>, Error> {
        let rows = self.runtime.databases.find_accounts(ids).await?;
        let mut reads = Vec::with_capacity(rows.len());
        for (id, row) in ids.iter().zip(rows) {
            reads.push(self.unless_missing(id, row));
        }
        futures::stream::iter(reads)
            .buffered(FETCHES_AT_ONCE)
            .try_collect()
            .await
    }

    #[crate::boxed]
    async fn unless_missing(&self, id: &AccountId, row: AccountRow) -> Result<AccountRow, Error> {
        if row != AccountRow::Missing || self.users.are_external() {
            return Ok(row);
        }
        Ok(self.replication.fetch(id).await?.map_or(row, AccountRow::There))
    }
}
