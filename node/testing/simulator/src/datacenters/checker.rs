//! Checks D1 to D6. It derives causality from the order in which it sees commits, and never reads
//! dependencies, registers or floors.
//!
//! | invariant | check | exception |
//! |---|---|---|
//! | D1 | A client's submission is decided locally, and an acknowledgement names that submission | |
//! | D2 | An event is stored after everything that its origin had stored | *expired* events |
//! | D3 | An event is stored once, stays owed until the peer has it, and reaches all survivors | expired events |
//! | D4 | Histories, edits, reactions, friendships and rooms agree, and follow from the events | see [`end`] |
//! | D5 | A foreign cursor passes only confirmed messages | messages that some data centre did not show to the account |
//! | D6 | Encrypted content is accepted only for the readers that its origin knows | members, after lost commits or a change that is concurrent with enabling |
//!
//! An event has *expired* once retention has deleted it in any data centre. A data centre that loses commits
//! *forks*: its next event does not descend from its lost ones. If an event on one branch expires, the events
//! with lower `mid`s on the other are *overtaken*. So are two events with the same ID and `mid`, which a
//! retry after lost commits can create. Overtaken events and their ancestors count as expired too.
//!
//! A data centre does not show a message that has expired or been erased, or a room message that it stores
//! while the account is not a member. Data centres differ in the last only if the message is concurrent with
//! a change of that membership.

mod end;
mod keys;

use std::collections::{BTreeMap, BTreeSet};

use tim_core::conversation::{
    Entry, EventRef, Operation, Refusal, RoomOperation, SentMessages, Submission, Verdict,
};
use tim_core::id::{AccountId, ConversationId, Seq};

use super::database::{CursorId, Database, SiteIndex};
use super::log::{Log, identity};
use crate::checker::Violation;
pub(super) use keys::Readers;

/// The client ID, which identifies a submission across retries.
type Tag = i64;

/// An event's index in [`Story::facts`].
type FactIndex = usize;

/// The events that a data centre has ever stored in a conversation.
#[derive(Debug, Clone, Default)]
pub(super) struct Witness(BTreeSet<FactIndex>);

/// An event as its origin created it.
#[derive(Debug)]
struct Fact {
    event: EventRef,
    origin: SiteIndex,
    created_at: u64,
    tag: Tag,
    operation: Operation,
    sender: AccountId,
    peer: AccountId,
    /// The message that it erases, edits or reacts to.
    target: Option<Tag>,
    /// What the origin had stored before it.
    past: BTreeSet<FactIndex>,
    /// The accounts that the origin shows it to, if it is a room message.
    audience: BTreeSet<AccountId>,
    is_trimmed: bool,
}

impl Fact {
    fn is_message(&self) -> bool {
        matches!(
            self.operation,
            Operation::Message | Operation::Room(RoomOperation::Message)
        )
    }

    fn is_edit(&self) -> bool {
        matches!(
            self.operation,
            Operation::Edit(_) | Operation::Room(RoomOperation::Edit(_))
        )
    }

    fn erases(&self) -> Option<Tag> {
        self.operation.erases().and(self.target)
    }

    fn changes_membership_of(&self, account: &AccountId) -> bool {
        use RoomOperation::{Configure, Delete, Edit, Encrypt, Message, Mute, React, Rekey};
        let Operation::Room(operation) = self.operation else {
            return false;
        };
        !matches!(
            operation,
            Message | Edit(_) | React(_) | Delete(_) | Mute | Configure | Encrypt | Rekey
        ) && self.peer == *account
    }
}

/// The full history of one conversation.
#[derive(Debug, Default)]
struct Story {
    facts: Vec<Fact>,
    indexes: BTreeMap<EventRef, FactIndex>,
    /// The overtaken events.
    overtaken: BTreeSet<FactIndex>,
    has_baseline: bool,
    confirmed: BTreeSet<(AccountId, Tag)>,
    /// For each stored copy of a room message, the accounts that are shown it.
    audiences: BTreeMap<Tag, Vec<BTreeSet<AccountId>>>,
}

impl Story {
    fn has_expired(&self, index: FactIndex) -> bool {
        let follows = |other: &FactIndex| *other == index || self.facts[*other].past.contains(&index);
        self.facts[index].is_trimmed || self.overtaken.iter().any(follows)
    }

    fn note_if_overtaken(&mut self, index: FactIndex, by: FactIndex) {
        let fact = &self.facts[index];
        let other = &self.facts[by];
        let is_higher = index != by && other.origin == fact.origin && other.event.mid >= fact.event.mid;
        if other.is_trimmed && is_higher && !other.past.contains(&index) {
            self.overtaken.insert(index);
        }
    }

    fn is_erased(&self, tag: Tag) -> bool {
        self.facts.iter().any(|fact| fact.erases() == Some(tag))
    }
}

