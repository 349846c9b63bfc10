//! The real node of a history with imports.

use super::generator::{Setting, Stance, Wrong};
use super::model::{BOT, ENTRIES_MAX, Entry, FOUNDER, LATECOMER, MEMBER, RETENTION_DAYS};
use crate::model::action::{Chat, User};
use crate::model::driver::text;
use crate::support::administered::Administered;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::person::{business_request, direct};
use crate::support::raw::{self, DOMAIN, Raw};
use crate::support::receiver::Receiver;
use crate::support::rewind::{Snapshot, await_repaired};
use crate::support::{TestCluster, http, sqlite};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::TimRequest;
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding, IdScheme, TimAuth, TimMessage};

const NAMES: [&str; 4] = ["founder", "member", "latecomer", "bot"];
const TENANTS: &str = "[tenants]\nenabled = true\n";
const SECOND_FILE: &str = "data/d1.db";
const OTHER_TENANT: &str = "bank";
/// A node that starts at all is ready within this time.
const START: Duration = Duration::from_secs(4);

fn id_of(name: &str) -> String {
    IdScheme::default().account_id(name, DOMAIN)
}

pub(super) fn id(user: User) -> String {
    id_of(NAMES[user])
}

/// Returns the IDs and the records of two new accounts.
pub(super) fn new_pair(label: &str) -> ([String; 2], Vec<Value>) {
    let names = ["a", "b"].map(|side| format!("{side}{label}"));
    let record = |name: &String| json!({"type": "account", "account": {"name": name, "domain": DOMAIN}});
    (
        names.each_ref().map(|name| id_of(name)),
        names.iter().map(record).collect(),
    )
}

pub(super) fn relation(stance: Stance, account: &str, peer: &str) -> Value {
    match stance {
        Stance::Friends => json!({"type": "friendship", "account": account, "peer": peer}),
        Stance::Requests => {
            json!({"type": "friendship", "account": account, "peer": peer, "state": "requested"})
        }
        Stance::Blocks => json!({"type": "block", "account": account, "peer": peer}),
    }
}

pub(super) struct Driver {
    pub(super) it: Administered,
    pub(super) webhook: Receiver,
    pub(super) room: String,
    pub(super) start_ms: i64,
    bot_token: String,
    dump: Snapshot,
}

impl Driver {
    pub(super) async fn start() -> Self {
        let seconds = RETENTION_DAYS * 86_400;
        let sections = format!(
            "{TENANTS}[accounts.deletion]\nsettle_seconds = 1\n[sessions]\nper_account_max = 10\n[storage.retention]\n\
             direct_seconds = {seconds}\nroom_seconds = {seconds}\n\
             entries_per_conversation_max = {ENTRIES_MAX}\ninterval_seconds = 1\n"
        );
        let it = Box::pin(Administered::start_on(
            TestCluster::prepare(1, &["d0", "d1"]),
            &sections,
        ))
        .await;
        let mut driver = Self {
            dump: Snapshot::take(&it.cluster.directory.path().join(SECOND_FILE)).await,
            it,
            webhook: Receiver::start().await,
            room: IdScheme::default().room_id([1; 8], DOMAIN),
            start_ms: tim_environment::clock::unix_time().as_millis() as i64,
            bot_token: String::new(),
        };
        Box::pin(driver.populate()).await;
        driver
    }

    /// The relations are imported, so that the conversations start empty.
    async fn populate(&mut self) {
        for user in [FOUNDER, MEMBER, LATECOMER] {
            self.it.register(NAMES[user]).await;
        }
        let outsider = json!({"name": "outsider", "password": "secret", "domain": OTHER_TENANT});
        self.done("POST", "/accounts", outsider).await;
        let url = format!("http://127.0.0.1:{}/hook", self.webhook.port);
        let bot = json!({"name": NAMES[BOT], "domain": DOMAIN, "webhookUrl": url});
        let bot = self.done("POST", "/bots", bot).await;
        bot["token"].as_str().unwrap().clone_into(&mut self.bot_token);
        let member = |user| json!({"type": "member", "room": self.room, "account": id(user)});
        for record in [
            relation(Stance::Friends, &id(MEMBER), &id(FOUNDER)),
            relation(Stance::Friends, &id(MEMBER), &id(BOT)),
            json!({"type": "room", "room": self.room, "founder": id(FOUNDER), "topic": "topic", "private": false}),
            member(BOT),
            member(MEMBER),
        ] {
            let (outcomes, result) = self.import("apply", &[record]).await;
            assert_eq!(outcomes, ["created"], "{result}");
        }
    }

