//! Reads the annotations and latest edits of many messages, within a byte limit.
//!
//! It takes one query, and a second if a message was edited. Only a large value needs a query of its own.

use std::collections::HashMap;
use std::ops::Range;

use tim_core::conversation::{Annotations, Entry};
use tim_core::id::{ConversationId, Epoch, Seq, Slot};
use tim_core::placement;

use super::decrypt;
use crate::sql::admit::{Admitted, BY_SEQ};
use crate::sql::column::Sealed;
use crate::sql::decode::Length;
use crate::sql::entity::{self, ANNOTATION};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Content, MAX_ENTRIES, SMALL_BYTES};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The number of messages that are read whatever their size, as in a page of history.
const MESSAGES_MIN: usize = 2;

/// The edits of a message and the reactions to it. The default describes a message without any.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Annotated {
    pub annotations: Annotations,
    /// The entry with the current content, if the message was edited.
    pub edit: Option<Entry>,
}

impl Annotated {
    /// Returns the size of the edit and the reactions.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let reactions = self.annotations.reactions.values();
        let reactions: usize = reactions.map(|reaction| reaction.body.len()).sum();
        reactions + self.edit.as_ref().map_or(0, |edit| edit.body.len())
    }
}

/// The value of an annotation's row if it is small, and its length.
type SizedRow = (Option<Sealed>, Length);

/// All annotations in a range of one conversation's positions.
#[derive(Default)]
pub(crate) struct Prefetched {
    positions: Range<u64>,
    rows: HashMap<Seq, SizedRow>,
}

/// A message that is being read.
struct Message {
    id: ConversationId,
    slot: Slot,
    conversation: RowKey,
    seq: Seq,
    annotated: Annotated,
    /// The stored size of its annotations.
    bytes: usize,
}

impl Message {
    fn add_key(&self, keys: &mut KeyRows, index: usize, seq: Seq) {
        keys.row()
            .number(index as i64)
            .number(i64::from(self.slot.0))
            .bytes(&self.conversation)
            .number(signed(seq.0));
    }
}

/// Returns the annotations of messages, in order, with only the reactions that their rows list. Once
/// `max_bytes` are exceeded, the remaining results are `None`; the first two never are.
pub async fn read(
    database: &Database,
    messages: &[((ConversationId, Seq), Epoch)],
    max_bytes: usize,
) -> Result<Vec<Admitted<Option<Annotated>>>, StoreError> {
    database
        .read(async |transaction| {
            read_in(
                transaction,
                messages,
                max_bytes,
                MESSAGES_MIN,
                Prefetched::default(),
            )
            .await
        })
        .await
}

/// Reads at most `limit` annotations from the first position towards the second, before their messages are
/// known.
pub(crate) async fn prefetch(
    transaction: &Transaction,
    conversation: &ConversationId,
    positions: Option<(u64, u64)>,
    limit: u32,
) -> Result<Prefetched, StoreError> {
    let Some((first, mut last)) = positions else {
        return Ok(Prefetched::default());
    };
    let limit = limit.clamp(1, MAX_ENTRIES);
    let text = format!(
        "SELECT seq, CASE WHEN LENGTH(sealed) <= {SMALL_BYTES} THEN sealed END, LENGTH(sealed) FROM tim_annotation \
         WHERE slot = ? AND conversation = ? AND seq >= ? AND seq <= ? ORDER BY seq{} LIMIT ?",
        if first > last { " DESC" } else { "" },
    );
    let mut values = transaction.conversation_key(conversation);
    values.extend([first.min(last), first.max(last), limit.into()].map(|number| signed(number).into()));
    let rows: Vec<(Seq, SizedRow)> = transaction.query(ANNOTATION.select(), &text, values).await?;
    if let Some((seq, _)) = rows.get(limit as usize - 1) {
        last = seq.0;
    }
    Ok(Prefetched {
        positions: first.min(last)..first.max(last).saturating_add(1),
        rows: HashMap::from_iter(rows),
    })
}

