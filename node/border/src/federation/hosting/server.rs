//! Serves an address's other host.

use super::{Attempt, files};
use crate::federation::{Federation, caller, states};
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::border::account::AccountRecord;
use tim_federation::{Address, ClusterId, HostRecord, Signed};
use tim_node_network::{Error, MESSAGE_BYTES_MAX};
use tim_node_service::network::{Addresses, CredentialKey, Terms};
use tim_peer::shipments::{decode_address, decode_name, encode_name};
use tim_proto::federation::v1::hosting_server::{Hosting, HostingServer};
use tim_proto::federation::v1::sync_account_response::State;
use tim_proto::federation::v1::{
    ConversationName, IsOnlineRequest, IsOnlineResponse, OfferFilesRequest, OfferFilesResponse,
    RequestStatesRequest, RequestStatesResponse, StandbyRequest, SyncAccountRequest, SyncAccountResponse,
};
use tim_store::hosting_task::{Kind, Task, Work};
use tim_store::{Host, HostingState, StandbyState};
use tonic::{Request, Response, Status};

/// Maximum encoded size of a conversation's name.
const NAME_BYTES: usize = 70;

pub(in crate::federation) fn service(federation: &Federation) -> HostingServer<Handler> {
    HostingServer::new(Handler(federation.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(in crate::federation) struct Handler(Federation);

#[tim_macros::boxed_impl]
impl Hosting for Handler {
    async fn sync_account(
        &self,
        request: Request<SyncAccountRequest>,
    ) -> Result<Response<SyncAccountResponse>, Status> {
        let service = &self.0.service;
        let network = &self.0.network;
        let peer = caller(&request)?;
        let request = request.into_inner();
        let record = network.verify(&request.record).map_err(invalid)?;
        let address = record.address;
        let mut response = SyncAccountResponse {
            // Before the rows are read, so that the state is not taken for one after a later rewind.
            rewind_epoch: self.0.runtime.databases.rewind_epoch(),
            ..SyncAccountResponse::default()
        };
        let stored = |result: Result<Option<Host>, Report>| result.map_err(Error::Storage);
        if stored(service.addresses.current_host(&address).await)?.is_some() {
            network.learn(&record).await?;
        }
        if let Some(standby) = &request.standby {
            let key = CredentialKey::of(standby).ok_or_else(|| invalid("a credential key has 32 bytes"))?;
            // Without a version, a delayed sync could undo a revocation.
            if standby.key_version <= 0 {
                return Err(Status::failed_precondition(
                    "a credential key needs a version; upgrade the calling cluster to 0.8.0 or later",
                ));
            }
            let addresses = &service.addresses;
            if standby.is_deleted {
                addresses
                    .erase_guest(address, peer, key)
                    .await
                    .map_err(Error::Storage)?;
                return Ok(Response::new(response));
            }
            response.set_refusal(
                addresses
                    .host_guest(peer, &record, key, Terms::of(standby))
                    .await
                    .map_err(Error::Storage)?,
            );
            let lowest = addresses.missed_deletion(peer, address, key).await;
            response.newer_key_version = lowest.map_err(Error::Storage)?.unwrap_or(0);
        }
        let Some(host) = stored(self.0.runtime.databases.host(&address).await)? else {
            return Ok(Response::new(response));
        };
        let standby = host.standby();
        response.awaits_standby = standby.is_some_and(|standby| standby.state != StandbyState::Active);
        // Only a cluster that the address has named learns that the address is known here.
        if record.hosts.contains(&peer) && host.record.supersedes(Some(&record)) {
            response.record = host.record.bytes().clone();
        }
        if host.record.hosts.contains(&peer) {
            response.is_guest = host.guest().is_some();
            if let Some((guest, standby)) = host.guest().zip(request.standby.as_ref())
                && standby.key_version < guest.confirmation.key_version
            {
                response.newer_key_version = guest.confirmation.key_version;
            }
            if request.is_guest {
                let confirmed = self.confirm_guest(&host, &record).await;
                response.standby = confirmed.map_err(Error::Storage)?;
            }
            if !request.is_guest && host.standby().is_some() {
                let observed = service.addresses.observe_other_host(&host, peer, (None, false));
                observed.await.map_err(Error::Storage)?;
            }
            let theirs = AccountRecord::decode_with_key_history(&request.account, &request.key_history);
            let theirs = theirs.map_err(invalid)?;
            let synced = self.sync(&host, theirs, request.wants_conversations, &mut response);
            synced.await.map_err(Error::Storage)?;
            if let Some(push) = request.push.filter(|_| response.state() != State::None) {
                let adopted = service.push.adopt_delegation(&host, peer, push).await;
                adopted.map_err(Error::Storage)?;
            }
            if request.is_guest {
                // The standby calls after its start, which may have ended an obstacle.
                let attempt = Attempt::of(&self.0, address);
                attempt
                    .hurry_offers(peer, files::is_backing_off)
                    .await
                    .map_err(files::retry_later)?;
            }
            let bytes = response.account.len()
                + response.key_history.len()
                + response.conversations.len() * NAME_BYTES;
            network.charge(peer, 0, bytes).await;
        }
        Ok(Response::new(response))
    }

    async fn offer_files(
        &self,
        request: Request<OfferFilesRequest>,
    ) -> Result<Response<OfferFilesResponse>, Status> {
        let peer = caller(&request)?;
        let request = request.into_inner();
        files::answer(&self.0, peer, request).await.map(Response::new)
    }

    async fn is_online(
        &self,
        request: Request<IsOnlineRequest>,
    ) -> Result<Response<IsOnlineResponse>, Status> {
        let address = decode_address(&request.get_ref().address);
        let address = address.ok_or_else(|| invalid("an address has 32 bytes"))?;
        self.require_shared(&address, caller(&request)?).await?;
        let is_online = !self.0.runtime.look_up(&address.account()).await.is_empty();
        Ok(Response::new(IsOnlineResponse { is_online }))
    }

    async fn request_states(
        &self,
        request: Request<RequestStatesRequest>,
    ) -> Result<Response<RequestStatesResponse>, Status> {
        let peer = caller(&request)?;
        let request = request.into_inner();
        let named = decode_address(&request.address).zip(decode_name(request.conversation.as_ref()));
        let (address, conversation) =
            named.ok_or_else(|| invalid("expected an address and a conversation"))?;
        self.require_shared(&address, peer).await?;
        let is_complete = states::push(&self.0, peer, &address, &conversation.id()).await?;
        Ok(Response::new(RequestStatesResponse { is_complete }))
    }
}

impl Handler {
    async fn require_shared(&self, address: &Address, peer: ClusterId) -> Result<(), Status> {
        let host = self.0.service.addresses.current_host(address).await;
        match host.map_err(Error::Storage)? {
            Some(host) if host.record.hosts.contains(&peer) => Ok(()),
            _ => Err(Status::permission_denied(
                "the two clusters do not host the address together",
            )),
        }
    }

    /// Returns what a standby must know of its guest's access. `record` is the standby's.
    #[crate::boxed]
    async fn confirm_guest(
        &self,
        host: &Host,
        record: &Signed<HostRecord>,
    ) -> Result<Option<StandbyRequest>, Report> {
        let Federation { runtime, service, .. } = &self.0;
        let address = host.record.address;
        // With another record, the address has moved, or this cluster has gone back to an earlier one.
        if host.hosting.is_none() && host.record == *record {
            return service.addresses.deletion_notice(&address).await;
        }
        let confirmation = service.addresses.confirmation(host).await?;
        if confirmation
            .as_ref()
            .is_some_and(|one| one.outage_seconds > 0 || one.forbids_erasure)
        {
            // The standby may have been restored with earlier terms, or a deadline that has passed.
            let task = Work::Sync.of(address);
            runtime.databases.queue_hosting_task(&task).await?;
        }
        Ok(confirmation)
    }

    #[crate::boxed]
    async fn sync(
        &self,
        host: &Host,
        theirs: AccountRecord,
        wants_conversations: bool,
        response: &mut SyncAccountResponse,
    ) -> Result<(), Report> {
        let service = &self.0.service;
        let address = host.record.address;
        let state = match service.addresses.hosting_state(host) {
            Some(HostingState::Active) if service.addresses.is_recovering(host).await? => State::Copying,
            Some(HostingState::Active) => State::Active,
            Some(HostingState::Copying) if service.addresses.has_task(address, &[Kind::Join]).await? => {
                State::Joining
            }
            Some(HostingState::Copying) if service.addresses.progress(address).await?.is_only_waiting() => {
                State::Active
            }
            Some(HostingState::Copying) => State::Copying,
            // Without that task, the owner is being deleted.
            Some(HostingState::Leaving) if service.addresses.has_task(address, &[Kind::Leave]).await? => {
                State::Leaving
            }
            Some(HostingState::Leaving | HostingState::Erasing) | None => return Ok(()),
        };
        response.set_state(state);
        service
            .addresses
            .merge_shared_account(&address, theirs.clone())
            .await?;
        if let Some(ours) = service
            .addresses
            .shared_account(&address)
            .await?
            .filter(|ours| *ours != theirs)
        {
            response.account = ours.encode().into();
            response.key_history = ours.encode_key_history().into();
        }
        if wants_conversations {
            response.conversations = self.conversations(address).await?;
        }
        Ok(())
    }

    /// Includes those that this cluster is still copying, so that the other host does not sign in them
    /// either, and restores them if this one leaves.
    async fn conversations(&self, address: Address) -> Result<Vec<ConversationName>, Report> {
        let addresses = &self.0.service.addresses;
        let pending = addresses.tasks_of(address, &[Kind::Copy], Addresses::TRANSFERS_MAX);
        let pending = pending.await?;
        let listed = addresses.scopes_of(&address).await?.into_iter();
        let listed = listed.map(|scope| scope.conversation(address));
        let mut seen = BTreeSet::new();
        let all = listed.chain(pending.iter().filter_map(Task::conversation));
        let distinct = all.filter(|one| seen.insert(one.id()));
        Ok(distinct.take(Addresses::TRANSFERS_MAX).map(encode_name).collect())
    }
}

fn invalid(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}
