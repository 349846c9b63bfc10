//! Users with addresses. Nodes do not parse key material, so these clients send made-up keys and ciphertext.

use super::{Federation, NETWORK};
use crate::support::Wait;
pub use crate::support::eventually;
use crate::support::messenger::{in_room, messenger_auth, request, with_peer};
use crate::support::people::{PRIVATE, to_room};
use crate::support::raw::Raw;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, Ordering};
use tim_federation::{
    Address, ClusterId, Ed25519, Ed25519Key, HostRecord, JoinProof, Network, Record as _, Signer as _,
};
use tim_wire::extension::message::{ENCRYPTED_PLACEHOLDER, KEY_EPOCH};
use tim_wire::extension::{TimNetwork, TimRequest, hosting, op};
use tim_wire::structs::business;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{
    Command, Encoding, ServerFrame, TimAck, TimAuth, TimError, TimMessage, TimReq, Token, WireStruct,
};

const SCHEME: Network<'static> = Network {
    name: NETWORK,
    verifier: &Ed25519,
};

/// A user's master key, derived from a number.
#[derive(Debug, Clone, Copy)]
pub struct Master(pub u16);

impl Master {
    pub fn key(self) -> Ed25519Key {
        let [low, high] = self.0.to_le_bytes();
        let mut seed = [low; 32];
        seed[4] ^= high;
        seed[..4].copy_from_slice(b"user");
        Ed25519Key::from_seed(&seed)
    }

    pub fn address(self) -> Address {
        Address(self.key().public_key())
    }

    /// Returns a signed host record.
    pub fn record(self, version: u64, hosts: &[ClusterId]) -> Bytes {
        let record = HostRecord {
            address: self.address(),
            version,
            hosts: hosts.to_vec(),
        };
        record.sign(SCHEME, &self.key())
    }
}

/// The session of a local account.
#[derive(Debug)]
pub struct Owner {
    pub id: String,
    pub client: Raw,
    pub cluster: ClusterId,
    port: u16,
}

impl Owner {
    /// Registers an account, and logs in once the cluster has activated federation.
    pub async fn register(net: &Federation, site: usize, name: &str) -> Self {
        let id = net[site].register(0, name).await;
        Self::log_in(net, site, (name, &id)).await
    }

    /// Logs in to an existing account.
    pub async fn log_in(net: &Federation, site: usize, (name, id): (&str, &str)) -> Self {
        let port = net[site].nodes[0].client_port;
        let mut client = Raw::messenger(port, name, Some("owner"), Encoding::Thrift).await;
        eventually("federation is active", async || {
            client.try_call(request(op::NETWORK)).await.error.is_none()
        })
        .await;
        Self {
            id: id.to_owned(),
            client,
            cluster: net.id(site),
            port,
        }
    }

    /// Returns a `joinNetwork` request with a valid proof.
    pub fn join_request(&self, master: Master, version: u64, hosts: &[ClusterId]) -> TimRequest {
        TimRequest {
            record: Some(master.record(version, hosts)),
            proof: Some(JoinProof::sign(SCHEME, self.cluster, &self.id, &master.key())),
            ..request(op::JOIN_NETWORK)
        }
    }

    pub async fn network(&mut self) -> TimNetwork {
        self.client.call(request(op::NETWORK)).await.network.unwrap()
    }

    /// Waits for a state of [`hosting`], or with `None` until hosting has ended.
    pub async fn until_state(&mut self, state: Option<&str>) {
        eventually(&format!("state {state:?}"), async || {
            self.network().await.state.as_deref() == state
        })
        .await;
    }

    /// Waits for a value of `standbyState`.
    pub async fn until_standby(&mut self, state: &str) {
        eventually(&format!("standby {state}"), async || {
            self.network().await.standby_state.as_deref() == Some(state)
        })
        .await;
    }

    pub async fn token(&mut self) -> String {
        self.client.call(request(op::ADDRESS_TOKEN)).await.token.unwrap()
    }

    /// Logs in as the address. The offline messages go to [`User::inbox`].
    pub async fn open(&mut self, device: &str) -> User {
        let token = self.token().await;
        let invitation = self.network().await.invitation;
        let (mut client, ack) = token_login(self.port, &token, device).await;
        assert!(ack.ok, "{ack:?}");
        User {
            id: ack.n.unwrap(),
            invitation: invitation.unwrap(),
            inbox: client.offline().await.into(),
            client,
        }
    }
}