/// The first `least` results are never `None`.
pub(crate) async fn read_in(
    transaction: &mut Transaction,
    wanted: &[((ConversationId, Seq), Epoch)],
    max_bytes: usize,
    least: usize,
    prefetched: Prefetched,
) -> Result<Vec<Admitted<Option<Annotated>>>, StoreError> {
    let mut messages = Vec::new();
    let mut uses = Vec::new();
    for ((id, seq), epoch) in wanted {
        let slot = placement::slot(&id.0);
        uses.push((slot, *epoch));
        messages.push(Message {
            id: *id,
            slot,
            conversation: transaction.database.keys().conversation(id),
            seq: *seq,
            annotated: Annotated::default(),
            bytes: 0,
        });
    }
    let (admitted, [rows]) = transaction
        .admit_and_read(&uses, Access::Read, |transaction, is_read| {
            let is_missing = |index: usize| !prefetched.positions.contains(&messages[index].seq.0);
            [annotation_query(transaction, &messages, &|index| {
                is_read(index) && is_missing(index)
            })]
        })
        .await?;
    let mut rows = HashMap::<usize, _>::from_iter(transaction.database.decode_all(&rows)?);
    for (index, message) in messages.iter().enumerate() {
        rows.extend(prefetched.rows.get(&message.seq).map(|row| (index, row.clone())));
    }
    rows.retain(|index, _| admitted[*index].is_ok());
    add_annotations(transaction, &mut messages, rows, max_bytes, least).await?;
    add_edits(transaction, &mut messages, max_bytes, least).await?;
    let mut found = messages.into_iter().map(|message| message.annotated);
    let result = |admitted: Admitted<()>| {
        let next = found.next();
        admitted.map(|()| next)
    };
    Ok(admitted.into_iter().map(result).collect())
}

fn annotation_query(
    transaction: &Transaction,
    messages: &[Message],
    is_read: &dyn Fn(usize) -> bool,
) -> Option<Query> {
    let mut keys = KeyRows::new();
    for (index, message) in messages.iter().enumerate().filter(|(index, _)| is_read(*index)) {
        message.add_key(&mut keys, index, message.seq);
    }
    Query::over(keys, ANNOTATION.select(), || {
        format!(
            "SELECT k.place, CASE WHEN LENGTH(a.sealed) <= {SMALL_BYTES} THEN a.sealed END, LENGTH(a.sealed) \
             FROM {keys} {join} tim_annotation a \
             ON a.slot = k.slot AND a.conversation = k.conversation AND a.seq = k.seq",
            keys = key_rows(transaction.engine(), &BY_SEQ),
            join = join(transaction.engine()),
        )
    })
}

/// Decodes the annotations, and drops the messages beyond the limit.
async fn add_annotations(
    transaction: &Transaction,
    messages: &mut Vec<Message>,
    mut rows: HashMap<usize, SizedRow>,
    max_bytes: usize,
    least: usize,
) -> Result<(), StoreError> {
    let mut count = 0;
    let mut bytes = 0;
    while count < messages.len() && (count < least || bytes <= max_bytes) {
        let message = &mut messages[count];
        let sealed = match rows.remove(&count) {
            Some((None, Length(bytes))) => {
                transaction.reserve(bytes).await?;
                large_annotations(transaction, message).await?
            }
            Some((small, _)) => small,
            None => None,
        };
        if let Some(sealed) = sealed {
            message.bytes = sealed.len();
            message.annotated.annotations =
                decrypt(&transaction.database, &message.conversation, message.seq, sealed)?;
        }
        count += 1;
        bytes += message.bytes;
    }
    messages.truncate(count);
    Ok(())
}

async fn large_annotations(
    transaction: &Transaction,
    message: &Message,
) -> Result<Option<Vec<u8>>, StoreError> {
    let key = (message.slot, message.conversation, signed(message.seq.0));
    Ok(transaction
        .find::<entity::Annotation>(key)
        .await?
        .map(|row| row.sealed))
}

/// Reads the latest edits, and drops the messages beyond the limit.
async fn add_edits(
    transaction: &Transaction,
    messages: &mut Vec<Message>,
    max_bytes: usize,
    least: usize,
) -> Result<(), StoreError> {
    let edit_of = |(index, message): (usize, &Message)| {
        let seq = message.annotated.annotations.latest_edit()?;
        Some((index, ((message.slot, message.conversation), seq)))
    };
    let (indexes, wanted): (Vec<_>, Vec<_>) = messages.iter().enumerate().filter_map(edit_of).unzip();
    let found = log::at(transaction, &wanted, Content::Small).await?;
    let mut rows: HashMap<_, _> = indexes.into_iter().zip(found).collect();
    let mut count = 0;
    let mut bytes = 0;
    while count < messages.len() && (count < least || bytes <= max_bytes) {
        let message = &mut messages[count];
        if let Some(sized) = rows.remove(&count).flatten() {
            let stored = transaction.stored_entry(&message.id, sized).await?;
            let entry =
                stored.map(|stored| transaction.database.decrypt_entry(&message.conversation, stored));
            let entry = entry.transpose()?;
            // An account deletion or a concurrent revocation may have erased it.
            message.annotated.edit = entry.filter(|entry| entry.kind.is_extension());
        }
        let edit_bytes = message.annotated.edit.as_ref().map_or(0, |edit| edit.body.len());
        count += 1;
        bytes += message.bytes + edit_bytes;
    }
    messages.truncate(count);
    Ok(())
}
