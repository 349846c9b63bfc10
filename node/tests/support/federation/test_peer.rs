//! A scripted cluster that signs and ships whatever the test gives it. It does not listen, and has no cluster
//! record.

use super::users::{Master, User};
use super::{Federation, NETWORK};
use crate::support::eventually;
use bytes::Bytes;
use tim_core::conversation::{
    Creation, EntryKind, EventRef, Leaders, Operation, Part, RoomOperation, Side, Write,
};
use tim_core::id::{DeviceClass, Mid};
use tim_federation::{
    Address, Body, ClusterId, Conversation, Ed25519, Ed25519Key, Header, Network, RoomName, Rules, Scope,
    Signer as _, Transfer,
};
use tim_peer::envelope::Envelope;
use tim_peer::shipments::{decode_heads, encode_name};
use tim_proto::border::v1::ShipmentResult;
use tim_proto::border::v1::shipment_result::Status;
use tim_proto::federation::v1::events_client::EventsClient;
use tim_proto::federation::v1::{CompareRequest, Comparison, ComparisonResult, ShipRequest, Shipment};
use tim_wire::extension::message::{ENCRYPTED_PLACEHOLDER, KEY_EPOCH};
use tim_wire::structs::business;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Tid, TimMessage};
use tonic::transport::Channel;

const SCHEME: Network<'static> = Network {
    name: NETWORK,
    verifier: &Ed25519,
};

/// An event that is not signed yet.
#[derive(Debug, Clone)]
pub struct Draft {
    pub header: Header,
    pub body: Bytes,
}

impl Draft {
    /// Makes it a message whose `dataString` and `dataBinary` are given.
    pub fn content(mut self, data_string: &str, data_binary: Bytes) -> Self {
        let mut message = match self.header.scope {
            Scope::Direct(peer) => TimMessage::direct(peer.to_string(), NORMAL),
            Scope::Room(name) => TimMessage::to_room(name.id().as_str(), NORMAL),
        };
        message.data_string = Some(data_string.to_owned());
        message.data_binary = Some(data_binary);
        message.extend = Some([(KEY_EPOCH.to_owned(), "1".to_owned())].into());
        let from = Tid::of(self.header.sender.to_string());
        let to = message.to_tid.take();
        self.body = Envelope::seal(message, &from, to, None).0;
        self.header.body_hash = Header::hash_body(&self.body);
        match self.header.scope {
            Scope::Direct(_) => self.operation(Operation::Message, EntryKind::Message),
            Scope::Room(_) => self.operation(Operation::Room(RoomOperation::Message), EntryKind::RoomMessage),
        }
    }

    /// Makes it a message whose ciphertext is `text`.
    pub fn message(self, text: &str) -> Self {
        self.content(ENCRYPTED_PLACEHOLDER, text.to_owned().into())
    }

    pub fn operation(mut self, operation: Operation, kind: EntryKind) -> Self {
        self.header.operation = operation;
        self.header.kind = kind;
        self
    }

    pub fn friend_request(mut self) -> Self {
        let Scope::Direct(peer) = self.header.scope else {
            panic!("not a direct conversation");
        };
        let side = Side::of(&self.header.sender.account(), &peer.account());
        self.header.writes = vec![Write::Added(side, true)];
        self.operation(Operation::AddFriend, EntryKind::FriendRequest)
    }

    pub fn creation(mut self, name: RoomName) -> Self {
        let id = name.id();
        let founder = name.founder.account();
        self.header.writes = vec![
            Write::Creation(Creation {
                id,
                private: true,
                created_ns: self.header.mid.timestamp_ns(),
            }),
            Write::Part(founder.clone(), Part::Member),
            Write::Leaders(Leaders {
                founder,
                managers: Vec::new(),
            }),
        ];
        self.operation(Operation::Room(RoomOperation::Create), EntryKind::Unannounced)
    }

    pub fn admission(mut self, member: Address) -> Self {
        self.header.writes = vec![Write::Part(member.account(), Part::Member)];
        self.operation(Operation::Room(RoomOperation::Pull), EntryKind::RoomPulled)
    }
}

/// A signed event.
#[derive(Debug, Clone)]
pub struct SignedEvent {
    pub id: EventRef,
    pub conversation: Conversation,
    pub transfer: Transfer,
}

/// Returns a shipment of events of one conversation.
pub fn shipment(events: &[&SignedEvent]) -> Shipment {
    Shipment {
        conversation: Some(encode_name(events[0].conversation)),
        transfers: events.iter().map(|event| event.transfer.encode()).collect(),
        ..Shipment::default()
    }
}