/// Connects and presents a login token.
pub async fn token_login(port: u16, token: &str, device: &str) -> (Raw, TimAck) {
    let auth = TimAuth {
        name: None,
        pwd: None,
        token: Some(Token::Text(token.to_owned())),
        ..messenger_auth("", Some(device))
    };
    Raw::attempt(port, &auth).await
}

/// Registers `name`, joins with this cluster as the only host (record version 1), logs in as the device
/// "phone" and stores keys.
pub async fn join(net: &Federation, site: usize, name: &str, master: Master) -> (Owner, User) {
    let mut owner = Owner::register(net, site, name).await;
    let join = owner.join_request(master, 1, &[owner.cluster]);
    owner.client.call(join).await;
    owner.until_state(Some(hosting::ACTIVE)).await;
    let mut user = owner.open("phone").await;
    user.put_keys(&format!("record of {}", user.id), false).await;
    (owner, user)
}

/// Makes two addresses friends, and waits until both clusters know it.
pub async fn befriend(one: &mut User, other: &mut User) {
    one.client
        .call(with_peer(op::FIND_ADDRESS, &other.invitation))
        .await;
    one.client.add_friend(&other.id).await;
    other.notice(business::ADD_ROSTER).await;
    other.client.add_friend(&one.id).await;
    other.notice(business::FRIEND).await;
    one.notice(business::FRIEND).await;
}

/// Returns the made-up ciphertext of a message.
pub fn ciphertext(message: &TimMessage) -> String {
    String::from_utf8_lossy(message.data_binary.as_deref().unwrap_or_default()).into_owned()
}

/// The session of an address. Its methods take a `chat`, which is an address or a room ID.
#[derive(Debug)]
pub struct User {
    /// The address.
    pub id: String,
    pub invitation: String,
    pub client: Raw,
    /// Confirmed messages that the test has not taken yet.
    pub inbox: VecDeque<TimMessage>,
}

fn is_room(chat: &str) -> bool {
    chat.parse::<Address>().is_err()
}

/// Returns a request for the conversation with an address, or for a room.
pub fn in_chat(op: &str, chat: &str) -> TimRequest {
    if is_room(chat) {
        in_room(op, chat)
    } else {
        with_peer(op, chat)
    }
}

impl User {
    pub async fn put_keys(&mut self, record: &str, rekey: bool) {
        let update = TimRequest {
            token: self.client.call(request(op::KEYS)).await.token,
            record: Some(record.to_owned().into()),
            vault: Some("vault".into()),
            rekey: Some(rekey),
            ..request(op::PUT_KEYS)
        };
        self.client.call(update).await;
    }

    pub async fn epoch(&mut self, chat: &str) -> String {
        let keys = self.client.call(in_chat(op::CONVERSATION_KEYS, chat)).await;
        keys.epoch.unwrap()
    }

    /// Returns a message with a new client ID and the current key epoch, whose ciphertext is `text`.
    pub async fn encrypt(&mut self, chat: &str, text: &str) -> TimMessage {
        static NEXT_ID: AtomicI64 = AtomicI64::new(1);
        let base = if is_room(chat) {
            to_room(chat, NORMAL, "")
        } else {
            TimMessage::direct(chat, NORMAL)
        };
        TimMessage {
            id: Some(NEXT_ID.fetch_add(1, Ordering::Relaxed)),
            data_string: Some(ENCRYPTED_PLACEHOLDER.to_owned()),
            data_binary: Some(text.to_owned().into()),
            extend: Some([(KEY_EPOCH.to_owned(), self.epoch(chat).await)].into()),
            ..base
        }
    }

    /// Sends a message that has a client ID. Returns the `mid` of its echo, or the refusal.
    pub async fn submit(&mut self, message: &TimMessage) -> Result<i64, TimError> {
        self.client.send_struct(Command::Message, message).await;
        let encoding = self.client.encoding;
        let refusal = |frame: &ServerFrame| {
            let ack = TimAck::decode_payload(&frame.payload, encoding).ok()?;
            let fits = frame.command() == Some(Command::Ack) && ack.tim_type == Command::Message.tim_type();
            ack.error.filter(|_| fits)
        };
        loop {
            let fits =
                |frame: &ServerFrame| frame.command() == Some(Command::Message) || refusal(frame).is_some();
            let frame = self.client.frame_where(fits).await;
            if let Some(error) = refusal(&frame) {
                return Err(error);
            }
            if let Some(sync_id) = frame.sync_id {
                self.client.confirm(sync_id).await;
            }
            let received = TimMessage::decode_payload(&frame.payload, encoding).unwrap();
            if received.id == message.id {
                return Ok(received.mid.unwrap());
            }
            self.inbox.push_back(received);
        }
    }

