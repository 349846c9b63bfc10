//! Sends delivery cursors and preferences to a user's other host, and read positions to all holders.

mod server;

use super::Federation;
use super::shipping::Gateway;
use crate::shared::{cursors, member_states};
pub(super) use server::service;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::MemberState;
use tim_core::id::{AccountId, ConversationId};
use tim_federation::{Address, ClusterId};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_proto::border::v1::MergeMemberStatesRequest;
use tim_proto::federation::v1::states_client::StatesClient;
use tim_proto::federation::v1::{DeviceCursor, DeviceCursors};
use tim_store::MemberStateId;
use tim_store::ids::CursorId;
use tim_store::owed::{Owed, OwedKind, OwedOrder, OwedPeer, Subject};
use tonic::Status;
use tonic::transport::Channel;

/// The most items in one request.
const ITEMS_MAX: usize = 256;
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// How a peer is related to an account in a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    OtherHost,
    Holder,
    None,
}

/// Makes one pass over the cursors and member states that are owed to a cluster.
#[crate::boxed]
pub(super) async fn send(gateway: &Gateway, cluster: ClusterId) -> Result<(), Report> {
    let queue = gateway.queue(OwedPeer::Cluster(cluster));
    for kind in [OwedKind::Cursor, OwedKind::MemberState] {
        let mut after = None;
        let mut has_more = true;
        while has_more {
            let rows = queue.list(kind, OwedOrder::Oldest(after), ITEMS_MAX).await?;
            after = rows.last().map(Owed::position);
            has_more = rows.len() >= ITEMS_MAX;
            let merged = match send_rows(gateway, cluster, &rows).await {
                Ok(merged) => merged,
                Err(status) => {
                    tracing::debug!(%cluster, %status, "cursors or member states stay owed");
                    return Ok(());
                }
            };
            let done = rows
                .into_iter()
                .zip(merged)
                .filter_map(|(row, is_merged)| is_merged.then_some(row));
            let done: Vec<Owed> = done.collect();
            queue.databases.clear_owed(&queue.database, &done).await?;
        }
    }
    Ok(())
}

/// Sends an address's cursors and member state in a conversation to its other host. Returns whether it has
/// merged them all.
#[crate::boxed]
pub(super) async fn push(
    federation: &Federation,
    peer: ClusterId,
    address: &Address,
    conversation: &ConversationId,
) -> Result<bool, Status> {
    let account = address.account();
    let conversation = *conversation;
    let cursors = federation
        .runtime
        .databases
        .cursor_ids(&account, conversation)
        .await;
    let cursors = cursors.map_err(status)?;
    let roles = vec![Role::OtherHost; cursors.len()];
    let mut merged = send_cursors(federation, peer, &cursors, &roles).await?;
    let ids = [MemberStateId {
        conversation,
        account,
    }];
    merged.extend(send_member_states(federation, peer, &ids, &[Role::OtherHost]).await?);
    Ok(!merged.contains(&false))
}

/// Sends rows of one kind. Returns for each whether it can be cleared.
#[crate::boxed]
async fn send_rows(gateway: &Gateway, cluster: ClusterId, rows: &[Owed]) -> Result<Vec<bool>, Status> {
    let mut cursors = Vec::new();
    let mut states = Vec::new();
    let mut subjects = Vec::new();
    for row in rows {
        if let Subject::Cursor(id) = &row.subject {
            subjects.push((id.conversation, Address::of(&id.account)));
            cursors.push(id.clone());
        } else if let Subject::MemberState(id) = &row.subject {
            subjects.push((id.conversation, Address::of(&id.account)));
            states.push(id.clone());
        }
    }
    let roles = roles(gateway, cluster, &subjects).await.map_err(status)?;
    if cursors.is_empty() {
        send_member_states(&gateway.federation, cluster, &states, &roles).await
    } else {
        send_cursors(&gateway.federation, cluster, &cursors, &roles).await
    }
}

