//! The server API of tim 2.1, called through the `thrift` crate, which is independent of the node's codec.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::Wait;
use crate::support::administered::Administered;
use crate::support::person::of_class;
use crate::support::raw::Raw;
use crate::support::thrift_client::{ThriftClient, Value, only, texts};
use std::time::Duration;
use tim_wire::{Command, ConnectionId, TimAck, TimAuth, TimStream, Token, WireStruct};

const DOMAIN: &str = "tlnet.top";

struct Served {
    it: Administered,
    ports: Vec<u16>,
}

impl Served {
    async fn start(nodes: usize, more: &str) -> Self {
        Self::start_with(nodes, more, "").await
    }

    async fn start_with(nodes: usize, more: &str, lines: &str) -> Self {
        let lines = format!("enabled = true\n{lines}");
        let it = Administered::start_with_server_api(nodes, more, &lines).await;
        let ports = it.cluster.nodes.iter().map(|node| node.server_api_port).collect();
        Self { it, ports }
    }

    fn client(&self, node: usize) -> ThriftClient {
        ThriftClient::authenticated(self.ports[node])
    }
}

fn named(ack: &Value) -> String {
    ack.text(5).unwrap().to_owned()
}

/// Returns the connection ID as a backend decodes it from a login's ack.
fn connection_of(login: &TimAck) -> i64 {
    let id: ConnectionId = login.n2.as_deref().unwrap().parse().unwrap();
    id.0.cast_signed()
}

/// Registers an account through the API, and returns its ID.
fn register(client: &mut ThriftClient, name: &str) -> String {
    let bean = vec![(1, name.into()), (2, "secret".into()), (3, DOMAIN.into())];
    named(&client.done("Register", only(bean)))
}

#[tim_macros::scenario]
async fn unauthenticated_connection_can_only_ping() {
    let served = Served::start(1, "").await;
    let mut client = ThriftClient::connect(served.ports[0]);
    client.done("Ping", Value::Struct(Vec::new()));
    let wrong = client.auth("console", "wrong");
    assert_eq!(wrong.field(3), Some(&Value::I32(4105)));
    assert_eq!(client.refused("LeaveRoom", texts(&["a", "", "b"])), 4105);
    assert!(
        client.try_call("Ping", &Value::Struct(Vec::new())).is_err(),
        "closed"
    );
    let mut client = ThriftClient::connect(served.ports[0]);
    let refused = client.call("Roster", texts(&["a", ""])).unwrap_err();
    assert!(refused.starts_with("4105"), "{refused}");
    let mut client = served.client(0);
    let unknown = client.call("Nothing", texts(&[])).unwrap_err();
    assert!(unknown.contains("unknown method Nothing"), "{unknown}");
    client.done("Ping", Value::Struct(Vec::new()));
    assert!(
        served
            .it
            .cluster
            .log(0)
            .lines()
            .all(|line| !line.contains("let me in"))
    );
}

#[tim_macros::scenario]
async fn failed_authentications_are_rate_limited_by_address() {
    let served = Served::start(1, "failed_authentications_per_address_per_minute = 2").await;
    let mut client = ThriftClient::connect(served.ports[0]);
    let mut codes = Vec::new();
    for _ in 0..3 {
        let Some(Value::I32(code)) = client.auth("console", "wrong").field(3).cloned() else {
            panic!("no code");
        };
        codes.push(code);
    }
    assert_eq!(codes, [4105, 4105, 5104]);
}

#[tim_macros::scenario]
async fn idle_and_excess_connections_are_closed() {
    use tokio::io::AsyncReadExt as _;
    let served = Served::start_with(1, "", "idle_timeout_millis = 5000\nconnections_max = 1").await;
    let port = served.ports[0];
    let mut silent = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let mut second = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let mut bytes = Vec::new();
    second.read_to_end(&mut bytes).await.unwrap();
    let closed = tokio::time::timeout(Duration::from_secs(20), silent.read_to_end(&mut bytes));
    closed.await.unwrap().unwrap();
    assert!(bytes.is_empty());
    // The slot becomes free shortly after the connection has ended.
    let mut wait = Wait::start();
    while !ThriftClient::is_served(port) {
        assert!(wait.continues(), "the connection slot is not freed");
    }
}

