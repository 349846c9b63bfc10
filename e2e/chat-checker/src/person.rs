//! One simulated user, who sends, receives and records messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::StreamExt as _;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tim_checker::{Delivery, Outcome};
use tim_client::wire::TimMessage;
use tim_client::wire::structs::{business, operation};
use tim_client::{Client, Event, Events, SendError, Sent};
use tim_test_support::STALL_LIMIT;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use super::{Log, Phase, TEXT_CANARY};

/// A user pauses while this many messages have no outcome.
const IN_FLIGHT_MAX: usize = 32;

/// A user's settings and shared state.
pub(super) struct UserSettings {
    pub(super) partner: String,
    pub(super) partner_side: usize,
    pub(super) interval: Duration,
    pub(super) padding: usize,
    pub(super) phases: watch::Receiver<Phase>,
    pub(super) change: Arc<watch::Sender<u64>>,
    pub(super) log: Arc<Mutex<Log>>,
}

/// A message in flight. Resolves to its index in the log, its send time and its outcome.
type Flight = BoxFuture<'static, (usize, Instant, Result<Sent, SendError>)>;

/// Sends mutual friend requests and waits until both users are notified, because they may be in different
/// data centres.
pub(super) async fn make_friends(pair: &mut [(Client, Events)]) -> anyhow::Result<()> {
    let names: Vec<String> = pair.iter().map(|(client, _)| client.node().to_owned()).collect();
    for (index, (client, _)) in pair.iter().enumerate() {
        client.add_friend(&names[1 - index], TEXT_CANARY).await?;
    }
    let words = pair.iter_mut().map(|(_, events)| Box::pin(until_friends(events)));
    let words = tokio::time::timeout(STALL_LIMIT, try_join_all(words))
        .await
        .context("no word of it")?;
    words.map(drop)
}

async fn until_friends(events: &mut Events) -> anyhow::Result<()> {
    while let Some(event) = events.next().await {
        match event {
            Event::Message { message, .. } | Event::Echo(message)
                if message.bn_type == Some(business::FRIEND) =>
            {
                return Ok(());
            }
            Event::OfflineBatch { messages, .. }
                if messages
                    .iter()
                    .any(|message| message.bn_type == Some(business::FRIEND)) =>
            {
                return Ok(());
            }
            Event::Ack(ack) if !ack.ok => anyhow::bail!("refused: {:?}", ack.error),
            _ => {}
        }
    }
    anyhow::bail!("the client ended")
}

/// Follows the chat's phases: sends, then only receives, then disconnects.
pub(super) async fn live(client: Client, mut events: Events, mut habits: UserSettings) {
    let mut flights: FuturesUnordered<Flight> = FuturesUnordered::new();
    let mut clock = tokio::time::interval(habits.interval);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let phase = *habits.phases.borrow_and_update();
        if phase == Phase::Leave {
            break;
        }
        let writes = phase == Phase::Chat && flights.len() < IN_FLIGHT_MAX;
        tokio::select! {
            _ = clock.tick(), if writes => match habits.write(&client).await {
                Ok(flight) => flights.extend(flight),
                Err(error) => {
                    habits.log.lock().ended.get_or_insert(error.to_string());
                    break;
                }
            },
            Some((index, sent_at, outcome)) = flights.next() => habits.note_outcome(index, sent_at, outcome),
            event = events.next() => match event {
                Some(event) => habits.note_event(&client, event).await,
                None => break,
            },
            changed = habits.phases.changed() => if changed.is_err() { break },
        }
        habits.change.send_modify(|changes| *changes += 1);
    }
    client.close().await;
    habits.change.send_modify(|changes| *changes += 1);
}

impl UserSettings {
    /// Sends the next message, unless the chat has ended meanwhile.
    async fn write(&self, client: &Client) -> Result<Option<Flight>, SendError> {
        let index = {
            let mut log = self.log.lock();
            // Check under the lock, so that no message is sent after `Chat::end` has found none in flight.
            if *self.phases.borrow() != Phase::Chat {
                return Ok(None);
            }
            log.sent.push(Outcome::Waiting);
            log.sent.len() - 1
        };
        let text = format!("{TEXT_CANARY} {index}{}", " ".repeat(self.padding));
        let message = TimMessage {
            data_string: Some(text),
            ..TimMessage::direct(&self.partner, operation::NORMAL)
        };
        let sent_at = Instant::now();
        let receipt = client.submit(message).await?;
        Ok(Some(Box::pin(async move { (index, sent_at, receipt.await) })))
    }

    fn note_outcome(&self, index: usize, sent_at: Instant, outcome: Result<Sent, SendError>) {
        let mut log = self.log.lock();
        log.slowest = log.slowest.max(sent_at.elapsed());
        if outcome.is_ok()
            && let Some(previous) = log.last_acknowledged.replace(Instant::now())
        {
            log.longest_pause = log.longest_pause.max(previous.elapsed());
        }
        log.sent[index] = match outcome {
            Ok(Sent { mid: Some(mid), .. }) => Outcome::Stored(mid),
            Ok(Sent { mid: None, .. }) => Outcome::Unknown("acknowledged without a number".to_owned()),
            Err(SendError::Rejected(rejection)) => Outcome::Refused(rejection.to_string()),
            Err(error) => Outcome::Unknown(error.to_string()),
        };
    }

    async fn note_event(&self, client: &Client, event: Event) {
        match event {
            Event::Message { message, .. } => self.note_message(&message),
            Event::OfflineBatch { messages, .. } => {
                messages.iter().for_each(|message| self.note_message(message))
            }
            Event::Reconnecting { attempt: 1, .. } => self.log.lock().breaks += 1,
            Event::Connected { .. } => {
                // As an application would after a reconnect. Otherwise the server delivers offline messages
                // only after a delay.
                let _ = client.request_offline().await;
            }
            Event::Closed(reason) => self.log.lock().ended = Some(reason.to_string()),
            _ => {}
        }
    }

    /// Records a message from the partner. A user's own message also arrives if its echo was lost with a
    /// connection.
    fn note_message(&self, message: &TimMessage) {
        let from = message.from_node();
        if from != Some(self.partner.as_str()) {
            return;
        }
        let number = message
            .data_string
            .as_deref()
            .and_then(|text| text.strip_prefix(TEXT_CANARY)?.trim().parse().ok());
        // Notifications arrive as messages too, but have no sequence number.
        let Some(number) = number else { return };
        self.log.lock().received.push(Delivery {
            key: (self.partner_side, number),
            mid: message.mid.unwrap_or_default(),
            id: Some(message.id.unwrap_or_default()),
            after_reconnect: true,
        });
    }
}
