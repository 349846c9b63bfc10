//! Consumes a client's deliveries, and waits for the last of them.

use super::accounts::LoggedIn;
use super::measured::Live;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_client::wire::{ErrorCode, TimMessage};
use tim_client::{Event, Events};

/// The wait for deliveries ends after this long without one.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Poll interval of that wait.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(50);

/// Records a client's deliveries.
pub(super) trait Inbox {
    fn arrived(&self, message: &TimMessage);
    /// Called after the client has reconnected.
    fn reconnected(&self);
}

/// Passes deliveries to `inbox` until the client closes. Requests offline messages after each reconnect.
pub(super) async fn receive(mut receiver: LoggedIn, live: Arc<Live>, inbox: impl Inbox) {
    let mut connected_before = false;
    while let Some(event) = receiver.events.next().await {
        match event {
            Event::Message { message, .. } => inbox.arrived(&message),
            Event::OfflineBatch { messages, .. } => {
                messages.iter().for_each(|message| inbox.arrived(message));
            }
            Event::Connected { .. } => {
                if connected_before {
                    inbox.reconnected();
                    // If this fails, the next reconnect repeats the request.
                    receiver.client.request_offline().await.ok();
                }
                connected_before = true;
            }
            Event::Reconnecting { .. } => {
                connected_before = true;
                Live::raise(&live.reconnects);
            }
            _ => {}
        }
    }
}

/// Drains a sender's events, counting only reconnects and rejections.
pub(super) async fn ignore_events(mut events: Events, live: Arc<Live>) {
    while let Some(event) = events.next().await {
        match event {
            Event::Reconnecting { .. } => Live::raise(&live.reconnects),
            Event::Ack(ack) if !ack.ok => {
                let error = ack.error.unwrap_or_default();
                let code = error.code.and_then(ErrorCode::from_number);
                if code != Some(ErrorCode::Repeated) {
                    live.refuse(error.info.unwrap_or_default());
                }
            }
            _ => {}
        }
    }
}

/// Waits until every acknowledged message has arrived, or deliveries stop.
pub(super) async fn await_all(n_arrived: impl Fn() -> u64, is_complete: impl Fn() -> bool) {
    let mut last = (n_arrived(), Instant::now());
    while !is_complete() {
        tokio::time::sleep(ARRIVAL_INTERVAL).await;
        let now = n_arrived();
        if now != last.0 {
            last = (now, Instant::now());
        } else if last.1.elapsed() >= SILENCE_MAX {
            return;
        }
    }
    // Give late duplicates a moment to arrive.
    tokio::time::sleep(ARRIVAL_INTERVAL * 10).await;
}
