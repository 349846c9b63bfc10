//! Tests of the app layer against real nodes. `node/tests/scenarios/messenger/app.rs` supplies the cluster
//! and runs them.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

pub(crate) mod calls;
mod content;
pub(crate) mod deployments;
mod device;
pub(crate) mod directory;
pub(crate) mod features;
pub(crate) mod gaps;
mod management;
pub(crate) mod network;

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;
use tim_app::{ConversationId, Item, ItemState, Outgoing, OutgoingFile, Status};
use tim_client::encryption::{DeviceStore, Encryption};
use tim_client::messenger::{Chat, ConversationList, MessengerOptions};
use tim_client::wire::extension::TimHistoryItem;
use tim_client::wire::extension::message::{ATTACHMENT_NAME, REPLY_TO};
use tim_client::{Credentials, Options};
use tokio::time::sleep;

use self::device::{Device, PASSWORD, eventually};
use self::network::{Mode, Network};

/// Nodes on one database, with attachments, and with several sessions per account.
pub(crate) trait Cluster {
    type Snapshot;

    fn ports(&self) -> Vec<u16>;
    fn kill(&mut self, node: usize);
    async fn restart(&mut self, node: usize);
    async fn snapshot(&self) -> Self::Snapshot;
    /// Returns once the nodes have repaired the rewind.
    async fn rewind(&mut self, snapshot: Self::Snapshot);
}

/// Alice has two devices and Bob has one. They share a plain room and an encrypted direct conversation.
struct World {
    directory: TempDir,
    ports: Vec<u16>,
    devices: Vec<Device>,
    /// Another device of Alice, which reads the server's history without the app layer.
    observer: Encryption,
    chats: [Chat; 2],
    /// The IDs of the queued messages, and whether the server must have each.
    queued: BTreeMap<i64, bool>,
    /// The IDs of the messages that were edited since the snapshot.
    edited: HashSet<i64>,
}

async fn observe(ports: &[u16], name: &str, recovery_key: &str) -> Encryption {
    let urls: Vec<_> = ports
        .iter()
        .map(|port| format!("ws://127.0.0.1:{port}"))
        .collect();
    let options = Options::new(
        urls.join(",").parse().unwrap(),
        Credentials::password(name, PASSWORD, ""),
    );
    let connect = Encryption::connect(options, MessengerOptions::default(), DeviceStore::in_memory());
    let (observer, mut events) = Box::pin(connect).await.unwrap();
    // An echo waits behind deliveries that are not confirmed.
    tokio::spawn(async move { while events.next().await.is_some() {} });
    Box::pin(
        observer
            .device()
            .await
            .add_device(&recovery_key.parse().unwrap(), "observer"),
    )
    .await
    .unwrap();
    observer
}

impl World {
    async fn new(ports: &[u16], suffix: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let mut devices = Vec::new();
        let keys = [tim_app::generate_recovery_key(), tim_app::generate_recovery_key()];
        for (index, name) in ["alice", "bob", "alice"].into_iter().enumerate() {
            let mut ports = ports.to_vec();
            ports.rotate_left(index % 2);
            let network = Network::start(&ports, Duration::ZERO);
            let store = directory.path().join(index.to_string());
            let device = Box::pin(Device::new(&format!("{name}-{suffix}"), &store, network)).await;
            device
                .messenger
                .set_up_encryption(keys[index % 2].clone())
                .await
                .unwrap();
            devices.push(device);
        }
        let alice = &devices[0];
        let bob = &devices[1];
        alice
            .messenger
            .add_friend(bob.account.clone(), "hello".into())
            .await
            .unwrap();
        bob.messenger
            .add_friend(alice.account.clone(), String::new())
            .await
            .unwrap();
        let room = alice.messenger.create_room("garden".into(), true).await.unwrap();
        alice
            .messenger
            .add_member(room.clone(), bob.account.clone())
            .await
            .unwrap();
        alice.messenger.encrypt(bob.direct()).await.unwrap();

        let observer = Box::pin(observe(ports, &alice.name, &keys[0])).await;
        let chats = [Chat::Room(room.clone()), Chat::Peer(bob.account.clone())];
        let peers = [bob.direct(), alice.direct()];
        for (index, device) in devices.iter_mut().enumerate() {
            device
                .show(vec![
                    ConversationId::Room { room: room.clone() },
                    peers[index % 2].clone(),
                ])
                .await;
        }
        std::fs::write(directory.path().join("cat.png"), [7; 5000]).unwrap();
        Self {
            directory,
            ports: ports.to_vec(),
            devices,
            observer,
            chats,
            queued: BTreeMap::new(),
            edited: HashSet::new(),
        }
    }

