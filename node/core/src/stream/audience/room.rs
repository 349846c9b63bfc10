//! One room on one node: its position among the commits, and the admission of its sessions.
//!
//! A session waits in `queued` until the room is open, and one with an account in `asked` until its standing
//! has been read. Whatever may have changed its rights puts it back into `queued`, where it receives nothing.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::take;
use std::sync::Arc;

use super::machine::announce;
use super::{Admission, Commit, Effect, Ending, News, RoomRead, Snapshot, Ticket};
use crate::conversation::Standing;
use crate::id::{AccountId, NodeName, RoomId, SessionId, Version};
use crate::stream::context::EventContext;
use crate::time::Moment;

/// How long the first sessions wait for the other nodes to note the announcement.
const NOTED_WITHIN_MS: u64 = 500;
/// How long a commit that a read has shown may still be on its way.
const GRACE_MS: u64 = 1_000;
/// The pause after a failed read.
const RETRY_MS: u64 = 1_000;
/// The most sessions whose standings are read at once.
const ASKED_MAX: usize = 1_000;

#[derive(Debug)]
struct Watcher {
    account: Option<AccountId>,
    is_member: bool,
}

/// A session that is yet to be admitted.
#[derive(Debug)]
struct Candidate {
    account: Option<AccountId>,
    awaits_answer: bool,
    has_missed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    /// Every commit up to this version is accounted for.
    At(Version),
    /// The room must be read. The first and last of the consecutive commits that have arrived meanwhile let
    /// a busy room catch up with its read.
    Lost(Option<(Version, Version)>),
}

#[derive(Debug)]
pub(super) struct AttendedRoom {
    pub(super) ticket: Ticket,
    /// The number of sessions on other nodes.
    pub(super) elsewhere: u32,
    /// The sessions that have been removed, for the index of sessions.
    pub(super) departed: Vec<SessionId>,
    id: RoomId,
    snapshot: Option<Snapshot>,
    position: Position,
    /// A version that the database has, and when its commit must have arrived.
    expected: Option<(Version, Moment)>,
    /// Set during a read of the room, to the position at its start.
    reading_from: Option<Position>,
    needs_read: bool,
    is_reading_standings: bool,
    no_read_before: Moment,
    /// The count that the other nodes have, and since when. `None` until the room has been found.
    announced: Option<(u32, Moment)>,
    /// The nodes that have yet to note the first announcement, and the end of the wait.
    awaited: Vec<NodeName>,
    awaited_until: Moment,
    /// The count that all sessions have.
    shown: Option<u32>,
    watchers: BTreeMap<SessionId, Watcher>,
    queued: BTreeMap<SessionId, Candidate>,
    asked: BTreeMap<SessionId, Candidate>,
}

impl AttendedRoom {
    pub(super) fn new(id: RoomId, ticket: Ticket) -> Self {
        Self {
            ticket,
            elsewhere: 0,
            departed: Vec::new(),
            id,
            snapshot: None,
            position: Position::Lost(None),
            expected: None,
            reading_from: None,
            needs_read: true,
            is_reading_standings: false,
            no_read_before: Moment(0),
            announced: None,
            awaited: Vec::new(),
            awaited_until: Moment(0),
            shown: None,
            watchers: BTreeMap::new(),
            queued: BTreeMap::new(),
            asked: BTreeMap::new(),
        }
    }

    /// Returns the number of this node's sessions.
    pub(super) fn count(&self) -> u32 {
        u32::try_from(self.watchers.len() + self.queued.len() + self.asked.len()).unwrap_or(u32::MAX)
    }

    pub(super) fn is_announced(&self) -> bool {
        self.announced.is_some()
    }

    fn viewers(&self) -> u32 {
        self.elsewhere.saturating_add(self.count())
    }

    fn is_open(&self) -> bool {
        matches!(self.position, Position::At(_)) && self.awaited.is_empty()
    }

