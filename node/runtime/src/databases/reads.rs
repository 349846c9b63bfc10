//! Reads for sessions: entries of conversations, and pages of history.

use super::Databases;
use super::forward::forward;
use super::shown::{Next, Reader};
use crate::session::{Input, Mailbox, Requester};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::{Annotations, Entry};
use tim_core::id::{AccountId, ConversationId, DatabaseName, DeviceClass, Epoch, Mid, Seq, Slot};
use tim_core::inbox::{HistoryRange, Visibility};
use tim_core::placement;
use tim_core::session::{self, Event};
use tim_store::history::{ReactionCursor, ReactionPage};
use tim_store::job::KeyCursor;
use tim_store::search_filter::{self, FilterQuery, Sifted};
use tim_store::{
    Admitted, Annotated, AnnotatedPage, HistoryQuery, HistoryReader, MentionPage, MentionQuery, PageShape,
    Position, PositionQuery, Priority, StoreError, annotation, backlog, history, load, mention,
};

/// Fetches that run at once per database.
pub(super) const FETCH_WORKERS: usize = 4;
/// Fetches that share one statement for their positions and one for their entries.
const FETCHES_AT_ONCE: usize = 64;
/// The same for repairs, which are short. One lost push to a large room causes thousands.
const REPAIRS_AT_ONCE: usize = 256;
/// How long repairs are batched.
const GATHER_REPAIRS: Duration = Duration::from_millis(10);
/// Most entries in that statement.
const ENTRIES_PER_QUERY_MAX: usize = 1_024;
/// The size of a history page. It bounds the memory queued for one connection, and the frame that a JSON
/// client receives.
const HISTORY_BYTES_MAX: usize = 1 << 20;

/// The conversations in which a gap may replace a long backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gaps {
    Nowhere,
    InRooms,
    Everywhere,
}

/// A session's queued request for entries.
#[derive(Debug)]
pub(super) struct FetchJob {
    session: Requester,
    pub(super) account: AccountId,
    pub(super) class: DeviceClass,
    pub(super) conversation: ConversationId,
    pub(super) epoch: Epoch,
    after: Option<Seq>,
    limit: u32,
    gaps: Gaps,
}

/// A job's position, and the start of its first page.
type Prefetched = (Admitted<Position>, Vec<Entry>);

impl FetchJob {
    /// See [`Reader::first_page`]. Where a new device class begins depends on the account's list.
    fn first_page(&self, position: &Position) -> Option<(Seq, u64)> {
        let cursor = position.cursor(&self.account, self.class);
        let is_certain = cursor == position.initial_cursor(&self.account, self.class);
        let from = self.after.or(is_certain.then_some(cursor))?;
        let page = self.reader(position).first_page(from, self.limit);
        page.filter(|_| self.gap_end(position, from).is_none())
    }

    fn gap_end(&self, position: &Position, from: Seq) -> Option<Seq> {
        let is_allowed = match self.gaps {
            Gaps::Nowhere => false,
            Gaps::InRooms => position.windows.is_some(),
            Gaps::Everywhere => self.conversation != placement::system_conversation(&self.account),
        };
        self.reader(position).gap_end(from).filter(|_| is_allowed)
    }

    fn reader<'a>(&'a self, position: &'a Position) -> Reader<'a> {
        Reader {
            conversation: &self.conversation,
            epoch: self.epoch,
            account: &self.account,
            position,
        }
    }
}

/// Posts an event to a session, unless it has ended.
pub(super) fn notify(mailbox: &Mailbox, event: Event) {
    let _ = mailbox.post(Input::Core(Box::new(event)));
}

/// Logs that a database no longer has what a session has seen, and returns the event that resets the session.
pub(super) fn commits_lost(database: &DatabaseName, conversation: ConversationId) -> Event {
    let code = tim_catalogue::storage::REWOUND.code;
    tracing::warn!(code, %database, %conversation, "the database has lost commits; delivery resumes at its cursor");
    Event::CommitsLost(conversation)
}

