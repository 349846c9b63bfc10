//! Offers an address's attachments to its other host, which fetches those that it lacks. A move waits until
//! it has them all.

use super::other_host::client;
use super::{Attempt, Followers, Retry};
use crate::federation::Federation;
use bytes::Bytes;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_core::id::{ConversationId, Mid};
use tim_federation::{Address, ClusterId};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_node_runtime::peers::malformed;
use tim_node_service::attachments::Standing;
use tim_peer::shipments::{decode_address, encode_address};
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_proto::federation::v1::offer_files_response::State;
use tim_proto::federation::v1::{OfferFilesRequest, OfferFilesResponse, OfferedFile};
use tim_store::HostingState::{Active, Copying, Leaving};
use tim_store::attachment::Obstacle;
use tim_store::hosting_task::{FileTally, FilesPass, Work};
use tokio::time::timeout;
use tonic::{Code, Status};

const OFFERED_MAX: usize = 100;
/// This many offered files cost a peer as much as one event.
const FILES_PER_EVENT: usize = 4;
const OFFER_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two pages, in milliseconds.
const PAGE_PAUSE_MS: i64 = 200;
/// The pause between two passes once the other host has every file, in milliseconds.
const PASS_INTERVAL_MS: i64 = 3_600_000;
/// The longest pause between two passes while a move waits, in milliseconds.
const FINAL_PAUSE_MAX_MS: i64 = 16_000;

/// The obstacles that a host reports.
const OBSTACLES: [(Obstacle, State); 5] = [
    (Obstacle::NoStore, State::NoStore),
    (Obstacle::OverQuota, State::OverQuota),
    (Obstacle::StoreFailed, State::StoreFailed),
    (Obstacle::Unreadable, State::Unreadable),
    (Obstacle::Corrupt, State::Corrupt),
];

fn encode(standing: Standing) -> State {
    match standing {
        Standing::Held => State::Held,
        Standing::Unneeded | Standing::NoMessage => State::Unneeded,
        Standing::Missing(obstacle) => {
            let known = OBSTACLES.into_iter().find(|(known, _)| Some(*known) == obstacle);
            known.map_or(State::Pending, |(_, state)| state)
        }
    }
}

fn decode(state: i32) -> Standing {
    match State::try_from(state).unwrap_or_default() {
        State::Held => Standing::Held,
        State::Unneeded => Standing::Unneeded,
        state => {
            let known = OBSTACLES.into_iter().find(|(_, known)| *known == state);
            Standing::Missing(known.map(|(obstacle, _)| obstacle))
        }
    }
}

/// Adds a page to a pass. `next` is where the next page begins.
fn advance(
    pass: &mut FilesPass,
    page: impl IntoIterator<Item = ((ConversationId, Mid), Standing)>,
    next: Option<[u8; 16]>,
) {
    let tally = &mut pass.current;
    for ((conversation, mid), standing) in page {
        match standing {
            Standing::Unneeded | Standing::NoMessage => continue,
            Standing::Held => tally.copied += 1,
            Standing::Missing(obstacle) => {
                tally.stalled = tally
                    .stalled
                    .or(obstacle.map(|obstacle| (obstacle, conversation, mid)));
            }
        }
        tally.files += 1;
    }
    pass.after = next;
    if next.is_none() {
        let tally = std::mem::take(tally);
        let is_idle = pass.last.is_some_and(|last| last.copied == tally.copied);
        pass.idle_passes = if is_idle {
            pass.idle_passes.saturating_add(1)
        } else {
            0
        };
        pass.last = Some(tally);
    }
}

/// Returns the pause before the next page. Between passes, it doubles while files are missing and none
/// arrives.
pub(super) fn delay_ms(pass: &FilesPass) -> i64 {
    let longest = if pass.is_final {
        FINAL_PAUSE_MAX_MS
    } else {
        PASS_INTERVAL_MS
    };
    let backoff = Backoff::from_millis(1_000, longest.cast_unsigned());
    match pass.last {
        _ if pass.after.is_some() => PAGE_PAUSE_MS,
        Some(last) if last.copied == last.files => PASS_INTERVAL_MS,
        _ => backoff.delay_ms(pass.idle_passes.into()).cast_signed(),
    }
}

/// Returns whether the next pass is delayed because the missing files did not arrive.
pub(super) fn is_backing_off(pass: Option<&FilesPass>) -> bool {
    pass.is_some_and(|pass| pass.after.is_none() && pass.last.is_some_and(|last| last.stalled.is_some()))
}

/// Returns whether no pass has met an obstacle, so that the user does not know of one.
fn is_unobstructed(pass: Option<&FilesPass>) -> bool {
    pass.is_none_or(|pass| {
        pass.last
            .iter()
            .chain([&pass.current])
            .all(|tally| tally.stalled.is_none())
    })
}

