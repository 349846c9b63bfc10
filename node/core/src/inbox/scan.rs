//! Finds a conversation's preview and unread count by reading back from its newest message.
//!
//! No counter is stored, because that would take a write per member for every message.
//!
//! Data centres order concurrent events differently in their logs. The results therefore depend only on
//! `mid`s, dependencies and the member state, and a scan ends only where the log's heads show that no earlier
//! event can change them. The exception is a room's hidden history, whose [`Windows`] are positions in the
//! local log.

use std::collections::{BTreeMap, BTreeSet};

use super::Mention;
use crate::conversation::import::{Runs, Unread};
use crate::conversation::{Entry, EventRef, MemberState, QuietRuns, Window, Windows};
use crate::id::{AccountId, Mid, Seq};

/// Unread counts stop here.
pub const MAX_UNREAD: u32 = 100;

/// Returns whether a message mentions an account. This crate does not know the format of bodies.
pub type Mentions = fn(&Entry, &AccountId) -> bool;

/// A scan of one conversation. The caller reads each [`Self::range`] and passes its messages to
/// [`Self::visit`], newest first. A replicated conversation's events come before that, through
/// [`Self::visit_event`].
#[derive(Debug, Clone)]
pub struct Scan {
    viewer: AccountId,
    state: MemberState,
    /// The newest position that has not been read yet.
    until: Seq,
    /// Nothing up to here is visible.
    floor: Seq,
    /// Nothing up to here is unread.
    joined: Mid,
    visible: Vec<Window>,
    quiet: QuietRuns,
    /// The runs of imported messages, once the caller has loaded them.
    imported: Option<Runs>,
    has_met_import: bool,
    /// The newest unread messages, and their mentions of the viewer.
    unread: BTreeMap<EventRef, Option<Mention>>,
    is_mention: Mentions,
    /// Whether a visible message is not among the hidden ones.
    has_unhidden_message: bool,
    /// Whether an earlier event may still put a hidden conversation back on the list.
    may_be_unhidden: bool,
    /// Whether `unread` is final.
    is_counted: bool,
    /// The ancestors of the viewer's messages that are to be visited next. `None` until one of those messages
    /// is found.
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
            joined: Mid(0),
            visible: vec![everything],
            quiet: QuietRuns::default(),
            imported: None,
            has_met_import: false,
            unread: BTreeMap::new(),
            is_mention: |_, _| false,
            has_unhidden_message: false,
            may_be_unhidden: false,
            is_counted: false,
            answered: None,
            preview: None,
            is_finished: false,
        }
    }

    /// Skips a room's runs of joins and leaves and, if the room hides its history, everything outside
    /// `windows`. Only messages since the viewer's last join can be unread.
    #[must_use]
    pub fn in_room(mut self, quiet: QuietRuns, windows: &Windows, hides_history: bool) -> Self {
        self.quiet = quiet;
        self.joined = windows
            .as_slice()
            .last()
            .map_or(Mid(0), |window| window.after.into());
        if hides_history {
            self.floor = self.floor.max(windows.floor());
            self.visible = windows.as_slice().to_vec();
        }
        self
    }

    /// Names the event of the viewer's last join, if it was one. Only messages with a higher `mid` can then
    /// be unread, wherever they are in the local log. Call it after [`Self::in_room`].
    #[must_use]
    pub fn joined_at(mut self, join: Option<Mid>) -> Self {
        self.joined = join.unwrap_or(self.joined);
        self
    }

    /// Also finds the unread messages that mention the viewer.
    #[must_use]
    pub fn with_mentions(mut self, is_mention: Mentions) -> Self {
        self.is_mention = is_mention;
        self
    }

    /// Returns whether it has met an imported message, so that [`Self::skip_imported`] would save reads.
    #[must_use]
    pub fn needs_imported(&self) -> bool {
        self.has_met_import && self.imported.is_none()
    }

    /// Skips the imported messages that count as read.
    pub fn skip_imported(&mut self, runs: Runs) {
        self.imported = Some(runs);
    }

    /// Returns a member's state with its read position moved over the imported messages that count as read.
    #[must_use]
    pub fn with_imported(&self, state: MemberState) -> MemberState {
        let Some(runs) = &self.imported else {
            return state;
        };
        let read = runs.skip_forward(Seq(state.read.0), state.unread_import).into();
        MemberState { read, ..state }
    }

    /// Returns the last position that is certainly not visible.
    #[must_use]
    pub fn floor(&self) -> Seq {
        self.floor
    }

    /// Returns the position up to which everything is read, unless it has arrived late.
    #[must_use]
    pub fn read_until(&self) -> Mid {
        self.joined.max(self.state.read)
    }

    /// Returns the next `(after, until]` of at most `width` positions, or `None` if no older entry matters.
    #[must_use]
    pub fn range(&self, width: u64) -> Option<(Seq, Seq)> {
        let floor = match self.preview {
            Some(_) => self.floor.max(Seq(self.read_until().0)),
            None => self.floor,
        };
        let newest = match (&self.imported, self.preview) {
            (Some(runs), Some(_)) => runs.skip_back(self.until, self.state.unread_import),
            _ => self.until,
        };
        let within = |window: &Window| {
            let until = self.quiet.before(window.until.unwrap_or(newest).min(newest));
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
        let is_inside = entry.seq > self.floor && self.visible.iter().any(shows);
        let is_message = entry.kind.is_message() && entry.is_for(&self.viewer);
        is_message && is_inside && !self.state.cleared.contains(entry.mid())
    }

    fn count(&mut self, entry: &Entry) {
        if !entry.notifies(&self.viewer) {
            return;
        }
        let mid = entry.mid();
        let id = entry.key;
        let mention = (self.is_mention)(entry, &self.viewer).then(|| Mention::new(entry, mid));
        self.unread.insert(EventRef { mid, id }, mention);
        if self.unread() > MAX_UNREAD {
            self.unread.pop_first();
        }
    }

    /// Returns whether a message is read without having been answered. If so, its ancestors are too.
    #[must_use]
    pub fn is_marked(&self, mid: Mid) -> bool {
        mid <= self.joined || self.state.has_read(mid) || self.state.cleared.contains(mid)
    }

    /// Counts the next entry. Returns whether it is the preview.
    pub fn visit(&mut self, entry: &Entry) -> bool {
        // An event that arrived late can sort before invisible ones.
        let is_past = entry.seq <= self.floor || self.state.cleared.contains(entry.mid());
        self.is_finished |= is_past && entry.mid.is_none();
        if self.is_finished || !self.shows(entry) {
            return false;
        }
        let is_own = entry.sender == self.viewer;
        let is_imported = entry.is_imported();
        // An imported message was written elsewhere, so it answers none of the messages here.
        let is_answered = (is_own && !is_imported) || self.answered.is_some();
        self.is_counted |= is_answered || self.is_marked(entry.mid());
        let may_be_unread = !is_imported || self.visit_imported(entry.seq);
        if !self.is_counted && !is_own && may_be_unread {
            self.count(entry);
        }
        self.is_finished = self.is_counted || self.unread() == MAX_UNREAD;
        self.offer(entry)
    }

    /// Returns whether the import has marked a message as unread; see [`Runs::unread`].
    fn visit_imported(&mut self, seq: Seq) -> bool {
        self.has_met_import = true;
        if seq > self.state.unread_import.until {
            self.state.unread_import = Unread::default();
        }
        self.state.unread_import.contains(seq)
    }

    fn offer(&mut self, entry: &Entry) -> bool {
        let is_preview = Some(entry.mid()) > self.preview;
        self.preview = self.preview.max(Some(entry.mid()));
        self.has_unhidden_message |= !self.state.hidden.contains(entry.mid());
        is_preview
    }

    /// Counts the next older event of the local log, with its message if history lists one under it. Returns
    /// whether that is the preview so far. Events without a message may be left out unless
    /// [`Self::follows_ancestors`].
    ///
    /// A viewer's message marks only its ancestors as read, because the viewer had not received the
    /// concurrent messages.
    pub fn visit_event(&mut self, logged: &LoggedEvent, message: Option<&Entry>) -> bool {
        let message = message.filter(|entry| self.shows(entry));
        if !self.is_counted {
            self.count_event(logged, message);
        }
        let is_preview = message.is_some_and(|entry| self.offer(entry));
        let MemberState { cleared, hidden, .. } = self.state;
        let mut heads = logged.heads.iter().filter(|head| !cleared.contains(head.mid));
        self.may_be_unhidden = self.is_hidden() && heads.clone().any(|head| !hidden.contains(head.mid));
        self.is_finished = !self.needs_events() && heads.all(|head| Some(head.mid) <= self.preview);
        is_preview
    }

    fn count_event(&mut self, logged: &LoggedEvent, message: Option<&Entry>) {
        let event = logged.event;
        let is_answered = self
            .answered
            .as_mut()
            .is_some_and(|answered| answered.remove(&event))
            || message.is_some_and(|entry| entry.sender == self.viewer);
        if is_answered {
            self.answered.get_or_insert_default().extend(&logged.deps);
        }
        if let Some(entry) = message.filter(|_| !is_answered && !self.is_marked(event.mid)) {
            self.count(entry);
        }
        let last_counted = self.unread.keys().next().filter(|_| self.unread() == MAX_UNREAD);
        let adds_nothing = |head: &EventRef| {
            let is_ancestor = self
                .answered
                .as_ref()
                .is_some_and(|answered| answered.contains(head));
            let is_beyond_limit = last_counted.is_some_and(|last| head.mid <= last.mid);
            is_ancestor || (is_answered && *head == event) || self.is_marked(head.mid) || is_beyond_limit
        };
        self.is_counted = logged.heads.iter().all(adds_nothing);
    }

    /// Returns whether [`Self::visit_event`] needs every event.
    #[must_use]
    pub fn follows_ancestors(&self) -> bool {
        !self.is_counted
            && self
                .answered
                .as_ref()
                .is_some_and(|answered| !answered.is_empty())
    }

    /// Returns whether earlier events can change the unread count or [`Self::is_hidden`]. If not, they may
    /// still hold the preview: call [`Self::seek_preview`].
    #[must_use]
    pub fn needs_events(&self) -> bool {
        !self.is_counted || self.may_be_unhidden
    }

    /// Ends the count. Unless the scan is finished, the next visible message passed to [`Self::visit`] is the
    /// preview.
    pub fn seek_preview(&mut self) {
        self.is_counted = true;
        self.preview = None;
    }

    /// Returns whether an unread message sorts before the read position, or may do so among those that were
    /// not counted.
    #[must_use]
    pub fn may_have_late_message(&self) -> bool {
        let oldest = self.unread.keys().next();
        self.unread() == MAX_UNREAD || oldest.is_some_and(|oldest| oldest.mid <= self.state.read)
    }

    /// Returns whether a visited entry has settled the result.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns the number of messages from others since the viewer's join that it has neither read nor
    /// answered.
    #[must_use]
    pub fn unread(&self) -> u32 {
        self.unread.len() as u32
    }

    /// Returns the oldest of the counted unread messages.
    #[must_use]
    pub fn first_unread(&self) -> Option<EventRef> {
        self.unread.keys().next().copied()
    }

    /// Returns the mentions of the viewer in the counted unread messages.
    pub fn unread_mentions(&self) -> impl Iterator<Item = &Mention> {
        self.unread.values().flatten()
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
            prop_assert_eq!((scan.unread_mentions().count() as u32, scan.is_hidden()), (mentions, is_hidden));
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
