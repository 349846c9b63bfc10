//! Detaches a deleted account from all its conversations, in any partition.

use super::address::close_address_of;
use crate::accounts::records::is_bot;
use crate::withdrawal;
use bytes::Bytes;
use tim_catalogue::Report;
use tim_core::change::{Change, Scope};
use tim_core::conversation::{Operation, Refusal, RoomBody as _, RoomMute, RoomOperation, Submission};
use tim_core::id::{AccountId, ContentHash, ConversationId, DeviceClass, RoomId};
use tim_core::placement;
use tim_core::submit::Outcome;
use tim_node_runtime::jobs::Stopped;
use tim_node_runtime::{Runtime, clock, random};
use tim_store::erase::BATCH_MAX;
use tim_store::{Deletion, Detached, Listed, ListedConversation};

/// Attempts to detach from a room whose chosen successor has just left.
const SUCCESSOR_ATTEMPTS: u32 = 10;

/// Detaches the account from its conversations, so that no message can be sent to or from it.
#[crate::boxed]
pub(super) async fn detach(runtime: &Runtime, deletion: &Deletion) -> Result<(), Stopped> {
    close_address_of(runtime, deletion).await?;
    let mut result = Ok(());
    let conversations = runtime.databases.listed(&deletion.account).await?;
    for batch in conversations.chunks(BATCH_MAX) {
        // After an error, each conversation is tried alone, and reports its own.
        let detached = detach_together(runtime, deletion, batch)
            .await
            .unwrap_or_default();
        for listed in batch {
            if !detached.contains(listed)
                && let Err(stopped) = detach_one(runtime, deletion, listed).await
            {
                result = Err(stopped);
                continue;
            }
            notify_others(runtime, deletion, listed);
        }
    }
    result
}

/// Returns the conversations of a batch that it has detached the account from. The others need
/// [`detach_one`].
#[crate::boxed]
pub(super) async fn detach_together(
    runtime: &Runtime,
    deletion: &Deletion,
    batch: &[ListedConversation],
) -> Result<Vec<ListedConversation>, Report> {
    let databases = &runtime.databases;
    let mut batch = batch.to_vec();
    batch.retain(|listed| outage(runtime, listed).is_none());
    let announce_ns = (!deletion.foreign).then(clock::wall_ns);
    let detached = databases
        .detach_from_all(&ids(&batch), &deletion.account, announce_ns)
        .await?;
    batch = keep(batch, detached);
    if withdrawal::has_invitations(runtime) && !deletion.foreign {
        let invited = databases.have_invitations(&ids(&batch)).await?;
        batch = keep(batch, invited.into_iter().map(|is_invited| !is_invited));
    }
    Ok(batch)
}

pub(super) fn ids(batch: &[ListedConversation]) -> Vec<ConversationId> {
    batch.iter().map(|listed| listed.conversation).collect()
}

/// Keeps the conversations whose flag is set.
pub(super) fn keep(
    batch: Vec<ListedConversation>,
    flags: impl IntoIterator<Item = bool>,
) -> Vec<ListedConversation> {
    let flagged = batch.into_iter().zip(flags);
    flagged
        .filter_map(|(listed, is_kept)| is_kept.then_some(listed))
        .collect()
}

/// Returns the error of a conversation's database if that is unreachable, so that no step waits for it.
fn outage(runtime: &Runtime, listed: &ListedConversation) -> Option<Report> {
    let databases = &runtime.databases;
    let (database, _) = databases.place_slot(placement::slot(&listed.conversation.0));
    if databases.unusable().contains(&database) {
        databases.error_at(&database)
    } else {
        None
    }
}

/// A deletion does not pass through the conversation's home, which would otherwise queue the `changed` event.
pub(super) fn notify_others(runtime: &Runtime, deletion: &Deletion, listed: &ListedConversation) {
    let change = match &listed.what {
        Listed::Direct(peer) => Change {
            parties: Some([deletion.account.clone(), peer.clone()]),
            affected: [peer.clone()].into(),
            scope: Scope::Affected,
        },
        Listed::Room(_) => Change {
            scope: Scope::Members,
            ..Change::default()
        },
    };
    runtime.databases.queue_change(listed.conversation, change);
}

pub(super) async fn detach_one(
    runtime: &Runtime,
    deletion: &Deletion,
    listed: &ListedConversation,
) -> Result<(), Stopped> {
    if let Some(report) = outage(runtime, listed) {
        return Err(report.into());
    }
    match &listed.what {
        Listed::Direct(_) => runtime.databases.detach_from_chat(&listed.conversation).await?,
        Listed::Room(room) => {
            detach_from_room(runtime, room, deletion).await?;
            if !deletion.foreign {
                withdrawal::withdraw_by(runtime, room, &deletion.account).await?;
            }
        }
    }
    Ok(())
}

async fn detach_from_room(runtime: &Runtime, room: &RoomId, deletion: &Deletion) -> Result<(), Stopped> {
    for _ in 0..SUCCESSOR_ATTEMPTS {
        match runtime.databases.detach_from_room(room, deletion, is_bot).await? {
            Detached::Done => return Ok(()),
            Detached::Restate => return restate(runtime, room).await,
            Detached::Again => {}
        }
    }
    Err(Stopped::Waiting("a room's members to stop changing"))
}

/// Replicates this data centre's choice of a successor. The store reports the replacement until that has
/// happened, and the room stays in the account's list until then, so a crash in between loses nothing.
#[crate::boxed]
async fn restate(runtime: &Runtime, room: &RoomId) -> Result<(), Stopped> {
    // The store has ended the successor's mute without an event. A data centre that receives the new founder
    // before it deletes the old one would keep the mute, and so would one whose mute has not arrived here
    // yet.
    if let Some(found) = runtime.databases.room(room).await?
        && let Some(successor) = runtime.databases.room_member(room, &found.founder).await?
        && successor.standing.is_member()
        && successor.muted_until_ms == 0
    {
        let unmute = (RoomOperation::Mute, RoomMute { until_ms: 0 }.to_body());
        submit_as_system(runtime, room, successor.account, unmute).await?;
    }
    submit_as_system(
        runtime,
        room,
        AccountId::system(),
        (RoomOperation::Restate, Bytes::new()),
    )
    .await
}

async fn submit_as_system(
    runtime: &Runtime,
    room: &RoomId,
    peer: AccountId,
    (operation, body): (RoomOperation, Bytes),
) -> Result<(), Stopped> {
    let submission = Submission {
        key: random::message_key(),
        conversation: placement::room_conversation(room),
        sender: AccountId::system(),
        peer,
        sender_class: DeviceClass(0),
        operation: Operation::Room(operation),
        client_id: None,
        content_hash: ContentHash::default(),
        attempt: 1,
        vouched: false,
        key_epoch: None,
        body,
        replicated: None,
        federated: None,
        claim: None,
    };
    match runtime.engine.tell(submission).await {
        Some(Outcome::Stored { .. } | Outcome::Refused(Refusal::NoSuchRoom | Refusal::Cancelled)) => Ok(()),
        Some(Outcome::Refused(_) | Outcome::Busy) | None => {
            Err(Stopped::Waiting("a room's home to store its new founder"))
        }
    }
}
