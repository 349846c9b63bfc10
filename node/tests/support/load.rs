//! Background load: pairs of clients that chat continuously, and the check that no message was lost,
//! duplicated or reordered.

use super::TestCluster;
use super::raw::DOMAIN;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tim_checker::{Conversation, Delivery, Outcome};
use tim_client::{Address, Client, Credentials, Event, Events, Limits, Options, Server};
use tim_wire::TimMessage;
use tim_wire::structs::operation;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The pause between messages while a test only waits for a timer. Faults and handovers need a shorter one.
pub const TRICKLE: Duration = Duration::from_millis(200);

/// The pause between a sender's messages. A change also ends the current pause.
pub(super) type Pause = watch::Sender<Duration>;

/// Texts with their `mid`s.
pub(super) type Texts = Vec<(String, i64)>;

/// A sender and a receiver.
pub struct Pair {
    /// The IDs of the sender and the receiver.
    pub accounts: (String, String),
    sent: JoinHandle<Texts>,
    received: JoinHandle<Texts>,
    progress: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    pause: Pause,
}

/// Returns the addresses of all nodes, starting with `first`.
fn all_from(cluster: &TestCluster, first: usize) -> Server {
    let count = cluster.nodes.len();
    at(cluster, (0..count).map(|place| (first + place) % count))
}

/// Returns the addresses of these nodes, in this order.
pub fn at(cluster: &TestCluster, nodes: impl IntoIterator<Item = usize>) -> Server {
    let urls = nodes.into_iter().map(|node| cluster.client_url(node));
    Server::at(urls.map(|url| url.parse::<Address>().unwrap()))
}

/// Connects a client to node `first`. It can fail over to all others.
pub async fn client(cluster: &TestCluster, name: &str, first: usize) -> (Client, Events) {
    connect(all_from(cluster, first), name).await
}

async fn connect(server: Server, name: &str) -> (Client, Events) {
    let mut options = Options::new(server, Credentials::password(name, "secret", DOMAIN));
    options.ping_interval = Duration::from_secs(1);
    options.limits = Limits {
        in_flight_max: 16,
        // The largest frame limit that any test configures.
        sent_frame_bytes_max: 32 << 20,
        send_timeout: super::WAIT_TIMEOUT,
        ..Limits::default()
    };
    Client::connect(options).await.unwrap()
}

impl Pair {
    /// Starts the chat. The two clients are on different nodes if the cluster has several.
    pub async fn begin(cluster: &TestCluster, number: usize, pause: Duration) -> Self {
        let servers = [all_from(cluster, number), all_from(cluster, number + 1)];
        Self::between(cluster, servers, number, pause).await
    }

    /// As [`Pair::begin`], but each client reconnects only to its own node.
    pub async fn bound(cluster: &TestCluster, nodes: [usize; 2], number: usize, pause: Duration) -> Self {
        let servers = nodes.map(|node| at(cluster, [node]));
        Self::between(cluster, servers, number, pause).await
    }

