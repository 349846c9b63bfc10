//! Reads the baseline of a conversation, a page of room members at a time.

use tim_core::conversation::{Baseline, Replica, Submission};
use tim_core::id::{ConversationId, Epoch, MessageKey};
use tim_core::placement;

use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::read;
use crate::schema::ROOM_MEMBER;
use crate::statement::KeyRows;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// Member rows per page.
const PAGE_MEMBERS: usize = 256;

/// Where the next page of a room's baseline starts.
#[derive(Debug, Clone)]
pub struct BaselineCursor {
    /// The replica as of the first page. A floor that rose later would cover writes that earlier pages left out.
    replica: Box<Replica>,
    member: RowKey,
}

/// Parts of a baseline, to be submitted in order.
#[derive(Debug, Clone, Default)]
pub struct BaselinePage {
    /// The parts. There may be none on a page that is not the last.
    pub parts: Vec<Submission>,
    /// `None` on the last page.
    pub next: Option<BaselineCursor>,
}

impl Database {
    /// Returns the next parts of a conversation's baseline. It has none unless retention has deleted an event.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database.
    pub async fn baseline(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        after: Option<&BaselineCursor>,
    ) -> Result<BaselinePage, StoreError> {
        self.transact(Access::Read, &move |mut transaction| {
            Box::pin(async move {
                transaction
                    .admit_one(&conversation.0, epoch, Access::Read)
                    .await?;
                let page = transaction.baseline(conversation, after).await?;
                Ok((transaction, page))
            })
        })
        .await
    }
}

impl Transaction {
    async fn baseline(
        &self,
        id: &ConversationId,
        after: Option<&BaselineCursor>,
    ) -> Result<BaselinePage, StoreError> {
        let (slot, key) = (placement::slot(&id.0), self.database.keys().conversation(id));
        let mut parts = Vec::new();
        let (replica, is_room) = if let Some(after) = after {
            (Replica::clone(&after.replica), true)
        } else {
            let stored = self.replica_of(slot, &key).await?;
            let Some(stored) = stored.filter(|stored| !stored.replica.floor.is_empty()) else {
                return Ok(BaselinePage::default());
            };
            // Read after the replica: a value that is newer than its stamp is overwritten by its own event.
            let mut keys = KeyRows::new();
            keys.row().number(0).number(i64::from(slot.0)).bytes(&key);
            let room = self.rooms_by(keys, |_| key).await?.pop().map(|(_, room)| room);
            parts.push(stored.replica.baseline(room.as_ref()));
            (stored.replica, room.is_some())
        };
        let member = match is_room {
            true => {
                self.member_baselines(id, &replica, after.map(|after| after.member), &mut parts)
                    .await?
            }
            false => None,
        };
        if member.is_none() {
            parts.push(replica.floor_baseline());
        }
        let submit = |part: Baseline| part.into_submission(*id, is_room, MessageKey(rand::random()));
        let replica = Box::new(replica);
        Ok(BaselinePage {
            parts: parts.into_iter().map(submit).collect(),
            next: member.map(|member| BaselineCursor { replica, member }),
        })
    }

    /// Adds the parts for the next page of members. Returns the last member's key if more may follow.
    async fn member_baselines(
        &self,
        id: &ConversationId,
        replica: &Replica,
        after: Option<RowKey>,
        parts: &mut Vec<Baseline>,
    ) -> Result<Option<RowKey>, StoreError> {
        let text = format!(
            "SELECT r.account, r.standing, r.sealed FROM tim_room_member r \
             WHERE r.slot = ? AND r.conversation = ? AND r.account > ? ORDER BY r.account LIMIT {PAGE_MEMBERS}"
        );
        let mut values = self.conversation_key(id);
        values.push(after.map_or_else(Vec::new, |key| key.to_vec()).into());
        let rows = self
            .rows(summary("SELECT", ROOM_MEMBER.name), &text, values)
            .await?;
        let conversation = self.database.keys().conversation(id);
        for row in &rows {
            parts.extend(replica.member_baseline(&self.database.keyed_member(&conversation, row, 0)?));
        }
        let last = rows.get(PAGE_MEMBERS - 1).map(|row| read::key(row, 0));
        last.transpose().map_err(|error| self.database.error(error))
    }
}