/// The time that an event took from its origin to another data centre.
#[derive(Debug, Clone, Copy)]
pub(super) struct Crossing {
    pub(super) from: SiteIndex,
    pub(super) to: SiteIndex,
    pub(super) took: u64,
}

#[derive(Debug, Default)]
pub(super) struct Checker {
    pub(super) now: u64,
    pub(super) violations: Vec<Violation>,
    pub(super) crossings: Vec<Crossing>,
    stories: BTreeMap<ConversationId, Story>,
    /// Data centres that have lost commits.
    rolled_back: BTreeSet<SiteIndex>,
    joiners: BTreeSet<SiteIndex>,
    deleted: BTreeMap<AccountId, SentMessages>,
    encrypted_for: BTreeMap<Tag, Readers>,
}

impl Checker {
    pub(super) fn violate(&mut self, invariant: &'static str, what: String) {
        let at = self.now;
        self.violations.push(Violation { invariant, at, what });
    }

    pub(super) fn lost_commits(&mut self, site: SiteIndex) {
        self.rolled_back.insert(site);
    }

    pub(super) fn joined(&mut self, site: SiteIndex) {
        self.joiners.insert(site);
    }

    pub(super) fn deleted(&mut self, account: &AccountId, sent: SentMessages) {
        self.deleted.insert(account.clone(), sent);
    }

    pub(super) fn expired(&mut self, conversation: ConversationId, events: &[EventRef]) {
        let story = self.stories.entry(conversation).or_default();
        for event in events {
            if let Some(by) = story.indexes.get(event).copied()
                && !std::mem::replace(&mut story.facts[by].is_trimmed, true)
                && self.rolled_back.contains(&story.facts[by].origin)
            {
                (0..story.facts.len()).for_each(|index| story.note_if_overtaken(index, by));
            }
        }
    }

    /// Observes one verdict of a commit.
    pub(super) fn decided(
        &mut self,
        site: SiteIndex,
        log: &mut Log,
        submission: &Submission,
        verdict: &Verdict,
    ) {
        match (verdict, &submission.replicated, submission.event()) {
            (Verdict::Store { entry, .. }, None, _) => {
                self.check_readers(site, log, submission);
                self.created(site, log, submission, entry);
            }
            (Verdict::Store { entry, .. }, _, Some((event, _))) if entry.mid.is_some() => {
                self.merged(site, log, submission.conversation, event, entry);
            }
            (Verdict::Store { .. }, ..) => {
                self.stories
                    .entry(submission.conversation)
                    .or_default()
                    .has_baseline = true;
            }
            (Verdict::Known(entry), None, _)
                if entry.client_id.is_some_and(|id| Some(id) != submission.client_id) =>
            {
                self.violate("D1", format!("{site} acknowledged {submission:?} as {entry:?}"));
            }
            (Verdict::Refuse(Refusal::MissingDependency | Refusal::AlreadyReplicated), None, _) => {
                self.violate(
                    "D1",
                    format!("{site} made {submission:?} depend on another data centre"),
                );
            }
            _ => {}
        }
    }

    fn created(&mut self, site: SiteIndex, log: &mut Log, submission: &Submission, entry: &Entry) {
        let story = self.stories.entry(submission.conversation).or_default();
        let past = log.witness.0.clone();
        let target = submission.operation.target();
        let mut targets = past.iter().map(|index| &story.facts[*index]);
        let fact = Fact {
            event: identity(entry),
            origin: site,
            created_at: self.now,
            tag: submission.client_id.unwrap_or_default(),
            operation: submission.operation,
            sender: submission.sender.clone(),
            peer: submission.peer.clone(),
            target: targets
                .rfind(|fact| Some(fact.event.mid) == target)
                .map(|fact| fact.tag),
            audience: audience(log, entry.seq),
            is_trimmed: false,
            past,
        };
        let is_late = |index: &FactIndex| story.facts[*index].event.mid >= fact.event.mid;
        let is_out_of_order = fact.past.iter().any(is_late);
        story
            .audiences
            .entry(fact.tag)
            .or_default()
            .push(fact.audience.clone());
        if let Some(lost) = story.indexes.insert(fact.event, story.facts.len()) {
            story.overtaken.extend([lost, story.facts.len()]);
        }
        log.witness.0.insert(story.facts.len());
        story.facts.push(fact);
        let index = story.facts.len() - 1;
        (0..index).for_each(|by| story.note_if_overtaken(index, by));
        if is_out_of_order {
            self.violate(
                "D2",
                format!("{site} sorts {entry:?} before one of its predecessors"),
            );
        }
    }