fn first_pass(other: ClusterId, is_final: bool) -> FilesPass {
    FilesPass {
        other,
        is_final,
        after: None,
        current: FileTally::default(),
        last: None,
        idle_passes: 0,
    }
}

impl Attempt<'_> {
    /// Begins to offer the address's files to a host, unless that is under way.
    pub(super) async fn ensure_offers(&self, other: ClusterId) -> Result<(), Retry> {
        let pass = self.federation.service.addresses.files_pass(self.address).await?;
        if pass.is_none_or(|pass| pass.other != other) {
            self.restart_offers(other, false).await?;
        }
        Ok(())
    }

    /// Begins the next pass at once if the present state `is_due`. The last result stays until then. A move's
    /// passes are frequent anyway.
    #[crate::boxed]
    pub(super) async fn hurry_offers(
        &self,
        other: ClusterId,
        is_due: fn(Option<&FilesPass>) -> bool,
    ) -> Result<(), Retry> {
        let pass = self.federation.service.addresses.files_pass(self.address).await?;
        let pass = pass.filter(|pass| pass.other == other);
        if is_due(pass.as_ref()) && !pass.as_ref().is_some_and(|pass| pass.is_final) {
            let next = FilesPass {
                last: pass.and_then(|pass| pass.last),
                ..first_pass(other, false)
            };
            let task = Work::Files(Box::new(next)).of(self.address);
            self.federation
                .runtime
                .databases
                .queue_hosting_task(&task)
                .await?;
        }
        Ok(())
    }

    /// Begins a new pass. Returns `false`, and does nothing, if there is nothing to offer.
    pub(super) async fn restart_offers(&self, other: ClusterId, is_final: bool) -> Result<bool, Retry> {
        let databases = &self.federation.runtime.databases;
        if databases.attachment_usage(&self.address.account()).await?.files == 0 {
            return Ok(false);
        }
        let task = Work::Files(Box::new(first_pass(other, is_final))).of(self.address);
        databases.queue_hosting_task(&task).await?;
        Ok(true)
    }

    /// Call it once the conversations are handed over. Returns the result of a pass that began afterwards, if
    /// there is one yet.
    pub(super) async fn final_tally(&self, other: ClusterId) -> Result<Option<FileTally>, Retry> {
        match self.federation.service.addresses.files_pass(self.address).await? {
            Some(pass) if pass.is_final && pass.other == other => Ok(pass.last),
            _ => Ok((!self.restart_offers(other, true).await?).then(FileTally::default)),
        }
    }

    /// Offers one page, and returns the task's next state.
    #[crate::boxed]
    pub(super) async fn offer_files(&self, pass: &FilesPass) -> Followers {
        let service = &self.federation.service;
        let sender = self.address.account();
        let host = self.host_in(&[Copying, Active, Leaving]).await?;
        let Some(host) = host.filter(|host| service.addresses.other_host(host) == Some(pass.other)) else {
            return Ok(Vec::new());
        };
        let mut pass = Box::new(pass.clone());
        // A move may have been cancelled.
        pass.is_final &= service.addresses.hosting_state(&host) == Some(Leaving);
        let (messages, next) = service.attachments.list_sent_by(&sender, pass.after).await?;
        let offered = timeout(OFFER_TIMEOUT, self.offer(&pass, &messages)).await;
        let standings = offered.unwrap_or(Err(Obstacle::Unreachable));
        // The status reports the outage itself, and a retry follows its end sooner than the next pass.
        if host.standby().is_some() && standings == Err(Obstacle::Unreachable) {
            return Err("the standby does not respond".into());
        }
        let standings =
            standings.unwrap_or_else(|obstacle| vec![Standing::Missing(Some(obstacle)); messages.len()]);
        advance(&mut pass, messages.into_iter().zip(standings), next);
        Ok(vec![Work::Files(pass)])
    }

    #[crate::boxed]
    async fn offer(
        &self,
        pass: &FilesPass,
        messages: &[(ConversationId, Mid)],
    ) -> Result<Vec<Standing>, Obstacle> {
        if messages.is_empty() {
            return Ok(Vec::new());
        }
        let file = |(conversation, mid): &(ConversationId, Mid)| OfferedFile {
            conversation: Bytes::copy_from_slice(&conversation.0),
            mid: mid.0,
        };
        let request = OfferFilesRequest {
            address: encode_address(&self.address),
            files: messages.iter().map(file).collect(),
            is_final: pass.is_final,
            wants_offers: false,
        };
        let channel = self.federation.network.channel(pass.other).await;
        let client = HostingClient::new(channel.map_err(|_| Obstacle::Unreachable)?);
        let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        match client.offer_files(request).await.map(tonic::Response::into_inner) {
            Ok(OfferFilesResponse { states }) if states.len() == messages.len() => {
                Ok(states.into_iter().map(decode).collect())
            }
            Err(status) if status.code() == Code::Unimplemented => Err(Obstacle::Unsupported),
            _ => Err(Obstacle::Unreachable),
        }
    }
}