    fn file(&self) -> OutgoingFile {
        let path = self.directory.path().join("cat.png").to_str().unwrap().to_owned();
        OutgoingFile {
            path,
            media_type: "image/png".to_owned(),
        }
    }

    /// Returns a conversation's history, oldest first.
    async fn history(&self, chat: &Chat) -> Vec<TimHistoryItem> {
        let mut history: Vec<TimHistoryItem> = Vec::new();
        loop {
            let after = history.last().and_then(|entry| entry.message.mid).unwrap_or(0);
            let page = Box::pin(self.observer.history_after(chat, after, 100))
                .await
                .unwrap();
            history.extend(page.messages);
            if !page.more {
                return history;
            }
        }
    }

    async fn stored_ids(&self) -> Vec<i64> {
        let mut ids = Vec::new();
        for chat in &self.chats {
            ids.extend(
                self.history(chat)
                    .await
                    .iter()
                    .filter_map(|entry| entry.message.id),
            );
        }
        ids
    }

    /// A user does something on one device.
    async fn act(&mut self, random: &mut StdRng) {
        let device = self.devices.choose(random).unwrap();
        let view = device.views.choose(random).unwrap();
        let items = view.screen().items;
        let text = format!("text {}", random.random::<u32>());
        let target = items.choose(random).filter(|item| item.state == ItemState::Sent);
        let own = target.filter(|item| item.sender == device.account);
        let timeline = &view.timeline;
        let mid = target.and_then(|item| item.mid);
        match (random.random_range(0..12), mid, own) {
            (0..3, Some(mid), Some(item)) => {
                self.edited.insert(item.id);
                timeline.edit(mid, text).await.unwrap();
            }
            (3, Some(mid), Some(item)) => {
                self.queued.insert(item.id, false);
                timeline.revoke(mid).await.unwrap();
            }
            (4..6, Some(mid), _) => {
                let reaction = *["", "a", "b"].choose(random).unwrap();
                timeline.react(mid, reaction.to_owned()).await.unwrap();
            }
            (6, ..) => timeline.mark_read().await.unwrap(),
            _ => {
                let message = Outgoing {
                    reply_to: mid.filter(|_| random.random_bool(0.3)),
                    file: random.random_bool(0.15).then(|| self.file()),
                    ..Outgoing::text(text)
                };
                self.queued.insert(timeline.send(message).await.unwrap(), true);
            }
        }
    }

    /// Users act, while their apps are killed and lose their networks.
    async fn run(&mut self, random: &mut StdRng, steps: u32) {
        for _ in 0..steps {
            Box::pin(self.act(random)).await;
            // Without a pause, the fault hits whatever the action has started.
            for _ in 0..random.random_range(0..20) {
                self.devices[0].messenger.account().await.unwrap();
            }
            if random.random_bool(0.5) {
                sleep(Duration::from_millis(random.random_range(0..100))).await;
            }
            let index = random.random_range(0..self.devices.len());
            let device = &self.devices[index];
            match random.random_range(0..16) {
                0 => device.network.set(Mode::Down),
                1 | 2 => device.network.set(Mode::Deaf),
                3 => {
                    let device = Box::pin(self.devices.remove(index).kill()).await;
                    self.devices.insert(index, device);
                }
                4..10 => {
                    device.network.set(Mode::OPEN);
                    device.messenger.resume().await;
                }
                _ => {}
            }
        }
    }

