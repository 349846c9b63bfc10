//! Bot accounts: their mark, what their credential reaches, and their webhooks.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::request;
use crate::support::people::PRIVATE;
use crate::support::person::{business_request, by_token, direct, nodes_query, profile_change};
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http};
use aws_lc_rs::hmac;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::message::BOT;
use tim_wire::extension::op;
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Command, TimAuth, TimMessage, TimUserBean, Token};

const CONSENT: &str = "[rooms]\ninvitations_need_consent = true";

struct Bot {
    id: String,
    token: String,
    secret: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Bot {
    async fn create(it: &Administered, name: &str, endpoint: Option<&Receiver>) -> Self {
        let url = endpoint.map(|endpoint| format!("http://127.0.0.1:{}/hook", endpoint.port));
        let body = json!({"name": name, "picture": "picture", "webhookUrl": url});
        let created = done(it, "POST", "/bots", body).await;
        Self {
            id: text(&created["account"]),
            token: text(&created["token"]),
            secret: text(&created["webhookSecret"]),
        }
    }

    /// Calls a route below the bot's own account.
    async fn call(&self, it: &Administered, method: &str, path: &str, body: Value) -> (u16, Value) {
        let path = format!("/accounts/me/{path}");
        it.call(0, &self.token, (method, &path), body).await
    }

    async fn status(&self, it: &Administered, method: &str, path: &str) -> u16 {
        self.call(it, method, path, Value::Null).await.0
    }

    async fn befriend(&self, it: &Administered, account: &str) {
        done(
            it,
            "PUT",
            &format!("/accounts/{account}/roster/{}", self.id),
            Value::Null,
        )
        .await;
        assert_eq!(self.status(it, "PUT", &format!("roster/{account}")).await, 204);
    }

    fn login(&self) -> TimAuth {
        by_token(Token::Text(self.token.clone()))
    }
}

/// Makes an administrator's call that must succeed.
async fn done(it: &Administered, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = it.api(method, path, body).await;
    assert!(status < 300, "{method} {path}: {response}");
    response
}

/// Sends a message as an account, and returns it.
async fn post(it: &Administered, from: &str, body: Value) -> Value {
    done(it, "POST", &format!("/accounts/{from}/messages"), body).await["message"].clone()
}

/// Creates a private room, to which `alice` invites an account.
async fn room_inviting(it: &Administered, alice: &str, account: &str) -> String {
    let mut alice = it.cluster.person_with_id(0, "alice", alice).await;
    let room = alice.new_room(PRIVATE, &[account]).await;
    alice.close().await;
    room
}

#[tim_macros::scenario]
async fn only_the_server_marks_profiles_and_messages() {
    let it = Administered::start(1, "").await;
    let bot = Bot::create(&it, "helper", None).await;
    let mut alice = it.cluster.person(0, "alice").await;
    let me = alice.id.clone();
    bot.befriend(&it, &me).await;
    alice.offline().await;

    let forged = || Some([(BOT.to_owned(), "1".to_owned())].into());
    let profile = TimUserBean {
        extend: forged(),
        ..TimUserBean::default()
    };
    alice.accepted(Command::Nodes, &profile_change(profile)).await;
    let query = nodes_query(node_kind::USER_INFO, &[bot.id.as_str(), me.as_str()]);
    let profiles = alice.query(&query).await.usermap.unwrap();
    assert!(profiles[&bot.id].is_bot() && !profiles[&me].is_bot());
    let path = format!("/accounts/{}/profile", bot.id);
    let shown = done(&it, "PATCH", &path, json!({"extend": {}})).await;
    assert_eq!(
        json!([shown["bot"], shown["nickname"], shown["cover"]]),
        json!([true, "helper", "picture"])
    );

    let message = TimMessage {
        extend: forged(),
        ..direct(&bot.id, operation::NORMAL, None, "forged")
    };
    assert!(!alice.echo_of(&message).await.is_from_bot());
    let mut session = Raw::logged_in(it.cluster.port(0), &bot.login()).await;
    session.say(&me, "by session").await;
    assert!(alice.skip_to_text("by session").await.is_from_bot());
    // The second stream repeats the first.
    let path = format!("/accounts/me/streamed-messages?peer={me}&id=1");
    for _ in 0..2 {
        let streamed = it
            .cluster
            .admin_send(0, &bot.token, ("POST", &path), b"streamed")
            .await;
        assert_eq!(streamed.0, 200, "{}", streamed.1);
    }
    let posted = post(
        &it,
        &bot.id,
        json!({"id": 2, "peer": me, "text": "by an administrator"}),
    )
    .await;
    let path = format!("history/{me}/{}", posted["number"]);
    assert_eq!(
        bot.call(&it, "PUT", &path, json!({"text": "edited"})).await.0,
        204
    );
    let (_, history) = bot.call(&it, "GET", &format!("history/{me}"), Value::Null).await;
    let messages = history["messages"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(messages.map(|one| json!([one["text"], one["bot"]]))),
        json!([
            ["edited", true],
            ["streamed", true],
            ["by session", true],
            ["forged", null]
        ])
    );
}

#[tim_macros::scenario]
async fn bot_joins_only_when_asked_and_reads_and_deletes_only_its_own() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]).with_attachments(""), CONSENT).await;
    let bot = Bot::create(&it, "helper", None).await;
    let alice = it.register("alice").await;
    let (status, problem) = bot
        .call(&it, "PUT", &format!("roster/{alice}"), Value::Null)
        .await;
    assert_eq!((status, &problem["code"]), (409, &json!("TIM-P170")));

    let room = room_inviting(&it, &alice, &bot.id).await;
    let file = json!({"room": room, "name": "a.txt", "size": 2});
    let upload = done(&it, "POST", &format!("/accounts/{alice}/attachments"), file).await;
    let port = it.cluster.port(0);
    let path = text(&upload["path"]);
    assert!(http::request(port, "PUT", &path, b"hi").await.unwrap().0 < 300);
    let question = post(
        &it,
        &alice,
        json!({"id": 1, "room": room, "attachment": upload["id"]}),
    )
    .await;
    let history = format!("rooms/{room}/history");
    let question = format!("{history}/{}", question["number"]);
    let attachment = format!("{question}/attachment");
    let members = format!("rooms/{room}/members");
    for path in [&history, &attachment, &members] {
        assert!(bot.status(&it, "GET", path).await >= 400, "{path}");
    }
    let (_, list) = bot.call(&it, "POST", "conversations", json!({})).await;
    assert_eq!(list["conversations"][0]["invited"], true, "{list}");
    assert_eq!(bot.status(&it, "PUT", &format!("invitations/{room}")).await, 204);
    let (_, download) = bot.call(&it, "GET", &attachment, Value::Null).await;
    let downloaded = http::get(port, &text(&download["path"])).await.unwrap();
    assert_eq!(downloaded, (200, "hi".to_owned()));
    let (_, members) = bot.call(&it, "GET", &members, Value::Null).await;
    assert!(members["accounts"].as_array().unwrap().contains(&json!(alice)));
    let name = json!({"nickname": "Alice"});
    let path = format!("/accounts/{alice}/profile");
    done(&it, "PATCH", &path, name).await;
    let path = format!("profiles/{alice}");
    assert_eq!(
        bot.call(&it, "GET", &path, Value::Null).await.1["nickname"],
        "Alice"
    );

    bot.befriend(&it, &alice).await;
    let greeting = post(&it, &alice, json!({"id": 2, "peer": bot.id, "text": "hello"})).await;
    let chat = format!("history/{alice}");
    let greeting = format!("{chat}/{}", greeting["number"]);
    for (history, others, answer) in [
        (
            history,
            question,
            json!({"id": 3, "room": room, "text": "answer"}),
        ),
        (chat, greeting, json!({"id": 4, "peer": alice, "text": "answer"})),
    ] {
        let (_, sent) = bot.call(&it, "POST", "messages", answer).await;
        let own = format!("{history}/{}", sent["message"]["number"]);
        assert!(bot.status(&it, "DELETE", &others).await >= 400, "{others}");
        assert_eq!(bot.status(&it, "DELETE", &own).await, 204, "{own}");
        let (_, page) = bot.call(&it, "GET", &history, Value::Null).await;
        let left = page["messages"].as_array().unwrap();
        assert!(left.len() == 1 && left[0]["from"] == alice, "{page}");
    }
}

