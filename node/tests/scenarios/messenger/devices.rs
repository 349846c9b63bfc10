//! Named devices, events, and the webhook details that push notifications need.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, messenger_auth, request, with_peer};
use crate::support::people::{OPEN, People, to_room};
use crate::support::raw::{self, Raw};
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually, sqlite};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::{DEVICE_REMOVED, TimRequest, event, message, op};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding, TimAck, TimAuth, TimMessage, TimReq, Token};

/// Returns the session and its offline messages' texts, or the error code.
async fn log_in(cluster: &TestCluster, node: usize, auth: &TimAuth) -> Result<(Raw, Vec<String>), i32> {
    let mut client = cluster.try_login(node, auth).await?;
    let offline = client.offline().await.into_iter();
    let messages = offline.filter(|message| message.od_type == operation::NORMAL);
    Ok((
        client,
        messages.filter_map(|message| message.data_string).collect(),
    ))
}

async fn device(cluster: &TestCluster, node: usize, name: &str, id: &str) -> (Raw, Vec<String>) {
    let auth = messenger_auth(name, Some(id));
    log_in(cluster, node, &auth).await.unwrap()
}

async fn device_ids(client: &mut Raw) -> Vec<String> {
    let devices = client.call(request(op::DEVICES)).await.devices.unwrap();
    devices.into_iter().map(|device| device.id).collect()
}

fn removal(id: &str) -> TimRequest {
    TimRequest {
        device: Some(id.to_owned()),
        ..request(op::REMOVE_DEVICE)
    }
}

#[tim_macros::scenario]
async fn each_device_receives_every_message_until_it_is_removed() {
    let sessions = "[sessions]\nper_account_max = 2\nlogin_interval_seconds = 600\ncursors = \"per_device\"\n\
                    token_lifetime_seconds = 600";
    let it = Administered::start_steady(2, sessions).await;
    let cluster = &it.cluster;
    let (alice, bob_id) = cluster.friends("alice", "bob").await;
    let (mut phone, _) = device(cluster, 0, "alice", "phone").await;
    device(cluster, 1, "alice", "laptop").await.0.close().await;
    let tablet = TimAuth {
        resource: Some("tablet".to_owned()),
        ..raw::auth("bob", "secret")
    };
    let (mut bob, _) = log_in(cluster, 1, &tablet).await.unwrap();
    bob.say(&alice, "question").await;
    bob.message().await;
    phone.message().await;
    phone.say(&bob_id, "answer").await;
    let from = bob.message().await.from_tid.unwrap();
    assert_eq!((from.termtyp, from.extend), (Some(1), None));
    let (mut laptop, missed) = device(cluster, 1, "alice", "laptop").await;
    assert_eq!(missed, ["question", "answer"]);
    let (_, missed) = log_in(cluster, 0, &raw::auth("bob", "secret")).await.unwrap();
    assert_eq!(missed, ["question", "answer"], "identified by its resource");

    // The account is at its limit, within the login interval.
    let (mut reloaded, _) = device(cluster, 1, "alice", "phone").await;
    assert_eq!(phone.ack(Command::Logout).await, TimAck::success(Command::Logout));
    laptop.ping().await;
    let path = format!("/accounts/{alice}/sessions");
    let (_, online) = it.get(0, &path).await;
    assert_eq!(online["sessions"][0]["deviceClass"], 1);
    let invalid = messenger_auth("alice", Some(""));
    assert_eq!(log_in(cluster, 0, &invalid).await.err(), Some(4104));

    let devices = reloaded.call(request(op::DEVICES)).await.devices.unwrap();
    let current: Vec<_> = devices.iter().filter(|device| device.current).collect();
    assert_eq!((devices.len(), current.len(), &*current[0].id), (3, 1, "phone"));
    assert!(reloaded.try_call(removal("unknown")).await.error.is_some());
    reloaded.call(removal("laptop")).await;
    assert!(laptop.ack(Command::Logout).await.ok);
    assert!(!device_ids(&mut reloaded).await.contains(&"laptop".to_owned()));

    // The same ID gets the same class again, but not the removed device's backlog.
    bob.say(&alice, "read on the phone").await;
    bob.message().await;
    while !device(cluster, 1, "alice", "phone").await.1.is_empty() {}
    assert_eq!(device(cluster, 0, "alice", "laptop").await.1, [""; 0]);
    Box::pin(token_is_bound_to_its_device(&it)).await;
}