    pub(super) fn attend(
        &mut self,
        session: SessionId,
        account: Option<AccountId>,
        turn: &mut EventContext<'_>,
    ) {
        if let Some(waiting) = self.queued.get_mut(&session).or(self.asked.get_mut(&session)) {
            waiting.awaits_answer = true;
            return;
        }
        let candidate = Candidate {
            account,
            awaits_answer: true,
            has_missed: false,
        };
        if let Some(is_member) = self.watchers.get(&session).map(|watcher| watcher.is_member) {
            self.admit(session, candidate, is_member, turn);
        } else if self.is_open() && candidate.account.is_none() {
            self.admit(session, candidate, false, turn);
        } else {
            self.queued.insert(session, candidate);
        }
    }

    pub(super) fn leave(&mut self, session: SessionId) {
        self.watchers.remove(&session);
        self.queued.remove(&session);
        self.asked.remove(&session);
        self.departed.push(session);
    }

    pub(super) fn stop_awaiting(&mut self, node: &NodeName) {
        self.awaited.retain(|awaited| awaited != node);
    }

    pub(super) fn commit(&mut self, commit: &Commit, turn: &mut EventContext<'_>) {
        let version = commit.version;
        if matches!(self.position, Position::At(known) if version <= known) {
            return;
        }
        if commit.ends_audience {
            return self.end_all(Ending::NoAudience, turn);
        }
        self.needs_read |= commit.changes_room;
        match self.position {
            Position::At(known) if version == known.next() => self.deliver(commit, turn),
            Position::At(_) => self.lose_position(Some((version, version))),
            Position::Lost(Some((first, last))) if version == last.next() => {
                self.position = Position::Lost(Some((first, version)));
            }
            Position::Lost(_) => self.position = Position::Lost(Some((version, version))),
        }
    }

    fn deliver(&mut self, commit: &Commit, turn: &mut EventContext<'_>) {
        self.position = Position::At(commit.version);
        // First, so that a banned account gets nothing that was stored with its ban.
        if !commit.concerned.is_empty() {
            let concerned = HashSet::<&AccountId>::from_iter(&commit.concerned);
            self.queue_again(|account| account.is_some_and(|account| concerned.contains(account)));
        }
        if !commit.entries.is_empty() {
            self.notify_watchers(News::Entries(commit.entries.clone()), turn);
        }
        if commit.changes_pins {
            self.notify_watchers(News::Pins, turn);
        }
    }

    fn lose_position(&mut self, arrived: Option<(Version, Version)>) {
        self.position = Position::Lost(arrived);
        self.expected = None;
        self.needs_read = true;
        self.queue_again(|_| true);
    }

    /// A read of standings that is in flight may be older than the change, so it no longer counts either.
    fn queue_again(&mut self, is_concerned: impl Fn(Option<&AccountId>) -> bool) {
        let asked = self
            .asked
            .extract_if(.., |_, asked| is_concerned(asked.account.as_ref()));
        self.queued.extend(asked);
        let watchers = self
            .watchers
            .extract_if(.., |_, watcher| is_concerned(watcher.account.as_ref()));
        for (session, watcher) in watchers {
            let candidate = Candidate {
                account: watcher.account,
                awaits_answer: false,
                has_missed: true,
            };
            self.queued.insert(session, candidate);
        }
    }

    pub(super) fn room_read(&mut self, read: RoomRead, turn: &mut EventContext<'_>) {
        let began_at = self.reading_from.take();
        match read {
            RoomRead::Unchanged => {}
            RoomRead::NoAudience => self.end_all(Ending::NoAudience, turn),
            RoomRead::Failed => {
                self.needs_read = true;
                self.no_read_before = turn.now.plus_ms(RETRY_MS);
                if matches!(self.position, Position::Lost(_)) {
                    self.refuse_waiting(turn);
                }
            }
            RoomRead::Found(found) => match self.position {
                Position::Lost(arrived) => self.resume(found, arrived, turn),
                Position::At(known) => {
                    let is_rewound = matches!(began_at, Some(Position::At(before)) if found.version < before)
                        || self.snapshot.as_ref().map(|old| old.rewind_epoch) != Some(found.rewind_epoch);
                    if is_rewound {
                        self.lose_position(None);
                    } else {
                        self.refresh(found, known, turn);
                    }
                }
            },
        }
    }

