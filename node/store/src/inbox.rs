//! The queries of the conversation list: a summary of every conversation, and details for those on one page.

mod details;
mod events;
mod recent;

pub use details::{InboxDetails, InboxQuery, Preview};

use sea_orm::DbErr;
use tim_core::conversation::Standing;
use tim_core::id::{AccountId, ConversationId, Epoch, Seq, Version};
use tim_core::inbox::{Key, Relationship, Summary};
use tim_core::placement;

use crate::admit::{Admitted, BY_CONVERSATION};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::projection::{Field, Projection, Selected};
use crate::read;
use crate::schema::{CONVERSATION, ENCRYPTED, REPLICATED, ROOM_RELATIONS};
use crate::statement::{KeyRows, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const _: () = assert!(ROOM_RELATIONS == 256);

const COLUMNS: Projection<8> = Projection([
    Selected::Big("k.place"),
    Selected::Big("c.head"),
    Selected::Big("c.version"),
    Selected::Big("c.last_timestamp_ns"),
    Selected::Small("c.relations"),
    Selected::Big("COALESCE(t.up_to, 0)"),
    // One expression, so that every engine returns 64 bits.
    Selected::Big("COALESCE(2 * s.version + s.pinned, 0)"),
    // The account's standing in a room, or else the version of the peer's member state. `CASE` runs only one lookup.
    Selected::Big(
        "COALESCE(CASE WHEN (c.relations & 256) <> 0 \
         THEN (SELECT r.standing FROM tim_room_member r \
         WHERE r.slot = c.slot AND r.conversation = c.conversation AND r.account = ?) \
         ELSE (SELECT MAX(p.version) FROM tim_member_state p \
         WHERE p.slot = c.slot AND p.conversation = c.conversation AND p.account <> ?) END, 0)",
    ),
]);

impl Database {
    /// Summarises an account's conversations in one query that decrypts nothing. A conversation without a row is `None`.
    ///
    /// # Errors
    /// Any of the database.
    pub async fn inbox_summaries(
        &self,
        account: &AccountId,
        conversations: &[(ConversationId, Epoch)],
    ) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
        self.transact(Access::Read, &|mut transaction| {
            Box::pin(async move {
                let summaries = transaction.inbox_summaries(account, conversations).await?;
                Ok((transaction, summaries))
            })
        })
        .await
    }
}

impl Transaction {
    async fn inbox_summaries(
        &mut self,
        account: &AccountId,
        conversations: &[(ConversationId, Epoch)],
    ) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
        let uses: Vec<_> = conversations
            .iter()
            .map(|(id, epoch)| (placement::slot(&id.0), *epoch))
            .collect();
        let admitted = self.admit(&uses, Access::Read).await?;
        let (keys, engine) = (self.database.keys(), self.engine());
        let row_keys: Vec<RowKey> = conversations
            .iter()
            .map(|(id, _)| keys.conversation(id))
            .collect();
        // In key order, each page of an index is read once.
        let mut order: Vec<usize> = (0..uses.len()).filter(|index| admitted[*index].is_ok()).collect();
        order.sort_unstable_by_key(|index| uses[*index].0);
        let mut wanted = KeyRows::new();
        for index in order {
            let slot = i64::from(uses[index].0.0);
            wanted
                .row()
                .number(index as i64)
                .number(slot)
                .bytes(&row_keys[index]);
        }
        let text = format!(
            "SELECT {columns} FROM {wanted} {join} tim_conversation c \
             ON c.slot = k.slot AND c.conversation = k.conversation \
             LEFT JOIN tim_trimmed t ON t.slot = c.slot AND t.conversation = c.conversation \
             LEFT JOIN tim_member_state s ON s.slot = c.slot AND s.conversation = c.conversation AND s.account = ?",
            columns = COLUMNS.list(engine),
            wanted = key_rows(engine, &BY_CONVERSATION),
            join = join(engine),
        );
        let account = sea_orm::Value::from(keys.account(account).to_vec());
        let values = vec![account.clone(), account.clone(), wanted.finish(), account];
        let rows = self
            .rows(summary("SELECT", CONVERSATION.name), &text, values)
            .await?;
        let mut summaries: Vec<_> = admitted
            .into_iter()
            .map(|admitted| admitted.map(|()| None))
            .collect();
        let error = |error| self.database.error(error);
        for [index, fields @ ..] in COLUMNS.read(engine, &rows).map_err(error)? {
            let index: usize = index.number().map_err(error)?;
            summaries[index] = Ok(Some(decode(&row_keys[index], fields).map_err(error)?));
        }
        Ok(summaries)
    }
}

fn decode(key: &RowKey, fields: [Field; 7]) -> Result<Summary, DbErr> {
    let [head, version, timestamp_ns, relations, trimmed, own, other] = fields;
    let (relations, own): (i16, u64) = (relations.number()?, own.number()?);
    let (relationship, peer_version) = match read::decode_relations(relations)? {
        Some(relations) => (Relationship::Direct(relations), other.number()?),
        None => {
            let standing = Standing::from_byte(other.number()?);
            let standing = standing.ok_or_else(|| DbErr::Type("unknown membership status".to_owned()))?;
            (Relationship::Room(standing), 0)
        }
    };
    Ok(Summary {
        key: Key(std::array::from_fn(|index| key[index])),
        head: Seq(head.number()?),
        trimmed: Seq(trimmed.number()?),
        version: Version(version.number()?),
        timestamp_ns: timestamp_ns.number()?,
        is_replicated: relations & REPLICATED != 0,
        is_encrypted: relations & ENCRYPTED != 0,
        relationship,
        pinned: own % 2 == 1,
        member_versions: [own / 2, peer_version],
    })
}
