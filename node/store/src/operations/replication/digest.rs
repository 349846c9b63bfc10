//! The digests that the sweep compares, one page of a slot range at a time.

mod cursors;

use std::collections::HashMap;

use tim_core::border::sweep::{Digest, Kind};
use tim_core::conversation::Baseline;
use tim_core::id::{Epoch, Mid, Slot};
use tim_core::placement::SLOT_COUNT;

use crate::operations::account;
use crate::sql::column::KeyedId;
use crate::sql::entity::{
    ACCOUNT, ACCOUNT_CONVERSATION, KEY_EPOCH, MEMBER, MEMBER_STATE, REPLICA, ROOM, ROOM_MEMBER,
};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::rows::SlotRange;
use crate::sql::schema::Table;
use crate::sql::statement::{KeyRows, signed};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::owed::{self, Subject};
use crate::tables::{member_state, replica, room, roster};
use cursors::add_cursors;

pub use cursors::{KeyedCursor, cursor_subjects};

/// The digests in a prefix of a slot range.
#[derive(Debug, Clone)]
pub struct DigestPage {
    /// In slot order.
    pub digests: Vec<Digest>,
    /// The first slot after the prefix.
    pub until: Slot,
    /// The rows of room members and cursors that were read and have no digest of their own.
    pub n_members: usize,
    subjects: HashMap<RowKey, Subject>,
    cursors: HashMap<RowKey, KeyedCursor>,
}

impl DigestPage {
    /// Shortens the prefix.
    pub fn truncate(&mut self, until: Slot) {
        self.until = self.until.min(until);
        self.digests.retain(|digest| digest.slot < until);
    }

    /// Returns what to mark as owed so that a peer gets the items behind some of this page's digests.
    #[must_use]
    pub fn subjects(&self, digests: &[Digest]) -> Vec<Subject> {
        let subject = |digest: &Digest| self.subjects.get(&digest.key).cloned();
        digests.iter().filter_map(subject).collect()
    }

    /// Returns the cursors behind some of this page's digests, for
    /// [`crate::replication::digest::cursor_subjects`].
    #[must_use]
    pub fn cursors(&self, digests: &[Digest]) -> Vec<KeyedCursor> {
        let cursor = |digest: &Digest| self.cursors.get(&digest.key).copied();
        digests.iter().filter_map(cursor).collect()
    }
}

/// Reads the digests of whole slots from `from` on: about `limit` at most, and none beyond `until` or the
/// partition.
pub async fn page(
    database: &Database,
    epoch: Epoch,
    kind: Kind,
    (from, until): (Slot, Slot),
    limit: usize,
) -> Result<DigestPage, StoreError> {
    let table = match kind {
        Kind::Accounts => &ACCOUNT,
        Kind::Lists => &ACCOUNT_CONVERSATION,
        Kind::Conversations | Kind::Registers | Kind::Cursors => &REPLICA,
        Kind::MemberStates => &MEMBER_STATE,
    };
    database
        .transact(Access::Read, async |transaction| {
            let range = transaction.admit_range(from, until, epoch).await?;
            let mut range = transaction.first_slots(table, range, limit).await?;
            if kind == Kind::Registers {
                range = transaction.first_slots(&ROOM_MEMBER, range, limit).await?;
            } else if kind == Kind::Cursors {
                range = transaction.first_slots(&MEMBER, range, limit).await?;
            }
            page_in(transaction, kind, range).await
        })
        .await
}

/// Returns how many of a peer's digests, from the first on, have arrived here. Stops at the end of the
/// first's partition.
pub async fn count_arrived(
    database: &Database,
    epoch: Epoch,
    kind: Kind,
    awaited: &[Digest],
) -> Result<usize, StoreError> {
    let Some(first) = awaited.first() else {
        return Ok(0);
    };
    database
        .transact(Access::Read, async |transaction| {
            let range = transaction
                .admit_range(first.slot, Slot(SLOT_COUNT), epoch)
                .await?;
            let mut count = 0;
            for digest in awaited.iter().take_while(|digest| digest.slot < range.until) {
                if !has_arrived(transaction, kind, digest).await? {
                    break;
                }
                count += 1;
            }
            Ok(count)
        })
        .await
}

async fn page_in(transaction: &Transaction, kind: Kind, range: SlotRange) -> Result<DigestPage, StoreError> {
    let mut page = DigestPage {
        digests: Vec::new(),
        until: range.until,
        n_members: 0,
        subjects: HashMap::new(),
        cursors: HashMap::new(),
    };
    match kind {
        Kind::Accounts => add_accounts(transaction, &mut page, range).await?,
        Kind::Lists => add_list_entries(transaction, &mut page, range).await?,
        Kind::Conversations => add_conversations(transaction, &mut page, range).await?,
        Kind::MemberStates => add_member_states(transaction, &mut page, range).await?,
        Kind::Registers => add_registers(transaction, &mut page, range).await?,
        Kind::Cursors => add_cursors(transaction, &mut page, range).await?,
    }
    Ok(page)
}

async fn add_accounts(
    transaction: &Transaction,
    page: &mut DigestPage,
    range: SlotRange,
) -> Result<(), StoreError> {
    for account in account::digests(transaction, range.from, range.until).await? {
        let slot = account.slot;
        let key = account.key;
        // An account that was deleted before replication began cannot be sent, so no peer must wait for it.
        let versions = account
            .id
            .as_ref()
            .map_or_else(Vec::new, |_| account.stamps.to_vec());
        page.subjects
            .extend(account.id.map(|_| (key, Subject::Account { slot, key })));
        page.digests.push(Digest {
            slot,
            key,
            hash: account.hash,
            versions,
        });
    }
    Ok(())
}

