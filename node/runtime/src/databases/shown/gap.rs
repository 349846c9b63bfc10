//! Abridges a long backlog for a client that accepts gaps. It leaves out only what the account can read in
//! history.

use super::{PAGE_BYTES_MAX, Reader};
use crate::session::Envelope;
use tim_core::conversation::{Entry, EntryKind, QuietRuns, Windows};
use tim_core::id::Seq;
use tim_store::{Database, EntriesAfter, StoreError, gap};
use tim_wire::extension::message::GAP;
use tim_wire::{Tid, TimMessage};

/// A backlog of up to this many entries is delivered whole. That takes one read, and the client keeps its
/// stored messages.
const WHOLE_MAX: u32 = 256;
/// This many entries follow a gap. Together with the notice, they fill two offline batches.
const NEWEST: u64 = 19;
/// Bounds the rows that one statement scans. A longer backlog has several gaps.
const GAP_MAX: u64 = 100_000;

impl Reader<'_> {
    /// Returns the last entry of the gap after `from`, if the backlog is long enough for one.
    pub(in crate::databases) fn gap_end(&self, from: Seq) -> Option<Seq> {
        let shown = self.shown_behind(from, &QuietRuns::default());
        let head = self.position.head;
        let is_member = shown.until >= head && self.position.windows.as_ref().is_none_or(Windows::is_open);
        let is_long = head.0.saturating_sub(shown.after.0) > u64::from(WHOLE_MAX);
        (is_member && is_long).then(|| Seq((head.0 - NEWEST).min(shown.after.0 + GAP_MAX)))
    }

    /// Returns the entries of an [`Abridged`](tim_core::session::Event::Abridged) event, or `None` if the
    /// backlog needs an ordinary read.
    #[crate::boxed]
    pub(in crate::databases) async fn abridge(
        &self,
        database: &Database,
        from: Seq,
        end: Seq,
    ) -> Result<Option<Vec<Entry>>, StoreError> {
        let shown = self.shown_behind(from, &QuietRuns::default());
        let query = EntriesAfter {
            conversation: *self.conversation,
            epoch: self.epoch,
            after: shown.after,
            limit: WHOLE_MAX,
            max_bytes: PAGE_BYTES_MAX,
        };
        let found = gap::entries_around(database, query, end).await?;
        let mut entries = found.kept;
        for (entry, seq) in found
            .following
            .into_iter()
            .flatten()
            .zip(end.0 + 1..=end.0 + NEWEST)
        {
            if entry.seq.0 == seq {
                entries.push(entry);
            }
        }
        let mut entries = self.visible(database, shown, entries).await?;
        let Some(notice) = found.first_skipped.and_then(notice) else {
            return Ok(None);
        };
        let Some(place) = entries.iter().position(|entry| entry.seq > notice.seq) else {
            return Ok(None);
        };
        entries.insert(place, notice);
        Ok(Some(entries))
    }
}

/// Returns the notice that takes the place of a gap's first entry, with the addresses that name its
/// conversation.
fn notice(first: Entry) -> Option<Entry> {
    let original = Envelope::open(&first.body).and_then(Envelope::message).ok()?;
    let is_room = first.kind.is_of_room();
    let message = TimMessage {
        ms_type: original.ms_type,
        od_type: GAP,
        room_tid: original.room_tid.filter(|_| is_room),
        ..TimMessage::default()
    };
    let (body, _) = Envelope::seal(message, &Tid::of(first.sender.as_str()), original.to_tid, None);
    Some(Entry {
        kind: if is_room {
            EntryKind::RoomApplication
        } else {
            EntryKind::Application
        },
        key: Entry::GAP_KEY,
        // Clients discard a delivery whose ID they have seen.
        client_id: Some((crate::random::number() >> 12).cast_signed()),
        body,
        ..first
    })
}
