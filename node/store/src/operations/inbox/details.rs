//! The details of the conversations on one page of the list.

use std::borrow::Cow;
use std::collections::BTreeMap;

use tim_core::conversation::{Entry, EventRef, MemberState, QuietRuns, Room, RoomMember, Windows};
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, Seq, Slot};
use tim_core::inbox::{Mention, Mentions, Relationship, Scan, Summary};
use tim_core::placement;

use super::events::first_event;
use super::markers::{inbox_erasures, inbox_markers};
use super::mentions;
use super::recent::{BYTES_MAX, Recent, newest_entries, scan_recent, single_entries, timestamps_at};
use super::rows::inbox_rows;
use crate::sql::admit::Admitted;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{member_state, replica};

/// One conversation of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InboxQuery {
    /// The owner of the list.
    pub account: AccountId,
    pub conversation: ConversationId,
    /// Its summary. The details may be newer.
    pub summary: Summary,
    /// The other account, if its read position is wanted.
    pub peer: Option<AccountId>,
    /// Whether a friend request may be the preview.
    pub has_open_request: bool,
    /// Whether [`InboxDetails::markers`] are wanted.
    pub with_markers: bool,
}

/// What a conversation has lost without a notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InboxMarkers {
    /// Changes whenever an account's deletion erases content. 0 until then.
    pub erasure: u64,
    /// The highest `mid` that retention has deleted, or 0.
    pub expired: Mid,
}

/// The newest visible message or the open friend request, reduced to a `P`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preview<P> {
    /// The entry's position.
    pub seq: Seq,
    /// Its timestamp in Unix nanoseconds.
    pub timestamp_ns: i64,
    /// Its content, without any edit.
    pub content: P,
    /// If not, its annotations need not be read.
    pub may_be_edited: bool,
}

/// A conversation's details in the list, beyond its summary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InboxDetails<P> {
    /// The account's preferences.
    pub own: MemberState,
    /// The account's read position.
    pub own_read: Mid,
    /// The peer's read position.
    pub peer_read: Mid,
    /// The room and the account's row, if it is a member or invited.
    pub membership: Option<(Room, RoomMember)>,
    /// See [`Scan::unread`]. It is a lower bound if the scan reached its size limit.
    pub unread: u32,
    /// See [`Scan::first_unread`].
    pub first_unread: Option<EventRef>,
    /// The mentions that the read position does not cover, oldest first.
    pub unseen_mentions: Vec<Mention>,
    /// Whether the account has hidden the conversation, and nothing has put it back on the list.
    pub is_hidden: bool,
    /// The account that has invited this one, if the invitation is open and its entry still exists.
    pub inviter: Option<AccountId>,
    /// The preview, if there is one.
    pub preview: Option<Preview<P>>,
    /// The time of the preview. Without one, that of the account's join or invitation, or of the
    /// conversation's first entry.
    pub timestamp_ns: i64,
    /// Set if the query has requested them.
    pub markers: Option<InboxMarkers>,
}

/// A query that its fence has admitted.
pub(super) struct Target<'a> {
    /// Its index in the call.
    index: usize,
    pub(super) query: Cow<'a, InboxQuery>,
    pub(super) slot: Slot,
    pub(super) key: RowKey,
}

impl Target<'_> {
    /// Begins a key row of `place`, `slot` and `conversation`.
    pub(super) fn key_row<'k>(&self, keys: &'k mut KeyRows, place: usize) -> &'k mut KeyRows {
        keys.row()
            .number(place as i64)
            .number(self.slot.0.into())
            .bytes(&self.key)
    }
}

