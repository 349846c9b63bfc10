//! Detaches a deleted account from all its conversations, in any partition.

use super::address::close_address_of;
use crate::accounts::records::is_bot;
use crate::withdrawal;
use bytes::Bytes;
use tim_core::change::{Change, Scope};
use tim_core::conversation::{Operation, Refusal, RoomBody as _, RoomMute, RoomOperation, Submission};
use tim_core::id::{AccountId, ContentHash, DeviceClass, RoomId};
use tim_core::placement;
use tim_core::submit::Outcome;
use tim_node_runtime::jobs::Stopped;
use tim_node_runtime::{Runtime, random};
use tim_store::{Deletion, Detached, Listed, ListedConversation};

/// Attempts to detach from a room whose chosen successor has just left.
const SUCCESSOR_ATTEMPTS: u32 = 10;

/// Detaches the account from its conversations, so that no message can be sent to or from it.
#[crate::boxed]
pub(super) async fn detach(runtime: &Runtime, deletion: &Deletion) -> Result<(), Stopped> {
    close_address_of(runtime, deletion).await?;
    let mut result = Ok(());
    for listed in runtime.databases.listed(&deletion.account).await? {
        match detach_one(runtime, deletion, &listed).await {
            Ok(()) => notify_others(runtime, deletion, &listed),
            stopped => result = stopped,
        }
    }
    result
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
    // Otherwise each conversation in an unreachable database would wait for its timeout.
    let (database, _) = runtime
        .databases
        .place_slot(placement::slot(&listed.conversation.0));
    if runtime.databases.unusable().contains(&database)
        && let Some(report) = runtime.databases.error_at(&database)
    {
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
    };
    match runtime.engine.tell(submission).await {
        Some(Outcome::Stored { .. } | Outcome::Refused(Refusal::NoSuchRoom | Refusal::Cancelled)) => Ok(()),
        Some(Outcome::Refused(_) | Outcome::Busy) | None => {
            Err(Stopped::Waiting("a room's home to store its new founder"))
        }
    }
}
