//! End-to-end encryption keys: those of accounts, and the grants and member lists of conversations.

use super::Databases;
use bytes::Bytes;
use tim_catalogue::Report;
use tim_core::account_keys::{AccountKeys, KeyGeneration, KeysUpdate};
use tim_core::conversation::MemberList;
use tim_core::id::{AccountId, ConversationId, DatabaseName};
use tim_store::{Grant, PutKeys};

impl Databases {
    /// See [`tim_store::Database::account_keys`].
    #[crate::boxed]
    pub async fn account_keys(&self, account: &AccountId) -> Result<Option<AccountKeys>, Report> {
        self.at(account.as_bytes(), false, |database, epoch| async move {
            database.account_keys(epoch, account).await
        })
        .await
    }

    /// See [`tim_store::Database::key_records`].
    #[crate::boxed]
    pub async fn key_records(&self, accounts: &[AccountId]) -> Result<Vec<Option<Bytes>>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            database.key_records(&asked).await
        })
        .await
    }

    /// See [`tim_store::Database::put_account_keys`].
    #[crate::boxed]
    pub async fn put_account_keys(
        &self,
        account: &AccountId,
        update: &KeysUpdate,
    ) -> Result<PutKeys, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.put_account_keys(epoch, account, update).await
        })
        .await
    }

    /// Returns a conversation's key epoch, which is 0 unless it is encrypted.
    #[crate::boxed]
    pub async fn key_epoch(&self, conversation: &ConversationId) -> Result<u64, Report> {
        let states = self.of_each(
            std::slice::from_ref(conversation),
            |conversation| &conversation.0[..],
            |database, asked| async move { database.open_conversations(&asked).await },
        );
        Ok(states.await?.pop().map_or(0, |state| state.key_epoch))
    }

    /// See [`tim_store::Database::grants`].
    #[crate::boxed]
    pub async fn grants(
        &self,
        conversation: &ConversationId,
        recipient: &AccountId,
        sessions: &[(AccountId, String)],
    ) -> Result<Vec<Grant>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.grants(epoch, conversation, recipient, sessions).await
        })
        .await
    }

    /// See [`tim_store::Database::member_list`].
    #[crate::boxed]
    pub async fn member_list(&self, conversation: &ConversationId) -> Result<Option<MemberList>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.member_list(epoch, conversation).await
        })
        .await
    }

    /// See [`tim_store::Database::pending_rekeys`].
    #[crate::boxed]
    pub async fn pending_rekeys(
        &self,
        name: &DatabaseName,
    ) -> Result<Vec<(AccountId, KeyGeneration)>, Report> {
        let result = self.database(name)?.pending_rekeys().await;
        self.note(name, &result, false);
        result.map_err(|error| error.report())
    }

    /// See [`tim_store::Database::finish_rekey`].
    #[crate::boxed]
    pub async fn finish_rekey(&self, account: &AccountId, generation: KeyGeneration) -> Result<(), Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.finish_rekey(epoch, account, generation).await
        })
        .await
    }
}
