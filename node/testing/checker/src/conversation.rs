//! Checks the record of a conversation with several senders, and names the message of each violation.

use crate::stream::{Findings, Stream};
use std::collections::HashMap;
use std::hash::Hash;

/// A message's outcome, as its sender sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// There is no response yet.
    Waiting,
    /// Acknowledged with this `mid`. The message must arrive.
    Stored(i64),
    /// Refused for this reason. The message must not arrive.
    Refused(String),
    /// The sender gave up with this error. The message may be stored once, even after later ones.
    Unknown(String),
}

impl Outcome {
    /// Returns whether the message was acknowledged.
    pub fn is_stored(&self) -> bool {
        matches!(self, Self::Stored(_))
    }
}

/// One arrival of a message.
#[derive(Debug, Clone)]
pub struct Delivery<Key> {
    /// Identifies the message.
    pub key: Key,
    /// The message's number in the conversation.
    pub mid: i64,
    /// The message's `id` field, if it is to be compared between deliveries.
    pub id: Option<i64>,
    /// Whether the receiver may have reconnected by now, which allows redeliveries.
    pub after_reconnect: bool,
}

/// A broken rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// See [`Findings::lost`].
    Lost,
    /// See [`Findings::duplicated`].
    Duplicated,
    /// See [`Findings::reordered`].
    Reordered,
    /// The message has a higher `mid` than a later one of its sender.
    StoredOutOfOrder,
    /// Another message has the same `mid`.
    SharedMid,
    /// An earlier delivery had another `id`.
    ChangedId,
    /// The message arrived, although it was refused for this reason.
    RefusedButDelivered(String),
    /// The message arrived, although no member sent it.
    NeverSent,
    /// The sender still waits for a response.
    NoOutcome,
}

/// A fault, and where it was seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation<Key> {
    /// The broken rule.
    pub fault: Fault,
    /// Identifies the message.
    pub key: Key,
    /// The receiver, or the sender if the fault concerns no delivery.
    pub member: usize,
    /// The `mid` of the faulty delivery, or else the message's.
    pub mid: Option<i64>,
}

/// The result of checking a conversation.
#[derive(Debug)]
pub struct Verdict<Key> {
    /// The counts. [`Fault::StoredOutOfOrder`] counts as reordered, and the faults listed after it have no
    /// count.
    pub findings: Findings,
    /// Every violation.
    pub violations: Vec<Violation<Key>>,
}

/// Takes all sent messages, and then each member's deliveries. A `Key`, such as the text, identifies one
/// message.
#[derive(Debug, Default)]
pub struct Conversation<Key> {
    messages: Vec<Message<Key>>,
    indexes: HashMap<Key, usize>,
    findings: Findings,
    violations: Vec<Violation<Key>>,
}

#[derive(Debug)]
struct Message<Key> {
    key: Key,
    sender: usize,
    outcome: Outcome,
    /// The acknowledged `mid`, or else that of the first delivery.
    mid: Option<i64>,
    id: Option<i64>,
}

impl<Key: Clone + Eq + Hash> Conversation<Key> {
    /// Records a sender's next message.
    pub fn sent(&mut self, sender: usize, key: Key, outcome: Outcome) {
        let mid = match outcome {
            Outcome::Stored(mid) => Some(mid),
            _ => None,
        };
        self.findings.stored += u64::from(mid.is_some());
        self.indexes.insert(key.clone(), self.messages.len());
        self.messages.push(Message {
            key,
            sender,
            outcome,
            mid,
            id: None,
        });
    }

