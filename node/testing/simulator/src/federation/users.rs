//! Users' actions on their hosts.

use bytes::Bytes;
use rand::Rng as _;
use tim_core::conversation::{
    Grants, MemberList, Operation, Refusal, RoomBody as _, RoomCreation, RoomMute, RoomOperation,
    RoomProfile, Submission,
};
use tim_core::id::{ContentHash, DeviceClass, MessageKey, Mid};
use tim_federation::{Address, Conversation, Event, RoomName, Scope, mark_local};

use super::cluster::Chat;
use super::hosting::scope;
use super::world::{ACCOMPLICE, CIPHERTEXT, LIAR, World};

pub(super) fn grants(sender: Address, recipient: Address) -> Bytes {
    let grants = Grants {
        sender: sender.account(),
        session: "session".to_owned(),
        header: Bytes::from_static(b"header"),
        boxes: vec![(recipient.account(), Bytes::from_static(b"box"))],
    };
    grants.to_body()
}

pub(super) fn member_list() -> Bytes {
    let list = Bytes::from_static(b"list");
    MemberList { version: 1, list }.to_body()
}

pub(super) struct Request {
    pub(super) sender: Address,
    pub(super) peer: Address,
    pub(super) operation: Operation,
    pub(super) body: Bytes,
}

impl World {
    pub(super) fn ciphertext(&mut self) -> Bytes {
        [&[CIPHERTEXT][..], &self.random.random::<[u8; 8]>()]
            .concat()
            .into()
    }

    pub(super) fn act(&mut self, chat: Chat) -> Option<()> {
        let participants = self.participants(chat);
        let is_founder = matches!(chat.conversation, Conversation::Room(_)) && self.random.random_bool(0.25);
        let sender = if is_founder {
            participants[0]
        } else {
            self.pick(&participants)?
        };
        let hosts: Vec<_> = (0..=LIAR)
            .filter(|host| self.clusters[*host].acts_for(sender, chat))
            .collect();
        let host = self.pick(&hosts)?;
        let history = self.replica(host, chat).log.history();
        let recent: Vec<_> = history.iter().rev().take(3).map(|(mid, _)| *mid).collect();
        let target = self.pick(&recent).unwrap_or_default();
        let request = match scope(chat, sender) {
            Scope::Direct(peer) => self.direct_request(host, chat, (sender, peer), target),
            Scope::Room(name) => self.room_request(host, chat, (sender, name), target),
        };
        let client_id = self.random.random();
        let event = self.submit(host, chat, &request, client_id)?;
        if request.operation == Operation::Room(RoomOperation::Pull) {
            self.invited.insert((chat.id, request.peer));
        }
        if event.header().kind.is_message() {
            self.maybe_censor(chat, &event);
            // The client fails over before it has seen the acknowledgement.
            let other = hosts.into_iter().find(|other| *other != host)?;
            if self.random.random_bool(0.2) && self.submit(other, chat, &request, client_id).is_some() {
                self.count("messages sent to both hosts");
            }
        }
        Some(())
    }

    fn direct_request(
        &mut self,
        host: usize,
        chat: Chat,
        (sender, peer): (Address, Address),
        target: Mid,
    ) -> Request {
        let are_friends = self.replica(host, chat).log.state.relations.are_friends();
        let operation = match self.random.random_range(0..24) {
            0 => Operation::BlockAccount,
            1 => Operation::RemoveFriend,
            _ if !are_friends => Operation::AddFriend,
            2..5 => Operation::Revoke(target),
            5..7 => Operation::Burn(target),
            7..9 => Operation::Edit(target),
            9 => Operation::React(target),
            10 => Operation::Rekey,
            11 => Operation::Grants,
            _ => Operation::Message,
        };
        let body = if operation == Operation::Grants {
            grants(sender, peer)
        } else {
            self.ciphertext()
        };
        Request {
            sender,
            peer,
            operation,
            body,
        }
    }

    fn room_request(
        &mut self,
        host: usize,
        chat: Chat,
        (sender, name): (Address, RoomName),
        target: Mid,
    ) -> Request {
        let other = self.users[self.random.random_range(1..=ACCOMPLICE)];
        let content = self.ciphertext();
        let (operation, peer, body) = match (self.random.random_range(0..24), sender == name.founder) {
            (_, true) if self.replica(host, chat).events.is_empty() => {
                let creation = RoomCreation {
                    id: name.id(),
                    private: true,
                    profile: RoomProfile::default(),
                };
                (RoomOperation::Create, sender, creation.to_body())
            }
            (0, false) => (RoomOperation::Leave, sender, content),
            (0, true) => (RoomOperation::Ban, other, content),
            (1..3, true) => (RoomOperation::Kick, other, content),
            (3..10, true) => (RoomOperation::Pull, other, content),
            (10, true) => (RoomOperation::MemberList, sender, member_list()),
            (11, true) => {
                let until_ms = self.clock_ns(host) / 1_000_000 + 2_000;
                (RoomOperation::Mute, other, RoomMute { until_ms }.to_body())
            }
            (12..15, _) => (RoomOperation::Revoke(target), sender, content),
            (15, _) => (RoomOperation::Edit(target), sender, content),
            (16, _) => (RoomOperation::React(target), sender, content),
            (17, _) => (RoomOperation::Rekey, sender, content),
            (18, _) => (RoomOperation::Grants, sender, grants(sender, name.founder)),
            _ => (RoomOperation::Message, sender, content),
        };
        let operation = Operation::Room(operation);
        Request {
            sender,
            peer,
            operation,
            body,
        }
    }

    /// Lets the node's commit decide and sign the request.
    pub(super) fn submit(
        &mut self,
        host: usize,
        chat: Chat,
        request: &Request,
        client_id: i64,
    ) -> Option<Event> {
        let key = MessageKey(self.random.random());
        let origin = self.clusters[host].id;
        let replica = self.replica(host, chat);
        let mut submission = Submission {
            key,
            conversation: chat.id,
            sender: request.sender.account(),
            peer: request.peer.account(),
            sender_class: DeviceClass(0),
            operation: request.operation,
            client_id: Some(client_id),
            content_hash: ContentHash::default(),
            attempt: 1,
            vouched: false,
            body: request.body.clone(),
            replicated: None,
            federated: None,
            claim: None,
            key_epoch: Some(replica.log.state.key_epoch),
        };
        let record = self.clusters[host].records.get(&request.sender)?;
        mark_local(&mut submission, scope(chat, request.sender), record).ok()?;
        match replica.sign(submission, origin, self.clock_ns(host)) {
            Ok(transfer) => self.store_own(host, chat, &transfer),
            Err(refusal @ (Refusal::NotFederated | Refusal::Malformed)) => {
                self.violate("format", format!("{refusal}: {:?}", request.operation));
                None
            }
            Err(_) => None,
        }
    }
}
