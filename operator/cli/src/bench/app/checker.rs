//! Checks the deliveries, final conversation lists and read positions of a run against the messages that were
//! sent.

#[cfg(test)]
mod tests;

use super::schedule::Schedule;
use super::topology::Conversation;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;
use tim_checker::{Delivery, Findings, Outcome};

/// The server's unread counts stop here.
const UNREAD_MAX: usize = 100;

pub(super) type List = BTreeMap<Conversation, Summary>;

/// One conversation in a client's list. An absent `mid` is 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) last_mid: i64,
    /// The number in the last message's text, if it is a message of this run.
    pub(super) last_number: Option<usize>,
    pub(super) unread: usize,
    pub(super) read_mid: i64,
    pub(super) peer_read_mid: i64,
}

/// A message's number in the schedule, and the `mid` that the server gave it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Numbered {
    pub(super) number: usize,
    pub(super) mid: i64,
}

/// The highest `mid`s in one conversation's `read` requests. One that failed may still have taken effect.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reads {
    pub(super) requested: i64,
    pub(super) acknowledged: i64,
}

/// The observations of one client.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// The list before the run, which includes the unread messages of earlier runs.
    pub(super) before: List,
    /// The same list after its incremental syncs.
    pub(super) after: List,
    pub(super) acknowledged: Vec<Numbered>,
    /// In order of arrival.
    pub(super) delivered: Vec<Numbered>,
    /// The number of deliveries before the first reconnect.
    pub(super) reconnected_at: Option<usize>,
    pub(super) reads: HashMap<Conversation, Reads>,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) findings: Findings,
    pub(super) wrong_conversations: u64,
    pub(super) wrong_read_positions: u64,
    pub(super) first_mismatch: Option<String>,
}

struct Checker<'a> {
    schedule: &'a Schedule,
    records: &'a [Record],
    /// By message number.
    is_acknowledged: Vec<bool>,
    /// Each conversation's messages, in order of `mid`.
    histories: HashMap<Conversation, Vec<Numbered>>,
}

/// Takes the records in the order of their accounts.
pub(super) fn check(schedule: &Schedule, records: &[Record]) -> Verdict {
    let checker = Checker::new(schedule, records);
    let mut verdict = Verdict {
        findings: checker.deliveries(),
        ..Verdict::default()
    };
    for (account, record) in records.iter().enumerate() {
        let own: BTreeSet<Conversation> = schedule.topology.conversations(account).collect();
        let listed = record.after.keys().copied().collect();
        for conversation in own.union(&listed) {
            let expected = own
                .contains(conversation)
                .then(|| checker.expected(account, *conversation));
            verdict.compare(
                account,
                *conversation,
                record.after.get(conversation).copied(),
                expected,
            );
        }
    }
    verdict
}

impl Verdict {
    fn compare(
        &mut self,
        account: usize,
        conversation: Conversation,
        found: Option<Summary>,
        expected: Option<Summary>,
    ) {
        if found == expected {
            return;
        }
        let content = |summary: Summary| (summary.last_mid, summary.last_number, summary.unread);
        self.wrong_conversations += u64::from(found.map(content) != expected.map(content));
        if let (Some(found), Some(expected)) = (found, expected) {
            self.wrong_read_positions += u64::from(found.read_mid != expected.read_mid);
            self.wrong_read_positions += u64::from(found.peer_read_mid != expected.peer_read_mid);
        }
        self.first_mismatch.get_or_insert_with(|| {
            format!("account {account}, {conversation:?}: found {found:?}, expected {expected:?}")
        });
    }
}

impl<'a> Checker<'a> {
    fn new(schedule: &'a Schedule, records: &'a [Record]) -> Self {
        let mut mids = vec![None; schedule.messages.len()];
        for message in records.iter().flat_map(|record| &record.acknowledged) {
            mids[message.number] = Some(message.mid);
        }
        let is_acknowledged = mids.iter().map(Option::is_some).collect();
        for message in records.iter().flat_map(|record| &record.delivered) {
            mids[message.number].get_or_insert(message.mid);
        }
        let mut histories: HashMap<Conversation, Vec<Numbered>> = HashMap::new();
        for (number, (planned, mid)) in schedule.messages.iter().zip(&mids).enumerate() {
            let history = histories.entry(planned.conversation).or_default();
            history.extend(mid.map(|mid| Numbered { number, mid }));
        }
        for history in histories.values_mut() {
            history.sort_by_key(|message| message.mid);
        }
        Self {
            schedule,
            records,
            is_acknowledged,
            histories,
        }
    }