/// Returns the index and the row of each replicated target.
fn replicated(targets: &[Target<'_>]) -> Vec<(usize, Slot, RowKey)> {
    let indexed = targets.iter().enumerate();
    indexed
        .filter(|(_, target)| target.query.summary.is_replicated)
        .map(|(index, target)| (index, target.slot, target.key))
        .collect()
}

fn is_invited(membership: Option<&(Room, RoomMember)>) -> bool {
    membership.is_some_and(|(_, member)| member.standing.is_invited())
}

/// Returns the event of a member's last join. The entry that opened its window here can be another one.
fn last_join(membership: Option<&(Room, RoomMember)>) -> Option<Mid> {
    membership?.1.registers?.last_join()
}

/// Returns the scan of a conversation. In a room, only a member sees any message.
fn scan(
    account: &AccountId,
    state: MemberState,
    summary: &Summary,
    membership: Option<&(Room, RoomMember)>,
) -> Scan {
    let scan = |trimmed| Scan::new(account.clone(), state, trimmed, summary.head);
    match (summary.relationship, membership) {
        (Relationship::Direct(_), _) => scan(summary.trimmed),
        (_, Some((room, member))) if member.standing.is_member() => scan(summary.trimmed)
            .in_room(room.quiet.clone(), &member.windows, room.settings.history_hidden)
            .joined_at(last_join(membership)),
        _ => scan(summary.head).in_room(QuietRuns::default(), &Windows::default(), true),
    }
}

/// Moves the read positions of the account, and of the peer if that is wanted, over imported messages.
fn with_imported<P>(recent: &Recent<'_, P>, [own, peer]: [MemberState; 2]) -> [MemberState; 2] {
    let peer = match recent.target.query.peer {
        Some(_) => recent.scan.with_imported(peer),
        None => peer,
    };
    [recent.scan.with_imported(own), peer]
}

/// Loads the details of one or more pages. `reduce` turns each preview into a small value as soon as it is
/// read, so that large messages do not accumulate. Once too many bytes have been read, the remaining results
/// are `None`; the first never is.
pub async fn details<P: Send + Sync>(
    database: &Database,
    queries: &[(InboxQuery, Epoch)],
    reduce: fn(&Entry) -> Option<P>,
    is_mention: Mentions,
) -> Result<Vec<Admitted<Option<InboxDetails<P>>>>, StoreError> {
    let body =
        async |transaction: &mut Transaction| details_in(transaction, queries, reduce, is_mention).await;
    // The query of events changes a planner setting, which needs a transaction.
    if queries.iter().any(|(query, _)| query.summary.is_replicated) {
        database.transact(Access::Read, body).await
    } else {
        database.read(body).await
    }
}

async fn inbox_targets<'a>(
    transaction: &mut Transaction,
    queries: &'a [(InboxQuery, Epoch)],
) -> Result<(Vec<Admitted<()>>, Vec<Target<'a>>), StoreError> {
    let uses: Vec<_> = queries
        .iter()
        .map(|(query, epoch)| (placement::slot(&query.conversation.0), *epoch))
        .collect();
    let admitted = transaction.admit(&uses, Access::Read).await?;
    let target = |index: usize| Target {
        index,
        query: Cow::Borrowed(&queries[index].0),
        slot: uses[index].0,
        key: transaction
            .database
            .keys()
            .conversation(&queries[index].0.conversation),
    };
    let targets = (0..uses.len())
        .filter(|index| admitted[*index].is_ok())
        .map(target)
        .collect();
    Ok((admitted, targets))
}

async fn details_in<P: Send + Sync>(
    transaction: &mut Transaction,
    queries: &[(InboxQuery, Epoch)],
    reduce: fn(&Entry) -> Option<P>,
    is_mention: Mentions,
) -> Result<Vec<Admitted<Option<InboxDetails<P>>>>, StoreError> {
    let (admitted, mut targets) = inbox_targets(transaction, queries).await?;
    let members = transaction.together(
        inbox_rows(transaction, &targets),
        newest_entries(transaction, &targets),
    );
    let ((rows, mut newest), erasures) =
        Box::pin(transaction.together(members, inbox_erasures(transaction, &targets))).await?;
    // Messages to an earlier owner of the account's ID count as expired, so that they are no previews and not
    // unread.
    for (target, hidden) in targets.iter_mut().zip(rows.hidden_until) {
        if hidden > target.query.summary.trimmed {
            target.query.to_mut().summary.trimmed = hidden;
        }
    }
    let states = rows.states;
    let memberships = rows.memberships;
    let replicas = replica::find_many(transaction, &replicated(&targets)).await?;
    let markers = inbox_markers(transaction, &targets, &replicas, erasures).await?;
    let mut recents = Vec::with_capacity(targets.len());
    for (index, target) in targets.iter().enumerate() {
        let membership = memberships[index].as_ref();
        let scan = scan(
            &target.query.account,
            states[index][0],
            &target.query.summary,
            membership,
        );
        let base = replicas.get(&index).map_or(Seq(0), |replica| replica.base);
        recents.push(Recent::new(target, scan.with_mentions(is_mention), base, reduce));
        recents[index].newest = newest.remove(&index);
    }
    scan_recent(transaction, &mut recents).await?;
    let timestamps = inbox_timestamps(transaction, &recents, &memberships).await?;
    let joins = joins_of_hidden(transaction, &recents, &memberships).await?;
    let mut invitations = invitation_entries(transaction, &recents, &memberships).await?;
    let mut details: Vec<_> = admitted
        .into_iter()
        .map(|admitted| admitted.map(|()| None))
        .collect();
    let mut bytes = 0;
    for (index, (recent, membership)) in recents.into_iter().zip(memberships).enumerate() {
        if bytes >= BYTES_MAX {
            break;
        }
        let [own, peer] = &with_imported(&recent, states[index]);
        let reader = (own, membership.as_ref());
        let (unseen_mentions, read) =
            mentions::unseen(transaction, &recent, reader, rows.mentioned[index]).await?;
        bytes += read;
        let key = &recent.target.key;
        let replica = replicas.get(&index);
        let if_late = replica.filter(|_| recent.scan.may_have_late_message());
        let invitation = invitations.remove(&index);
        let preview_ns = recent.preview.as_ref().map_or(0, |preview| preview.timestamp_ns);
        let is_back = is_invited(membership.as_ref()) || preview_ns.max(joins[index]) > own.hidden_ns;
        details[recent.target.index] = Ok(Some(InboxDetails {
            own: *own,
            own_read: member_state::read_position(transaction, key, own, if_late).await?,
            peer_read: member_state::read_position(transaction, key, peer, replica).await?,
            membership,
            unread: recent.scan.unread(),
            first_unread: recent.scan.first_unread(),
            unseen_mentions,
            is_hidden: recent.scan.is_hidden() && !is_back,
            preview: recent.preview,
            timestamp_ns: invitation
                .as_ref()
                .map_or(timestamps[index], |entry| entry.timestamp_ns),
            inviter: invitation
                .map(|entry| entry.sender)
                .filter(|sender| !sender.is_reserved()),
            markers: markers.get(&index).copied(),
        }));
    }
    Ok(details)
}

