//! What an adopted account's creator has set in its rooms and direct conversations.

use crate::chat::Visibility;
use crate::command::Body;
use crate::draft::Draft;
use crate::names::default_room_ids;
use crate::principal::Principal;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use tim_catalogue::{Report, node};
use tim_core::conversation::{
    Entry, MemberStateChange, Refusal, Room, RoomBody as _, RoomChange, RoomOperation, Standing, Submission,
};
use tim_core::id::{AccountId, ContentHash, ConversationId, RoomId};
use tim_core::inbox::HistoryRange;
use tim_core::submit::Outcome;
use tim_node_runtime::Runtime;
use tim_store::{Listed, ListedConversation, MemberStateId};

const PAGE_BYTES: usize = 1 << 20;
/// Conversations that are reset at the same time, so that they share commits.
const CONCURRENT_MAX: usize = 32;

/// Unmutes and unpins an account's conversations, and lifts its blocks of rooms. If it `leaves_rooms`, it
/// stays only in declared and default rooms, which the other party has not chosen.
#[crate::boxed]
pub(super) async fn reset(runtime: &Runtime, id: &AccountId, leaves_rooms: bool) -> Result<(), Report> {
    let databases = &runtime.databases;
    let tenant = databases.recorded_tenant(id).await?.unwrap_or_default();
    let directory = runtime.config.directory_of(tenant.as_str());
    let mut default_rooms = Vec::new();
    for name in &directory.default_rooms {
        default_rooms.extend(default_room_ids(runtime, name, &tenant));
    }
    default_rooms.extend(
        directory
            .default_room_ids
            .iter()
            .filter_map(|room| RoomId::new(room.as_str()).ok()),
    );
    let listed = databases.listed(id).await?;
    let kept = leaves_rooms.then_some(default_rooms.as_slice());
    stream::iter(listed)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_MAX, |listed| reset_one(runtime, id, listed, kept))
        .await
}

/// With `kept`, the account leaves a room that has a founder and is not among those.
#[crate::boxed]
async fn reset_one(
    runtime: &Runtime,
    id: &AccountId,
    listed: ListedConversation,
    kept: Option<&[RoomId]>,
) -> Result<(), Report> {
    let databases = &runtime.databases;
    let change = MemberStateChange {
        pinned: Some(false),
        muted: Some(false),
        marked_unread: Some(false),
        ..MemberStateChange::default()
    };
    change_state(runtime, id, listed.conversation, change).await?;
    if let Listed::Room(room) = &listed.what
        && let Some(room) = databases.room(room).await?
        && let Some(row) = databases.room_member(&room.id, id).await?
    {
        let is_left = room.founder().is_some() && kept.is_some_and(|kept| !kept.contains(&room.id));
        if row.standing.has_blocked() || is_left {
            leave(runtime, id, &room).await?;
        }
    }
    Ok(())
}

/// Clears and hides an account's direct conversations. Their peers keep the messages.
#[crate::boxed]
pub(in crate::accounts) async fn clear_history(runtime: &Runtime, id: &AccountId) -> Result<(), Report> {
    let mut listed = runtime.databases.listed(id).await?;
    listed.retain(|listed| !matches!(listed.what, Listed::Room(_)));
    stream::iter(listed)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_MAX, |listed| {
            clear_one(runtime, id, listed.conversation)
        })
        .await
}

#[crate::boxed]
async fn clear_one(runtime: &Runtime, id: &AccountId, conversation: ConversationId) -> Result<(), Report> {
    let all = Visibility::all();
    let newest = HistoryRange::up_to(None);
    let (page, _) = runtime
        .databases
        .visible_history(&conversation, &all, newest, 1, PAGE_BYTES)
        .await?;
    let Some(mid) = page.first().map(Entry::mid) else {
        return Ok(());
    };
    let change = MemberStateChange {
        clear: Some(mid),
        hide: Some(mid),
        ..MemberStateChange::default()
    };
    change_state(runtime, id, conversation, change).await
}

async fn change_state(
    runtime: &Runtime,
    account: &AccountId,
    conversation: ConversationId,
    change: MemberStateChange,
) -> Result<(), Report> {
    let id = MemberStateId {
        conversation,
        account: account.clone(),
    };
    runtime.databases.change_member_state(id, change).await.map(drop)
}

/// A founder first hands the room over, or ends it if it is alone. An encrypted room refuses the hand-over.
#[crate::boxed]
async fn leave(runtime: &Runtime, id: &AccountId, room: &Room) -> Result<(), Report> {
    let from = Principal::administered(id.clone(), None);
    let request = |operation, sealed| {
        let draft = Draft::in_room(&from, (room.id.clone(), id.clone()), operation, sealed);
        draft.marked_for(&from).submission
    };
    let mut operation = RoomOperation::Leave;
    if room.founder == *id {
        let members = runtime
            .databases
            .stored_room_accounts(&room.id, &[Standing::MEMBER])
            .await?;
        let successor = room
            .managers
            .iter()
            .chain(&members)
            .find(|one| *one != id)
            .cloned();
        if successor.is_some() {
            let change = RoomChange {
                founder: successor,
                ..RoomChange::default()
            };
            let sealed = (change.to_body(), ContentHash::default());
            submit(runtime, request(RoomOperation::Modify, sealed)).await?;
        } else {
            operation = RoomOperation::Cancel;
        }
    }
    let notice = Body::notice(String::new(), Some(&room.id)).seal(&from, Some(id), None);
    let mut submission = request(operation, notice);
    // Leaving then also lifts a block.
    submission.vouched = true;
    submit(runtime, submission).await
}

/// Fails only if a repeat could succeed.
#[crate::boxed]
pub(super) async fn submit(runtime: &Runtime, submission: Submission) -> Result<(), Report> {
    match runtime.engine.tell(submission).await {
        Some(Outcome::Refused(Refusal::DiskFull) | Outcome::Busy) | None => Err(Report::new(
            &node::OVERLOADED,
            "a block, a friend or a room of the adopted account could not be removed",
        )),
        // Usually a refusal means that the relation has ended in another way.
        Some(Outcome::Stored { .. } | Outcome::Refused(_)) => Ok(()),
    }
}