    /// As [`Pair::begin`], with the given addresses for the sender and the receiver.
    pub async fn between(
        cluster: &TestCluster,
        servers: [Server; 2],
        number: usize,
        pause: Duration,
    ) -> Self {
        let one = format!("sender{number}");
        let other = format!("receiver{number}");
        let accounts = cluster.friends(&one, &other).await;
        let to = accounts.1.clone();
        let [of_sender, of_receiver] = servers;
        let (sender, mut sender_events) = connect(of_sender, &one).await;
        let (receiver, mut events) = connect(of_receiver, &other).await;
        receiver.request_offline().await.unwrap();
        let progress = Arc::new(AtomicUsize::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        tokio::spawn(async move { while sender_events.next().await.is_some() {} });
        let pause = Pause::new(pause);
        let shown = Arc::clone(&progress);
        let stopped = Arc::clone(&stop);
        let pace = pause.clone();
        let sent = tokio::spawn(async move {
            let draft = TimMessage::direct(to, operation::NORMAL);
            send_until_stopped(&sender, (&draft, ""), &stopped, &shown, &pace).await
        });
        let received =
            tokio::spawn(async move { receive_until(&receiver, &mut events, |text| text == LAST).await });
        Self {
            accounts,
            sent,
            received,
            progress,
            stop,
            pause,
        }
    }

    /// Changes the pause between messages, and sends the next one at once.
    pub fn pace(&self, pause: Duration) {
        self.pause.send_replace(pause);
    }

    /// Waits until `count` more messages have an outcome.
    pub async fn more(&self, count: usize) {
        let goal = self.progress.load(Ordering::Relaxed) + count;
        let reached = async {
            while self.progress.load(Ordering::Relaxed) < goal {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(super::WAIT_TIMEOUT, reached)
            .await
            .expect("messages go on");
    }

    /// Stops the chat, checks it, and returns the number of messages.
    pub async fn check(self) -> usize {
        self.finish().await.len()
    }

    /// As [`Pair::check`], and the history must hold exactly the messages that were sent. `number` is the
    /// pair's.
    pub async fn check_stored(self, cluster: &TestCluster, number: usize) {
        let receiver = self.accounts.1.clone();
        let sent = self.finish().await;
        let (client, _events) = client(cluster, &format!("sender{number}"), 0).await;
        let mut stored = BTreeMap::new();
        loop {
            let oldest = stored.keys().next().copied();
            let page = client.history(&receiver, oldest, 100).await.unwrap();
            stored.extend(page.into_iter().map(|message| (message.mid.unwrap(), message)));
            if stored.keys().next().copied() == oldest {
                break;
            }
        }
        let chat = stored
            .into_iter()
            .filter(|(_, message)| message.bn_type.is_none());
        let stored: Vec<_> = chat
            .map(|(mid, message)| (message.data_string.unwrap(), mid))
            .collect();
        assert_eq!(stored, sent, "the history of pair {number}");
    }

    async fn finish(self) -> Texts {
        self.stop.store(true, Ordering::Relaxed);
        let sent = tokio::time::timeout(super::WAIT_TIMEOUT, self.sent)
            .await
            .expect("every message has an outcome")
            .unwrap();
        let received = tokio::time::timeout(super::WAIT_TIMEOUT, self.received)
            .await
            .expect("every message arrives")
            .unwrap();
        assert_delivered(&[(sent.clone(), Vec::new()), (Vec::new(), received)]);
        sent
    }
}

/// [`Pair::pace`] for all pairs.
pub fn pace_each(pairs: &[Pair], pause: Duration) {
    for pair in pairs {
        pair.pace(pause);
    }
}

/// [`Pair::more`] for all pairs at once.
pub async fn more_of_each(pairs: &[Pair], count: usize) {
    futures::future::join_all(pairs.iter().map(|pair| pair.more(count))).await;
}

/// Checks a conversation, given what each member has sent and received. Redeliveries are allowed throughout.
pub(super) fn assert_delivered(members: &[(Texts, Texts)]) {
    let mut conversation = Conversation::default();
    for (member, (sent, _)) in members.iter().enumerate() {
        for (text, mid) in sent {
            conversation.sent(member, text.as_str(), Outcome::Stored(*mid));
        }
    }
    for (member, (_, received)) in members.iter().enumerate() {
        let deliveries = received.iter().map(|(text, mid)| Delivery {
            key: text.as_str(),
            mid: *mid,
            id: None,
            after_reconnect: true,
        });
        conversation.received(member, &Vec::from_iter(deliveries));
    }
    let verdict = conversation.finish();
    assert!(verdict.violations.is_empty(), "{verdict:?}");
}

/// The suffix of a sender's last message.
pub(super) const LAST: &str = "last";

/// Receives other accounts' messages, live and offline, up to the last one.
pub(super) async fn receive_until(
    client: &Client,
    events: &mut Events,
    mut is_last: impl FnMut(&str) -> bool,
) -> Texts {
    let mut all = Vec::new();
    while let Some(event) = events.next().await {
        if matches!(event, Event::Connected { .. }) {
            let _ = client.request_offline().await;
        }
        for message in event.messages() {
            if message.bn_type.is_some() || message.from_node() == Some(client.node()) {
                continue;
            }
            let text = message.data_string.clone().unwrap_or_default();
            let is_last = is_last(&text);
            all.push((text, message.mid.unwrap()));
            if is_last {
                return all;
            }
        }
    }
    all
}

/// Sends numbered texts, a few at a time, until stopped. Then sends the last one and waits for all outcomes.
pub(super) async fn send_until_stopped(
    sender: &Client,
    (draft, words): (&TimMessage, &str),
    stop: &AtomicBool,
    progress: &AtomicUsize,
    pause: &Pause,
) -> Texts {
    const IN_FLIGHT: usize = 8;
    let mut pause = pause.subscribe();
    let mut waiting = VecDeque::new();
    let mut done = Vec::new();
    for number in 0_usize.. {
        let stopped = stop.load(Ordering::Relaxed);
        let mut message = draft.clone();
        let name = if stopped {
            format!("{words}{LAST}")
        } else {
            format!("{words}{number}")
        };
        message.data_string = Some(name.clone());
        waiting.push_back((name, sender.submit(message).await.unwrap()));
        while waiting.len() > IN_FLIGHT || (stopped && !waiting.is_empty()) {
            let (name, receipt) = waiting.pop_front().unwrap();
            let outcome = receipt
                .await
                .unwrap_or_else(|error| panic!("message {name}: {error}"));
            done.push((name, outcome.mid.unwrap()));
            progress.store(done.len(), Ordering::Relaxed);
        }
        if stopped {
            break;
        }
        let duration = *pause.borrow_and_update();
        let _ = tokio::time::timeout(duration, pause.changed()).await;
    }
    done
}
