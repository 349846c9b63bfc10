//! Merges the cursors and member states of other clusters' users.

use super::{ITEMS_MAX, Role};
use crate::federation::access::is_hosted_here;
use crate::federation::{Federation, caller};
use crate::shared::{cursors, member_states};
use tim_catalogue::Report;
use tim_core::conversation::MemberState;
use tim_core::device::DeviceList;
use tim_core::id::{AccountId, ConversationId, DeviceClass};
use tim_federation::{Address, ClusterId, Conversation, MAX_HEADS};
use tim_node_network::{Error, MESSAGE_BYTES_MAX};
use tim_node_service::messenger::Chat;
use tim_proto::border::v1::{MergeCursorsResponse, MergeMemberStatesRequest, MergeMemberStatesResponse};
use tim_proto::federation::v1::DeviceCursors;
use tim_proto::federation::v1::states_server::{States, StatesServer};
use tim_store::replication::ForeignCursor;
use tim_store::{MemberStateId, MemberStateOutcome};
use tonic::{Request, Response, Status};

pub(in crate::federation) fn service(federation: &Federation) -> StatesServer<Server> {
    StatesServer::new(Server(federation.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(in crate::federation) struct Server(Federation);

/// The decision on a received item.
enum Verdict {
    Merge(Role, Chat),
    /// The user's other host is ahead of the copy of the conversation.
    Retry,
    /// It is reported as merged, so that the caller learns nothing.
    Discard,
}

#[tim_macros::boxed_impl]
impl States for Server {
    async fn merge_cursors(
        &self,
        request: Request<DeviceCursors>,
    ) -> Result<Response<MergeCursorsResponse>, Status> {
        let peer = caller(&request)?;
        let items = request.into_inner().cursors;
        self.charge(peer, items.len()).await?;
        let items = items.into_iter().map(|item| {
            let cursor = item.cursor.filter(|cursor| cursor.heads.len() <= MAX_HEADS)?;
            Some((cursors::decode(&cursor)?, item.device))
        });
        let items: Option<Vec<_>> = items.collect();
        let items = items.ok_or_else(|| Status::invalid_argument("a cursor is malformed"))?;
        let merged = self.cursors(peer, items).await;
        let merged = merged.map_err(Error::Storage)?;
        Ok(Response::new(MergeCursorsResponse { merged }))
    }

    async fn merge_member_states(
        &self,
        request: Request<MergeMemberStatesRequest>,
    ) -> Result<Response<MergeMemberStatesResponse>, Status> {
        let peer = caller(&request)?;
        let items = request.into_inner().states;
        self.charge(peer, items.len()).await?;
        let items: Option<Vec<_>> = items.iter().map(member_states::decode).collect();
        let items = items.ok_or_else(|| Status::invalid_argument("a member state is malformed"))?;
        let merged = self.member_states(peer, items).await;
        let merged = merged.map_err(Error::Storage)?;
        Ok(Response::new(MergeMemberStatesResponse { merged }))
    }
}

impl Server {
    async fn charge(&self, peer: ClusterId, items: usize) -> Result<(), Status> {
        if items > ITEMS_MAX {
            return Err(Status::invalid_argument(format!(
                "more than {ITEMS_MAX} items; split the request"
            )));
        }
        self.0.network.charge(peer, items.saturating_sub(1), 0).await;
        Ok(())
    }

    #[crate::boxed]
    async fn cursors(
        &self,
        peer: ClusterId,
        items: Vec<(ForeignCursor, String)>,
    ) -> Result<Vec<bool>, Report> {
        let databases = &self.0.runtime.databases;
        let subjects = items
            .iter()
            .map(|(cursor, _)| (cursor.id.conversation, cursor.id.account.clone()));
        let (conversations, accounts): (Vec<_>, Vec<_>) = subjects.unzip();
        let verdicts = self.authorise(peer, &conversations, &accounts).await?;
        let mut merged: Vec<bool> = verdicts
            .iter()
            .map(|one| !matches!(one, Verdict::Retry))
            .collect();
        let devices = databases.device_lists(&accounts).await?;
        let mut indexes = Vec::new();
        let mut accepted = Vec::new();
        for (index, (mut cursor, device)) in items.into_iter().enumerate() {
            if let Verdict::Merge(Role::OtherHost, _) = verdicts[index]
                && let Some(class) = local_class(&devices[index], cursor.id.class, &device)
            {
                cursor.id.class = class;
                indexes.push(index);
                accepted.push(cursor);
            }
        }
        let results = databases.merge_cursors(peer.number(), &accepted).await?;
        for (index, is_merged) in indexes.into_iter().zip(results) {
            merged[index] = is_merged;
        }
        Ok(merged)
    }

    #[crate::boxed]
    async fn member_states(
        &self,
        peer: ClusterId,
        items: Vec<(MemberStateId, MemberState)>,
    ) -> Result<Vec<bool>, Report> {
        let subjects = items.iter().map(|(id, _)| (id.conversation, id.account.clone()));
        let (conversations, accounts): (Vec<_>, Vec<_>) = subjects.unzip();
        let verdicts = self.authorise(peer, &conversations, &accounts).await?;
        let mut merged: Vec<bool> = verdicts
            .iter()
            .map(|one| !matches!(one, Verdict::Retry))
            .collect();
        let mut chats = Vec::new();
        let mut accepted = Vec::new();
        for (index, ((id, state), verdict)) in items.into_iter().zip(verdicts).enumerate() {
            if let Verdict::Merge(role, chat) = verdict
                && let Some(state) = role.share(state)
            {
                chats.push((index, chat));
                accepted.push((id, state));
            }
        }
        let outcomes = self
            .0
            .runtime
            .databases
            .merge_member_states(peer.number(), &accepted)
            .await?;
        let changes = self
            .0
            .runtime
            .changes_now(accepted.iter().map(|(id, _)| &id.conversation.0[..]));
        let changes = changes.await;
        for (((id, _), (index, chat)), outcome) in accepted.iter().zip(chats).zip(outcomes) {
            merged[index] = !matches!(outcome, MemberStateOutcome::Unreadable(_));
            let MemberStateOutcome::Applied {
                before,
                after,
                receipt,
            } = outcome
            else {
                continue;
            };
            if let Some(position) = receipt {
                self.0
                    .service
                    .events
                    .notify_read(changes, &id.account, &chat, position)
                    .await;
            }
            if before.differs_in_view(&after) {
                self.0.service.events.notify_own_change(&id.account, &chat);
            }
        }
        Ok(merged)
    }

    /// Accepts an item if the peer hosts its account, and the account takes part in the stored conversation.
    #[crate::boxed]
    async fn authorise(
        &self,
        peer: ClusterId,
        conversations: &[ConversationId],
        accounts: &[AccountId],
    ) -> Result<Vec<Verdict>, Report> {
        let databases = &self.0.runtime.databases;
        let Some(addresses) = accounts.iter().map(Address::of).collect::<Option<Vec<_>>>() else {
            return Ok(accounts.iter().map(|_| Verdict::Discard).collect());
        };
        let hosts = databases.hosts(&addresses).await?;
        let logs = databases.signed_logs(conversations).await?;
        let mut verdicts = Vec::new();
        for (index, (host, log)) in hosts.into_iter().zip(logs).enumerate() {
            let address = addresses[index];
            let role = if is_hosted_here(&self.0, host.as_ref()) {
                Role::OtherHost
            } else {
                Role::Holder
            };
            let hosts = host.map(|host| host.record.hosts.clone()).unwrap_or_default();
            let chat = match log.map(|log| log.name) {
                _ if !hosts.contains(&peer) => {
                    verdicts.push(Verdict::Discard);
                    continue;
                }
                Some(Conversation::Direct(one, other)) if one == address => Some(Chat::Peer(other.account())),
                Some(Conversation::Direct(one, other)) if other == address => Some(Chat::Peer(one.account())),
                Some(Conversation::Room(name)) => {
                    let row = databases.room_member(&name.id(), &accounts[index]).await?;
                    row.map(|_| Chat::Room(name.id()))
                }
                _ => None,
            };
            verdicts.push(match (chat, role) {
                (Some(chat), role) => Verdict::Merge(role, chat),
                (None, Role::OtherHost) => Verdict::Retry,
                (None, _) => Verdict::Discard,
            });
        }
        Ok(verdicts)
    }
}

/// Returns the class that a cursor has here. Each host assigns classes to named devices itself, usually the
/// same ones.
fn local_class(devices: &DeviceList, class: DeviceClass, device: &str) -> Option<DeviceClass> {
    let is_free = devices.identity_of(class).is_none();
    devices.class_of(device).or(is_free.then_some(class))
}
