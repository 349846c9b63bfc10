//! Finds a conversation's preview and unread count by reading back from its newest message.
//!
//! No counter is stored, because that would take a write per member for every message.

use std::collections::BTreeSet;

use crate::conversation::{Entry, EventRef, MemberState, QuietRuns, Window, Windows};
use crate::id::{AccountId, Mid, Seq};

/// Unread counts stop here.
pub const MAX_UNREAD: u32 = 100;

/// Returns whether a message mentions an account. This crate does not know the format of bodies.
pub type Mentions = fn(&Entry, &AccountId) -> bool;

/// A scan of one conversation. The caller reads each [`Self::range`] and passes its messages to [`Self::visit`], newest first.
/// A replicated conversation's events come before that, through [`Self::visit_event`].
#[derive(Debug, Clone)]
pub struct Scan {
    viewer: AccountId,
    state: MemberState,
    /// The newest position that has not been read yet.
    until: Seq,
    /// Nothing up to here is visible.
    floor: Seq,
    /// Nothing up to here is unread.
    joined: Seq,
    visible: Vec<Window>,
    quiet: QuietRuns,
    unread: u32,
    is_mention: Mentions,
    mentions: u32,
    /// Whether a visible message is not among the hidden ones.
    has_unhidden_message: bool,
    /// Whether `unread` is final.
    is_counted: bool,
    /// Whether an unread message sorts before the read position.
    has_late_message: bool,
    /// The ancestors of the viewer's messages that are to be visited next. `None` until one of those messages is found.
    answered: Option<BTreeSet<EventRef>>,
    /// The highest `mid` among the visited messages.
    preview: Option<Mid>,
    is_finished: bool,
}

/// An event in the local log.
#[derive(Debug, Clone)]
pub struct LoggedEvent {
    pub event: EventRef,
    pub deps: Vec<EventRef>,
    /// The log's heads after it.
    pub heads: Vec<EventRef>,
    /// The position in the log.
    pub seq: Seq,
}

impl Scan {
    /// Starts at `head`. Retention has removed the entries up to `trimmed`.
    #[must_use]
    pub fn new(viewer: AccountId, state: MemberState, trimmed: Seq, head: Seq) -> Self {
        let everything = Window {
            after: Seq(0),
            until: None,
        };
        Self {
            viewer,
            state,
            until: head,
            floor: trimmed,
            joined: Seq(0),
            visible: vec![everything],
            quiet: QuietRuns::default(),
            unread: 0,
            is_mention: |_, _| false,
            mentions: 0,
            has_unhidden_message: false,
            is_counted: false,
            has_late_message: false,
            answered: None,
            preview: None,
            is_finished: false,
        }
    }

    /// Skips a room's runs of joins and leaves and, if the room hides its history, everything outside `windows`. Only messages
    /// since the viewer's last join can be unread.
    #[must_use]
    pub fn in_room(mut self, quiet: QuietRuns, windows: &Windows, hides_history: bool) -> Self {
        self.quiet = quiet;
        self.joined = windows.as_slice().last().map_or(Seq(0), |window| window.after);
        if hides_history {
            self.floor = self.floor.max(windows.floor());
            self.visible = windows.as_slice().to_vec();
        }
        self
    }

    /// Also counts the unread messages that mention the viewer.
    #[must_use]
    pub fn with_mentions(mut self, is_mention: Mentions) -> Self {
        self.is_mention = is_mention;
        self
    }

    /// Returns the last position that is certainly not visible.
    #[must_use]
    pub fn floor(&self) -> Seq {
        self.floor
    }

    /// Returns the next `(after, until]` of at most `width` positions, or `None` if no older entry matters.
    #[must_use]
    pub fn range(&self, width: u64) -> Option<(Seq, Seq)> {
        let floor = match self.preview {
            Some(_) => self.floor.max(self.joined).max(Seq(self.state.read.0)),
            None => self.floor,
        };
        let within = |window: &Window| {
            let until = self
                .quiet
                .before(window.until.unwrap_or(self.until).min(self.until));
            let after = Seq(until.0.saturating_sub(width)).max(window.after).max(floor);
            (after < until).then_some((after, until))
        };
        self.visible
            .iter()
            .rev()
            .find_map(within)
            .filter(|_| !self.is_finished)
    }

    /// Makes the next range end at `until` or before it.
    pub fn resume_at(&mut self, until: Seq) {
        self.until = until;
    }

