//! Erased content and revoked access stay gone on every path: delivery, history, lists, attachments and
//! webhooks.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{OPEN, to_room};
use crate::support::person::{DIRECT_HISTORY, business_request, direct, texts};
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually, http};
use serde_json::{Value, json};
use std::time::Duration;
use tim_store::{Recipient, outbox};
use tim_wire::extension::message::{ATTACHMENT, EDIT, REACTION};
use tim_wire::extension::{TimAttachment, TimRequest, op};
use tim_wire::structs::business;
use tim_wire::structs::operation::{BURN, NORMAL, REVOKE};
use tim_wire::{Command, Encoding, TimAck, TimMessage, TimReq};

const FILE: &[u8] = b"the file";
const SESSIONS: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";
const DELETION: &str = "[accounts.deletion]\nsettle_seconds = 8\n";
/// Any name is an account, and a deleted one can be used again.
const ANYONE: &str = "[accounts]\nids = \"names\"\nusers = \"anyone\"\n";

/// One node with attachments, and a webhook endpoint that is down.
struct Scene {
    it: Administered,
    hook: Receiver,
    port: u16,
}

impl Scene {
    async fn start(accounts: &str) -> Self {
        let hook = Receiver::start().await;
        let cluster = TestCluster::prepare(1, &["d0"]);
        hook.answers(503);
        let secret = cluster.directory.path().join("webhook.secret");
        std::fs::write(&secret, "only the two of us know").unwrap();
        let more = format!(
            "{SESSIONS}{accounts}{DELETION}[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = {secret:?}\n\
             include_content = true\nevents = [\"message.sent\", \"message.edited\", \"message.reacted\"]\n",
            hook.port
        );
        let it = Administered::start_on(cluster.with_attachments(""), &more).await;
        let port = it.cluster.port(0);
        Self { it, hook, port }
    }

    /// Returns a session of the account's phone, and its offline messages.
    async fn login(&self, name: &str) -> (Raw, Vec<TimMessage>) {
        let mut client = Raw::messenger(self.port, name, Some("phone"), Encoding::Json).await;
        let missed = client.offline().await;
        (client, missed)
    }

    async fn transfer(&self, method: &str, path: &str) -> u16 {
        let body = if method == "PUT" { FILE } else { &[] };
        http::request(self.port, method, path, body).await.unwrap().0
    }

    /// Uploads a file, sends it with a message and returns the `mid`.
    async fn share(&self, client: &mut Raw, upload: TimRequest, mut message: TimMessage) -> i64 {
        let upload = reserve(client, upload).await;
        assert_eq!(self.transfer("PUT", &upload.path).await, 201);
        message.extend = Some([(ATTACHMENT.to_owned(), upload.id)].into());
        client.echo_of(&message).await.mid.unwrap()
    }

    async fn delete_account(&self, id: &str) {
        assert_eq!(
            self.it
                .api("DELETE", &format!("/accounts/{id}"), Value::Null)
                .await
                .0,
            202
        );
        self.it.await_deletions(0).await;
    }

    /// Lets the endpoint accept `count` events, and returns their sorted texts.
    async fn webhook_texts(&self, count: usize) -> Vec<String> {
        self.hook.answers(200);
        self.it.cluster.advance(Duration::from_secs(90)).await;
        self.hook
            .until("the events", |hook| hook.events().len() >= count)
            .await;
        let text = |event: &Value| match &event["message"] {
            message if message["contentOmitted"] == true && message["content"].is_null() => {
                "omitted".to_owned()
            }
            message => message["content"]["dataString"].to_string().replace('"', ""),
        };
        let mut texts: Vec<String> = self.hook.events().iter().map(text).collect();
        texts.sort_unstable();
        texts
    }
}

async fn reserve(client: &mut Raw, upload: TimRequest) -> TimAttachment {
    let upload = TimRequest {
        name: Some("notes.txt".to_owned()),
        size: Some(FILE.len() as i64),
        ..upload
    };
    client.call(upload).await.attachment.unwrap()
}

fn download(peer: &str, mid: i64) -> TimRequest {
    TimRequest {
        mid: Some(mid),
        ..with_peer(op::DOWNLOAD, peer)
    }
}

