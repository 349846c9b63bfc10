//! A few accounts in a few conversations, so that concurrent operations often conflict.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use rand::Rng;
use rand::seq::IndexedRandom;
use tim_core::conversation::{
    Operation, RoomBody, RoomChange, RoomConfiguration, RoomCreation, RoomMute, RoomOperation, RoomProfile,
    Submission, Verdict,
};
use tim_core::id::{AccountId, ContentHash, ConversationId, DeviceClass, MessageKey, Mid, RoomId, Seq};
use tim_core::placement::{direct_conversation, room_conversation};

use super::checker::Readers;
use super::database::{CursorId, SiteIndex};
use super::world::{Step, World};
use crate::options::{MILLISECOND, Mutation, SECOND};

const ACCOUNTS: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];
/// The first pair are friends before replication starts.
const PAIRS: [(usize, usize); 3] = [(0, 1), (0, 2), (1, 3)];
/// The first room is older than replication. The others are created during the run.
const ROOMS: [&str; 3] = ["open", "private", "mirror"];
/// Operations are repeated to weight the random choice.
const ROOM_OPERATIONS: [RoomOperation; 16] = {
    use RoomOperation::{Ban, Block, Cancel, Join, Kick, Leave, Modify, Pull, Refuse};
    [
        Join, Join, Join, Pull, Pull, Pull, Refuse, Kick, Ban, Block, Leave, Leave, Cancel, Modify, Modify,
        Modify,
    ]
};

#[derive(Debug, Clone)]
enum Chat {
    Direct(AccountId, AccountId),
    Room(RoomId),
}

#[derive(Debug)]
pub(super) struct Clients {
    accounts: Vec<AccountId>,
    chats: Vec<(ConversationId, Chat)>,
    /// Room IDs are random, so only one data centre ever creates a room.
    has_private_room: bool,
    last_id: i64,
    /// The key epoch and the readers of each encrypted conversation's session.
    pub(super) sessions: BTreeMap<ConversationId, (u64, Readers)>,
}

impl Clients {
    pub(super) fn new() -> Self {
        let accounts: Vec<_> = ACCOUNTS
            .iter()
            .filter_map(|name| AccountId::new(name).ok())
            .collect();
        let pairs = PAIRS.iter().map(|(one, other)| {
            let one = &accounts[*one];
            let other = &accounts[*other];
            (
                direct_conversation(one, other),
                Chat::Direct(one.clone(), other.clone()),
            )
        });
        let rooms = ROOMS.iter().filter_map(|name| RoomId::new(name).ok());
        let rooms = rooms.map(|room| (room_conversation(&room), Chat::Room(room)));
        Self {
            chats: pairs.chain(rooms).collect(),
            accounts,
            has_private_room: false,
            last_id: 0,
            sessions: BTreeMap::new(),
        }
    }

    pub(super) fn n_chats(&self) -> u64 {
        self.chats.len() as u64
    }

    pub(super) fn conversations_of(&self, account: &AccountId) -> impl Iterator<Item = ConversationId> {
        let is_in = move |chat: &Chat| match chat {
            Chat::Direct(one, other) => one == account || other == account,
            Chat::Room(_) => true,
        };
        self.chats
            .iter()
            .filter(move |(_, chat)| is_in(chat))
            .map(|(id, _)| *id)
    }

    /// Returns the cursors of the two accounts that read.
    pub(super) fn readers(&self) -> Vec<CursorId> {
        let cursors = self.accounts[..2]
            .iter()
            .flat_map(|account| self.conversations_of(account).map(|id| (id, account.clone())));
        cursors.collect()
    }
}

impl World {
    pub(super) fn any_account(&mut self) -> AccountId {
        self.clients.accounts[self.random.random_range(0..ACCOUNTS.len())].clone()
    }

