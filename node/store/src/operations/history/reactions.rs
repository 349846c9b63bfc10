//! Reads the reactions that a message's row only counts.

use std::collections::BTreeMap;

use tim_core::conversation::{Annotations, Reaction, UnlistedReaction};
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, Seq};
use tim_core::inbox::Visibility;

use super::annotated::select_messages;
use crate::sql::admit::ConversationKey;
use crate::sql::damage::Damage;
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::Content;
use crate::sql::param::params;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::annotation;
use crate::tables::annotation::separate::{self, Whose};

/// The position after a page of reactions. It is a keyed hash, which names no account.
pub type ReactionCursor = [u8; 16];

/// Some of the reactions to one message, including removed ones.
#[derive(Debug)]
pub struct ReactionPage {
    pub reactions: Vec<(AccountId, Reaction)>,
    /// Set if more follow.
    pub next: Option<ReactionCursor>,
}

/// Returns up to `limit` reactions to the message `mid`, or `None` unless that is visible. Their order has no
/// meaning, but an account keeps its place in it.
pub async fn reaction_page(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    visibility: &Visibility,
    mid: Mid,
    after: Option<ReactionCursor>,
    limit: usize,
) -> Result<Option<ReactionPage>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let mut found =
                select_messages(transaction, conversation, visibility, &[mid], Content::None).await?;
            let Some((_, message)) = found.pop() else {
                return Ok(None);
            };
            let key = database.key_of(conversation);
            let page = page_in(transaction, key, message.seq, after.unwrap_or_default(), limit);
            page.await.map(Some)
        })
        .await
}

#[tim_macros::boxed]
async fn page_in(
    transaction: &Transaction,
    key: ConversationKey,
    seq: Seq,
    after: RowKey,
    limit: usize,
) -> Result<ReactionPage, StoreError> {
    let database = &transaction.database;
    // The message's row is read first, because a reaction can move from there to a row of its own.
    let listed = transaction.find::<entity::Annotation>((key.0, key.1, signed(seq.0)));
    let clauses = "slot = ? AND conversation = ? AND seq = ? AND pseudonym > ? ORDER BY pseudonym LIMIT ?";
    let values = params![key.0, key.1, seq, after, limit as i64 + 1];
    let own_rows = transaction.find_where::<entity::Reaction>(clauses, values);
    let (listed, own_rows) = transaction.together(listed, own_rows).await?;
    let mut found = BTreeMap::new();
    if let Some(row) = listed {
        for (account, reaction) in annotation::decode_row(database, row)?.annotations.reactions {
            let pseudonym = database.keys().pseudonym(&key.1, &account);
            if pseudonym > after {
                found.insert(pseudonym, Some((account, reaction)));
            }
        }
    }
    let mut damage = Damage::default();
    for row in own_rows {
        let decoded = separate::decode(database, (key, seq), &row.pseudonym.0, row.sealed);
        let unlisted = damage.pass(decoded)?.flatten();
        // An emptied or damaged row still takes its place in the page, so that paging passes it.
        let known = found.entry(row.pseudonym.0).or_default();
        if let Some(unlisted) = unlisted {
            *known = Some((unlisted.account, unlisted.reaction));
        }
    }
    damage.report(database, key);
    let mut next = None;
    if found.len() > limit {
        next = found.keys().take(limit).next_back().copied();
    }
    Ok(ReactionPage {
        reactions: found.into_values().take(limit).flatten().collect(),
        next,
    })
}

/// Returns an account's reaction to each of `messages`, if that has a row of its own.
pub async fn unlisted_reactions(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    account: &AccountId,
    messages: &[Seq],
) -> Result<Vec<Option<UnlistedReaction>>, StoreError> {
    let key = database.key_of(conversation);
    let own = |seq: &Seq| ((key, *seq), Whose::Accounts([account.clone()].into()));
    let wanted = Vec::from_iter(messages.iter().map(own));
    let fetched = database.read(async |transaction| {
        transaction
            .admit_one(&conversation.0, epoch, Access::Read)
            .await?;
        separate::fetch(transaction, &wanted).await
    });
    let fetched = fetched.await?;
    let mut damage = Damage::default();
    let mut found = Vec::with_capacity(messages.len());
    for one in fetched {
        found.push(
            one.list_in(database, &mut Annotations::default(), &mut damage)?
                .pop(),
        );
    }
    damage.report(database, key);
    Ok(found)
}