/// Asks a sender's other host to offer its files now, so that it learns why one cannot be copied. Otherwise
/// that would take until its hourly pass.
#[crate::boxed]
pub(in crate::federation) async fn request_offers(federation: &Federation, sender: Address) {
    let call = async {
        let addresses = &federation.service.addresses;
        let host = addresses.current_host(&sender).await?;
        if let Some(other) = host.and_then(|host| addresses.other_host(&host)) {
            let request = OfferFilesRequest {
                address: encode_address(&sender),
                wants_offers: true,
                ..OfferFilesRequest::default()
            };
            timeout(
                OFFER_TIMEOUT,
                client(federation, other).await?.offer_files(request),
            )
            .await??;
        }
        Ok::<(), Retry>(())
    };
    if let Err(Retry { reason, .. }) = call.await {
        tracing::debug!(reason, "a failed copy is left to the other host's next offer");
    }
}

pub(super) fn retry_later(retry: Retry) -> Status {
    unavailable(retry.reason)
}

/// Hides the error's details, which name this cluster's databases.
fn unavailable(error: impl std::fmt::Display) -> Status {
    tracing::debug!(%error, "cannot answer an offer of attachments");
    Status::unavailable("the attachments cannot be checked; retry later")
}

/// Answers an offer from the address's other host. A file is described by its signed message here, not by the
/// offer.
#[crate::boxed]
pub(super) async fn answer(
    federation: &Federation,
    peer: ClusterId,
    request: OfferFilesRequest,
) -> Result<OfferFilesResponse, Status> {
    let service = &federation.service;
    let network = &federation.network;
    let address = decode_address(&request.address).filter(|_| request.files.len() <= OFFERED_MAX);
    let address = address.ok_or_else(malformed)?;
    let host = service
        .addresses
        .current_host(&address)
        .await
        .map_err(unavailable)?;
    let Some(host) = host.filter(|host| host.record.hosts.contains(&peer)) else {
        return Err(Status::permission_denied(
            "the two clusters do not host the address together",
        ));
    };
    network
        .charge(peer, request.files.len() / FILES_PER_EVENT, 0)
        .await;
    if request.wants_offers {
        let attempt = Attempt::of(federation, address);
        attempt
            .hurry_offers(peer, is_unobstructed)
            .await
            .map_err(retry_later)?;
    }
    let awaits_messages = !request.is_final && service.addresses.hosting_state(&host) == Some(Copying);
    let sender = address.account();
    let mut states = Vec::new();
    for file in request.files {
        let conversation = ConversationId(file.conversation[..].try_into().map_err(|_| malformed())?);
        let mid = Some(Mid(file.mid))
            .filter(|mid| *mid <= Mid::MAX)
            .ok_or_else(malformed)?;
        let entry = federation
            .runtime
            .databases
            .entry_by_mid(&conversation, mid)
            .await;
        let standing = match entry.map_err(unavailable)?.filter(|entry| entry.sender == sender) {
            Some(entry) => {
                let standing = service
                    .attachments
                    .want_from_host((network, peer), conversation, &entry);
                standing.await.map_err(unavailable)?
            }
            None if awaits_messages => Standing::Missing(None),
            None => Standing::NoMessage,
        };
        states.push(encode(standing).into());
    }
    Ok(OfferFilesResponse { states })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_slow_down_without_progress_and_stay_frequent_for_a_move() {
        let message = |mid| (ConversationId([1; 16]), Mid(mid));
        let run = |pass: &mut FilesPass, second: Standing| {
            advance(
                pass,
                [(message(1), Standing::Held), (message(2), Standing::Unneeded)],
                Some([1; 16]),
            );
            assert_eq!(delay_ms(pass), PAGE_PAUSE_MS);
            advance(pass, [(message(3), decode(encode(second).into()))], None);
            delay_ms(pass)
        };
        let stalled = Standing::Missing(Some(Obstacle::OverQuota));
        for (is_final, longest) in [(false, PASS_INTERVAL_MS), (true, FINAL_PAUSE_MAX_MS)] {
            let mut pass = first_pass(ClusterId([0; 32]), is_final);
            let delays: Vec<i64> = (0..300).map(|_| run(&mut pass, stalled)).collect();
            assert_eq!((delays[0], delays[1], delays[299]), (1_000, 2_000, longest));
            let last = pass.last.unwrap();
            assert_eq!((last.files, last.copied), (2, 1));
            assert_eq!(last.stalled, Some((Obstacle::OverQuota, message(3).0, Mid(3))));
            assert_eq!(run(&mut pass, Standing::Held), PASS_INTERVAL_MS);
            assert_eq!(pass.last.unwrap().stalled, None);
        }
        assert_eq!(decode(99), Standing::Missing(None));
    }
}
