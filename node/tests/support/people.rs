//! Named accounts with sessions, for tests of rooms.

use super::TestCluster;
use super::person::{nodes_query, room_change};
use super::raw::Raw;
use std::collections::BTreeMap;
use tim_wire::structs::{business, message_kind, node_kind};
use tim_wire::{Command, Encoding, TimAck, TimMessage, TimNodes, TimReq, TimRoomBean};

pub const PRIVATE: i64 = 1;
pub const OPEN: i64 = 2;

/// Accounts of a cluster and their sessions, spread over its nodes.
pub struct People {
    pub cluster: TestCluster,
    pub ids: BTreeMap<&'static str, String>,
    pub sessions: BTreeMap<&'static str, Raw>,
}

impl People {
    /// Starts a [steady](TestCluster::steady) cluster, and logs these accounts in.
    pub async fn online(nodes: usize, names: &[&'static str]) -> Self {
        let mut cluster = TestCluster::prepare(nodes, &["d0", "d1"]).steady();
        cluster.run_all().await;
        Self::online_at(cluster, names).await
    }

    pub async fn online_at(cluster: TestCluster, names: &[&'static str]) -> Self {
        let mut people = Self {
            cluster,
            ids: BTreeMap::new(),
            sessions: BTreeMap::new(),
        };
        for name in names {
            let id = people.cluster.register(0, name).await;
            people.ids.insert(name, id);
            people.log_in(name).await;
        }
        people
    }

    /// Logs an account in, and returns its offline messages. Accounts are spread over the nodes in name
    /// order, and every second one uses JSON.
    pub async fn log_in(&mut self, name: &'static str) -> Vec<TimMessage> {
        let place = self.ids.keys().position(|known| *known == name).unwrap();
        let node = place % self.cluster.nodes.len();
        let mut session = Raw::connect(self.cluster.nodes[node].client_port).await;
        if place % 2 == 1 {
            session.encoding = Encoding::Json;
        }
        session.login(name, "secret").await;
        let missed = session.offline().await;
        self.sessions.insert(name, session);
        missed
    }

    pub async fn log_out(&mut self, name: &str) {
        self.sessions.remove(name).unwrap().close().await;
    }

    pub fn id(&self, name: &str) -> String {
        self.ids[name].clone()
    }

    pub fn at(&mut self, name: &str) -> &mut Raw {
        self.sessions.get_mut(name).unwrap()
    }

    pub async fn room(&mut self, founder: &str, kind: i64) -> String {
        self.at(founder).new_room(kind, &[]).await
    }

    pub async fn ask(&mut self, who: &str, rtype: i32, room: &str, other: Option<&str>) {
        let other = other.map(|name| self.ids.get(name).cloned().unwrap_or_else(|| name.to_owned()));
        let request = TimReq {
            rtype: Some(rtype),
            node: Some(room.to_owned()),
            node2: other,
            req_str: Some("please".to_owned()),
            ..TimReq::default()
        };
        self.at(who).send_struct(Command::Business, &request).await;
    }

    /// Sends command 41, and asserts that it succeeds.
    pub async fn done(&mut self, who: &str, rtype: i32, room: &str, other: Option<&str>) {
        self.ask(who, rtype, room, other).await;
        let other = other.map(|name| self.id(name));
        let ack = self.at(who).ack(Command::Business).await;
        assert!(ack.ok, "{who} {rtype}: {ack:?}");
        assert_eq!(
            (ack.t, ack.n.as_deref(), ack.n2),
            (Some(i64::from(rtype)), Some(room), other)
        );
    }

    pub async fn join(&mut self, who: &str, room: &str) {
        self.ask(who, business::ADD_ROOM, room, None).await;
        self.at(who).notice(business::PASS_ROOM).await;
    }

    pub async fn say(&mut self, who: &str, room: &str, text: &str) {
        self.at(who).say_in(room, text).await;
    }

    /// Returns and confirms the next message, which must be a room message.
    pub async fn hears(&mut self, who: &str) -> TimMessage {
        let message = self.at(who).message().await;
        assert_eq!(message.ms_type, message_kind::ROOM, "{who}: {message:?}");
        message
    }

    pub async fn all_hear(&mut self, names: &[&str], text: &str) -> i64 {
        let mut mids = Vec::new();
        for name in names {
            let heard = self.hears(name).await;
            assert_eq!(heard.data_string.as_deref(), Some(text), "{name}");
            mids.push(heard.mid.unwrap());
        }
        assert!(mids.windows(2).all(|pair| pair[0] == pair[1]), "{mids:?}");
        mids[0]
    }

    /// Requests a list. Returns `None` if it is empty, in which case the node sends no response.
    pub async fn list(&mut self, who: &str, rtype: i32, room: Option<&str>) -> Option<TimNodes> {
        self.at(who).asks(rtype, room.unwrap_or_default()).await;
        self.at(who).nodes_if_any().await
    }

    pub async fn info(&mut self, who: &str, room: &str) -> Option<TimRoomBean> {
        let found = self
            .at(who)
            .query(&nodes_query(node_kind::ROOM_INFO, &[room]))
            .await;
        assert_eq!(found.ntype, node_kind::ROOM_INFO);
        found.roommap.unwrap_or_default().remove(room)
    }

    pub async fn modify(&mut self, who: &str, room: &str, bean: TimRoomBean) -> TimAck {
        self.at(who)
            .ack_of(Command::Nodes, &room_change(room, bean))
            .await
    }

    /// Asserts that no frame arrives before the response to a ping.
    pub async fn hears_nothing(&mut self, who: &str) {
        let client = self.at(who);
        let ping = tim_wire::frame::empty_client_frame(Command::Ping, client.encoding);
        client.send(ping).await;
        let next = client.frame_where(|_| true).await;
        assert_eq!(next.command(), Some(Command::Ping), "{who}: {next:?}");
    }
}

pub fn to_room(room: &str, od_type: i8, text: &str) -> TimMessage {
    TimMessage {
        data_string: Some(text.to_owned()),
        ..TimMessage::to_room(room, od_type)
    }
}