    /// Sends `text` as ciphertext, again after a stale key epoch. Returns its `mid`.
    pub async fn send(&mut self, chat: &str, text: &str) -> i64 {
        let mut wait = Wait::start();
        loop {
            let message = self.encrypt(chat, text).await;
            match self.submit(&message).await {
                Ok(mid) => return mid,
                Err(error) => {
                    let is_stale = error
                        .info
                        .as_ref()
                        .is_some_and(|info| info.starts_with("TIM-P118"));
                    assert!(is_stale && wait.continues(), "{error:?}");
                }
            }
        }
    }

    /// Returns the first message that fits. Others stay in the inbox.
    pub async fn message_where(&mut self, fits: impl Fn(&TimMessage) -> bool) -> TimMessage {
        loop {
            if let Some(index) = self.inbox.iter().position(&fits) {
                return self.inbox.remove(index).unwrap();
            }
            let message = self.client.message().await;
            self.inbox.push_back(message);
        }
    }

    /// Returns the next ordinary message.
    pub async fn receive(&mut self) -> TimMessage {
        self.message_where(|message| message.od_type == NORMAL).await
    }

    /// Returns the next notice of a [`business`] type.
    pub async fn notice(&mut self, business_type: i32) -> TimMessage {
        self.message_where(|message| message.bn_type == Some(business_type))
            .await
    }

    /// Returns the ciphertexts of up to 100 messages, in the order of the `history` response.
    pub async fn history(&mut self, chat: &str) -> Vec<String> {
        let page = TimRequest {
            limit: Some(100),
            ..in_chat(op::HISTORY, chat)
        };
        let items = self.client.call(page).await.messages.unwrap_or_default();
        items.iter().map(|item| ciphertext(&item.message)).collect()
    }

    /// Sends command 41 and returns its first acknowledgement.
    pub async fn business(&mut self, rtype: i32, node: &str, other: Option<&str>) -> TimAck {
        let request = TimReq {
            rtype: Some(rtype),
            node: Some(node.to_owned()),
            node2: other.map(str::to_owned),
            req_int: (rtype == business::NEW_ROOM).then_some(PRIVATE),
            req_str: Some(String::new()),
            ..TimReq::default()
        };
        self.client.send_struct(Command::Business, &request).await;
        // A failed room operation is acknowledged a second time, without its type.
        loop {
            let ack = self.client.ack(Command::Business).await;
            if ack.t == Some(i64::from(rtype)) {
                return ack;
            }
        }
    }

    /// Creates a private room and returns its ID.
    pub async fn create_room(&mut self) -> String {
        let ack = self.business(business::NEW_ROOM, "topic", None).await;
        assert!(ack.ok, "{ack:?}");
        ack.n.unwrap()
    }

    /// Adds a friend to a room, and waits until the friend is notified.
    pub async fn pull(&mut self, room: &str, friend: &mut Self) {
        let ack = self.business(business::PULL_ROOM, room, Some(&friend.id)).await;
        assert!(ack.ok, "{ack:?}");
        friend.notice(business::PULL_ROOM).await;
    }
}

#[track_caller]
pub fn assert_error(error: Option<TimError>, text: &str) {
    let error = error.unwrap();
    assert!(error.info.as_ref().unwrap().contains(text), "{error:?}");
}

/// Adds the cluster `second` as a standby of an address that only `first` hosts, under the local account
/// `name`.
pub async fn add_standby(
    net: &Federation,
    (first, second): (usize, usize),
    name: &str,
    master: Master,
) -> Owner {
    let mut standby = Owner::register(net, second, name).await;
    let join = standby.join_request(master, 2, &[net.id(first), net.id(second)]);
    standby.client.call(join).await;
    standby.until_state(Some(hosting::ACTIVE)).await;
    standby
}

/// Like [`join`], with a partner as the standby. It does not wait for that.
pub async fn join_with_standby(
    net: &Federation,
    (site, partner): (usize, usize),
    name: &str,
    master: Master,
) -> (Owner, User) {
    let mut owner = Owner::register(net, site, name).await;
    let join = TimRequest {
        with_standby: Some(true),
        ..owner.join_request(master, 1, &[owner.cluster, net.id(partner)])
    };
    owner.client.call(join).await;
    owner.until_state(Some(hosting::ACTIVE)).await;
    let mut user = owner.open("phone").await;
    user.put_keys(&format!("record of {}", user.id), false).await;
    (owner, user)
}
