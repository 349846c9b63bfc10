//! The key epochs and key material of end-to-end encrypted conversations.
//!
//! | row of `tim_grant` | `session` | `account` | replaced |
//! |---|---|---|---|
//! | box | the session's key | the recipient's key | never |
//! | header | the session's key | [`NO_KEY`] | never |
//! | member list | [`NO_KEY`] | [`NO_KEY`] | by a later list |
//!
//! The entry that brought a row has no body, so members that catch up do not read other members' boxes. Replication rebuilds
//! the body from the rows with that entry's `seq`.

mod removal;
mod write;

use std::collections::HashMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{
    ConversationState, Grants, MemberList, RoomBody as _, shown_key_epoch, stored_key_epoch,
};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq, Slot};
use tim_core::placement;

use crate::column::{KeyedId, RowSlot};
use crate::entity::{self, GRANT, KEY_EPOCH};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::model::Model;
use crate::replication::rows::{place, signed};
use crate::store::Database;
use crate::transaction::Transaction;

pub(crate) use removal::Retained;

/// Stands in a key column that does not apply to a row.
const NO_KEY: RowKey = [0; 16];

/// The `timestamp_ns` of the member list, which retention never deletes.
const NEVER_EXPIRES: i64 = i64::MAX;

/// The slot, conversation, session and account of a row.
type GrantKey = <entity::Grant as Model>::Key;

/// A session's header, and its key for one account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The account that sends with the session.
    pub sender: AccountId,
    pub session: String,
    /// The session's signed header.
    pub header: Bytes,
    /// The box.
    pub data: Bytes,
}

/// The encrypted part of a row.
#[derive(Debug, Serialize, Deserialize)]
enum Contents {
    Session {
        sender: AccountId,
        session: String,
        /// `None` for the header.
        recipient: Option<AccountId>,
        data: Bytes,
    },
    MemberList {
        list: MemberList,
        /// Its entry's timestamp, which is the same in every data centre.
        timestamp_ns: i64,
    },
}

/// The key material that one entry has brought.
#[derive(Debug)]
pub(crate) enum KeyMaterial {
    Grants(Grants),
    MemberList(MemberList),
}

/// A conversation's slot and key.
type Key = (Slot, RowKey);

fn primary_key((slot, conversation): Key, session: &RowKey, account: &RowKey) -> GrantKey {
    (slot, conversation, *session, *account)
}

/// Returns a row for [`Transaction::write_key_epochs`].
pub(crate) fn key_epoch_row((slot, conversation): Key, state: &ConversationState) -> entity::KeyEpoch {
    entity::KeyEpoch {
        slot: RowSlot(slot),
        conversation: KeyedId(conversation),
        key_epoch: signed(state.key_epoch),
        version: signed(state.version.0),
    }
}

impl Database {
    /// Returns an account's grants for sessions, each named by its sender and ID, in order. Missing ones are left out.
    pub async fn grants(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        recipient: &AccountId,
        sessions: &[(AccountId, String)],
    ) -> Result<Vec<Grant>, StoreError> {
        let (of, account) = (self.key_of(conversation), self.keys().account(recipient));
        let pair = |(sender, session): &(AccountId, String)| {
            let session = self.keys().session(conversation, sender, session);
            [NO_KEY, account].map(|account| primary_key(of, &session, &account))
        };
        let keys: Vec<GrantKey> = sessions.iter().flat_map(pair).collect();
        let mut found = HashMap::new();
        for row in self.grant_rows(epoch, conversation, &keys).await? {
            if let Contents::Session { data, .. } = self.grant_contents(&row)? {
                found.insert(row.key(), data);
            }
        }
        let grant = |((sender, session), keys): (&(AccountId, String), &[GrantKey])| {
            Some(Grant {
                sender: sender.clone(),
                session: session.clone(),
                header: found.get(&keys[0])?.clone(),
                data: found.get(&keys[1])?.clone(),
            })
        };
        Ok(sessions.iter().zip(keys.chunks(2)).filter_map(grant).collect())
    }

    /// Returns the latest member list of an encrypted room.
    pub async fn member_list(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
    ) -> Result<Option<MemberList>, StoreError> {
        let key = primary_key(self.key_of(conversation), &NO_KEY, &NO_KEY);
        let row = self.grant_rows(epoch, conversation, &[key]).await?.pop();
        Ok(match row.map(|row| self.grant_contents(&row)).transpose()? {
            Some(Contents::MemberList { list, .. }) => Some(list),
            _ => None,
        })
    }

