//! End-to-end encryption keys: those of accounts, and the grants and member lists of conversations.

use super::Databases;
use super::forward::forward;
use bytes::Bytes;
use tim_catalogue::Report;
use tim_core::account_keys::{AccountKeys, KeyGeneration, KeysUpdate};
use tim_core::conversation::MemberList;
use tim_core::id::{AccountId, ConversationId, DatabaseName};
use tim_store::job::{KeyCursor, Scanned};
use tim_store::{Grant, PutKeys, account, grant, load};

forward! {
    pub fn account_keys(account: &AccountId) -> Option<AccountKeys>
        => account::keys, read(account.as_bytes());
    pub fn key_records(accounts: &[AccountId]) -> Vec<Option<Bytes>>
        => account::key_records, each(AccountId::as_bytes);
    pub fn put_account_keys(account: &AccountId, update: &KeysUpdate) -> PutKeys
        => account::put_keys, write(account.as_bytes());
    pub fn grants(conversation: &ConversationId, recipient: &AccountId, sessions: &[(AccountId, String)])
        -> Vec<Grant> => grant::list, read(&conversation.0);
    pub fn member_list(conversation: &ConversationId) -> Option<MemberList>
        => grant::member_list, read(&conversation.0);
    pub fn pending_rekeys(name: &DatabaseName, after: Option<KeyCursor>)
        -> Vec<Scanned<(AccountId, KeyGeneration)>> => account::pending_rekeys, read_database;
    pub fn finish_rekey(account: &AccountId, generation: KeyGeneration) -> ()
        => account::finish_rekey, write(account.as_bytes());
}

impl Databases {
    /// Returns a conversation's key epoch, which is 0 unless it is encrypted.
    #[crate::boxed]
    pub async fn key_epoch(&self, conversation: &ConversationId) -> Result<u64, Report> {
        let states = self.of_each(
            std::slice::from_ref(conversation),
            |conversation| &conversation.0[..],
            |database, asked| async move { load::open_conversations(&database, &asked).await },
        );
        Ok(states.await?.pop().map_or(0, |state| state.key_epoch))
    }
}
