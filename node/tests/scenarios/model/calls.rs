//! Turns calls into requests to the admin API.

use crate::model::action::{Call, Chat, Marker, Role, RoomNumber, User};
use crate::model::driver::{BOT, Driver, text};
use crate::model::frames::{LINK_SECONDS, mute_seconds, needle};
use crate::model::state::Model;
use serde_json::{Value, json};

impl Driver<'_> {
    /// Returns the status and the body of the response, and keeps what later steps refer to.
    pub(crate) async fn call(
        &mut self,
        model: &Model,
        marker: Marker,
        role: Role,
        call: Call,
    ) -> (u16, Value) {
        let token = match role {
            Role::Holder(credential) => &self.tokens[&credential],
            _ => self.subject.token(role),
        };
        let (method, path, body) = self.route(model, marker, call);
        let (status, body) = self.subject.call(marker % 2, token, (method, &path), body).await;
        let number = |value: &Value| value.as_i64().or_else(|| value.as_str()?.parse().ok());
        match call {
            Call::Post(..) => self
                .mids
                .extend(number(&body["message"]["number"]).map(|mid| (marker, mid))),
            Call::Pipe(..) => self.mids.extend(number(&body["number"]).map(|mid| (marker, mid))),
            Call::IssueBot(_) | Call::Link(_) => self
                .tokens
                .extend(body["token"].as_str().map(|token| (marker, token.to_owned()))),
            _ => {}
        }
        (status, body)
    }

    pub(crate) fn route(&self, model: &Model, marker: Marker, call: Call) -> (&'static str, String, Value) {
        let id = |user: User| self.accounts[user].as_str();
        let account = |user: User| format!("/accounts/{}", id(user));
        let room = |room: RoomNumber| format!("/rooms/{}", self.rooms[room]);
        let key = |chat| {
            if matches!(chat, Chat::Room(_)) {
                "room"
            } else {
                "peer"
            }
        };
        let post = |user, chat, id| {
            let extend = self.extend(model, (id, id), chat);
            let body = json!({"id": id, key(chat): self.name(user, chat), "text": self.content(marker), "extend": extend});
            ("POST", account(user) + "/messages", body)
        };
        let delete = |path| ("DELETE", path, Value::Null);
        match call {
            Call::Greet(user, peer) => (
                "PUT",
                account(user) + "/roster/" + id(peer) + "?text=" + &text(marker),
                Value::Null,
            ),
            Call::Post(user, chat) => post(user, chat, marker),
            Call::Repost(user, target) => post(user, model.sent[&target].0, target),
            Call::Pipe(user, chat) => {
                let name = self.name(user, chat);
                let extend = json!(self.extend(model, (marker, marker), chat));
                let query = format!("?{}={name}&id={marker}&extend={}", key(chat), escape(&extend));
                let path = account(user) + "/streamed-messages" + &query;
                ("POST", path, self.content(marker).into())
            }
            Call::AddMember(number, user) => ("PUT", room(number) + "/members/" + id(user), Value::Null),
            Call::AcceptFor(number, user) => (
                "PUT",
                account(user) + "/invitations/" + &self.rooms[number],
                Value::Null,
            ),
            Call::Link(number) => ("POST", room(number) + "/links", json!({"seconds": LINK_SECONDS})),
            Call::HandOver(number, user) => ("PATCH", room(number), json!({"founder": id(user)})),
            Call::Silence(number, user, on) => (
                "PUT",
                room(number) + "/muted/" + id(user),
                json!({"seconds": mute_seconds(marker, on)}),
            ),
            Call::Set(number, setting, on) => {
                let key = ["closed", "historyHidden", "announcement"][setting as usize];
                ("PATCH", room(number) + "/settings", json!({key: on}))
            }
            Call::ReadMessages(chat) => ("GET", self.history_path(chat), Value::Null),
            Call::SearchFor(user) => (
                "POST",
                account(user) + "/search",
                json!({"text": needle(0), "limit": 100}),
            ),
            Call::IssueBot(user) => ("POST", account(user) + "/bot-credentials", json!({"device": BOT})),
            Call::RemoveBot(user) => delete(account(user) + "/devices/" + BOT),
            Call::LogOut(user) => delete(account(user) + "/sessions"),
            Call::ResetPassword(user) => ("PUT", account(user) + "/password", json!({"password": "secret"})),
            Call::DeleteMessage(target) => delete(format!(
                "{}/{}",
                self.history_path(model.sent[&target].0),
                self.mids[&target]
            )),
            Call::DeleteRoom(number) => delete(room(number) + "?removeMembers=true"),
            Call::DeleteAccount(user) => delete(account(user)),
        }
    }

    /// Returns the admin API's path of a conversation's history. A direct one is as its lower user sees it.
    pub(crate) fn history_path(&self, chat: Chat) -> String {
        match chat {
            Chat::Direct(one, other) => format!(
                "/accounts/{}/history/{}",
                self.accounts[one], self.accounts[other]
            ),
            Chat::Room(room) => format!("/rooms/{}/history", self.rooms[room]),
        }
    }
}

pub(crate) fn escape(value: &Value) -> String {
    value
        .to_string()
        .bytes()
        .map(|byte| format!("%{byte:02X}"))
        .collect()
}
