//! Finds the wakes that would bring a device nothing: their messages have been erased, or their account
//! cannot log in.

use super::positions::Positions;
use crate::chat::PAGE_MESSAGES_MAX;
use std::collections::HashSet;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, Seq};
use tim_core::push::{MessageRef, Notice, Registration};
use tim_federation::Address;
use tim_node_runtime::Runtime;
use tim_store::push::DeviceId;

/// Drops the notices of erased messages. One that also stands for the messages after a checked position moves
/// to the newest of those that is left.
#[crate::boxed]
pub(super) async fn live_notices(
    runtime: &Runtime,
    notices: &[(&Notice, Option<Seq>)],
) -> Result<Vec<Notice>, Report> {
    let position = |(notice, _): &(&Notice, _)| (notice.message.conversation, notice.message.seq);
    let positions: Vec<_> = notices.iter().map(position).collect();
    let are_live = runtime.databases.are_live(&positions).await?;
    let mut live = Vec::with_capacity(notices.len());
    for ((notice, checked), is_live) in notices.iter().copied().zip(are_live) {
        let MessageRef { conversation, seq } = notice.message;
        let seq = match checked {
            _ if is_live => Some(seq),
            None => None,
            Some(checked) => {
                let is_covered =
                    |entry: &Entry| entry.sender == notice.sender && checked < entry.seq && entry.seq < seq;
                let messages = newest_messages(runtime, &conversation).await?;
                messages.into_iter().find(is_covered).map(|entry| entry.seq)
            }
        };
        live.extend(seq.map(|seq| Notice {
            message: MessageRef { conversation, seq },
            ..notice.clone()
        }));
    }
    Ok(live)
}

/// Returns the devices whose wake is for an erased message, and that have missed no other in its
/// conversation.
#[crate::boxed]
pub(super) async fn erased(
    runtime: &Runtime,
    positions: &Positions<'_>,
    wakes: &[(&DeviceId, &Registration, MessageRef)],
) -> Result<Vec<DeviceId>, Report> {
    let reasons: Vec<_> = wakes
        .iter()
        .map(|(.., reason)| (reason.conversation, reason.seq))
        .collect();
    let are_live = runtime.databases.are_live(&reasons).await?;
    let mut wakes: Vec<_> = wakes
        .iter()
        .zip(are_live)
        .filter_map(|(wake, is_live)| (!is_live).then_some(wake))
        .collect();
    wakes.sort_unstable_by_key(|(.., reason)| reason.conversation);
    let mut devices = Vec::new();
    for wakes in wakes.chunk_by(|one, other| one.2.conversation == other.2.conversation) {
        let conversation = wakes[0].2.conversation;
        let messages = newest_messages(runtime, &conversation).await?;
        for (device, registration, _) in wakes {
            let is_missed = |entry: &Entry| {
                let seq = entry.seq;
                entry.sender != device.account
                    && entry.notifies(&device.account)
                    && registration.is_new(entry.timestamp_ns / 1_000_000)
                    && !positions.has_passed(device, MessageRef { conversation, seq })
            };
            devices.extend((!messages.iter().any(is_missed)).then(|| (*device).clone()));
        }
    }
    Ok(devices)
}

/// Returns the newest page of readable messages, newest first.
async fn newest_messages(runtime: &Runtime, conversation: &ConversationId) -> Result<Vec<Entry>, Report> {
    if runtime.databases.is_cancelled_room(conversation).await? {
        Ok(Vec::new())
    } else {
        runtime
            .databases
            .history(conversation, None, None, PAGE_MESSAGES_MAX)
            .await
    }
}

/// Returns those of `accounts` that are blocked or deleted. An address follows its owner.
#[crate::boxed]
pub(super) async fn locked_out(
    runtime: &Runtime,
    accounts: Vec<AccountId>,
) -> Result<HashSet<AccountId>, Report> {
    let databases = &runtime.databases;
    let mut pairs: Vec<_> = accounts
        .iter()
        .map(|account| (account.clone(), account.clone()))
        .collect();
    if runtime.ids.has_addresses() {
        let addresses: Vec<Address> = accounts.iter().filter_map(Address::of).collect();
        for (address, host) in addresses.iter().zip(databases.hosts(&addresses).await?) {
            let owner = host.and_then(|host| host.account().cloned());
            pairs.extend(owner.map(|owner| (address.account(), owner)));
        }
    }
    let (accounts, owners): (Vec<_>, Vec<_>) = pairs.into_iter().unzip();
    let blocked = databases.are_blocked(&owners).await?;
    let deleted = databases.deleted_accounts(&owners).await?;
    let states = accounts.into_iter().zip(blocked.into_iter().zip(deleted));
    let locked = states.filter(|(_, (is_blocked, deleted))| *is_blocked || deleted.is_some());
    Ok(locked.map(|(account, _)| account).collect())
}
