//! Marks subjects as owed, with one statement and without reading their rows first.

use std::collections::BTreeMap;

use tim_core::id::{DataCenterNumber, Seq, Slot};
use tim_federation::Address;

use super::{OwedKey, OwedPeer, Subject, peer_key, subject_key, wall_ns};
use crate::sql::admit::BY_CONVERSATION;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, CONVERSATION, OWED};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::queries::Query;
use crate::sql::seal::place;
use crate::sql::statement::{KeyRows, join, key_rows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::ids::{CursorId, MemberStateId};

// The two clauses below spell out this value.
const _: () = assert!(super::CLEARED == 0);

/// Widens an owed row, or replaces a cleared one.
const WIDEN: &str = "ON CONFLICT (slot, subject, peer) DO UPDATE SET \
    first_seq = CASE WHEN tim_owed.kind = 0 OR excluded.first_seq < tim_owed.first_seq \
    THEN excluded.first_seq ELSE tim_owed.first_seq END, \
    last_seq = CASE WHEN tim_owed.kind = 0 OR excluded.last_seq > tim_owed.last_seq \
    THEN excluded.last_seq ELSE tim_owed.last_seq END, \
    since_ns = CASE WHEN tim_owed.kind = 0 THEN excluded.since_ns ELSE tim_owed.since_ns END, \
    kind = excluded.kind, version = tim_owed.version + 1";

/// MySQL assigns from left to right, so `kind` follows the assignments that read it.
const WIDEN_MYSQL: &str = "ON DUPLICATE KEY UPDATE \
    first_seq = IF(kind = 0, VALUES(first_seq), LEAST(first_seq, VALUES(first_seq))), \
    last_seq = IF(kind = 0, VALUES(last_seq), GREATEST(last_seq, VALUES(last_seq))), \
    since_ns = IF(kind = 0, VALUES(since_ns), since_ns), \
    kind = VALUES(kind), version = version + 1";

/// The part of a conversation that [`mark`] marks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resend {
    /// The newest entry. The sender goes back from there if the peer lacks more.
    Heads,
    /// A baseline and the whole log.
    Everything,
}

/// The rows that a transaction marks.
#[derive(Debug, Default)]
pub(crate) struct OwedWrites {
    rows: BTreeMap<OwedKey, entity::Owed>,
}

impl OwedWrites {
    /// Makes `subject` owed to each peer, with the first and last owed entry.
    pub(crate) fn add(
        &mut self,
        database: &Database,
        subject: &Subject,
        peers: impl IntoIterator<Item = (impl Into<OwedPeer>, Seq, Seq)>,
    ) -> Result<(), StoreError> {
        let slot = subject.slot();
        let key = subject_key(database, subject);
        let now_ns = wall_ns();
        for (peer, first, last) in peers {
            let recipient: OwedPeer = peer.into();
            let peer = peer_key(database, recipient);
            let sealed = match recipient {
                // The key does not reveal the cluster.
                OwedPeer::Cluster(cluster) => {
                    database.encrypt(place(&OWED, &[&key, &peer]), &(subject, cluster))?
                }
                _ => database.encrypt(place(&OWED, &[&key, &peer]), subject)?,
            };
            let row = entity::Owed {
                slot: RowSlot(slot),
                subject: KeyedId(key),
                peer: KeyedId(peer),
                kind: subject.kind() as i16,
                first_seq: signed(first.0),
                last_seq: signed(last.0),
                since_ns: now_ns,
                sealed,
                // A row that is deleted and marked again must not repeat a version that a sender has read.
                version: now_ns,
            };
            let key = OwedKey {
                slot,
                subject: key,
                peer,
            };
            let row = self.rows.entry(key).or_insert(row);
            row.first_seq = row.first_seq.min(signed(first.0));
            row.last_seq = row.last_seq.max(signed(last.0));
        }
        Ok(())
    }
}

