//! Repeats a logged withdrawal, unless the database has it or something later.

use tim_core::conversation::{ConversationState, MemberState};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, Epoch};
use tim_core::invitation_code::Code;
use tim_core::mailbox::{Context, Operation};
use tim_core::placement;
use tim_core::withdrawal::ConversationWithdrawal;

use super::{Deleted, Withdrawal, conversation, replicated};
use crate::operations::account;
use crate::sql::admit::Admitted;
use crate::sql::column::Flag;
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::deletion::Deletion;
use crate::tables::ids::MemberStateId;
use crate::tables::token::{self, BOT_WEBHOOKS_ID, BotWebhook};
use crate::tables::{self, account_row, block, expiring_record, mailbox, member_state, push};

/// Repeats a withdrawal, except [`Withdrawal::Traces`], which needs the account's database too. `is_missing`
/// says that it is newer than the time up to which the database is known to be intact. Safe to repeat.
#[tim_macros::boxed]
pub async fn replay(
    database: &Database,
    epoch: Epoch,
    withdrawal: &Withdrawal,
    is_missing: bool,
    mailboxes: &Context,
) -> Result<(), StoreError> {
    let admitted = match withdrawal {
        Withdrawal::Traces(..) => Vec::new(),
        Withdrawal::Conversation(record) => {
            return replay_conversation(database, epoch, std::slice::from_ref(record.as_ref())).await;
        }
        Withdrawal::Devices(id, withdrawn) => {
            account::change_devices::<()>(database, epoch, id, &|list, _| list.repeat_withdrawal(withdrawn))
                .await?;
            Vec::new()
        }
        Withdrawal::Concealed {
            conversation,
            account,
            newest_ns,
            state,
        } => conceal(database, epoch, (conversation, account), *newest_ns, state).await?,
        Withdrawal::Code { list, hash, used } => {
            let change = |mut codes: Vec<Code>| {
                codes.retain(|code| code.hash != *hash || used.is_some());
                for code in codes.iter_mut().filter(|code| code.hash == *hash) {
                    code.used = code.used.max(used.unwrap_or(0));
                }
                codes
            };
            token::change_items(database, epoch, list, &change).await?;
            Vec::new()
        }
        Withdrawal::BotWebhook(bot, secret) => {
            let change = |mut webhooks: Vec<(AccountId, BotWebhook)>| {
                webhooks.retain(|(id, hook)| id != bot || placement::hash(hook.secret.as_bytes()) != *secret);
                webhooks
            };
            token::change_items(database, epoch, BOT_WEBHOOKS_ID, &change).await?;
            Vec::new()
        }
        Withdrawal::Mailbox(id) => {
            let changes = [((*id, Operation::Delete), epoch)];
            let outcomes = mailbox::change(database, &changes, mailboxes, None).await?;
            outcomes.into_iter().map(|one| one.map(drop)).collect()
        }
        Withdrawal::CreationRecord { id, created_ns } => {
            return expiring_record::repeat_dismissal(database, epoch, id, *created_ns).await;
        }
        _ => {
            let repeated = database.transact(Access::Write, async |transaction| {
                repeat_in(transaction, epoch, withdrawal, is_missing).await
            });
            return repeated.await;
        }
    };
    let admitted: Admitted<()> = admitted.into_iter().collect();
    admitted.map_err(|refused| StoreError::FenceRefused {
        database: database.name().clone(),
        slot: withdrawal.slot(),
        refused,
    })
}

/// Repeats commits in one conversation, all in one transaction. Safe to repeat.
#[tim_macros::boxed]
pub async fn replay_conversation(
    database: &Database,
    epoch: Epoch,
    records: &[ConversationWithdrawal],
) -> Result<(), StoreError> {
    let repeated = database.transact(Access::Write, async |transaction| {
        repeat_commits(transaction, epoch, records).await
    });
    repeated.await
}

#[tim_macros::boxed]
async fn repeat_commits(
    transaction: &mut Transaction,
    epoch: Epoch,
    records: &[ConversationWithdrawal],
) -> Result<(), StoreError> {
    if let Some(first) = records.first() {
        transaction
            .admit_one(&first.conversation.0, epoch, Access::Write)
            .await?;
    }
    for record in records {
        conversation::repeat(transaction, record).await?;
    }
    Ok(())
}

/// Finishes the replay of a commit in a replicated conversation, once its events have had time to return.
/// Returns whether the peers have, or will get, all of its withdrawals. Safe to repeat at any later time.
#[tim_macros::boxed]
pub async fn settle_conversation(
    database: &Database,
    epoch: Epoch,
    record: &ConversationWithdrawal,
) -> Result<bool, StoreError> {
    let Some(events) = &record.replicated else {
        return Ok(true);
    };
    let settled = database.transact(Access::Write, async |transaction| {
        transaction
            .admit_one(&record.conversation.0, epoch, Access::Write)
            .await?;
        replicated::settle(transaction, record, events).await
    });
    settled.await
}

