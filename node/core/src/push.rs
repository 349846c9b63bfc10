//! Decides when a device gets a push notification (a *wake*).
//!
//! ```text
//! commit ──► Notice ──(delay)──► device behind? ──► Registration::pending ──(due)──► provider
//!            in the conversation's partition        in the account's partition
//! ```
//!
//! All state is in these two stored values, so any node can continue after a crash. Times are Unix
//! milliseconds.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::conversation::{EntryKind, Room, Submission};
use crate::id::{AccountId, ConversationId, Seq};

const DAY_MS: i64 = 24 * 60 * 60 * 1_000;
/// How long a registration lasts without renewal.
pub const LIFETIME_MS: i64 = 60 * DAY_MS;
/// How long after a message its wake is abandoned.
pub const GIVE_UP_MS: i64 = DAY_MS;

/// A push service. It is stored with postcard, so variants are only added at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Provider {
    /// Web Push.
    Web,
    /// Apple Push Notification service.
    Apns,
    /// Firebase Cloud Messaging.
    Fcm,
}

impl Provider {
    /// Returns the name that clients use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Apns => "apns",
            Self::Fcm => "fcm",
        }
    }

    /// Reverses [`Self::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Web, Self::Apns, Self::Fcm].into_iter();
        all.find(|provider| provider.name() == name)
    }
}

/// An entry in this data centre's log of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageRef {
    pub conversation: ConversationId,
    pub seq: Seq,
}

/// The accounts that a message may wake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Audience {
    /// The recipient of a direct message.
    Account(AccountId),
    /// The members of a room, with their number at the commit.
    Room(u32),
}

impl Audience {
    /// Returns `None` if the stored entry wakes no device.
    #[must_use]
    pub fn of(
        kind: EntryKind,
        submission: &Submission,
        room: Option<&Room>,
        members_max: u32,
    ) -> Option<Self> {
        match (kind, room) {
            (EntryKind::Message, _) if submission.peer != submission.sender => {
                Some(Self::Account(submission.peer.clone()))
            }
            (EntryKind::RoomMessage, Some(room)) if room.members <= members_max => {
                Some(Self::Room(room.members))
            }
            _ => None,
        }
    }
}

/// The oldest unchecked message of one sender in one conversation. It is stored with postcard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    pub message: MessageRef,
    /// When it was stored, at the latest.
    pub stored_ms: i64,
    /// Its sender, whose devices it does not wake.
    pub sender: AccountId,
    /// Its recipients.
    pub audience: Audience,
}

/// Where to wake one device, and the state of its wakes. It is stored with postcard.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The push service.
    pub provider: Provider,
    /// The device's endpoint or token there.
    pub address: String,
    /// The latest registration or renewal.
    pub registered_ms: i64,
    /// When the latest completed wake began. The device fetches all earlier messages when it wakes.
    woken_ms: i64,
    /// The message behind the pending or latest wake. A device that has confirmed it has caught up.
    pub reason: Option<MessageRef>,
    /// The wake that is scheduled.
    pub pending: Option<Pending>,
}

/// Omits the address, which identifies a device.
impl std::fmt::Debug for Registration {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Registration")
            .field("provider", &self.provider)
            .field("woken_ms", &self.woken_ms)
            .field("reason", &self.reason)
            .field("pending", &self.pending)
            .finish_non_exhaustive()
    }
}

/// A wake that has not been sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// When to send it.
    pub due_ms: i64,
    /// When its message was stored.
    pub since_ms: i64,
    /// Its failed attempts.
    pub attempts: u32,
    /// Whether it also stands for messages in other conversations than that of [`Registration::reason`].
    pub has_other_conversations: bool,
}

/// A message that a device has not confirmed in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Missed {
    pub message: MessageRef,
    /// See [`Notice::stored_ms`].
    pub stored_ms: i64,
    /// The registration's [`Registration::reason`], if the device has confirmed it.
    pub confirmed: Option<MessageRef>,
    /// The minimum time between wakes of a device that has not caught up.
    pub interval_ms: i64,
}

/// How an attempt to wake a device ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The provider accepted the request, or rejected it permanently.
    Completed,
    /// The address no longer exists.
    Gone,
    /// The request may succeed after this many milliseconds.
    Retry(i64),
    /// No request was sent, because the wake is no longer needed.
    Cancelled,
}

/// A change to a device's registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Deletes it.
    Remove,
    /// Schedules a wake.
    Missed(Missed),
    /// Delays the pending wake until this time, without counting an attempt.
    Postponed(i64),
    /// Records an attempt.
    Attempted {
        /// The registration as it was read for the attempt.
        sent: Registration,
        /// When the attempt began.
        began_ms: i64,
        outcome: Outcome,
    },
}