async fn ask(client: &mut Raw, rtype: i32, node: &str, other: Option<&str>) -> TimAck {
    let request = TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        node2: other.map(str::to_owned),
        req_int: (rtype == business::NEW_ROOM).then_some(OPEN),
        req_str: Some("come in".to_owned()),
        ..TimReq::default()
    };
    let ack = client.ack_of(Command::Business, &request).await;
    assert!(ack.ok, "{ack:?}");
    ack
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn deleted_room_is_unreadable_and_releases_its_files() {
    let scene = Scene::start("").await;
    let bob = scene.it.register("bob").await;
    scene.it.register("alice").await;
    scene.login("bob").await.0.close().await;
    let (mut alice, _) = scene.login("alice").await;
    let room = ask(&mut alice, business::NEW_ROOM, "topic", None)
        .await
        .n
        .unwrap();
    ask(&mut alice, business::PULL_ROOM, &room, Some(&bob)).await;
    let message = to_room(&room, NORMAL, "with a file");
    let mid = scene.share(&mut alice, in_room(op::UPLOAD, &room), message).await;
    for (od_type, text) in [(EDIT, "an edit"), (REACTION, "+1"), (31, "for applications")] {
        let mut message = to_room(&room, od_type, text);
        message.mid = Some(mid).filter(|_| od_type != 31);
        alice.echo_of(&message).await;
    }
    // The file is not on the newest page of history.
    for number in 0..110 {
        alice.send_text_in(&room, &number.to_string()).await;
    }
    let attachment = format!("/rooms/{room}/history/{mid}/attachment");
    let (_, issued) = scene.it.api("GET", &attachment, Value::Null).await;
    let path = issued["path"].as_str().unwrap();
    assert_eq!(scene.transfer("GET", path).await, 200);

    let deletion = format!("/rooms/{room}?removeMembers=true");
    assert_eq!(scene.it.api("DELETE", &deletion, Value::Null).await.0, 204);
    let (_, missed) = scene.login("bob").await;
    assert_eq!(missed.last().unwrap().bn_type, Some(business::KICK_ROOM));
    assert_eq!(texts(missed), ["come in"]);
    assert_eq!(scene.transfer("GET", path).await, 404);
    for path in [attachment, format!("/rooms/{room}/history")] {
        assert_eq!(scene.it.api("GET", &path, Value::Null).await.0, 404, "{path}");
    }
    eventually("the files are deleted", async || {
        scene.it.cluster.attachment_files().is_empty()
    })
    .await;
    let limits = alice.call(request(op::INFO)).await.limits.unwrap();
    assert_eq!(limits.attachment_used_bytes, 0);
    assert_eq!(scene.webhook_texts(114).await, ["omitted"; 114]);
}

