//! Runs a history with imports on a real node. The model follows what the node acknowledges.

use super::driver::{Driver, id, new_pair, relation};
use super::generator::{Event, Stance, Step};
use super::model::{BOT, CHATS, ENTRIES_MAX, Entry, FOUNDER, LATECOMER, MEMBER, Model, ROOM};
use crate::model::action::{Chat, Marker, User};
use crate::model::checker::{Checked, Violation, check};
use crate::model::driver::markers;
use crate::model::reads::marker_of;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// Retention has scanned both databases within this time.
const SCAN: Duration = Duration::from_secs(4);

struct Checker {
    driver: Driver,
    model: Model,
}

pub(super) async fn run(history: &[Step]) -> Checked {
    let mut checker = Checker {
        driver: Box::pin(Driver::start()).await,
        model: Model::default(),
    };
    for (marker, event) in history.iter().chain([&(0, Event::Scan)]) {
        Box::pin(checker.step(*marker, event))
            .await
            .map_err(|violation| Violation {
                detail: format!("at {:?}: {}", (marker, event), violation.detail),
                ..violation
            })?;
    }
    Box::pin(checker.finish()).await
}

impl Checker {
    async fn step(&mut self, marker: Marker, event: &Event) -> Checked {
        let entry = |marker, chat, (author, age_days)| Entry {
            marker,
            chat,
            author,
            age_days,
        };
        match *event {
            Event::Say(author, chat) => Box::pin(self.say(entry(marker, chat, (author, 0)))).await?,
            Event::Call => {
                let is_accepted = Box::pin(self.driver.call()).await;
                self.model.in_use.insert(CHATS[0]);
                check!(
                    is_accepted != self.model.is_founder_deleted,
                    "permission",
                    "accepted: {is_accepted}"
                );
            }
            Event::Import(chat, ref rows) => {
                let rows = (marker..)
                    .zip(rows)
                    .map(|(marker, row)| entry(marker, chat, *row));
                Box::pin(self.import(&Vec::from_iter(rows))).await?;
                Box::pin(self.read(MEMBER, chat)).await?;
            }
            Event::Repeat => {
                let imported = self
                    .model
                    .entries
                    .values()
                    .rev()
                    .filter(|entry| entry.age_days > 0);
                let records = Vec::from_iter(imported.map(|entry| self.driver.record(entry)));
                self.driver.import("apply", &records).await;
            }
            Event::Collide(is_one_run) => Box::pin(self.collide(marker, is_one_run)).await?,
            Event::Relate(one, other) => Box::pin(self.relate(marker, [one, other])).await?,
            Event::Erase(chat) if self.model.may_write(MEMBER, chat) => {
                Box::pin(self.erase(entry(marker, chat, (MEMBER, 0)))).await;
            }
            Event::Join if self.model.joined.is_none() => Box::pin(self.join(marker)).await,
            Event::DeleteFounder(keeps) if !self.model.is_founder_deleted => {
                Box::pin(self.delete_founder(keeps)).await?
            }
            Event::Scan => Box::pin(self.scan()).await?,
            Event::Omit(setting) => {
                let has_crossed = Box::pin(self.driver.restart_without(setting)).await;
                check!(
                    !has_crossed,
                    "a missing setting joins no tenants",
                    "an outsider reads the room"
                );
            }
            Event::Mispoint(wrong) => {
                let has_written = Box::pin(self.driver.restart_on(wrong)).await;
                check!(!has_written, "an empty database stays empty", "it has tables");
            }
            Event::Erase(_) | Event::Join | Event::DeleteFounder(_) => {}
        }
        Ok(())
    }

    async fn join(&mut self, marker: Marker) {
        let room = format!("/rooms/{}", self.driver.room);
        let settings = format!("{room}/settings");
        let member = format!("{room}/members/{}", id(LATECOMER));
        self.driver
            .done("PATCH", &settings, json!({"historyHidden": true}))
            .await;
        self.driver.done("PUT", &member, Value::Null).await;
        self.model.joined = Some(marker);
        self.model.in_use.insert(ROOM);
    }

