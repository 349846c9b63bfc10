//! An in-memory server for the key operations of command 98.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tim_e2ee::{Chat, Host, HostError};

type Lie = Box<dyn Fn(&mut Value) + Send>;

#[derive(Clone, Default)]
pub(crate) struct Server(Arc<Mutex<Data>>);

#[derive(Default)]
pub(crate) struct Data {
    /// The `keys` response of each account.
    pub keys: BTreeMap<String, Value>,
    /// The `keys` response for each token of displaced keys. Only one account has any.
    pub displaced: BTreeMap<String, Value>,
    pub conversations: BTreeMap<String, Conversation>,
    pub last_mid: i64,
    pub now_ms: u64,
    /// The op of every request so far.
    pub requests: Vec<String>,
    /// The most records or grants in one response.
    pub page: Option<usize>,
    /// The next request with this op is executed, but its response is lost.
    pub lose: Option<&'static str>,
    /// The next request with this op finds that every epoch and token has changed.
    pub race: Option<&'static str>,
    /// The accounts whose records cannot be fetched from their hosts.
    pub unavailable: BTreeSet<String>,
    /// The conversations whose database is unavailable, and how many milliseconds each refusal takes.
    pub outages: BTreeMap<Chat, u64>,
    lies: BTreeMap<String, Lie>,
    ignored: BTreeSet<&'static str>,
    rewinds: u64,
}

/// The stored part of [`Data`].
#[derive(Clone)]
pub(crate) struct Snapshot {
    keys: BTreeMap<String, Value>,
    conversations: BTreeMap<String, Conversation>,
}

/// What a rewind takes back.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scope {
    All,
    Keys(&'static str),
    /// The account's keys go back to before it had any.
    NoKeys(&'static str),
    Rooms,
    Directs,
}

impl Scope {
    pub(crate) fn covers_conversation(self, is_room: bool) -> bool {
        self == Self::All || self == if is_room { Self::Rooms } else { Self::Directs }
    }
}

/// Each rewind starts a range of key epochs of this size.
const EPOCHS_PER_REWIND: u64 = 1_000_000;

#[derive(Clone, Default)]
pub(crate) struct Conversation {
    pub epoch: u64,
    pub members: BTreeSet<String>,
    pub founder: Option<String>,
    pub list: Value,
    list_version: u64,
    /// Each grant with its recipient.
    pub grants: Vec<(String, Value)>,
}

impl Server {
    pub(crate) fn data(&self) -> MutexGuard<'_, Data> {
        self.0.lock().unwrap()
    }

    /// Alters every response to `op`.
    pub(crate) fn lie(&self, op: &str, lie: impl Fn(&mut Value) + Send + 'static) {
        self.data().lies.insert(op.to_owned(), Box::new(lie));
    }

    /// Acknowledges every request with `op`, but executes none.
    pub(crate) fn ignore(&self, op: &'static str) {
        self.data().ignored.insert(op);
    }

    pub(crate) fn stop_lying(&self) {
        self.data().ignored.clear();
        self.data().lies.clear();
    }

    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.data().requests)
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        let data = self.data();
        Snapshot {
            keys: data.keys.clone(),
            conversations: data.conversations.clone(),
        }
    }

    /// Also changes the key epoch of every encrypted conversation, as a node does.
    pub(crate) fn rewind(&self, snapshot: &Snapshot, scope: Scope) {
        let mut data = self.data();
        let Snapshot { keys, conversations } = snapshot.clone();
        match scope {
            Scope::All => data.keys = keys,
            Scope::Keys(account) => _ = data.keys.insert(account.to_owned(), keys[account].clone()),
            Scope::NoKeys(account) => _ = data.keys.remove(account),
            Scope::Rooms | Scope::Directs => {}
        }
        let is_covered = |it: &Conversation| scope.covers_conversation(it.founder.is_some());
        data.conversations.retain(|_, it| !is_covered(it));
        data.conversations
            .extend(conversations.into_iter().filter(|(_, it)| is_covered(it)));
        data.rewinds += 1;
        let epoch = data.rewinds * EPOCHS_PER_REWIND;
        for conversation in data.conversations.values_mut().filter(|it| it.epoch > 0) {
            conversation.epoch = epoch;
        }
    }

    pub(crate) fn set_member(&self, room: &str, account: &str, is_member: bool) {
        let mut data = self.data();
        let room = data.conversations.get_mut(room).unwrap();
        room.epoch += 1;
        room.members.retain(|member| member != account);
        room.members.extend(is_member.then(|| account.to_owned()));
    }
}

