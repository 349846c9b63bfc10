//! Adds conversations to their accounts' lists before foreign events are stored, as the local use cases do.

use super::arrival::Arrival;
use crate::Border;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::shipping::Answer;
use tim_core::conversation::{EntryKind, Operation, Part, RoomOperation, SentMessages, Submission, Write};
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_node_runtime::expiring::ExpiringCache;
use tim_store::{Listed, ListedConversation, Listing};

const CACHED_MAX: u64 = 100_000;
const CACHED_FOR: Duration = Duration::from_mins(10);

type Entries = BTreeSet<(AccountId, ListedConversation)>;

#[derive(Debug)]
pub(super) struct Lists {
    /// Direct conversations that are in both lists. An event does not tell whether its accounts are friends,
    /// who have the conversation listed already, so the first message of each conversation writes the lists.
    listed: ExpiringCache<ConversationId, ()>,
    /// Only the event that creates a room names it, and that event may not be committed yet.
    rooms: ExpiringCache<ConversationId, RoomId>,
}

impl Default for Lists {
    fn default() -> Self {
        Self {
            listed: ExpiringCache::new(CACHED_MAX, CACHED_FOR),
            rooms: ExpiringCache::new(CACHED_MAX, CACHED_FOR),
        }
    }
}

impl Lists {
    /// Writes the list entries that the events need. A shipment that must wait loses its events.
    pub(super) async fn write(
        &self,
        border: &Border,
        arrivals: &mut [Arrival],
        deleted: &[(AccountId, SentMessages)],
    ) -> Result<(), Report> {
        // A message that outlives its sender still names the account.
        let is_gone =
            |account: &AccountId| account.is_reserved() || deleted.iter().any(|(one, _)| one == account);
        let mut entries = Entries::new();
        for arrival in &mut *arrivals {
            let mut members = Vec::new();
            for (submission, _) in &arrival.events {
                match submission.operation {
                    Operation::Room(operation) => self.in_room(submission, operation, &mut members),
                    Operation::System | Operation::RemoveFriend => {}
                    _ if is_gone(&submission.sender) || is_gone(&submission.peer) => {}
                    _ => self.direct(submission, &mut entries),
                }
            }
            members.retain(|account| !is_gone(account));
            if members.is_empty() {
                continue;
            }
            let conversation = arrival.conversation;
            match self.room(border, conversation).await? {
                Some(room) => entries.extend(members.into_iter().map(|account| {
                    let what = Listed::Room(room.clone());
                    (account, ListedConversation { conversation, what })
                })),
                None => arrival.fail(Answer::Missing),
            }
        }
        self.insert(border, entries.into_iter().collect(), arrivals).await
    }

    async fn insert(
        &self,
        border: &Border,
        entries: Vec<(AccountId, ListedConversation)>,
        arrivals: &mut [Arrival],
    ) -> Result<(), Report> {
        let listings = border.runtime.databases.list_all(&entries).await?;
        let mut refused = BTreeSet::new();
        for ((account, listed), listing) in entries.iter().zip(listings) {
            if listing == Listing::Deleted {
                // The next attempt sees the deletion.
                border.service.accounts.existing.forget(account);
                refused.insert(listed.conversation);
            }
        }
        let written: BTreeSet<_> = entries
            .iter()
            .map(|(owner, listed)| (owner, listed.conversation))
            .collect();
        for (_, listed) in &entries {
            let is_mutual = matches!(&listed.what, Listed::Direct(peer) if written.contains(&(peer, listed.conversation)));
            if is_mutual && !refused.contains(&listed.conversation) {
                self.listed.insert(listed.conversation, ());
            }
        }
        for arrival in arrivals
            .iter_mut()
            .filter(|arrival| refused.contains(&arrival.conversation))
        {
            arrival.fail(Answer::Unavailable);
        }
        Ok(())
    }

    fn direct(&self, submission: &Submission, entries: &mut Entries) {
        let conversation = submission.conversation;
        let sender = &submission.sender;
        let peer = &submission.peer;
        // These ignore the cache, so that a resend refills a database that has lost commits.
        let changes_relation = matches!(
            submission.operation,
            Operation::AddFriend | Operation::BlockAccount
        );
        // The peer of a silent block has the conversation listed already, or has reached its limit.
        let is_silent_block = submission.operation == Operation::BlockAccount
            && submission
                .event()
                .is_some_and(|(_, header)| header.kind != EntryKind::AccountBlocked);
        if changes_relation || !self.listed.contains_key(&conversation) {
            let sides = [(sender, peer), (peer, sender)];
            for (owner, other) in sides.into_iter().take(if is_silent_block { 1 } else { 2 }) {
                let what = Listed::Direct(other.clone());
                entries.insert((owner.clone(), ListedConversation { conversation, what }));
            }
        }
    }

    /// Collects the accounts that join, apply to or block the room, add others to it, or are invited or
    /// banned.
    fn in_room(&self, submission: &Submission, operation: RoomOperation, accounts: &mut Vec<AccountId>) {
        use RoomOperation::{Block, Create, Invite, Join, Pull};
        if matches!(operation, Create | Join | Block | Pull) {
            accounts.push(submission.peer.clone());
        }
        if matches!(operation, Pull | Invite) {
            accounts.push(submission.sender.clone());
        }
        for write in submission
            .replicated
            .iter()
            .flat_map(|replicated| replicated.writes())
        {
            match write {
                Write::Creation(room) => self.rooms.insert(submission.conversation, room.id.clone()),
                Write::Part(account, Part::Applied | Part::Member | Part::Invited)
                | Write::BlocksRoom(account, true)
                | Write::Banned(account, true) => {
                    accounts.push(account.clone());
                }
                _ => {}
            }
        }
    }

    async fn room(&self, border: &Border, conversation: ConversationId) -> Result<Option<RoomId>, Report> {
        if let Some(room) = self.rooms.get(&conversation) {
            return Ok(Some(room));
        }
        let state = border.runtime.databases.conversation_state(&conversation).await?;
        let room = state.room.map(|room| room.id.clone());
        Ok(room.inspect(|room| self.rooms.insert(conversation, room.clone())))
    }
}