    /// Returns a new submission. Its client ID, which is also its body, identifies it for the checker.
    pub(super) fn submission(
        &mut self,
        conversation: ConversationId,
        (sender, peer): (&AccountId, &AccountId),
        operation: Operation,
    ) -> Submission {
        self.clients.last_id += 1;
        let id = self.clients.last_id;
        Submission {
            key: MessageKey(self.random.random()),
            conversation,
            sender: sender.clone(),
            peer: peer.clone(),
            sender_class: DeviceClass(1),
            operation,
            client_id: Some(id),
            content_hash: ContentHash(i128::from(id).to_be_bytes()),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: Bytes::copy_from_slice(&id.to_be_bytes()),
            replicated: None,
            federated: None,
            claim: None,
        }
    }

    pub(super) fn chat_before_replication(&mut self) {
        let [alice, bob, carol] = [0, 1, 2].map(|index| self.clients.accounts[index].clone());
        let direct = self.clients.chats[0].0;
        let (room, chat) = self.clients.chats[PAIRS.len()].clone();
        let mut submissions = vec![
            self.submission(direct, (&alice, &bob), Operation::AddFriend),
            self.submission(direct, (&bob, &alice), Operation::AddFriend),
            self.submission(direct, (&alice, &bob), Operation::Message),
        ];
        if let Chat::Room(id) = chat {
            submissions.push(self.creation(id, &alice));
        }
        for (sender, operation) in [
            (&bob, RoomOperation::Join),
            (&bob, RoomOperation::Message),
            (&carol, RoomOperation::Join),
        ] {
            submissions.push(self.submission(room, (sender, sender), Operation::Room(operation)));
        }
        for submission in submissions {
            self.commit(0, &[Arc::new(submission)]);
        }
    }

    pub(super) fn act(&mut self) {
        if self.now >= self.setup.calm {
            return;
        }
        let pause = self.random.random_range(0..150 * MILLISECOND);
        self.after(pause, Step::Act);
        let site = self.random.random_range(0..self.sites.len());
        let chat = if self.setup.messages_only {
            0
        } else if self.random.random() {
            // Each seed has one busy conversation.
            (self.options.seed % self.clients.n_chats()) as usize
        } else {
            self.random.random_range(0..self.clients.chats.len())
        };
        let (conversation, chat) = self.clients.chats[chat].clone();
        let mut submission = match chat {
            Chat::Direct(one, other) if self.setup.messages_only => {
                let submission = self.submission(conversation, (&one, &other), Operation::Message);
                return self.submit(site, submission);
            }
            _ if self.random.random_bool(0.15) => return self.read_some(site, conversation),
            Chat::Room(_) if self.random.random_bool(0.06) => self.moderation(site, conversation),
            chat if self.random.random_bool(0.15) => self.annotation(site, conversation, chat),
            Chat::Direct(one, other) => self.direct_operation(site, conversation, one, other),
            Chat::Room(room) => self.room_operation(site, room),
        };
        self.maybe_change_keys(site, &mut submission);
        self.encrypt(&mut submission);
        // A client that misses the acknowledgement sends again, perhaps elsewhere. A node retries with the
        // same key.
        if self.random.random_bool(0.15) && submission.operation != Operation::Room(RoomOperation::Create) {
            let mut again = submission.clone();
            let elsewhere = self.random.random_range(0..self.sites.len());
            if elsewhere != site {
                again.key = MessageKey(self.random.random());
            }
            let delay = self.random.random_range(0..SECOND);
            self.after(delay, Step::Submit(elsewhere, again));
        }
        self.submit(site, submission);
    }

    pub(super) fn submit(&mut self, site: SiteIndex, mut submission: Submission) {
        let is_active = self.sites[site].is_active();
        let database = &mut self.sites[site].database;
        let is_deleted = |account| database.deleted.contains_key(account);
        if !is_active || is_deleted(&submission.sender) || is_deleted(&submission.peer) {
            return;
        }
        if self.options.mutation == Some(Mutation::CountersAsIds) {
            database.counter += 1;
            submission.key = MessageKey((u128::from(database.counter) << 8 | site as u128).to_be_bytes());
        }
        let moderates = matches!(
            submission.operation,
            Operation::Room(RoomOperation::Mute | RoomOperation::Configure)
        );
        if moderates && submission.sender == AccountId::system() {
            submission.key = submission.key.by_administrator();
        }
        if self.options.mutation == Some(Mutation::SkipEpochCheck) {
            let log = database.logs.get(&submission.conversation);
            submission.key_epoch = submission.key_epoch.and(log.map(|log| log.state.key_epoch));
        }
        let submission = Arc::new(submission);
        let Some(verdict) = self.commit(site, std::slice::from_ref(&submission)).pop() else {
            return;
        };
        self.follow_key_epoch(site, &submission, &verdict);
        if let Verdict::Store { .. } = verdict {
            self.coverage.created += 1;
            self.coverage.created_while_cut += u64::from(self.cuts.iter().any(|(from, _)| *from == site));
        }
    }

