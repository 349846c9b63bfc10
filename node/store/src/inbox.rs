//! The queries of the conversation list: a summary of every conversation, and details for those on one page.

mod details;
mod events;
mod list;
mod recent;

pub use details::{InboxDetails, InboxQuery, Preview};
pub use list::{InboxKey, InboxList};

use sea_orm::{DbErr, Value};
use tim_core::conversation::Standing;
use tim_core::id::{AccountId, Epoch, Seq, Version};
use tim_core::inbox::{Key, Relationship, Summary};

use crate::admit::Admitted;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::read;
use crate::schema::{CONVERSATION, ENCRYPTED, REPLICATED, ROOM_RELATIONS};
use crate::sql::packed::{Packed, conversation_rows, narrow};
use crate::statement::join;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const _: () = assert!(ROOM_RELATIONS == 256);

const COLUMNS: Packed<8, 0> = Packed {
    numbers: [
        "k.place",
        "c.head",
        "c.version",
        "c.last_timestamp_ns",
        "c.relations",
        "COALESCE(t.up_to, 0)",
        "COALESCE(2 * s.version + s.pinned, 0)",
        // The account's standing in a room, or else the version of the peer's member state. `CASE` runs only one lookup.
        "COALESCE(CASE WHEN (c.relations & 256) <> 0 \
         THEN (SELECT r.standing FROM tim_room_member r \
         WHERE r.slot = c.slot AND r.conversation = c.conversation AND r.account = ?) \
         ELSE (SELECT MAX(p.version) FROM tim_member_state p \
         WHERE p.slot = c.slot AND p.conversation = c.conversation AND p.account <> ?) END, 0)",
    ],
    bytes: [],
};

impl Database {
    /// Summarises an account's conversations in one query that decrypts nothing. A conversation without a row is `None`.
    pub async fn inbox_summaries(
        &self,
        account: &AccountId,
        conversations: &[(InboxKey, Epoch)],
    ) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.inbox_summaries(account, conversations).await
        })
        .await
    }
}

impl Transaction {
    async fn inbox_summaries(
        &mut self,
        account: &AccountId,
        conversations: &[(InboxKey, Epoch)],
    ) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
        let uses: Vec<_> = conversations
            .iter()
            .map(|(key, epoch)| (key.slot, *epoch))
            .collect();
        let admitted = self.admit(&uses, Access::Read).await?;
        let engine = self.engine();
        let keys = conversations.iter().map(|(key, _)| (key.slot, &key.row));
        let (wanted, keys) = conversation_rows(engine, keys);
        let text = format!(
            "SELECT {columns} FROM {wanted} {join} tim_conversation c \
             ON c.slot = k.slot AND c.conversation = k.conversation \
             LEFT JOIN tim_trimmed t ON t.slot = c.slot AND t.conversation = c.conversation \
             LEFT JOIN tim_member_state s ON s.slot = c.slot AND s.conversation = c.conversation AND s.account = ?",
            columns = COLUMNS.list(engine),
            join = join(engine),
        );
        let account = Value::from(self.database.keys().account(account).to_vec());
        let mut values = vec![account.clone(), account.clone()];
        values.extend(keys);
        values.push(account);
        let rows = self
            .rows(summary("SELECT", CONVERSATION.name), &text, values)
            .await?;
        let mut summaries: Vec<_> = admitted
            .into_iter()
            .map(|admitted| admitted.map(|()| None))
            .collect();
        let error = |error| self.database.error(error);
        for [index, fields @ ..] in COLUMNS.read(engine, &rows).map_err(error)?.rows {
            let index: usize = narrow(index).map_err(error)?;
            if let Ok(found) = &mut summaries[index] {
                *found = Some(decode(&conversations[index].0.row, fields).map_err(error)?);
            }
        }
        Ok(summaries)
    }
}

fn decode(key: &RowKey, fields: [i64; 7]) -> Result<Summary, DbErr> {
    let [head, version, timestamp_ns, relations, trimmed, own, other] = fields;
    let (relations, own): (i16, u64) = (narrow(relations)?, narrow(own)?);
    let (relationship, peer_version) = match read::decode_relations(relations)? {
        Some(relations) => (Relationship::Direct(relations), narrow(other)?),
        None => {
            let standing = Standing::from_byte(narrow(other)?);
            let standing = standing.ok_or_else(|| DbErr::Type("unknown membership status".to_owned()))?;
            (Relationship::Room(standing), 0)
        }
    };
    Ok(Summary {
        key: Key(std::array::from_fn(|index| key[index])),
        head: Seq(narrow(head)?),
        trimmed: Seq(narrow(trimmed)?),
        version: Version(narrow(version)?),
        timestamp_ns,
        is_replicated: relations & REPLICATED != 0,
        is_encrypted: relations & ENCRYPTED != 0,
        relationship,
        pinned: own % 2 == 1,
        member_versions: [own / 2, peer_version],
    })
}
