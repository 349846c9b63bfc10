//! The conversation list, read positions, receipts and preferences.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{OPEN, to_room};
use crate::support::raw::Raw;
use crate::support::repartition::{await_control_group, split_request, start, until_phase};
use crate::support::{TestCluster, operator};
use serde_json::{Value, json};
use tim_proto::control::v1::RepartitionPhase;
use tim_wire::extension::{TimConversation, TimRequest, TimResponse, contact, message, op};
use tim_wire::structs::operation;
use tim_wire::{Command, Encoding, TimMessage};

/// An account, its session and its latest sync token.
struct User {
    id: String,
    session: Raw,
    token: Option<String>,
}

impl User {
    async fn new(site: &Administered, name: &str, encoding: Encoding) -> Self {
        let id = site.register(name).await;
        let session = Raw::online(site.cluster.port(0), name, None, encoding).await;
        Self {
            id,
            session,
            token: None,
        }
    }

    async fn page(&mut self, limit: i32) -> TimResponse {
        let page = TimRequest {
            token: self.token.clone(),
            limit: Some(limit),
            ..request(op::CONVERSATIONS)
        };
        let page = self.session.call(page).await;
        self.token.clone_from(&page.token);
        page
    }

    /// Returns the changed conversations and the removed keys.
    async fn sync(&mut self) -> (Vec<TimConversation>, Vec<String>) {
        let page = self.page(100).await;
        assert_eq!(page.more, Some(false));
        (
            page.conversations.unwrap_or_default(),
            page.removed.unwrap_or_default(),
        )
    }

    /// Returns the only conversation that has changed.
    async fn change(&mut self) -> TimConversation {
        let (mut changed, removed) = self.sync().await;
        assert_eq!((changed.len(), removed.len()), (1, 0), "{changed:?}");
        changed.remove(0)
    }

    /// Sends a message and returns the `mid` of its echo.
    async fn send(&mut self, message: TimMessage) -> i64 {
        let id = Some(tim_node_runtime::clock::wall_ns());
        self.session
            .send_struct(Command::Message, &TimMessage { id, ..message })
            .await;
        self.session.skip_to(|echo| echo.id == id).await.mid.unwrap()
    }

    async fn error(&mut self, request: TimRequest) -> String {
        let error = self.session.try_call(request).await.error.unwrap();
        format!("{} {}", error.code.unwrap(), error.info.unwrap())
    }

    /// Returns the `mid`s of all receipts, read one per page.
    async fn receipts(&mut self, first: TimRequest) -> Vec<i64> {
        let mut mids = Vec::new();
        let mut next = TimRequest {
            limit: Some(1),
            ..first
        };
        loop {
            let page = self.session.call(next.clone()).await;
            mids.extend(page.receipts.iter().flatten().map(|receipt| receipt.mid));
            if page.more != Some(true) {
                mids.sort_unstable();
                return mids;
            }
            next.token = page.token;
        }
    }
}

fn direct(to: &User, od_type: i8, text: &str, mid: Option<i64>) -> TimMessage {
    TimMessage {
        data_string: Some(text.to_owned()),
        mid,
        ..TimMessage::direct(&to.id, od_type)
    }
}

fn read(request: TimRequest, mid: i64) -> TimRequest {
    TimRequest {
        mid: Some(mid),
        ..request
    }
}

fn shown(conversation: &TimConversation) -> (Option<&str>, i32) {
    let preview = conversation.preview.as_ref();
    (
        preview.and_then(|preview| preview.data_string.as_deref()),
        conversation.unread,
    )
}

async fn administer(site: &Administered, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = site.api(method, path, body).await;
    assert!((200..300).contains(&status), "{method} {path}: {response}");
    response
}

#[tim_macros::scenario]
async fn list_follows_contacts_messages_and_rooms() {
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let site = Administered::start_on(
        cluster,
        "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]",
    )
    .await;
    let mut alice = User::new(&site, "alice", Encoding::Json).await;
    let mut bob = User::new(&site, "bob", Encoding::Thrift).await;
    friend_requests(&site, &mut alice, &mut bob).await;
    previews(&mut alice, &mut bob).await;
    read_positions(&mut alice, &mut bob).await;
    let room = rooms(&site, &mut alice, &mut bob).await;
    paging_across_a_split(&site, &mut alice, &room).await;
    admin_api(&site, &mut alice, &bob, &room).await;
    block_hides_receipts(&site, &mut alice, &mut bob).await;
}