    fn merged(
        &mut self,
        site: SiteIndex,
        log: &mut Log,
        conversation: ConversationId,
        event: EventRef,
        entry: &Entry,
    ) {
        let story = self.stories.entry(conversation).or_default();
        let Some(index) = story.indexes.get(&event).copied() else {
            return self.violate(
                "D3",
                format!("{site} stored {event:?}, which no data centre created"),
            );
        };
        let fact = &story.facts[index];
        let stored = &log.witness.0;
        let missing = fact
            .past
            .difference(stored)
            .find(|index| !story.has_expired(**index));
        let missing = missing.map(|index| story.facts[*index].event);
        let shown_to = audience(log, entry.seq);
        let is_concurrent = |account: &AccountId| {
            let mut others = story
                .facts
                .iter()
                .enumerate()
                .filter(|(other, _)| !fact.past.contains(other));
            self.deleted.contains_key(account)
                || others.any(|(_, other)| other.changes_membership_of(account))
        };
        let is_comparable = fact.is_message() && !story.facts.iter().any(|fact| fact.is_trimmed);
        let wronged = shown_to
            .symmetric_difference(&fact.audience)
            .find(|one| is_comparable && !is_concurrent(one));
        let wronged = wronged.cloned();
        self.crossings.push(Crossing {
            from: fact.origin,
            to: site,
            took: self.now - fact.created_at,
        });
        story.audiences.entry(fact.tag).or_default().push(shown_to);
        if !log.witness.0.insert(index) {
            self.violate("D3", format!("{site} stored {event:?} twice"));
        }
        if let Some(missing) = missing {
            self.violate("D2", format!("{site} stored {event:?} before {missing:?}"));
        }
        if let Some(account) = wronged {
            self.violate(
                "D4",
                format!("{site} and the origin of {event:?} differ in showing it to {account}"),
            );
        }
    }

    /// Observes that a data centre no longer owes its log up to a sequence number.
    pub(super) fn settled(
        &mut self,
        (site, own): (SiteIndex, &Database),
        (peer, theirs): (SiteIndex, &Database),
        conversation: ConversationId,
        through: Seq,
    ) {
        let needs_sweep = |site| self.rolled_back.contains(site) || self.joiners.contains(site);
        let (Some(log), Some(story)) = (own.logs.get(&conversation), self.stories.get(&conversation)) else {
            return;
        };
        if needs_sweep(&site) || needs_sweep(&peer) {
            return;
        }
        let stored = theirs.logs.get(&conversation).map(|log| &log.witness.0);
        let is_lacking = |event: &EventRef| {
            let index = story.indexes.get(event);
            index.is_some_and(|index| {
                !stored.is_some_and(|stored| stored.contains(index)) && !story.has_expired(*index)
            })
        };
        if let Some(event) = log
            .records
            .range(..=through)
            .map(|(_, record)| record.event())
            .find(is_lacking)
        {
            self.violate(
                "D3",
                format!("{site} no longer owes {event:?}, which {peer} lacks"),
            );
        }
    }

    /// Observes that a client has confirmed messages.
    pub(super) fn confirmed(&mut self, (conversation, account): &CursorId, entries: &[&Entry]) {
        let confirmed = &mut self.stories.entry(*conversation).or_default().confirmed;
        confirmed.extend(entries.iter().map(|entry| (account.clone(), tag(entry))));
    }

    /// Observes that a foreign cursor has passed messages.
    pub(super) fn skipped(
        &mut self,
        site: SiteIndex,
        (conversation, account): &CursorId,
        entries: &[&Entry],
    ) {
        let story = self.stories.entry(*conversation).or_default();
        let was_hidden = |tag: Tag| {
            let mut copies = story.facts.iter().enumerate().filter(|(_, fact)| fact.tag == tag);
            let mut audiences = story.audiences.get(&tag).into_iter().flatten();
            let is_gone = |(index, fact): (FactIndex, &Fact)| {
                let was_outside =
                    fact.operation != Operation::Message && audiences.any(|shown| !shown.contains(account));
                was_outside
                    || story.has_expired(index)
                    || self.deleted.get(&fact.sender) == Some(&SentMessages::Erased)
            };
            story.is_erased(tag) || copies.any(is_gone)
        };
        let mut tags = entries.iter().map(|entry| tag(entry));
        if let Some(tag) =
            tags.find(|tag| !story.confirmed.contains(&(account.clone(), *tag)) && !was_hidden(*tag))
        {
            self.violate(
                "D5",
                format!("{site} skipped message {tag} of {conversation} for {account}"),
            );
        }
    }
}

fn audience(log: &Log, seq: Seq) -> BTreeSet<AccountId> {
    log.members
        .keys()
        .filter(|account| log.shows(account, seq))
        .cloned()
        .collect()
}

/// Reads a message's tag from its body.
fn tag(entry: &Entry) -> Tag {
    entry.body[..].try_into().map_or(0, Tag::from_be_bytes)
}
