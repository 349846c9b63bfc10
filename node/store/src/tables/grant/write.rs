//! Stores the key material of a group commit. A batch without any runs no statement.

use tim_core::conversation::{
    ConversationBatch, ConversationOutcome, Entry, EntryKind, Grants, KeyOperation, MemberList,
    RoomBody as _, Verdict,
};
use tim_core::id::ConversationId;

use super::{Contents, NEVER_EXPIRES, NO_KEY, grant_contents, primary_key};
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, GRANT};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// `numbers` are `seq`, `timestamp_ns` and `version`.
fn grant_row(
    database: &Database,
    id: &ConversationId,
    (session, account): (RowKey, RowKey),
    [seq, timestamp_ns, version]: [i64; 3],
    contents: &Contents,
) -> Result<entity::Grant, StoreError> {
    let (slot, conversation) = database.key_of(id);
    Ok(entity::Grant {
        slot: RowSlot(slot),
        conversation: KeyedId(conversation),
        session: KeyedId(session),
        account: KeyedId(account),
        seq,
        timestamp_ns,
        sealed: database.encrypt(place(&GRANT, &[&conversation, &session, &account]), contents)?,
        version,
    })
}

fn session_rows(
    database: &Database,
    id: &ConversationId,
    grants: Grants,
    numbers: [i64; 3],
) -> Result<Vec<entity::Grant>, StoreError> {
    let session = database.keys().session(id, &grants.sender, &grants.session);
    let header = Some((None, grants.header)).filter(|(_, header)| !header.is_empty());
    let boxes = grants
        .boxes
        .into_iter()
        .map(|(account, data)| (Some(account), data));
    let mut rows = Vec::new();
    for (recipient, data) in header.into_iter().chain(boxes) {
        let account = recipient
            .as_ref()
            .map_or(NO_KEY, |account| database.keys().account(account));
        let contents = Contents::Session {
            sender: grants.sender.clone(),
            session: grants.session.clone(),
            recipient,
            data,
        };
        rows.push(grant_row(database, id, (session, account), numbers, &contents)?);
    }
    Ok(rows)
}

/// Stores the grants and member lists of a conversation's stored submissions. The caller holds its lock.
#[tim_macros::boxed]
pub(crate) async fn write_key_material(
    transaction: &mut Transaction,
    batch: &ConversationBatch,
    outcome: &ConversationOutcome,
    now_ns: i64,
) -> Result<(), StoreError> {
    let ConversationOutcome::Done {
        verdicts, version, ..
    } = outcome
    else {
        return Ok(());
    };
    let id = &batch.conversation;
    for (submission, verdict) in batch.submissions.iter().zip(verdicts) {
        let Verdict::Store { entry, .. } = verdict else {
            continue;
        };
        // A void event has no effect.
        if submission.federated.is_some() && entry.kind == EntryKind::Tombstone {
            continue;
        }
        // An event has no body if its key material was replaced or deleted before it was sent.
        match submission.operation.on_keys() {
            Some(KeyOperation::Grants) => {
                if let Some(grants) = Grants::from_body(&submission.body) {
                    let numbers = [
                        signed(entry.seq.0),
                        entry.timestamp_ns.max(now_ns),
                        signed(version.0),
                    ];
                    let rows = session_rows(&transaction.database, id, grants, numbers)?;
                    transaction.insert_absent(rows).await?;
                }
            }
            Some(KeyOperation::MemberList) => {
                if let Some(list) = MemberList::from_body(&submission.body) {
                    write_member_list(transaction, id, list, entry).await?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

async fn write_member_list(
    transaction: &mut Transaction,
    id: &ConversationId,
    list: MemberList,
    entry: &Entry,
) -> Result<(), StoreError> {
    let key = primary_key(transaction.database.key_of(id), &NO_KEY, &NO_KEY);
    let stored = transaction.find::<entity::Grant>(key).await?;
    if let Some(row) = &stored
        && let Contents::MemberList {
            list: known,
            timestamp_ns,
        } = grant_contents(&transaction.database, row)?
        && (known.version, timestamp_ns) >= (list.version, entry.timestamp_ns)
    {
        return Ok(());
    }
    let version = stored.map_or(0, |row| row.version);
    let contents = Contents::MemberList {
        list,
        timestamp_ns: entry.timestamp_ns,
    };
    let numbers = [signed(entry.seq.0), NEVER_EXPIRES, version];
    let row = grant_row(&transaction.database, id, (NO_KEY, NO_KEY), numbers, &contents)?;
    transaction.update(vec![row]).await
}
