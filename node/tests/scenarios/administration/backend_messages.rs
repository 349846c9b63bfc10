//! The backend posts to rooms, for all members or for one.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::people::to_room;
use crate::support::person::{ROOM_HISTORY, texts};
use crate::support::raw::DOMAIN;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually, http, sqlite};
use serde_json::{Value, json};
use tim_wire::Command;
use tim_wire::extension::message::DISPLAYED_AUTHOR;
use tim_wire::structs::operation::STREAM;

const SECRET: &str = "confidential";

/// A room with a founder and two members.
struct Order {
    it: Administered,
    room: String,
    support: String,
    buyer: String,
    seller: String,
}

impl Order {
    #[tim_macros::boxed]
    async fn start(cluster: TestCluster, more: &str) -> Self {
        let it = Administered::start_on(cluster, more).await;
        let support = it.register("support").await;
        let buyer = it.register("buyer").await;
        let seller = it.register("seller").await;
        let made = json!({"founder": support, "topic": "Order", "private": false});
        let room = it.must("POST", "/rooms", made).await["room"]
            .as_str()
            .unwrap()
            .to_owned();
        for member in [&buyer, &seller] {
            it.must("PUT", &format!("/accounts/{member}/rooms/{room}"), Value::Null)
                .await;
        }
        Self {
            it,
            room,
            support,
            buyer,
            seller,
        }
    }

    #[tim_macros::boxed]
    async fn try_post(&self, body: Value) -> (u16, Value) {
        self.it
            .api("POST", &format!("/rooms/{}/messages", self.room), body)
            .await
    }

    #[tim_macros::boxed]
    async fn post(&self, body: Value) -> Value {
        let (status, mut sent) = self.try_post(body).await;
        assert_eq!(status, 201, "{sent}");
        sent["message"].take()
    }

    #[tim_macros::boxed]
    async fn unread(&self, account: &str) -> Value {
        let path = format!("/accounts/{account}/unread");
        self.it.must("GET", &path, Value::Null).await["messages"].take()
    }

    /// Returns the status of a call for a member, below its path for the room.
    #[tim_macros::boxed]
    async fn status(&self, account: &str, method: &str, rest: &str, body: Value) -> u16 {
        let path = format!("/accounts/{account}/rooms/{}/{rest}", self.room);
        self.it.api(method, &path, body).await.0
    }

    /// Returns the response of a call that must succeed, as text.
    #[tim_macros::boxed]
    async fn text(&self, method: &str, path: &str, body: &str) -> String {
        let bearer = format!("Bearer {}", self.it.admin);
        let port = self.it.cluster.nodes[0].admin_port;
        let path = format!("/api/v1{path}");
        let headers = [("Authorization", bearer.as_str())];
        let response = http::request_with(port, (method, &path), &headers, body.as_bytes()).await;
        let (status, bytes) = response.unwrap();
        assert_eq!(status, 200, "{path}");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Checks that each stored view has the secret for the buyer alone, and names its room.
    #[tim_macros::boxed]
    async fn check_views(&self) {
        let room = &self.room;
        let history = format!("rooms/{room}/history");
        let forward = format!("{history}?after=0");
        let search = json!({"text": SECRET}).to_string();
        for account in [&self.buyer, &self.seller, &self.support] {
            for (method, rest, body, must_name_room) in [
                ("GET", history.as_str(), "", false),
                ("GET", forward.as_str(), "", false),
                ("POST", "search", search.as_str(), true),
                ("POST", "conversations", "{}", true),
                ("GET", "export", "", true),
            ] {
                let view = self
                    .text(method, &format!("/accounts/{account}/{rest}"), body)
                    .await;
                let is_buyer = *account == self.buyer;
                assert_eq!(view.contains(SECRET), is_buyer, "{rest}: {view}");
                assert!(
                    !is_buyer || !must_name_room || view.contains(room.as_str()),
                    "{rest}: {view}"
                );
            }
        }
        // The withheld message does not use up a page.
        let page = format!("/accounts/{}/{history}?limit=1", self.seller);
        assert!(self.text("GET", &page, "").await.contains("public"));
    }
}

#[tim_macros::scenario]
async fn backend_passes_the_limits_of_members_and_owns_its_messages() {
    let order = Order::start(TestCluster::prepare(1, &["d0"]), "").await;
    let Order {
        it,
        room,
        support,
        buyer,
        ..
    } = &order;
    let question =
        json!({"id": 1, "room": room, "text": "Where is it?", "extend": {DISPLAYED_AUTHOR: support}});
    let asked = it
        .must("POST", &format!("/accounts/{buyer}/messages"), question)
        .await;
    assert!(asked["message"]["backend"].is_null(), "{asked}");
    assert!(asked["message"]["extend"][DISPLAYED_AUTHOR].is_null(), "{asked}");
    let limits = json!({"closed": true, "announcement": true});
    it.must("PATCH", &format!("/rooms/{room}/settings"), limits).await;

    let card = order
        .post(json!({"id": 1, "from": support, "text": "Shipped", "silent": true}))
        .await;
    assert_eq!((&card["backend"], &card["from"]), (&json!(true), &json!(support)));
    assert_eq!(order.unread(support).await, 1);
    assert_eq!(order.unread(buyer).await, 0);
    order.post(json!({"id": 2, "text": "Refund issued"})).await;
    assert_eq!(order.unread(buyer).await, 1);

    let message = format!("history/{}", card["number"]);
    let edit = json!({"text": "Returned"});
    assert!(order.status(support, "PUT", &message, edit.clone()).await >= 400);
    assert!(order.status(support, "DELETE", &message, Value::Null).await >= 400);
    let path = format!("/rooms/{room}/{message}");
    it.must("PUT", &path, edit).await;
    let history = format!("/rooms/{room}/history");
    assert!(order.text("GET", &history, "").await.contains("Returned"));
    // An edit keeps the fields that it omits.
    for (change, text) in [
        (json!({"extend": {"state": "inspected"}}), "Returned"),
        (json!({"text": "Returned twice"}), "Returned twice"),
    ] {
        it.must("PUT", &path, change).await;
        let page = order.text("GET", &history, "").await;
        assert!(page.contains(text) && page.contains("inspected"), "{page}");
    }
    it.must("DELETE", &path, Value::Null).await;
    assert!(!order.text("GET", &history, "").await.contains("Returned"));
}

#[tim_macros::scenario]
async fn slow_mode_leaves_transient_messages_to_moderators() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]), "").await;
    let support = it.register("support").await;
    let buyer = it.register("buyer").await;
    let rules = json!({"members": [support, buyer], "moderators": [support], "slowModeSeconds": 5});
    let declared = it.must("PUT", "/rooms/name:sale", rules).await;
    let room = declared["room"].as_str().unwrap();
    let mut member = it.cluster.login(0, "buyer").await;
    member.offline().await;
    let message = to_room(room, STREAM, "live");
    member.send_struct(Command::Message, &message).await;
    let (code, info) = member.refusal(Command::Message).await;
    assert!(code == 4105 && info.contains("slow mode"), "{info}");
    let mut moderator = it.cluster.login(0, "support").await;
    moderator.offline().await;
    moderator.send_struct(Command::Message, &message).await;
    let received = member.skip_to_text("live").await;
    assert_eq!(received.from_tid.unwrap().node, support);
}

