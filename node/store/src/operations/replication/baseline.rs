//! Reads the baseline of a conversation, a page of room members or key material at a time.

use tim_core::conversation::{
    Baseline, EventRef, Operation, Replica, Room, RoomMember, RoomOperation, Submission,
};
use tim_core::id::{ConversationId, Epoch, MessageKey, Seq, Slot};
use tim_core::placement;

use super::snapshot;
use crate::sql::entity::{KEY_EPOCH, ROOM_MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::param;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::grant::{self, KeyMaterial};
use crate::tables::{replica, room};

/// Member rows per page.
const PAGE_MEMBERS: usize = 256;

/// Entries with key material per page. Each has up to about 300 KiB.
const PAGE_KEY_ENTRIES: usize = 4;

/// Where the next page of a baseline starts.
#[derive(Debug, Clone)]
pub struct BaselineCursor {
    /// The replica as of the first page. A floor that rose later would cover writes that earlier pages left
    /// out.
    replica: Box<Replica>,
    is_room: bool,
    is_encrypted: bool,
    next: Next,
}

/// The rows after which a page continues.
#[derive(Debug, Clone, Copy)]
enum Next {
    Members(Option<RowKey>),
    Keys(Seq),
}

/// Parts of a baseline, to be submitted in order.
#[derive(Debug, Clone, Default)]
pub struct BaselinePage {
    /// The parts. There may be none on a page that is not the last.
    pub parts: Vec<Submission>,
    /// `None` on the last page.
    pub next: Option<BaselineCursor>,
}

/// A page of a conversation's registers, which repairs a peer's.
#[derive(Debug, Clone, Default)]
pub struct RegisterPage {
    /// Parts of a baseline. In an encrypted conversation, the first page also enables encryption.
    pub parts: Vec<Submission>,
    /// The heads after the parts were read. A peer that lacks one must not get the parts, or its members
    /// would join and leave at the wrong entries.
    pub heads: Vec<EventRef>,
    /// The key of the last member, if more may follow.
    pub next: Option<[u8; 16]>,
}

/// Returns the conversation's own registers and those of its first members, or those of the members after a
/// page.
pub async fn registers(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    after: Option<[u8; 16]>,
) -> Result<RegisterPage, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            registers_in(transaction, conversation, after).await
        })
        .await
}

/// Returns the next parts of a conversation's baseline. It has none unless retention has deleted an event.
pub async fn baseline(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    after: Option<&BaselineCursor>,
) -> Result<BaselinePage, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            baseline_in(transaction, conversation, after).await
        })
        .await
}

async fn registers_in(
    transaction: &Transaction,
    id: &ConversationId,
    after: Option<RowKey>,
) -> Result<RegisterPage, StoreError> {
    let slot = placement::slot(&id.0);
    let key = transaction.database.keys().conversation(id);
    let Some(stored) = replica::find(transaction, slot, &key).await? else {
        return Ok(RegisterPage::default());
    };
    let room = room_of(transaction, slot, key).await?;
    let mut parts = match after {
        None => stored.replica.register_parts(room.as_ref()),
        Some(_) => Vec::new(),
    };
    let next = member_baselines(transaction, id, &Baseline::of_member, after, &mut parts).await?;
    let submit = |part: Baseline| part.into_submission(*id, room.is_some(), MessageKey(rand::random()));
    let mut parts: Vec<_> = parts.into_iter().map(submit).collect();
    if after.is_none()
        && snapshot::only_row(transaction, &KEY_EPOCH, (slot, key))
            .await?
            .is_some()
    {
        parts.push(Submission::encryption_baseline(
            *id,
            room.is_some(),
            MessageKey(rand::random()),
        ));
    }
    let latest = replica::find(transaction, slot, &key).await?.unwrap_or(stored);
    Ok(RegisterPage {
        parts,
        heads: latest.replica.heads,
        next,
    })
}

pub(super) async fn room_of(
    transaction: &Transaction,
    slot: Slot,
    key: RowKey,
) -> Result<Option<Room>, StoreError> {
    let mut keys = KeyRows::new();
    keys.row().number(0).number(i64::from(slot.0)).bytes(&key);
    Ok(room::find_by(transaction, keys, |_| key)
        .await?
        .pop()
        .map(|(_, room)| room))
}

