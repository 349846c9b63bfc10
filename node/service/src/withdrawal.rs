//! Ends an invitation with its inviter's permission to invite.
//!
//! Whatever ends the permission also withdraws the invitations, as if their invitees had declined. That takes
//! further commits, which a crash can lose, and misses an invitation that is concurrent in another data
//! centre. So every use of an invitation checks it again first, with [`withdraw_if_ended`].

use crate::common_rooms::{CommonRooms, FirstPage};
use crate::draft::Draft;
use crate::principal::Principal;
use futures::future::{join_all, join4};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, node, storage};
use tim_core::conversation::{Invitation, Rank, Refusal, Room, RoomMember, RoomOperation, Standing};
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::placement;
use tim_core::submit::Outcome;
use tim_node_runtime::Runtime;
use tim_store::Listed;
use tokio::time::Instant;

/// Invitations per query.
const PAGE: usize = 500;
/// Withdrawals that are in flight in one room: enough for a group commit.
const WITHDRAWALS_AT_ONCE: usize = 64;
/// The rooms of one inviter that are searched concurrently.
const ROOMS_AT_ONCE: usize = 4;
/// The shortest pause after a batch of changed rooms, in which further changes coalesce.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The time allowed for one changed room.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Without consent there are few invitations or none, so only their use checks them.
pub(crate) fn has_invitations(runtime: &Runtime) -> bool {
    runtime.config.rooms.invitations_need_consent
}

/// Withdraws the invitation in an account's row, if it has one that is no longer valid. Returns whether it
/// had.
#[crate::boxed]
pub(crate) async fn withdraw_if_ended(
    runtime: &Runtime,
    room: &Room,
    row: Option<RoomMember>,
) -> Result<bool, Report> {
    match invitation(runtime, &room.id, row).await? {
        Some(found) if !is_valid(runtime, room, &found).await? => {
            withdraw(runtime, room.id.clone(), found.invitee)
                .await
                .map(|()| true)
        }
        _ => Ok(false),
    }
}

async fn is_valid(runtime: &Runtime, room: &Room, invitation: &Invitation) -> Result<bool, Report> {
    let Some(inviter) = invitation.inviter.as_ref().filter(|_| room.upholds(invitation)) else {
        return Ok(false);
    };
    let databases = &runtime.databases;
    let invitee = std::slice::from_ref(&invitation.invitee);
    let (row, is_deleted, blocked_until, blockers) = join4(
        databases.room_member(&room.id, inviter),
        databases.is_deleted(inviter),
        databases.blocked_until(inviter),
        databases.blockers_of(inviter, invitee),
    )
    .await;
    if row?.is_some_and(|row| row.standing.is_banned()) {
        return Ok(false);
    }
    let is_in_doubt = if is_deleted? || (!invitation.by_administrator && blocked_until?.is_some()) {
        databases.is_in_doubt(inviter.as_bytes())
    } else if blockers?.is_empty() {
        return Ok(true);
    } else {
        databases.is_in_doubt(&placement::direct_conversation(inviter, &invitation.invitee).0)
    };
    // An old copy can hold a block that was lifted long ago.
    if is_in_doubt && !databases.is_in_doubt(&placement::room_conversation(&room.id).0) {
        Err(Report::new(
            &storage::REWIND_UNCONFIRMED,
            "the invitation cannot be checked; decline it, or try again later",
        ))
    } else {
        Ok(false)
    }
}

/// Withdraws the invitations that `invitee` has from `inviter`.
#[crate::boxed]
pub(crate) async fn withdraw_between(
    runtime: &Runtime,
    inviter: &AccountId,
    invitee: &AccountId,
) -> Result<(), Report> {
    if !has_invitations(runtime) {
        return Ok(());
    }
    // An inviter always has the room in its list.
    let databases = &runtime.databases;
    let first = FirstPage::read(databases, invitee).await?;
    let mut common = CommonRooms::new(invitee, &first, inviter);
    loop {
        let rooms = common.more(databases, Standing::is_invited).await?;
        if rooms.is_empty() {
            return Ok(());
        }
        for room in rooms {
            let row = databases.room_member(&room, invitee).await?;
            if let Some(found) = invitation(runtime, &room, row).await?
                && found.inviter.as_ref() == Some(inviter)
            {
                withdraw(runtime, room, found.invitee).await?;
            }
        }
    }
}

