//! Conversations between addresses: the signed form of their events, and the host records that their logs
//! contain.
//!
//! | table | one row per | changes when |
//! |---|---|---|
//! | `tim_signed_event` | event, void or not | an erasure replaces the body with its proof, or retention deletes it |
//! | `tim_logged_record` | sender | an event carries a newer record |

use bytes::Bytes;
use tim_core::border::shipping::LogEvent;
use tim_core::conversation::EventRecord;
use tim_core::id::{ConversationId, Slot};
use tim_federation::{Body, ClusterId, Erasure, MessageGroup, Transfer};

use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, SIGNED_EVENT};
use crate::sql::error::StoreError;
use crate::sql::fence::Removal;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// How many of a group's events without a body are searched for a proof of erasure. The others may have
/// expired.
const PROOFS_SEARCHED: usize = 64;

/// A decrypted row of `tim_signed_event`.
#[derive(Debug)]
pub(crate) struct SignedRow {
    pub(crate) slot: Slot,
    pub(crate) conversation: RowKey,
    pub(crate) event: RowKey,
    pub(crate) group: MessageGroup,
    pub(crate) transfer: Transfer,
    /// The cluster that pays for a received event: this one if it hosts the sender. It follows the header,
    /// from feature level 3 on.
    pub(crate) charged_to: Option<ClusterId>,
    pub(crate) version: i64,
}

/// `keys` are the conversation, the event and its group.
pub(crate) fn place<'a>(column: &'static str, keys: &'a [&'a RowKey; 3]) -> Place<'a> {
    Place {
        table: &SIGNED_EVENT,
        column,
        keys,
    }
}

pub(crate) fn encode(database: &Database, row: &SignedRow) -> Result<entity::SignedEvent, StoreError> {
    let keys = [&row.conversation, &row.event, &row.group];
    let Transfer { header, body } = &row.transfer;
    let header = match row.charged_to {
        None => database.encrypt(place("header", &keys), header)?,
        peer => database.encrypt(place("header", &keys), &(header, peer))?,
    };
    Ok(entity::SignedEvent {
        slot: RowSlot(row.slot),
        conversation: KeyedId(row.conversation),
        event: KeyedId(row.event),
        message: KeyedId(row.group),
        erased: Flag(!matches!(body, Body::Present(_))),
        header,
        body: database.encrypt(place("body", &keys), body)?,
        version: row.version,
    })
}

pub(crate) fn decode(database: &Database, row: &entity::SignedEvent) -> Result<SignedRow, StoreError> {
    let conversation = row.conversation.0;
    let event = row.event.0;
    let group = row.message.0;
    let keys = [&conversation, &event, &group];
    let plain = database.open_sealed(place("header", &keys), row.header.clone())?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&SIGNED_EVENT);
    let transfer = Transfer {
        header: fields.required().map_err(undecodable)?,
        body: database.decrypt(place("body", &keys), row.body.clone())?,
    };
    Ok(SignedRow {
        slot: row.slot.0,
        conversation,
        event,
        group,
        transfer,
        charged_to: fields.added().map_err(undecodable)?,
        version: row.version,
    })
}

/// Decrypts the columns `event`, `message` and `header`.
pub(crate) fn decode_header(
    database: &Database,
    conversation: &RowKey,
    (event, group, sealed): (RowKey, MessageGroup, Sealed),
) -> Result<(RowKey, MessageGroup, Bytes), StoreError> {
    let header = database.decrypt(place("header", &[conversation, &event, &group]), sealed)?;
    Ok((event, group, header))
}

/// Returns a signed event as it is shipped.
pub(crate) fn log_event(
    database: &Database,
    conversation: &RowKey,
    record: EventRecord,
    header: (RowKey, MessageGroup, Sealed),
    body: Sealed,
) -> Result<LogEvent, StoreError> {
    let (event, group, header) = decode_header(database, conversation, header)?;
    let body = database.decrypt(place("body", &[conversation, &event, &group]), body)?;
    let submission = Transfer { header, body }.shipped(&record);
    Ok(LogEvent {
        submission: submission.map_err(|_| database.undecodable(&SIGNED_EVENT))?,
        seq: record.seq,
        heads: record.heads,
    })
}

/// Returns the proof that has replaced the bodies of a group, if a user has erased it.
pub(crate) async fn proof_of_erasure(
    transaction: &Transaction,
    conversation: &RowKey,
    group: &MessageGroup,
) -> Result<Option<Erasure>, StoreError> {
    let text = format!(
        "SELECT event, body FROM tim_signed_event WHERE conversation = ? AND message = ? AND erased = 1 \
         ORDER BY event LIMIT {PROOFS_SEARCHED}"
    );
    let values = params![conversation, group];
    let rows: Vec<(RowKey, Sealed)> = transaction.query(SIGNED_EVENT.select(), &text, values).await?;
    for (event, sealed) in rows {
        let body: Body = transaction
            .database
            .decrypt(place("body", &[conversation, &event, group]), sealed)?;
        if let Body::Erased(proof) = body
            && !proof.is_expiry()
        {
            return Ok(Some(proof));
        }
    }
    Ok(None)
}

/// Deletes the next page of a conversation's signed events.
pub(crate) async fn delete(
    transaction: &Transaction,
    conversation: &ConversationId,
) -> Result<Removal, StoreError> {
    let condition = "slot = ? AND conversation = ?";
    let values = transaction.conversation_key(conversation);
    let piece = transaction
        .read_where(&SIGNED_EVENT, condition, "event", values)
        .await?;
    transaction.delete_unchanged(&SIGNED_EVENT, &piece.rows).await?;
    Ok(if piece.last { Removal::Done } else { Removal::Some })
}
