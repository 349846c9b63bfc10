//! Conversations between addresses: the signed form of their events, and the host records that their logs contain.
//!
//! | table | one row per | changes when |
//! |---|---|---|
//! | `tim_signed_event` | event, void or not | an erasure replaces the body with its proof, or retention deletes it |
//! | `tim_logged_record` | sender | an event carries a newer record |

use std::sync::Arc;

use bytes::Bytes;
use sea_orm::QueryResult;
use tim_core::border::shipping::LogEvent;
use tim_core::conversation::{ConversationState, EventRecord, EventRef};
use tim_core::id::{ConversationId, Epoch, Seq, Slot};
use tim_federation::{Body, ClusterId, Conversation, Erasure, Identity, MessageGroup, Transfer};

use super::usage::UsageChanges;
use crate::admit::Admitted;
use crate::contents::Fields;
use crate::erase::Removal;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::read;
use crate::schema::SIGNED_EVENT;
use crate::seal::Place;
use crate::statement::{Cell, KeyRows, Row};
use crate::store::{Database, Store};
use crate::transaction::{Transaction, summary};

// Indexes into the columns of `SIGNED_EVENT`.
const CONVERSATION: usize = 1;
const EVENT_ID: usize = 2;
const GROUP: usize = 3;
const ERASED: usize = 4;
const HEADER: usize = 5;
const BODY: usize = 6;
const VERSION: usize = 7;

/// How many of a group's events without a body are searched for a proof of erasure. The others may have expired.
const PROOFS_SEARCHED: usize = 64;

/// The extent of a signed log.
#[derive(Debug, Clone)]
pub struct SignedLog {
    pub name: Conversation,
    /// Its newest entry.
    pub head: Seq,
    /// The events that no other event depends on.
    pub heads: Vec<EventRef>,
}

/// A decrypted row of `tim_signed_event`.
#[derive(Debug)]
pub(crate) struct SignedRow {
    pub(crate) slot: Slot,
    pub(crate) conversation: RowKey,
    pub(crate) event: RowKey,
    pub(crate) group: MessageGroup,
    pub(crate) transfer: Transfer,
    /// The cluster that pays for a received event: this one if it hosts the sender. It follows the header, from feature level 3 on.
    pub(crate) charged_to: Option<ClusterId>,
    pub(crate) version: i64,
}

/// `keys` are the conversation, the event and its group.
fn place<'a>(column: &'static str, keys: &'a [&'a RowKey; 3]) -> Place<'a> {
    Place {
        table: &SIGNED_EVENT,
        column,
        keys,
    }
}

impl Store {
    /// Lets all databases sign and admit events. Call it before the first commit; later calls have no effect.
    pub fn set_federation(&self, identity: Identity) {
        self.shared.federation.get_or_init(|| Arc::new(identity));
    }

    /// Returns this cluster's identity, or `None` without federation.
    #[must_use]
    pub fn federation(&self) -> Option<&Identity> {
        self.shared.federation.get().map(Arc::as_ref)
    }
}

impl Database {
    /// Returns this cluster's identity, or `None` without federation.
    #[must_use]
    pub fn federation(&self) -> Option<Arc<Identity>> {
        self.inner.shared.federation.get().cloned()
    }

    /// Returns the origin of this cluster's events, if it has data centres or federates.
    pub(crate) fn own_origin(&self) -> Option<tim_core::id::DataCenterNumber> {
        let federated = self.federation().map(|identity| identity.cluster().number());
        federated.or_else(|| self.topology().map(|topology| topology.own))
    }

    /// Returns whether federation is configured.
    #[must_use]
    pub fn is_federated(&self) -> bool {
        self.inner.shared.federation.get().is_some()
    }