/// Withdraws an account's invitations to all rooms. An inviter always has the room in its conversation list.
#[crate::boxed]
pub(crate) async fn withdraw_all_by(runtime: &Runtime, inviter: &AccountId) -> Result<(), Report> {
    if !has_invitations(runtime) {
        return Ok(());
    }
    let mut ids = Vec::new();
    for listed in runtime.databases.listed(inviter).await? {
        if let Listed::Room(id) = listed.what {
            ids.push(id);
        }
    }
    for ids in ids.chunks(PAGE) {
        let rooms = runtime.databases.rooms(ids).await?.into_iter().flatten();
        let open = Vec::from_iter(
            rooms.filter(|room| !room.cancelled && (!room.private || room.rank(inviter) > Rank::Plain)),
        );
        for rooms in open.chunks(ROOMS_AT_ONCE) {
            let withdrawals =
                Vec::from_iter(rooms.iter().map(|room| withdraw_by(runtime, &room.id, inviter)));
            join_all(withdrawals)
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
    }
    Ok(())
}

/// Withdraws an account's invitations to one room.
#[crate::boxed]
pub(crate) async fn withdraw_by(runtime: &Runtime, room: &RoomId, inviter: &AccountId) -> Result<(), Report> {
    if !has_invitations(runtime) {
        return Ok(());
    }
    let conversation = placement::room_conversation(room);
    let mut after = None;
    loop {
        let databases = &runtime.databases;
        let mut page = databases.invitations(&conversation, after.as_ref(), PAGE).await?;
        after = page.get(PAGE - 1).map(|last| last.invitee.clone());
        page.retain(|one| one.inviter.as_ref() == Some(inviter));
        withdraw_each(runtime, room, page).await?;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Withdraws the invitations that this node's commits have ended. Never returns.
#[crate::boxed]
pub(crate) async fn follow(runtime: &Runtime) {
    loop {
        let batch = runtime.databases.permission_losses.take().await;
        let began = Instant::now();
        if has_invitations(runtime) {
            for (conversation, barred) in batch {
                let swept = tokio::time::timeout(TIMEOUT, sweep(runtime, conversation, barred)).await;
                if !matches!(swept, Ok(Ok(()))) {
                    tracing::debug!("ended invitations to a room stay listed until they are used");
                }
            }
        }
        // A large room that members keep leaving must not occupy its database.
        tokio::time::sleep(PAUSE_MIN.max(began.elapsed())).await;
    }
}

/// `barred` has the timestamp at which each account was banned or muted.
#[crate::boxed]
async fn sweep(
    runtime: &Runtime,
    conversation: ConversationId,
    barred: BTreeMap<AccountId, i64>,
) -> Result<(), Report> {
    let databases = &runtime.databases;
    let mut after = None;
    let room = databases.conversation_state(&conversation).await?.room;
    if room.is_none_or(|room| room.cancelled || (!room.private && barred.is_empty())) {
        return Ok(());
    }
    loop {
        let mut page = databases.invitations(&conversation, after.as_ref(), PAGE).await?;
        after = page.get(PAGE - 1).map(|last| last.invitee.clone());
        // Read after the page, so that it knows the appointment of every inviter.
        let Some(room) = databases.conversation_state(&conversation).await?.room else {
            return Ok(());
        };
        page.retain(|one| {
            let barred_ns = one.inviter.as_ref().and_then(|inviter| barred.get(inviter));
            !room.upholds(one) || barred_ns.is_some_and(|barred_ns| *barred_ns > one.timestamp_ns)
        });
        withdraw_each(runtime, &room.id, page).await?;
        if after.is_none() {
            return Ok(());
        }
    }
}

async fn invitation(
    runtime: &Runtime,
    room: &RoomId,
    row: Option<RoomMember>,
) -> Result<Option<Invitation>, Report> {
    let Some(row) = row.filter(|row| row.standing.is_invited()) else {
        return Ok(None);
    };
    let conversation = placement::room_conversation(room);
    let entry = runtime.databases.entry_at(&conversation, row.invited_at).await?;
    Ok(Some(Invitation::of(row.account, entry.as_ref())))
}

async fn withdraw_each(runtime: &Runtime, room: &RoomId, ended: Vec<Invitation>) -> Result<(), Report> {
    futures::stream::iter(ended)
        .map(Ok)
        .try_for_each_concurrent(WITHDRAWALS_AT_ONCE, |one: Invitation| {
            withdraw(runtime, room.clone(), one.invitee)
        })
        .await
}

#[crate::boxed]
async fn withdraw(runtime: &Runtime, room: RoomId, invitee: AccountId) -> Result<(), Report> {
    let from = Principal::administered(invitee.clone(), None);
    let operation = RoomOperation::Decline;
    let Draft { submission, .. } = Draft::in_room(&from, (room, invitee), operation, Default::default());
    if let Some(report) = runtime.databases.write_error_of(&submission.conversation) {
        return Err(report);
    }
    match runtime.engine.tell(submission).await {
        Some(Outcome::Refused(Refusal::DiskFull) | Outcome::Busy) | None => Err(Report::new(
            &node::OVERLOADED,
            "an invitation to a room could not be withdrawn",
        )),
        // A refusal means that the invitation has ended in another way.
        Some(Outcome::Stored { .. } | Outcome::Refused(_)) => Ok(()),
    }
}