#[crate::boxed]
async fn send_cursors(
    federation: &Federation,
    cluster: ClusterId,
    ids: &[CursorId],
    roles: &[Role],
) -> Result<Vec<bool>, Status> {
    let databases = &federation.runtime.databases;
    let accounts: Vec<AccountId> = ids.iter().map(|id| id.account.clone()).collect();
    let positions = databases.cursor_positions(ids).await.map_err(status)?;
    let devices = databases.device_lists(&accounts).await.map_err(status)?;
    let mut sent = Vec::new();
    let mut request = DeviceCursors::default();
    for (index, id) in ids.iter().enumerate() {
        if let (Role::OtherHost, Some(position)) = (roles[index], &positions[index]) {
            let device = devices[index].identity_of(id.class);
            request.cursors.push(DeviceCursor {
                cursor: Some(cursors::encode(id, position)),
                device: device.map(|device| device.id.clone()).unwrap_or_default(),
            });
            sent.push(index);
        }
    }
    let call = async {
        let mut client = client(federation, cluster).await?;
        Ok(client.merge_cursors(request).await?.into_inner().merged)
    };
    merged(ids.len(), sent, Box::pin(call)).await
}

#[crate::boxed]
async fn send_member_states(
    federation: &Federation,
    cluster: ClusterId,
    ids: &[MemberStateId],
    roles: &[Role],
) -> Result<Vec<bool>, Status> {
    let stored = federation
        .runtime
        .databases
        .member_states(ids)
        .await
        .map_err(status)?;
    let mut sent = Vec::new();
    let mut request = MergeMemberStatesRequest::default();
    for (index, id) in ids.iter().enumerate() {
        if let Some(state) = stored[index].and_then(|state| roles[index].share(state)) {
            request.states.push(member_states::encode(id, state));
            sent.push(index);
        }
    }
    let call = async {
        let mut client = client(federation, cluster).await?;
        Ok(client.merge_member_states(request).await?.into_inner().merged)
    };
    merged(ids.len(), sent, Box::pin(call)).await
}

impl Role {
    /// Returns the part of a member state that crosses the link, if any.
    fn share(self, state: MemberState) -> Option<MemberState> {
        let read_position = MemberState {
            read: state.read,
            seen: state.seen,
            ..MemberState::default()
        };
        match self {
            Self::OtherHost => Some(state),
            Self::Holder => Some(read_position).filter(|state| *state != MemberState::default()),
            Self::None => None,
        }
    }
}

/// Returns the role of `cluster` for each conversation and address. It may have changed since the rows were
/// routed.
#[crate::boxed]
async fn roles(
    gateway: &Gateway,
    cluster: ClusterId,
    subjects: &[(ConversationId, Option<Address>)],
) -> Result<Vec<Role>, Report> {
    let conversations = subjects.iter().map(|(conversation, _)| *conversation).collect();
    let routes = gateway.routes.cached(conversations, cluster).await?;
    let role = |(conversation, address): &(ConversationId, Option<Address>)| {
        let holders = &routes.get(conversation)?.holders;
        if holders.record_of(address.as_ref()?)?.hosts.contains(&cluster) {
            Some(Role::OtherHost)
        } else {
            holders.includes(cluster).then_some(Role::Holder)
        }
    };
    Ok(subjects
        .iter()
        .map(|subject| role(subject).unwrap_or(Role::None))
        .collect())
}

async fn client(federation: &Federation, cluster: ClusterId) -> Result<StatesClient<Channel>, Status> {
    let channel = federation.network.channel(cluster).await?;
    Ok(StatesClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// Makes the call for the items at the indexes `sent`, if any. Returns for all `count` items whether they are
/// finished.
async fn merged(
    count: usize,
    sent: Vec<usize>,
    call: impl Future<Output = Result<Vec<bool>, Status>>,
) -> Result<Vec<bool>, Status> {
    let mut finished = vec![true; count];
    if !sent.is_empty() {
        let answers = tokio::time::timeout(CALL_TIMEOUT, call).await;
        let answers = answers.map_err(|_| Status::deadline_exceeded("the peer did not answer"))??;
        for (place, index) in sent.into_iter().enumerate() {
            finished[index] = answers.get(place) == Some(&true);
        }
    }
    Ok(finished)
}

fn status(report: Report) -> Status {
    crate::status(&report)
}