    fn shows(&self, entry: &Entry) -> bool {
        let shows =
            |window: &Window| window.after < entry.seq && window.until.is_none_or(|until| entry.seq <= until);
        entry.kind.is_message() && self.visible.iter().any(shows) && !self.state.cleared.contains(entry.mid())
    }

    fn count(&mut self, entry: &Entry) {
        self.unread += 1;
        self.mentions += u32::from((self.is_mention)(entry, &self.viewer));
    }

    /// Counts the next entry. Returns whether it is the preview.
    pub fn visit(&mut self, entry: &Entry) -> bool {
        // An event that arrived late can sort before cleared ones.
        let is_cleared = entry.mid.is_none() && self.state.cleared.contains(entry.mid());
        self.is_finished |= entry.seq <= self.floor || is_cleared;
        if self.is_finished || !self.shows(entry) {
            return false;
        }
        let is_answered = entry.sender == self.viewer || self.answered.is_some();
        self.is_counted |= is_answered || entry.seq <= self.joined || self.state.has_read(entry.mid());
        if !self.is_counted {
            self.count(entry);
        }
        self.is_finished = self.is_counted || self.unread == MAX_UNREAD;
        self.offer(entry)
    }

    fn offer(&mut self, entry: &Entry) -> bool {
        let is_preview = Some(entry.mid()) > self.preview;
        self.preview = self.preview.max(Some(entry.mid()));
        self.has_unhidden_message |= !self.state.hidden.contains(entry.mid());
        is_preview
    }

    /// Counts the next older event of the local log, with its message if history lists one under it. Returns whether that is the
    /// preview so far. Events without a message may be left out unless [`Self::follows_ancestors`].
    ///
    /// A viewer's message marks only its ancestors as read, because the viewer had not received the concurrent messages.
    pub fn visit_event(&mut self, logged: &LoggedEvent, message: Option<&Entry>) -> bool {
        let (event, message) = (logged.event, message.filter(|entry| self.shows(entry)));
        let is_answered = self
            .answered
            .as_mut()
            .is_some_and(|answered| answered.remove(&event))
            || message.is_some_and(|entry| entry.sender == self.viewer);
        if is_answered {
            self.answered.get_or_insert_default().extend(&logged.deps);
        }
        let is_read = |one: &EventRef| {
            let is_ancestor = self
                .answered
                .as_ref()
                .is_some_and(|answered| answered.contains(one));
            let is_marked = self.state.has_read(one.mid) || self.state.cleared.contains(one.mid);
            is_ancestor || (is_answered && *one == event) || is_marked
        };
        let unread = message.filter(|entry| entry.seq > self.joined && !is_read(&event));
        let is_rest_read = logged.seq <= self.joined || logged.heads.iter().all(is_read);
        if let Some(entry) = unread {
            self.count(entry);
            self.has_late_message |= event.mid <= self.state.read;
        }
        self.is_counted = self.unread == MAX_UNREAD || is_rest_read;
        let is_preview = message.is_some_and(|entry| self.offer(entry));
        let is_settled =
            |head: &EventRef| Some(head.mid) <= self.preview || self.state.cleared.contains(head.mid);
        self.is_finished = self.is_counted && logged.heads.iter().all(is_settled);
        is_preview
    }

    /// Returns whether [`Self::visit_event`] needs every event.
    #[must_use]
    pub fn follows_ancestors(&self) -> bool {
        self.answered
            .as_ref()
            .is_some_and(|answered| !answered.is_empty())
    }

    /// Returns whether the unread count is final. The preview may not be: call [`Self::seek_preview`].
    #[must_use]
    pub fn is_counted(&self) -> bool {
        self.is_counted
    }

    /// Ends the count. Unless the scan is finished, the next visible message passed to [`Self::visit`] is the preview.
    pub fn seek_preview(&mut self) {
        (self.is_counted, self.preview) = (true, None);
    }

    /// Returns whether an unread message sorts before the read position.
    #[must_use]
    pub fn has_late_message(&self) -> bool {
        self.has_late_message
    }

    /// Returns whether a visited entry has settled the result.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns the number of messages from others since the viewer's join that it has neither read nor answered.
    #[must_use]
    pub fn unread(&self) -> u32 {
        self.unread
    }

    /// Returns how many of the counted unread messages mention the viewer.
    #[must_use]
    pub fn mentions(&self) -> u32 {
        self.mentions
    }

