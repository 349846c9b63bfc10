//! Conversations between addresses: the signed form of their events, and the host records that their logs contain.
//!
//! | table | one row per | changes when |
//! |---|---|---|
//! | `tim_signed_event` | event, void or not | an erasure replaces the body with its proof, or retention deletes it |
//! | `tim_logged_record` | sender | an event carries a newer record |

use std::sync::Arc;

use bytes::Bytes;
use tim_core::border::shipping::LogEvent;
use tim_core::conversation::{ConversationState, EventRecord, EventRef};
use tim_core::id::{ConversationId, Epoch, Seq, Slot};
use tim_federation::{Body, ClusterId, Conversation, Erasure, Identity, MessageGroup, Transfer};

use super::usage::UsageChanges;
use crate::admit::Admitted;
use crate::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::contents::Fields;
use crate::entity::{self, SIGNED_EVENT};
use crate::erase::Removal;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::seal::Place;
use crate::statement::KeyRows;
use crate::store::{Database, Store};
use crate::transaction::Transaction;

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

    pub(crate) fn signed_event_row(&self, row: &SignedRow) -> Result<entity::SignedEvent, StoreError> {
        let (keys, Transfer { header, body }) = ([&row.conversation, &row.event, &row.group], &row.transfer);
        let header = match row.charged_to {
            None => self.encrypt(place("header", &keys), header)?,
            peer => self.encrypt(place("header", &keys), &(header, peer))?,
        };
        Ok(entity::SignedEvent {
            slot: RowSlot(row.slot),
            conversation: KeyedId(row.conversation),
            event: KeyedId(row.event),
            message: KeyedId(row.group),
            erased: Flag(!matches!(body, Body::Present(_))),
            header,
            body: self.encrypt(place("body", &keys), body)?,
            version: row.version,
        })
    }

    pub(crate) fn signed_row(&self, row: &entity::SignedEvent) -> Result<SignedRow, StoreError> {
        let (conversation, event, group) = (row.conversation.0, row.event.0, row.message.0);
        let keys = [&conversation, &event, &group];
        let plain = self.open_sealed(place("header", &keys), row.header.clone())?;
        let (mut fields, undecodable) = (Fields(&plain), |_| self.undecodable(&SIGNED_EVENT));
        let transfer = Transfer {
            header: fields.required().map_err(undecodable)?,
            body: self.decrypt(place("body", &keys), row.body.clone())?,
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
    pub(crate) fn signed_header(
        &self,
        conversation: &RowKey,
        (event, group, sealed): (RowKey, MessageGroup, Sealed),
    ) -> Result<(RowKey, MessageGroup, Bytes), StoreError> {
        let header = self.decrypt(place("header", &[conversation, &event, &group]), sealed)?;
        Ok((event, group, header))
    }

    /// Returns a signed event as it is shipped.
    pub(super) fn signed_log_event(
        &self,
        conversation: &RowKey,
        record: EventRecord,
        header: (RowKey, MessageGroup, Sealed),
        body: Sealed,
    ) -> Result<LogEvent, StoreError> {
        let (event, group, header) = self.signed_header(conversation, header)?;
        let body = self.decrypt(place("body", &[conversation, &event, &group]), body)?;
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
        let rows: Vec<(RowKey, Sealed)> = self.query(SIGNED_EVENT.select(), &text, values).await?;
        for (event, sealed) in rows {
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
            let mut piece = self
                .find_piece::<entity::SignedEvent>(condition, "event", values)
                .await?;
            for row in &mut piece.rows {
                // A damaged body is erased too, but stays charged.
                if let Ok(mut event) = self.database.signed_row(row) {
                    usage.refund(&event);
                    event.transfer.body = body.clone();
                    usage.charge(&event, 0);
                }
                let keys = [conversation, &row.event.0, group];
                row.erased = Flag(true);
                row.body = self.database.encrypt(place("body", &keys), &body)?;
            }
            self.update(piece.rows).await?;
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