    async fn grant_rows(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        keys: &[GrantKey],
    ) -> Result<Vec<entity::Grant>, StoreError> {
        self.read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let rows = transaction.find_all::<entity::Grant>(keys).await?;
            Ok(rows.into_values().collect())
        })
        .await
    }

    pub(crate) fn key_of(&self, conversation: &ConversationId) -> Key {
        (
            placement::slot(&conversation.0),
            self.keys().conversation(conversation),
        )
    }

    fn grant_contents(&self, row: &entity::Grant) -> Result<Contents, StoreError> {
        let keys = [&row.conversation.0, &row.session.0, &row.account.0];
        self.decrypt(place(&GRANT, &keys), row.sealed.clone())
    }
}

impl Transaction {
    /// Reads the key epochs of encrypted conversations, in order. Without any it runs no statement.
    pub(crate) async fn key_epochs(&self, conversations: &[Key]) -> Result<Vec<u64>, StoreError> {
        if conversations.is_empty() {
            return Ok(Vec::new());
        }
        let found = self.find_all::<entity::KeyEpoch>(conversations).await?;
        let epoch = |key: &Key| self.key_epoch(found.get(key).map(|row| row.key_epoch));
        conversations.iter().map(epoch).collect()
    }

    /// Converts the `key_epoch` column of an encrypted conversation.
    pub(crate) fn key_epoch(&self, stored: Option<i64>) -> Result<u64, StoreError> {
        match stored {
            Some(epoch) if epoch > 0 => Ok(shown_key_epoch(epoch.unsigned_abs(), self.rewind_epoch())),
            // A default would admit unencrypted messages.
            _ => Err(self
                .database
                .corrupt(&KEY_EPOCH, "an encrypted conversation has no key epoch")),
        }
    }

    /// Writes rows of [`key_epoch_row`], so that [`Self::key_epochs`] returns their values until the next rewind.
    pub(crate) async fn write_key_epochs(
        &mut self,
        mut rows: Vec<entity::KeyEpoch>,
    ) -> Result<(), StoreError> {
        for row in &mut rows {
            let stored = stored_key_epoch(row.key_epoch.unsigned_abs(), self.rewind_epoch());
            row.key_epoch = signed(stored);
        }
        self.upsert(rows).await
    }

    /// Returns the key material of the entry at `seq`, without the parts that were stored earlier, replaced or deleted.
    #[tim_macros::boxed]
    pub(crate) async fn key_material(
        &self,
        conversation: &RowKey,
        seq: Seq,
    ) -> Result<Option<KeyMaterial>, StoreError> {
        let values = vec![conversation.to_vec().into(), signed(seq.0).into()];
        let rows: Vec<entity::Grant> = self.find_where("conversation = ? AND seq = ?", values).await?;
        let mut found: Option<Grants> = None;
        for row in rows {
            match self.database.grant_contents(&row)? {
                Contents::MemberList { list, .. } => return Ok(Some(KeyMaterial::MemberList(list))),
                Contents::Session {
                    sender,
                    session,
                    recipient,
                    data,
                } => {
                    let grants = found.get_or_insert(Grants {
                        sender,
                        session,
                        header: Bytes::new(),
                        boxes: Vec::new(),
                    });
                    match recipient {
                        Some(recipient) => grants.boxes.push((recipient, data)),
                        None => grants.header = data,
                    }
                }
            }
        }
        Ok(found.map(KeyMaterial::Grants))
    }

    /// Returns the next `seq` after `after` that has key material but no event, so that only a baseline carries it.
    pub(crate) async fn key_material_without_event(
        &self,
        conversation: &RowKey,
        after: Seq,
    ) -> Result<Option<Seq>, StoreError> {
        let text = "SELECT g.seq FROM tim_grant g WHERE g.conversation = ? AND g.seq > ? AND \
                    (SELECT e.seq FROM tim_event e WHERE e.slot = g.slot AND e.conversation = g.conversation \
                    AND e.seq = g.seq) IS NULL ORDER BY g.seq LIMIT 1";
        let values = vec![conversation.to_vec().into(), signed(after.0).into()];
        self.first(GRANT.select(), text, values).await
    }
}

impl KeyMaterial {
    /// Returns the body of the submission that stores it.
    pub(crate) fn to_body(&self) -> Bytes {
        match self {
            Self::Grants(grants) => grants.to_body(),
            Self::MemberList(list) => list.to_body(),
        }
    }
}