    /// An app is killed after the server has stored its message, and before the echo arrives.
    async fn lose_echo(&mut self) {
        let device = self.devices.remove(0);
        device.online().await;
        device.network.set(Mode::Deaf);
        let id = device.views[0]
            .timeline
            .send(Outgoing::text("no echo"))
            .await
            .unwrap();
        let stored = eventually(async || {
            let mut history = self.history(&self.chats[0]).await;
            history
                .pop()
                .filter(|entry| entry.message.id == Some(id))
                .ok_or("not stored".to_owned())
        })
        .await;
        // Offline delivery now omits it, so only the resend can empty the outbox.
        let ConversationId::Room { room } = &device.views[0].id else {
            unreachable!()
        };
        self.observer
            .client()
            .revoke_in_room(room, stored.message.mid.unwrap())
            .await
            .unwrap();
        self.devices.insert(0, Box::pin(device.kill()).await);
        Box::pin(self.converge()).await;
        assert!(
            !self.stored_ids().await.contains(&id),
            "a revoked message was stored again"
        );
    }

    /// A rewind may lose a message that has left the outbox after the snapshot, and erases one whose edit it
    /// has lost.
    async fn forgive_losses(&mut self, mut safe: HashSet<i64>) {
        for view in self.devices.iter().flat_map(|device| &device.views) {
            let items = view.timeline.snapshot().await.unwrap().items;
            safe.extend(items.iter().filter(|item| item.mid.is_none()).map(|item| item.id));
        }
        safe.retain(|id| !self.edited.contains(id));
        self.queued
            .iter_mut()
            .for_each(|(id, is_due)| *is_due &= safe.contains(id));
    }

    /// Waits until every device shows the server's history and list.
    async fn converge(&self) {
        for device in &self.devices {
            device.network.set(Mode::OPEN);
            device.messenger.resume().await;
        }
        eventually(async || self.compare().await).await;
        let stored = self.stored_ids().await;
        for (id, is_due) in &self.queued {
            let copies = stored.iter().filter(|stored| *stored == id).count();
            assert!(
                copies == 1 || (copies == 0 && !is_due),
                "message {id} is stored {copies} times"
            );
        }
    }

    async fn compare(&self) -> Result<(), String> {
        for device in &self.devices {
            assert_ne!(device.messenger.status(), Status::LoginRequired);
            for view in &device.views {
                // An edit fails if its message is erased or lost. A message never does.
                let is_failed = |item: &Item| matches!(item.state, ItemState::Failed { .. });
                for item in view.screen().items.into_iter().filter(is_failed) {
                    assert!(!self.queued.contains_key(&item.id), "{item:?}");
                    view.timeline.cancel(item.id).await.unwrap();
                }
                if view.screen().details.has_older {
                    view.timeline
                        .load_older()
                        .await
                        .map_err(|error| error.to_string())?;
                }
            }
            let list = device.messenger.conversations().snapshot().await.unwrap();
            if list.iter().any(|entry| entry.unsent > 0) {
                return Err(format!(
                    "{} is {:?} with {list:#?}",
                    device.name,
                    device.messenger.status()
                ));
            }
        }
        for (index, chat) in self.chats.iter().enumerate() {
            let history: Vec<_> = self.history(chat).await.iter().map(describe_stored).collect();
            for device in &self.devices {
                let mut items = device.views[index].screen().items;
                items.retain(|item| item.state != ItemState::Erased);
                same(
                    &device.name,
                    &items.iter().map(describe_shown).collect::<Vec<_>>(),
                    &history,
                )?;
            }
        }
        let mut list = ConversationList::default();
        self.observer
            .client()
            .sync_conversations(&mut list)
            .await
            .map_err(|error| error.to_string())?;
        let listed: Vec<_> = list
            .items()
            .iter()
            .map(|entry| {
                let id = Chat::of_item(entry).map(ConversationId::from);
                let mid = entry.preview.as_ref().and_then(|it| it.mid);
                (id, entry.timestamp, entry.unread as u32, mid)
            })
            .collect();
        let shown: Vec<_> = self.devices[0]
            .list()
            .into_iter()
            .map(|entry| {
                let mid = entry.preview.and_then(|it| it.mid);
                (Some(entry.id), entry.timestamp, entry.unread, mid)
            })
            .collect();
        if shown == listed {
            Ok(())
        } else {
            Err(format!(
                "as (ID, timestamp, unread, preview), the list shows {shown:?}, the server has {listed:?}"
            ))
        }
    }
}