async fn baseline_in(
    transaction: &Transaction,
    id: &ConversationId,
    after: Option<&BaselineCursor>,
) -> Result<BaselinePage, StoreError> {
    let (mut parts, mut cursor) = match after {
        Some(after) => (Vec::new(), after.clone()),
        None => match first_parts(transaction, id).await? {
            Some(first) => first,
            None => return Ok(BaselinePage::default()),
        },
    };
    let is_room = cursor.is_room;
    let submit = |part: Baseline| part.into_submission(*id, is_room, MessageKey(rand::random()));
    let mut next = Some(cursor.next);
    if let Next::Members(after) = cursor.next {
        let mut members = Vec::new();
        let last = member_baselines(
            transaction,
            id,
            &|member| cursor.replica.member_baseline(member),
            after,
            &mut members,
        )
        .await?;
        parts.extend(members.into_iter().map(submit));
        next = Some(last.map_or(Next::Keys(Seq(0)), |last| Next::Members(Some(last))));
    }
    if let Some(Next::Keys(after)) = next {
        next = if cursor.is_encrypted {
            key_baselines(transaction, id, is_room, after, &mut parts)
                .await?
                .map(Next::Keys)
        } else {
            None
        };
    }
    let Some(next) = next else {
        parts.push(submit(cursor.replica.floor_baseline()));
        return Ok(BaselinePage { parts, next: None });
    };
    cursor.next = next;
    Ok(BaselinePage {
        parts,
        next: Some(cursor),
    })
}

/// Returns the conversation's own state, or `None` if no event has expired.
async fn first_parts(
    transaction: &Transaction,
    id: &ConversationId,
) -> Result<Option<(Vec<Submission>, BaselineCursor)>, StoreError> {
    let slot = placement::slot(&id.0);
    let key = transaction.database.keys().conversation(id);
    let stored = replica::find(transaction, slot, &key).await?;
    let Some(stored) = stored.filter(|stored| !stored.replica.floor.is_empty()) else {
        return Ok(None);
    };
    // Read after the replica: a value that is newer than its stamp is overwritten by its own event.
    let room = room_of(transaction, slot, key).await?;
    let is_room = room.is_some();
    let submit = |part: Baseline| part.into_submission(*id, is_room, MessageKey(rand::random()));
    let mut parts: Vec<_> = stored
        .replica
        .baseline(room.as_ref())
        .into_iter()
        .map(submit)
        .collect();
    let is_encrypted = snapshot::only_row(transaction, &KEY_EPOCH, (slot, key))
        .await?
        .is_some();
    if is_encrypted {
        parts.push(Submission::encryption_baseline(
            *id,
            is_room,
            MessageKey(rand::random()),
        ));
    }
    let cursor = BaselineCursor {
        replica: Box::new(stored.replica),
        is_room,
        is_encrypted,
        // In a direct conversation, a member row holds the pins.
        next: Next::Members(None),
    };
    Ok(Some((parts, cursor)))
}

/// Adds the key material of the next expired entries. Returns the last one's `seq` if more may follow.
async fn key_baselines(
    transaction: &Transaction,
    id: &ConversationId,
    is_room: bool,
    mut after: Seq,
    parts: &mut Vec<Submission>,
) -> Result<Option<Seq>, StoreError> {
    let conversation = transaction.database.keys().conversation(id);
    for _ in 0..PAGE_KEY_ENTRIES {
        let Some(seq) = grant::key_material_without_event(transaction, &conversation, after).await? else {
            return Ok(None);
        };
        after = seq;
        if let Some(material) = grant::key_material(transaction, &conversation, seq).await? {
            let operation = match material {
                KeyMaterial::MemberList(_) => Operation::Room(RoomOperation::MemberList),
                KeyMaterial::Grants(_) if is_room => Operation::Room(RoomOperation::Grants),
                KeyMaterial::Grants(_) => Operation::Grants,
            };
            let key = MessageKey(rand::random());
            parts.push(Submission::key_baseline(*id, operation, material.to_body(), key));
        }
    }
    Ok(Some(after))
}

/// Adds the parts for the next page of members. Returns the last member's key if more may follow.
async fn member_baselines(
    transaction: &Transaction,
    id: &ConversationId,
    part_of: &(dyn Fn(&RoomMember) -> Option<Baseline> + Sync),
    after: Option<RowKey>,
    parts: &mut Vec<Baseline>,
) -> Result<Option<RowKey>, StoreError> {
    let text = format!(
        "SELECT r.account, r.standing, r.sealed FROM tim_room_member r \
         WHERE r.slot = ? AND r.conversation = ? AND r.account > ? ORDER BY r.account LIMIT {PAGE_MEMBERS}"
    );
    let mut values = transaction.conversation_key(id);
    values.push(param(after.map_or_else(Vec::new, |key| key.to_vec())));
    let rows = transaction.query(ROOM_MEMBER.select(), &text, values).await?;
    let conversation = transaction.database.keys().conversation(id);
    let members = room::decode_members(&transaction.database, &conversation, rows)?;
    parts.extend(members.iter().filter_map(|(_, member)| part_of(member)));
    Ok(members.get(PAGE_MEMBERS - 1).map(|(key, _)| *key))
}
