//! Reads the next entries of a conversation that are visible to an account.
//!
//! They may follow thousands of invisible ones, such as cleared messages or the joins of other members. A
//! session would fetch those a few at a time while its client waits for the end of its offline messages. So
//! they are passed over here: by the database if it can recognise them, or else in pages of growing size.

mod gap;

use crate::session::Envelope;
use tim_core::conversation::import::Unread;
use tim_core::conversation::{Entry, EntryKind, QuietRuns, RoomMember, Shown, Standing, Windows};
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, Seq};
use tim_store::{
    Database, EntriesAfter, Position, StandingQuery, StoreError, annotation, import, live, load, message,
    room, skip,
};

/// Up to this many entries before the head are all read. That costs no more than a query for the invisible
/// runs among them.
const READ_ALL_MAX: u64 = 64;
/// The total size of the bodies in one page.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// Entries in one page.
const PAGE_ENTRIES_MAX: u32 = 500;
/// Pages in one read, about 5,000 entries. The limit lets other requests use the database.
const PAGES_MAX: usize = 16;
/// For the same reason, a read ends once it has passed over this many entries.
const PASSED_OVER_MAX: u64 = 16_000;
/// This many invisible entries before the first visible one are returned anyway. They may include a message
/// of the account that was revoked before it was acknowledged, which its session must learn.
const UNSHOWN_KEPT: usize = 64;

/// An account's position in a conversation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a> {
    pub(super) conversation: &'a ConversationId,
    pub(super) epoch: Epoch,
    pub(super) account: &'a AccountId,
    pub(super) position: &'a Position,
}

/// The result of a read.
#[derive(Debug)]
pub(super) struct Next {
    /// No entry up to this one is visible to the account.
    pub(super) nothing_until: Seq,
    /// The entries after `nothing_until`, in order. Empty only if none was found.
    pub(super) entries: Vec<Entry>,
}

