//! Decides where in time a new message may enter a conversation.
//!
//! Clients hold positions, so a log can only grow at its end. History, retention and members' windows go by
//! position. They follow time because this module keeps the two in step.

use std::collections::BTreeMap;

use super::{Found, Late, Limits, Numbered, Obstacle, Rules, Runs, Verdict};
use crate::conversation::ConversationState;
use crate::id::{MessageKey, Seq};

/// A message that is not later than its predecessor moves behind it if that takes less than a millisecond.
/// Clients page by time.
const TIE_NS: i64 = 1_000_000;

/// Returns whether a message that was sent at `sent_ns` may be stored with a timestamp.
pub(super) fn is_tied(sent_ns: i64, timestamp_ns: i64) -> bool {
    (0..TIE_NS).contains(&timestamp_ns.saturating_sub(sent_ns))
}

/// Returns the timestamp with which a message can follow an entry.
fn following(sent_ns: i64, previous_ns: i64) -> Option<i64> {
    Some(sent_ns.max(previous_ns.saturating_add(1))).filter(|timestamp_ns| is_tied(sent_ns, *timestamp_ns))
}

/// The end of a conversation's log.
pub(super) struct Log {
    late: Late,
    limits: Limits,
    sent_here_ns: i64,
    /// Retention has deleted the imported messages before this time that are not stored.
    trimmed_before_ns: i64,
    /// The time of the newest imported message.
    pub(super) newest_ns: i64,
    /// An earlier message was refused, and can be corrected.
    pub(super) is_held: bool,
    pub(super) added: Vec<Numbered>,
    /// The index of each added message's change.
    pub(super) indexes: BTreeMap<MessageKey, usize>,
}

impl Log {
    pub(super) fn new(found: &Found, runs: &Runs, rules: Rules, newest_ns: i64) -> Self {
        let limits = match found.state.room {
            Some(_) => rules.room,
            None => rules.direct,
        };
        let retained = found.state.head.0.saturating_sub(found.trimmed.0);
        let is_full = limits.entries_max.is_some_and(|max| retained >= max);
        let trimmed_before_ns = if !runs.begin_by(found.trimmed) {
            0
        } else if found.trimmed >= runs.newest() {
            newest_ns + 1
        } else {
            // The age limit alone does not explain why a younger message is absent.
            let by_age = limits.expired_before_ns.filter(|_| !is_full);
            let oldest_ns = found.oldest_ns.unwrap_or(newest_ns).min(newest_ns);
            by_age.unwrap_or(i64::MAX).min(oldest_ns)
        };
        Self {
            late: rules.late,
            limits,
            sent_here_ns: found.sent_here_ns,
            trimmed_before_ns,
            newest_ns,
            is_held: false,
            added: Vec::new(),
            indexes: BTreeMap::new(),
        }
    }

    /// Returns the timestamp of a new message, or why it has no place.
    pub(super) fn place(&self, state: &ConversationState, sent_ns: i64) -> Result<i64, Verdict> {
        if sent_ns < self.trimmed_before_ns {
            return Err(Verdict::Expired);
        }
        if state.head == Seq(0) {
            return Ok(sent_ns);
        }
        if let Some(timestamp_ns) = following(sent_ns, state.last_timestamp_ns) {
            return Ok(timestamp_ns);
        }
        if self
            .limits
            .expired_before_ns
            .is_some_and(|limit_ns| sent_ns < limit_ns)
        {
            return Err(Verdict::Expired);
        }
        let obstacle = if self.limits != Limits::default() {
            Obstacle::LateForRetention
        } else if state
            .room
            .as_ref()
            .is_some_and(|room| room.settings.history_hidden)
        {
            Obstacle::LateForHiddenHistory
        } else if let Some(timestamp_ns) = following(sent_ns, self.newest_ns.max(self.sent_here_ns)) {
            // The newer entries are not part of history.
            return Ok(timestamp_ns);
        } else if self.late == Late::Append {
            let previous_ns = self.added.last().map_or(0, |previous| previous.timestamp_ns);
            return Ok(following(sent_ns, previous_ns).unwrap_or(sent_ns));
        } else {
            Obstacle::Late
        };
        Err(match self.late {
            Late::Skip => Verdict::LeftOut,
            Late::Refuse | Late::Append => Verdict::Refused(obstacle),
        })
    }

    /// Makes the following messages wait, unless the import tolerates late ones.
    pub(super) fn hold(&mut self) {
        self.is_held = self.late == Late::Refuse;
    }
}
