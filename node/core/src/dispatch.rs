//! The receiving side of delivery: routes pushes to a node's sessions, and repairs lost ones from the
//! [journal](crate::journal).
//!
//! A session is indexed by its account from its login, and by a room from before it reads its position there.
//! An entry is therefore either found by that read, or its delivery record finds the session.
//!
//! Time is counted in calls of [`Dispatcher::tick`], so the grace period of a stalled node does not run out.

mod index;
mod recent;
mod sweep;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::conversation::{Entry, EntryKind, Windows};
use crate::delivery::{Addressee, Push, Removals};
use crate::id::{AccountId, ConversationId, Seq, SessionId};
use crate::journal::{DeliveryRecord, Kind, Recipients, Record, Target};
use crate::mutation::Mutations;
use crate::placement;
use crate::session::Event;
use crate::slots::Slots;
use index::{Index, Membership};
use recent::Recent;
use sweep::Sweep;

/// The interval between calls of [`Dispatcher::tick`], in milliseconds.
pub const TICK_MS: u64 = 200;
/// Beyond this many waiting delivery records, the oldest lose their grace period.
const WAITING_MAX: usize = 1 << 18;

/// Events for sessions, in order.
pub type Posts = Vec<(SessionId, Event)>;

/// The sessions of one node.
#[derive(Debug, Default)]
pub struct Dispatcher {
    mutations: Mutations,
    ticks: u64,
    index: Index,
    recent: Recent,
    /// Delivery records in their grace period, with the tick of their arrival.
    waiting: VecDeque<(u64, DeliveryRecord)>,
    sweep: Sweep,
}

impl Dispatcher {
    #[must_use]
    pub fn new(mutations: Mutations) -> Self {
        Self {
            mutations,
            ..Self::default()
        }
    }

    /// Adds a session. Call this before its first search.
    pub fn open(&mut self, session: SessionId, account: AccountId) {
        self.index.open(session, account);
    }

    pub fn close(&mut self, session: SessionId) {
        self.index.close(session);
    }

    /// Returns the sessions that follow a room. Some may not be members.
    #[must_use]
    pub fn sessions_in(&self, room: ConversationId) -> Vec<(AccountId, SessionId)> {
        let with_account = |session| Some((self.index.account(session)?.clone(), session));
        let followers = self.index.followers(room);
        followers
            .filter_map(|(session, _)| with_account(session))
            .collect()
    }

    /// Call this before a session reads its position in what may be a room.
    pub fn reading(&mut self, session: SessionId, conversation: ConversationId) {
        self.index.follow(session, conversation);
    }

    /// Takes the result of that read: in a room, the account's windows and the room's newest entry.
    pub fn found(
        &mut self,
        session: SessionId,
        conversation: ConversationId,
        room: Option<(&Windows, Seq)>,
        posts: &mut Posts,
    ) {
        let head = room.map_or(Seq(0), |(_, head)| head);
        let last = room.and_then(|(windows, _)| windows.as_slice().last());
        let known = self.index.follower(session, conversation).copied();
        let Some(window) = last.filter(|window| window.until.is_none()) else {
            // The account may have joined since the read.
            if known.is_some_and(|known| known.newest() <= head) {
                self.index.unfollow(session, conversation);
            }
            return;
        };
        if known.is_none() {
            // An older read has removed the session meanwhile, so it may have missed a delivery record.
            posts.push((session, head_event(conversation, head.next())));
        }
        if let Some(follower) = self.index.follow(session, conversation) {
            let after = window.after;
            let until = head;
            follower.membership = follower.membership.max(Some(Membership { after, until }));
        }
    }

    /// Finds the sessions that a push is for.
    pub fn route(&mut self, push: Push, posts: &mut Posts) {
        let conversation = push.conversation;
        let cursor = push.cursor;
        let (Some(first), Some(last)) = (push.entries.first(), push.entries.last()) else {
            return;
        };
        self.recent.arrived(self.ticks, conversation, first.seq, last.seq);
        let pushed = |entries| Event::Pushed {
            conversation,
            entries,
            cursor,
        };
        match push.to {
            Addressee::Session(session) => {
                self.posted(session, conversation, last);
                posts.push((session, pushed(push.entries)));
            }
            Addressee::Accounts { accounts, except } => {
                let sessions = accounts.iter().flat_map(|account| self.index.of_account(account));
                for session in Vec::from_iter(sessions.filter(|session| Some(*session) != except)) {
                    self.posted(session, conversation, last);
                    posts.push((session, pushed(push.entries.clone())));
                }
            }
            Addressee::Room { removals, except } => {
                self.route_to_room(conversation, &push.entries, &removals, except, posts);
            }
        }
    }

    /// Records that a session gets its own entry with the acknowledgement.
    pub fn accepted(&mut self, session: SessionId, conversation: ConversationId, entry: &Entry) {
        self.recent
            .arrived(self.ticks, conversation, entry.seq, entry.seq);
        // A session ignores a hidden entry that is out of order, and so does not notice a gap before it.
        let account = self.index.account(session);
        if may_create_room(entry) || account.is_some_and(|account| entry.shown_to(account)) {
            self.posted(session, conversation, entry);
        }
    }