/// Covers every operation in the OpenAPI document.
#[tim_macros::scenario]
async fn bot_account_reaches_only_the_listed_routes() {
    let it = Administered::start(1, "failed_authentications_per_address_per_minute = 0").await;
    let bot = Bot::create(&it, "helper", None).await;
    let other = it.register("other").await;
    let (_, document) = it.call(0, "", ("GET", "/openapi.json"), Value::Null).await;
    let mut further = Vec::new();
    for (template, methods) in document["paths"].as_object().unwrap() {
        for (method, described) in methods.as_object().unwrap() {
            let roles = described["security"].as_array().unwrap();
            let has = |role: &str| roles.contains(&json!({"token": [role]}));
            for account in [&bot.id, &other] {
                let path = template.replace("{account}", account).replace(['{', '}'], "");
                let call = (&method.to_uppercase()[..], path.trim_start_matches("/api/v1"));
                let (status, problem) = it.call(0, &bot.token, call, json!({})).await;
                let is_open = (has("bot") || has("botAccount")) && *account == bot.id;
                assert_eq!(status != 403, is_open, "{method} {path}: {status} {problem}");
            }
            further.extend(described["operationId"].as_str().filter(|_| has("botAccount")));
        }
    }
    further.sort_unstable();
    let documented = "acceptInvitation addToRoster declineInvitation deleteMessage leaveRoom listConversations \
        listRoomMembersAsMember readAttachment readHistory readProfileAsAccount \
        readRoomAttachmentAsMember readRoomHistoryAsMember removeFromRoster revokeRoomMessage";
    assert_eq!(further.join(" "), documented);
}