    /// Returns whether the viewer has hidden the conversation, and has had no message since.
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        self.state.hidden_ns > 0 && !self.has_unhidden_message
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::{EntryKind, Prefix, VersionVector};
    use crate::fixture::account;
    use crate::id::{DeviceClass, MessageKey};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn entry(seq: u64, (kind, sender): (EntryKind, &str)) -> Entry {
        Entry {
            seq: Seq(seq),
            mid: None,
            kind,
            key: MessageKey::default(),
            sender: account(sender),
            sender_class: DeviceClass(0),
            client_id: None,
            timestamp_ns: 0,
            audience: Vec::new(),
            body: bytes::Bytes::new(),
        }
    }

    /// Returns the preview and the unread count.
    fn run(scan: &mut Scan, log: &[Entry], width: u64) -> (Option<Seq>, u32) {
        let mut previews = Vec::new();
        while let Some((after, until)) = scan.range(width) {
            assert!(until.0 - after.0 <= width);
            for entry in log[after.0 as usize..until.0 as usize].iter().rev() {
                if scan.visit(entry) {
                    previews.push(entry.seq);
                }
            }
            scan.resume_at(after);
        }
        assert!(previews.len() <= 1);
        (previews.pop(), scan.unread())
    }

    fn content() -> impl Strategy<Value = (EntryKind, &'static str)> {
        prop_oneof![
            10 => Just((EntryKind::RoomMessage, "other")),
            1 => Just((EntryKind::RoomMessage, "me")),
            3 => Just((EntryKind::Tombstone, "other")),
            8 => Just((EntryKind::RoomPassed, "other")),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(13), ..ProptestConfig::default() })]

        #[test]
        fn scan_agrees_with_reading_the_whole_log(
            contents in prop::collection::vec(content(), 0..60),
            edges in prop::collection::btree_set(0..60_u64, 0..6), hides_history: bool,
            read in 0..60_u64, trimmed in 0..20_u64, width in 1..20_u64, cleared in 0..40_u64, hidden in 0..60_u64,
        ) {
            let log: Vec<Entry> = (1..).zip(contents).map(|(seq, content)| entry(seq, content)).collect();
            let mut quiet = QuietRuns::default();
            log.iter().filter(|entry| entry.kind.is_quiet_in_room()).for_each(|entry| quiet.add(entry.seq));
            let mut windows = Windows::default();
            for (index, edge) in edges.iter().enumerate() {
                if index % 2 == 0 { windows.open(Seq(*edge)) } else { windows.close(Seq(*edge)) }
            }
            let is_inside = |seq: u64| !hides_history || edges.range(..seq).count() % 2 == 1;
            let joined = edges.iter().step_by(2).max().copied().unwrap_or(0);
            let is_visible = |entry: &&Entry| entry.kind.is_message() && entry.seq.0 > trimmed.max(cleared) && is_inside(entry.seq.0);
            let messages = || log.iter().rev().filter(is_visible);
            let unread = messages().take_while(|entry| entry.sender != account("me") && entry.seq.0 > read.max(joined));
            let mentions = unread.clone().filter(|entry| entry.seq.0.is_multiple_of(3)).count() as u32;
            let expected = (messages().next().map(|entry| entry.seq), unread.count() as u32);
            let is_hidden = messages().all(|entry| entry.seq.0 <= hidden);

            let [cleared, hidden] = [cleared, hidden].map(|end| Prefix::new(Mid(end), VersionVector::default()));
            let state = MemberState { read: Mid(read), cleared, hidden, hidden_ns: 1, ..MemberState::default() };
            let scan = Scan::new(account("me"), state, Seq(trimmed), Seq(log.len() as u64));
            let scan = scan.in_room(quiet, &windows, hides_history);
            let mut scan = scan.with_mentions(|entry, _| entry.seq.0.is_multiple_of(3));
            prop_assert_eq!(run(&mut scan, &log, width), expected);
            prop_assert_eq!((scan.mentions(), scan.is_hidden()), (mentions, is_hidden));
        }
    }

    #[test]
    fn count_stops_at_the_limit() {
        let log: Vec<Entry> = (1..=150)
            .map(|seq| entry(seq, (EntryKind::Message, "other")))
            .collect();
        let mut scan = Scan::new(account("me"), MemberState::default(), Seq(0), Seq(150));
        assert_eq!(run(&mut scan, &log, 16), (Some(Seq(150)), MAX_UNREAD));
    }
}