    /// Returns the extent of each conversation's log, or `None` if it has no signed event.
    pub async fn signed_logs(
        &self,
        conversations: &[(ConversationId, Epoch)],
    ) -> Result<Vec<Admitted<Option<SignedLog>>>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.signed_logs(conversations).await
        })
        .await
    }

    pub(crate) fn signed_event_row(&self, row: &SignedRow) -> Result<Row, StoreError> {
        let (keys, Transfer { header, body }) = ([&row.conversation, &row.event, &row.group], &row.transfer);
        let header = match row.charged_to {
            None => self.encrypt(place("header", &keys), header)?,
            peer => self.encrypt(place("header", &keys), &(header, peer))?,
        };
        Ok(vec![
            Cell::Number(i64::from(row.slot.0)),
            Cell::bytes(&row.conversation),
            Cell::bytes(&row.event),
            Cell::bytes(&row.group),
            Cell::Number(i64::from(!matches!(body, Body::Present(_)))),
            Cell::Bytes(header),
            Cell::Bytes(self.encrypt(place("body", &keys), body)?),
            Cell::Number(row.version),
        ])
    }

    pub(crate) fn signed_row(&self, row: &Row) -> Result<SignedRow, StoreError> {
        let key = |column: usize| {
            RowKey::try_from(row[column].as_bytes()).map_err(|_| self.damaged(SIGNED_EVENT.name))
        };
        let (conversation, event, group) = (key(CONVERSATION)?, key(EVENT_ID)?, key(GROUP)?);
        let keys = [&conversation, &event, &group];
        let plain = self.open_sealed(place("header", &keys), row[HEADER].as_bytes().to_vec())?;
        let (mut fields, undecodable) = (Fields(&plain), |_| self.undecodable(&SIGNED_EVENT));
        let transfer = Transfer {
            header: fields.required().map_err(undecodable)?,
            body: self.decrypt(place("body", &keys), row[BODY].as_bytes().to_vec())?,
        };
        Ok(SignedRow {
            slot: Slot(row[0].as_number() as u32),
            conversation,
            event,
            group,
            transfer,
            charged_to: fields.added().map_err(undecodable)?,
            version: row[VERSION].as_number(),
        })
    }

    /// Reads `event`, `message` and `header` from `column` on. Returns the event's ID, its group and its signed header.
    pub(crate) fn signed_header(
        &self,
        conversation: &RowKey,
        row: &QueryResult,
        column: usize,
    ) -> Result<(RowKey, MessageGroup, Bytes), StoreError> {
        let error = |error| self.error(error);
        let event = read::key(row, column).map_err(error)?;
        let group = read::key(row, column + 1).map_err(error)?;
        let sealed = row.try_get_by_index(column + 2).map_err(error)?;
        let header = self.decrypt(place("header", &[conversation, &event, &group]), sealed)?;
        Ok((event, group, header))
    }

    /// Reads `event`, `message`, `header` and `body` from `column` on.
    pub(super) fn signed_log_event(
        &self,
        conversation: &RowKey,
        record: EventRecord,
        row: &QueryResult,
        column: usize,
    ) -> Result<LogEvent, StoreError> {
        let (event, group, header) = self.signed_header(conversation, row, column)?;
        let sealed = row
            .try_get_by_index(column + 3)
            .map_err(|error| self.error(error))?;
        let body = self.decrypt(place("body", &[conversation, &event, &group]), sealed)?;
        let submission = Transfer { header, body }.shipped(&record);
        Ok(LogEvent {
            submission: submission.map_err(|_| self.undecodable(&SIGNED_EVENT))?,
            seq: record.seq,
            heads: record.heads,
        })
    }
}