async fn token_is_bound_to_its_device(it: &Administered) {
    let cluster = &it.cluster;
    let carol = it.register("carol").await;
    let port = cluster.port(0);
    let password = raw::auth("carol", "secret");
    let token = raw::post(port, Command::Token, Encoding::Thrift, &password)
        .await
        .n;
    let on = |id| TimAuth {
        pwd: None,
        token: token.clone().map(Token::Text),
        ..messenger_auth("carol", Some(id))
    };
    drop(log_in(cluster, 0, &on("web")).await.unwrap());
    assert_eq!(log_in(cluster, 1, &on("other")).await.err(), Some(4115));
    drop(log_in(cluster, 1, &on("web")).await.unwrap());

    let path = format!("/accounts/{carol}/devices");
    let (_, listed) = it.get(0, &path).await;
    let web = &listed["devices"][0];
    assert_eq!((&web["id"], &web["deviceClass"]), (&json!("web"), &json!(1)));
    for (token, id, status) in [
        (&it.read, "web", 403),
        (&it.operate, "other", 404),
        (&it.operate, "web", 204),
    ] {
        let path = format!("{path}/{id}");
        assert_eq!(it.call(0, token, ("DELETE", &path), Value::Null).await.0, status);
    }
    assert_eq!(log_in(cluster, 0, &on("web")).await.err(), Some(4115));
}

#[tim_macros::scenario]
async fn devices_and_events_cross_data_centers() {
    let sites = Deployment::start(&[1, 1]).await;
    let east = &sites[EAST];
    let west = &sites[WEST];
    let alice_id = east.register(0, "alice").await;
    let bob_id = east.register(0, "bob").await;
    let (mut alice, _) = device(east, 0, "alice", "phone").await;
    let (mut bob, _) = device(east, 0, "bob", "phone").await;
    alice.add_friend(&bob_id).await;
    bob.notice(business::ADD_ROSTER).await;
    bob.add_friend(&alice_id).await;
    alice.notice(business::FRIEND).await;
    let replicated = async {
        let mut laptop = loop {
            match log_in(west, 0, &messenger_auth("alice", Some("laptop"))).await {
                Ok((laptop, _)) => break laptop,
                Err(_) => tokio::time::sleep(Duration::from_millis(500)).await,
            }
        };
        while device_ids(&mut alice).await.len() < 2 || device_ids(&mut laptop).await.len() < 2 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        // Typing is lost until the east has imported the laptop's session.
        loop {
            bob.call(with_peer(op::TYPING, &alice_id)).await;
            let typing = tokio::time::timeout(Duration::from_millis(200), laptop.event(event::TYPING));
            if typing.await.is_ok() {
                break laptop;
            }
        }
    };
    let replicated = tokio::time::timeout(crate::support::WAIT_TIMEOUT, Box::pin(replicated));
    let mut laptop = replicated.await.unwrap();
    let room = TimReq {
        rtype: Some(business::NEW_ROOM),
        node: Some("topic".to_owned()),
        req_int: Some(OPEN),
        ..TimReq::default()
    };
    alice.send_struct(Command::Business, &room).await;
    laptop.event_where(|event| event.room.is_some()).await;
    alice.call(removal("laptop")).await;
    let told = laptop.ack(Command::Logout).await;
    assert_eq!(told.n.as_deref(), Some(DEVICE_REMOVED));
}

async fn cluster_with_webhook() -> (Receiver, TestCluster) {
    let receiver = Receiver::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    cluster.extra = format!(
        "[sessions]\nper_account_max = 9\n[accounts]\nallow_non_friend_messages = true\n\
         [webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = {secret:?}\ninclude_content = true\n\
         events = [\"message.sent\", \"message.edited\", \"message.deleted\"]\n",
        receiver.port
    );
    cluster.run_all().await;
    (receiver, cluster)
}