/// Covers every operation of command 98. A unit test covers the other commands.
#[tim_macros::scenario]
async fn only_a_bot_account_logs_in_and_reaches_only_the_listed_operations() {
    let it = Administered::start(1, "").await;
    let bot = Bot::create(&it, "helper", None).await;
    let alice = it.register("alice").await;
    let mut session = Raw::logged_in(it.cluster.port(0), &bot.login()).await;
    let mut reached = Vec::new();
    for name in op::ALL {
        let info = session
            .try_call(request(name))
            .await
            .error
            .and_then(|error| error.info);
        if !info.is_some_and(|info| info.starts_with("TIM-P170")) {
            reached.push(*name);
        }
    }
    reached.sort_unstable();
    let documented = "abortMessage acceptInvitation appendMessage conversationKeys conversations declineInvitation \
        download finishMessage history info pins read receipts search startMessage typing upload";
    assert_eq!(reached.join(" "), documented);
    let block = business_request(business::BLOCK_ROSTER, &alice, None);
    assert_eq!(session.is_refused(Command::Business, &block).await, 4105);

    let own = format!("/accounts/{}", bot.id);
    for (method, path, body) in [
        ("PUT", "password", json!({"password": "secret"})),
        ("POST", "tokens", Value::Null),
    ] {
        let (_, problem) = it.api(method, &format!("{own}/{path}"), body).await;
        assert_eq!(problem["code"], "TIM-P170", "{path}");
    }
    let device = json!({"device": "bot"});
    done(&it, "POST", &format!("{own}/bot-credentials"), device.clone()).await;
    session.logged_out().await;
    let issued = done(&it, "POST", &format!("/accounts/{alice}/bot-credentials"), device).await;
    for login in [bot.login(), by_token(Token::Text(text(&issued["token"])))] {
        assert_eq!(it.cluster.try_login(0, &login).await.err(), Some(4115));
    }
}

/// Waits for a number of accepted events, and returns the type and text of each.
async fn events(endpoint: &Receiver, count: usize) -> Value {
    endpoint
        .until("the events", |it| it.events().len() >= count)
        .await;
    let summary = |event: &Value| json!([event["type"], event["message"]["content"]["dataString"]]);
    endpoint.events().iter().map(summary).collect()
}

fn assert_signed(endpoint: &Receiver, bot: &Bot) {
    let told = endpoint.requests("/hook").remove(0);
    let header = |name: &str| told.headers[name].to_str().unwrap().to_owned();
    let signed = [header("tim-timestamp").into_bytes(), told.body.clone()].join(&b'.');
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, bot.secret.as_bytes()), &signed);
    let digits: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(header("tim-signature"), format!("v1={digits}"));
}

#[tim_macros::scenario]
async fn each_webhook_gets_only_its_bots_events_despite_a_failing_one() {
    let working = Receiver::start().await;
    let failing = Receiver::start().await;
    failing.answers(503);
    let it = Administered::start(2, CONSENT).await;
    let bot = Bot::create(&it, "helper", Some(&working)).await;
    let other = Bot::create(&it, "other", Some(&failing)).await;
    let alice = it.register("alice").await;
    for (account, url) in [(&bot.id, "ftp://127.0.0.1/"), (&alice, "http://127.0.0.1/")] {
        let path = format!("/accounts/{account}/webhook");
        assert_eq!(it.api("PUT", &path, json!({"url": url})).await.0, 400, "{url}");
    }
    post(
        &it,
        &alice,
        json!({"id": 1, "peer": other.id, "text": "for the other"}),
    )
    .await;
    failing
        .until("a failure", |it| !it.requests("/hook").is_empty())
        .await;

    let room = room_inviting(&it, &alice, &bot.id).await;
    post(
        &it,
        &alice,
        json!({"id": 2, "room": room, "text": "before it has joined"}),
    )
    .await;
    assert_eq!(events(&working, 1).await, json!([["room.invited", null]]));
    let invitation = working.take_events().remove(0);
    assert_eq!(
        json!([invitation["room"], invitation["by"]]),
        json!([room, alice])
    );
    let path = format!("/accounts/{alice}/roster/{}", bot.id);
    done(&it, "PUT", &path, Value::Null).await;
    assert_eq!(events(&working, 1).await, json!([["friend.requested", null]]));
    assert_eq!(working.take_events()[0]["by"], alice);

    assert_eq!(bot.status(&it, "PUT", &format!("invitations/{room}")).await, 204);
    post(&it, &bot.id, json!({"id": 3, "room": room, "text": "its own"})).await;
    post(&it, &alice, json!({"id": 4, "room": room, "text": "in the room"})).await;
    assert_eq!(
        events(&working, 1).await,
        json!([["message.sent", "in the room"]])
    );
    post(
        &it,
        &other.id,
        json!({"id": 5, "peer": bot.id, "text": "from a bot"}),
    )
    .await;
    assert_eq!(
        events(&working, 2).await[1],
        json!(["message.sent", "from a bot"])
    );
    let marks = working
        .events()
        .into_iter()
        .map(|event| event["message"]["bot"].clone());
    assert_eq!(Value::from_iter(marks), json!([null, true]));

    assert_signed(&working, &bot);

    failing.answers(204);
    assert_eq!(
        events(&failing, 1).await,
        json!([["message.sent", "for the other"]])
    );
}

