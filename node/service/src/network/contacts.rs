//! The steps that precede an address's operations on other addresses.

use super::{Addresses, Part};
use crate::error::{Error, NetworkError};
use tim_core::conversation::Operation;
use tim_federation::Address;

impl Addresses {
    /// Resolves the target of a friend request or a block, and gives it an account. A known address needs no
    /// lookup.
    pub(crate) async fn resolve_contact(&self, contact: Address, operation: Operation) -> Result<(), Error> {
        let record = self.require_network()?.resolve(&contact, None).await?;
        record.ok_or(NetworkError::NoSuchAddress)?;
        self.runtime.databases.create_address_accounts(&[contact]).await?;
        if operation == Operation::AddFriend {
            // With the key record in the cache, the contact's messages can be verified while its hosts are
            // down.
            self.refresh(&[contact.account()], Part::KeyRecord).await?;
        }
        Ok(())
    }
}