/// Makes subjects owed to one peer. Skips those whose range this database does not accept writes for.
/// Safe to repeat.
pub async fn mark(
    database: &Database,
    peer: impl Into<OwedPeer>,
    subjects: &[Subject],
    resend: Resend,
) -> Result<(), StoreError> {
    let peer: OwedPeer = peer.into();
    database
        .transact(Access::Write, async |transaction| {
            let slots: Vec<Slot> = subjects.iter().map(Subject::slot).collect();
            transaction.take(&slots).await?;
            let heads = heads_of(transaction, subjects).await?;
            let mut owed_writes = OwedWrites::default();
            for (subject, head) in subjects.iter().zip(heads) {
                if transaction.writable_fence(subject.slot()).is_some() {
                    let first = if resend == Resend::Heads { head } else { Seq(0) };
                    owed_writes.add(database, subject, [(peer, first, head)])?;
                }
            }
            write_rows(transaction, owed_writes).await
        })
        .await
}

/// Makes cursors, member states or accounts owed to all peers but `except`, if replication is active. The
/// caller holds their fences.
pub(crate) async fn mark_changed(
    transaction: &mut Transaction,
    subjects: &[Subject],
    except: Option<DataCenterNumber>,
) -> Result<(), StoreError> {
    if transaction.database.is_federated() {
        return mark_for_router(transaction, subjects, except.is_none()).await;
    }
    let Some(topology) = transaction
        .database
        .topology()
        .filter(|topology| topology.is_active)
    else {
        return Ok(());
    };
    let mut owed_writes = OwedWrites::default();
    for subject in subjects {
        let peers = topology.peers.iter().filter(|peer| Some(**peer) != except);
        owed_writes.add(
            &transaction.database,
            subject,
            peers.map(|peer| (*peer, Seq(0), Seq(0))),
        )?;
    }
    write_rows(transaction, owed_writes).await
}

/// Marks the cursors and member states of addresses. They are not signed, so only local changes are passed
/// on.
async fn mark_for_router(
    transaction: &mut Transaction,
    subjects: &[Subject],
    is_local: bool,
) -> Result<(), StoreError> {
    let mut owed_writes = OwedWrites::default();
    for subject in subjects.iter().filter(|_| is_local) {
        if let Subject::Cursor(CursorId { account, .. }) | Subject::MemberState(MemberStateId { account, .. }) =
            subject
            && Address::of(account).is_some()
        {
            owed_writes.add(
                &transaction.database,
                subject,
                [(OwedPeer::Router, Seq(0), Seq(0))],
            )?;
        }
    }
    write_rows(transaction, owed_writes).await
}

pub(crate) async fn write_rows(
    transaction: &mut Transaction,
    owed_writes: OwedWrites,
) -> Result<(), StoreError> {
    let clause = match transaction.engine() {
        Engine::MySql => WIDEN_MYSQL,
        Engine::Sqlite | Engine::Postgres => WIDEN,
    };
    transaction
        .merge(owed_writes.rows.into_values().collect(), clause)
        .await
}

/// Returns the head of each conversation, and 0 for other subjects.
async fn heads_of(transaction: &Transaction, subjects: &[Subject]) -> Result<Vec<Seq>, StoreError> {
    let mut keys = KeyRows::new();
    for (index, subject) in subjects.iter().enumerate() {
        if let Subject::Conversation(conversation) | Subject::Offer(conversation, _) = subject {
            keys.row()
                .number(index as i64)
                .number(i64::from(subject.slot().0))
                .bytes(&transaction.database.keys().conversation(conversation));
        }
    }
    let query = Query::over(keys, CONVERSATION.select(), || {
        format!(
            "SELECT k.place, c.head FROM {keys} {join} tim_conversation c \
             ON c.slot = k.slot AND c.conversation = k.conversation",
            keys = key_rows(transaction.engine(), &BY_CONVERSATION),
            join = join(transaction.engine()),
        )
    });
    let mut heads = vec![Seq(0); subjects.len()];
    for (index, head) in transaction.fetch::<(usize, Seq)>(query).await? {
        heads[index] = head;
    }
    Ok(heads)
}