/// Returns the entries of the account's open invitations, by the index of their rooms.
async fn invitation_entries<P: Send + Sync>(
    transaction: &Transaction,
    recents: &[Recent<'_, P>],
    memberships: &[Option<(Room, RoomMember)>],
) -> Result<BTreeMap<usize, Entry>, StoreError> {
    let mut places = Vec::new();
    for (index, membership) in memberships.iter().enumerate().take(recents.len()) {
        if let Some((_, member)) = membership
            && member.standing.is_invited()
        {
            places.push((index, member.invited_at));
        }
    }
    single_entries(transaction, recents, &places).await
}

/// Returns when the account last joined each hidden room, and 0 for the other conversations.
async fn joins_of_hidden<P: Send + Sync>(
    transaction: &Transaction,
    recents: &[Recent<'_, P>],
    memberships: &[Option<(Room, RoomMember)>],
) -> Result<Vec<i64>, StoreError> {
    let mut timestamps = vec![0; recents.len()];
    let mut joins = Vec::new();
    for (index, (recent, membership)) in recents.iter().zip(memberships).enumerate() {
        let Some((_, member)) = membership.as_ref().filter(|_| recent.scan.is_hidden()) else {
            continue;
        };
        match (last_join(membership.as_ref()), member.windows.as_slice().last()) {
            (Some(join), _) => timestamps[index] = join.timestamp_ns(),
            (None, Some(window)) => joins.push((index, window.after.next())),
            (None, None) => {}
        }
    }
    for (index, timestamp_ns) in timestamps_at(transaction, recents, &joins).await? {
        timestamps[index] = timestamp_ns;
    }
    Ok(timestamps)
}

/// Returns each [`InboxDetails::timestamp_ns`].
async fn inbox_timestamps<P: Send + Sync>(
    transaction: &Transaction,
    recents: &[Recent<'_, P>],
    memberships: &[Option<(Room, RoomMember)>],
) -> Result<Vec<i64>, StoreError> {
    let mut timestamps = Vec::new();
    let mut beginnings = Vec::new();
    for (index, (recent, membership)) in recents.iter().zip(memberships).enumerate() {
        let summary = &recent.target.query.summary;
        let window = membership
            .as_ref()
            .and_then(|(_, member)| member.windows.as_slice().last());
        let first = window
            .map_or(Seq(0), |window| window.after)
            .max(summary.trimmed)
            .next();
        let known = match (&recent.preview, last_join(membership.as_ref())) {
            (Some(preview), _) => Some(preview.timestamp_ns),
            (None, Some(join)) => Some(join.timestamp_ns()),
            (None, None) if summary.is_replicated && first > recent.last_common() => {
                first_event(transaction, recent.target)
                    .await?
                    .map(Mid::timestamp_ns)
            }
            (None, None) => {
                beginnings.push((index, first));
                None
            }
        };
        timestamps.push(known.unwrap_or(summary.timestamp_ns));
    }
    for (index, timestamp_ns) in timestamps_at(transaction, recents, &beginnings).await? {
        timestamps[index] = timestamp_ns;
    }
    Ok(timestamps)
}