/// Returns the timestamp of a conversation's newest entry, or 0.
#[tim_macros::boxed]
pub async fn newest_ns(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<i64, StoreError> {
    let stored = state_of(database, epoch, conversation).await?;
    Ok(stored.map_or(0, |stored| stored.last_timestamp_ns))
}

#[tim_macros::boxed]
async fn state_of(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Option<ConversationState>, StoreError> {
    let stored = database.transact(Access::Write, async |transaction| {
        transaction
            .admit_one(&conversation.0, epoch, Access::Write)
            .await?;
        tables::conversation::lock(transaction, conversation).await
    });
    Ok(stored.await?.map(|(state, _)| state))
}

#[tim_macros::boxed]
async fn repeat_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    withdrawal: &Withdrawal,
    is_missing: bool,
) -> Result<(), StoreError> {
    let id: &[u8] = match withdrawal {
        Withdrawal::Access(access) => access.account.as_bytes(),
        Withdrawal::Block { account, .. }
        | Withdrawal::Keys(account, _)
        | Withdrawal::Deletion(Deleted { account, .. })
        | Withdrawal::Push { account, .. } => account.as_bytes(),
        Withdrawal::Token {
            slot, key, version, ..
        } => {
            transaction.admit_slot(*slot, epoch, Access::Write).await?;
            let row = transaction.lock::<entity::Token>((*slot, *key)).await?;
            let ended = row.filter(|row| row.version < *version).map(|row| entity::Token {
                expires_ms: 0,
                used: Flag(true),
                version: *version,
                ..row
            });
            return transaction.upsert(Vec::from_iter(ended)).await;
        }
        _ => return Ok(()),
    };
    transaction.admit_one(id, epoch, Access::Write).await?;
    match withdrawal {
        Withdrawal::Access(access) => account::repeat_revocation(transaction, access).await,
        Withdrawal::Block {
            account,
            until_ms,
            version,
        } => {
            let key = (placement::slot(id), transaction.database.keys().account(account));
            let row = transaction.lock::<entity::AccountBlock>(key).await?;
            if row.is_none_or(|row| row.version < *version) {
                block::write(transaction, account, *until_ms, *version).await?;
            }
            Ok(())
        }
        Withdrawal::Keys(id, keys) => account::repeat_keys(transaction, id, keys).await,
        Withdrawal::Deletion(deleted) => repeat_deletion(transaction, deleted, is_missing).await,
        Withdrawal::Push {
            account,
            class,
            registered_ms,
        } => push::remove_older(transaction, account, *class, *registered_ms).await,
        _ => Ok(()),
    }
}

/// An external user's ID can return after its deletion, with or without a row.
async fn repeat_deletion(
    transaction: &mut Transaction,
    deleted: &Deleted,
    is_missing: bool,
) -> Result<(), StoreError> {
    let stored = account_row::find(transaction, &deleted.account, transaction.row_lock()).await?;
    if stored.is_some_and(|stored| stored.account.created_ns / 1_000_000 > deleted.begun_ms) {
        return Ok(());
    }
    let begun = account::begin_deletion_in(transaction, &deleted.repeated(), is_missing, None).await;
    begun.map(drop)
}

impl Deleted {
    #[must_use]
    pub fn of(deletion: &Deletion) -> Self {
        Self {
            account: deletion.account.clone(),
            begun_ms: deletion.begun_ms,
            sent: deletion.sent,
            is_lost: deletion.is_lost,
        }
    }

    /// Returns the task that repeats it. Its webhooks have been sent.
    #[must_use]
    pub fn repeated(&self) -> Deletion {
        Deletion {
            account: self.account.clone(),
            begun_ms: self.begun_ms,
            sent: self.sent,
            foreign: true,
            is_lost: self.is_lost,
        }
    }
}

/// A conversation with a later entry has the change, or has numbered other messages alike.
#[tim_macros::boxed]
async fn conceal(
    database: &Database,
    epoch: Epoch,
    (conversation, account): (&ConversationId, &AccountId),
    newest_ns: i64,
    state: &[u8],
) -> Result<Vec<Admitted<()>>, StoreError> {
    let stored = state_of(database, epoch, conversation).await?;
    let stored = stored.filter(|stored| stored.last_timestamp_ns <= newest_ns);
    let Some((stored, state)) = stored.zip(MemberState::decode(state)) else {
        return Ok(Vec::new());
    };
    let id = MemberStateId {
        conversation: *conversation,
        account: account.clone(),
    };
    let states = [(
        (id, state.concealed_through(stored.head, stored.last_timestamp_ns)),
        epoch,
    )];
    let outcomes = member_state::merge(database, DataCenterNumber(0), &states).await?;
    Ok(outcomes.into_iter().map(|one| one.map(drop)).collect())
}
