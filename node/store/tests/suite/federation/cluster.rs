//! One database as a federated cluster, with a minimal service and shipper.

use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::{Entry, Operation, Submission, Verdict};
use tim_core::id::{ContentHash, DeviceClass};
use tim_federation::{
    Address, Arrival, ClusterId, Conversation, Ed25519, Ed25519Key, Event, HostRecord, Identity, Network,
    Record as _, Rules, Signed, Signer as _, mark_local,
};
use tim_store::{load, replication};

use super::Site;
use crate::support::{EPOCH, Fresh, next_key};

pub(crate) const NETWORK: Network<'static> = Network {
    name: "example",
    verifier: &Ed25519,
};

/// A user is its newest host record.
pub(crate) type User = Signed<HostRecord>;

pub(crate) fn key(seed: u8) -> Ed25519Key {
    Ed25519Key::from_seed(&[seed; 32])
}

pub(crate) fn cluster_id(seed: u8) -> ClusterId {
    ClusterId(key(seed).public_key())
}

pub(crate) fn user(seed: u8, version: u64, hosts: &[u8]) -> User {
    let record = HostRecord {
        address: Address(key(seed).public_key()),
        version,
        hosts: hosts.iter().copied().map(cluster_id).collect(),
    };
    Signed::verify(NETWORK, &record.sign(NETWORK, &key(seed))).unwrap()
}

pub(crate) fn verify(transfer: &[u8]) -> Event {
    Rules::new(NETWORK, |_, _| true).verify(transfer).unwrap()
}

/// A local operation. In a room, `peer` is the member that it concerns.
pub(crate) struct Request<'a> {
    pub(crate) sender: &'a User,
    pub(crate) chat: Conversation,
    pub(crate) peer: Address,
    pub(crate) client_id: Option<i64>,
}

impl<'a> Request<'a> {
    pub(crate) fn direct(sender: &'a User, peer: Address) -> Self {
        Self {
            sender,
            chat: Conversation::Direct(sender.address, peer),
            peer,
            client_id: None,
        }
    }

    pub(crate) fn submission(&self, operation: Operation, body: &[u8], key_epoch: u64) -> Submission {
        let mut submission = Submission {
            key: next_key(),
            conversation: self.chat.id(),
            sender: self.sender.address.account(),
            peer: self.peer.account(),
            sender_class: DeviceClass(1),
            operation,
            client_id: self.client_id,
            content_hash: ContentHash::default(),
            attempt: 1,
            vouched: false,
            key_epoch: Some(key_epoch),
            body: Bytes::copy_from_slice(body),
            replicated: None,
            federated: None,
            claim: None,
        };
        mark_local(&mut submission, self.chat.scope(self.sender.address), self.sender).unwrap();
        submission
    }
}

pub(crate) struct Cluster {
    pub(crate) site: Site,
    pub(crate) id: ClusterId,
}

impl Cluster {
    pub(crate) async fn open(fresh: &Fresh, seed: u8) -> Self {
        let site = Site::open(fresh, seed).await;
        site.store.set_federation(Identity {
            network: NETWORK.name.to_owned(),
            key: Arc::new(key(seed)),
        });
        let id = cluster_id(seed);
        Self { site, id }
    }

    pub(crate) async fn key_epoch(&self, chat: Conversation) -> u64 {
        let states = load::open_conversations(&self.site.database, &[(chat.id(), EPOCH)]).await;
        states.unwrap().remove(0).unwrap().key_epoch.max(1)
    }

    pub(crate) async fn submit(&self, request: &Request<'_>, operation: Operation, body: &[u8]) -> Verdict {
        let submission = request.submission(operation, body, self.key_epoch(request.chat).await);
        self.site.submit(vec![submission]).await.remove(0)
    }

    pub(crate) async fn send(&self, request: &Request<'_>, operation: Operation, body: &[u8]) -> Arc<Entry> {
        match self.submit(request, operation, body).await {
            Verdict::Store { entry, .. } => entry,
            other => panic!("{operation:?}: {other:?}"),
        }
    }

    /// Returns the log as a peer receives it.
    pub(crate) async fn log(&self, chat: Conversation) -> Vec<Event> {
        let log = self.site.log(chat.id(), 1).await;
        log.iter().map(|event| verify(&event.body)).collect()
    }

    /// Admits events in one commit. Each of the `users` counts as invited.
    pub(crate) async fn receive(&self, peer: ClusterId, events: &[Event], users: &[&User]) -> Vec<Verdict> {
        let arrival = Arrival {
            peer,
            records: users.iter().copied().cloned().collect(),
            invitees: users.iter().map(|user| user.address).collect(),
            open_requests: Vec::new(),
        };
        let submissions = events.iter().map(|event| event.submission(arrival.clone()));
        self.site.submit(submissions.collect()).await
    }

    /// Sends the whole log, and checks that the peer has the same heads or later ones.
    pub(crate) async fn ship(&self, to: &Self, chat: Conversation, users: &[&User]) {
        let log = self.log(chat).await;
        let verdicts = to.receive(self.id, &log, users).await;
        let wanted = (chat.id(), log.iter().map(Event::id).collect());
        let present = replication::has_events(&to.site.database, &[(wanted, EPOCH)]).await;
        assert_eq!(present.unwrap(), [Ok(true)], "{verdicts:?}");
    }

    /// Makes a local user and a user of another cluster friends.
    pub(crate) async fn befriend(&self, own: &User, other: &Self, theirs: &User) -> Conversation {
        let request = Request::direct(own, theirs.address);
        let answer = Request::direct(theirs, own.address);
        self.send(&request, Operation::AddFriend, b"").await;
        self.ship(other, request.chat, &[own, theirs]).await;
        other.send(&answer, Operation::AddFriend, b"").await;
        other.ship(self, request.chat, &[own, theirs]).await;
        request.chat
    }
}
