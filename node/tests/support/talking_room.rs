//! Background load: a room whose members all write continuously, and the check that each receives every
//! message once and in the same order.

use super::load::{LAST, Pause, Texts, assert_delivered, client, receive_until, send_until_stopped};
use super::{TestCluster, WAIT_TIMEOUT};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tim_client::Client;
use tim_wire::TimMessage;
use tim_wire::structs::operation;
use tokio::task::JoinHandle;

pub struct TalkingRoom {
    room: String,
    members: Vec<Member>,
    stop: Arc<AtomicBool>,
    pause: Pause,
}

struct Member {
    client: Client,
    progress: Arc<AtomicUsize>,
    sent: JoinHandle<Texts>,
    heard: JoinHandle<Texts>,
}

impl TalkingRoom {
    /// Creates a room with one member on each node, and starts their messages. Members can fail over to any
    /// node.
    pub async fn begin(cluster: &TestCluster, number: usize, pause: Duration) -> Self {
        let names: Vec<String> = (0..cluster.nodes.len())
            .map(|place| format!("talker{number}-{place}"))
            .collect();
        let room = room_of(cluster, &names).await;
        let stop = Arc::new(AtomicBool::new(false));
        let pause = Pause::new(pause);
        let mut members = Vec::new();
        for (place, name) in names.iter().enumerate() {
            let member = Member::begin(
                cluster,
                (place, name.as_str()),
                &names,
                &room,
                &stop,
                pause.clone(),
            );
            members.push(member.await);
        }
        Self {
            room,
            members,
            stop,
            pause,
        }
    }

    /// Changes the pause between each member's messages, and sends the next ones at once.
    pub fn pace(&self, pause: Duration) {
        self.pause.send_replace(pause);
    }

    /// Waits until `count` more messages of each member have an outcome.
    pub async fn more(&self, count: usize) {
        let all = self.members.iter().map(|member| async {
            let goal = member.progress.load(Ordering::Relaxed) + count;
            while member.progress.load(Ordering::Relaxed) < goal {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        tokio::time::timeout(WAIT_TIMEOUT, futures::future::join_all(all))
            .await
            .expect("messages go on");
    }

    /// Stops the members, checks their messages, and returns the number of messages.
    pub async fn check(self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        let mut said: BTreeMap<i64, String> = BTreeMap::new();
        let mut records = Vec::new();
        let mut clients = Vec::new();
        for member in self.members {
            let sent = in_time(member.sent, "every message has an outcome").await;
            let heard = in_time(member.heard, "every message arrives").await;
            let own: BTreeSet<&String> = sent.iter().map(|(text, _)| text).collect();
            assert!(
                heard.iter().all(|(text, _)| !own.contains(text)),
                "a member's own message came from another account"
            );
            said.extend(sent.iter().map(|(text, mid)| (*mid, text.clone())));
            records.push((sent, heard));
            clients.push(member.client);
        }
        assert_delivered(&records);
        // Clients leave out a message that was stored twice. The history does not.
        assert_eq!(history(&clients[0], &self.room).await, said);
        said.len()
    }
}

impl Member {
    async fn begin(
        cluster: &TestCluster,
        (place, name): (usize, &str),
        names: &[String],
        room: &str,
        stop: &Arc<AtomicBool>,
        pause: Pause,
    ) -> Self {
        let (client, mut events) = client(cluster, name, place).await;
        client.request_offline().await.unwrap();
        let progress = Arc::new(AtomicUsize::new(0));
        let sender = client.clone();
        let shown = Arc::clone(&progress);
        let stopped = Arc::clone(stop);
        let draft = TimMessage::to_room(room, operation::NORMAL);
        let words = words_of(name);
        let sent = tokio::spawn(async move {
            send_until_stopped(&sender, (&draft, &words), &stopped, &shown, &pause).await
        });
        let receiver = client.clone();
        let others = names.iter().filter(|other| *other != name);
        let mut awaited: BTreeSet<String> = others.map(|other| words_of(other) + LAST).collect();
        let heard = tokio::spawn(async move {
            let is_last = |text: &str| awaited.remove(text) && awaited.is_empty();
            receive_until(&receiver, &mut events, is_last).await
        });
        Self {
            client,
            progress,
            sent,
            heard,
        }
    }
}

/// Returns the prefix of a member's texts.
fn words_of(name: &str) -> String {
    format!("{name} says ")
}

async fn in_time(texts: JoinHandle<Texts>, what: &str) -> Texts {
    tokio::time::timeout(WAIT_TIMEOUT, texts)
        .await
        .expect(what)
        .unwrap()
}

/// Registers the accounts, and creates an open room of all of them. The first is its founder.
async fn room_of(cluster: &TestCluster, names: &[String]) -> String {
    let mut ids = Vec::new();
    for name in names {
        ids.push(cluster.register(0, name).await);
    }
    let mut founder = cluster.login(0, &names[0]).await;
    let members: Vec<&str> = ids[1..].iter().map(String::as_str).collect();
    let room = founder.new_room(super::people::OPEN, &members).await;
    founder.close().await;
    room
}

/// Returns a room's whole history, by `mid`.
async fn history(client: &Client, room: &str) -> BTreeMap<i64, String> {
    const PAGE: u32 = 100;
    let mut all = BTreeMap::new();
    let mut newest = None;
    loop {
        let page = client.room_history(room, newest, PAGE).await.unwrap();
        let Some(oldest) = page.last().and_then(|message| message.mid) else {
            return all;
        };
        newest = Some(oldest - 1);
        let texts = page
            .into_iter()
            .map(|message| (message.mid.unwrap(), message.data_string));
        all.extend(texts.map(|(mid, text)| (mid, text.unwrap_or_default())));
        if newest == Some(0) {
            return all;
        }
    }
}
