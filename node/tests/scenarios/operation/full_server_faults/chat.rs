//! Conversations whose messages may be refused, and that remember the acknowledged ones.

use super::case::QUARTER;
use crate::support::TestCluster;
use crate::support::person::{DIRECT_HISTORY, history};
use crate::support::raw::{Raw, auth};
use futures::FutureExt as _;
use std::collections::{BTreeMap, BTreeSet};
use tim_core::id::AccountId;
use tim_core::placement;
use tim_wire::{Command, Encoding, TimMessage, WireStruct};
use tokio::time::Instant;

/// Only the accounts that get deleted send messages of this size. MariaDB stores a larger one outside its
/// page, and can abort if that fills the disk.
pub(super) const DOOMED_BYTES: usize = 7_000;
/// Large enough to need a new page soon.
const MESSAGE_BYTES: usize = 6_000;
const OLD_MESSAGES: usize = 10;

pub(super) struct Chat {
    sender: String,
    peer: String,
    connection: Option<Raw>,
    /// When each message was sent, by its number.
    sent: Vec<Instant>,
    /// The same for those that must be stored.
    acknowledged: BTreeMap<usize, Instant>,
}

/// Returns a chat in the moving range and one in the third database, and two accounts to delete whose
/// conversation moves. All have old messages.
pub(super) async fn begin(cluster: &TestCluster) -> (Vec<Chat>, Vec<String>) {
    let mut moving = Vec::new();
    let mut third = None;
    let mut number = 0;
    while moving.len() < 2 || third.is_none() {
        number += 1;
        let sender = format!("sender{number}");
        let (own, peer) = cluster.friends(&sender, &format!("receiver{number}")).await;
        let [one, other] = [&own, &peer].map(|id| AccountId::new(id).unwrap());
        let chat = Chat {
            sender,
            peer,
            connection: None,
            sent: Vec::new(),
            acknowledged: BTreeMap::new(),
        };
        match placement::slot(&placement::direct_conversation(&one, &other).0).0 / QUARTER {
            0 => third = Some(chat),
            1 => {}
            _ => moving.push((chat, own)),
        }
    }
    let (doomed, own) = moving.swap_remove(0);
    let mut sender = cluster.login(0, &doomed.sender).await;
    for _ in 0..OLD_MESSAGES {
        sender.send_text(&doomed.peer, &"x".repeat(DOOMED_BYTES)).await;
    }
    sender.close().await;
    let mut chats = vec![moving.swap_remove(0).0, third.unwrap()];
    for chat in &mut chats {
        for _ in 0..OLD_MESSAGES {
            chat.try_send(cluster).await;
        }
        assert_eq!(chat.acknowledged.len(), OLD_MESSAGES);
    }
    (chats, vec![own, doomed.peer])
}

fn number_of(message: &TimMessage) -> Option<usize> {
    message.data_string.as_ref()?.trim_end().parse().ok()
}

impl Chat {
    /// Sends a message, and returns after its echo, its refusal or the end of the connection.
    pub(super) async fn try_send(&mut self, cluster: &TestCluster) {
        while let Some(Some(_)) = self.receive().now_or_never() {}
        if self.connection.is_none() {
            self.connection = cluster.try_login(0, &auth(&self.sender, "secret")).await.ok();
        }
        let Some(connection) = &mut self.connection else {
            return;
        };
        let number = self.sent.len();
        self.sent.push(Instant::now());
        connection
            .say(&self.peer, &format!("{number:<MESSAGE_BYTES$}"))
            .await;
        while !self.acknowledged.contains_key(&number)
            && self
                .receive()
                .await
                .is_some_and(|command| command != Some(Command::Ack))
        {}
    }

    /// Returns the command of the next frame, or `None` without a connection.
    async fn receive(&mut self) -> Option<Option<Command>> {
        let Some(frame) = self.connection.as_mut()?.next().await else {
            self.connection = None;
            return None;
        };
        if frame.command() == Some(Command::Message) {
            let echo = TimMessage::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
            self.acknowledged
                .extend(number_of(&echo).map(|number| (number, self.sent[number])));
        }
        Some(frame.command())
    }

    pub(super) fn has_sent_since(&self, time: Instant) -> bool {
        self.acknowledged.values().any(|sent| *sent >= time)
    }

    /// Allows the loss of the recent messages. The old ones were sent while the server flushed each commit.
    pub(super) fn excuse_since(&mut self, time: Instant) {
        while let Some(Some(_)) = self.receive().now_or_never() {}
        self.acknowledged
            .retain(|number, sent| *number < OLD_MESSAGES || *sent < time);
    }

    pub(super) async fn check_history(&mut self, cluster: &TestCluster) {
        let mut reader = cluster.login(0, &self.sender).await;
        let mut stored = BTreeSet::new();
        let mut below = 0;
        loop {
            let page = reader.pull(&history(DIRECT_HISTORY, &self.peer, below, 20)).await;
            let before = stored.len();
            stored.extend(page.iter().filter_map(number_of));
            match page.iter().filter_map(|message| message.mid).min() {
                Some(oldest) if stored.len() > before => below = oldest,
                _ => break,
            }
        }
        let missing = Vec::from_iter(self.acknowledged.keys().filter(|number| !stored.contains(number)));
        assert!(missing.is_empty(), "{missing:?} of {} messages", self.sent.len());
    }
}