async fn check_refused_combinations(order: &Order) {
    for body in [
        json!({"id": 3, "text": SECRET, "visibleTo": []}),
        json!({"id": 3, "text": SECRET, "visibleTo": [order.buyer], "mentions": ["*"]}),
        json!({"id": 3, "text": SECRET, "visibleTo": [order.buyer], "extend": {"tim.attachment": "1"}}),
    ] {
        assert_eq!(order.try_post(body).await.0, 400);
    }
}

#[tim_macros::scenario]
async fn message_for_one_member_reaches_no_other() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.storage = "pack_after_days = 30\n";
    let receiver = Receiver::start().await;
    let key = cluster.directory.path().join("webhook.secret");
    std::fs::write(&key, "only the two of us know").unwrap();
    let webhooks = format!(
        "[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = \"{}\"\nevents = [\"message.sent\"]",
        receiver.port,
        key.display()
    );
    let mut order = Order::start(cluster, &webhooks).await;
    order.post(json!({"id": 1, "text": "public"})).await;
    let mut online = order.it.cluster.login(0, "support").await;
    online.offline().await;
    let warning = order
        .post(json!({"id": 2, "text": SECRET, "visibleTo": [order.buyer]}))
        .await;
    assert_eq!(warning["visibleTo"], json!([order.buyer]));
    order.check_views().await;
    assert_eq!(order.unread(&order.buyer).await, 2);
    assert_eq!(order.unread(&order.seller).await, 1);
    for (member, is_told) in [(&order.buyer, true), (&order.seller, false)] {
        let export = order.text("GET", &format!("/accounts/{member}/export"), "").await;
        assert_eq!(export.contains(SECRET), is_told);
    }

    let number = &warning["number"];
    let reported = |receiver: &Receiver| {
        let mut events = receiver.events().into_iter();
        events.find(|event| event["message"]["mid"] == *number)
    };
    receiver
        .until("the webhook has it", |receiver| reported(receiver).is_some())
        .await;
    let event = reported(&receiver).unwrap();
    assert_eq!(event["message"]["visibleTo"], json!([order.buyer]));
    assert!(!event.to_string().contains(&order.seller), "{event}");

    let room = order.room.clone();
    let reaction = format!("history/{number}/reaction");
    assert_eq!(
        order
            .status(&order.seller, "PUT", &reaction, json!({"text": "+"}))
            .await,
        404
    );
    assert!(
        order
            .status(&order.buyer, "PUT", &reaction, json!({"text": "+"}))
            .await
            >= 400
    );
    for (path, body) in [
        (format!("/rooms/{room}/pins/{number}"), Value::Null),
        (format!("/rooms/{room}/history/{number}"), json!({"text": SECRET})),
    ] {
        assert!(
            (400..500).contains(&order.it.api("PUT", &path, body).await.0),
            "{path}"
        );
    }
    check_refused_combinations(&order).await;

    // Messages arrive in order, so the session has passed the secret when it gets this one.
    let last = order.post(json!({"id": 4, "text": "last"})).await;
    let is_either = |text: Option<&str>| matches!(text, Some(SECRET | "last"));
    let received = online
        .skip_to(|message| is_either(message.data_string.as_deref()))
        .await;
    assert_eq!(received.data_string.as_deref(), Some("last"));
    online.close().await;

    // The four newest entries of a conversation are never packed.
    for id in 5..8 {
        order.post(json!({"id": id, "text": "later"})).await;
    }
    let cluster = &mut order.it.cluster;
    cluster.terminate(0).await;
    let age = format!(
        "UPDATE tim_message SET timestamp_ns = timestamp_ns - 60 * 86400000000000 WHERE seq < {}",
        last["number"]
    );
    sqlite::query(&cluster.directory.path().join("data/d0.db"), &age);
    cluster.run(0).await;
    cluster
        .until_status(0, "the secret is packed", |status| {
            status["databases"][0]["history"]["packed"].as_u64() >= number.as_u64()
        })
        .await;
    for (name, expected) in [
        ("buyer", vec!["public", SECRET, "last", "later", "later", "later"]),
        ("seller", vec!["public", "last", "later", "later", "later"]),
    ] {
        let mut late = cluster.login(0, name).await;
        let mut backlog = late.offline().await;
        backlog.retain(|message| message.data_string.is_some());
        assert_eq!(texts(backlog), expected, "{name}");
        let mut history = texts(late.newest(ROOM_HISTORY, &room, 50).await);
        history.reverse();
        assert_eq!(history, expected, "{name}");
    }
}

