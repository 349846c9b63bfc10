//! The shipper's requests to the owed rows. One runs at a time, so that a list never shows a row that was
//! just settled.

use std::collections::BTreeMap;

use super::{Part, Request, Shipper};
use crate::border::shipping::progress::Progress;
use crate::border::shipping::{Effect, Owed, Scan, Settled, Stream};
use crate::id::{ConversationId, Seq};
use crate::time::Moment;

/// A poll's limit is twice the number of live rows in the last poll, plus this.
const SPARE_ROWS: usize = 64;
const ROWS_PER_EXTRA_MS: usize = 20;
const IDLE_AFTER_MS: u64 = 1_000;
/// A shipper that does not poll lists the rows after this long, in case it has missed some.
const RECHECK_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Poll,
    Settle,
    Scan,
}

#[derive(Debug)]
pub(super) struct Rows {
    pub(super) is_busy: bool,
    poll_at: Moment,
    settle_at: Moment,
    /// `None` while the polls see all rows.
    scan_at: Option<Moment>,
    /// The live rows in the last poll.
    live_rows: usize,
    found_at: Moment,
    /// The last poll found a live row for which there was no place.
    is_crowded: bool,
    acknowledged: BTreeMap<ConversationId, Settled>,
}

impl Rows {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            is_busy: false,
            poll_at: now,
            settle_at: now,
            scan_at: None,
            live_rows: 0,
            found_at: now,
            is_crowded: false,
            acknowledged: BTreeMap::new(),
        }
    }

    pub(super) fn acknowledge(&mut self, from: Seq, part: Part) {
        if part.through >= from {
            let settled = Settled {
                conversation: part.conversation,
                from,
                through: part.through,
                timestamp_ns: part.timestamp_ns,
            };
            self.acknowledged.insert(part.conversation, settled);
        }
    }

    pub(super) fn slow_scan(&mut self, until: Moment) {
        self.scan_at = self.scan_at.map(|at| at.max(until));
    }
}

impl Shipper {
    /// Returns the task that is due first.
    pub(super) fn rows_due(&self) -> Option<(Moment, Task)> {
        let rows = &self.rows;
        let settle_at = (!rows.acknowledged.is_empty()).then_some(rows.settle_at);
        // Waiting for room keeps the pages large.
        let has_room = self.room(Stream::Backlog) > self.config.backlog.conversations / 8;
        let tasks = [
            (Some(rows.poll_at), Task::Poll),
            (settle_at, Task::Settle),
            (rows.scan_at.filter(|_| has_room), Task::Scan),
        ];
        let due = tasks.into_iter().filter_map(|(at, task)| Some((at?, task)));
        due.min().filter(|_| !rows.is_busy)
    }

    /// Makes a shipper that does not poll list the newest rows at `at` or sooner.
    pub(super) fn list_by(&mut self, at: Moment) {
        if !self.config.polls {
            self.rows.poll_at = self.rows.poll_at.min(at);
        }
    }

    pub(super) fn request_rows(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let Some((_, task)) = self.rows_due().filter(|(due, _)| *due <= now) else {
            return;
        };
        self.rows.is_busy = true;
        if task == Task::Poll && !self.config.polls {
            self.rows.poll_at = now.plus_ms(RECHECK_MS);
        }
        let (scan, limit) = match task {
            Task::Poll => (Scan::Newest, 2 * self.rows.live_rows + SPARE_ROWS),
            Task::Scan => (Scan::Next, self.room(Stream::Backlog)),
            Task::Settle => {
                let all = std::iter::from_fn(|| self.rows.acknowledged.pop_first());
                let rows: Vec<Settled> = all.take(self.config.list_rows).map(|(_, row)| row).collect();
                let has_more = !self.rows.acknowledged.is_empty();
                self.rows.settle_at = now.plus_ms(if has_more { 0 } else { self.config.settle_ms });
                let id = self.begin(now, Request::Settle(rows.clone()));
                return effects.push(Effect::Settle(id, rows));
            }
        };
        let limit = limit.min(self.config.list_rows);
        let id = self.begin(now, Request::List(scan, limit));
        effects.push(Effect::List(id, scan, limit));
    }

