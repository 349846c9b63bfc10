//! Generates continuous chat between pairs of users while the cluster is disturbed, and checks with
//! [`tim_checker`] that no message is lost, duplicated or reordered.
//!
//! ```text
//! Chat::start ─▶ (scale, split, kill, …) ─▶ Chat::until_all_chat ─▶ Chat::end ─▶ Tally, or every violation
//! ```
//!
//! The client's deduplication is off, so that every delivery is seen. A repeat with the same `mid` is a
//! redelivery, which is allowed if its confirmation was not durable. A repeat with another `mid` was stored
//! twice, which is a violation.

#![allow(missing_docs, reason = "internal crate")]

mod person;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use tim_checker::{Conversation, Delivery, Fault, Outcome, Verdict};
use tim_client::wire::Encoding;
use tim_client::{
    AccountError, Client, Credentials, Events, Limits, Options, ReconnectPolicy, Rejection, Server,
};
use tim_test_support::{Progress, STALL_LIMIT};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Every user's password. It is also a canary that must not appear in telemetry.
pub const PASSWORD: &str = "canary-password-7f3a91";
/// Interval between progress checks.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Delay between registration attempts.
const REGISTER_AGAIN: Duration = Duration::from_millis(500);
/// Part of every account name: a canary that must not appear in telemetry.
pub const ACCOUNT_CANARY: &str = "canary-account-7f3a91";
/// Part of every message: a canary that must not appear in telemetry.
pub const TEXT_CANARY: &str = "canary-text-7f3a91";

/// The parameters of a chat.
#[derive(Debug, Clone)]
pub struct Plan {
    pub pairs: usize,
    /// Interval between one user's messages.
    pub interval: Duration,
    /// Bytes added to each message.
    pub padding: usize,
    /// Makes account names unique in the cluster.
    pub name: String,
    /// Unanswered pings, 3 s apart, after which a client reconnects.
    pub silent_pings_max: u32,
}

impl Plan {
    /// Returns the default: four pairs, in which each user writes twice a second.
    pub fn named(name: &str) -> Self {
        Self {
            pairs: 4,
            interval: Duration::from_millis(500),
            padding: 0,
            name: name.to_owned(),
            silent_pings_max: 2,
        }
    }
}

/// The statistics of a chat without violations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    /// Messages that were acknowledged.
    pub acknowledged: usize,
    /// Messages that the server refused, with its reasons.
    pub refused: Vec<String>,
    /// Messages without an outcome, each with its sender and the client's error.
    pub unknown: Vec<String>,
    /// Repeated deliveries with the same `mid`.
    pub redelivered: usize,
    /// Lost connections.
    pub breaks: usize,
    /// Highest acknowledgement latency.
    pub slowest: Duration,
    /// The longest time between two acknowledgements for one user.
    pub longest_pause: Duration,
}

/// Identifies a message by its sender's side of the pair (0 or 1) and its sequence number.
type Key = (usize, usize);

/// One user's record of the chat.
#[derive(Debug, Default)]
struct Log {
    /// By sequence number.
    sent: Vec<Outcome>,
    received: Vec<Delivery<Key>>,
    breaks: usize,
    slowest: Duration,
    last_acknowledged: Option<Instant>,
    longest_pause: Duration,
    ended: Option<String>,
}

/// A running chat.
pub struct Chat {
    people: Vec<Person>,
    phase: watch::Sender<Phase>,
    changed: watch::Receiver<u64>,
}

struct Person {
    name: String,
    log: Arc<Mutex<Log>>,
    task: JoinHandle<()>,
}

/// What the users are currently doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Chat,
    ListenOnly,
    Leave,
}

