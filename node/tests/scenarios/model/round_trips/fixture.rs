//! Makes the account `me` and the room `$room` of `tenants/probes.txt` large.

use super::subject::{DOMAIN, Subject, section};
use crate::model::tenants::table::Values;
use serde_json::{Value, json};

const BATCH_RECORDS: usize = 500;

#[derive(Clone, Copy)]
pub(super) struct Size {
    /// Further accounts. Each is a member of `$room`, and has written to `me`, which has as many rooms.
    pub(super) accounts: usize,
    /// In `$room`, and between `me` and `peer`.
    pub(super) messages: usize,
    /// To one message.
    pub(super) reactions: usize,
    /// Of `me`.
    pub(super) files: usize,
}

impl Size {
    pub(super) fn times(self, factor: usize) -> Self {
        Self {
            accounts: factor * self.accounts,
            messages: factor * self.messages,
            reactions: factor * self.reactions,
            files: factor * self.files,
        }
    }
}

fn user(number: usize) -> Value {
    json!({"name": format!("user{number}"), "domain": DOMAIN})
}

/// Returns the records in stages, each of which refers only to earlier ones.
fn records(size: Size, values: &Values) -> [Vec<Value>; 3] {
    let [me, peer, room, popular] = ["me", "peer", "room", "popular"].map(|name| &values[name]);
    let mut accounts = Vec::new();
    let mut relations = Vec::new();
    let reactions = (0..size.reactions).map(|number| json!({"account": user(number), "text": "+"}));
    let reactions = Vec::from_iter(reactions);
    // The second message keeps the reactions out of the list's preview.
    let mut messages = vec![
        json!({"id": "liked", "from": me, "room": popular, "text": "liked", "reactions": reactions}),
        json!({"id": "later", "from": me, "room": popular, "text": "later"}),
    ];
    for number in 0..size.accounts {
        let account = user(number);
        let profile = json!({"nickname": format!("user {number}")});
        accounts.push(json!({"type": "account", "account": account, "profile": profile}));
        let own = json!({"name": format!("room{number}"), "domain": DOMAIN});
        relations
            .push(json!({"type": "room", "room": own, "founder": me, "private": false, "topic": "order"}));
        relations.push(json!({"type": "member", "room": room, "account": account}));
        messages.push(json!({"id": 1, "from": account, "to": me, "text": "hello"}));
    }
    for id in 1..=size.messages {
        messages.push(json!({"id": id, "from": user(id % size.accounts), "room": room, "text": "filler"}));
        messages.push(json!({"id": id, "from": peer, "to": me, "text": "filler"}));
    }
    // An import only appends, so its messages must be newer than those that the conversations have.
    let now = u64::try_from(tim_environment::clock::unix_time().as_millis()).unwrap();
    for (sent_at, message) in (now + 1..).zip(&mut messages) {
        message["type"] = json!("message");
        message["sentAt"] = json!(sent_at);
    }
    [accounts, relations, messages]
}

async fn import(subject: &Subject<'_>, records: &[Value]) {
    let body = Vec::from_iter(records.iter().map(Value::to_string)).join("\n");
    let route = ("POST", "/import");
    let request = subject
        .cluster
        .admin_send(0, &subject.app.token, route, body.as_bytes());
    let (status, result) = Box::pin(request).await;
    assert_eq!(status, 200, "{result}");
    let outcomes = result["outcomes"].as_array().unwrap();
    let is_stored = |outcome: &Value| outcome == "created" || outcome == "updated";
    assert!(outcomes.iter().all(is_stored), "{result}");
}

pub(super) async fn fill(subject: &mut Subject<'_>, size: Size) {
    let none = Values::new();
    subject.app.prepare("stored", &none).await;
    subject.app.run(section("rooms"), &none).await;
    for _ in 0..size.files {
        subject.app.run(section("file"), &none).await;
    }
    for stage in records(size, &subject.app.values) {
        for batch in stage.chunks(BATCH_RECORDS) {
            import(subject, batch).await;
            // The relay would keep the text of every statement.
            subject.relay.take();
        }
    }
    subject.app.run(section("imported"), &none).await;
}