#[tim_macros::scenario]
async fn invisible_entries_do_not_reorder_the_list() {
    let site = Administered::start_on(TestCluster::prepare(1, &["d0"]), "").await;
    let mut alice = User::new(&site, "alice", Encoding::Json).await;
    let bob = site.register("bob").await;
    let mut rooms = Vec::new();
    for number in 0..12 {
        let room = alice.session.new_room(OPEN, &[]).await;
        if number % 3 != 0 {
            alice.send(to_room(&room, operation::NORMAL, "text")).await;
        }
        rooms.insert(0, room);
    }
    let (before, _) = alice.sync().await;
    for room in &rooms {
        administer(
            &site,
            "PUT",
            &format!("/accounts/{bob}/rooms/{room}"),
            Value::Null,
        )
        .await;
    }
    let place = |one: &TimConversation| (one.room.clone().unwrap(), one.timestamp);
    assert_eq!(before.iter().map(|one| place(one).0).collect::<Vec<_>>(), rooms);
    for limit in [1, 5, 100] {
        let mut after = Vec::new();
        let mut more = true;
        alice.token = None;
        while more {
            let page = alice.page(limit).await;
            more = page.more == Some(true);
            after.extend(page.conversations.iter().flatten().map(place));
        }
        assert_eq!(after, before.iter().map(place).collect::<Vec<_>>(), "{limit}");
    }
}

async fn friend_requests(site: &Administered, alice: &mut User, bob: &mut User) {
    assert_eq!(alice.sync().await, (vec![], vec![]));
    let roster = |from: &User, to: &User| format!("/accounts/{}/roster/{}", from.id, to.id);
    administer(site, "PUT", &(roster(bob, alice) + "?text=hello"), Value::Null).await;
    let incoming = alice.change().await;
    assert_eq!(incoming.contact.as_deref(), Some(contact::INCOMING));
    assert_eq!(
        (incoming.peer.as_ref(), shown(&incoming)),
        (Some(&bob.id), (Some("hello"), 0))
    );
    assert_eq!(bob.change().await.contact.as_deref(), Some(contact::OUTGOING));

    administer(site, "DELETE", &roster(alice, bob), Value::Null).await;
    assert_eq!(alice.sync().await, (vec![], vec![incoming.key]));
    alice.token = None;
    assert_eq!(alice.sync().await, (vec![], vec![]));

    for path in [roster(bob, alice), roster(alice, bob)] {
        administer(site, "PUT", &path, Value::Null).await;
    }
    let friend = alice.change().await;
    assert_eq!(
        (friend.contact.as_deref(), friend.preview),
        (Some(contact::FRIEND), None)
    );
    assert_eq!(alice.sync().await, (vec![], vec![]));
}

async fn previews(alice: &mut User, bob: &mut User) {
    let first = bob.send(direct(alice, operation::NORMAL, "first", None)).await;
    let reply_to = (message::REPLY_TO.to_owned(), first.to_string());
    let picture = TimMessage {
        data_binary: Some(vec![7; 100_000].into()),
        extend: Some([reply_to.clone(), ("own".to_owned(), "key".to_owned())].into()),
        ..direct(alice, operation::NORMAL, &"€".repeat(100), None)
    };
    let second = bob.send(picture).await;
    let large = alice.change().await;
    assert_eq!(shown(&large), (Some(&*"€".repeat(85)), 2));
    let preview = large.preview.unwrap();
    assert_eq!(preview.data_binary, None);
    assert_eq!(preview.extend.unwrap()["own"], "key");

    bob.send(direct(alice, message::EDIT, "edited", Some(second)))
        .await;
    let edited = alice.change().await;
    assert_eq!(shown(&edited), (Some("edited"), 2));
    let preview = edited.preview.unwrap();
    assert_eq!(
        (preview.mid, preview.extend),
        (Some(second), Some([reply_to].into()))
    );

    bob.send(direct(alice, operation::REVOKE, "", Some(second))).await;
    assert_eq!(shown(&alice.change().await), (Some("first"), 1));
    assert_eq!(shown(&bob.change().await), (Some("first"), 0));
}