impl Chat {
    /// Registers all users, makes each pair friends, and starts chatting. `server_of` returns the server for
    /// a user's index; 0 and 1 are the first pair.
    ///
    /// # Errors
    /// A user cannot register, log in or become a friend.
    pub async fn start(plan: &Plan, server_of: impl Fn(usize) -> Server) -> anyhow::Result<Self> {
        let (phase, phases) = watch::channel(Phase::Chat);
        let (change, changed) = watch::channel(0);
        let change = Arc::new(change);
        let mut people = Vec::new();
        for pair in 0..plan.pairs {
            let mut side = Vec::new();
            for person in [2 * pair, 2 * pair + 1] {
                side.push(enter(plan, person, server_of(person)).await?);
            }
            person::make_friends(&mut side)
                .await
                .with_context(|| format!("pair {pair} does not become friends"))?;
            let nodes: Vec<String> = side.iter().map(|(client, _)| client.node().to_owned()).collect();
            for (index, (client, events)) in side.into_iter().enumerate() {
                let log = Arc::new(Mutex::new(Log::default()));
                let habits = person::UserSettings {
                    partner: nodes[1 - index].clone(),
                    partner_side: 1 - index,
                    interval: plan.interval,
                    padding: plan.padding,
                    phases: phases.clone(),
                    change: Arc::clone(&change),
                    log: Arc::clone(&log),
                };
                let name = format!("person {} of {}", 2 * pair + index, plan.name);
                people.push(Person {
                    name,
                    log,
                    task: tokio::spawn(person::live(client, events, habits)),
                });
            }
        }
        Ok(Self {
            people,
            phase,
            changed,
        })
    }

    /// Returns how many messages of each person have been acknowledged.
    pub fn acknowledged(&self) -> Vec<usize> {
        let count = |log: &Log| log.sent.iter().filter(|sent| sent.is_stored()).count();
        self.people
            .iter()
            .map(|person| count(&person.log.lock()))
            .collect()
    }

    /// Waits until every user has had `further` more messages acknowledged, and has received as many.
    ///
    /// # Errors
    /// The chat stalls first.
    pub async fn until_all_chat(&mut self, further: usize) -> anyhow::Result<()> {
        let counts = |person: &Person| {
            let log = person.log.lock();
            (
                log.sent.iter().filter(|sent| sent.is_stored()).count(),
                log.received.len(),
            )
        };
        let begin: Vec<_> = self.people.iter().map(counts).collect();
        self.until("everybody chats", |people| {
            let late = people.iter().zip(&begin).filter_map(|(person, before)| {
                let now = counts(person);
                let unsent = (before.0 + further).saturating_sub(now.0);
                let unreceived = (before.1 + further).saturating_sub(now.1);
                (unsent + unreceived > 0)
                    .then(|| format!("{}: {unsent} to send, {unreceived} to receive", person.name))
            });
            late.collect()
        })
        .await
    }

    /// Stops sending, waits until every message has an outcome and every acknowledged one has arrived, and
    /// checks the history.
    ///
    /// # Errors
    /// Every violation, by user and message.
    pub async fn end(mut self) -> anyhow::Result<Tally> {
        self.phase.send_replace(Phase::ListenOnly);
        // After a stall, the check below reports everything that is missing.
        let complete = self.until("everything arrives", missing).await;
        self.phase.send_replace(Phase::Leave);
        for person in &mut self.people {
            (&mut person.task).await?;
        }
        let mut violations: Vec<String> = complete
            .err()
            .map(|error| format!("{error:#}"))
            .into_iter()
            .collect();
        let mut tally = Tally::default();
        for pair in self.people.chunks(2) {
            for person in pair {
                let log = person.log.lock();
                violations.extend(
                    log.ended
                        .as_ref()
                        .map(|reason| format!("{} ended: {reason}", person.name)),
                );
                tally.add(&person.name, &log);
            }
            let verdict = check(pair);
            tally.redelivered += verdict.findings.redelivered as usize;
            for violation in verdict.violations {
                violations.push(format!("{}: {violation:?}", pair[violation.member].name));
            }
        }
        anyhow::ensure!(
            violations.is_empty(),
            "{} violations:\n{}\n{tally:?}",
            violations.len(),
            violations.join("\n")
        );
        Ok(tally)
    }

    /// Waits until `open` returns nothing. A change in its result counts as progress.
    async fn until(&mut self, what: &str, open: impl Fn(&[Person]) -> Vec<String>) -> anyhow::Result<()> {
        let people = &self.people;
        let mut progress = Progress::start();
        loop {
            let waiting = self.changed.wait_for(|_| open(people).is_empty());
            if let Ok(seen) = tokio::time::timeout(PROGRESS_INTERVAL, waiting).await {
                return seen.map(drop).context("everybody has left");
            }
            let open = open(people);
            progress
                .observe(&open)
                .with_context(|| format!("waited until {what}:\n{}", open.join("\n")))?;
        }
    }
}