#[tim_macros::scenario]
async fn webhook_gets_edits_and_deletions() {
    let endpoint = Receiver::start().await;
    let it = Administered::start(1, "").await;
    let bot = Bot::create(&it, "helper", Some(&endpoint)).await;
    let alice = it.register("alice").await;
    bot.befriend(&it, &alice).await;
    let next = async |kind: &str| {
        let is_wanted = |event: &Value| event["type"] == kind;
        endpoint
            .until(kind, |seen| seen.events().iter().any(is_wanted))
            .await;
        endpoint.take_events().into_iter().find(is_wanted).unwrap()["message"].clone()
    };
    let path = |message: &Value| format!("/accounts/{alice}/history/{}/{}", bot.id, message["number"]);

    let question = post(&it, &alice, json!({"id": 1, "peer": bot.id, "text": "first"})).await;
    next("message.sent").await;
    done(&it, "PUT", &path(&question), json!({"text": "second"})).await;
    let edited = next("message.edited").await;
    assert_eq!(
        json!([edited["mid"], edited["content"]["dataString"]]),
        json!([question["number"], "second"])
    );

    let answer = post(&it, &bot.id, json!({"id": 2, "peer": alice, "text": "its own"})).await;
    for (message, from, to) in [(&question, &alice, &bot.id), (&answer, &bot.id, &alice)] {
        done(&it, "DELETE", &path(message), Value::Null).await;
        assert_eq!(
            next("message.deleted").await,
            json!({"mid": message["number"], "from": from, "to": to})
        );
    }
}

#[tim_macros::scenario]
async fn webhook_pauses_while_its_bot_has_no_valid_credential() {
    let endpoint = Receiver::start().await;
    let it = Administered::start(2, "").await;
    let bot = Bot::create(&it, "helper", Some(&endpoint)).await;
    let alice = it.register("alice").await;
    let path = |rest: &str| format!("/accounts/{}/{rest}", bot.id);
    let origin = format!("http://127.0.0.1:{}", endpoint.port);
    let revocations = [
        vec![("DELETE", "devices/bot", Value::Null)],
        vec![("DELETE", "sessions", Value::Null)],
        vec![
            ("PUT", "block", json!({"seconds": 3_600})),
            ("DELETE", "block", Value::Null),
        ],
    ];
    for (id, calls) in (1_u64..).zip(revocations) {
        endpoint.answers(503);
        post(&it, &alice, json!({"id": id, "peer": bot.id, "text": "queued"})).await;
        endpoint
            .until("a failure", |seen| !seen.requests("/hook").is_empty())
            .await;
        for (method, rest, body) in calls {
            done(&it, method, &path(rest), body).await;
        }
        // A request that was in flight fails too.
        it.cluster.advance(Duration::from_secs(1)).await;
        endpoint.answers(204);
        post(
            &it,
            &alice,
            json!({"id": id + 10, "peer": bot.id, "text": "later"}),
        )
        .await;
        it.cluster.advance(Duration::from_secs(20)).await;
        assert_eq!(Value::from(endpoint.take_events()), json!([]), "revocation {id}");
        let state = done(&it, "GET", &path("webhook"), Value::Null).await;
        assert_eq!(state, json!({"origin": origin, "paused": true}));

        done(&it, "POST", &path("bot-credentials"), json!({"device": "bot"})).await;
        let missed = events(&endpoint, 2).await;
        for content in ["queued", "later"] {
            let event = json!(["message.sent", content]);
            assert!(missed.as_array().unwrap().contains(&event), "{missed}");
        }
        endpoint.take_events();
        let state = done(&it, "GET", &path("webhook"), Value::Null).await;
        assert_eq!(state["paused"], false);
    }
}
