//! Checks the invariants of the chat simulation.
//!
//! The checker observes only what clients send and receive and what the databases store, not the state
//! machines in between. It checks each invariant as early as it can, and the rest at the end of the run.

mod departures;
mod devices;
mod end;
mod fault_periods;
mod handing;
mod rights;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tim_core::conversation::{EntryKind, Operation};
use tim_core::id::{ConversationId, DeviceClass, Seq, SessionId};
use tim_core::presence::DeviceLimits;

use crate::checker::departures::OfflineReports;
use crate::checker::fault_periods::FaultPeriods;
use crate::checker::rights::Relations;
use crate::event::{ClientSubmission, Member};
use crate::options::SECOND;

/// Most entries that a session may hold in memory: the window, an offline batch, and entries buffered behind
/// a gap.
const MAX_IN_MEMORY: usize = 256 + 10 + 64;
/// Most entries that it may prefetch besides.
const MAX_PREFETCHED: usize = 256;

/// A run stops after this many violations.
const ENOUGH: usize = 5;

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's name, such as `I1`.
    pub invariant: &'static str,
    /// Virtual time in microseconds.
    pub at: u64,
    pub what: String,
}

/// An entry that became durable.
pub(crate) struct StoredEntry {
    pub(crate) conversation: ConversationId,
    pub(crate) pair: (usize, usize),
    pub(crate) seq: u64,
    pub(crate) tag: u64,
    pub(crate) sender: usize,
    pub(crate) kind: EntryKind,
    pub(crate) timestamp_ns: i64,
    /// The only recipients of a room notice.
    pub(crate) audience: Vec<usize>,
    /// The account that joins (`true`) or leaves (`false`) the room with this entry.
    pub(crate) moves: Option<(usize, bool)>,
}

/// An entry that reached a client.
pub(crate) struct Delivery {
    pub(crate) session: SessionId,
    pub(crate) member: Member,
    pub(crate) conversation: ConversationId,
    pub(crate) seq: u64,
    pub(crate) tag: u64,
    pub(crate) own: bool,
    pub(crate) to_confirm: bool,
    pub(crate) sent_at: u64,
}

/// A snapshot of presence, taken while all nodes are up and share one view.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    pub(crate) view_changed_at: u64,
    /// Live sessions, and whether a lookup finds each.
    pub(crate) sessions: Vec<(SessionId, bool)>,
    /// Sessions that are still registered at any presence owner.
    pub(crate) registered: Vec<SessionId>,
    /// Most entries that any session holds in memory, without the prefetched ones.
    pub(crate) in_memory: usize,
    /// Most entries that any session has prefetched.
    pub(crate) prefetched: usize,
}

#[derive(Debug)]
struct CommittedEntry {
    tag: u64,
    sender: usize,
    /// The account and device class that sent it.
    said_by: Option<Member>,
    kind: EntryKind,
    timestamp_ns: i64,
    at: u64,
    /// When a later entry erased its content.
    erased_at: Option<u64>,
    /// In a room, its recipients: the members at that time, or the audience of a notice.
    of_room: Option<BTreeSet<usize>>,
}

#[derive(Debug, Default)]
struct Conversation {
    pair: (usize, usize),
    /// The current members, if it is a room.
    members: Option<BTreeSet<usize>>,
    /// The relations between the two accounts, if it is a direct conversation.
    relations: Relations,
    entries: Vec<CommittedEntry>,
    /// The history of each member's cursor, as pairs of time and position.
    cursors: BTreeMap<Member, Vec<(u64, u64)>>,
    /// The entries that each member's clients have confirmed.
    confirmed: BTreeMap<Member, BTreeSet<u64>>,
    /// When each entry first reached each member; 0 for never.
    reached: BTreeMap<Member, Vec<u64>>,
}

#[derive(Debug)]
struct SessionHistory {
    member: Member,
    device: DeviceClass,
    from: u64,
    until: Option<u64>,
    dropped_at: Option<u64>,
    confirms: bool,
    seen: BTreeMap<ConversationId, BTreeSet<u64>>,
    /// When this session's confirmations became durable, and up to which entry. Another session of its class
    /// may be ahead.
    saved: BTreeMap<ConversationId, Vec<(u64, u64)>>,
}