impl Tally {
    fn add(&mut self, name: &str, log: &Log) {
        for (number, outcome) in log.sent.iter().enumerate() {
            let told = |reason: &str| {
                format!(
                    "message {number} of 0 to {} by {name}: {reason}",
                    log.sent.len() - 1
                )
            };
            match outcome {
                Outcome::Stored(_) => self.acknowledged += 1,
                Outcome::Refused(reason) => self.refused.push(reason.clone()),
                Outcome::Unknown(reason) => self.unknown.push(told(reason)),
                Outcome::Waiting => self.unknown.push(told("still waiting")),
            }
        }
        self.breaks += log.breaks;
        self.slowest = self.slowest.max(log.slowest);
        self.longest_pause = self.longest_pause.max(log.longest_pause);
    }
}

/// Registers a person and logs in.
async fn enter(plan: &Plan, person: usize, server: Server) -> anyhow::Result<(Client, Events)> {
    let name = format!("{ACCOUNT_CANARY}-{}-{person}", plan.name);
    let credentials = Credentials::password(&name, PASSWORD, "");
    // All users register at once, and password hashing is deliberately slow.
    let patient = Server {
        answer_timeout: STALL_LIMIT,
        ..server.clone()
    };
    register(&patient, &credentials)
        .await
        .with_context(|| format!("register person {person} of {}", plan.name))?;
    let mut options = Options::new(server, credentials);
    options.ping_interval = Duration::from_secs(3);
    options.silent_pings_max = plan.silent_pings_max;
    options.reconnect = Some(ReconnectPolicy {
        wait_max: Duration::from_secs(1),
        ..ReconnectPolicy::default()
    });
    options.limits = Limits {
        remembered_max: 0,
        send_timeout: STALL_LIMIT,
        login_timeout: STALL_LIMIT,
        ..Limits::default()
    };
    Client::connect(options)
        .await
        .with_context(|| format!("log in person {person} of {}", plan.name))
}

/// Registers an account, retrying transient errors as clients do. A busy machine's database may time out.
async fn register(server: &Server, credentials: &Credentials) -> Result<(), AccountError> {
    const DATABASE_FAILS: i32 = 5103;
    let deadline = tokio::time::Instant::now() + STALL_LIMIT;
    loop {
        match tim_client::register(server, credentials, Encoding::Thrift).await {
            // The account already exists if an earlier response was lost.
            Ok(_) | Err(AccountError::Refused(Rejection { number: 4101, .. })) => return Ok(()),
            Err(AccountError::Refused(Rejection {
                number: DATABASE_FAILS,
                ..
            })) if tokio::time::Instant::now() < deadline => tokio::time::sleep(REGISTER_AGAIN).await,
            Err(error) => return Err(error),
        }
    }
}

/// Describes the outstanding messages of each user.
fn missing(people: &[Person]) -> Vec<String> {
    let mut missing = Vec::new();
    for pair in people.chunks(2) {
        let violations = check(pair).violations;
        for (side, sender) in pair.iter().enumerate() {
            let count = |fault: Fault| {
                let own = violations.iter().filter(|violation| violation.key.0 == side);
                own.filter(|violation| violation.fault == fault).count()
            };
            let waiting = count(Fault::NoOutcome);
            let lost = count(Fault::Lost);
            if waiting + lost > 0 {
                missing.push(format!(
                    "{}: {waiting} messages without an outcome, {lost} acknowledged ones have not arrived",
                    sender.name
                ));
            }
        }
    }
    missing
}

fn check(pair: &[Person]) -> Verdict<Key> {
    let logs: Vec<_> = pair.iter().map(|person| person.log.lock()).collect();
    let mut conversation = Conversation::default();
    for (side, log) in logs.iter().enumerate() {
        for (number, outcome) in log.sent.iter().enumerate() {
            conversation.sent(side, (side, number), outcome.clone());
        }
    }
    for (side, log) in logs.iter().enumerate() {
        conversation.received(side, &log.received);
    }
    conversation.finish()
}
