//! The test user: an account with a session, and the requests and messages that most tests need.

use super::TestCluster;
use super::people::to_room;
use super::raw::{self, Raw};
use std::ops::{Deref, DerefMut};
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::frame::empty_client_frame;
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{
    Command, ServerFrame, TimAck, TimAuth, TimMessage, TimNodes, TimPresence, TimReq, TimRoomBean,
    TimUserBean, Token, WireStruct,
};

/// `TimReq.rtype` of the history with an account.
pub const DIRECT_HISTORY: i32 = 1;
/// `TimReq.rtype` of the history of a room.
pub const ROOM_HISTORY: i32 = 2;

/// An account with a session. It dereferences to its connection, which has every method that needs no account
/// ID.
#[derive(Debug)]
pub struct Person {
    pub id: String,
    pub raw: Raw,
}

impl Deref for Person {
    type Target = Raw;

    fn deref(&self) -> &Raw {
        &self.raw
    }
}

impl DerefMut for Person {
    fn deref_mut(&mut self) -> &mut Raw {
        &mut self.raw
    }
}

impl Person {
    /// Makes two accounts friends, and waits until both are notified.
    pub async fn befriend(&mut self, other: &mut Self) {
        befriend((&mut self.raw, &self.id), (&mut other.raw, &other.id)).await;
    }

    pub async fn close(self) {
        self.raw.close().await;
    }
}

/// As [`Person::befriend`], for two connections with their account IDs.
pub async fn befriend((one, one_id): (&mut Raw, &str), (other, other_id): (&mut Raw, &str)) {
    one.add_friend(other_id).await;
    other.notice(business::ADD_ROSTER).await;
    other.add_friend(one_id).await;
    one.notice(business::FRIEND).await;
    other.notice(business::FRIEND).await;
}

impl TestCluster {
    /// Registers an account on a node, and logs it in there. It does not request the offline messages.
    pub async fn person(&self, index: usize, name: &str) -> Person {
        let id = self.register(index, name).await;
        self.person_with_id(index, name, &id).await
    }

    /// As [`Self::person`], for an account that is registered already.
    pub async fn person_with_id(&self, index: usize, name: &str, id: &str) -> Person {
        let id = id.to_owned();
        let raw = self.login(index, name).await;
        Person { id, raw }
    }

    /// Sends a login to a node. Returns the session, or the error code.
    pub async fn try_login(&self, index: usize, auth: &TimAuth) -> Result<Raw, i32> {
        let (client, ack) = Raw::attempt(self.port(index), auth).await;
        code(&ack).map_or(Ok(client), Err)
    }
}

impl Raw {
    /// Connects and sends a login. Returns the connection and the result of [`Self::login_answer`].
    pub async fn attempt(port: u16, auth: &TimAuth) -> (Self, TimAck) {
        let mut client = Self::connect(port).await;
        client.send_struct(Command::Auth, auth).await;
        let ack = client.login_answer().await;
        (client, ack)
    }

    /// Connects and sends a login that must succeed.
    pub async fn logged_in(port: u16, auth: &TimAuth) -> Self {
        let mut client = Self::connect(port).await;
        client.accepted(Command::Auth, auth).await;
        client
    }

    /// Waits for a forced logout and the end of the connection.
    pub async fn logged_out(&mut self) {
        let ack = self.ack(Command::Logout).await;
        assert_eq!((ack.ok, ack.tim_type, ack.error), (true, 20, None));
        assert_eq!(self.closed().await, Some(1008));
    }

    /// Sends a request, and returns the next ack of its command.
    pub async fn ack_of(&mut self, command: Command, payload: &impl WireStruct) -> TimAck {
        self.send_struct(command, payload).await;
        self.ack(command).await
    }

    /// As [`Self::ack_of`], for a request that must succeed.
    pub async fn accepted(&mut self, command: Command, payload: &impl WireStruct) -> TimAck {
        let ack = self.ack_of(command, payload).await;
        assert!(ack.ok, "{ack:?}");
        ack
    }

    /// Sends a request that must fail, and returns the error code after the checks of [`refusal`].
    pub async fn is_refused(&mut self, command: Command, payload: &impl WireStruct) -> i32 {
        refusal(&self.ack_of(command, payload).await)
    }

    /// Returns the code of the next ack of a command, which must be an error.
    pub async fn error_code(&mut self, command: Command) -> i32 {
        code(&self.ack(command).await).expect("an error")
    }

    /// Asserts that no frame of a command arrives before the response to a ping.
    pub async fn has_nothing_of(&mut self, command: Command) {
        assert_eq!(self.frame_before_ping(command).await, None);
    }

    /// Sends a ping, and returns the first frame of a command that precedes its response.
    async fn frame_before_ping(&mut self, command: Command) -> Option<ServerFrame> {
        self.send(empty_client_frame(Command::Ping, self.encoding)).await;
        let commands = [Some(command), Some(Command::Ping)];
        let frame = self
            .frame_where(|frame| commands.contains(&frame.command()))
            .await;
        if frame.command() == Some(Command::Ping) {
            return None;
        }
        self.frame(Command::Ping).await;
        Some(frame)
    }