pub struct TestPeer {
    pub id: ClusterId,
    pub channel: Channel,
    key: Ed25519Key,
}

impl TestPeer {
    /// Connects to a cluster of `net` under a key that derives from `seed`.
    pub async fn connect(net: &Federation, site: usize, seed: u8) -> Self {
        let mut seed = [seed; 32];
        seed[..4].copy_from_slice(b"peer");
        let key = Ed25519Key::from_seed(&seed);
        Self {
            id: ClusterId(key.public_key()),
            channel: net.dial(seed, site).await.unwrap(),
            key,
        }
    }

    /// Returns version 1 of a user's host record, which names only this peer.
    pub fn record(&self, user: Master) -> Bytes {
        user.record(1, &[self.id])
    }

    /// Returns an event without effect that follows `deps` and carries [`Self::record`].
    pub fn draft(&self, sender: Master, scope: Scope, deps: &[EventRef]) -> Draft {
        let now_ns = tim_environment::clock::unix_time().as_nanos() as i64;
        let last_ns = deps.iter().map(|dep| dep.mid.timestamp_ns()).max();
        let header = Header {
            origin: self.id,
            sender: sender.address(),
            scope,
            mid: Mid::next(now_ns, last_ns.unwrap_or(0), self.id.number()),
            deps: deps.to_vec(),
            operation: Operation::Rekey,
            kind: EntryKind::Unannounced,
            target: None,
            writes: Vec::new(),
            sender_class: DeviceClass(1),
            client_id: None,
            body_hash: Header::hash_body(&[]),
            record: Some(self.record(sender)),
        };
        let body = Bytes::new();
        Draft { header, body }
    }

    /// Signs an event that is well-formed, except perhaps for its content.
    pub fn sign(&self, draft: Draft) -> SignedEvent {
        let transfer = Transfer {
            header: draft.header.sign(SCHEME, &self.key),
            body: Body::Present(draft.body),
        };
        let event = Rules::new(SCHEME, |_, _| true)
            .verify(&transfer.encode())
            .unwrap();
        SignedEvent {
            id: event.id(),
            conversation: draft.header.conversation(),
            transfer,
        }
    }

    /// Sends one request on a stream of its own.
    pub async fn request(&self, shipments: Vec<Shipment>) -> Result<Vec<ShipmentResult>, tonic::Status> {
        let request = tokio_stream::once(ShipRequest { id: 1, shipments });
        let mut client = EventsClient::new(self.channel.clone());
        let mut responses = Box::pin(client.ship(request)).await?.into_inner();
        Ok(responses.message().await?.unwrap().results)
    }

    pub async fn ship(&self, shipment: Shipment) -> ShipmentResult {
        self.request(vec![shipment]).await.unwrap().pop().unwrap()
    }

    /// Signs and ships an event that must be stored, void or not.
    pub async fn store(&self, draft: Draft) -> SignedEvent {
        let event = self.sign(draft);
        let result = self.ship(shipment(&[&event])).await;
        assert_eq!(result.status(), Status::Present, "{}", result.reason);
        event
    }

    /// Compares without heads.
    pub async fn compare(&self, conversation: Conversation, records: Vec<Bytes>) -> ComparisonResult {
        let comparisons = vec![Comparison {
            conversation: Some(encode_name(conversation)),
            heads: Vec::new(),
            records,
            wants_records: true,
        }];
        let mut client = EventsClient::new(self.channel.clone());
        let response = Box::pin(client.compare(CompareRequest { comparisons })).await;
        response.unwrap().into_inner().results.pop().unwrap()
    }

    /// Waits until the cluster's heads are not `known`, and returns them.
    pub async fn heads_after(&self, conversation: Conversation, known: &[EventRef]) -> Vec<EventRef> {
        let mut heads = Vec::new();
        eventually("new heads", async || {
            heads = decode_heads(&self.compare(conversation, Vec::new()).await.heads).unwrap();
            !heads.is_empty() && heads != known
        })
        .await;
        heads
    }

    /// Makes one of this peer's users a friend of the cluster's user. Returns the conversation's heads.
    pub async fn befriend(&self, own: Master, user: &mut User) -> Vec<EventRef> {
        let scope = Scope::Direct(user.id.parse().unwrap());
        let request = self.store(self.draft(own, scope, &[]).friend_request()).await;
        user.notice(business::ADD_ROSTER).await;
        user.client.add_friend(&own.address().to_string()).await;
        user.notice(business::FRIEND).await;
        self.heads_after(request.conversation, &[request.id]).await
    }
}