    fn direct_operation(
        &mut self,
        site: SiteIndex,
        conversation: ConversationId,
        one: AccountId,
        other: AccountId,
    ) -> Submission {
        let (sender, peer) = if self.random.random() {
            (one, other)
        } else {
            (other, one)
        };
        let log = self.sites[site].database.logs.get(&conversation);
        let are_friends = log.is_some_and(|log| log.state.relations.are_friends());
        let operation = match self.random.random_range(0..20) {
            0 => Operation::BlockAccount,
            1 => Operation::RemoveFriend,
            2 => Operation::AddFriend,
            3..=14 if !are_friends => Operation::AddFriend,
            3..=5 => Operation::Revoke(self.recent_message(site, conversation).0),
            6..=7 => Operation::Burn(self.recent_message(site, conversation).0),
            8 => Operation::Application,
            _ => Operation::Message,
        };
        self.submission(conversation, (&sender, &peer), operation)
    }

    /// Returns an edit of a recent message, a reaction to it, or its deletion by an administrator.
    fn annotation(&mut self, site: SiteIndex, conversation: ConversationId, chat: Chat) -> Submission {
        let (mid, author) = self.recent_message(site, conversation);
        let (author, (direct, in_room)) = match self.random.random_range(0..10) {
            0 => (author, (Operation::Delete(mid), RoomOperation::Delete(mid))),
            1..=4 => (author, (Operation::Edit(mid), RoomOperation::Edit(mid))),
            _ => (None, (Operation::React(mid), RoomOperation::React(mid))),
        };
        let sender = author.unwrap_or_else(|| self.any_account());
        match chat {
            Chat::Direct(one, other) if sender == one => {
                self.submission(conversation, (&one, &other), direct)
            }
            Chat::Direct(one, other) => self.submission(conversation, (&other, &one), direct),
            Chat::Room(_) => self.submission(conversation, (&sender, &sender), Operation::Room(in_room)),
        }
    }

    /// Returns a mute or a change of settings. Most lift a restriction, so that the room stays busy.
    fn moderation(&mut self, site: SiteIndex, conversation: ConversationId) -> Submission {
        let log = self.sites[site].database.logs.get(&conversation);
        let room = log.and_then(|log| log.state.room.as_deref());
        let leaders = room.map(|room| room.leaders()).unwrap_or_default();
        let leader = leaders.choose(&mut self.random).cloned();
        let sender = leader.unwrap_or_else(AccountId::system);
        let restricts = self.random.random_bool(0.3);
        let (peer, operation, body) = if self.random.random() {
            let until_ms = if restricts { i64::MAX } else { 0 };
            (
                self.any_account(),
                RoomOperation::Mute,
                RoomMute { until_ms }.to_body(),
            )
        } else {
            let change = RoomConfiguration {
                closed: Some(restricts),
                history_hidden: Some(self.random.random()),
                ..RoomConfiguration::default()
            };
            (sender.clone(), RoomOperation::Configure, change.to_body())
        };
        Submission {
            body,
            ..self.submission(conversation, (&sender, &peer), Operation::Room(operation))
        }
    }

    /// Returns the `mid` and the sender of one of the last messages in the history.
    fn recent_message(&mut self, site: SiteIndex, conversation: ConversationId) -> (Mid, Option<AccountId>) {
        let log = self.sites[site].database.logs.get(&conversation);
        let history = log.map(|log| log.history()).unwrap_or_default();
        let chosen = history[history.len().saturating_sub(3)..].choose(&mut self.random);
        chosen.map_or((Mid(1), None), |(mid, entry)| (*mid, Some(entry.sender.clone())))
    }

