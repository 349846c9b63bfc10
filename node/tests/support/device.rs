//! The test device: a real `tim-client` with end-to-end encryption.

use super::raw::DOMAIN;
use super::{TestCluster, WAIT_TIMEOUT};
use tim_client::encryption::{Content, DeviceStore, Encryption, Protection, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions, Update};
use tim_client::{Client, Credentials, Event, Events, Options};
use tim_wire::structs::operation;
use tim_wire::{Encoding, TimMessage};

pub struct Device {
    pub encryption: Encryption,
    pub events: Events,
}

impl Device {
    /// `device` is the account's name, a dash and any suffix. The suffix `json` selects that encoding.
    pub async fn connect(cluster: &TestCluster, ports: &[u16], device: &str) -> Self {
        let urls: Vec<String> = ports
            .iter()
            .map(|port| format!("ws://127.0.0.1:{port}/tim"))
            .collect();
        let name = device.split('-').next().unwrap();
        let credentials = Credentials::password(name, "secret", DOMAIN);
        let mut options = Options::new(urls.join(",").parse().unwrap(), credentials);
        options.limits.request_timeout = WAIT_TIMEOUT;
        if device.ends_with("-json") {
            options.encoding = Encoding::Json;
        }
        let store = DeviceStore::open(&cluster.directory.path().join(device)).unwrap();
        assert!(!store.is_shared());
        let connecting = Encryption::connect(options, MessengerOptions::default(), store);
        let (encryption, events) = Box::pin(connecting).await.unwrap();
        Self { encryption, events }
    }

    /// Creates the identity, or joins it.
    pub async fn set_up(cluster: &TestCluster, ports: &[u16], device: &str, key: &RecoveryKey) -> Self {
        let connected = Box::pin(Self::connect(cluster, ports, device)).await;
        let created = Box::pin(connected.encryption.device().await.create(key, device)).await;
        created.unwrap();
        connected.client().request_offline().await.unwrap();
        connected
    }

    pub fn client(&self) -> &Client {
        self.encryption.client()
    }

    pub fn id(&self) -> String {
        self.client().node().to_owned()
    }

    pub fn chat(&self) -> Chat {
        Chat::Peer(self.id())
    }

    pub async fn send(&self, chat: &Chat, text: &str) -> i64 {
        let outcome = self.encryption.send(chat, Content::text(text)).await.unwrap();
        assert_eq!(outcome.excluded, []);
        outcome.sent.mid.unwrap()
    }

    pub async fn event<T>(&mut self, mut select: impl FnMut(Event) -> Option<T>) -> T {
        loop {
            let event = tokio::time::timeout(WAIT_TIMEOUT, self.events.next()).await;
            if let Some(selected) = select(event.unwrap().unwrap()) {
                return selected;
            }
        }
    }

    /// Skips events up to an update that fits.
    pub async fn update(&mut self, fits: impl Fn(&Update) -> bool) {
        let client = self.client().clone();
        self.event(|event| client.updates(&event).iter().any(&fits).then_some(()))
            .await;
    }

    /// Skips events up to a message that fits, and returns it.
    pub async fn message_where(&mut self, fits: impl Fn(&TimMessage) -> bool) -> TimMessage {
        self.event(|event| event.messages().iter().find(|message| fits(message)).cloned())
            .await
    }

    /// Returns the next `count` messages, edits or reactions.
    pub async fn receive(&mut self, count: usize) -> Vec<TimMessage> {
        let mut messages = Vec::new();
        self.event(|event| {
            match event {
                Event::Echo(message) => messages.push(message),
                other => messages.extend_from_slice(other.messages()),
            }
            messages.retain(|message| message.od_type != operation::BUSINESS);
            (messages.len() >= count).then_some(())
        })
        .await;
        messages
    }

    pub async fn expect(&mut self, text: &str) -> TimMessage {
        let message = self.receive(1).await.remove(0);
        assert!(
            Protection::of(&message).is_decrypted(),
            "{:?}",
            Protection::of(&message)
        );
        assert_eq!(message.data_string.as_deref(), Some(text));
        message
    }

    pub async fn acknowledged(&mut self, operation: i32) -> String {
        let ack = self.event(|event| match event {
            Event::Ack(ack) if ack.t == Some(operation.into()) => Some(ack),
            _ => None,
        });
        let ack = ack.await;
        assert!(ack.ok, "{ack:?}");
        ack.n.unwrap()
    }

    pub async fn fetch(&self, chat: &Chat, mid: i64) -> TimMessage {
        let item = Box::pin(self.encryption.fetch_message(chat, mid)).await;
        item.unwrap().unwrap().message
    }

    pub async fn cannot_read(&self, chat: &Chat, mid: i64) {
        let message = self.fetch(chat, mid).await;
        assert!(matches!(Protection::of(&message), Protection::Unreadable { .. }));
        assert_eq!(message.data_string, None);
    }
}