impl Data {
    pub(crate) fn conversation(&mut self, caller: &str, chat: &Chat) -> &mut Conversation {
        let (name, mut members) = match chat {
            Chat::Peer(peer) => (
                format!("{} {}", caller.min(peer.as_str()), caller.max(peer.as_str())),
                vec![peer.clone()],
            ),
            Chat::Room(room) => (room.clone(), Vec::new()),
        };
        let founder = members.is_empty().then(|| caller.to_owned());
        members.push(caller.to_owned());
        let new = Conversation {
            members: members.into_iter().collect(),
            founder,
            ..Conversation::default()
        };
        self.conversations.entry(name).or_insert(new)
    }

    pub(crate) fn answer(&mut self, caller: &str, request: &Value) -> Value {
        match text(&request["op"]) {
            op if self.ignored.contains(op) => json!({}),
            "keys" => {
                let found = match request["token"].as_str() {
                    Some(token) => self.displaced.get(token),
                    None => self.keys.get(caller),
                };
                let mut keys = found.cloned().unwrap_or_else(|| json!({"records": []}));
                if !self.displaced.is_empty() {
                    keys["displaced"] = json!(Vec::from_iter(self.displaced.keys()));
                }
                keys
            }
            "putKeys" => self.put_keys(caller, request),
            "records" => {
                let accounts = items(&request["accounts"]);
                assert!(accounts.len() <= 256);
                let (unavailable, accounts): (Vec<_>, Vec<_>) = accounts
                    .iter()
                    .partition(|account| self.unavailable.contains(text(account)));
                let (records, more) = self.first_page(self.records(accounts.into_iter()));
                json!({"records": records, "more": more, "unavailable": unavailable})
            }
            "grants" => self.grants(caller, request),
            "devices" | "removeDevice" => json!({}),
            "encrypt" if !self.keys.contains_key(caller) => refusal(4104, "TIM-P120 the caller has no keys"),
            _ => {
                if let Some(delay_ms) = self.outages.get(&chat_of(request)) {
                    self.now_ms += delay_ms;
                    return refusal(5103, "the database is unavailable");
                }
                let first_epoch = self.rewinds * EPOCHS_PER_REWIND + 1;
                self.conversation(caller, &chat_of(request))
                    .answer(caller, request, first_epoch)
            }
        }
    }

    fn put_keys(&mut self, caller: &str, request: &Value) -> Value {
        if self.keys.get(caller).map(|keys| &keys["token"]) != request.get("token") {
            return refusal(4104, "TIM-P119 the keys have changed");
        }
        assert!(decode(&request["record"]).len() <= 16 * 1024 && decode(&request["vault"]).len() <= 1 << 20);
        for merged in request["merged"].as_array().into_iter().flatten() {
            self.displaced.remove(text(merged));
        }
        let token = format!("{}+", request["token"].as_str().unwrap_or_default());
        let records = json!([{"account": caller, "record": request["record"]}]);
        self.keys.insert(
            caller.to_owned(),
            json!({"records": records, "vault": request["vault"], "token": token}),
        );
        for conversation in self.conversations.values_mut() {
            if request["rekey"] == true && conversation.epoch > 0 && conversation.members.contains(caller) {
                conversation.epoch += 1;
            }
        }
        json!({"token": token})
    }

    fn grants(&mut self, caller: &str, request: &Value) -> Value {
        let sessions = items(&request["sessions"]);
        assert!(sessions.len() <= 100);
        let conversation = self.conversation(caller, &chat_of(request));
        if !conversation.members.contains(caller) {
            return refusal(4105, "TIM-P109 not a member");
        }
        let is_wanted = |(account, grant): &&(String, Value)| {
            account == caller
                && sessions.contains(&json!({"sender": grant["sender"], "session": grant["session"]}))
        };
        let grants = conversation
            .grants
            .iter()
            .filter(is_wanted)
            .map(|(_, grant)| grant.clone())
            .collect();
        let (grants, more) = self.first_page(grants);
        let records = self.records(grants.iter().map(|grant| &grant["sender"]));
        json!({"grants": grants, "records": records, "more": more})
    }

