//! Finds the mentions that an account has not seen, however many messages follow them.

use tim_core::conversation::{MemberState, Room, RoomMember};
use tim_core::id::{Mid, Seq};
use tim_core::inbox::{Mention, Relationship, Visibility};

use super::recent::Recent;
use crate::operations::history::{MentionQuery, mentions_in};
use crate::sql::error::StoreError;
use crate::sql::transaction::Transaction;

/// The most entries that are checked per conversation. It exceeds what the list shows, because some are
/// erased or from blocked accounts.
const CHECKED_MAX: usize = 256;

/// Returns the mentions, oldest first, and the bytes read. `newest` is the last one in the index. It runs no
/// statement if the read position is known to cover that.
pub(super) async fn unseen<P: Send + Sync>(
    transaction: &Transaction,
    recent: &Recent<'_, P>,
    (state, membership): (&MemberState, Option<&(Room, RoomMember)>),
    newest: Option<Seq>,
) -> Result<(Vec<Mention>, usize), StoreError> {
    let scan = &recent.scan;
    let inbox = &recent.target.query;
    let summary = &inbox.summary;
    // The index lacks imported messages, and the old ones that its backfill has not reached.
    let mut unseen = Vec::from_iter(scan.unread_mentions().cloned());
    if newest.is_none_or(|seq| !summary.is_replicated && Mid::from(seq) <= scan.read_until()) {
        return Ok((unseen, 0));
    }
    let visibility = match (summary.relationship, membership) {
        (Relationship::Direct(_), _) => Visibility::after(summary.trimmed),
        (_, Some((room, member))) if member.standing.is_member() => Visibility::of(room, member),
        _ => return Ok((unseen, 0)),
    };
    let query = MentionQuery {
        account: &inbox.account,
        visibility: &visibility.without(state.cleared),
        is_replicated: summary.is_replicated,
        after: scan.read_until(),
        up_to: if summary.is_replicated {
            Mid::MAX
        } else {
            summary.head.into()
        },
        limit: CHECKED_MAX,
    };
    let page = mentions_in(transaction, &inbox.conversation, &query, &|mid| {
        !scan.is_marked(mid)
    })
    .await?;
    unseen.extend(page.mentions);
    unseen.sort_unstable();
    unseen.dedup_by_key(|mention| mention.position);
    Ok((unseen, page.bytes))
}