impl Transaction {
    async fn signed_logs(
        &mut self,
        conversations: &[(ConversationId, Epoch)],
    ) -> Result<Vec<Admitted<Option<SignedLog>>>, StoreError> {
        let logs = self.logs(conversations.to_vec()).await?;
        let keys: Vec<RowKey> = logs
            .iter()
            .map(|log| log.as_ref().map(|log| log.key).unwrap_or_default())
            .collect();
        let (mut states, mut rooms) = (Vec::with_capacity(logs.len()), KeyRows::new());
        for (index, log) in logs.into_iter().enumerate() {
            states.push(match log {
                Err(refusal) => Err(refusal),
                Ok(log) => {
                    let replica = log.replica?;
                    if replica.as_ref().is_some_and(|replica| replica.parties.is_none()) {
                        let row = rooms.row().number(index as i64);
                        row.number(i64::from(log.slot.0)).bytes(&log.key);
                    }
                    Ok(ConversationState {
                        head: log.head,
                        replica: replica.map(Arc::new),
                        ..ConversationState::default()
                    })
                }
            });
        }
        for (index, room) in self.rooms_by(rooms, |index| keys[index]).await? {
            if let Ok(state) = &mut states[index] {
                state.room = Some(Arc::new(room));
            }
        }
        let extent = |state: ConversationState| {
            Some(SignedLog {
                name: Conversation::of(&state)?,
                head: state.head,
                heads: state.replica?.heads.clone(),
            })
        };
        Ok(states.into_iter().map(|state| state.map(extent)).collect())
    }

    /// Returns the proof that has replaced the bodies of a group, if a user has erased it.
    pub(crate) async fn proof_of_erasure(
        &self,
        conversation: &RowKey,
        group: &MessageGroup,
    ) -> Result<Option<Erasure>, StoreError> {
        let text = format!(
            "SELECT event, body FROM tim_signed_event WHERE conversation = ? AND message = ? AND erased = 1 \
             ORDER BY event LIMIT {PROOFS_SEARCHED}"
        );
        let values = vec![conversation.to_vec().into(), group.to_vec().into()];
        let rows = self
            .rows(summary("SELECT", SIGNED_EVENT.name), &text, values)
            .await?;
        let error = |error| self.database.error(error);
        for row in &rows {
            let event = read::key(row, 0).map_err(error)?;
            let sealed = row.try_get_by_index(1).map_err(error)?;
            let body: Body = self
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

    /// Replaces the bodies of a group with the proof of their erasure. The caller holds the conversation's lock.
    pub(crate) async fn erase_bodies(
        &mut self,
        conversation: &RowKey,
        group: &MessageGroup,
        proof: Erasure,
        usage: &mut UsageChanges,
    ) -> Result<(), StoreError> {
        let (body, condition) = (
            Body::Erased(proof),
            "conversation = ? AND message = ? AND erased = 0",
        );
        loop {
            let values = vec![conversation.to_vec().into(), group.to_vec().into()];
            let mut piece = self.read_where(&SIGNED_EVENT, condition, "event", values).await?;
            for row in &mut piece.rows {
                // A damaged body is erased too, but stays charged.
                if let Ok(mut event) = self.database.signed_row(row) {
                    usage.refund(&event);
                    event.transfer.body = body.clone();
                    usage.charge(&event, 0);
                }
                let event = RowKey::try_from(row[EVENT_ID].as_bytes());
                let event = event.map_err(|_| self.database.damaged(SIGNED_EVENT.name))?;
                let keys = [conversation, &event, group];
                row[ERASED] = Cell::Number(1);
                row[BODY] = Cell::Bytes(self.database.encrypt(place("body", &keys), &body)?);
                row[VERSION] = Cell::Number(row[VERSION].as_number() + 1);
            }
            self.upsert(&SIGNED_EVENT, piece.rows).await?;
            if piece.last {
                return Ok(());
            }
        }
    }

    /// Deletes the next page of a conversation's signed events.
    pub(crate) async fn delete_signed_events(
        &self,
        conversation: &ConversationId,
    ) -> Result<Removal, StoreError> {
        let (condition, values) = (
            "slot = ? AND conversation = ?",
            self.conversation_key(conversation),
        );
        let piece = self.read_where(&SIGNED_EVENT, condition, "event", values).await?;
        self.delete_unchanged(&SIGNED_EVENT, &piece.rows).await?;
        Ok(if piece.last { Removal::Done } else { Removal::Some })
    }
}
