//! End-to-end encryption keys: those of accounts, and the grants and member lists of conversations.

use super::Databases;
use super::forward::forward;
use bytes::Bytes;
use tim_catalogue::Report;
use tim_core::account_keys::{AccountKeys, KeyGeneration, KeysUpdate};
use tim_core::conversation::MemberList;
use tim_core::id::{AccountId, ConversationId, DatabaseName};
use tim_store::{Grant, PutKeys};

forward! {
    pub fn account_keys(account: &AccountId) -> Option<AccountKeys> => read(account.as_bytes());
    pub fn key_records(accounts: &[AccountId]) -> Vec<Option<Bytes>> => each(AccountId::as_bytes);
    pub fn put_account_keys(account: &AccountId, update: &KeysUpdate) -> PutKeys => write(account.as_bytes());
    pub fn grants(conversation: &ConversationId, recipient: &AccountId, sessions: &[(AccountId, String)])
        -> Vec<Grant> => read(&conversation.0);
    pub fn member_list(conversation: &ConversationId) -> Option<MemberList> => read(&conversation.0);
    pub fn pending_rekeys(name: &DatabaseName) -> Vec<(AccountId, KeyGeneration)> => read_database;
    pub fn finish_rekey(account: &AccountId, generation: KeyGeneration) -> () => write(account.as_bytes());
}

impl Databases {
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
}