#[tim_macros::scenario]
async fn webhooks_name_offline_recipients_and_report_changes_to_messages() {
    let (receiver, cluster) = cluster_with_webhook().await;
    let mut people = People::online_at(cluster, &["alice", "bob", "carol", "dave"]).await;
    let room = people.room("alice", OPEN).await;
    for name in ["bob", "carol", "dave"] {
        people.join(name, &room).await;
    }
    let mute = TimRequest {
        muted: Some(true),
        ..in_room(op::PREFERENCES, &room)
    };
    people.at("carol").call(mute).await;
    for name in ["carol", "dave"] {
        people.sessions.remove(name).unwrap().close_with(1000).await;
    }
    let (mut alice, _) = device(&people.cluster, 0, "alice", "phone").await;
    let hello = to_room(&room, operation::NORMAL, "hello");
    alice.send_struct(Command::Message, &hello).await;
    let mid = alice.message().await.mid;
    for (command, od_type) in [
        (Command::Message, message::EDIT),
        (Command::Message, message::REACTION),
        (Command::RevokeMessage, operation::REVOKE),
    ] {
        let change = TimMessage {
            mid,
            ..to_room(&room, od_type, "new")
        };
        alice.send_struct(command, &change).await;
        assert_eq!(alice.message().await.od_type, od_type);
        // The revoke would remove the content of a queued edit.
        receiver.until("the edit", |it| it.events().len() >= 2).await;
    }
    for name in ["bob", "dave"] {
        alice.say(&people.id(name), "direct").await;
        alice.message().await;
    }
    receiver.until("five events", |it| it.events().len() >= 5).await;
    let events = receiver.events();
    let find = |key: &str, value: &str| {
        let found = events
            .iter()
            .find(|event| event[key] == value || event["message"][key] == value);
        found.unwrap_or_else(|| panic!("no {value} in {events:?}"))
    };
    let absent = |name: &str, muted: bool| json!({"account": people.id(name), "muted": muted});
    let mut expected = [absent("carol", true), absent("dave", false)];
    expected.sort_by_key(|absent| absent["account"].to_string());
    let sent = find("room", &room);
    assert_eq!(sent["offlineRecipients"], json!(expected));
    assert_eq!(sent["offlineRecipientsTruncated"], false);
    assert_eq!(sent["message"]["deviceClass"], 1);
    assert_eq!(find("to", &people.id("bob"))["offlineRecipients"], json!([]));
    assert_eq!(
        find("to", &people.id("dave"))["offlineRecipients"],
        json!([absent("dave", false)])
    );
    let edited = &find("type", "message.edited")["message"];
    assert_eq!(
        (&edited["mid"], &edited["content"]["dataString"]),
        (&json!(mid), &json!("new"))
    );
    assert_eq!(find("reason", "revoked")["message"]["mid"], json!(mid));
    assert!(
        events.iter().all(|event| event["type"] != "message.reacted"),
        "it is not configured"
    );
}

#[tim_macros::scenario]
async fn removed_device_loses_its_cursors_and_returns_without_a_backlog() {
    let cluster = TestCluster::start_with(1, &["d0"], "").await;
    let (alice, _) = cluster.friends("alice", "bob").await;
    device(&cluster, 0, "alice", "laptop").await.0.close().await;
    cluster
        .login(0, "bob")
        .await
        .send_text(&alice, "read on the phone")
        .await;
    let (mut phone, _) = device(&cluster, 0, "alice", "phone").await;
    let named = "SELECT COUNT(DISTINCT class) FROM tim_member WHERE class >= 64";
    let devices = || sqlite::sum(&cluster.directory.path().join("data"), named);
    eventually("both have cursors", async || devices() == 2).await;
    phone.call(removal("laptop")).await;
    phone.close().await;
    cluster.advance(Duration::from_mins(1)).await;
    eventually("the laptop's are deleted", async || devices() == 1).await;
    assert_eq!(device(&cluster, 0, "alice", "laptop").await.1, [""; 0]);
}