#[derive(Debug)]
struct Tag {
    conversation: ConversationId,
    member: Member,
    operation: Operation,
    vouched: bool,
    sessions: Vec<SessionId>,
    refused: usize,
    stored: Option<u64>,
}

/// One attempt to send a submission.
#[derive(Debug)]
pub(crate) struct Send {
    pub(crate) session: SessionId,
    pub(crate) tag: u64,
    pub(crate) at: u64,
    /// The submission cannot be refused, for example because the two accounts are friends.
    pub(crate) allowed: bool,
    /// The client expects a response.
    pub(crate) owed: bool,
}

/// The checker of one run.
#[derive(Debug, Default)]
pub struct Checker {
    conversations: BTreeMap<ConversationId, Conversation>,
    sessions: Vec<SessionHistory>,
    by_id: HashMap<SessionId, usize>,
    tags: BTreeMap<u64, Tag>,
    /// All send attempts, in order.
    sends: Vec<Send>,
    /// When a session first received a response to each submission.
    answers: HashMap<(SessionId, u64), u64>,
    members: BTreeSet<Member>,
    /// When each device class completed its first login. It must receive every later entry.
    listed: BTreeMap<Member, u64>,
    fault_periods: FaultPeriods,
    told: OfflineReports,
    violations: Vec<Violation>,
    stored: u64,
    delivered: u64,
    pub(crate) evictions: u64,
    pub(crate) vouched: u64,
}