/// Returns the store's query for a range, and the `mid` that a page in ascending order follows.
fn history_query(
    (conversation, epoch): (ConversationId, Epoch),
    range: HistoryRange,
    limit: u32,
    max_bytes: usize,
) -> (HistoryQuery, Option<Mid>) {
    let (up_to, not_after_ns, after) = match range {
        HistoryRange::Back { up_to, not_after_ns } => (up_to, not_after_ns, None),
        HistoryRange::After(after) => (None, None, Some(after)),
    };
    let query = HistoryQuery {
        conversation,
        epoch,
        up_to,
        not_after_ns,
        limit,
        max_bytes: max_bytes.min(HISTORY_BYTES_MAX),
    };
    (query, after)
}

forward! {
    pub fn history_reader(conversation: &ConversationId, account: &AccountId) -> HistoryReader
        => history::reader, read(&conversation.0);
    pub fn entry_by_mid(conversation: &ConversationId, mid: Mid) -> Option<Entry>
        => history::entry_by_mid, read(&conversation.0);
    pub fn existing_messages(conversation: &ConversationId, visibility: &Visibility, mids: &[Mid])
        -> Vec<Mid> => history::existing_messages, read(&conversation.0);
    pub fn mentions(conversation: &ConversationId, query: MentionQuery<'_>) -> MentionPage
        => history::mentions, read(&conversation.0);
    pub fn sift_segments(conversation: &ConversationId, query: FilterQuery<'_>) -> Sifted
        => search_filter::sift, read(&conversation.0);
    pub fn have_mentions(conversations: &[ConversationId], account: &AccountId) -> Vec<bool>
        => mention::is_indexed, each(|conversation| &conversation.0[..]);
    pub fn has_all_mentions() -> bool => mention::backfill::is_complete, read_slot(Slot(0));
    pub fn record_all_mentions() -> () => mention::backfill::complete, write_slot(Slot(0));
    pub fn conversations_in_range(from: Slot, after: Option<KeyCursor>) -> (Vec<KeyCursor>, Slot)
        => mention::backfill::conversations, read_slot(from);
}

impl Databases {
    /// Reads a conversation's entries in order, and posts the result to the session.
    pub fn fetch_entries(
        self: &Arc<Self>,
        session: Requester,
        account: AccountId,
        class: DeviceClass,
        conversation: ConversationId,
        (after, limit, gaps): (Option<Seq>, u32, Gaps),
        is_repair: bool,
    ) {
        session.reading(conversation);
        let (name, epoch) = self.place(&conversation.0);
        let job = FetchJob {
            session,
            account,
            class,
            conversation,
            epoch,
            after,
            limit,
            gaps,
        };
        let databases = Arc::clone(self);
        let queues = self.queues(&name);
        let (queue, gather, at_once, priority) = if is_repair {
            (&queues.repairs, GATHER_REPAIRS, REPAIRS_AT_ONCE, Priority::Repair)
        } else {
            (&queues.fetches, Duration::ZERO, FETCHES_AT_ONCE, Priority::Cursor)
        };
        queue.add(job, gather, at_once, move |mut jobs: Vec<FetchJob>| {
            jobs.retain(|job| !job.session.mailbox.is_closed());
            let databases = Arc::clone(&databases);
            let name = name.clone();
            async move {
                if !jobs.is_empty() {
                    let batch = priority.scope(databases.fetch_all(&name, &jobs));
                    databases.registry.watch_batch("delivery", batch).await;
                }
            }
        });
    }

    #[crate::boxed]
    async fn fetch_all(&self, name: &DatabaseName, jobs: &[FetchJob]) {
        let shared = self.prefetch(name, jobs).await;
        // One account's damaged row fails the shared statement, and must not block the others.
        let is_damaged = matches!(
            shared,
            Some(Err(StoreError::DamagedRow { .. } | StoreError::RowTooNew { .. }))
        );
        let reads_singly = is_damaged && jobs.len() > 1;
        let mut shared = shared.and_then(Result::ok).unwrap_or_default().into_iter();
        for job in jobs {
            let prefetched = if reads_singly {
                let own = self.prefetch(name, std::slice::from_ref(job)).await;
                own.and_then(|own| own.ok()?.pop())
            } else {
                shared.next()
            };
            let event = match prefetched {
                Some((Ok(position), page)) => self.fetch(name, job, position, page).await,
                Some((Err(_), _)) => {
                    self.need_map.notify_one();
                    None
                }
                None => None,
            };
            notify(
                &job.session.mailbox,
                event.unwrap_or(Event::FetchFailed(job.conversation)),
            );
        }
    }

    /// Returns the position of each job, and as much of its first page as one statement for all of them
    /// yields. Returns `None` if the database is known to be unavailable.
    #[crate::boxed]
    async fn prefetch(
        &self,
        name: &DatabaseName,
        jobs: &[FetchJob],
    ) -> Option<Result<Vec<Prefetched>, StoreError>> {
        if self.health.refuses_reads(name, crate::clock::now()) {
            return None;
        }
        let database = self.store.database(name).ok()?;
        let query = |job: &FetchJob| PositionQuery {
            conversation: job.conversation,
            epoch: job.epoch,
            account: job.account.clone(),
        };
        let queries: Vec<PositionQuery> = jobs.iter().map(query).collect();
        let result = self
            .timed(name, load::reading_positions(&database, &queries))
            .await;
        self.note(name, &result, false);
        let positions = match result {
            Ok(positions) => positions,
            Err(error) => return Some(Err(error)),
        };
        let share = (ENTRIES_PER_QUERY_MAX / jobs.len().max(1)) as u64;
        let mut ranges = Vec::with_capacity(jobs.len());
        for (job, position) in jobs.iter().zip(&positions) {
            let page = position
                .as_ref()
                .ok()
                .and_then(|position| job.first_page(position));
            let (after, count) = page.unwrap_or((Seq(0), 0));
            ranges.push((job.conversation, job.epoch, after, count.min(share)));
        }
        let result = self.timed(name, backlog::first_entries(&database, &ranges)).await;
        self.note(name, &result, false);
        Some(result.map(|pages| positions.into_iter().zip(pages).collect()))
    }

    #[crate::boxed]
    async fn fetch(
        &self,
        name: &DatabaseName,
        job: &FetchJob,
        position: Position,
        prefetched: Vec<Entry>,
    ) -> Option<Event> {
        if self.health.refuses_reads(name, crate::clock::now()) {
            return None;
        }
        let database = self.store.database(name).ok()?;
        job.session.found(job.conversation, &position);
        // In a room, the head is the last entry that the account sees, which a session may have passed.
        if position.windows.is_none() && job.after.is_some_and(|after| after > position.head) {
            self.note_missing_entries(name, &position);
            return Some(commits_lost(name, job.conversation));
        }
        let cursor = match job.after {
            Some(_) => position.cursor(&job.account, job.class),
            None => self.begins_at(name, job, &position).await?,
        };
        let from = job.after.unwrap_or(cursor);
        let reader = job.reader(&position);
        let stored = session::Position {
            conversation: job.conversation,
            cursor,
            floor: position.floor(),
            head: position.head,
            settled: position.settled(&job.account, job.class),
        };
        if let Some(end) = job.gap_end(&position, from) {
            let result = self.timed(name, reader.abridge(&database, from, end)).await;
            self.note(name, &result, false);
            if let Some(entries) = result.ok()? {
                return Some(Event::Abridged {
                    position: stored,
                    after: from,
                    entries: entries.into_iter().map(Arc::new).collect(),
                });
            }
        }
        let result = self
            .timed(name, reader.read(&database, from, job.limit, prefetched))
            .await;
        self.note(name, &result, false);
        let Next {
            nothing_until,
            entries,
        } = result.ok()?;
        tracing::trace!(after = ?job.after, entries = entries.len(), ?position, "fetched entries");
        // The page may include entries that were stored after the position was read.
        let newest = entries.last().map_or(Seq(0), |entry| entry.seq);
        Some(Event::Fetched {
            position: session::Position {
                head: stored.head.max(newest),
                ..stored
            },
            entries: entries.into_iter().map(Arc::new).collect(),
            skip: (nothing_until > from).then_some((from, nothing_until)),
        })
    }

    /// Returns a page of history, newest first.
    #[crate::boxed]
    pub async fn history(
        &self,
        conversation: &ConversationId,
        up_to: Option<Mid>,
        not_after_ns: Option<i64>,
        limit: u32,
    ) -> Result<Vec<Entry>, Report> {
        let everything = Visibility::all();
        let range = HistoryRange::Back { up_to, not_after_ns };
        let page = self.visible_history(conversation, &everything, range, limit, usize::MAX);
        Ok(page.await?.0)
    }

    /// Returns a page of the visible messages within a count and a size, and whether one of those has ended
    /// it.
    #[crate::boxed]
    pub async fn visible_history(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        range: HistoryRange,
        limit: u32,
        max_bytes: usize,
    ) -> Result<(Vec<Entry>, bool), Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            let (query, after) = history_query((*conversation, epoch), range, limit, max_bytes);
            Priority::Interactive
                .at_most(history::visible_page(&database, query, visibility, after))
                .await
        })
        .await
    }

    /// [`Self::visible_history`] with edits and reactions.
    #[crate::boxed]
    pub async fn annotated_history(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        range: HistoryRange,
        limit: u32,
        max_bytes: usize,
        shape: PageShape,
    ) -> Result<AnnotatedPage, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            let (query, after) = history_query((*conversation, epoch), range, limit, max_bytes);
            Priority::Interactive
                .at_most(history::annotated_page(
                    &database, query, visibility, after, shape,
                ))
                .await
        })
        .await
    }

    /// See [`tim_store::history::messages_by_mid`].
    #[crate::boxed]
    pub async fn messages_by_mid(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        mids: &[Mid],
        max_bytes: usize,
    ) -> Result<AnnotatedPage, Report> {
        let max_bytes = max_bytes.min(HISTORY_BYTES_MAX);
        self.at(&conversation.0, false, |database, epoch| async move {
            let read = history::messages_by_mid(&database, epoch, conversation, visibility, mids, max_bytes);
            Priority::Interactive.at_most(read).await
        })
        .await
    }

    /// See [`tim_store::history::reaction_page`].
    #[crate::boxed]
    pub async fn reaction_page(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        mid: Mid,
        after: Option<ReactionCursor>,
        limit: usize,
    ) -> Result<Option<ReactionPage>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            let read = history::reaction_page(&database, epoch, conversation, visibility, mid, after, limit);
            Priority::Interactive.at_most(read).await
        })
        .await
    }

    /// Makes the annotations of messages list an account's reactions. It reads nothing unless their counts
    /// may include one.
    #[crate::boxed]
    pub async fn list_reactions_of(
        &self,
        conversation: &ConversationId,
        account: &AccountId,
        mut messages: Vec<(Seq, &mut Annotations)>,
    ) -> Result<(), Report> {
        messages.retain(|(_, annotations)| annotations.may_count(account));
        if messages.is_empty() {
            return Ok(());
        }
        let positions = Vec::from_iter(messages.iter().map(|(seq, _)| *seq));
        let positions = positions.as_slice();
        let found = self
            .at(&conversation.0, false, |database, epoch| async move {
                history::unlisted_reactions(&database, epoch, conversation, account, positions).await
            })
            .await?;
        for ((_, annotations), unlisted) in messages.into_iter().zip(found) {
            if let Some(unlisted) = unlisted {
                annotations.list(unlisted);
            }
        }
        Ok(())
    }

    /// Returns the annotations and latest edits of messages, in order. If they exceed `max_bytes` in one
    /// database, only a prefix of at least two is returned. Of many reactions, only the first few are listed.
    #[crate::boxed]
    pub async fn annotations(
        &self,
        messages: &[(ConversationId, Seq)],
        max_bytes: usize,
    ) -> Result<Vec<Annotated>, Report> {
        let found = self
            .of_each(
                messages,
                |(conversation, _)| &conversation.0[..],
                |database, messages| async move { annotation::read(&database, &messages, max_bytes).await },
            )
            .await?;
        Ok(found.into_iter().map_while(|annotated| annotated).collect())
    }
}