async fn read_positions(alice: &mut User, bob: &mut User) {
    let seen = bob.send(direct(alice, operation::NORMAL, "seen", None)).await;
    bob.send(direct(alice, operation::NORMAL, "new", None)).await;
    bob.change().await;
    for mid in [seen, 1] {
        alice.session.call(read(with_peer(op::READ, &bob.id), mid)).await;
    }
    let own = alice.change().await;
    assert_eq!((shown(&own), own.read_mid), ((Some("new"), 1), Some(seen)));
    assert_eq!(bob.change().await.peer_read_mid, Some(seen));
    assert_eq!(bob.receipts(with_peer(op::RECEIPTS, &alice.id)).await, [seen]);

    let bad_token = |request| TimRequest {
        token: Some("not a token".to_owned()),
        ..request
    };
    for (request, field) in [
        (read(with_peer(op::READ, &bob.id), seen + 2), "mid: "),
        (read(with_peer(op::READ, &alice.id), 1), "peer: "),
        (with_peer(op::PREFERENCES, &bob.id), "pinned: "),
        (bad_token(request(op::CONVERSATIONS)), "token: "),
        (bad_token(with_peer(op::RECEIPTS, &bob.id)), "token: "),
    ] {
        let error = alice.error(request).await;
        assert!(error.starts_with("4104 TIM-") && error.contains(field), "{error}");
    }
}

/// Returns a room whose only member is alice.
async fn rooms(site: &Administered, alice: &mut User, bob: &mut User) -> String {
    let room = alice.session.new_room(OPEN, &[]).await;
    let earlier = alice.send(to_room(&room, operation::NORMAL, "earlier")).await;
    let membership = format!("/accounts/{}/rooms/{room}", bob.id);
    administer(site, "PUT", &membership, Value::Null).await;
    let joined = bob.change().await;
    assert_eq!(
        (joined.room.as_ref(), shown(&joined)),
        (Some(&room), (Some("earlier"), 0))
    );
    assert_eq!(
        (joined.topic.as_deref(), joined.members, joined.moderator),
        (Some("topic"), Some(2), Some(false))
    );

    let hide = TimRequest {
        history_hidden: Some(true),
        ..in_room(op::CONFIGURE_ROOM, &room)
    };
    alice.session.call(hide).await;
    let hidden = bob.change().await;
    assert_eq!((hidden.history_hidden, shown(&hidden)), (Some(true), (None, 0)));
    let later = alice.send(to_room(&room, operation::NORMAL, "later")).await;
    assert_eq!(shown(&bob.change().await), (Some("later"), 1));

    alice.session.call(read(in_room(op::READ, &room), earlier)).await;
    bob.session.call(read(in_room(op::READ, &room), later)).await;
    assert_eq!(
        alice.receipts(in_room(op::RECEIPTS, &room)).await,
        [earlier, later]
    );

    administer(site, "DELETE", &membership, Value::Null).await;
    assert_eq!(bob.sync().await, (vec![], vec![joined.key]));
    for request in [
        in_room(op::RECEIPTS, &room),
        read(in_room(op::READ, &room), later),
    ] {
        assert!(bob.error(request).await.contains("not in the room"));
    }
    room
}