#[tim_macros::scenario]
async fn accounts_are_created_changed_and_logged_in_by_token() {
    let served = Served::start(1, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let again = vec![(1, "alice".into()), (2, "x".into()), (3, DOMAIN.into())];
    assert_eq!(client.refused("Register", only(again)), 4101);
    let by = |kind: i8, name: &str, password: &str| {
        let bean = vec![
            (1, name.into()),
            (2, password.into()),
            (3, DOMAIN.into()),
            (4, Value::I8(kind)),
        ];
        only(bean)
    };
    assert_eq!(client.refused("Token", by(0, "alice", "wrong")), 4102);
    assert_eq!(client.refused("Token", by(1, "nobody", "")), 4106);
    assert_eq!(client.refused("Token", by(9, "alice", "")), 4104);
    for (kind, name, password) in [(0, "alice", "secret"), (1, "alice", ""), (2, &*alice, "")] {
        // tim 2.1 clients also send the name from the token request.
        for said in [None, Some(name)] {
            let made = client.done("Token", by(kind, name, password));
            assert_eq!(
                (made.field(2), named(&made)),
                (Some(&Value::I8(15)), alice.clone())
            );
            let mut session = Raw::connect(served.it.cluster.port(0)).await;
            let auth = TimAuth {
                name: said.map(str::to_owned),
                domain: said.map(|_| DOMAIN.to_owned()),
                token: Some(Token::Text(made.text(7).unwrap().to_owned())),
                ..TimAuth::default()
            };
            let ack = session.ack_of(Command::Auth, &auth).await;
            assert!(ack.ok, "{kind} {said:?}: {ack:?}");
            session.close().await;
        }
    }
    let change = |old: &str, new: &str| texts(&[&alice, old, new, DOMAIN]);
    assert_eq!(client.refused("ModifyPwd", change("wrong", "new")), 4112);
    client.done("ModifyPwd", change("secret", "new"));
    client.done("ModifyPwd", change("", "newer"));
    client.done("Token", by(0, "alice", "newer"));
    let profile = Value::Struct(vec![(1, "Alice".into()), (2, "Al".into())]);
    client.done("ModifyUserInfo", only(vec![(1, (&alice).into()), (2, profile)]));
    let path = format!("/accounts/{alice}/profile");
    let (_, shown) = served.it.get(0, &path).await;
    assert_eq!(shown["nickname"], serde_json::json!("Al"));
    let log = served.it.cluster.log(0);
    let audited = log.lines().find(|line| line.contains("change_password")).unwrap();
    assert!(audited.contains("administrator=\"console\""), "{audited}");
}

#[tim_macros::scenario]
async fn online_list_and_blocks_cover_all_nodes() {
    let served = Served::start(3, "").await;
    let mut client = served.client(0);
    let mut accounts = Vec::new();
    let mut sessions = Vec::new();
    for (node, name) in ["alice", "bob", "carol"].into_iter().enumerate() {
        accounts.push(register(&mut client, name));
        sessions.push(served.it.cluster.login(node, name).await);
    }
    let page = |index, limit| only(vec![(1, Value::I64(index)), (2, Value::I64(limit))]);
    let mut seen = Vec::new();
    for index in 0..3 {
        let listed = client.call("OnlineUser", page(index, 1)).unwrap();
        assert_eq!(listed.field(2), Some(&Value::I64(3)), "{listed:?}");
        let Some(Value::List(tids)) = listed.field(1) else {
            panic!("no list");
        };
        let device = (tids[0].text(2), tids[0].text(3), tids[0].field(4));
        assert_eq!(device, (Some(DOMAIN), Some("android"), Some(&Value::I8(1))));
        seen.push(tids[0].text(1).unwrap().to_owned());
    }
    seen.sort();
    accounts.sort();
    assert_eq!(seen, accounts);
    let block = |seconds| {
        let nodes = accounts.iter().map(Value::from).collect();
        only(vec![(1, Value::List(nodes)), (2, Value::I64(seconds))])
    };
    client.done("SysBlockUser", block(0));
    for (node, session) in sessions.iter_mut().enumerate() {
        assert!(session.ack(Command::Logout).await.ok);
        let name = ["alice", "bob", "carol"][node];
        *session = served.it.cluster.login(node, name).await;
    }
    client.done("SysBlockUser", block(600));
    for session in &mut sessions {
        assert!(session.ack(Command::Logout).await.ok);
    }
    let listed = client.call("SysBlockList", Value::Struct(Vec::new())).unwrap();
    assert!(
        matches!(listed.field(1), Some(Value::Map(pairs)) if pairs.len() == 3),
        "{listed:?}"
    );
    client.done("SysBlockUser", block(-1));
    let listed = client.call("SysBlockList", Value::Struct(Vec::new())).unwrap();
    assert!(
        matches!(listed.field(1), Some(Value::Map(pairs)) if pairs.is_empty()),
        "{listed:?}"
    );
}

#[tim_macros::scenario]
async fn unknown_account_does_not_stop_a_bulk_block() {
    let served = Served::start(1, "").await;
    let mut client = served.client(0);
    let mallory = register(&mut client, "mallory");
    let nodes = Value::List(vec!["ghost".into(), (&mallory).into()]);
    let block = only(vec![(1, nodes), (2, Value::I64(600))]);
    let ack = client.call("SysBlockUser", block).unwrap();
    assert_eq!(ack.field(3), Some(&Value::I32(4106)), "{ack:?}");
    let told = ack.text(7).unwrap();
    assert!(told.contains("ghost; 1 of 2 accounts were blocked"), "{told}");
    let listed = client.call("SysBlockList", Value::Struct(Vec::new())).unwrap();
    let Some(Value::Map(blocked)) = listed.field(1) else {
        panic!("no list: {listed:?}");
    };
    let blocked: Vec<_> = blocked.iter().map(|(account, _)| account).collect();
    assert_eq!(blocked, [&Value::from(&mallory)]);
}

#[tim_macros::scenario]
async fn messages_and_presence_reach_accounts_on_other_nodes() {
    let served = Served::start(3, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let bob = register(&mut client, "bob");
    let mut of_alice = Raw::connect(served.it.cluster.port(1)).await;
    let login = of_alice.login("alice", "secret").await;
    let mut of_bob = served.it.cluster.login(2, "bob").await;
    let message = |more: Vec<(i16, Value)>| {
        let mut fields = vec![(1, Value::I8(2)), (2, Value::I8(1))];
        fields.extend(more);
        Value::Struct(fields)
    };
    let both = Value::List(vec![(&alice).into(), (&bob).into()]);
    let told = message(vec![(3, Value::I64(7)), (11, "from the system".into())]);
    client.done("TimMessageBroadcast", only(vec![(1, both.clone()), (2, told)]));
    for session in [&mut of_alice, &mut of_bob] {
        let heard = session.message().await;
        assert_eq!((heard.ms_type, heard.id), (1, Some(7)));
        assert_eq!(heard.data_string.as_deref(), Some("from the system"));
    }
    let presence = Value::Struct(vec![(3, Value::I8(1)), (4, (&alice).into()), (8, "here".into())]);
    client.done("TimPresenceBroadcast", only(vec![(1, both), (2, presence)]));
    for session in [&mut of_alice, &mut of_bob] {
        let frame = session.frame(Command::Presence).await;
        let heard =
            tim_wire::TimPresence::decode_payload(&frame.payload, tim_wire::Encoding::Thrift).unwrap();
        assert_eq!(heard.from_tid.unwrap().node, alice);
        assert_eq!(heard.status.as_deref(), Some("here"));
    }
    for (one, other) in [(&alice, &bob), (&bob, &alice)] {
        client.done("Addroster", texts(&[one, DOMAIN, other, "hi"]));
    }
    of_bob.notice(4).await;
    of_alice.notice(5).await;
    of_bob.notice(5).await;
    let connection = connection_of(&login);
    let said = message(vec![(7, (&bob).into()), (11, "by proxy".into())]);
    let proxied = vec![(1, Value::I64(connection)), (2, said)];
    client.done("ProxyMessage", only(proxied.clone()));
    let heard = of_bob.message().await;
    assert_eq!(heard.from_node(), Some(alice.as_str()));
    assert_eq!(heard.data_string.as_deref(), Some("by proxy"));
    let nobody = vec![(1, Value::I64(1)), proxied[1].clone()];
    assert_eq!(client.refused("ProxyMessage", only(nobody)), 4106);
    let again = message(vec![(7, (&bob).into()), (11, "once more".into())]);
    client.done("ProxyMessage", only(vec![proxied[0].clone(), (2, again)]));
    of_bob.message().await;
    let mut pulled = |mid: i64, time_ns: i64, limit: i64| {
        let mut arguments = texts(&[&alice, DOMAIN, &bob]);
        if let Value::Struct(fields) = &mut arguments {
            fields.extend([(4, mid), (5, time_ns), (6, limit)].map(|(id, number)| (id, Value::I64(number))));
        }
        let history = client.call("PullUserMessage", arguments).unwrap();
        let Some(Value::List(messages)) = history.field(3) else {
            panic!("no list: {history:?}");
        };
        let sender = Some(alice.as_str());
        assert!(messages.iter().all(|message| message.text(6) == sender));
        let texts = messages
            .iter()
            .map(|message| message.text(11).unwrap().to_owned());
        texts.collect::<Vec<_>>()
    };
    assert_eq!(pulled(0, 0, 10), ["once more", "by proxy"]);
    assert_eq!(pulled(0, 0, 1), ["once more"]);
    assert_eq!(pulled(heard.mid.unwrap(), 0, 10), ["by proxy"]);
    assert_eq!(pulled(0, heard.timestamp.unwrap(), 10), ["by proxy"]);
    client.done("Detect", only(vec![(1, Value::List(vec![(&alice).into()]))]));
}

/// tim 2.1 backends name the sender's account, not a connection.
#[tim_macros::scenario]
async fn messages_are_sent_on_behalf_of_offline_accounts() {
    let served = Served::start(3, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let bob = register(&mut client, "bob");
    let mut of_bob = served.it.cluster.login(2, "bob").await;
    let said = |kinds: (i8, i8), to: (i16, &str), text: &str| {
        let message = vec![
            (1, Value::I8(kinds.0)),
            (2, Value::I8(kinds.1)),
            (6, (&alice).into()),
            (to.0, to.1.into()),
            (8, DOMAIN.into()),
            (11, text.into()),
        ];
        only(vec![(2, Value::Struct(message))])
    };
    let account = 7;
    let room = 9;
    // A stored message and a transient one.
    for (kind, text) in [(1, "we have your parcel"), (5, "it is on its way")] {
        client.done("ProxyMessage", said((2, kind), (account, bob.as_str()), text));
        let heard = of_bob.message().await;
        assert_eq!(heard.data_string.as_deref(), Some(text));
        let from = heard.from_tid.unwrap();
        assert_eq!((from.node, from.domain.as_deref()), (alice.clone(), Some(DOMAIN)));
    }
    let mut founding = texts(&[&bob, DOMAIN, "parcels"]);
    if let Value::Struct(fields) = &mut founding {
        fields.push((4, Value::I8(1)));
    }
    let parcels = named(&client.done("CreateRoom", founding));
    let in_room = || said((3, 1), (room, parcels.as_str()), "in the room");
    assert_eq!(client.refused("ProxyMessage", in_room()), 4105);
    client.done("PullInRoom", texts(&[&bob, DOMAIN, &parcels, &alice]));
    client.done("ProxyMessage", in_room());
    of_bob.skip_to_text("in the room").await;

    client.done("Blockroster", texts(&[&bob, DOMAIN, &alice]));
    let unwanted = said((2, 1), (account, bob.as_str()), "one more thing");
    assert_eq!(client.refused("ProxyMessage", unwanted), 4110);
    let of_nobody = vec![(1, Value::I8(2)), (2, Value::I8(1)), (7, (&bob).into())];
    let of_nobody = only(vec![(2, Value::Struct(of_nobody))]);
    assert_eq!(client.refused("ProxyMessage", of_nobody), 4104);
}

#[tim_macros::scenario]
async fn offline_messages_are_read_and_confirmed() {
    let served = Served::start(1, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let told = |id: i64, text: &str| {
        let message = vec![
            (1, Value::I8(1)),
            (2, Value::I8(1)),
            (3, Value::I64(id)),
            (11, text.into()),
        ];
        let nodes = Value::List(vec![(&alice).into()]);
        only(vec![(1, nodes), (2, Value::Struct(message))])
    };
    for (id, text) in [(11, "one"), (12, "two"), (13, "three")] {
        client.done("TimMessageBroadcast", told(id, text));
    }
    let waiting = |client: &mut ThriftClient, limit: i64| {
        let asked = Value::Struct(vec![
            (1, (&alice).into()),
            (2, DOMAIN.into()),
            (3, Value::I64(limit)),
        ]);
        let listed = client.call("OfflineMsg", asked).unwrap();
        let Some(Value::List(messages)) = listed.field(3).cloned() else {
            panic!("no list: {listed:?}");
        };
        let texts = messages
            .iter()
            .map(|message| message.text(11).unwrap().to_owned());
        texts.collect::<Vec<_>>()
    };
    assert_eq!(waiting(&mut client, 0), ["one", "two", "three"]);
    assert_eq!(waiting(&mut client, 2), ["one", "two"]);
    let confirmed = |ids: &[i64]| {
        let ids = ids.iter().map(|id| Value::I64(*id)).collect();
        Value::Struct(vec![
            (1, (&alice).into()),
            (2, DOMAIN.into()),
            (3, Value::List(ids)),
        ])
    };
    client.done("DelOfflineMsg", confirmed(&[11, 13]));
    // As for any device, the cursor cannot pass the unconfirmed second message.
    assert_eq!(waiting(&mut client, 0), ["two", "three"]);
    client.done("DelOfflineMsg", confirmed(&[12, 13]));
    assert_eq!(waiting(&mut client, 0), [""; 0]);
    // A new device class starts at the account's cursor.
    let mut phone = Raw::connect(served.it.cluster.port(0)).await;
    let auth = of_class("alice", 1);
    phone.accepted(Command::Auth, &auth).await;
    assert_eq!(phone.offline().await, []);
}

#[tim_macros::scenario]
async fn roster_methods_work() {
    let served = Served::start(1, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let bob = register(&mut client, "bob");
    let pair = |one: &str, other: &str| texts(&[one, DOMAIN, other, "hi"]);
    assert_eq!(
        client.call("Roster", texts(&[&alice, DOMAIN])).unwrap().texts(1),
        [""; 0],
        "an empty list is a list"
    );
    assert_eq!(client.refused("Authroster", pair(&alice, &bob)), 4105);
    assert_eq!(client.refused("Addroster", pair(&alice, "nobody")), 4106);
    assert_eq!(client.refused("Addroster", pair(&alice, &alice)), 4105);
    client.done("Addroster", pair(&alice, &bob));
    client.done("Addroster", pair(&bob, &alice));
    assert_eq!(client.refused("Addroster", pair(&alice, &bob)), 4117);
    client.done("Authroster", pair(&alice, &bob));
    assert_eq!(
        client.call("Roster", texts(&[&bob, DOMAIN])).unwrap().texts(1),
        [alice.as_str()]
    );
    client.done("Rmroster", pair(&alice, &bob));
    assert_eq!(client.refused("Rmroster", pair(&alice, &bob)), 4104);
    client.done("Blockroster", pair(&alice, &bob));
    assert_eq!(client.refused("Addroster", pair(&bob, &alice)), 4110);
    let blocked = client.call("BlockRosterList", texts(&[&alice, DOMAIN])).unwrap();
    assert_eq!(blocked.texts(1), [bob.as_str()]);
    let refused = client.call("Roster", texts(&["nobody", DOMAIN])).unwrap_err();
    assert!(refused.starts_with("4106"), "{refused}");
}

#[tim_macros::scenario]
async fn room_methods_work() {
    let served = Served::start(1, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let bob = register(&mut client, "bob");
    let mut founding = texts(&[&alice, DOMAIN, "plans"]);
    if let Value::Struct(fields) = &mut founding {
        fields.push((4, Value::I8(1)));
    }
    let room = named(&client.done("CreateRoom", founding));
    let own = |who: &str| texts(&[who, DOMAIN, &room, "me"]);
    let other = |who: &str, whom: &str| texts(&[who, DOMAIN, &room, whom, "no"]);
    client.done("AddRoom", own(&bob));
    client.done("RejectRoom", other(&alice, &bob));
    assert_eq!(client.refused("RejectRoom", other(&alice, &bob)), 4109);
    assert_eq!(client.refused("Authgroupuser", own(&bob)), 4105);
    client.done("PullInRoom", other(&alice, &bob));
    assert_eq!(client.refused("PullInRoom", other(&alice, &bob)), 4101);
    client.done("Authgroupuser", own(&bob));
    assert_eq!(
        client.call("UserRoom", texts(&[&bob, DOMAIN])).unwrap().texts(1),
        [room.as_str()]
    );
    let mut both = [alice.as_str(), bob.as_str()];
    both.sort_unstable();
    assert_eq!(
        client
            .call("RoomUsers", texts(&[&room, DOMAIN]))
            .unwrap()
            .texts(1),
        both
    );
    let topic = Value::Struct(vec![(4, "other plans".into())]);
    let change = |who: &String| only(vec![(1, who.into()), (2, (&room).into()), (3, topic.clone())]);
    // The change has the administrator's permission, whichever account the call names.
    client.done("ModifyRoomInfo", change(&bob));
    let mut of_bob = served.it.cluster.login(0, "bob").await;
    of_bob
        .send_struct(Command::Message, &{
            let mut said = tim_wire::TimMessage::to_room(&room, 1);
            said.data_string = Some("in the room".to_owned());
            said
        })
        .await;
    of_bob.skip_to_text("in the room").await;
    let mut pulled = own(&alice);
    if let Value::Struct(fields) = &mut pulled {
        fields.truncate(3);
        fields.extend([(4, Value::I64(0)), (6, Value::I64(5))]);
    }
    let history = client.call("PullRoomMessage", pulled).unwrap();
    let Some(Value::List(messages)) = history.field(3) else {
        panic!("no list: {history:?}");
    };
    assert_eq!(messages[0].text(11), Some("in the room"));
    assert_eq!(messages[0].text(9), Some(room.as_str()));
    assert_eq!(client.refused("KickRoom", other(&bob, &alice)), 4105);
    client.done("KickRoom", other(&alice, &bob));
    client.done("BlockRoomMember", other(&alice, &bob));
    let banned = client.call("BlockRoomMemberlist", own(&alice)).unwrap();
    assert_eq!(banned.texts(1), [bob.as_str()]);
    client.done("PullInRoom", other(&alice, &bob));
    client.done("LeaveRoom", own(&bob));
    client.done("BlockRoom", own(&bob));
    let blocked = client.call("BlockRoomList", texts(&[&bob, DOMAIN])).unwrap();
    assert_eq!(blocked.texts(1), [room.as_str()]);
    client.done("CancelRoom", own(&alice));
    assert_eq!(client.refused("AddRoom", own(&bob)), 4108);
}

#[tim_macros::scenario]
async fn virtual_room_methods_work() {
    let served = Served::start(3, "").await;
    let mut client = served.client(0);
    let alice = register(&mut client, "alice");
    let bob = register(&mut client, "bob");
    let mut of_bob = Raw::connect(served.it.cluster.port(2)).await;
    let login = of_bob.login("bob", "secret").await;
    let room = named(&client.done("VirtualroomRegister", texts(&[&alice, DOMAIN])));
    client.done("VirtualroomAddAuth", texts(&[&alice, DOMAIN, &room, &bob]));
    let wsid = connection_of(&login);
    let connection_as = |room: &String, form: i8| {
        let wsid = Value::I64(wsid);
        let named = [
            (2, (&bob).into()),
            (3, DOMAIN.into()),
            (4, room.into()),
            (5, Value::I8(form)),
        ];
        Value::Struct([vec![(1, wsid)], named.to_vec()].concat())
    };
    let connection = |room: &String| connection_as(room, 0);
    client.done("VirtualroomSub", connection(&room));
    assert!(of_bob.ack(Command::VirtualRoom).await.ok);
    let stream = TimStream {
        v_node: room.clone(),
        body: Some("frame".into()),
        ..TimStream::default()
    };
    of_bob.send_struct(Command::Stream, &stream).await;
    let frame = of_bob.frame(Command::Stream).await;
    let heard = TimStream::decode_payload(&frame.payload, tim_wire::Encoding::Thrift).unwrap();
    assert_eq!(heard.body.as_deref(), Some(&b"frame"[..]));
    client.done("VirtualroomSub", connection_as(&room, 1));
    assert!(of_bob.ack(Command::VirtualRoom).await.ok);
    of_bob.send_struct(Command::Stream, &stream).await;
    of_bob.frame(Command::BigBinaryStream).await;
    client.done("VirtualroomUnSub", connection(&room));
    assert!(of_bob.ack(Command::VirtualRoom).await.ok);
    // Without a connection ID, the account's sessions subscribe.
    let by_account =
        |account: &String| Value::Struct(vec![(1, Value::I64(0)), (2, account.into()), (4, (&room).into())]);
    client.done("VirtualroomSub", by_account(&bob));
    assert!(of_bob.ack(Command::VirtualRoom).await.ok);
    of_bob.send_struct(Command::Stream, &stream).await;
    of_bob.frame(Command::Stream).await;
    client.done("VirtualroomDelAuth", texts(&[&alice, DOMAIN, &room, &bob]));
    client.done("VirtualroomRemove", texts(&[&alice, DOMAIN, &room]));
    assert_eq!(client.refused("VirtualroomSub", connection(&room)), 4104);
    let made = client.done("Vroom", only(vec![(1, (&alice).into()), (2, Value::I8(1))]));
    assert_ne!(named(&made), room);
}

#[tim_macros::scenario]
async fn malformed_call_closes_only_its_connection() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let served = Served::start(1, "").await;
    for bytes in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0x82, 0x21, 0, 1, b'a', 0x1e],
        &[0x82, 0x21, 0, 0xff, 0x7f],
    ] {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", served.ports[0]))
            .await
            .unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        // A socket that is closed with unread bytes resets the connection.
        let _ = stream.read_to_end(&mut answer).await;
        assert!(answer.is_empty());
    }
    served.client(0).done("Ping", Value::Struct(Vec::new()));
}