    /// Returns the text of the next message.
    pub async fn text(&mut self) -> String {
        self.message().await.data_string.expect("a message with a text")
    }

    /// Confirms and skips messages up to one that fits, and returns it.
    pub async fn skip_to(&mut self, fits: impl Fn(&TimMessage) -> bool) -> TimMessage {
        loop {
            let message = self.message().await;
            if fits(&message) {
                return message;
            }
        }
    }

    /// Confirms and skips messages up to one with this text, and returns it.
    pub async fn skip_to_text(&mut self, text: &str) -> TimMessage {
        self.skip_to(|message| message.data_string.as_deref() == Some(text))
            .await
    }

    /// Sends a text, and returns the `mid` of its echo, which must be the next message.
    pub async fn says(&mut self, to: &str, text: &str) -> i64 {
        self.say(to, text).await;
        self.next_echo(text).await
    }

    /// As [`Self::says`], in a room.
    pub async fn says_in(&mut self, room: &str, text: &str) -> i64 {
        self.say_in(room, text).await;
        self.next_echo(text).await
    }

    async fn next_echo(&mut self, text: &str) -> i64 {
        let echo = self.message().await;
        assert_eq!(echo.data_string.as_deref(), Some(text));
        echo.mid.unwrap()
    }

    pub async fn say_in(&mut self, room: &str, text: &str) {
        self.send_struct(Command::Message, &to_room(room, operation::NORMAL, text))
            .await;
    }

    /// Sends a message, and skips others up to its echo: the next one with the same operation, text and
    /// file. A new session can first receive earlier messages again.
    pub async fn echo_of(&mut self, sent: &TimMessage) -> TimMessage {
        self.send_struct(Command::Message, sent).await;
        let key = |message: &TimMessage| {
            // The echo of a revocation drops an empty text.
            let text = message.data_string.clone().unwrap_or_default();
            let file = message.extend.as_ref().and_then(|extend| extend.get(ATTACHMENT));
            (message.od_type, text, file.cloned())
        };
        self.skip_to(|echo| key(echo) == key(sent)).await
    }

    /// As [`Self::echo_of`], for a direct text message.
    pub async fn send_text(&mut self, to: &str, text: &str) -> TimMessage {
        self.echo_of(&direct(to, operation::NORMAL, None, text)).await
    }

    /// As [`Self::echo_of`], for a text message in a room.
    pub async fn send_text_in(&mut self, room: &str, text: &str) -> TimMessage {
        self.echo_of(&to_room(room, operation::NORMAL, text)).await
    }

    /// Revokes a direct message, and skips others up to the echo.
    pub async fn revoke(&mut self, peer: &str, mid: i64) {
        self.echo_of(&direct(peer, operation::REVOKE, Some(mid), ""))
            .await;
    }

    /// Fetches and confirms all offline messages, and returns their texts.
    pub async fn offline_texts(&mut self) -> Vec<String> {
        texts(self.offline().await)
    }

    /// Returns the newest `count` messages of a conversation, newest first.
    pub async fn newest(&mut self, rtype: i32, of: &str, count: i64) -> Vec<TimMessage> {
        self.pull(&history(rtype, of, 0, count)).await
    }

    /// Returns the `mid`s of the newest messages with another account.
    pub async fn history_with(&mut self, other: &str) -> Vec<i64> {
        numbers(&self.newest(DIRECT_HISTORY, other, 50).await)
    }

    /// Returns the next presence.
    pub async fn presence(&mut self) -> TimPresence {
        self.unconfirmable(Command::Presence).await
    }

    /// Returns the next list, or the next profiles or room details.
    pub async fn nodes(&mut self) -> TimNodes {
        self.unconfirmable(Command::Nodes).await
    }

    /// Decodes the next frame of a command, which must have no sync ID.
    async fn unconfirmable<T: WireStruct>(&mut self, command: Command) -> T {
        let frame = self.frame(command).await;
        assert_eq!(frame.sync_id, None);
        T::decode_payload(&frame.payload, self.encoding).unwrap()
    }

    /// Sends a query for profiles or room details, and returns the first frame of the response.
    pub async fn query(&mut self, query: &TimNodes) -> TimNodes {
        self.send_struct(Command::Nodes, query).await;
        self.nodes().await
    }

    /// As [`Self::nodes`], for a list that may be empty. The node sends no response then.
    pub async fn nodes_if_any(&mut self) -> Option<TimNodes> {
        let frame = self.frame_before_ping(Command::Nodes).await?;
        Some(TimNodes::decode_payload(&frame.payload, self.encoding).unwrap())
    }

    /// Requests a list of accounts or rooms, which may be empty.
    pub async fn list(&mut self, rtype: i32, node: &str) -> Vec<String> {
        self.asks(rtype, node).await;
        self.nodes_if_any()
            .await
            .map_or(Vec::new(), |nodes| nodes.nodelist.unwrap())
    }