#[tim_macros::scenario]
async fn export_and_import_keep_the_mark_the_silence_and_the_audience() {
    let derived = "[accounts]\nids = \"derived\"\n";
    let order = Order::start(TestCluster::prepare(1, &["d0"]), derived).await;
    let Order {
        it,
        room,
        support,
        buyer,
        seller,
    } = &order;
    let card = order
        .post(json!({"id": 1, "from": support, "text": "Shipped", "silent": true}))
        .await;
    order
        .post(json!({"id": 2, "text": SECRET, "visibleTo": [buyer]}))
        .await;
    eventually("the export has the accounts and the room", async || {
        let records = it.export_tenant(DOMAIN).await;
        let count = |kind: &str| records.iter().filter(|record| record["type"] == kind).count();
        (count("account"), count("room")) == (3, 1)
    })
    .await;
    let records = it.export_tenant(DOMAIN).await;
    let copy = Box::pin(Administered::start(1, derived)).await;
    // An import can be repeated.
    for _ in 0..2 {
        copy.import_all(&records).await;
    }

    let fields = ["backend", "from", "visibleTo", "text", "extend"];
    for (account, count, unread) in [(buyer, 2, 1), (seller, 1, 0)] {
        let path = format!("/accounts/{account}/rooms/{room}/history");
        let before = it.must("GET", &path, Value::Null).await;
        let after = copy.must("GET", &path, Value::Null).await;
        assert_eq!(after["messages"].as_array().unwrap().len(), count, "{after}");
        for index in 0..count {
            let of = |page: &Value| fields.map(|field| page["messages"][index][field].clone());
            assert_eq!(of(&after), of(&before));
        }
        let read = json!({"type": "read", "account": account, "room": room, "firstUnread": card["number"]});
        copy.import_all(&[read]).await;
        let path = format!("/accounts/{account}/unread");
        assert_eq!(copy.must("GET", &path, Value::Null).await["messages"], unread);
    }
}

#[tim_macros::scenario]
async fn direct_message_within_a_room_names_the_room() {
    let order = Order::start(TestCluster::prepare(1, &["d0"]), "").await;
    let warning = json!({"id": 1, "room": order.room, "peer": order.buyer, "text": SECRET});
    let path = format!("/accounts/{}/messages", order.support);
    let sent = order.it.must("POST", &path, warning).await;
    assert_eq!(sent["message"]["room"], json!(order.room));
    let path = format!("/accounts/{}/export", order.support);
    let page = order.it.must("GET", &path, Value::Null).await;
    let mut lines = page["lines"].as_str().unwrap().lines();
    let line = lines.find(|line| line.contains(SECRET)).unwrap();
    assert!(line.contains(&order.room), "{line}");
}

#[tim_macros::scenario]
async fn backend_cannot_post_while_older_nodes_may_run() {
    let hold = "[upgrade]\nhold_feature_level = 7\n";
    let order = Order::start(TestCluster::prepare(1, &["d0"]), hold).await;
    let (_, refusal) = order
        .try_post(json!({"id": 1, "text": SECRET, "visibleTo": [order.buyer]}))
        .await;
    assert!(refusal.to_string().contains("feature level 8"), "{refusal}");
}