    /// Makes an administrator's call that must succeed.
    pub(super) async fn done(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, response) = Box::pin(self.it.api(method, path, body)).await;
        assert!(status < 300, "{method} {path}: {response}");
        response
    }

    /// Returns the outcomes, and the whole response.
    pub(super) async fn import(&self, mode: &str, records: &[Value]) -> (Vec<String>, Value) {
        let body = Vec::from_iter(records.iter().map(Value::to_string)).join("\n");
        let path = format!("/import?mode={mode}");
        let call = self
            .it
            .cluster
            .admin_send(0, &self.it.admin, ("POST", &path), body.as_bytes());
        let (status, result) = Box::pin(call).await;
        assert_eq!(status, 200, "{result}");
        (
            serde_json::from_value(result["outcomes"].clone()).unwrap(),
            result,
        )
    }

    /// Returns a message with its destination. `peer` is the key of a direct one's.
    fn message(&self, entry: &Entry, peer: &str) -> Value {
        let (key, name) = match entry.chat.peer_of(entry.author) {
            Some(other) => (peer, id(other)),
            None => ("room", self.room.clone()),
        };
        json!({"id": entry.marker, key: name, "text": text(entry.marker)})
    }

    pub(super) fn record(&self, entry: &Entry) -> Value {
        let mut record = self.message(entry, "to");
        record["type"] = json!("message");
        record["from"] = json!(id(entry.author));
        record["sentAt"] = json!(self.start_ms + entry.time());
        record
    }

    /// The bot writes with its own credential.
    pub(super) async fn say(&self, entry: &Entry) -> (u16, Value) {
        let token = if entry.author == BOT {
            &self.bot_token
        } else {
            &self.it.admin
        };
        let path = format!("/accounts/{}/messages", id(entry.author));
        Box::pin(
            self.it
                .call(0, token, ("POST", &path), self.message(entry, "peer")),
        )
        .await
    }

    pub(super) async fn log_in(&self, user: User) -> Raw {
        Box::pin(Raw::messenger(
            self.it.cluster.port(0),
            NAMES[user],
            None,
            Encoding::Thrift,
        ))
        .await
    }

    /// Returns whether the signals were accepted.
    pub(super) async fn call(&self) -> bool {
        let mut client = self.log_in(MEMBER).await;
        let signal = TimMessage {
            extend: Some(
                [(
                    "timcluster.call".to_owned(),
                    r#"{"type":"end","id":"1"}"#.to_owned(),
                )]
                .into(),
            ),
            ..direct(&id(FOUNDER), operation::APPLICATION_FIRST, None, "")
        };
        for _ in 0..=ENTRIES_MAX {
            client.send_struct(Command::Message, &signal).await;
        }
        client.call(request("info")).await;
        let refusal = client.waiting_ack(Command::Message);
        client.close_with(1000).await;
        refusal.is_none()
    }

    /// Returns a conversation's messages, newest first. The reader confirms none of them.
    pub(super) async fn history(&self, user: User, chat: Chat) -> Vec<TimMessage> {
        let request = match chat.peer_of(user) {
            Some(peer) => with_peer("history", &id(peer)),
            None => in_room("history", &self.room),
        };
        let mut client = self.log_in(user).await;
        let page = Box::pin(client.call(TimRequest {
            limit: Some(100),
            ..request
        }))
        .await;
        client.close_with(1000).await;
        page.messages
            .into_iter()
            .flatten()
            .map(|item| item.message)
            .collect()
    }

    /// Returns whether another tenant's account could join the room while the setting was missing.
    pub(super) async fn restart_without(&mut self, setting: Setting) -> bool {
        let cluster = &mut self.it.cluster;
        let right = (cluster.extra.clone(), cluster.databases.clone());
        match setting {
            Setting::Tenants => cluster.extra = cluster.extra.replace(TENANTS, ""),
            Setting::Database => cluster.databases.truncate(1),
        }
        cluster.kill(0);
        cluster.spawn(0);
        cluster.advance(START).await;
        let is_ready = matches!(
            http::get(cluster.nodes[0].admin_port, "/readyz").await,
            Ok((200, _))
        );
        let has_crossed = is_ready && setting == Setting::Tenants && Box::pin(self.outsider_joins()).await;
        (self.it.cluster.extra, self.it.cluster.databases) = right;
        Box::pin(self.it.cluster.restart(0)).await;
        has_crossed
    }

    /// Returns whether the node has written to an empty database.
    pub(super) async fn restart_on(&mut self, wrong: Wrong) -> bool {
        let cluster = &mut self.it.cluster;
        let root = cluster.directory.path().to_owned();
        let file = root.join(if wrong == Wrong::Sibling {
            "data/d0.db"
        } else {
            "wrong.db"
        });
        if wrong == Wrong::Dump {
            self.dump.load_into(&file);
        }
        cluster.kill(0);
        cluster.point_dsn("d1", &file);
        cluster.spawn(0);
        // A dump is also repaired.
        cluster
            .advance(if wrong == Wrong::Dump { 3 * START } else { START })
            .await;
        cluster.kill(0);
        cluster.point_dsn("d1", &root.join(SECOND_FILE));
        Box::pin(cluster.run(0)).await;
        if wrong == Wrong::Dump {
            cluster.advance(START).await;
            Box::pin(await_repaired(cluster, 0)).await;
        }
        wrong == Wrong::Empty
            && file.exists()
            && !sqlite::query(&file, "SELECT 1 FROM sqlite_master").is_empty()
    }

    async fn outsider_joins(&self) -> bool {
        let auth = TimAuth {
            domain: Some(OTHER_TENANT.to_owned()),
            ..raw::auth("outsider", "secret")
        };
        let Ok(mut client) = self.it.cluster.try_login(0, &auth).await else {
            return false;
        };
        let mut join = business_request(business::ADD_ROOM, &self.room, None);
        join.req_str = Some(String::new());
        client.send_struct(Command::Business, &join).await;
        client
            .try_call(in_room("history", &self.room))
            .await
            .error
            .is_none()
    }
}