    pub(super) fn listed(&mut self, now: Moment, (scan, limit): (Scan, usize), rows: &[Owed]) {
        let is_complete = rows.len() < limit;
        let before = self.conversations.len();
        let mut is_crowded = false;
        for owed in rows {
            let is_live = self.is_live(owed);
            // A poll that sees only some rows leaves the backlog to the scan, which takes the oldest first.
            if is_live || is_complete || scan == Scan::Next {
                is_crowded |= !self.take(now, *owed, is_live) && is_live;
            }
        }
        let pause_ms = (rows.len() / ROWS_PER_EXTRA_MS) as u64;
        if scan == Scan::Next {
            self.rows.scan_at = Some(match (is_complete, self.conversations.len() > before) {
                (true, _) => now.plus_ms(self.config.scan_ms),
                (false, true) => now,
                (false, false) => now.plus_ms(pause_ms + 1),
            });
            return;
        }
        if rows.is_empty() {
            self.failures = 0;
        } else {
            self.rows.found_at = now;
        }
        let interval_ms = if now.since_ms(self.rows.found_at) < IDLE_AFTER_MS {
            self.config.poll_ms
        } else {
            self.config.idle_poll_ms
        };
        if self.config.polls {
            self.rows.poll_at = now.plus_ms(interval_ms + pause_ms);
        }
        self.rows.scan_at = (!is_complete).then_some(self.rows.scan_at.unwrap_or(now));
        self.rows.live_rows = rows.iter().filter(|owed| self.is_live(owed)).count();
        self.rows.is_crowded = is_crowded;
    }

    pub(super) fn settled(&mut self, now: Moment, rows: &[Settled]) {
        for row in rows {
            let Some(progress) = self.conversations.get_mut(&row.conversation) else {
                continue;
            };
            // A higher `from` belongs to an earlier adoption, after which the row was lowered.
            if row.from > progress.first {
                continue;
            }
            progress.first = progress.first.max(row.through.next());
            if progress.is_acknowledged() && !self.rows.acknowledged.contains_key(&row.conversation) {
                self.remove(&row.conversation);
                self.deferred.remove(&row.conversation);
                // The row may have grown, and others may have waited for its place.
                self.list_by(now);
            }
        }
    }

    pub(super) fn settle_failed(&mut self, rows: Vec<Settled>) {
        for row in rows {
            if self.conversations.contains_key(&row.conversation) {
                self.rows.acknowledged.entry(row.conversation).or_insert(row);
            }
        }
    }

    fn is_live(&self, owed: &Owed) -> bool {
        let length = owed.last.0.saturating_sub(owed.first.0);
        owed.age_ms < self.config.live_age_ms && length < self.entries_ahead()
    }

    fn room(&self, stream: Stream) -> usize {
        let used = self.streams[stream as usize].conversations;
        self.window(stream).conversations.saturating_sub(used)
    }

    /// Adopts a row or notes its new entries. Returns `false` if there is no place for it.
    fn take(&mut self, now: Moment, owed: Owed, is_live: bool) -> bool {
        let conversation = owed.conversation;
        match self.conversations.get_mut(&conversation) {
            // The sweep has lowered the row.
            Some(progress) if owed.first < progress.first => {
                self.remove(&conversation);
                self.rows.acknowledged.remove(&conversation);
            }
            Some(progress) => {
                // An old conversation takes no new entries while others wait, so it finishes and competes for
                // a place again.
                let is_old = now.since_ms(progress.adopted) >= self.config.live_age_ms;
                if progress.stream == Stream::Live && !(is_old && self.rows.is_crowded) {
                    progress.last = progress.last.max(owed.last);
                    self.wake(conversation);
                }
                return true;
            }
            None => {
                if let Some(until) = self.deferred.waits_until(now, &conversation) {
                    self.list_by(until);
                    return true;
                }
            }
        }
        let stream = if is_live && self.room(Stream::Live) > 0 {
            Stream::Live
        } else {
            Stream::Backlog
        };
        if self.room(stream) == 0 {
            return false;
        }
        self.counter += 1;
        self.streams[stream as usize].conversations += 1;
        let progress = Progress::new(now, owed, stream, self.counter);
        self.conversations.insert(conversation, progress);
        match owed.first {
            Seq(0) => self.queue_baseline(conversation),
            _ => self.wake(conversation),
        }
        true
    }
}
