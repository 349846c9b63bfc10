//! The calls of a [`Device`], on the Rust SDK.

use super::device::Device;
use crate::support::raw::DOMAIN;
use crate::support::{WAIT_TIMEOUT, eventually};
use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use tim_client::encryption::{Content, DeviceStore, Encryption, Protection};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::network::AddressLogin;
use tim_client::{Credentials, Event, Events, Options};
use tim_wire::extension::{TimHistoryItem, TimRequest, op};
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{TimNodes, TimRoomBean, TimUserBean};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

pub(super) struct RustDevice {
    encryption: Encryption,
    file: PathBuf,
    /// The acknowledgements and lists.
    responses: mpsc::UnboundedReceiver<Event>,
    delivered: Arc<Mutex<Vec<String>>>,
    reader: JoinHandle<()>,
}

pub(super) fn options(url: &str, owner: &str) -> Options {
    let mut options = Options::new(
        url.parse().unwrap(),
        Credentials::password(owner, "secret", DOMAIN),
    );
    options.limits.request_timeout = WAIT_TIMEOUT;
    options
}

async fn read(
    client: tim_client::Client,
    mut events: Events,
    responses: mpsc::UnboundedSender<Event>,
    delivered: Arc<Mutex<Vec<String>>>,
) {
    while let Some(event) = events.next().await {
        for message in event
            .messages()
            .iter()
            .filter(|one| one.od_type == operation::NORMAL)
        {
            let reason = || format!("({:?})", Protection::of(message));
            delivered
                .lock()
                .push(message.data_string.clone().unwrap_or_else(reason));
        }
        match event {
            Event::Connected { .. } => drop(client.request_offline().await),
            Event::Ack(_) | Event::Nodes(_) => drop(responses.send(event)),
            _ => {}
        }
    }
}

fn chat(value: &Value) -> Chat {
    let text = |key: &str| value[key].as_str().map(str::to_owned);
    text("room").map_or_else(|| Chat::Peer(text("account").unwrap()), Chat::Room)
}

fn listed(
    TimHistoryItem {
        message, reactions, ..
    }: TimHistoryItem,
) -> Value {
    let reactions = Value::from_iter(reactions.into_iter().flatten().map(|reaction| reaction.text));
    json!({"mid": message.mid, "text": message.data_string, "reactions": reactions})
}

impl RustDevice {
    #[tim_macros::boxed]
    pub(super) async fn open(device: &Device) -> Self {
        let file = device.directory.path().join("device");
        let messenger = MessengerOptions::default().address(AddressLogin::new(&device.address));
        let store = DeviceStore::open(&file).unwrap();
        let connected = Encryption::connect(options(&device.url, device.owner), messenger, store);
        let (encryption, events) = connected.await.unwrap();
        let (sender, responses) = mpsc::unbounded_channel();
        let delivered = Arc::default();
        let client = encryption.client().clone();
        Self {
            reader: tokio::spawn(read(client, events, sender, Arc::clone(&delivered))),
            encryption,
            file,
            responses,
            delivered,
        }
    }

    pub(super) async fn close(self) {
        self.encryption.client().clone().close().await;
        self.reader.abort();
        drop(self.encryption);
        let is_free = async || !DeviceStore::open(&self.file).unwrap().is_shared();
        eventually("the key file is free", is_free).await;
    }

    #[tim_macros::boxed]
    pub(super) async fn call(&mut self, call: &Value) -> Result<Value> {
        while self.responses.try_recv().is_ok() {}
        let encryption = self.encryption.clone();
        let client = encryption.client();
        let text = |index: usize| call[index].as_str().unwrap();
        Ok(match text(0) {
            "knowsStandby" => {
                encryption.prepare_failover().await?;
                json!(
                    DeviceStore::open(&self.file)?
                        .state()
                        .standby_login()
                        .is_some_and(|at| at.url == text(1))
                )
            }
            "isAtHome" => json!(client.is_connected() && !client.is_on_standby()),
            "waiting" => json!(encryption.waiting_writes().borrow().len()),
            "delivered" => json!(*self.delivered.lock()),
            "history" => {
                let page = encryption.history_page(&chat(&call[1]), None, 100).await?;
                Value::from_iter(page.messages.into_iter().map(listed))
            }
            "createRoom" => {
                client.create_room(text(1), true).await?;
                let room = self.acknowledged(business::NEW_ROOM).await?;
                Box::pin(encryption.enable(&Chat::Room(room.clone()))).await?;
                json!(room)
            }
            "listed" => {
                let request = TimRequest {
                    op: op::CONVERSATIONS.to_owned(),
                    ..TimRequest::default()
                };
                let mut all = client.call(request).await?.conversations.into_iter().flatten();
                let found = all
                    .find(|one| one.room.as_deref() == Some(text(1)))
                    .unwrap_or_default();
                json!({"muted": found.muted, "readMid": found.read_mid.unwrap_or(0)})
            }
            "friends" | "blocked" | "members" | "topic" | "name" => self.query(text(0), &call[1]).await?,
            "send" | "edit" | "react" | "revoke" => json!(self.write_message(call).await?),
            _ => json!(self.write(call).await?),
        })
    }