impl Reader<'_> {
    /// Returns the entry after which [`Self::read`] begins and the length of its first page, if both follow
    /// from the position.
    pub(super) fn first_page(&self, from: Seq, limit: u32) -> Option<(Seq, u64)> {
        let shown = self.shown_behind(from, &QuietRuns::default());
        let count = shown
            .until
            .min(self.position.head)
            .0
            .saturating_sub(shown.after.0);
        (count > 0 && !self.needs_quiet_runs(from)).then_some((shown.after, count.min(limit.into())))
    }

    /// Returns the next entries after `from`, of which at most `limit` are visible to the account.
    /// `prefetched` is a prefix of [`Self::first_page`], and saves a query unless it is empty.
    pub(super) async fn read(
        &self,
        database: &Database,
        from: Seq,
        limit: u32,
        prefetched: Vec<Entry>,
    ) -> Result<Next, StoreError> {
        let quiet = self.quiet_runs(database, from).await?;
        let mut shown = self.shown_behind(from, &quiet);
        let mut next = Next {
            nothing_until: shown.after,
            entries: Vec::new(),
        };
        if shown.until <= shown.after {
            return Ok(next);
        }
        next.entries = if prefetched.is_empty() {
            self.page(database, shown, limit).await?
        } else {
            self.visible(database, shown, prefetched).await?
        };
        if let Some(end) = self.end_of_import(database, &next.entries).await? {
            shown = self.shown_behind(end.min(shown.until), &quiet);
            next.nothing_until = shown.after;
            next.entries = Box::pin(self.page(database, shown, limit)).await?;
        }
        let is_gap = match next.entries.first() {
            Some(first) => first.seq > shown.after.next(),
            None => self.position.head > shown.after,
        };
        if is_gap {
            // Only retention may explain a gap at the start. Skipping any other gap would lose messages.
            let trimmed = message::trimmed_up_to(database, self.epoch, self.conversation).await?;
            let nothing_until = shown.after.max(trimmed.min(shown.until));
            next.entries.retain(|entry| entry.seq > nothing_until);
            next.nothing_until = nothing_until;
        }
        self.read_on(database, &quiet, &mut next, limit).await?;
        let is_shown = |place: &usize| next.entries[*place].shown_to(self.account);
        let beyond = (0..next.entries.len()).filter(is_shown).nth(limit as usize);
        next.entries.truncate(beyond.unwrap_or(next.entries.len()));
        Ok(next)
    }

    /// Returns where the imported messages that count as read end, if `entries` hold nothing else and more of
    /// them follow.
    async fn end_of_import(&self, database: &Database, entries: &[Entry]) -> Result<Option<Seq>, StoreError> {
        let is_read = |entry: &Entry| entry.is_imported() && !entry.shown_to(self.account);
        let last = entries.last().map(|entry| entry.seq);
        let Some(last) = last.filter(|last| *last < self.position.head && entries.iter().all(is_read)) else {
            return Ok(None);
        };
        let runs = import::runs(database, self.epoch, self.conversation).await?;
        let end = runs.skip_forward(last, self.position.unread_import);
        Ok(Some(end.min(self.position.head)).filter(|end| *end > last))
    }

    /// Replaces imported messages with tombstones, except those of other accounts that the import has marked
    /// as unread.
    async fn erase_imported(&self, database: &Database, entries: &mut [Entry]) -> Result<(), StoreError> {
        let mut unread = self.position.unread_import;
        if unread != Unread::default() && entries.iter().any(Entry::is_imported) {
            let runs = import::runs(database, self.epoch, self.conversation).await?;
            unread = runs.unread(unread);
        }
        for entry in entries {
            if entry.is_imported() && (!unread.contains(entry.seq) || entry.sender == *self.account) {
                *entry = entry.erased();
            }
        }
        Ok(())
    }

    /// Reads more pages while none of the entries is visible to the account.
    async fn read_on(
        &self,
        database: &Database,
        quiet: &QuietRuns,
        next: &mut Next,
        limit: u32,
    ) -> Result<(), StoreError> {
        let start = next.nothing_until;
        let mut page_entries = limit;
        for _ in 1..PAGES_MAX {
            let Some(last) = self.last_unshown(next) else {
                break;
            };
            let shown = self.shown_behind(last, quiet);
            // A run that can be skipped unread is left to the next read.
            if shown.after > last || last >= shown.until.min(self.position.head) {
                break;
            }
            if last.0 - start.0 >= PASSED_OVER_MAX {
                break;
            }
            if let Some(after_run) = self.skip_run(database, shown, limit).await? {
                *next = after_run;
                continue;
            }
            page_entries = page_entries.saturating_mul(2).min(PAGE_ENTRIES_MAX);
            let page = self.page(database, shown, page_entries).await?;
            if page.is_empty() {
                break;
            }
            let passed_over = next.entries.len().saturating_sub(UNSHOWN_KEPT);
            if let Some(passed_over) = next.entries.drain(..passed_over).next_back() {
                next.nothing_until = passed_over.seq;
            }
            next.entries.extend(page);
        }
        Ok(())
    }

    /// Returns the page at the end of the invisible entries with which `shown` begins, unless they are few.
    #[crate::boxed]
    async fn skip_run(
        &self,
        database: &Database,
        shown: Shown,
        limit: u32,
    ) -> Result<Option<Next>, StoreError> {
        let kept = UNSHOWN_KEPT as u32;
        let remaining = shown.until.min(self.position.head).0 - shown.after.0;
        if remaining <= READ_ALL_MAX + u64::from(kept) {
            return Ok(None);
        }
        let end = skip::end_of_run(
            database,
            self.epoch,
            self.conversation,
            self.position,
            shown.after,
        )
        .await?;
        let after = Seq(end.0.saturating_sub(kept.into()));
        if after <= shown.after {
            return Ok(None);
        }
        let rest = Shown { after, ..shown };
        let entries = self.page(database, rest, limit.saturating_add(kept)).await?;
        Ok((!entries.is_empty()).then_some(Next {
            nothing_until: after,
            entries,
        }))
    }

    /// Erases join requests that have been decided. Otherwise each device class of a manager would be
    /// prompted to admit an existing member.
    async fn erase_answered(&self, database: &Database, entries: &mut [Entry]) -> Result<(), StoreError> {
        let is_application =
            |entry: &&mut Entry| entry.kind == EntryKind::RoomApplied && entry.shown_to(self.account);
        let applications: Vec<&mut Entry> = entries.iter_mut().filter(is_application).collect();
        if applications.is_empty() {
            return Ok(());
        }
        let queries: Vec<StandingQuery> = applications
            .iter()
            .map(|entry| StandingQuery {
                conversation: *self.conversation,
                epoch: self.epoch,
                account: entry.sender.clone(),
            })
            .collect();
        let standings = room::standings(database, &queries).await?;
        for (entry, found) in applications.into_iter().zip(standings) {
            let waits = |row: Option<RoomMember>| row.is_some_and(|row| row.standing == Standing::APPLIED);
            // If the standing is unknown, the request is delivered.
            if !found.map_or(true, waits) {
                *entry = entry.erased();
            }
        }
        Ok(())
    }

    /// Withholds from a former member the messages that were edited after it had left, because they hold the
    /// new content.
    async fn erase_edited_later(
        &self,
        database: &Database,
        entries: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        let has_left =
            |windows: &&Windows| windows.as_slice().last().is_some_and(|last| last.until.is_some());
        let Some(windows) = self.position.windows.as_ref().filter(has_left) else {
            return Ok(());
        };
        let places = entries
            .iter()
            .map(|entry| ((*self.conversation, entry.seq), self.epoch));
        let found = annotation::read(database, &Vec::from_iter(places), PAGE_BYTES_MAX).await?;
        let found: Vec<_> = found.into_iter().map_while(|annotated| annotated.ok()?).collect();
        entries.truncate(found.len());
        for (entry, annotated) in entries.iter_mut().zip(found) {
            if annotated
                .annotations
                .latest_edit()
                .is_some_and(|edit| !windows.contains(edit))
            {
                *entry = entry.erased();
            }
        }
        Ok(())
    }

    /// Returns the last entry's position if all entries are invisible to the account and there is no gap.
    fn last_unshown(&self, next: &Next) -> Option<Seq> {
        let last = next.entries.last()?.seq;
        let is_whole = last.0 == next.nothing_until.0 + next.entries.len() as u64;
        let is_shown = next.entries.iter().any(|entry| entry.shown_to(self.account));
        (is_whole && !is_shown).then_some(last)
    }

    async fn page(&self, database: &Database, shown: Shown, limit: u32) -> Result<Vec<Entry>, StoreError> {
        let width = shown.until.0.saturating_sub(shown.after.0);
        let query = EntriesAfter {
            conversation: *self.conversation,
            epoch: self.epoch,
            after: shown.after,
            limit: limit.min(u32::try_from(width).unwrap_or(u32::MAX)),
            max_bytes: PAGE_BYTES_MAX,
        };
        let entries = load::entries_after(database, query).await?;
        self.visible(database, shown, entries).await
    }

    /// Removes from stored entries everything that the account must not see.
    async fn visible(
        &self,
        database: &Database,
        shown: Shown,
        mut entries: Vec<Entry>,
    ) -> Result<Vec<Entry>, StoreError> {
        entries.retain(|entry| entry.seq <= shown.until);
        self.erase_cleared(&mut entries);
        self.erase_imported(database, &mut entries).await?;
        self.erase_answered(database, &mut entries).await?;
        self.erase_edited_later(database, &mut entries).await?;
        self.erase_if_cancelled(database, &mut entries).await?;
        Ok(entries)
    }

    /// Replaces the messages that the account has cleared with tombstones, and likewise their edits and
    /// reactions.
    fn erase_cleared(&self, entries: &mut [Entry]) {
        let Some(cleared) = &self.position.cleared else {
            return;
        };
        for entry in entries {
            let message = match entry.kind {
                kind if kind.is_message() => Some(entry.mid()),
                kind if kind.is_extension() => {
                    let annotation = Envelope::open(&entry.body).and_then(Envelope::message);
                    annotation
                        .ok()
                        .and_then(|one| one.mid)
                        .map(|mid| Mid(mid.cast_unsigned()))
                }
                _ => None,
            };
            if message.is_some_and(|mid| cleared.contains(mid)) {
                *entry = entry.erased();
            }
        }
    }

    /// Replaces the messages of a cancelled room with tombstones.
    async fn erase_if_cancelled(&self, database: &Database, entries: &mut [Entry]) -> Result<(), StoreError> {
        let mut windows = self.position.windows.iter().flat_map(Windows::as_slice);
        let is_member = windows.any(|window| window.until.is_none());
        // Only a concurrent join in another data centre or cluster leaves a member in a cancelled room.
        let is_alone = database.topology().is_none() && !database.is_federated();
        if (is_member && is_alone) || !entries.iter().any(|entry| entry.kind.ends_with_room()) {
            return Ok(());
        }
        if live::is_cancelled_room(database, self.epoch, self.conversation).await? {
            for entry in entries.iter_mut().filter(|entry| entry.kind.ends_with_room()) {
                *entry = entry.erased();
            }
        }
        Ok(())
    }

    /// Returns the runs of a room's entries that can be skipped unread.
    async fn quiet_runs(&self, database: &Database, from: Seq) -> Result<QuietRuns, StoreError> {
        if !self.needs_quiet_runs(from) {
            return Ok(QuietRuns::default());
        }
        room::quiet_runs(database, self.conversation, self.epoch, self.account).await
    }

    fn needs_quiet_runs(&self, from: Seq) -> bool {
        self.position.windows.is_some() && self.position.head.0.saturating_sub(from.0) > READ_ALL_MAX
    }

    fn shown_behind(&self, from: Seq, quiet: &QuietRuns) -> Shown {
        match &self.position.windows {
            Some(windows) => Shown::in_room(from, windows, quiet, self.position.room_head),
            None => Shown::all_behind(from.max(self.position.hidden_until)),
        }
    }
}

#[cfg(test)]
mod tests;