#[tim_macros::scenario]
async fn whatever_revokes_a_login_token_revokes_attachment_paths() {
    let scene = Scene::start("").await;
    let block = json!({"seconds": 60});
    let revocations = [
        vec![("PUT", "password", json!({"password": "secret"}))],
        vec![("DELETE", "sessions", Value::Null)],
        vec![("DELETE", "devices/phone", Value::Null)],
        vec![("PUT", "block", block), ("DELETE", "block", Value::Null)],
    ];
    for (number, calls) in revocations.into_iter().enumerate() {
        let name = format!("user{number}");
        let id = scene.it.register(&name).await;
        let (mut client, _) = scene.login(&name).await;
        let upload = || with_peer(op::UPLOAD, &id);
        let mid = scene
            .share(&mut client, upload(), direct(&id, NORMAL, None, "note"))
            .await;
        let get = client.call(download(&id, mid)).await.attachment.unwrap().path;
        let put = reserve(&mut client, upload()).await.path;
        client.close().await;
        scene.login(&name).await.0.close().await;
        assert_eq!(
            scene.transfer("GET", &get).await,
            200,
            "a new session revokes nothing"
        );

        for (method, path, body) in &calls {
            let (code, body) = scene
                .it
                .api(method, &format!("/accounts/{id}/{path}"), body.clone())
                .await;
            assert!(code < 300, "{body}");
        }
        let are_refused = async || {
            for (method, path) in [("GET", &get), ("PUT", &put), ("DELETE", &put)] {
                assert_eq!(
                    scene.transfer(method, path).await,
                    403,
                    "{method} after {calls:?}"
                );
            }
        };
        are_refused().await;
        let (mut client, _) = scene.login(&name).await;
        are_refused().await;
        let get = client.call(download(&id, mid)).await.attachment.unwrap().path;
        assert_eq!(scene.transfer("GET", &get).await, 200, "{calls:?}");
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn deleted_non_members_leave_no_trace_in_a_room_in_any_data_center() {
    let mut sites = Deployment::default();
    for _ in [EAST, WEST] {
        let mut cluster = TestCluster::prepare(1, &["d0"]);
        cluster.extra = format!("{SESSIONS}{DELETION}");
        sites.adopt(cluster);
    }
    sites.run_all().await;
    let mut ids = Vec::new();
    for name in ["founder", "inviter", "east", "west", "banned", "stays-banned"] {
        ids.push(sites[EAST].register(0, name).await);
    }
    let mut founder = sites[EAST].login(0, "founder").await;
    let room = ask(&mut founder, business::NEW_ROOM, "topic", None)
        .await
        .n
        .unwrap();
    let mut inviter = sites[EAST].login(0, "inviter").await;
    for (invited, banned) in ids[2..4].iter().zip(&ids[4..]) {
        ask(&mut inviter, business::PULL_ROOM, &room, Some(invited)).await;
        ask(&mut founder, business::BLOCK_ROOM_MEMBER, &room, Some(banned)).await;
    }
    founder.close().await;
    sites.in_sync().await;
    for mut client in [inviter, sites[EAST].login(0, "banned").await] {
        let deletion = TimRequest {
            password: Some("secret".to_owned()),
            ..request(op::DELETE_ACCOUNT)
        };
        client.call(deletion).await;
    }
    for site in [EAST, WEST] {
        let are_erased = async || sites[site].log(0).matches("an account has been deleted").count() >= 2;
        eventually("both accounts are erased", are_erased).await;
    }
    // Time for replication to bring a trace back.
    sites[EAST].advance(Duration::from_secs(10)).await;
    sites.in_sync().await;

    for (site, name) in [(EAST, "east"), (WEST, "west")] {
        assert_eq!(sites[site].login(0, name).await.offline().await, [], "{name}");
        let mut founder = sites[site].login(0, "founder").await;
        let bans = business_request(business::BLOCK_ROOM_MEMBER_LIST, &room, None);
        founder.send_struct(Command::Business, &bans).await;
        let bans = founder.nodes().await;
        assert_eq!(bans.nodelist.unwrap(), ids[5..], "{name}");
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn new_owner_of_a_deleted_id_reads_nothing_of_the_old_one() {
    let scene = Scene::start(ANYONE).await;
    let history = async |client: &mut Raw, peer: &str| {
        let page = client.call(with_peer(op::HISTORY, peer)).await.messages;
        texts(page.into_iter().flatten().map(|item| item.message))
    };
    let (mut otto, _) = scene.login("otto").await;
    let mut sent = Vec::new();
    for owner in 0..2 {
        let old = format!("old {owner}");
        let new = format!("new {owner}");
        let message = direct("anna", NORMAL, None, &old);
        let mid = scene
            .share(&mut otto, with_peer(op::UPLOAD, "anna"), message)
            .await;
        let (mut anna, _) = scene.login("anna").await;
        let path = anna.call(download("otto", mid)).await.attachment.unwrap().path;
        scene.delete_account("anna").await;

        let (mut anna, missed) = scene.login("anna").await;
        assert_eq!(
            (texts(missed), history(&mut anna, "otto").await),
            Default::default()
        );
        assert!(anna.try_call(download("otto", mid)).await.error.is_some());
        assert_eq!(scene.transfer("GET", &path).await, 403);
        let error = anna
            .ack_of(Command::BurnMessage, &direct("otto", BURN, Some(mid), ""))
            .await
            .error;
        assert_eq!(error.and_then(|error| error.code), Some(4104));
        anna.close().await;
        otto.send_text("anna", &new).await;
        let (mut anna, missed) = scene.login("anna").await;
        assert_eq!(texts(missed), [new.as_str()]);
        assert_eq!(history(&mut anna, "otto").await, [new.as_str()]);
        assert_eq!(
            texts(anna.newest(DIRECT_HISTORY, "otto", 10).await),
            [new.as_str()]
        );
        let list = anna.call(request(op::CONVERSATIONS)).await.conversations.unwrap();
        assert_eq!(list.iter().map(|item| item.unread).collect::<Vec<_>>(), [1]);
        anna.close().await;
        sent.splice(..0, [new, old]);
        assert_eq!(history(&mut otto, "anna").await, sent);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn webhooks_neither_store_nor_send_erased_or_replaced_text() {
    let scene = Scene::start(ANYONE).await;
    let (mut anna, _) = scene.login("anna").await;
    let changes: [&[(i8, &str)]; 4] = [
        &[(EDIT, "gone: edit"), (REACTION, "gone: reaction"), (REVOKE, "")],
        &[(EDIT, "gone: first edit"), (EDIT, "kept: last edit")],
        &[
            (EDIT, "kept: only edit"),
            (REACTION, "gone: first"),
            (REACTION, "kept: last reaction"),
        ],
        &[],
    ];
    let mut mid = 0;
    for (number, changes) in changes.into_iter().enumerate() {
        mid = anna
            .send_text("otto", &format!("gone: {number}"))
            .await
            .mid
            .unwrap();
        for (od_type, text) in changes {
            anna.echo_of(&direct("otto", *od_type, Some(mid), text)).await;
        }
    }
    let deletion = format!("/accounts/anna/history/otto/{mid}");
    assert!(scene.it.api("DELETE", &deletion, Value::Null).await.0 < 300);
    anna.send_text("otto", "kept: message").await;
    // The next owner's note takes the position of the first one's.
    let (mut ida, _) = scene.login("ida").await;
    ida.send_text("otto", "gone: with its sender").await;
    ida.send_text("ida", "gone: note").await;
    scene.delete_account("ida").await;
    scene.login("ida").await.0.send_text("ida", "kept: note").await;

    let (database, _) = Databases::of(&scene.it.cluster).await.at(b"any");
    let queued = outbox::waiting_events(&database, Recipient::Webhook, 100)
        .await
        .unwrap();
    let kept =
        ["last edit", "last reaction", "message", "note", "only edit"].map(|text| format!("kept: {text}"));
    let texts = scene.webhook_texts(15).await;
    assert_eq!(texts[..5], kept);
    assert_eq!(texts[5..], ["omitted"; 10]);
    assert!(
        queued.len() == 15 && !format!("{queued:?}").contains("gone"),
        "{queued:?}"
    );
}
