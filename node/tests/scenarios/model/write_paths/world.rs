//! The accounts and rooms that the probes use.
//!
//! `$writer` manages `$room`, which `$reader` has founded and `$third` is in. It is also a member of the
//! encrypted room `$secret`, and the only one of the encrypted room `$own`.

use crate::model::tenants::exchange::{self, Frames};
use crate::support::administered::Administered;
use crate::support::raw::Raw;
use crate::support::{backend, http};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_node_service::policy::Ending;

/// Longer than any delivery takes in virtual time.
const DELIVERY_DELAY: Duration = Duration::from_millis(500);

pub(super) struct World<'a> {
    it: &'a Administered,
    /// No name begins with another.
    values: BTreeMap<&'static str, String>,
    clients: BTreeMap<&'static str, Raw>,
    number: u64,
}

fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl<'a> World<'a> {
    /// Declares the three accounts, and logs them in. `label` makes their names unique.
    pub(super) async fn with_accounts(it: &'a Administered, label: &str) -> Self {
        let mut world = Self {
            it,
            values: BTreeMap::new(),
            clients: BTreeMap::new(),
            number: 0,
        };
        for user in ["writer", "reader", "third"] {
            let name = format!("{user}{label}");
            let declared = world
                .api("PUT", &format!("/accounts/{}", backend::named(&name)), json!({}))
                .await;
            world.keep(user, &declared["account"]);
            let login = backend::login(&name, 3_600);
            let (client, _) = Box::pin(exchange::log_in(it.cluster.port(0), &login)).await;
            world.clients.insert(user, client);
        }
        world
    }

    pub(super) async fn new(it: &'a Administered, label: &str) -> Self {
        let mut world = Self::with_accounts(it, label).await;
        for user in ["writer", "reader"] {
            world
                .must(user, "putKeys", r#"{"record":"AA==","vault":"AA=="}"#)
                .await;
        }
        for (room, founder) in [("room", "reader"), ("secret", "reader"), ("own", "writer")] {
            let body = json!({"founder": format!("${founder}"), "topic": room, "private": true});
            let created = world.api("POST", "/rooms", body).await;
            world.keep(room, &created["room"]);
        }
        world.must("reader", "encrypt", r#"{"room":"$secret"}"#).await;
        world.must("writer", "encrypt", r#"{"room":"$own"}"#).await;
        for path in [
            "$room/members/$writer",
            "$room/members/$third",
            "$secret/members/$writer",
        ] {
            world.api("PUT", &format!("/rooms/{path}"), Value::Null).await;
        }
        world
            .api("PATCH", "/rooms/$room", json!({"managers": ["$writer"]}))
            .await;
        for (name, room) in [("epoch_of_secret", "$secret"), ("epoch_of_own", "$own")] {
            let keys = world
                .must("writer", "conversationKeys", &json!({"room": room}).to_string())
                .await;
            world.keep(name, &keys.field("/epoch").unwrap());
        }
        let file = json!({"peer": "$writer", "name": "file", "size": 1});
        let upload = world.api("POST", "/accounts/$writer/attachments", file).await;
        let path = text_of(&upload["path"]);
        Box::pin(http::request(it.cluster.port(0), "PUT", &path, b"x"))
            .await
            .unwrap();
        for (name, message) in [
            ("in_room", json!({"id": 1, "room": "$room", "text": "first"})),
            ("direct", json!({"id": 2, "peer": "$reader", "text": "first"})),
            (
                "file",
                json!({"id": 3, "peer": "$writer", "attachment": upload["id"]}),
            ),
        ] {
            let sent = world.api("POST", "/accounts/$writer/messages", message).await;
            world.keep(name, &sent["message"]["number"]);
        }
        world
    }

    /// Ends the writer's right to write, in each room where that is possible.
    pub(super) async fn end(&self, ending: Option<Ending>) {
        let all = &["$room", "$secret", "$own"][..];
        let joined = &all[..2];
        let (method, path, targets, body) = match ending {
            None => return,
            Some(Ending::Mute) => ("PUT", "/rooms/*/muted/$writer", all, json!({"seconds": 3_600})),
            Some(Ending::Closing) => ("PATCH", "/rooms/*/settings", all, json!({"closed": true})),
            Some(Ending::Removal) => ("DELETE", "/rooms/*/members/$writer", joined, Value::Null),
            Some(Ending::Ban) => ("PUT", "/rooms/*/banned/$writer", joined, Value::Null),
            Some(Ending::Block) => (
                "PUT",
                "/accounts/*/blocked-accounts/$writer",
                &["$reader", "$third"][..],
                Value::Null,
            ),
        };
        for target in targets {
            self.api(method, &path.replace('*', target), body.clone()).await;
        }
    }

    /// Takes the writer out of `$room`, if it is a member.
    pub(super) async fn leave(&mut self) {
        self.write("41", r#"{"rtype":16,"node":"$room"}"#).await;
    }

    pub(super) fn keep(&mut self, name: &'static str, value: &Value) {
        self.values.insert(name, text_of(value));
    }

    pub(super) fn expand(&self, text: &str) -> String {
        let text = text.replace("$text", &format!("text {}.", self.number));
        let text = text.replace("$n", &(1_000 + self.number).to_string());
        let values = self.values.iter();
        values.fold(text, |text, (name, value)| {
            text.replace(&format!("${name}"), value)
        })
    }

    #[tim_macros::boxed]
    pub(super) async fn api(&self, method: &str, path: &str, body: Value) -> Value {
        let body = serde_json::from_str(&self.expand(&body.to_string())).unwrap();
        let (status, response) = self.it.api(method, &self.expand(path), body).await;
        assert!(status < 300, "{method} {path}: {response}");
        response
    }

    #[tim_macros::boxed]
    async fn send(&mut self, user: &str, target: &str, body: &str) -> Frames {
        self.number += 1;
        let body = self.expand(body);
        Box::pin(exchange::send(self.clients.get_mut(user).unwrap(), target, &body))
            .await
            .0
    }

    /// Sends a request that must succeed.
    pub(super) async fn must(&mut self, user: &str, target: &str, body: &str) -> Frames {
        let response = self.send(user, target, body).await;
        assert!(response.is_success(), "{target} {body}: {response}");
        response
    }

    pub(super) async fn write(&mut self, target: &str, body: &str) -> Frames {
        self.send("writer", target, body).await
    }

    /// Returns whether the `$text` of the last request reaches another account.
    pub(super) async fn text_arrives(&mut self) -> bool {
        tokio::time::sleep(DELIVERY_DELAY).await;
        let text = self.expand("$text");
        let mut has_arrived = false;
        for user in ["reader", "third"] {
            let frames = Box::pin(exchange::receive(self.clients.get_mut(user).unwrap())).await;
            has_arrived |= frames.to_string().contains(&text);
        }
        has_arrived
    }
}
