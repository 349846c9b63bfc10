//! Sends the `profile` event, which is best effort. Each data centre notifies its own sessions once it has
//! the new profile.

use crate::error::Error;
use crate::service::Service;
use futures::StreamExt as _;
use futures::future::join;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Standing;
use tim_core::id::AccountId;
use tim_core::presence::SessionEntry;
use tim_node_runtime::session::{Relayed, SessionLocations};
use tim_wire::extension::{TimEvent, event};
use tim_wire::{Encoding, WireStruct as _};

/// The most friends, and the most members of rooms, that one change notifies.
const RECIPIENTS_MAX: u32 = 5_000;
/// The most rooms whose members are notified, and the size of the largest.
const ROOMS_MAX: usize = 100;
const ROOM_MEMBERS_MAX: u32 = 1_000;
/// The most rooms whose sizes are read to choose the smallest.
const COMPARED_ROOMS_MAX: usize = 250;
/// The pause after each batch, in which further changes coalesce.
const COALESCE_FOR: Duration = Duration::from_secs(1);
/// Accounts whose recipients are looked up concurrently, and the time allowed for one.
const CONCURRENCY: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends the queued events until the process ends.
#[crate::boxed]
pub async fn run(service: Arc<Service>) {
    let service = &*service;
    loop {
        let batch = futures::stream::iter(service.accounts.profiles.changes.take().await);
        let attempt = |(account, ())| async move {
            // Database errors are reported where they occur.
            let outcome = match tokio::time::timeout(TIMEOUT, send(service, account)).await {
                Ok(Ok(())) => "sent",
                Ok(Err(_)) | Err(_) => "failed",
            };
            service.runtime.metrics.client_events(1, event::PROFILE, outcome);
        };
        batch.for_each_concurrent(CONCURRENCY, attempt).await;
        tokio::time::sleep(COALESCE_FOR).await;
    }
}

#[crate::boxed]
async fn send(service: &Service, account: AccountId) -> Result<(), Error> {
    let (friends, joined) = join(
        service.accounts.friends(&account),
        service.accounts.joined_rooms(&account),
    )
    .await;
    let mut recipients = BTreeSet::from_iter(friends?.into_iter().take(RECIPIENTS_MAX as usize));
    let databases = &service.runtime.databases;
    let mut joined = joined?;
    joined.truncate(COMPARED_ROOMS_MAX);
    let rooms = databases.rooms(&joined).await?.into_iter().flatten();
    let mut rooms: Vec<_> = rooms.filter(|room| !room.cancelled).collect();
    rooms.sort_by_key(|room| room.members);
    let count = rooms_within_limits(rooms.iter().map(|room| room.members));
    for room in rooms.iter().take(count) {
        recipients.extend(databases.room_accounts(&room.id, &[Standing::MEMBER]).await?);
    }
    let event = TimEvent {
        kind: event::PROFILE.to_owned(),
        account: Some(account.as_str().to_owned()),
        ..TimEvent::default()
    };
    recipients.insert(account);
    let found = service
        .runtime
        .look_up_all(recipients.into_iter().collect())
        .await;
    let sessions = found.into_iter().flat_map(|(_, sessions)| sessions);
    let sessions: SessionLocations = sessions.filter(SessionEntry::is_local).collect();
    let relayed = Relayed::Event(event.encode_payload(Encoding::Thrift));
    service.runtime.relay(&sessions, &[], &Arc::new(relayed));
    Ok(())
}

/// Returns how many rooms are notified, given their sizes in ascending order.
fn rooms_within_limits(sizes: impl Iterator<Item = u32>) -> usize {
    let small = sizes.take(ROOMS_MAX).take_while(|size| *size <= ROOM_MEMBERS_MAX);
    let totals = small.scan(0, |total, size| {
        *total += size;
        Some(*total)
    });
    totals.take_while(|total| *total <= RECIPIENTS_MAX).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_are_limited_by_count_size_and_total() {
        assert_eq!(rooms_within_limits([2; 101].into_iter()), 100);
        assert_eq!(rooms_within_limits([2, 1_000, 1_001].into_iter()), 2);
        assert_eq!(rooms_within_limits([1_000; 6].into_iter()), 5);
    }
}