    /// Continues from a read, unless a commit between it and those that have arrived is missing.
    fn resume(&mut self, found: Snapshot, arrived: Option<(Version, Version)>, turn: &mut EventContext<'_>) {
        let version = match arrived {
            Some((first, _)) if first > found.version.next() => return self.lose_position(None),
            Some((_, last)) => last.max(found.version),
            None => found.version,
        };
        self.position = Position::At(version);
        turn.audience_effect(Effect::Updated(self.ticket.conversation, Arc::clone(&found.room)));
        self.snapshot = Some(found);
        if self.announced.is_none() {
            self.announced = Some((self.count(), turn.now));
            self.awaited = announce(&[(self.ticket.conversation, self.count())], true, turn);
            self.awaited_until = turn.now.plus_ms(NOTED_WITHIN_MS);
        }
    }

    fn refresh(&mut self, found: Snapshot, known: Version, turn: &mut EventContext<'_>) {
        if found.version > known {
            self.expected = Some((found.version, turn.now.plus_ms(GRACE_MS)));
        }
        let old = self.snapshot.as_ref();
        if !old.is_some_and(|old| old.room.looks_the_same_to_watchers(&found.room)) {
            turn.audience_effect(Effect::Updated(self.ticket.conversation, Arc::clone(&found.room)));
            self.notify_watchers(News::Changed, turn);
        }
        self.snapshot = Some(found);
    }

    pub(super) fn standings_read(
        &mut self,
        standings: Option<&HashMap<AccountId, Standing>>,
        turn: &mut EventContext<'_>,
    ) {
        self.is_reading_standings = false;
        let Some(standings) = standings else {
            self.queued.append(&mut self.asked);
            self.no_read_before = turn.now.plus_ms(RETRY_MS);
            return self.refuse_waiting(turn);
        };
        let mut banned = Vec::new();
        for session in Vec::from_iter(self.asked.keys().copied()) {
            let Some(candidate) = self.asked.remove(&session) else {
                continue;
            };
            let standing = candidate
                .account
                .as_ref()
                .and_then(|account| standings.get(account));
            let standing = standing.copied().unwrap_or_default();
            if standing.is_banned() {
                banned.push((session, candidate));
            } else {
                self.admit(session, candidate, standing.is_member(), turn);
            }
        }
        self.end(banned, Ending::Banned, turn);
    }

    pub(super) fn check_deadlines(&mut self, now: Moment) {
        if now >= self.awaited_until {
            // A commit of a home that has missed the announcement is a gap like any other.
            self.awaited.clear();
        }
        if let Some((version, _)) = self.expected.take_if(|(_, due)| *due <= now)
            && matches!(self.position, Position::At(known) if known < version)
        {
            self.lose_position(None);
        }
    }

    /// Shows the count, and looks for commits that have not arrived.
    pub(super) fn routine(&mut self, turn: &mut EventContext<'_>) {
        let viewers = self.viewers();
        if self.shown.replace(viewers) != Some(viewers) && !self.watchers.is_empty() {
            turn.audience_effect(Effect::Notify {
                conversation: self.ticket.conversation,
                news: News::Viewers(viewers),
                to: self.watchers.keys().copied().collect(),
            });
        }
        // A read would postpone the deadline of an expected version.
        if self.reading_from.is_none() && !self.needs_read && self.expected.is_none() {
            self.read_room(true, turn);
        }
    }