    /// Takes the commits that a journal has reported.
    pub fn changed(&mut self, record: &Record) {
        for delivery in &record.deliveries {
            let is_missing = self.lacking(delivery).next().is_some();
            if is_missing {
                self.recent
                    .expect(self.ticks, delivery.conversation, delivery.seq);
            }
            // A new member may begin to follow the room during the grace period.
            if is_missing || delivery.recipients == Recipients::Members {
                self.waiting.push_back((self.ticks, delivery.clone()));
            }
        }
        let invalidations = record
            .invalidations
            .iter()
            .filter(|invalidation| invalidation.kind == Kind::Entries);
        let slots = invalidations.map(|invalidation| match invalidation.target {
            Target::Key(hash) => placement::slot_of_hash(hash),
            Target::Slot(slot) => slot,
        });
        self.sweep.add(&slots.collect());
    }

    /// Makes every session search these slots, a few sessions per tick.
    pub fn search(&mut self, slots: &Slots) {
        self.sweep.add(slots);
        self.sweep.hurry();
    }

    /// Like [`Self::search`], after the pause that follows the last sweep.
    pub fn search_later(&mut self, slots: &Slots) {
        self.sweep.add(slots);
    }

    /// Like [`Self::search`], for slots in which anything may have changed, and a `seq` may be reused.
    pub fn reset(&mut self, slots: &Slots) {
        self.recent.forget(slots);
        self.index.forget(slots);
        self.search(slots);
    }

    /// Gives out the delivery records whose grace period is over, and continues the searches.
    pub fn tick(&mut self, posts: &mut Posts) {
        self.ticks += 1;
        self.recent.tick(self.ticks);
        let ticks = self.ticks;
        let grace = self.recent.grace_ticks();
        let due = self
            .waiting
            .partition_point(|(arrived, _)| arrived + grace < ticks);
        let due = due.max(self.waiting.len().saturating_sub(WAITING_MAX));
        let mut missed: BTreeMap<(ConversationId, SessionId), Seq> = BTreeMap::new();
        for (_, delivery) in self.waiting.range(..due) {
            for session in self.lacking(delivery) {
                let seq = missed.entry((delivery.conversation, session)).or_default();
                *seq = delivery.seq.max(*seq);
            }
        }
        self.waiting.drain(..due);
        for ((conversation, session), seq) in missed {
            posts.push((session, head_event(conversation, seq)));
        }
        self.sweep.tick(|| self.index.sessions(), posts);
    }

    /// Returns the recipients of a delivery record to which its entry has not been posted.
    fn lacking<'a>(&'a self, delivery: &'a DeliveryRecord) -> impl Iterator<Item = SessionId> + 'a {
        let conversation = delivery.conversation;
        let (followers, hashes) = match &delivery.recipients {
            Recipients::Members => (Some(self.index.followers(conversation)), &[][..]),
            Recipients::Accounts(hashes) => (None, &hashes[..]),
        };
        let named = hashes.iter().flat_map(move |hash| self.index.of_hash(*hash));
        let named = named.map(move |session| {
            let in_room = self.index.follower(session, conversation).map(|one| one.posted);
            (session, in_room.max(self.recent.posted(session, conversation)))
        });
        let followers = followers.into_iter().flatten();
        let all = followers
            .map(|(session, one)| (session, Some(one.posted)))
            .chain(named);
        all.filter_map(move |(session, posted)| (posted < Some(delivery.seq)).then_some(session))
    }

    fn posted(&mut self, session: SessionId, conversation: ConversationId, entry: &Entry) {
        if !entry.kind.is_of_room() && !may_create_room(entry) {
            self.recent.post(session, conversation, entry.seq);
        } else if let Some(follower) = self.index.follow(session, conversation) {
            follower.posted = follower.posted.max(entry.seq);
        }
    }

    /// Posts entries to the followers that were certainly members. The others read the database, which knows
    /// their windows.
    fn route_to_room(
        &mut self,
        conversation: ConversationId,
        entries: &[Arc<Entry>],
        removals: &Removals,
        except: Option<SessionId>,
        posts: &mut Posts,
    ) {
        let last = entries.last().map_or(Seq(0), |entry| entry.seq);
        let ignores_removals = self.mutations.ignore_removals();
        for (session, account, follower) in self.index.followers_mut(conversation) {
            let is_current = |membership: &&mut Membership| {
                ignores_removals
                    || (membership.until >= removals.since && !removals.accounts.contains(account))
            };
            let Some(membership) = follower.membership.as_mut().filter(is_current) else {
                posts.push((session, head_event(conversation, last)));
                continue;
            };
            membership.until = membership.until.max(last);
            if Some(session) == except {
                continue;
            }
            // A held join request has lost its body, so a leader that missed it must see a gap.
            let is_own_request =
                |entry: &Entry| entry.kind == EntryKind::RoomApplied && entry.shown_to(account);
            let visible = entries
                .iter()
                .filter(|entry| entry.seq > membership.after && !is_own_request(entry));
            let mut entries = Vec::with_capacity(entries.len());
            entries.extend(visible.cloned());
            if let Some(newest) = entries.last() {
                follower.posted = follower.posted.max(newest.seq);
                let pushed = Event::Pushed {
                    conversation,
                    entries,
                    cursor: None,
                };
                posts.push((session, pushed));
            }
        }
    }
}

fn may_create_room(entry: &Entry) -> bool {
    entry.kind == EntryKind::Unannounced && entry.seq == Seq(1)
}

fn head_event(conversation: ConversationId, seq: Seq) -> Event {
    Event::Head { conversation, seq }
}
