//! Looks up the messages of a page of attachments at once.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::conversation::EntryKind;
use tim_core::id::{ConversationId, Epoch};
use tim_core::placement;

use super::Carrier;
use crate::sql::admit::Admitted;
use crate::sql::dsn::Engine;
use crate::sql::entity::MESSAGE;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log;
use crate::sql::queries::Query;
use crate::sql::statement::KeyColumn::{Bytes, Number};
use crate::sql::statement::{KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::tables::{live, message};

type Wanted = ((ConversationId, Carrier), Epoch);

/// Returns whether each message is stored with its content, and not in a cancelled room.
pub async fn live_carriers(
    database: &Database,
    wanted: &[Wanted],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let uses = &Vec::from_iter(
        wanted
            .iter()
            .map(|((id, _), epoch)| (placement::slot(&id.0), *epoch)),
    );
    let conversations = &Vec::from_iter(BTreeSet::from_iter(wanted.iter().map(|((id, _), _)| *id)));
    database
        .transact(Access::Read, async |transaction| {
            let admitted = transaction.admit(uses, Access::Read).await?;
            let mut kinds = BTreeMap::new();
            for by_client_key in [false, true] {
                let query = carrier_query(database, wanted, by_client_key);
                kinds.extend(transaction.fetch::<(usize, i16)>(query).await?);
            }
            let missing = Vec::from_iter((0..wanted.len()).filter(|index| !kinds.contains_key(index)));
            let keys = Vec::from_iter(missing.iter().map(|index| {
                let ((id, carrier), _) = &wanted[*index];
                (database.key_of(id), carrier.key.0)
            }));
            for (index, entry) in missing
                .into_iter()
                .zip(log::packed_by_key(transaction, &keys).await?)
            {
                kinds.extend(entry.map(|entry| (index, entry.code)));
            }
            kinds.retain(|_, kind| *kind != EntryKind::Tombstone.to_code());
            let mut live = BTreeSet::from_iter(kinds.into_keys());
            let cancelled = live::cancelled_rooms(transaction, conversations).await?;
            live.retain(|index| !cancelled.contains(&wanted[*index].0.0));
            let results = admitted.into_iter().enumerate();
            Ok(Vec::from_iter(
                results.map(|(index, one)| one.map(|()| live.contains(&index))),
            ))
        })
        .await
}

/// Except on MySQL, a message is indexed either by its key or by its client key, which begins with the
/// client's ID.
fn carrier_query(database: &Database, wanted: &[Wanted], by_client_key: bool) -> Option<Query> {
    let engine = database.engine();
    let mut keys = KeyRows::new();
    for (index, ((conversation, carrier), _)) in (0..).zip(wanted) {
        let client_id = carrier.client_id.filter(|_| engine != Engine::MySql);
        if client_id.is_some() == by_client_key {
            keys.row()
                .number(index)
                .bytes(&database.keys().conversation(conversation))
                .bytes(&carrier.key.0);
            for rest in [[0; 8], [0xff; 8]] {
                keys.bytes(&[client_id.unwrap_or(0).to_be_bytes(), rest].concat());
            }
        }
    }
    let same =
        "m.conversation = k.conversation AND m.client_key BETWEEN k.low AND k.high AND k.wanted = m.message";
    let messages = match engine {
        _ if !by_client_key => message::entry_by(engine, "m.message"),
        Engine::Postgres => format!(
            "LATERAL (SELECT * FROM tim_message m WHERE {same} ORDER BY m.client_key LIMIT 1) m ON true"
        ),
        Engine::Sqlite | Engine::MySql => format!("tim_message m ON {same}"),
    };
    let columns = [
        Number("place"),
        Bytes("conversation"),
        Bytes("wanted"),
        Bytes("low"),
        Bytes("high"),
    ];
    Query::over(keys, MESSAGE.select(), || {
        format!(
            "SELECT k.place, m.kind FROM {} {} {messages}",
            key_rows(engine, &columns),
            join(engine)
        )
    })
}
