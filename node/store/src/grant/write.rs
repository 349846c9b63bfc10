//! Stores the key material of a group commit. A batch without any runs no statement.

use tim_core::conversation::{
    ConversationBatch, ConversationOutcome, Entry, EntryKind, Grants, KeyOperation, MemberList,
    RoomBody as _, Verdict,
};
use tim_core::id::ConversationId;

use super::{Contents, NEVER_EXPIRES, NO_KEY, primary_key};
use crate::column::{KeyedId, RowSlot};
use crate::entity::{self, GRANT};
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::replication::rows::{place, signed};
use crate::store::Database;
use crate::transaction::Transaction;

impl Database {
    /// `numbers` are `seq`, `timestamp_ns` and `version`.
    fn grant_row(
        &self,
        id: &ConversationId,
        (session, account): (RowKey, RowKey),
        [seq, timestamp_ns, version]: [i64; 3],
        contents: &Contents,
    ) -> Result<entity::Grant, StoreError> {
        let (slot, conversation) = self.key_of(id);
        Ok(entity::Grant {
            slot: RowSlot(slot),
            conversation: KeyedId(conversation),
            session: KeyedId(session),
            account: KeyedId(account),
            seq,
            timestamp_ns,
            sealed: self.encrypt(place(&GRANT, &[&conversation, &session, &account]), contents)?,
            version,
        })
    }

    fn session_rows(
        &self,
        id: &ConversationId,
        grants: Grants,
        numbers: [i64; 3],
    ) -> Result<Vec<entity::Grant>, StoreError> {
        let session = self.keys().session(id, &grants.sender, &grants.session);
        let header = Some((None, grants.header)).filter(|(_, header)| !header.is_empty());
        let boxes = grants
            .boxes
            .into_iter()
            .map(|(account, data)| (Some(account), data));
        let mut rows = Vec::new();
        for (recipient, data) in header.into_iter().chain(boxes) {
            let account = recipient
                .as_ref()
                .map_or(NO_KEY, |account| self.keys().account(account));
            let contents = Contents::Session {
                sender: grants.sender.clone(),
                session: grants.session.clone(),
                recipient,
                data,
            };
            rows.push(self.grant_row(id, (session, account), numbers, &contents)?);
        }
        Ok(rows)
    }
}

impl Transaction {
    /// Stores the grants and member lists of a conversation's stored submissions. The caller holds its lock.
    #[tim_macros::boxed]
    pub(crate) async fn write_key_material(
        &mut self,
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
                        let rows = self.database.session_rows(id, grants, numbers)?;
                        self.insert_absent(rows).await?;
                    }
                }
                Some(KeyOperation::MemberList) => {
                    if let Some(list) = MemberList::from_body(&submission.body) {
                        self.write_member_list(id, list, entry).await?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn write_member_list(
        &mut self,
        id: &ConversationId,
        list: MemberList,
        entry: &Entry,
    ) -> Result<(), StoreError> {
        let key = primary_key(self.database.key_of(id), &NO_KEY, &NO_KEY);
        let stored = self.find::<entity::Grant>(key).await?;
        if let Some(row) = &stored
            && let Contents::MemberList {
                list: known,
                timestamp_ns,
            } = self.database.grant_contents(row)?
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
        let row = self
            .database
            .grant_row(id, (NO_KEY, NO_KEY), numbers, &contents)?;
        self.update(vec![row]).await
    }
}