    fn records<'a>(&self, accounts: impl Iterator<Item = &'a Value>) -> Vec<Value> {
        accounts
            .filter_map(|account| Some(self.keys.get(text(account))?["records"][0].clone()))
            .collect()
    }

    fn first_page(&self, mut all: Vec<Value>) -> (Vec<Value>, bool) {
        let length = self.page.unwrap_or(usize::MAX);
        let more = all.len() > length;
        all.truncate(length);
        (all, more)
    }

    fn change_epochs_and_tokens(&mut self) {
        self.conversations
            .values_mut()
            .for_each(|conversation| conversation.epoch += 1);
        for keys in self.keys.values_mut() {
            keys["token"] = format!("{}+", text(&keys["token"])).into();
        }
    }
}

impl Conversation {
    fn answer(&mut self, caller: &str, request: &Value, first_epoch: u64) -> Value {
        let epoch = self.epoch.to_string();
        match text(&request["op"]) {
            _ if !self.members.contains(caller) => return refusal(4105, "TIM-P109 not a member"),
            "encrypt" if self.epoch == 0 => self.epoch = first_epoch,
            "encrypt" => {}
            "conversationKeys" if self.epoch == 0 => {}
            "conversationKeys" => {
                return json!({"epoch": epoch, "members": self.members, "founder": self.founder, "memberList": self.list});
            }
            _ if request["epoch"] != epoch => return refusal(4105, "TIM-P118 the key epoch is stale"),
            "putMemberList" => {
                let version = request["version"].as_u64().unwrap();
                if version >= self.list_version {
                    self.list = request["memberList"].clone();
                    self.list_version = version;
                }
                self.epoch += 1;
            }
            "putGrants" => {
                assert!(items(&request["boxes"]).len() <= 256 && decode(&request["header"]).len() <= 2048);
                for boxed in items(&request["boxes"]) {
                    assert!(decode(&boxed["data"]).len() <= 1024);
                    let session = &request["session"];
                    let header = &request["header"];
                    let grant = json!({"sender": caller, "session": session, "header": header, "data": boxed["data"]});
                    self.grants.push((text(&boxed["account"]).to_owned(), grant));
                }
            }
            op => panic!("unknown op {op}"),
        }
        json!({})
    }
}

/// One device's connection and disk.
pub(crate) struct Link {
    pub server: Server,
    pub account: String,
    pub disk: Mutex<Vec<u8>>,
}

impl Host for Link {
    fn call(&self, request: String) -> impl Future<Output = Result<String, HostError>> {
        let request: Value = serde_json::from_str(&request).unwrap();
        let op = text(&request["op"]);
        let mut data = self.server.data();
        data.requests.push(op.to_owned());
        if data.race.take_if(|race| *race == op).is_some() {
            data.change_epochs_and_tokens();
        }
        let mut response = data.answer(&self.account, &request);
        if let Some(lie) = data.lies.get(op) {
            lie(&mut response);
        }
        let is_lost = data.lose.take_if(|lose| *lose == op).is_some();
        ready(if is_lost {
            Err("connection lost".into())
        } else {
            Ok(response.to_string())
        })
    }

    fn save(&self, state: Vec<u8>) -> impl Future<Output = Result<(), HostError>> {
        *self.disk.lock().unwrap() = state;
        ready(Ok(()))
    }

    fn now_ms(&self) -> u64 {
        1_798_272_000_000 + self.server.data().now_ms
    }
}

fn chat_of(request: &Value) -> Chat {
    match request.get("room") {
        Some(room) => Chat::Room(text(room).to_owned()),
        None => Chat::Peer(text(&request["peer"]).to_owned()),
    }
}

pub(crate) fn refusal(code: i32, info: &str) -> Value {
    json!({"error": {"code": code, "info": info}})
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

pub(crate) fn decode(value: &Value) -> Vec<u8> {
    BASE64_STANDARD.decode(text(value)).unwrap()
}

/// Returns the JSON of a signed document.
pub(crate) fn document(signed: &Value) -> Value {
    serde_json::from_slice(&decode(signed)[64..]).unwrap()
}

pub(crate) fn encode(bytes: &[u8]) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}
