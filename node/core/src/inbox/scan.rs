//! Finds a conversation's preview and unread count by reading back from its newest message.
//!
//! No counter is stored, because that would take a write per member for every message.

use crate::conversation::{Entry, QuietRuns, Window, Windows};
use crate::id::{AccountId, Mid, Seq};

/// Unread counts stop here.
pub const MAX_UNREAD: u32 = 100;

/// A scan of one conversation. The caller reads each [`Self::range`] and passes its messages to [`Self::visit`], newest first.
#[derive(Debug, Clone)]
pub struct Scan {
    viewer: AccountId,
    read: Mid,
    /// The newest position that has not been read yet.
    until: Seq,
    /// Nothing up to here is visible.
    floor: Seq,
    visible: Vec<Window>,
    quiet: QuietRuns,
    unread: u32,
    has_preview: bool,
    is_finished: bool,
}

impl Scan {
    /// Starts at `head`. Retention has removed the entries up to `trimmed`.
    #[must_use]
    pub fn new(viewer: AccountId, read: Mid, trimmed: Seq, head: Seq) -> Self {
        let everything = Window {
            after: Seq(0),
            until: None,
        };
        Self {
            viewer,
            read,
            until: head,
            floor: trimmed,
            visible: vec![everything],
            quiet: QuietRuns::default(),
            unread: 0,
            has_preview: false,
            is_finished: false,
        }
    }

    /// Skips a room's runs of joins and leaves and, if the room hides its history, everything outside `windows`.
    #[must_use]
    pub fn in_room(mut self, quiet: QuietRuns, windows: Option<&Windows>) -> Self {
        self.quiet = quiet;
        if let Some(windows) = windows {
            self.floor = self.floor.max(windows.floor());
            self.visible = windows.as_slice().to_vec();
        }
        self
    }

    /// Returns the next `(after, until]` of at most `width` positions, or `None` if no older entry matters.
    #[must_use]
    pub fn range(&self, width: u64) -> Option<(Seq, Seq)> {
        let floor = match self.has_preview {
            true => self.floor.max(Seq(self.read.0)),
            false => self.floor,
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

    /// Counts the next entry. Returns whether it is the preview.
    pub fn visit(&mut self, entry: &Entry) -> bool {
        self.is_finished |= entry.seq <= self.floor;
        let shows =
            |window: &Window| window.after < entry.seq && window.until.is_none_or(|until| entry.seq <= until);
        if self.is_finished || !entry.kind.is_message() || !self.visible.iter().any(shows) {
            return false;
        }
        let is_unread = entry.sender != self.viewer && entry.mid() > self.read;
        self.unread += u32::from(is_unread);
        self.is_finished = !is_unread || self.unread == MAX_UNREAD;
        !std::mem::replace(&mut self.has_preview, true)
    }

    /// Returns whether a visited entry has settled the result.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Returns the number of messages from others after both the read position and the viewer's last message.
    #[must_use]
    pub fn unread(&self) -> u32 {
        self.unread
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::EntryKind;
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
    fn run(mut scan: Scan, log: &[Entry], width: u64) -> (Option<Seq>, u32) {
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
            edges in prop::option::of(prop::collection::btree_set(0..60_u64, 0..6)),
            read in 0..60_u64, trimmed in 0..20_u64, width in 1..20_u64,
        ) {
            let log: Vec<Entry> = (1..).zip(contents).map(|(seq, content)| entry(seq, content)).collect();
            let mut quiet = QuietRuns::default();
            log.iter().filter(|entry| entry.kind.is_quiet_in_room()).for_each(|entry| quiet.add(entry.seq));
            let mut windows = Windows::default();
            for (index, edge) in edges.iter().flatten().enumerate() {
                if index % 2 == 0 { windows.open(Seq(*edge)) } else { windows.close(Seq(*edge)) }
            }
            let is_inside = |seq: u64| edges.as_ref().is_none_or(|edges| edges.range(..seq).count() % 2 == 1);
            let is_visible = |entry: &&Entry| entry.kind.is_message() && entry.seq.0 > trimmed && is_inside(entry.seq.0);
            let messages = || log.iter().rev().filter(is_visible);
            let unread = messages().take_while(|entry| entry.sender != account("me") && entry.seq.0 > read);
            let expected = (messages().next().map(|entry| entry.seq), unread.count() as u32);

            let scan = Scan::new(account("me"), Mid(read), Seq(trimmed), Seq(log.len() as u64));
            let scan = scan.in_room(quiet, edges.as_ref().map(|_| &windows));
            prop_assert_eq!(run(scan, &log, width), expected);
        }
    }

    #[test]
    fn count_stops_at_the_limit() {
        let log: Vec<Entry> = (1..=150)
            .map(|seq| entry(seq, (EntryKind::Message, "other")))
            .collect();
        let scan = Scan::new(account("me"), Mid(0), Seq(0), Seq(150));
        assert_eq!(run(scan, &log, 16), (Some(Seq(150)), MAX_UNREAD));
    }
}