async fn add_list_entries(
    transaction: &Transaction,
    page: &mut DigestPage,
    range: SlotRange,
) -> Result<(), StoreError> {
    let text = format!(
        "SELECT slot, account, conversation FROM tim_account_conversation \
         WHERE slot >= ? AND slot < ? AND listed = {} ORDER BY slot",
        roster::CONVERSATION
    );
    let listed = ACCOUNT_CONVERSATION.select();
    for (slot, account, conversation) in transaction.query(listed, &text, range.values()).await? {
        let digest = Digest::of_list_entry(slot, account, &conversation);
        page.digests.push(digest);
    }
    Ok(())
}

async fn add_conversations(
    transaction: &Transaction,
    page: &mut DigestPage,
    range: SlotRange,
) -> Result<(), StoreError> {
    let text = "SELECT slot, conversation, sealed, version FROM tim_replica \
                WHERE slot >= ? AND slot < ? ORDER BY slot";
    for (slot, key, sealed, version) in transaction.query(REPLICA.select(), text, range.values()).await? {
        let stored = replica::decode(&transaction.database, &key, sealed, version)?;
        let digest = Digest::of_conversation(slot, key, &stored.replica.heads);
        page.digests.push(digest);
        page.subjects
            .insert(key, Subject::Conversation(stored.conversation));
    }
    Ok(())
}

async fn add_member_states(
    transaction: &Transaction,
    page: &mut DigestPage,
    range: SlotRange,
) -> Result<(), StoreError> {
    let text = "SELECT slot, conversation, account, sealed FROM tim_member_state \
                WHERE slot >= ? AND slot < ? ORDER BY slot";
    let rows = transaction.query(MEMBER_STATE.select(), text, range.values());
    for (slot, conversation, account, sealed) in rows.await? {
        let stored = member_state::decode_intact(&transaction.database, &conversation, &account, sealed)?;
        let Some((id, state)) = stored else { continue };
        let subject = Subject::MemberState(id);
        let key = owed::subject_key(&transaction.database, &subject);
        page.digests.push(Digest::of_member_state(slot, key, state));
        page.subjects.insert(key, subject);
    }
    Ok(())
}

/// Damaged rooms and members are left out, so that they do not stop the sweep.
async fn add_registers(
    transaction: &Transaction,
    page: &mut DigestPage,
    range: SlotRange,
) -> Result<(), StoreError> {
    let database = &transaction.database;
    let select = |columns: &str, table: &Table| {
        format!(
            "SELECT slot, conversation, {columns} FROM {} WHERE slot >= ? AND slot < ? ORDER BY slot",
            table.name
        )
    };
    let mut rooms = HashMap::new();
    let mut indexes = HashMap::new();
    let text = select("sealed", &ROOM);
    for (Slot(_), key, sealed) in transaction.query(ROOM.select(), &text, range.values()).await? {
        let room = room::decode(database, &key, sealed);
        rooms.extend(room.ok().map(|room| (key, room)));
    }
    let text = select("sealed, version", &REPLICA);
    for (slot, key, sealed, version) in transaction.query(REPLICA.select(), &text, range.values()).await? {
        let stored = replica::decode(database, &key, sealed, version)?;
        let parts = stored.replica.register_parts(rooms.get(&key));
        indexes.insert(key, page.digests.len());
        page.digests.push(Digest::of_registers(slot, key, &parts));
        page.subjects
            .insert(key, Subject::Conversation(stored.conversation));
    }
    let text = select("key_epoch", &KEY_EPOCH);
    for (Slot(_), KeyedId(key)) in transaction
        .query(KEY_EPOCH.select(), &text, range.values())
        .await?
    {
        if let Some(index) = indexes.get(&key) {
            page.digests[*index].mark_encrypted();
        }
    }
    let text = select("account, standing, sealed", &ROOM_MEMBER);
    for (Slot(_), key, member) in transaction
        .query(ROOM_MEMBER.select(), &text, range.values())
        .await?
    {
        let member = room::decode_member(database, &key, member).ok();
        if let Some((index, part)) = indexes
            .get(&key)
            .zip(member.as_ref().and_then(Baseline::of_member))
        {
            page.digests[*index].add_registers(&part);
        }
        page.n_members += 1;
    }
    Ok(())
}

async fn has_arrived(transaction: &Transaction, kind: Kind, digest: &Digest) -> Result<bool, StoreError> {
    if digest.versions.is_empty() {
        return Ok(true);
    }
    if kind != Kind::Conversations {
        let from = digest.slot;
        let until = Slot(digest.slot.0 + 1);
        let page = page_in(transaction, kind, SlotRange { from, until }).await?;
        return Ok(page.digests.iter().any(|own| own.has_reached(digest)));
    }
    let Some(stored) = replica::find(transaction, digest.slot, &digest.key).await? else {
        return Ok(false);
    };
    for mid in digest
        .versions
        .iter()
        .filter(|mid| !stored.replica.floor.covers(Mid(**mid)))
    {
        let mut keys = KeyRows::new();
        keys.row().number(0).bytes(&digest.key).number(signed(*mid));
        if transaction
            .rows_found(replica::events_by_mid(transaction, "e.seq", keys))
            .await?
            .is_empty()
        {
            return Ok(false);
        }
    }
    Ok(true)
}