fn same<T: PartialEq + std::fmt::Debug>(name: &str, shown: &[T], stored: &[T]) -> Result<(), String> {
    let first = (0..shown.len().max(stored.len())).find(|index| shown.get(*index) != stored.get(*index));
    first.map_or(Ok(()), |index| {
        Err(format!(
            "{name} shows {:?}, the server has {:?}",
            shown.get(index),
            stored.get(index)
        ))
    })
}

fn describe_shown(item: &Item) -> String {
    let reactions: BTreeMap<_, _> = item.reactions.iter().map(|it| (&it.account, &it.text)).collect();
    let keys = (
        item.reply_to.map(|mid| mid.to_string()),
        item.attachment.as_ref().map(|file| &file.name),
    );
    let head = (item.mid, Some(item.id), Some(&item.sender), Some(item.timestamp));
    format!("{:?}", (head, &item.text, item.edited_at, keys, reactions))
}

fn describe_stored(entry: &TimHistoryItem) -> String {
    let message = &entry.message;
    let reactions = entry.reactions.iter().flatten();
    assert!(message.data_string.is_some(), "unreadable: {:?}", message.extend);
    let reactions: BTreeMap<_, _> = reactions
        .filter(|it| !it.text.is_empty())
        .map(|it| (&it.account, &it.text))
        .collect();
    let key = |key| message.extend.as_ref()?.get(key);
    let head = (message.mid, message.id, message.from_node(), message.timestamp);
    format!(
        "{:?}",
        (
            head,
            &message.data_string,
            entry.edited_at,
            (key(REPLY_TO), key(ATTACHMENT_NAME)),
            reactions
        )
    )
}

/// Runs one random history with `steps` actions in each of its phases: with all nodes, without one, and
/// around a rewind.
pub(crate) async fn random_history(cluster: &mut impl Cluster, seed: u64, steps: u32) {
    let mut random = StdRng::seed_from_u64(seed);
    let ports = cluster.ports();
    let mut world = Box::pin(World::new(&ports, &seed.to_string())).await;
    Box::pin(world.run(&mut random, steps)).await;

    let node = random.random_range(0..2);
    cluster.kill(node);
    Box::pin(world.run(&mut random, steps)).await;
    Box::pin(cluster.restart(node)).await;
    Box::pin(world.converge()).await;

    let safe = world.stored_ids().await.into_iter().collect();
    let snapshot = Box::pin(cluster.snapshot()).await;
    world.edited.clear();
    Box::pin(world.run(&mut random, steps)).await;
    Box::pin(cluster.rewind(snapshot)).await;
    world.forgive_losses(safe).await;
    Box::pin(world.run(&mut random, steps)).await;
    Box::pin(world.converge()).await;

    // A reconnect reloads what is shown, and would hide a delivery that is applied wrongly.
    for _ in 0..steps {
        Box::pin(world.act(&mut random)).await;
    }
    Box::pin(world.converge()).await;
    Box::pin(world.lose_echo()).await;
}