    /// Returns the count if it has changed, or was last announced `age_ms` ago.
    pub(super) fn take_announcement(&mut self, now: Moment, age_ms: u64) -> Option<u32> {
        let (announced, at) = self.announced?;
        let count = self.count();
        if count == announced && now.since_ms(at) < age_ms {
            return None;
        }
        self.announced = Some((count, now));
        Some(count)
    }

    /// Starts the reads that are due, and admits the guests.
    pub(super) fn advance(&mut self, turn: &mut EventContext<'_>) {
        if self.count() == 0 || turn.now < self.no_read_before {
            return;
        }
        if self.needs_read && self.reading_from.is_none() {
            self.needs_read = false;
            self.read_room(false, turn);
        }
        if !self.is_open() || self.is_reading_standings {
            return;
        }
        while self.asked.len() < ASKED_MAX
            && let Some((session, candidate)) = self.queued.pop_first()
        {
            if candidate.account.is_some() {
                self.asked.insert(session, candidate);
            } else {
                self.admit(session, candidate, false, turn);
            }
        }
        if !self.asked.is_empty() {
            self.is_reading_standings = true;
            let accounts = self.asked.values().filter_map(|asked| asked.account.clone());
            turn.audience_effect(Effect::ReadStandings {
                ticket: self.ticket,
                room: self.id.clone(),
                accounts: accounts.collect(),
            });
        }
    }

    fn read_room(&mut self, is_routine: bool, turn: &mut EventContext<'_>) {
        self.reading_from = Some(self.position);
        let ticket = self.ticket;
        turn.audience_effect(Effect::ReadRoom { ticket, is_routine });
    }

    fn admit(
        &mut self,
        session: SessionId,
        candidate: Candidate,
        is_member: bool,
        turn: &mut EventContext<'_>,
    ) {
        let account = candidate.account;
        // Only a session that is new to `watchers` can have another count than the others.
        if self
            .watchers
            .insert(session, Watcher { account, is_member })
            .is_none()
        {
            self.shown = None;
        }
        turn.audience_effect(Effect::Admitted(Admission {
            conversation: self.ticket.conversation,
            session,
            is_member,
            is_answer: candidate.awaits_answer,
            has_missed: candidate.has_missed,
            viewers: self.viewers(),
        }));
    }

    /// Notifies the sessions that are not members. The shell also needs the news if there are none.
    fn notify_watchers(&self, news: News, turn: &mut EventContext<'_>) {
        let watchers = self.watchers.iter().filter(|(_, watcher)| !watcher.is_member);
        turn.audience_effect(Effect::Notify {
            conversation: self.ticket.conversation,
            news,
            to: watchers.map(|(session, _)| *session).collect(),
        });
    }

    /// Fails the requests that wait for the database. The other sessions wait for its return.
    fn refuse_waiting(&mut self, turn: &mut EventContext<'_>) {
        let waiting = Vec::from_iter(self.queued.extract_if(.., |_, queued| queued.awaits_answer));
        self.end(waiting, Ending::Unavailable, turn);
    }

    fn end_all(&mut self, ending: Ending, turn: &mut EventContext<'_>) {
        self.queue_again(|_| true);
        let all = Vec::from_iter(take(&mut self.queued));
        self.end(all, ending, turn);
    }

    fn end(&mut self, sessions: Vec<(SessionId, Candidate)>, ending: Ending, turn: &mut EventContext<'_>) {
        let attended = sessions.iter().filter(|(_, candidate)| candidate.has_missed);
        let to = Vec::from_iter(attended.map(|(session, _)| *session));
        if !to.is_empty() {
            turn.audience_effect(Effect::Notify {
                conversation: self.ticket.conversation,
                news: News::Ended(ending),
                to,
            });
        }
        for (session, candidate) in sessions {
            self.departed.push(session);
            if candidate.awaits_answer {
                turn.audience_effect(Effect::Refused(session, ending));
            }
        }
    }
}