    async fn say(&mut self, entry: Entry) -> Checked {
        let (status, body) = self.driver.say(&entry).await;
        let is_allowed = self.model.may_write(entry.author, entry.chat);
        check!((status < 300) == is_allowed, "permission", "{status} {body}");
        self.model
            .entries
            .extend(is_allowed.then_some((entry.marker, entry)));
        Ok(())
    }

    /// A row may be refused only if it is out of order, and skipped only if it would be deleted. The messages
    /// are left unread.
    async fn import(&mut self, rows: &[Entry]) -> Checked {
        let records = Vec::from_iter(rows.iter().map(|row| self.driver.record(row)));
        let (foreseen, _) = self.driver.import("validate", &records).await;
        let (outcomes, result) = self.driver.import("apply", &records).await;
        let stored = rows
            .iter()
            .zip(&outcomes)
            .filter(|(_, outcome)| *outcome == "created");
        self.model
            .entries
            .extend(stored.map(|(row, _)| (row.marker, *row)));
        for ((row, outcome), foreseen) in rows.iter().zip(&outcomes).zip(&foreseen) {
            check!(
                (outcome == "refused") == (foreseen == "refused"),
                "the dry run finds every refusal",
                "{row:?} was {foreseen} and then {outcome}: {result}"
            );
            let is_justified = match outcome.as_str() {
                "refused" => self.model.newer(row) > 0 || self.model.in_use.contains(&row.chat),
                "skipped" => self.model.is_dispensable(row) || self.model.is_deleted(row.author),
                other => other == "created",
            };
            check!(
                is_justified,
                "an import leaves nothing out without cause",
                "{row:?} is {outcome}: {result}"
            );
        }
        if rows[0].chat.peer_of(BOT).is_some() {
            let unread = json!({"type": "read", "account": id(BOT), "peer": id(MEMBER), "firstUnread": rows[0].marker});
            self.driver.import("apply", &[unread]).await;
        }
        Ok(())
    }

    async fn collide(&self, marker: Marker, is_one_run: bool) -> Checked {
        let ([one, other], mut records) = new_pair(&marker.to_string());
        let sent_at = self.driver.start_ms;
        let message = |from: &str, to: &str| json!({"type": "message", "id": 1, "from": from, "to": to, "sentAt": sent_at, "text": from});
        records.extend([message(&one, &other), message(&other, &one)]);
        for run in records.chunks(if is_one_run { 4 } else { 3 }) {
            self.driver.import("apply", run).await;
        }
        let (outcomes, result) = self.driver.import("compare", &records[2..]).await;
        check!(
            outcomes != ["unchanged"; 2],
            "what is verified is stored",
            "{result}"
        );
        Ok(())
    }

    async fn relate(&self, marker: Marker, stances: [Stance; 2]) -> Checked {
        let mut results = Vec::new();
        for order in [[0, 1], [1, 0]] {
            let (ids, mut records) = new_pair(&(marker + order[0]).to_string());
            records.extend(order.map(|side| relation(stances[side], &ids[side], &ids[1 - side])));
            let (outcomes, result) = self.driver.import("apply", &records).await;
            let mut sides = Vec::new();
            for side in [0, 1] {
                let own = &ids[side];
                let peer = &ids[1 - side];
                let roster = self
                    .driver
                    .done("GET", &format!("/accounts/{own}/roster"), Value::Null)
                    .await;
                let path = format!("/accounts/{peer}/messages");
                let message = json!({"id": 1, "peer": own, "text": "hello"});
                let blocks = self.driver.it.api("POST", &path, message).await.0 >= 400;
                let is_due = stances[side] == Stance::Blocks && outcomes[2 + order[side]] != "refused";
                check!(
                    blocks == is_due,
                    "an imported block holds",
                    "side {side} of {order:?}: {result}"
                );
                sides.push((blocks, roster.to_string().contains(peer)));
            }
            results.push(sides);
        }
        check!(
            results[0] == results[1],
            "row order never changes a relation",
            "{results:?}"
        );
        Ok(())
    }