    fn history(&self, conversation: Conversation) -> &[Numbered] {
        self.histories.get(&conversation).map_or(&[], Vec::as_slice)
    }

    fn sender(&self, message: &Numbered) -> usize {
        self.schedule.messages[message.number].sender
    }

    /// Returns a checker that has the conversation's sent messages.
    fn sent(&self, conversation: Conversation) -> tim_checker::Conversation<usize> {
        let mut messages = self.history(conversation).to_vec();
        messages.sort_by_key(|message| message.number);
        let mut checker = tim_checker::Conversation::default();
        for message in messages {
            let outcome = if self.is_acknowledged[message.number] {
                Outcome::Stored(message.mid)
            } else {
                Outcome::Waiting
            };
            checker.sent(self.sender(&message), message.number, outcome);
        }
        checker
    }

    /// Checks the deliveries of all conversations. Each is finished at its last member, which frees its
    /// memory.
    fn deliveries(&self) -> Findings {
        let topology = &self.schedule.topology;
        let mut last_members: HashMap<Conversation, usize> = HashMap::new();
        for account in 0..self.records.len() {
            last_members.extend(
                topology
                    .conversations(account)
                    .map(|conversation| (conversation, account)),
            );
        }
        let mut findings = Findings::default();
        let mut open = HashMap::new();
        for (account, record) in self.records.iter().enumerate() {
            let mut received: HashMap<Conversation, Vec<_>> = HashMap::new();
            for (index, message) in record.delivered.iter().enumerate() {
                let conversation = self.schedule.messages[message.number].conversation;
                received.entry(conversation).or_default().push(Delivery {
                    key: message.number,
                    mid: message.mid,
                    id: None,
                    after_reconnect: record.reconnected_at.is_some_and(|first| first <= index),
                });
            }
            for conversation in topology.conversations(account) {
                let mut checker = open
                    .remove(&conversation)
                    .unwrap_or_else(|| self.sent(conversation));
                checker.received(account, &received.remove(&conversation).unwrap_or_default());
                if last_members[&conversation] == account {
                    findings.add(checker.finish().findings);
                } else {
                    open.insert(conversation, checker);
                }
            }
            // The rest are copies from conversations that the account is not in.
            findings.duplicated += received.values().flatten().count() as u64;
        }
        findings
    }

    /// Returns the read positions that an account may have at the end.
    fn read_range(&self, account: usize, conversation: Conversation) -> RangeInclusive<i64> {
        let record = &self.records[account];
        let before = record
            .before
            .get(&conversation)
            .map_or(0, |summary| summary.read_mid);
        let reads = record.reads.get(&conversation).copied().unwrap_or_default();
        let lowest = before.max(reads.acknowledged);
        lowest..=lowest.max(reads.requested)
    }

    /// Returns the correct list entry. Where several read positions are correct, it has the one nearest to
    /// the list's.
    fn expected(&self, account: usize, conversation: Conversation) -> Summary {
        let record = &self.records[account];
        let history = self.history(conversation);
        let entry = |list: &List| list.get(&conversation).copied().unwrap_or_default();
        let before = entry(&record.before);
        let found = entry(&record.after);
        let position = |reader: usize, found: i64| {
            let range = self.read_range(reader, conversation);
            found.clamp(*range.start(), *range.end())
        };
        let read_mid = position(account, found.read_mid);
        // An account's own message marks the earlier ones as read, without moving its position.
        let is_unread = |message: &&Numbered| message.mid > read_mid && self.sender(message) != account;
        let unread = history.iter().rev().take_while(is_unread).count();
        let carried_over = if unread == history.len() { before.unread } else { 0 };
        Summary {
            last_mid: history.last().map_or(before.last_mid, |last| last.mid),
            last_number: history.last().map(|last| last.number),
            unread: unread.saturating_add(carried_over).min(UNREAD_MAX),
            read_mid,
            peer_read_mid: conversation
                .peer(account)
                .map_or(0, |peer| position(peer, found.peer_read_mid)),
        }
    }
}
