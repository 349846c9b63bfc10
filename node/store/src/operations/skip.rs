//! Finds the end of a run of entries that an account does not receive, without fetching them.
//!
//! It uses only unencrypted columns, so the entry after a run may turn out to be invisible too.

use sea_orm::Value;
use tim_core::conversation::{EntryKind, Prefix, Replica};
use tim_core::id::{ConversationId, Epoch, Seq};

use crate::operations::history;
use crate::operations::load::Position;
use crate::sql::entity::MESSAGE;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{self, Content, Piece};
use crate::sql::param::params;
use crate::sql::read::kinds;
use crate::sql::schema::LANE;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::live;

/// The entries that each statement of a call examines. They grow, so that a short run costs little.
const BATCHES: [u64; 5] = [1_000, 2_000, 4_000, 8_000, 16_000];

/// Returns the last of the invisible entries that directly follow `after`, or `after` if there are none.
/// A very long run takes several calls. `position` must come from [`crate::load::reading_positions`].
#[tim_macros::boxed]
pub async fn end_of_run(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    position: &Position,
    after: Seq,
) -> Result<Seq, StoreError> {
    let own_notice = position
        .windows
        .as_ref()
        .and_then(|windows| windows.edge_behind(after));
    let limit = own_notice.map_or(position.head, |edge| position.head.min(Seq(edge.0 - 1)));
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let invisible = Invisible::load(transaction, conversation, position).await?;
            invisible
                .end_of_run(transaction, conversation, after, limit)
                .await
        })
        .await
}

type Kinds = fn(EntryKind) -> bool;

/// Selects the rows `m` of `tim_message` that an account does not receive between the edges of its windows.
#[derive(Default)]
struct Invisible {
    /// Any one of these conditions suffices.
    conditions: Vec<String>,
    values: Vec<Value>,
    /// The same for packed entries, which are no events: some kinds up to a position.
    kinds: Vec<(Kinds, Seq)>,
}

impl Invisible {
    async fn load(
        transaction: &Transaction,
        conversation: &ConversationId,
        position: &Position,
    ) -> Result<Self, StoreError> {
        let mut invisible = Self::default();
        invisible.add_kinds(|kind| !kind.has_content() || is_membership_notice(kind));
        let is_room = position.windows.is_some();
        if is_room
            && !live::cancelled_rooms(transaction, &[*conversation])
                .await?
                .is_empty()
        {
            invisible.add_kinds(EntryKind::ends_with_room);
        } else if let Some(cleared) = &position.cleared {
            let (head, replica) = history::head_and_replica(transaction, conversation).await?;
            let last_unreplicated = replica.as_ref().map_or(head, |replica| replica.base);
            invisible.add_cleared(cleared.last_seq().min(last_unreplicated));
            if let Some(replica) = &replica {
                invisible.add_cleared_events(cleared, replica, transaction.database.is_federated());
            }
        }
        Ok(invisible)
    }

    fn add_kinds(&mut self, kinds: Kinds) {
        self.conditions.push(of_kinds(kinds));
        self.kinds.push((kinds, Seq(u64::MAX)));
    }

    fn add_cleared(&mut self, until: Seq) {
        self.kinds.push((is_clearable, until));
        self.conditions
            .push(format!("{} AND m.seq <= ?", of_kinds(is_clearable)));
        self.values.extend(params![until]);
    }

    /// Adds the events that [`Prefix::contains`].
    fn add_cleared_events(&mut self, cleared: &Prefix, replica: &Replica, is_federated: bool) {
        let Some(events) = cleared.events() else {
            return;
        };
        let first_gap = events.first_gap(&replica.arrived);
        let mut is_cleared = "? >= e.mid".to_owned();
        self.values.extend(params![first_gap.unwrap_or(cleared.end())]);
        for limit in events.origins() {
            is_cleared.push_str(" OR ((e.mid & 255) = ? AND ? >= e.mid)");
            self.values.extend(params![i64::from(limit.origin().0), limit]);
        }
        // From another cluster, an edit or reaction can arrive before its message.
        let has_kind = of_kinds(if is_federated {
            EntryKind::is_message
        } else {
            is_clearable
        });
        self.conditions.push(format!(
            "{has_kind} AND (SELECT {is_cleared} FROM tim_event e \
             WHERE e.slot = m.slot AND e.conversation = m.conversation AND e.seq = m.seq)"
        ));
    }

    async fn end_of_run(
        &self,
        transaction: &Transaction,
        conversation: &ConversationId,
        mut after: Seq,
        limit: Seq,
    ) -> Result<Seq, StoreError> {
        let text = format!(
            "SELECT COUNT(*), MIN(CASE WHEN ({}) THEN NULL ELSE m.seq END) FROM tim_message m \
             WHERE m.slot = ? AND m.conversation = ? AND m.lane = {LANE} AND m.seq > ? AND m.seq <= ?",
            self.conditions.join(") OR (")
        );
        for batch in BATCHES {
            if after >= limit {
                break;
            }
            let until = limit.min(Seq(after.0 + batch));
            let mut values = self.values.clone();
            values.extend(transaction.conversation_key(conversation));
            values.extend(params![after, until]);
            let row: Option<(u64, Option<Seq>)> = transaction.first(MESSAGE.select(), &text, values).await?;
            let (count, first_visible) = row.unwrap_or_default();
            if count < until.0 - after.0 {
                let end = self
                    .end_of_listed_run(transaction, conversation, after, until)
                    .await?;
                if end < until {
                    return Ok(end);
                }
                after = until;
                continue;
            }
            if let Some(first) = first_visible {
                return Ok(Seq(first.0 - 1));
            }
            after = until;
        }
        Ok(after)
    }

    /// Examines a batch in which some entries are no rows. It stops at a missing one, because skipping that
    /// could lose a message.
    async fn end_of_listed_run(
        &self,
        transaction: &Transaction,
        conversation: &ConversationId,
        mut after: Seq,
        until: Seq,
    ) -> Result<Seq, StoreError> {
        let key = transaction.database.key_of(conversation);
        let piece = Piece {
            until,
            ..Piece::all_after(after)
        };
        for entry in log::list(transaction, key, piece, u32::MAX, Content::None).await? {
            let hides = |(kinds, last): &(Kinds, Seq)| entry.seq <= *last && entry.kind().is_some_and(kinds);
            if entry.seq != after.next() || !self.kinds.iter().any(hides) {
                break;
            }
            after = entry.seq;
        }
        Ok(after)
    }
}

fn of_kinds(is_wanted: fn(EntryKind) -> bool) -> String {
    format!("m.kind IN ({})", kinds(is_wanted))
}

/// Such a notice goes only to the account whose window it opens or closes.
fn is_membership_notice(kind: EntryKind) -> bool {
    kind.is_quiet_in_room() && kind != EntryKind::RoomApplied
}

/// An edit or reaction follows its message, so one among the cleared entries belongs to a cleared message.
fn is_clearable(kind: EntryKind) -> bool {
    kind.is_message() || kind.is_extension()
}
