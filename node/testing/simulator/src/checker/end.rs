//! Checks that run at the end of a simulation.

use std::collections::HashMap;

use tim_core::id::{ConversationId, SessionId};

use crate::checker::{Checker, Conversation, Send, SessionHistory, Violation};
use crate::event::Member;
use crate::options::SECOND;

/// Longest delivery latency to an online client, not counting periods of faults.
const LONGEST_WAIT: u64 = 90 * SECOND;

/// Longest delivery latency without faults. It allows for the wait until the client requests its backlog.
const NORMAL_WAIT: u64 = 10 * SECOND;

/// Time after the last fault before [`NORMAL_WAIT`] applies.
const RECOVERY_TIME: u64 = 15 * SECOND;

impl Checker {
    pub(crate) fn finish(&mut self, end: u64) {
        self.check_refusals(end);
        self.check_senders(end);
        self.check_answers(end);
        self.check_departures(end);
        let mut found = Vec::new();
        for (id, conversation) in &self.conversations {
            for member in &self.members {
                let of_two = [conversation.pair.0, conversation.pair.1].contains(&member.account);
                if conversation.members.is_some() || of_two {
                    self.check_member(*id, conversation, *member, end, &mut found);
                }
            }
        }
        self.violations.append(&mut found);
    }

    /// Checks that a submission is not stored if every attempt was refused.
    fn check_refusals(&mut self, end: u64) {
        let wrong: Vec<u64> = self
            .tags
            .iter()
            .filter(|(_, tag)| tag.stored.is_some() && tag.refused > 0 && tag.refused == tag.sessions.len())
            .map(|(number, _)| *number)
            .collect();
        for tag in wrong {
            self.violate("I1", end, format!("t{tag} was refused and is stored"));
        }
    }

    /// Returns whether one of these sessions sent a submission while it was not allowed. What that session
    /// sent next may still be in flight when the client, which has missed the refusal, repeats both.
    fn may_have_been_refused_beside(&self, tag: u64, sessions: &[SessionId]) -> bool {
        let mut attempts = self.sends.iter().filter(|send| send.tag == tag);
        attempts.any(|send| !send.allowed && sessions.contains(&send.session))
    }

    /// Checks that one session's submissions to a conversation are stored in the order sent.
    fn check_senders(&mut self, end: u64) {
        let mut stored: HashMap<(SessionId, ConversationId), Vec<(&Send, u64)>> = HashMap::new();
        let mut wrong = Vec::new();
        for send in &self.sends {
            let number = &send.tag;
            let Some(tag) = self.tags.get(number) else {
                continue;
            };
            let Some(seq) = tag.stored else { continue };
            let stored_at = self
                .conversations
                .get(&tag.conversation)
                .and_then(|conversation| conversation.entries.get(seq as usize - 1))
                .map_or(0, |entry| entry.at);
            // A submission that may have been refused, even without the sender's knowledge, may be stored
            // later.
            let refused = tag.refused > 0 || !send.allowed;
            if refused || stored_at < send.at {
                continue;
            }
            // A later session cannot wait for a request that the client has not sent again, because it has no
            // echo.
            let was_resent = tag.sessions.last() != Some(&send.session);
            let earlier = stored.entry((send.session, tag.conversation)).or_default();
            if let Some(&(before, before_seq)) =
                earlier.iter().rfind(|(before, _)| before.owed || !was_resent)
                && before_seq >= seq
                && !self.may_have_been_refused_beside(before.tag, &tag.sessions)
            {
                wrong.push(format!(
                    "account {} said t{} before t{number}, stored at {before_seq} and {seq}",
                    tag.member.account, before.tag
                ));
            }
            earlier.push((send, seq));
        }
        for what in wrong {
            self.violate("I1", end, what);
        }
    }

