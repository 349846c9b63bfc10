//! The key material of end-to-end encrypted conversations.

mod removal;
mod write;

use std::collections::HashMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{Grants, MemberList, RoomBody as _};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};

use crate::sql::admit::ConversationKey;
use crate::sql::entity::{self, GRANT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::model::Model;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

pub use removal::remove;
pub(crate) use removal::{Retained, delete, trim, with_expired};
pub(crate) use write::write_key_material;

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

fn primary_key((slot, conversation): ConversationKey, session: &RowKey, account: &RowKey) -> GrantKey {
    (slot, conversation, *session, *account)
}

/// Returns an account's grants for sessions, each named by its sender and ID, in order. Missing ones are left
/// out.
pub async fn list(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    recipient: &AccountId,
    sessions: &[(AccountId, String)],
) -> Result<Vec<Grant>, StoreError> {
    let of = database.key_of(conversation);
    let account = database.keys().account(recipient);
    let pair = |(sender, session): &(AccountId, String)| {
        let session = database.keys().session(conversation, sender, session);
        [NO_KEY, account].map(|account| primary_key(of, &session, &account))
    };
    let keys: Vec<GrantKey> = sessions.iter().flat_map(pair).collect();
    let mut found = HashMap::new();
    for row in grant_rows(database, epoch, conversation, &keys).await? {
        if let Contents::Session { data, .. } = grant_contents(database, &row)? {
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
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
) -> Result<Option<MemberList>, StoreError> {
    let key = primary_key(database.key_of(conversation), &NO_KEY, &NO_KEY);
    let row = grant_rows(database, epoch, conversation, &[key]).await?.pop();
    Ok(match row.map(|row| grant_contents(database, &row)).transpose()? {
        Some(Contents::MemberList { list, .. }) => Some(list),
        _ => None,
    })
}

async fn grant_rows(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    keys: &[GrantKey],
) -> Result<Vec<entity::Grant>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let rows = transaction.find_all::<entity::Grant>(keys).await?;
            Ok(rows.into_values().collect())
        })
        .await
}

fn grant_contents(database: &Database, row: &entity::Grant) -> Result<Contents, StoreError> {
    let keys = [&row.conversation.0, &row.session.0, &row.account.0];
    database.decrypt(place(&GRANT, &keys), row.sealed.clone())
}

/// Returns the key material of the entry at `seq`, without the parts that were stored earlier, replaced or
/// deleted.
#[tim_macros::boxed]
pub(crate) async fn key_material(
    transaction: &Transaction,
    conversation: &RowKey,
    seq: Seq,
) -> Result<Option<KeyMaterial>, StoreError> {
    let values = params![conversation, seq];
    let rows: Vec<entity::Grant> = transaction
        .find_where("conversation = ? AND seq = ?", values)
        .await?;
    let mut found: Option<Grants> = None;
    for row in rows {
        match grant_contents(&transaction.database, &row)? {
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

/// Returns the next `seq` after `after` that has key material but no event, so that only a baseline carries
/// it.
pub(crate) async fn key_material_without_event(
    transaction: &Transaction,
    conversation: &RowKey,
    after: Seq,
) -> Result<Option<Seq>, StoreError> {
    let text = "SELECT g.seq FROM tim_grant g WHERE g.conversation = ? AND g.seq > ? AND \
                (SELECT e.seq FROM tim_event e WHERE e.slot = g.slot AND e.conversation = g.conversation \
                AND e.seq = g.seq) IS NULL ORDER BY g.seq LIMIT 1";
    let values = params![conversation, after];
    transaction.first(GRANT.select(), text, values).await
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