impl Change {
    /// Returns the registration after the change.
    #[must_use]
    pub fn apply(&self, mut registration: Registration, now_ms: i64) -> Option<Registration> {
        match self {
            Self::Remove => return None,
            Self::Missed(missed) => registration.schedule(missed, now_ms),
            Self::Postponed(until_ms) => {
                if let Some(pending) = &mut registration.pending {
                    pending.due_ms = pending.due_ms.max(*until_ms);
                }
            }
            Self::Attempted { sent, .. } if !registration.has_address_of(sent) => {}
            Self::Attempted { sent, outcome, .. }
                if *outcome == Outcome::Gone && registration.registered_ms == sent.registered_ms =>
            {
                return None;
            }
            Self::Attempted {
                sent,
                began_ms,
                outcome,
            } => registration.finish(sent, *began_ms, *outcome, now_ms),
        }
        Some(registration)
    }
}

impl Registration {
    /// Creates a registration without any wake.
    #[must_use]
    pub fn new(provider: Provider, address: String, now_ms: i64) -> Self {
        Self {
            provider,
            address,
            registered_ms: now_ms,
            woken_ms: 0,
            reason: None,
            pending: None,
        }
    }

    /// Returns the registration that takes the place of `stored`. A renewal keeps the state of the wakes.
    #[must_use]
    pub fn replacing(&self, stored: Option<Self>) -> Self {
        match stored.filter(|stored| stored.has_address_of(self)) {
            Some(stored) => Self {
                registered_ms: self.registered_ms,
                ..stored
            },
            None => self.clone(),
        }
    }

    /// Returns when the registration ends unless it is renewed.
    #[must_use]
    pub fn expires_ms(&self) -> i64 {
        self.registered_ms.saturating_add(LIFETIME_MS)
    }

    /// Returns whether a message is newer than the latest wake.
    #[must_use]
    pub fn is_new(&self, stored_ms: i64) -> bool {
        stored_ms > self.woken_ms
    }

    /// Returns the reason if [`Missed::confirmed`] can affect the next wake.
    #[must_use]
    pub fn reason_to_check(&self, interval_ms: i64, now_ms: i64) -> Option<MessageRef> {
        let is_limited = now_ms < self.woken_ms.saturating_add(interval_ms);
        self.reason.filter(|_| is_limited || self.pending.is_some())
    }

    fn has_address_of(&self, other: &Self) -> bool {
        self.provider == other.provider && self.address == other.address
    }

    fn schedule(&mut self, missed: &Missed, now_ms: i64) {
        if !self.is_new(missed.stored_ms) {
            return;
        }
        let has_caught_up = self.reason.is_none() || self.reason == missed.confirmed;
        let (due_ms, attempts) = match &mut self.pending {
            Some(pending) if !has_caught_up => {
                let conversation = self.reason.map(|reason| reason.conversation);
                pending.has_other_conversations |= conversation != Some(missed.message.conversation);
                // A call has a shorter interval than the message that is waiting.
                let earliest_ms = self.woken_ms.saturating_add(missed.interval_ms);
                if pending.attempts == 0 {
                    pending.due_ms = pending.due_ms.min(now_ms.max(earliest_ms));
                }
                return;
            }
            // The provider has asked for this delay.
            Some(pending) if pending.attempts > 0 => (pending.due_ms, pending.attempts),
            None if !has_caught_up => (now_ms.max(self.woken_ms.saturating_add(missed.interval_ms)), 0),
            _ => (now_ms, 0),
        };
        self.reason = Some(missed.message);
        self.pending = Some(Pending {
            due_ms,
            since_ms: missed.stored_ms,
            attempts,
            has_other_conversations: false,
        });
    }

    fn finish(&mut self, sent: &Self, began_ms: i64, outcome: Outcome, now_ms: i64) {
        let Some(mut pending) = self.pending else {
            return;
        };
        // During the attempt, the device has caught up and missed another message.
        let is_superseded = self.reason != sent.reason;
        let is_kept = match outcome {
            Outcome::Completed => {
                self.woken_ms = began_ms;
                pending.attempts = 0;
                is_superseded
            }
            // The address was renewed during the attempt, so it is tried again.
            Outcome::Gone => true,
            Outcome::Retry(after_ms) => {
                pending.due_ms = now_ms.saturating_add(after_ms);
                pending.attempts = pending.attempts.saturating_add(1);
                !pending.is_abandoned(pending.due_ms)
            }
            Outcome::Cancelled => is_superseded || self.pending != sent.pending,
        };
        self.pending = is_kept.then_some(pending);
    }
}

impl Pending {
    /// Returns when to look again at a wake whose provider has no capacity. The delay grows with the wake's
    /// age, so that a long outage causes few writes.
    #[must_use]
    pub fn postponed_until_ms(&self, now_ms: i64) -> i64 {
        now_ms + (now_ms.saturating_sub(self.since_ms) / 4).clamp(1_000, 300_000)
    }

    /// Returns whether the wake is too old to be sent at `at_ms`.
    #[must_use]
    pub fn is_abandoned(&self, at_ms: i64) -> bool {
        at_ms.saturating_sub(self.since_ms) > GIVE_UP_MS
    }
}