    /// Sends command 41. An empty `node` is left out.
    pub async fn asks(&mut self, rtype: i32, node: &str) {
        self.send_struct(Command::Business, &business_request(rtype, node, None))
            .await;
    }

    /// Sends command 41, which must succeed.
    pub async fn performs(&mut self, rtype: i32, node: &str, other: Option<&str>) -> TimAck {
        self.accepted(Command::Business, &business_request(rtype, node, other))
            .await
    }

    /// Creates a room with the topic `topic`, adds these members, and returns its ID.
    pub async fn new_room(&mut self, kind: i64, members: &[&str]) -> String {
        let request = TimReq {
            req_int: Some(kind),
            ..business_request(business::NEW_ROOM, "topic", None)
        };
        let ack = self.accepted(Command::Business, &request).await;
        assert_eq!(ack.t, Some(business::NEW_ROOM.into()));
        let room = ack.n.unwrap();
        for member in members {
            self.performs(business::PULL_ROOM, &room, Some(member)).await;
        }
        room
    }

    pub async fn change_password(&mut self, old: &str, new: &str) {
        self.accepted(Command::Business, &password_change(Some(old), Some(new)))
            .await;
    }
}

/// Returns a login with only a token.
pub fn by_token(token: Token) -> TimAuth {
    TimAuth {
        token: Some(token),
        ..TimAuth::default()
    }
}

/// Returns a login with the password `secret` and a device class.
pub fn of_class(name: &str, class: i8) -> TimAuth {
    TimAuth {
        termtyp: Some(class),
        ..raw::auth(name, "secret")
    }
}

/// Returns a direct message. An empty `text` is left out.
pub fn direct(to: &str, od_type: i8, mid: Option<i64>, text: &str) -> TimMessage {
    TimMessage {
        mid,
        data_string: (!text.is_empty()).then(|| text.to_owned()),
        ..TimMessage::direct(to, od_type)
    }
}

/// Returns a request of command 41. An empty `node` is left out.
pub fn business_request(rtype: i32, node: &str, other: Option<&str>) -> TimReq {
    TimReq {
        rtype: Some(rtype),
        node: (!node.is_empty()).then(|| node.to_owned()),
        node2: other.map(str::to_owned),
        ..TimReq::default()
    }
}

pub fn password_change(old: Option<&str>, new: Option<&str>) -> TimReq {
    TimReq {
        req_str: old.map(str::to_owned),
        req_str2: new.map(str::to_owned),
        ..business_request(business::MODIFY_AUTH, "", None)
    }
}

/// Returns a request for `count` messages, backwards from the `mid` `number`, or with 0 from the newest.
pub fn history(rtype: i32, of: &str, number: i64, count: i64) -> TimReq {
    TimReq {
        req_int: Some(number),
        req_int2: Some(count),
        ..business_request(rtype, of, None)
    }
}

/// Returns a query for profiles or room details.
pub fn nodes_query(ntype: i32, ids: &[&str]) -> TimNodes {
    TimNodes {
        ntype,
        nodelist: Some(ids.iter().map(|id| (*id).to_owned()).collect()),
        ..TimNodes::default()
    }
}

pub fn profile_change(profile: TimUserBean) -> TimNodes {
    TimNodes {
        ntype: node_kind::MODIFY_USER,
        usermap: Some([(String::new(), profile)].into()),
        ..TimNodes::default()
    }
}

pub fn room_change(room: &str, details: TimRoomBean) -> TimNodes {
    TimNodes {
        ntype: node_kind::MODIFY_ROOM,
        roommap: Some([(room.to_owned(), details)].into()),
        ..TimNodes::default()
    }
}

pub fn texts(messages: impl IntoIterator<Item = TimMessage>) -> Vec<String> {
    messages
        .into_iter()
        .filter_map(|message| message.data_string)
        .collect()
}

pub fn numbers(messages: &[TimMessage]) -> Vec<i64> {
    messages.iter().filter_map(|message| message.mid).collect()
}

/// Returns an ack's error code, if it has an error.
pub fn code(ack: &TimAck) -> Option<i32> {
    ack.error.as_ref().map(|error| error.code.unwrap())
}

/// Returns the code of an error, which must have a text. The text of error 4104 must begin with a code for
/// `tim explain`, and name the invalid field if there is one.
pub fn refusal(ack: &TimAck) -> i32 {
    const PARAMETERS: i32 = 4104;
    assert!(!ack.ok, "{ack:?}");
    let error = ack.error.as_ref().unwrap();
    let code = error.code.unwrap();
    let info = error.info.as_deref().unwrap_or_default();
    let is_exact = match info.strip_prefix(tim_catalogue::protocol::INVALID_FIELD.code) {
        Some(text) => text.split_once(':').is_some_and(|(field, _)| field.contains('.')),
        None => info.starts_with("TIM-"),
    };
    assert!(!info.is_empty() && (code != PARAMETERS || is_exact), "{ack:?}");
    code
}