    /// Checks that a member has received the others' messages once and in order of `mid`. Takes all its
    /// deliveries, in order of arrival.
    pub fn received(&mut self, member: usize, deliveries: &[Delivery<Key>]) {
        let mids = self.messages.iter().filter_map(|message| message.mid);
        let lowest = mids
            .chain(deliveries.iter().map(|delivery| delivery.mid))
            .min()
            .unwrap_or(0);
        let mut stream = Stream::new(1);
        for mid in self.messages.iter().filter_map(|message| message.owed_to(member)) {
            stream.stored(mid.abs_diff(lowest), Some(mid));
        }
        for delivery in deliveries {
            for fault in self.replay(member, delivery, &mut stream, lowest) {
                self.violations.push(Violation {
                    fault,
                    key: delivery.key.clone(),
                    member,
                    mid: Some(delivery.mid),
                });
            }
        }
        for message in &self.messages {
            if let Some(mid) = message.owed_to(member)
                && stream.is_missing(mid.abs_diff(lowest))
            {
                self.violations.push(Violation {
                    member,
                    ..message.violation(Fault::Lost)
                });
            }
        }
        self.findings.add(Findings {
            stored: 0,
            ..stream.found()
        });
    }

    /// Returns the faults of one delivery. The stream's sequence numbers count from the `mid` `lowest`.
    fn replay(
        &mut self,
        member: usize,
        delivery: &Delivery<Key>,
        stream: &mut Stream,
        lowest: i64,
    ) -> Vec<Fault> {
        let Some(&index) = self.indexes.get(&delivery.key) else {
            return vec![Fault::NeverSent];
        };
        let message = &mut self.messages[index];
        let mid = *message.mid.get_or_insert(delivery.mid);
        let mut faults = Vec::new();
        if let Outcome::Refused(reason) = &message.outcome {
            faults.push(Fault::RefusedButDelivered(reason.clone()));
        }
        if delivery.id.is_some_and(|id| id != *message.id.get_or_insert(id)) {
            faults.push(Fault::ChangedId);
        }
        if message.sender == member {
            // The sender's copy is normally its echo, so a delivery either replaces or repeats that.
            if !message.outcome.is_stored() {
                self.findings.unacknowledged += 1;
            } else if delivery.after_reconnect {
                self.findings.redelivered += 1;
            } else {
                self.findings.duplicated += 1;
                faults.push(Fault::Duplicated);
            }
            return faults;
        }
        if delivery.after_reconnect {
            stream.reconnected(0);
        }
        let before = stream.found();
        stream.delivered(0, mid.abs_diff(lowest), Some(delivery.mid));
        if stream.found().duplicated > before.duplicated {
            faults.push(Fault::Duplicated);
        }
        if stream.found().reordered > before.reordered {
            faults.push(Fault::Reordered);
        }
        faults
    }

    /// Checks the outcomes and `mid`s of the sent messages, and returns the result of all checks.
    pub fn finish(mut self) -> Verdict<Key> {
        let mut by_mid: Vec<_> = self.messages.iter().enumerate().collect();
        by_mid.sort_by_key(|(_, message)| message.mid);
        let mut latest_by_sender = HashMap::new();
        let mut previous_mid = None;
        for (index, message) in by_mid {
            if message.outcome == Outcome::Waiting {
                self.violations.push(message.violation(Fault::NoOutcome));
            }
            let Some(mid) = message.mid else { continue };
            if previous_mid.replace(mid) == Some(mid) {
                self.violations.push(message.violation(Fault::SharedMid));
            }
            if matches!(message.outcome, Outcome::Unknown(_)) {
                continue;
            }
            let latest = latest_by_sender.entry(message.sender).or_insert(index);
            if index < *latest {
                self.findings.reordered += 1;
                self.violations.push(message.violation(Fault::StoredOutOfOrder));
            }
            *latest = index.max(*latest);
        }
        Verdict {
            findings: self.findings,
            violations: self.violations,
        }
    }
}

impl<Key: Clone> Message<Key> {
    /// Returns the `mid` if `member` must receive the message.
    fn owed_to(&self, member: usize) -> Option<i64> {
        self.mid
            .filter(|_| self.outcome.is_stored() && self.sender != member)
    }

    fn violation(&self, fault: Fault) -> Violation<Key> {
        Violation {
            fault,
            key: self.key.clone(),
            member: self.sender,
            mid: self.mid,
        }
    }
}