    fn creation(&mut self, id: RoomId, founder: &AccountId) -> Submission {
        let conversation = room_conversation(&id);
        let private = id.as_str() == "private";
        let profile = RoomProfile::default();
        Submission {
            body: RoomCreation { id, private, profile }.to_body(),
            ..self.submission(
                conversation,
                (founder, founder),
                Operation::Room(RoomOperation::Create),
            )
        }
    }

    fn room_operation(&mut self, site: SiteIndex, id: RoomId) -> Submission {
        let conversation = room_conversation(&id);
        let is_mirror = id.as_str() == "mirror";
        let mut sender = self.any_account();
        let mut peer = self.any_account();
        let log = self.sites[site].database.logs.get(&conversation);
        let room = log.and_then(|log| log.state.room.clone());
        if room.is_none() && (is_mirror || !std::mem::replace(&mut self.clients.has_private_room, true)) {
            return self.creation(id, &if is_mirror { AccountId::system() } else { sender });
        }
        let leaders = room.map(|room| room.leaders()).unwrap_or_default();
        let operation = match self.random.random_range(0..20) {
            0..=6 => RoomOperation::Message,
            7..=8 => {
                let (mid, author) = self.recent_message(site, conversation);
                sender = author.unwrap_or(sender);
                RoomOperation::Revoke(mid)
            }
            9..=15 if is_mirror => RoomOperation::Admit,
            _ if is_mirror => RoomOperation::Dismiss,
            _ => ROOM_OPERATIONS[self.random.random_range(0..ROOM_OPERATIONS.len())],
        };
        match operation {
            RoomOperation::Admit | RoomOperation::Dismiss => sender = AccountId::system(),
            RoomOperation::Refuse | RoomOperation::Pull | RoomOperation::Kick | RoomOperation::Ban => {
                sender = leaders.choose(&mut self.random).cloned().unwrap_or(sender);
            }
            RoomOperation::Modify | RoomOperation::Cancel => {
                sender = leaders.first().cloned().unwrap_or(sender);
                peer = sender.clone();
            }
            _ => peer = sender.clone(),
        }
        let mut submission = self.submission(conversation, (&sender, &peer), Operation::Room(operation));
        if operation == RoomOperation::Modify {
            submission.body = self.room_change().to_body();
        }
        submission
    }

    fn room_change(&mut self) -> RoomChange {
        let mut change = RoomChange::default();
        match self.random.random_range(0..4) {
            0 => change.profile.kind = Some(self.clients.last_id),
            1 => {
                change.managers = Some(
                    (0..self.random.random_range(0..3))
                        .map(|_| self.any_account())
                        .collect(),
                )
            }
            _ => change.founder = Some(self.any_account()),
        }
        change
    }

    fn read_some(&mut self, site: SiteIndex, conversation: ConversationId) {
        let mut readers = self.clients.readers();
        readers.retain(|(id, _)| *id == conversation);
        if let Some(reader) = readers.choose(&mut self.random) {
            let unread = self.random.random_range(0..3);
            self.read(site, reader, unread);
        }
    }

    pub(super) fn read_everything(&mut self) {
        for reader in self.clients.readers() {
            self.read(0, &reader, 0);
        }
    }

    /// Confirms all entries but the last `unread`.
    fn read(&mut self, site: SiteIndex, id: &CursorId, unread: u64) {
        let (conversation, account) = id;
        let database = &self.sites[site].database;
        let may_read = self.sites[site].is_active() && !database.deleted.contains_key(account);
        if let Some(log) = database.logs.get(conversation).filter(|_| may_read) {
            let cursor = Seq(log.state.head.0.saturating_sub(unread)).max(log.cursor(account));
            self.trace
                .line(self.now, || format!("{site} cursor {id:?} confirmed {cursor}"));
            self.checker.confirmed(id, &log.unread(account, cursor));
            self.set_cursor(site, id, cursor, None);
        }
    }
}
