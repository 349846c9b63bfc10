//! The steps of a deletion that visit all of an account's conversations, in any partition.

use super::abandoned;
use super::address::close_address_of;
use crate::accounts::Accounts;
use crate::accounts::bots::is_bot;
use crate::withdrawal;
use bytes::Bytes;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::change::{Change, Scope};
use tim_core::conversation::{Operation, Refusal, RoomBody as _, RoomMute, RoomOperation, Submission};
use tim_core::id::{AccountId, ContentHash, ConversationId, DeviceClass, RoomId, Seq};
use tim_core::placement;
use tim_core::submit::Outcome;
use tim_node_runtime::{Runtime, random};
use tim_store::{DeletedId, Deletion, Detached, Listed, ListedConversation, Removal};

/// Pause between two batches of a conversation, so that other writers hardly wait.
const PAUSE: Duration = Duration::from_millis(5);
/// Attempts to detach from a room whose chosen successor has just left.
const SUCCESSOR_ATTEMPTS: u32 = 10;

/// Why a deletion has paused. It is retried.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stopped {
    /// A repartition is copying the rows to delete.
    #[error("a repartition is copying a slot range")]
    Copying,
    /// On every attempt, the founder's successor had left the room.
    #[error("room membership kept changing while it was being read")]
    MembersChanging,
    /// The room's home did not store the event.
    #[error("a room's new founder could not be replicated")]
    NotRestated,
    #[error("{0}")]
    Database(Report),
}

impl From<Report> for Stopped {
    fn from(report: Report) -> Self {
        Self::Database(report)
    }
}

impl Stopped {
    /// Logs at debug level: database errors are reported elsewhere, and the other causes are transient.
    pub(super) fn log(&self) {
        tracing::debug!(reason = %self, "the deletion of an account goes on later");
    }
}

fn done(removal: Removal) -> Result<(), Stopped> {
    match removal {
        Removal::Done | Removal::Some => Ok(()),
        Removal::Copying => Err(Stopped::Copying),
    }
}

/// Detaches the account from its conversations, so that no message can be sent to or from it.
pub(super) async fn detach(runtime: &Runtime, deletion: &Deletion) -> Result<(), Stopped> {
    Box::pin(close_address_of(runtime, deletion)).await?;
    for listed in runtime.databases.listed(&deletion.account).await? {
        detach_one(runtime, deletion, &listed).await?;
        notify_others(runtime, deletion, &listed);
    }
    Ok(())
}

/// A deletion does not pass through the conversation's home, which would otherwise queue the `changed` event.
fn notify_others(runtime: &Runtime, deletion: &Deletion, listed: &ListedConversation) {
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

async fn detach_one(
    runtime: &Runtime,
    deletion: &Deletion,
    listed: &ListedConversation,
) -> Result<(), Stopped> {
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
            Detached::Restate => return Box::pin(restate(runtime, room)).await,
            Detached::Again => {}
        }
    }
    Err(Stopped::MembersChanging)
}

/// Replicates this data centre's choice of a successor. The store reports the replacement until that has happened, and the
/// room stays in the account's list until then, so a crash in between loses nothing.
async fn restate(runtime: &Runtime, room: &RoomId) -> Result<(), Stopped> {
    // The store has ended the successor's mute without an event. A data centre that receives the new founder before it
    // deletes the old one would keep the mute, and so would one whose mute has not arrived here yet.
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
        Some(Outcome::Refused(_) | Outcome::Busy) | None => Err(Stopped::NotRestated),
    }
}

async fn remove_grants(
    runtime: &Runtime,
    deletion: &Deletion,
    conversation: &ConversationId,
) -> Result<(), Stopped> {
    loop {
        match runtime.databases.remove_grants(conversation, deletion).await? {
            Removal::Some => tokio::time::sleep(PAUSE).await,
            removal => return done(removal),
        }
    }
}

/// Erases the account's data, and then the task. Each finished conversation is removed from the account's list, so a
/// retry continues where this attempt stopped. The peer of a direct conversation keeps it listed, because the peer's
/// own deletion finds its messages through that list.
pub(super) async fn erase(accounts: &Accounts, deletion: &Deletion) -> Result<(), Stopped> {
    let account = &deletion.account;
    Box::pin(close_address_of(&accounts.runtime, deletion)).await?;
    for listed in accounts.runtime.databases.listed(account).await? {
        // Repeated, because a request may have been in flight during the first pass.
        detach_one(&accounts.runtime, deletion, &listed).await?;
        erase_content(&accounts.runtime, deletion, &listed).await?;
        notify_others(&accounts.runtime, deletion, &listed);
        done(
            accounts
                .runtime
                .databases
                .remove_traces(&listed.conversation, account)
                .await?,
        )?;
        if super::frees_id(accounts, deletion)
            && matches!(&listed.what, Listed::Direct(peer) if peer != account)
        {
            let databases = &accounts.runtime.databases;
            databases.hide_history(&listed.conversation, account).await?;
        }
        done(
            accounts
                .runtime
                .databases
                .remove_listing(account, &listed.conversation)
                .await?,
        )?;
    }
    // No other account can read these two, so they are removed even if sent messages are kept.
    for conversation in [
        placement::system_conversation(account),
        placement::direct_conversation(account, account),
    ] {
        loop {
            match accounts
                .runtime
                .databases
                .remove_conversation(&conversation)
                .await?
            {
                Removal::Done => break,
                Removal::Copying => return Err(Stopped::Copying),
                Removal::Some => tokio::time::sleep(PAUSE).await,
            }
        }
    }
    done(accounts.runtime.databases.remove_reports_about(account).await?)?;
    let id = if super::frees_id(accounts, deletion) {
        DeletedId::Free
    } else {
        DeletedId::Taken
    };
    done(accounts.runtime.databases.finish_deletion(account, id).await?)
}

#[crate::boxed]
async fn erase_content(
    runtime: &Runtime,
    deletion: &Deletion,
    listed: &ListedConversation,
) -> Result<(), Stopped> {
    let conversation = &listed.conversation;
    erase_entries(runtime, deletion, conversation).await?;
    remove_grants(runtime, deletion, conversation).await?;
    let Some(senders) = abandoned::deleted_senders(runtime, deletion, listed).await? else {
        return Ok(());
    };
    for account in senders {
        let earlier = Deletion {
            account,
            ..deletion.clone()
        };
        remove_grants(runtime, &earlier, conversation).await?;
        erase_entries(runtime, &earlier, conversation).await?;
    }
    let mut behind = matches!(listed.what, Listed::Room(_)).then_some(Seq(0));
    while let Some(seq) = behind {
        behind = runtime.databases.erase_room_details(conversation, seq).await?;
    }
    Ok(())
}

async fn erase_entries(
    runtime: &Runtime,
    deletion: &Deletion,
    conversation: &ConversationId,
) -> Result<(), Stopped> {
    let mut behind = Seq(0);
    while let Some(last) = runtime
        .databases
        .erase_entries(conversation, deletion, behind)
        .await?
    {
        behind = last;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