    #[tim_macros::boxed]
    async fn write_message(&self, call: &Value) -> Result<()> {
        let encryption = &self.encryption;
        let chat = chat(&call[1]);
        let text = |index: usize| call[index].as_str().unwrap();
        let number = |index: usize| call[index].as_i64().unwrap();
        match (text(0), &chat) {
            ("send", _) => drop(
                encryption
                    .send_with_id(&chat, number(3), Content::text(text(2)), None)
                    .await?,
            ),
            ("edit", _) => {
                let original = encryption
                    .fetch_message(&chat, number(2))
                    .await?
                    .context("no message")?;
                encryption.edit(&chat, &original.message, text(3)).await?;
            }
            ("react", _) => drop(encryption.react(&chat, number(2), text(3)).await?),
            (_, Chat::Peer(peer)) => _ = encryption.client().revoke(peer, number(2)).await?,
            (_, Chat::Room(room)) => _ = encryption.client().revoke_in_room(room, number(2)).await?,
        }
        Ok(())
    }

    #[tim_macros::boxed]
    async fn write(&mut self, call: &Value) -> Result<()> {
        let encryption = self.encryption.clone();
        let client = encryption.client();
        let text = |index: usize| call[index].as_str().unwrap();
        let owned = |index: usize| Some(text(index).to_owned());
        match text(0) {
            "setUp" => {
                encryption
                    .device()
                    .await
                    .set_up_address(&text(1).parse()?, "device")
                    .await?
            }
            "addFriend" => {
                let found = client.find_address(text(1)).await?.context("no such address")?;
                client
                    .add_friend(&found.address.context("no address")?, "")
                    .await?;
            }
            "block" => client.block(text(1)).await?,
            "addMember" => encryption.add_members(text(1), &[text(2).to_owned()]).await?,
            "removeMember" => encryption.remove_member(text(1), text(2)).await?,
            "rename" => {
                let bean = TimRoomBean {
                    topic: owned(2),
                    ..TimRoomBean::default()
                };
                client.change_room(text(1), bean).await?;
            }
            "setName" => {
                let profile = TimUserBean {
                    nick_name: owned(1),
                    ..TimUserBean::default()
                };
                client.change_profile(profile).await?;
            }
            "mute" => client.set_muted(&chat(&call[1]), call[2] == true).await?,
            "read" => {
                client
                    .mark_read(&chat(&call[1]), call[2].as_i64().unwrap())
                    .await?
            }
            other => panic!("unknown call {other}"),
        }
        self.lists(client.node()).await.map(drop)
    }

    #[tim_macros::boxed]
    async fn query(&mut self, name: &str, subject: &Value) -> Result<Value> {
        let client = self.encryption.client().clone();
        let subject = subject.as_str().unwrap_or_default();
        match name {
            "friends" => client.request_roster().await?,
            "blocked" => client.request_blocked().await?,
            "members" => client.request_room_members(subject).await?,
            "topic" => client.request_room_info(&[subject]).await?,
            _ => {}
        }
        let mut lists = self.lists(client.node()).await?.into_iter();
        Ok(match name {
            "topic" => json!(lists.find_map(|list| list.roommap?.remove(subject)?.topic)),
            "name" => json!(lists.find_map(|list| list.usermap?.remove(subject)?.nick_name)),
            _ => Value::from_iter(lists.flat_map(|list| list.nodelist).flatten()),
        })
    }

    /// Returns the lists up to the own profile, which it requests. An empty list gets no response.
    async fn lists(&mut self, own: &str) -> Result<Vec<TimNodes>> {
        self.encryption.client().request_profiles(&[own]).await?;
        let mut lists = Vec::<TimNodes>::new();
        while lists.last().is_none_or(|list| list.ntype != node_kind::USER_INFO) {
            lists.extend(match self.response().await? {
                Event::Nodes(list) => Some(list),
                _ => None,
            });
        }
        Ok(lists)
    }

    async fn acknowledged(&mut self, operation: i32) -> Result<String> {
        loop {
            if let Event::Ack(ack) = self.response().await?
                && ack.t == Some(operation.into())
            {
                return ack.n.context("no subject");
            }
        }
    }

    /// A response can be lost with its connection.
    async fn response(&mut self) -> Result<Event> {
        let event = tokio::time::timeout(WAIT_TIMEOUT / 4, self.responses.recv()).await?;
        let event = event.context("the client is closed")?;
        ensure!(!matches!(&event, Event::Ack(ack) if !ack.ok), "{event:?}");
        Ok(event)
    }
}