    /// Checks that a sender who stays online receives a timely response.
    fn check_answers(&mut self, end: u64) {
        let mut late = Vec::new();
        for send in self.sends.iter().filter(|send| send.owed) {
            let Some(session) = self.by_id.get(&send.session).map(|place| &self.sessions[*place]) else {
                continue;
            };
            let left = session.until.unwrap_or(end);
            let answered = self.answers.get(&(send.session, send.tag)).copied();
            let wait = answered.map_or(left, |at| at.min(left)).saturating_sub(send.at);
            if session.confirms && self.is_too_long(send.at, wait) {
                let what = format!(
                    "t{} of session {} had no answer for {} s",
                    send.tag,
                    send.session,
                    wait / SECOND
                );
                late.push((send.at, what));
            }
        }
        for (at, what) in late {
            self.violate("I4", at, what);
        }
    }

    fn check_member(
        &self,
        id: ConversationId,
        conversation: &Conversation,
        member: Member,
        end: u64,
        found: &mut Vec<Violation>,
    ) {
        let began = conversation
            .cursors
            .get(&member)
            .and_then(|moves| moves.first())
            .map(|(_, cursor)| *cursor);
        let listed = self.listed.get(&member).copied();
        let none = Vec::new();
        let reached = conversation.reached.get(&member).unwrap_or(&none);
        let sessions: Vec<&SessionHistory> = self
            .sessions
            .iter()
            .filter(|session| session.member == member)
            .collect();
        for (place, entry) in conversation.entries.iter().enumerate() {
            let seq = place as u64 + 1;
            // Confirmations by the account's other devices exempt an entry only if this class was not online.
            let is_behind = began.is_none_or(|began| seq > began);
            let may_be_settled =
                conversation.is_settled(seq, member, end) && !was_there(&sessions, entry.at, end);
            let owed = (is_behind || listed.is_some_and(|listed| entry.at > listed))
                && entry.needs(member)
                && conversation.shows(seq, member.account)
                && !may_be_settled;
            if !owed {
                continue;
            }
            let at = reached.get(seq as usize).copied().filter(|at| *at > 0);
            if at.is_none() {
                let what = format!("{id} {seq} (t{}) never reached {member:?}", entry.tag);
                found.push(Violation {
                    invariant: "I2",
                    at: end,
                    what,
                });
            } else if let Some(wait) = self.too_long(entry.at, at.unwrap_or(end), &sessions, end) {
                let what = format!(
                    "{id} {seq} (t{}) waited {} s for {member:?}",
                    entry.tag,
                    wait / SECOND
                );
                found.push(Violation {
                    invariant: "I4",
                    at: entry.at,
                    what,
                });
            }
        }
    }

    /// Returns how long an entry waited for an online client, if that exceeds the limit.
    fn too_long(&self, stored: u64, reached: u64, sessions: &[&SessionHistory], end: u64) -> Option<u64> {
        for session in sessions {
            let from = stored.max(session.from);
            let until = session.until.unwrap_or(end);
            if reached <= from {
                return None;
            }
            if until <= from || !session.confirms {
                continue;
            }
            let wait = reached.min(until) - from;
            if self.is_too_long(from, wait) {
                return Some(wait);
            }
        }
        None
    }

    fn is_too_long(&self, from: u64, wait: u64) -> bool {
        let quiet = self
            .fault_periods
            .is_quiet(from.saturating_sub(RECOVERY_TIME), from + NORMAL_WAIT);
        let waited = wait - self.fault_periods.within(from, from + wait);
        waited > LONGEST_WAIT || (quiet && wait > NORMAL_WAIT)
    }
}

/// Returns whether a client was online from long before until long after `at`. It must then receive an entry
/// stored at that time, even if other devices have confirmed it.
fn was_there(sessions: &[&SessionHistory], at: u64, end: u64) -> bool {
    sessions.iter().any(|session| {
        let until = session.until.unwrap_or(end);
        session.confirms && session.from + RECOVERY_TIME < at && at + LONGEST_WAIT < until
    })
}
