//! Replicates read positions and preferences.

use crate::Border;
use crate::datacenters::states::{self, Pass};
use crate::shared::member_states::{decode, encode};
use std::collections::BTreeMap;
use tim_catalogue::Report;
use tim_core::conversation::MemberState;
use tim_core::id::{AccountId, ConversationId, DataCenterNumber};
use tim_node_service::messenger::Chat;
use tim_proto::border::v1::{MergeMemberStatesRequest, ShippedMemberState};
use tim_store::owed::{Owed, Subject};
use tim_store::{Listed, MemberStateId, MemberStateOutcome};
use tonic::Status;

/// The most accounts that one request notifies, because each costs a query. The others see the change at
/// their next sync.
const NOTIFIED_MAX: usize = 64;

/// Sends the current states of owed rows. Returns the rows that can be cleared.
#[crate::boxed]
pub(crate) async fn send(pass: &Pass<'_>, rows: Vec<Owed>) -> Result<Vec<Owed>, Report> {
    let with_id = |row: Owed| match &row.subject {
        Subject::MemberState(id) => Some((id.clone(), row)),
        _ => None,
    };
    let (ids, rows): (Vec<MemberStateId>, Vec<Owed>) = rows.into_iter().filter_map(with_id).unzip();
    let stored = pass.border.runtime.databases.member_states(&ids).await?;
    let mut done = Vec::new();
    let mut sent = Vec::new();
    let mut states = Vec::new();
    for ((id, row), state) in ids.iter().zip(rows).zip(stored) {
        match state {
            Some(state) => {
                states.push(encode(id, state));
                sent.push(row);
            }
            None => done.push(row),
        }
    }
    let request = MergeMemberStatesRequest { states };
    let response = pass.client().merge_member_states(request).await;
    let merged = response.map_err(|status| crate::report(&pass.peer.name, &status))?;
    let merged = sent.into_iter().zip(merged.into_inner().merged);
    done.extend(merged.filter_map(|(row, is_merged)| is_merged.then_some(row)));
    Ok(done)
}

/// Merges a peer's states. Returns for each one whether the sender can clear its owed row.
#[crate::boxed]
pub(crate) async fn merge(
    border: &Border,
    from: DataCenterNumber,
    states: &[ShippedMemberState],
) -> Result<Vec<bool>, Status> {
    let states: Option<Vec<(MemberStateId, MemberState)>> = states.iter().map(decode).collect();
    let mut received = states::receive(border, states, |(id, _)| (&id.conversation, &id.account)).await?;
    let outcomes = border
        .runtime
        .databases
        .merge_member_states(from, &received.items)
        .await;
    let outcomes = outcomes.map_err(|report| crate::status(&report))?;
    for (index, outcome) in received.indexes.iter().zip(&outcomes) {
        received.merged[*index] = !matches!(outcome, MemberStateOutcome::Unreadable(_));
    }
    let ids = received.items.iter().map(|(id, _)| id);
    notify(border, ids.zip(outcomes).collect()).await;
    Ok(received.merged)
}

/// Notifies the accounts whose preferences have changed. The origin's own event usually arrives before the
/// state does.
#[crate::boxed]
async fn notify(border: &Border, outcomes: Vec<(&MemberStateId, MemberStateOutcome)>) {
    let mut changed: BTreeMap<&AccountId, Vec<ConversationId>> = BTreeMap::new();
    for (id, outcome) in outcomes {
        if let MemberStateOutcome::Applied { before, after, .. } = outcome
            && before.differs_in_view(&after)
        {
            changed.entry(&id.account).or_default().push(id.conversation);
        }
    }
    for (account, conversations) in changed.into_iter().take(NOTIFIED_MAX) {
        // `Databases` reports the error.
        let Ok(list) = border.runtime.databases.listed(account).await else {
            return;
        };
        for listed in list
            .into_iter()
            .filter(|listed| conversations.contains(&listed.conversation))
        {
            let chat = match listed.what {
                Listed::Direct(peer) => Chat::Peer(peer),
                Listed::Room(room) => Chat::Room(room),
            };
            border.service.events.notify_own_change(account, &chat);
        }
    }
}
