//! Sends paced messages and collects their outcomes, for both pairs and rooms.

use super::Bench;
use super::measured::{Live, Times};
use super::pace::Pace;
use super::payload;
use futures::stream::{FuturesUnordered, StreamExt};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_client::wire::TimMessage;
use tim_client::{Client, Receipt, SendError, Sent};

/// Margin beyond the response timeout for the client to fail a message.
const GIVING_UP: Duration = Duration::from_secs(1);

/// The start, phase change and end of a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Period {
    pub(super) start: Instant,
    /// The start of the second phase, whose latencies are recorded separately.
    pub(super) change: Option<Instant>,
    pub(super) end: Instant,
}

impl Period {
    /// Returns a period that starts now and lasts for `--duration`.
    pub(super) fn of(bench: &Bench<'_>) -> Self {
        let start = Instant::now();
        Self {
            start,
            change: None,
            end: start + bench.arguments.duration,
        }
    }
}

/// Send-to-acknowledgement latencies.
#[derive(Debug)]
pub(super) struct Echoes {
    /// Of the messages due before the phase change, or of all if there is none.
    pub(super) before: Times,
    /// Of the messages due after the phase change.
    pub(super) after: Times,
}

impl Echoes {
    pub(super) fn new() -> Self {
        Self {
            before: Times::new(),
            after: Times::new(),
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.before.add(&other.before);
        self.after.add(&other.after);
    }
}

/// Accepts a sender's messages in order.
pub(super) trait Outlet {
    /// Resolves to a message's outcome.
    type Receipt: Future<Output = Result<Sent, SendError>>;

    async fn submit(&self, message: TimMessage) -> Result<Self::Receipt, SendError>;
}

impl Outlet for Client {
    type Receipt = Receipt;

    async fn submit(&self, message: TimMessage) -> Result<Receipt, SendError> {
        Self::submit(self, message).await
    }
}

/// One sender. `Stored` is called for each acknowledged message with its sequence number, `mid` and start
/// time.
pub(super) struct Sender<To, Stored> {
    pub(super) client: To,
    /// The template of every message; only the text differs.
    pub(super) message: TimMessage,
    pub(super) pace: Pace,
    pub(super) period: Period,
    pub(super) live: Arc<Live>,
    pub(super) payload_bytes: usize,
    /// Response timeout per message.
    pub(super) answer_max: Duration,
    pub(super) stored: Stored,
}

impl<To: Outlet, Stored: Fn(u64, Option<i64>, Instant)> Sender<To, Stored> {
    pub(super) async fn run(self) -> Echoes {
        let mut echoes = Echoes::new();
        let mut under_way = FuturesUnordered::new();
        let mut number = 0_u64;
        loop {
            let due = self.pace.due(number, under_way.len());
            let due = due.filter(|due| *due < self.period.end);
            let end = self.period.end;
            let has_ended = Instant::now() >= end && !self.pace.is_sent_late(number, end);
            if has_ended || (due.is_none() && under_way.is_empty()) {
                break;
            }
            tokio::select! {
                biased;
                Some((sequence, begun, outcome)) = under_way.next() => {
                    self.answered(sequence, begun, outcome, &mut echoes);
                }
                // An unresponsive server must not prolong the run.
                () = sleep_until(due.or(Some(self.period.end))) => {
                    let Some(begun) = due else {
                        continue;
                    };
                    match self.client.submit(self.numbered(number, begun)).await {
                        Ok(receipt) => {
                            Live::raise(&self.live.sent);
                            under_way.push(async move { (number, begun, receipt.await) });
                        }
                        Err(error) => self.live.refuse(error.to_string()),
                    }
                    number += 1;
                }
            }
        }
        let rest = async {
            while let Some((sequence, begun, outcome)) = under_way.next().await {
                self.answered(sequence, begun, outcome, &mut echoes);
            }
        };
        // The client times out by itself. This guards against a stuck client.
        if tokio::time::timeout(self.answer_max + GIVING_UP, rest)
            .await
            .is_err()
        {
            for _ in 0..under_way.len() {
                Live::raise(&self.live.unanswered);
            }
        }
        echoes
    }

    fn numbered(&self, sequence: u64, begun: Instant) -> TimMessage {
        let since_start = begun.duration_since(self.period.start);
        TimMessage {
            data_string: Some(payload::write(sequence, since_start, self.payload_bytes)),
            ..self.message.clone()
        }
    }

    fn answered(&self, sequence: u64, begun: Instant, outcome: Result<Sent, SendError>, echoes: &mut Echoes) {
        match outcome {
            Ok(sent) => {
                let changed = self.period.change.is_some_and(|change| begun >= change);
                let times = if changed {
                    &mut echoes.after
                } else {
                    &mut echoes.before
                };
                times.record(begun.elapsed());
                Live::raise(&self.live.answered);
                (self.stored)(sequence, sent.mid, begun);
            }
            Err(SendError::Timeout) => Live::raise(&self.live.unanswered),
            Err(error) => self.live.refuse(error.to_string()),
        }
    }
}

pub(super) async fn sleep_until(due: Option<Instant>) {
    match due {
        // Already due: skip the timer, whose resolution would delay it.
        Some(due) if due <= Instant::now() => {}
        Some(due) => tokio::time::sleep_until(due.into()).await,
        None => std::future::pending().await,
    }
}