async fn paging_across_a_split(site: &Administered, alice: &mut User, room: &str) {
    alice.send(direct(alice, operation::NORMAL, "note", None)).await;
    let pin = TimRequest {
        pinned: Some(true),
        muted: Some(true),
        ..in_room(op::PREFERENCES, room)
    };
    alice.session.call(pin).await;
    alice.token = None;
    let page = alice.page(1).await;
    let top = &page.conversations.unwrap()[0];
    assert_eq!(
        (top.room.as_deref(), top.pinned, top.muted, page.more),
        (Some(room), true, true, Some(true))
    );

    await_control_group(&site.cluster).await;
    let mut control = operator::connect(&site.cluster, 0).await;
    let split = split_request("split", 1, 60_000);
    assert_eq!(start(&mut control, split).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;

    let (rest, _) = alice.sync().await;
    let rest: Vec<_> = rest
        .iter()
        .map(|one| (one.contact.as_deref(), shown(one)))
        .collect();
    let expected = [
        (Some(contact::SELF), (Some("note"), 0)),
        (Some(contact::FRIEND), (Some("new"), 1)),
    ];
    assert_eq!(rest, expected);
}

async fn admin_api(site: &Administered, alice: &mut User, bob: &User, room: &str) {
    let list = format!("/accounts/{}/conversations", alice.id);
    let in_room = format!("/accounts/{}/rooms/{room}", alice.id);
    let page = administer(site, "POST", &list, json!({})).await;
    let friend = &page["conversations"][2];
    assert_eq!(
        (&friend["peer"], &friend["preview"]["text"], &friend["unread"]),
        (&json!(bob.id), &json!("new"), &json!(1))
    );
    assert_eq!(
        site.call(0, &site.operate, ("POST", &list), json!({})).await.0,
        403
    );

    let number = &friend["preview"]["number"];
    let with_bob = format!("{list}/{}", bob.id);
    administer(
        site,
        "PATCH",
        &with_bob,
        json!({"readNumber": number, "pinned": true}),
    )
    .await;
    administer(
        site,
        "PATCH",
        &format!("{in_room}/conversation"),
        json!({"pinned": false}),
    )
    .await;
    let (changed, _) = alice.sync().await;
    let changed: Vec<_> = changed
        .iter()
        .map(|one| (one.pinned, one.muted, one.unread))
        .collect();
    assert_eq!(changed, [(true, false, 0), (false, true, 0)]);
    let receipts = administer(site, "GET", &format!("{with_bob}/receipts"), Value::Null).await;
    assert_eq!(
        receipts,
        json!({"receipts": [{"account": alice.id, "readNumber": number}]})
    );
    let receipts = administer(site, "GET", &format!("{in_room}/receipts"), Value::Null).await;
    assert_eq!(receipts["receipts"].as_array().unwrap().len(), 1);

    let synced = administer(site, "POST", &list, json!({"token": page["token"], "limit": 1})).await;
    assert_eq!(
        (&synced["conversations"][0]["peer"], &synced["more"]),
        (&json!(bob.id), &json!(true))
    );
    for (what, body, field) in [
        (("POST", &*list), json!({"token": bob.token}), "token"),
        (
            ("PATCH", &*with_bob),
            json!({"readNumber": u64::MAX}),
            "readNumber",
        ),
    ] {
        let (status, problem) = site.call(0, &site.admin, what, body).await;
        assert_eq!((status, &problem["field"]), (400, &json!(field)), "{problem}");
    }
}

async fn block_hides_receipts(site: &Administered, alice: &mut User, bob: &mut User) {
    let block = format!("/accounts/{}/blocked-accounts/{}", alice.id, bob.id);
    administer(site, "PUT", &block, Value::Null).await;
    assert_eq!(alice.change().await.contact.as_deref(), Some(contact::BLOCKED));
    let blocked = bob.change().await;
    assert_eq!(
        (blocked.contact.as_deref(), blocked.peer_read_mid),
        (Some(contact::NONE), None)
    );
    assert!(bob.receipts(with_peer(op::RECEIPTS, &alice.id)).await.is_empty());
}

#[tim_macros::scenario]
async fn admin_api_pages_forwards_searches_clears_and_hides() {
    let site = Administered::start(1, "").await;
    let (alice, bob) = site.cluster.friends("alice", "bob").await;
    let mut sender = Raw::online(site.cluster.port(0), "bob", None, Encoding::Json).await;
    let mut mids = Vec::new();
    for text in ["one", "two"] {
        sender.say(&alice, text).await;
        mids.push(sender.message().await.mid.unwrap());
    }
    let path = |rest: &str| format!("/accounts/{alice}/{rest}");
    let page = administer(
        &site,
        "GET",
        &path(&format!("history/{bob}?after=0&limit=1")),
        Value::Null,
    )
    .await;
    assert_eq!(
        (&page["messages"][0]["text"], &page["next"]),
        (&json!("one"), &json!(mids[0].to_string()))
    );

    let change = json!({"clearedNumber": mids[0], "hiddenNumber": 0});
    administer(&site, "PATCH", &path(&format!("conversations/{bob}")), change).await;
    let list = administer(&site, "POST", &path("conversations"), json!({})).await;
    assert_eq!(list["conversations"], json!([]));
    let search = path("search");
    let query = json!({"text": "O"});
    assert_eq!(
        site.call(0, &site.operate, ("POST", &search), query.clone())
            .await
            .0,
        403
    );
    let found = administer(&site, "POST", &search, query).await;
    let found = found["messages"].as_array().unwrap().iter();
    assert!(
        found
            .map(|one| (&one["peer"], &one["text"]))
            .eq([(&json!(bob), &json!("two"))])
    );
}
