//! The queries of the conversation list: a summary of every conversation, and details for those on one page.

mod details;
mod events;
mod list;
mod markers;
mod mentions;
mod recent;
mod rows;

use sea_orm::{DbErr, Value};
use tim_core::conversation::Standing;
use tim_core::id::{AccountId, Epoch, Seq, Version};
use tim_core::inbox::{Key, Relationship, Summary};

use crate::sql::admit::{Admitted, BY_MEMBER};
use crate::sql::entity::CONVERSATION;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::packed::{Packed, conversation_rows, narrow};
use crate::sql::read;
use crate::sql::schema::{ARCHIVED, ENCRYPTED, REPLICATED, ROOM_RELATIONS};
use crate::sql::statement::{KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

pub use details::{InboxDetails, InboxMarkers, InboxQuery, Preview, details};
pub use list::{InboxKey, InboxList, key, list, to_list};

const _: () = assert!(ROOM_RELATIONS == 256);

/// The columns of a summary. `$account` is the SQL expression for the key of the list's owner.
macro_rules! columns {
    ($account:literal) => {
        Packed {
            numbers: [
                "k.place",
                "c.head",
                "c.version",
                "c.last_timestamp_ns",
                "c.relations",
                "COALESCE(t.up_to, 0)",
                "COALESCE(2 * s.version + s.pinned, 0)",
                // The account's standing in a room, or else the version of the peer's member state. `CASE`
                // runs only one lookup.
                concat!(
                    "COALESCE(CASE WHEN (c.relations & 256) <> 0 THEN (SELECT r.standing FROM tim_room_member r \
                     WHERE r.slot = c.slot AND r.conversation = c.conversation AND r.account = ",
                    $account,
                    ") ELSE (SELECT MAX(p.version) FROM tim_member_state p \
                     WHERE p.slot = c.slot AND p.conversation = c.conversation AND p.account <> ",
                    $account,
                    ") END, 0)"
                ),
            ],
            bytes: [],
        }
    };
}

/// The part of the query that names the conversations and their list's owner.
struct Source {
    columns: Packed<8, 0>,
    keys: String,
    account: &'static str,
    values: Vec<Value>,
}

/// Summarises an account's conversations in one query that decrypts nothing. A conversation without a row is
/// `None`.
pub async fn summaries(
    database: &Database,
    account: &AccountId,
    conversations: &[(InboxKey, Epoch)],
) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
    let (keys, rows) = conversation_rows(
        database.engine(),
        conversations.iter().map(|(key, _)| (key.slot, &key.row)),
    );
    let owner = Value::from(database.keys().account(account).to_vec());
    let values = [owner.clone(), owner.clone()]
        .into_iter()
        .chain(rows)
        .chain([owner]);
    let source = &Source {
        columns: columns!("?"),
        keys,
        account: "?",
        values: values.collect(),
    };
    database
        .read(async |transaction| summaries_in(transaction, source, conversations).await)
        .await
}

/// [`summaries`] for the conversations of several accounts. A row costs more.
pub async fn mixed_summaries(
    database: &Database,
    wanted: &[((AccountId, InboxKey), Epoch)],
) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
    let mut rows = KeyRows::new();
    for (place, ((account, key), _)) in (0..).zip(wanted) {
        let row = rows.row().number(place).number(key.slot.0.into());
        row.bytes(&key.row).bytes(&database.keys().account(account));
    }
    let source = &Source {
        columns: columns!("k.account"),
        keys: key_rows(database.engine(), &BY_MEMBER),
        account: "k.account",
        values: vec![rows.finish()],
    };
    let conversations = &Vec::from_iter(wanted.iter().map(|((_, key), epoch)| (*key, *epoch)));
    database
        .read(async |transaction| summaries_in(transaction, source, conversations).await)
        .await
}

async fn summaries_in(
    transaction: &mut Transaction,
    Source {
        columns,
        keys,
        account,
        values,
    }: &Source,
    conversations: &[(InboxKey, Epoch)],
) -> Result<Vec<Admitted<Option<Summary>>>, StoreError> {
    let uses: Vec<_> = conversations
        .iter()
        .map(|(key, epoch)| (key.slot, *epoch))
        .collect();
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let engine = transaction.engine();
    let text = format!(
        "SELECT {columns} FROM {keys} {join} tim_conversation c \
         ON c.slot = k.slot AND c.conversation = k.conversation \
         LEFT JOIN tim_trimmed t ON t.slot = c.slot AND t.conversation = c.conversation \
         LEFT JOIN tim_member_state s ON s.slot = c.slot AND s.conversation = c.conversation AND s.account = {account}",
        columns = columns.list(engine),
        join = join(engine),
    );
    let rows = transaction
        .rows(CONVERSATION.select(), &text, values.clone())
        .await?;
    let mut summaries: Vec<_> = admitted
        .into_iter()
        .map(|admitted| admitted.map(|()| None))
        .collect();
    let error = |error| transaction.database.error(error);
    for [index, fields @ ..] in columns.read(engine, &rows).map_err(error)?.rows {
        let index: usize = narrow(index).map_err(error)?;
        if let Ok(found) = &mut summaries[index] {
            *found = Some(decode(conversations[index].0.key(), fields).map_err(error)?);
        }
    }
    Ok(summaries)
}

fn decode(key: Key, fields: [i64; 7]) -> Result<Summary, DbErr> {
    let [head, version, timestamp_ns, relations, trimmed, own, other] = fields;
    let relations: i16 = narrow(relations)?;
    let own: u64 = narrow(own)?;
    let (relationship, peer_version) = match read::decode_relations(relations)? {
        Some(relations) => (Relationship::Direct(relations), narrow(other)?),
        None => {
            let standing = Standing::from_byte(narrow(other)?);
            let standing = standing.ok_or_else(|| DbErr::Type("unknown membership status".to_owned()))?;
            (Relationship::Room(standing), 0)
        }
    };
    Ok(Summary {
        key,
        head: Seq(narrow(head)?),
        trimmed: Seq(narrow(trimmed)?),
        version: Version(narrow(version)?),
        timestamp_ns,
        is_replicated: relations & REPLICATED != 0,
        is_encrypted: relations & ENCRYPTED != 0,
        is_archived: relations & ARCHIVED != 0,
        relationship,
        pinned: own % 2 == 1,
        member_versions: [own / 2, peer_version],
    })
}