    async fn erase(&mut self, erasure: Entry) {
        let history = self.driver.history(MEMBER, erasure.chat).await;
        let is_kept = |marker: Marker| !self.model.is_dispensable(&self.model.entries[&marker]);
        let Some(message) = history
            .iter()
            .find(|message| marker_of(message).is_some_and(is_kept))
        else {
            return;
        };
        let path = match erasure.chat.peer_of(MEMBER) {
            Some(peer) => format!("/accounts/{}/history/{}", id(MEMBER), id(peer)),
            None => format!("/rooms/{}/history", self.driver.room),
        };
        self.driver
            .done("DELETE", &format!("{path}/{}", message.mid.unwrap()), Value::Null)
            .await;
        self.model.entries.insert(erasure.marker, erasure);
        self.model
            .erased
            .extend([erasure.marker, marker_of(message).unwrap()]);
    }

    async fn delete_founder(&mut self, keeps_messages: bool) -> Checked {
        let query = if keeps_messages { "?messages=keep" } else { "" };
        self.driver
            .done(
                "DELETE",
                &format!("/accounts/{}{query}", id(FOUNDER)),
                Value::Null,
            )
            .await;
        self.driver.it.await_deletions(0).await;
        self.model.delete_founder(keeps_messages);
        let room = self
            .driver
            .done("GET", &format!("/rooms/{}", self.driver.room), Value::Null)
            .await;
        check!(
            room["founder"] == id(MEMBER),
            "a person inherits a room before a bot",
            "{room}"
        );
        Ok(())
    }

    /// Checks what holds at any time, and returns the history.
    async fn read(&self, user: User, chat: Chat) -> Result<Vec<Entry>, Violation> {
        let found = Vec::from_iter(self.driver.history(user, chat).await.iter().filter_map(marker_of));
        let mut visible = BTreeSet::new();
        for entry in self.model.visible(user, chat) {
            check!(
                found.contains(&entry.marker) || self.model.is_dispensable(entry),
                "retention deletes only the oldest messages",
                "user {user} has {found:?}, without {entry:?}"
            );
            visible.insert(entry.marker);
        }
        for marker in &found {
            check!(
                visible.remove(marker),
                "visibility",
                "user {user} has text {marker} in {found:?}"
            );
        }
        Ok(found.iter().map(|marker| self.model.entries[marker]).collect())
    }

    async fn scan(&self) -> Checked {
        self.driver.it.cluster.advance(SCAN).await;
        if self.model.joined.is_some() {
            self.read(LATECOMER, ROOM).await?;
        }
        for chat in CHATS {
            let found = self.read(MEMBER, chat).await?;
            check!(
                found.len() <= ENTRIES_MAX && !found.iter().any(Entry::has_expired),
                "retention deletes what has expired",
                "{found:?}"
            );
        }
        Ok(())
    }

    async fn finish(&self) -> Checked {
        for marker in markers(json!(self.driver.webhook.events()).to_string().as_bytes()) {
            let entry = self.model.entries[&marker];
            let is_due = entry.age_days == 0 && entry.author != BOT && entry.chat != CHATS[0];
            check!(
                is_due,
                "a bot's webhook gets only live messages to it",
                "{entry:?}"
            );
        }
        for chat in CHATS {
            let found = self.read(MEMBER, chat).await?;
            check!(
                found.is_sorted_by_key(|entry| -entry.time()),
                "history follows time",
                "{found:?}"
            );
            for message in self.driver.history(MEMBER, chat).await {
                let entry = self.model.entries[&marker_of(&message).unwrap()];
                check!(
                    message.is_from_bot() == (entry.author == BOT),
                    "only a bot's messages have its mark",
                    "{entry:?}"
                );
            }
        }
        Ok(())
    }
}
