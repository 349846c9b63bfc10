//! The statements that precede a friend request, a block or a join. Concurrent requests share each of them.

use super::Databases;
use super::shared_read::{Read, Rows, SharedRead};
use futures::future::BoxFuture;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::ConversationState;
use tim_core::id::{AccountId, ConversationId, Epoch};
use tim_store::{
    AccountRow, Database, ListEntry, ListedConversation, Listing, StoreError, account, load, roster,
};

/// Larger requests run alone.
const SHARED_KEYS_MAX: usize = 16;

/// An account's new entry, and whether it depends on the one before it.
type Addition = (AccountId, ListedConversation, bool);

/// The queues of one database.
#[derive(Debug)]
pub(super) struct Queues {
    accounts: SharedRead<AccountId, AccountRow>,
    states: SharedRead<ConversationId, ConversationState>,
    lengths: SharedRead<AccountId, u64>,
    /// Like a read, an addition is safe to repeat.
    additions: SharedRead<Addition, Listing>,
}

impl Default for Queues {
    fn default() -> Self {
        Self {
            accounts: SharedRead::new(SHARED_KEYS_MAX),
            states: SharedRead::new(SHARED_KEYS_MAX),
            lengths: SharedRead::new(SHARED_KEYS_MAX),
            additions: SharedRead::new(SHARED_KEYS_MAX),
        }
    }
}

fn add(database: Database, additions: Vec<(Addition, Epoch)>) -> BoxFuture<'static, Rows<Listing>> {
    let split = |((account, listed, needs_previous), epoch): (Addition, Epoch)| {
        (
            ListEntry {
                account,
                epoch,
                listed,
            },
            needs_previous,
        )
    };
    let (entries, needs_previous): (Vec<_>, Vec<_>) = additions.into_iter().map(split).unzip();
    Box::pin(async move { roster::list_dependent(&database, &entries, &needs_previous).await })
}

impl Databases {
    fn share<K: Clone + Send + 'static, T: Send + 'static>(
        &self,
        (database, keys): (Database, Vec<(K, Epoch)>),
        queue: fn(&Queues) -> &SharedRead<K, T>,
        statement: impl Read<K, T>,
    ) -> BoxFuture<'static, Rows<T>> {
        let queues = self.queues(database.name());
        Box::pin(async move {
            let queue = queue(&queues.relationships);
            queue.run(Duration::ZERO, database, keys, statement).await
        })
    }

    /// Returns an account's row.
    #[crate::boxed]
    pub async fn account_row(&self, account: &AccountId) -> Result<AccountRow, Report> {
        let read = |database: Database, keys: Vec<(AccountId, Epoch)>| {
            self.share(
                (database, keys),
                |queues| &queues.accounts,
                |database, keys| Box::pin(async move { account::find_many(&database, &keys).await }),
            )
        };
        let rows = self.of_each(std::slice::from_ref(account), AccountId::as_bytes, read);
        Ok(rows.await?.pop().unwrap_or(AccountRow::Missing))
    }

    /// Returns a conversation's state, for permission checks.
    #[crate::boxed]
    pub async fn conversation_state(
        &self,
        conversation: &ConversationId,
    ) -> Result<ConversationState, Report> {
        let states = self.conversation_states(std::slice::from_ref(conversation));
        Ok(states.await?.pop().unwrap_or_default())
    }

    /// [`Self::conversation_state`] for each conversation.
    #[crate::boxed]
    pub async fn conversation_states(
        &self,
        conversations: &[ConversationId],
    ) -> Result<Vec<ConversationState>, Report> {
        let read = |database: Database, keys: Vec<(ConversationId, Epoch)>| {
            self.share(
                (database, keys),
                |queues| &queues.states,
                |database, keys| Box::pin(async move { load::open_conversations(&database, &keys).await }),
            )
        };
        self.of_each(conversations, |id| &id.0[..], read).await
    }

    /// Returns an upper bound for the number of conversations in an account's list.
    #[crate::boxed]
    async fn list_length(&self, account: &AccountId) -> Result<u64, Report> {
        let read = |database: Database, keys: Vec<(AccountId, Epoch)>| {
            self.share(
                (database, keys),
                |queues| &queues.lengths,
                |database, keys| Box::pin(async move { roster::list_lengths(&database, &keys).await }),
            )
        };
        let lengths = self.of_each(std::slice::from_ref(account), AccountId::as_bytes, read);
        Ok(lengths.await?.pop().unwrap_or(0))
    }

    /// Returns `true` only if an account's list has fewer than `count` conversations. It can also return
    /// `false` for such a list, because it counts the rows of devices and deletions too, and does not count a
    /// list again that was cached with more.
    #[crate::boxed]
    pub async fn is_list_below(&self, account: &AccountId, count: usize) -> Result<bool, Report> {
        let cached = self.long_list(account);
        if cached.is_some_and(|(list, _)| list.ids().len() >= count) {
            return Ok(false);
        }
        Ok(self.list_length(account).await? < count as u64)
    }

    /// Adds a conversation to an account's list, durably.
    #[crate::boxed]
    pub async fn list_conversation(
        &self,
        account: &AccountId,
        listed: &ListedConversation,
    ) -> Result<Listing, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            let name = database.name().clone();
            let keys = vec![((account.clone(), listed.clone(), false), epoch)];
            let listing = self.shared_additions(database, keys).await?.pop();
            listing
                .unwrap_or(Ok(Listing::Listed))
                .map_err(|refused| StoreError::FenceRefused {
                    database: name,
                    slot: tim_core::placement::slot(account.as_bytes()),
                    refused,
                })
        })
        .await
    }

    /// Adds two entries, the second only if the first one's account is not deleted. In one database, they
    /// share a transaction.
    #[crate::boxed]
    pub async fn list_pair(
        &self,
        first: (AccountId, ListedConversation),
        second: (AccountId, ListedConversation),
    ) -> Result<Listing, Report> {
        let (name, epoch) = self.place(first.0.as_bytes());
        let (second_name, second_epoch) = self.place(second.0.as_bytes());
        if name == second_name {
            let keys = vec![
                ((first.0.clone(), first.1.clone(), false), epoch),
                ((second.0.clone(), second.1.clone(), true), second_epoch),
            ];
            let result = self
                .timed(&name, self.shared_additions(self.database(&name)?, keys))
                .await;
            self.note(&name, &result, true);
            // After a fence's refusal, they may be in different databases.
            if let Some(Ok(listing)) = result.map_err(|error| error.report())?.pop() {
                return Ok(listing);
            }
        }
        match self.list_conversation(&first.0, &first.1).await? {
            Listing::Listed => self.list_conversation(&second.0, &second.1).await,
            Listing::Deleted => Ok(Listing::Deleted),
        }
    }

    fn shared_additions(
        &self,
        database: Database,
        keys: Vec<(Addition, Epoch)>,
    ) -> BoxFuture<'static, Rows<Listing>> {
        self.share((database, keys), |queues| &queues.additions, add)
    }
}
