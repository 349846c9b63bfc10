//! Named devices, and the cursors of a class that passes to another device.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::{Key, SignOns};
use tim_core::id::{AccountId, ConversationId, DeviceClass, Epoch, Seq};
use tim_core::placement;
use tim_store::account::{self, DeviceAccess, IdentityAccounts};
use tim_store::{
    Admitted, CursorAdvance, Database, DeviceChange, PositionQuery, StoreError, cursor, device, erase, load,
};

forward! {
    pub fn remove_cursors(conversations: &[ConversationId], account: &AccountId, removed: &[DeviceClass])
        -> Vec<tim_store::Removal> => erase::remove_cursors, each(|conversation| &conversation.0[..]);
    pub fn device_lists(accounts: &[AccountId]) -> Vec<DeviceList>
        => device::lists, each(AccountId::as_bytes);
    pub fn device_access(account: &AccountId) -> Option<DeviceAccess>
        => account::device_access, read(account.as_bytes());
    pub fn identity_accounts(identity: &Key) -> IdentityAccounts
        => account::identity_accounts, read(identity.as_slice());
    pub fn index_identity(identity: &Key, account: &AccountId) -> ()
        => account::index_identity, write(identity.as_slice());
    pub fn erase_from_identity(identity: &Key, account: &AccountId) -> ()
        => account::erase_from_identity, write(identity.as_slice());
}

impl Databases {
    #[crate::boxed]
    pub async fn device_list(&self, account: &AccountId) -> Result<DeviceList, Report> {
        let mut lists = self.device_lists(std::slice::from_ref(account)).await?;
        Ok(lists.pop().unwrap_or_default())
    }

    /// Lists an account under the identities that another data centre has linked to it. Call it before they
    /// are stored.
    #[crate::boxed]
    pub async fn index_identities(&self, account: &AccountId, sign_ons: &SignOns) -> Result<(), Report> {
        for identity in sign_ons.index_keys() {
            let is_listed = self
                .identity_accounts(&identity)
                .await?
                .accounts
                .contains(account);
            if !is_listed && !self.is_deleted(account).await? {
                self.index_identity(&identity, account).await?;
            }
        }
        Ok(())
    }

    /// Changes an account's named devices atomically. Returns `None` if the account does not exist.
    pub async fn change_devices<T: Send>(
        &self,
        account: &AccountId,
        change: DeviceChange<'_, T>,
    ) -> Result<Option<T>, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            account::change_devices(&database, epoch, account, change).await
        })
        .await
    }

    /// Moves a class's cursors to where a new class would start. They only advance, so other data centres can
    /// merge them.
    #[crate::boxed]
    pub async fn reset_cursors(&self, account: &AccountId, class: DeviceClass) -> Result<(), Report> {
        let listed = self.listed(account).await?.into_iter();
        let mut conversations: Vec<ConversationId> = listed.map(|listed| listed.conversation).collect();
        conversations.push(placement::system_conversation(account));
        self.of_each(
            &conversations,
            |conversation| &conversation.0[..],
            |database, asked| async move { reset_in(&database, account, class, asked).await },
        )
        .await?;
        Ok(())
    }
}

async fn reset_in(
    database: &Database,
    account: &AccountId,
    class: DeviceClass,
    conversations: Vec<(ConversationId, Epoch)>,
) -> Result<Vec<Admitted<()>>, StoreError> {
    let query = |(conversation, epoch)| PositionQuery {
        conversation,
        epoch,
        account: account.clone(),
    };
    let queries: Vec<PositionQuery> = conversations.into_iter().map(query).collect();
    let mut results = Vec::new();
    let mut indexes = Vec::new();
    let mut advances = Vec::new();
    let positions = load::positions(database, &queries).await?;
    for (query, position) in queries.into_iter().zip(positions) {
        if let Ok(position) = &position {
            let from = position.cursor(account, class);
            let furthest = position.cursors.iter().map(|cursor| cursor.cursor).max();
            let to = furthest.unwrap_or(Seq(0));
            if to > from {
                indexes.push(results.len());
                advances.push(CursorAdvance {
                    conversation: query.conversation,
                    epoch: query.epoch,
                    account: query.account,
                    class,
                    from,
                    to,
                });
            }
        }
        results.push(position.map(drop));
    }
    if !advances.is_empty() {
        let advanced = cursor::advance(database, &advances).await?;
        for (index, advanced) in indexes.into_iter().zip(advanced) {
            results[index] = advanced.map(drop);
        }
    }
    Ok(results)
}