impl Checker {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.violations.len() >= ENOUGH
    }

    pub(crate) fn into_violations(self) -> Vec<Violation> {
        self.violations
    }

    pub(crate) fn stored(&self) -> u64 {
        self.stored
    }

    pub(crate) fn delivered(&self) -> u64 {
        self.delivered
    }

    pub(crate) fn violate(&mut self, invariant: &'static str, at: u64, what: String) {
        self.violations.push(Violation { invariant, at, what });
    }

    /// Records a period of faults, during which latency limits do not apply.
    pub(crate) fn record_fault(&mut self, from: u64, until: u64) {
        self.fault_periods.add(from, until);
    }

    pub(crate) fn said(&mut self, member: Member, conversation: ConversationId, said: &ClientSubmission) {
        let tag_history = Tag {
            conversation,
            member,
            operation: said.operation,
            vouched: said.vouched,
            sessions: Vec::new(),
            refused: 0,
            stored: None,
        };
        self.tags.insert(said.tag, tag_history);
    }

    pub(crate) fn sent(&mut self, send: Send) {
        if let Some(tag) = self.tags.get_mut(&send.tag) {
            tag.sessions.push(send.session);
        }
        self.sends.push(send);
    }

    /// Records that a session received its echo (send acknowledgement) or another response.
    pub(crate) fn answered(&mut self, now: u64, tag: u64, session: SessionId) {
        self.answers.entry((session, tag)).or_insert(now);
    }

    /// Records a refusal. A pre-authorised message may be refused only because of a block.
    pub(crate) fn refused(&mut self, now: u64, tag: u64) {
        self.busy(tag);
        let was_blocked = |id| {
            self.conversations
                .get(id)
                .is_some_and(|held| held.relations.was_blocked)
        };
        if self
            .tags
            .get(&tag)
            .is_some_and(|tag| tag.vouched && !was_blocked(&tag.conversation))
        {
            self.violate("rights", now, format!("t{tag} was pre-authorised and refused"));
        }
    }

    /// Records a busy response. Like a refusal, it promises that this attempt is not stored.
    pub(crate) fn busy(&mut self, tag: u64) {
        if let Some(tag) = self.tags.get_mut(&tag) {
            tag.refused += 1;
        }
    }

    pub(crate) fn logged_in(
        &mut self,
        now: u64,
        session: SessionId,
        member: Member,
        device: DeviceClass,
        confirms: bool,
    ) {
        self.members.insert(member);
        self.by_id.insert(session, self.sessions.len());
        self.sessions.push(SessionHistory {
            member,
            device,
            from: now,
            until: None,
            dropped_at: None,
            confirms,
            seen: BTreeMap::new(),
            saved: BTreeMap::new(),
        });
    }

    /// Records that the client closed a session.
    pub(crate) fn session_left(&mut self, now: u64, session: SessionId) {
        if let Some(history) = self.by_id.get(&session).map(|place| &mut self.sessions[*place]) {
            history.until.get_or_insert(now);
        }
    }

    /// Records that the node closed a session.
    pub(crate) fn session_dropped(&mut self, now: u64, session: SessionId) {
        self.session_left(now, session);
        if let Some(history) = self.by_id.get(&session).map(|place| &mut self.sessions[*place]) {
            history.dropped_at.get_or_insert(now);
        }
    }

    /// Records that two accounts are friends at the start of the run.
    pub(crate) fn friends(&mut self, conversation: ConversationId, one: usize, other: usize) {
        let held = self.conversations.entry(conversation).or_default();
        held.relations = Relations::friends(one, other);
    }

    /// Records that an account is a room member at the start of the run.
    pub(crate) fn in_room(&mut self, conversation: ConversationId, account: usize) {
        let held = self.conversations.entry(conversation).or_default();
        held.members.get_or_insert_default().insert(account);
    }

    pub(crate) fn committed(&mut self, now: u64, stored: &StoredEntry) {
        self.stored += 1;
        let conversation = self.conversations.entry(stored.conversation).or_default();
        conversation.pair = stored.pair;
        let said = self.tags.get(&stored.tag);
        let wrong = said.and_then(|tag| conversation.forbids(stored.sender, tag));
        self.vouched += u64::from(said.is_some_and(|tag| tag.vouched));
        let of_room = conversation.told(stored);
        let expected = conversation.entries.len() as u64 + 1;
        let last_ns = conversation
            .entries
            .last()
            .map_or(i64::MIN, |entry| entry.timestamp_ns);
        conversation.entries.push(CommittedEntry {
            tag: stored.tag,
            sender: stored.sender,
            said_by: said.map(|tag| tag.member),
            kind: stored.kind,
            timestamp_ns: stored.timestamp_ns,
            at: now,
            erased_at: None,
            of_room,
        });
        if let Some(wrong) = wrong {
            let what = format!("{} {}: {wrong}", stored.conversation, stored.seq);
            self.violate("rights", now, what);
        }
        if stored.seq != expected {
            let what = format!(
                "{}: {} stored where {expected} was due",
                stored.conversation, stored.seq
            );
            self.violate("I1", now, what);
        }
        if stored.timestamp_ns <= last_ns {
            self.violate(
                "I1",
                now,
                format!("{}: time did not go on at {expected}", stored.conversation),
            );
        }
        let earlier = self
            .tags
            .get_mut(&stored.tag)
            .and_then(|tag| tag.stored.replace(stored.seq));
        if let Some(earlier) = earlier {
            let what = format!("t{} stored twice, at {earlier} and {}", stored.tag, stored.seq);
            self.violate("I1", now, what);
        }
    }

    /// Records that a message was revoked or burnt, so it need not be delivered.
    pub(crate) fn erased(&mut self, now: u64, conversation: &ConversationId, seq: u64) {
        let held = self.conversations.entry(*conversation).or_default();
        match held.entries.get_mut(seq as usize - 1) {
            Some(entry) if entry.kind.is_message() && entry.erased_at.is_none() => {
                entry.erased_at = Some(now);
            }
            _ => self.violate(
                "I1",
                now,
                format!("{conversation}: {seq} was erased, which is no message"),
            ),
        }
    }

    /// Records that a device class was added to its account's list.
    pub(crate) fn class_listed(&mut self, now: u64, member: Member) {
        self.listed.entry(member).or_insert(now);
    }

    pub(crate) fn cursor_began(
        &mut self,
        now: u64,
        conversation: ConversationId,
        member: Member,
        cursor: u64,
    ) {
        let cursors = &mut self.conversations.entry(conversation).or_default().cursors;
        cursors.insert(member, vec![(now, cursor)]);
    }

    /// Checks that a cursor passes only entries that the client confirmed, or that need no confirmation:
    /// entries hidden from the account, and notices that another device has confirmed.
    pub(crate) fn cursor_moved(&mut self, now: u64, conversation: ConversationId, member: Member, to: u64) {
        let held = self.conversations.entry(conversation).or_default();
        let moves = held.cursors.entry(member).or_default();
        let from = moves.last().map_or(0, |(_, cursor)| *cursor);
        moves.push((now, to));
        let skipped = (from + 1..=to).find(|seq| {
            let place = *seq as usize - 1;
            let owed = match held.entries.get(place) {
                Some(entry) => {
                    entry.needs(member)
                        && held.shows(*seq, member.account)
                        && !held.is_settled(*seq, member, now)
                }
                None => true,
            };
            owed && !held
                .confirmed
                .get(&member)
                .is_some_and(|confirmed| confirmed.contains(seq))
        });
        if to <= from {
            self.violate(
                "I2",
                now,
                format!("{conversation}: cursor of {member:?} went from {from} to {to}"),
            );
        }
        if let Some(skipped) = skipped {
            let what =
                format!("{conversation}: cursor of {member:?} moved to {to} over unconfirmed {skipped}");
            self.violate("I2", now, what);
        }
    }

    pub(crate) fn confirmed(&mut self, conversation: ConversationId, member: Member, seq: u64) {
        let held = self.conversations.entry(conversation).or_default();
        held.confirmed.entry(member).or_default().insert(seq);
    }

    /// Records that a session's confirmations are durable up to `to`, whichever session moved the cursor.
    pub(crate) fn saved(&mut self, now: u64, session: SessionId, conversation: ConversationId, to: u64) {
        if let Some(history) = self.by_id.get(&session).map(|place| &mut self.sessions[*place]) {
            history.saved.entry(conversation).or_default().push((now, to));
        }
    }

    /// Reports a node that resends an entry while the previous copy is still queued on the connection.
    pub(crate) fn sent_on_top(
        &mut self,
        now: u64,
        session: SessionId,
        conversation: ConversationId,
        seq: Seq,
    ) {
        let what = format!(
            "{conversation} {} waits twice for the line of session {session}",
            seq.0
        );
        self.violate("I3", now, what);
    }

    pub(crate) fn probed(&mut self, now: u64, probe: &Probe, limits: DeviceLimits) {
        if probe.in_memory > MAX_IN_MEMORY || probe.prefetched > MAX_PREFETCHED {
            self.violate(
                "I3",
                now,
                format!(
                    "{} entries in one session's memory, and {} prefetched",
                    probe.in_memory, probe.prefetched
                ),
            );
        }
        let settled = now.saturating_sub(probe.view_changed_at) > 12 * SECOND
            && self.fault_periods.is_quiet(now.saturating_sub(12 * SECOND), now);
        if settled {
            self.check_device_limits(now, limits);
            let lost = probe.sessions.iter().find(|(session, found)| {
                !found
                    && self
                        .by_id
                        .get(session)
                        .is_some_and(|place| self.sessions[*place].from + 3 * SECOND < now)
            });
            if let Some((session, _)) = lost {
                self.violate("I5", now, format!("session {session} is not found"));
            }
        }
        if settled && self.fault_periods.is_quiet(now.saturating_sub(25 * SECOND), now) {
            let ghost = probe.registered.iter().find(|session| {
                let history = self.by_id.get(session).map(|place| &self.sessions[*place]);
                history
                    .and_then(|history| history.dropped_at)
                    .is_some_and(|at| at + 20 * SECOND < now)
            });
            if let Some(session) = ghost {
                self.violate(
                    "I5",
                    now,
                    format!("an entry of the dead session {session} is still there"),
                );
            }
        }
    }
}
