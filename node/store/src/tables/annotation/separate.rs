//! The reactions that have a row of their own in `tim_reaction`.
//!
//! A message's row lists its first few reactions, so most messages have none here. It only counts the others.
//! A writer loads those that it may change into the [`Annotations`], and [`write()`] takes them out again.

use std::collections::BTreeSet;

use tim_core::conversation::{
    Annotations, CountedAs, FIRST_REACTIONS, Reaction, ReactionCounts, UnlistedReaction,
};
use tim_core::id::{AccountId, Seq};

use super::AnnotationRow;
use crate::sql::admit::{BY_SEQ, ConversationKey};
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::damage::Damage;
use crate::sql::entity::{self, REACTION};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::model::Model as _;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::rows::MAX_PIECE_ROWS;
use crate::sql::seal::place;
use crate::sql::statement::{KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// A message's conversation and position.
pub(crate) type MessagePosition = (ConversationKey, Seq);

/// An account's new reaction, or `None` if it is erased.
type Change = (AccountId, Option<(Reaction, CountedAs)>);

/// Returns whether reactions may get rows of their own.
pub(crate) fn is_enabled(database: &Database) -> bool {
    database.features().level() >= ReactionCounts::LEVEL
}

/// The reactions to read for a message.
pub(crate) enum Whose {
    All,
    Accounts(BTreeSet<AccountId>),
}

/// The rows that were read for one message.
pub(crate) struct Fetched {
    message: MessagePosition,
    is_all: bool,
    /// The pseudonym and the value of each.
    rows: Vec<(RowKey, Sealed)>,
}

impl Fetched {
    /// Moves the reactions from the counts of `annotations` to its list, and returns them.
    pub(crate) fn list_in(
        self,
        database: &Database,
        annotations: &mut Annotations,
        damage: &mut Damage,
    ) -> Result<Vec<UnlistedReaction>, StoreError> {
        let mut found = Vec::with_capacity(self.rows.len());
        for (pseudonym, sealed) in self.rows {
            let decoded = decode(database, self.message, &pseudonym, sealed);
            if let Some(unlisted) = damage.pass(decoded)?.flatten() {
                annotations.list(unlisted.clone());
                found.push(unlisted);
            }
        }
        // A damaged row would otherwise stay in the counts.
        if self.is_all {
            annotations.unlisted = ReactionCounts::default();
        }
        Ok(found)
    }
}

/// Returns `None` for a row that was emptied instead of deleted. Encryption does not bind a value to its
/// message, so the value repeats the `seq`.
pub(crate) fn decode(
    database: &Database,
    ((_, conversation), seq): MessagePosition,
    pseudonym: &RowKey,
    sealed: Sealed,
) -> Result<Option<UnlistedReaction>, StoreError> {
    let fields: Option<(Seq, AccountId, Reaction, Option<Seq>, CountedAs)> =
        database.decrypt(place(&REACTION, &[&conversation, pseudonym]), sealed)?;
    let Some((message, account, mut reaction, entry, counted_as)) = fields else {
        return Ok(None);
    };
    if message != seq {
        return Err(database.corrupt(&REACTION, "the value belongs to another message"));
    }
    reaction.seq = entry;
    Ok(Some(UnlistedReaction {
        account,
        reaction,
        counted_as,
    }))
}

/// Returns a row with version 0.
fn encode(
    database: &Database,
    row: &AnnotationRow,
    (account, new): &Change,
) -> Result<entity::Reaction, StoreError> {
    let pseudonym = database.keys().pseudonym(&row.conversation, account);
    // An emptied row is encrypted too. Backups and repartitions would take an empty value for damage.
    let fields = new
        .as_ref()
        .map(|(reaction, counted_as)| (row.seq, account, reaction, reaction.seq, counted_as));
    let sealed = database.encrypt(place(&REACTION, &[&row.conversation, &pseudonym]), &fields)?;
    Ok(entity::Reaction {
        slot: RowSlot(row.slot),
        conversation: KeyedId(row.conversation),
        seq: signed(row.seq.0),
        pseudonym: KeyedId(pseudonym),
        sealed,
        version: 0,
    })
}

/// Reads reactions to many messages, with one statement for each kind of [`Whose`]. Returns one result per
/// message, in order.
#[tim_macros::boxed]
pub(crate) async fn fetch(
    transaction: &Transaction,
    wanted: &[(MessagePosition, Whose)],
) -> Result<Vec<Fetched>, StoreError> {
    let mut fetched = Vec::with_capacity(wanted.len());
    let mut whole = KeyRows::new();
    let mut single = Vec::new();
    for (index, (message, whose)) in wanted.iter().enumerate() {
        let ((slot, conversation), seq) = *message;
        match whose {
            Whose::All => {
                whole
                    .row()
                    .number(index as i64)
                    .number(i64::from(slot.0))
                    .bytes(&conversation)
                    .number(signed(seq.0));
            }
            Whose::Accounts(accounts) => {
                for account in accounts {
                    let pseudonym = transaction.database.keys().pseudonym(&conversation, account);
                    single.push((index, (slot, conversation, signed(seq.0), pseudonym)));
                }
            }
        }
        fetched.push(Fetched {
            message: *message,
            is_all: matches!(whose, Whose::All),
            rows: Vec::new(),
        });
    }
    let query = Query::over(whole, REACTION.select(), || {
        format!(
            "SELECT k.place, r.pseudonym, r.sealed FROM {keys} {join} tim_reaction r \
             ON r.slot = k.slot AND r.conversation = k.conversation AND r.seq = k.seq",
            keys = key_rows(transaction.engine(), &BY_SEQ),
            join = join(transaction.engine()),
        )
    });
    let rows: Vec<(usize, RowKey, Sealed)> = transaction.fetch(query).await?;
    for (index, pseudonym, sealed) in rows {
        fetched[index].rows.push((pseudonym, sealed));
    }
    for chunk in single.chunks(MAX_PIECE_ROWS) {
        let keys = Vec::from_iter(chunk.iter().map(|(_, key)| *key));
        let rows = transaction.find_all::<entity::Reaction>(&keys).await?;
        for (index, key) in chunk {
            if let Some(row) = rows.get(key) {
                fetched[*index].rows.push((row.pseudonym.0, row.sealed.clone()));
            }
        }
    }
    Ok(fetched)
}

/// Adds reactions to a row that was just decoded. It runs no statement if the row lists all of them.
pub(crate) async fn load(
    transaction: &Transaction,
    row: &mut AnnotationRow,
    whose: Whose,
    damage: &mut Damage,
) -> Result<(), StoreError> {
    if row.annotations.unlisted.is_empty() {
        return Ok(());
    }
    let wanted = [(((row.slot, row.conversation), row.seq), whose)];
    for fetched in fetch(transaction, &wanted).await? {
        row.separate = fetched.list_in(&transaction.database, &mut row.annotations, damage)?;
    }
    Ok(())
}

/// Moves the loaded reactions of a row back to its counts, and returns those that have changed. With
/// `limits_list`, all but the first few of the listed ones move too.
fn unlist(database: &Database, row: &mut AnnotationRow, limits_list: bool) -> Vec<Change> {
    let Annotations {
        reactions, unlisted, ..
    } = &mut row.annotations;
    let mut changes = Vec::new();
    let mut new = Vec::new();
    // The unchanged ones are counted first, because they decide which texts have a count.
    for stored in std::mem::take(&mut row.separate) {
        match reactions.remove(&stored.account) {
            Some(reaction) if reaction == stored.reaction => unlisted.restore(stored.counted_as),
            Some(reaction) => new.push((stored.account, reaction)),
            None => changes.push((stored.account, None)),
        }
    }
    if limits_list && reactions.len() > FIRST_REACTIONS {
        let mut listed = Vec::from_iter(std::mem::take(reactions));
        listed.sort_by_key(|(_, reaction)| reaction.timestamp_ns);
        new.extend(listed.drain(FIRST_REACTIONS..));
        reactions.extend(listed);
    }
    for (account, reaction) in new {
        let counted_as = unlisted.add(database.reaction_text(&reaction.body));
        changes.push((account, Some((reaction, counted_as))));
    }
    changes
}

/// Writes the changed reactions of `rows`, and leaves in each what its message's row stores.
#[tim_macros::boxed]
pub(super) async fn write(
    transaction: &mut Transaction,
    rows: &mut [AnnotationRow],
    limits_lists: bool,
) -> Result<(), StoreError> {
    let mut changed = Vec::new();
    for row in rows {
        if row.annotations.is_empty() && !row.separate.is_empty() && transaction.may_delete(row.slot) {
            delete_of(transaction, ((row.slot, row.conversation), row.seq)).await?;
            continue;
        }
        for change in unlist(&transaction.database, row, limits_lists) {
            // Where a repartition prevents deletions, an empty row stays until retention removes it.
            let is_deleted = change.1.is_none() && transaction.may_delete(row.slot);
            changed.push((encode(&transaction.database, row, &change)?, is_deleted));
        }
    }
    if changed.is_empty() {
        return Ok(());
    }
    let mut deleted = Vec::new();
    let mut updated = Vec::new();
    // A reaction that seems new may have an emptied row, whose version the new one must exceed.
    for chunk in changed.chunks(MAX_PIECE_ROWS) {
        let keys = Vec::from_iter(chunk.iter().map(|(row, _)| row.key()));
        let stored = transaction.find_all::<entity::Reaction>(&keys).await?;
        for (row, is_deleted) in chunk {
            let mut row = row.clone();
            row.version = stored.get(&row.key()).map_or(0, |old| old.version);
            if *is_deleted {
                deleted.push(row);
            } else {
                updated.push(row);
            }
        }
    }
    transaction.delete_all(deleted).await?;
    transaction.update(updated).await
}

/// Deletes the reactions to one message.
pub(crate) async fn delete_of(
    transaction: &Transaction,
    ((slot, conversation), seq): MessagePosition,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND seq = ?";
    let values = params![slot, conversation, seq];
    transaction
        .delete_where(&REACTION, condition, values)
        .await
        .map(drop)
}

/// Deletes the reactions to a conversation's messages up to `seq`.
pub(crate) async fn delete_through(
    transaction: &Transaction,
    (slot, conversation): ConversationKey,
    seq: i64,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND seq <= ?";
    let values = params![slot, conversation, seq];
    transaction
        .delete_where(&REACTION, condition, values)
        .await
        .map(drop)
}
