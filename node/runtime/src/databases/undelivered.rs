//! Finds the undelivered messages of sessions: reads their accounts' lists, then the position in each listed
//! conversation. Many sessions share each query.
//!
//! An unreachable database affects only its own conversations. The results of the others are posted, and the
//! session retries.
//!
//! A login with a long list skips the conversations that its device class had confirmed to their end, and
//! that have not changed since. No journal reports a moved cursor, but such a cursor has nowhere to move.

use super::Databases;
use super::inbox::ListLoad;
use super::reads::notify;
use crate::change_feed::Changes;
use crate::conversation_cache::{Known, LONG_LIST_MIN};
use crate::metrics::Metrics;
use crate::session::Requester;
use futures::future::{BoxFuture, join_all};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::Windows;
use tim_core::id::{AccountId, ConversationId, DatabaseName, DeviceClass, Epoch, Seq};
use tim_core::placement;
use tim_core::session::{Event, Position, Session};
use tim_core::slots::Slots;
use tim_store::roster::{self, AccountList, Listed};
use tim_store::{
    Admitted, ClassEntry, CursorAdvance, Database, InboxList, PositionQuery, Priority, StoreError, heads,
    load,
};

/// Searches that run at once per database.
pub(super) const UNDELIVERED_WORKERS: usize = 2;
/// How long logins are batched before their lists are read.
const GATHER: Duration = Duration::from_millis(2);
/// [`GATHER`] for later searches, which all sessions may make at once. Without it, 15,000 idle
/// sessions would each send their own query.
const GATHER_CHECKS: Duration = Duration::from_millis(200);
/// A database that does not respond within this time is skipped, because clients wait for the end of their
/// offline messages.
const POSITIONS_LIMIT: Duration = Duration::from_secs(3);
/// Most conversations in one statement, so that it ends well within that limit.
const CONVERSATIONS_PER_QUERY_MAX: usize = 4_096;
/// Most searches that share their statements.
const SEARCHES_AT_ONCE: usize = 64;
/// Most rows of several accounts' lists in one statement. A single list is always read whole.
const LIST_ROWS_MAX: usize = 16_384;

/// For the positions in long lists, with 300,000 conversations in all.
pub(super) const CAUGHT_UP_CACHE_BYTES_MAX: u64 = 96 << 20;
/// The cause of a search that a client waits for. Only these use the caches, because the others look for what
/// the journals cannot tell.
const LOGIN: &str = "login";

/// What a search needs from the runtime, which depends on the databases.
pub trait SearchContext: Send + Sync {
    /// Returns the node's metrics.
    fn metrics(&self) -> &Metrics;

    /// Returns an account's list. A long one is read only if it has changed.
    fn list_of<'a>(&'a self, account: &'a AccountId) -> BoxFuture<'a, Result<Arc<InboxList>, Report>>;

    /// Learns of every commit so far in the databases of a list's conversations.
    fn changes_of<'a>(&'a self, list: &AccountList) -> BoxFuture<'a, Changes<'a>>;
}

/// A session's queued search for undelivered messages.
#[derive(Debug)]
pub(super) struct UndeliveredJob {
    session: Requester,
    account: AccountId,
    class: DeviceClass,
    epoch: Epoch,
    all: bool,
    /// See [`Session::caught_up`].
    caught_up: Vec<(ConversationId, Seq)>,
    /// See [`Session::search_scope`].
    scope: Option<Arc<Slots>>,
    /// Shares a login's list with its sync.
    list: Option<ListLoad>,
    /// Why its conversations are read.
    cause: &'static str,
}

impl UndeliveredJob {
    fn covers(&self, conversation: &ConversationId) -> bool {
        self.scope
            .as_ref()
            .is_none_or(|slots| slots.contains(conversation))
    }

    /// Limits the account's list to the search's scope, and lets the session follow its rooms. Suspended ones
    /// may resume.
    fn take_list(&mut self, list: &mut AccountList) {
        if let Some(load) = self.list.take() {
            load.finish(list);
        }
        list.conversations
            .retain(|listed| self.covers(&listed.conversation));
        for listed in &list.conversations {
            if matches!(listed.what, Listed::Room(_)) {
                self.session.reading(listed.conversation);
            }
        }
    }

    /// Returns the entry up to which the session needs no report on a conversation.
    fn known(&self, conversation: &ConversationId) -> Seq {
        let index = self.caught_up.binary_search_by_key(conversation, |(id, _)| *id);
        index.map_or(Seq(0), |index| self.caught_up[index].1)
    }
}

/// The state of a device class in one conversation.
#[derive(Debug, Clone)]
pub(super) struct Found {
    position: Position,
    /// In a room, the account's windows and the newest entry.
    room: Option<(Windows, Seq)>,
}

/// The state of one session's search.
struct Search<'a> {
    job: UndeliveredJob,
    /// The device class has never logged in.
    is_new: bool,
    positions: Vec<Position>,
    complete: bool,
    caught_up: Known<'a, Found>,
}

impl Search<'_> {
    /// Adds the cached positions, and returns the conversations that must be read. The session must follow
    /// its rooms by now, so that it gets every delivery record that the cache has not seen.
    fn add_cached(&mut self, list: &AccountList) -> Vec<ConversationId> {
        let mut unknown = Vec::new();
        for listed in &list.conversations {
            // A new class needs its cursors.
            let cached = self.caught_up.get(&listed.conversation);
            let Some(found) = cached.filter(|_| !self.is_new) else {
                unknown.push(listed.conversation);
                continue;
            };
            if let Some((windows, head)) = &found.room {
                self.job
                    .session
                    .found_in(listed.conversation, Some((windows, *head)));
            }
            self.add(&found);
        }
        unknown
    }

    fn add_read(&mut self, result: SearchResult) {
        self.complete &= result.done;
        let Some(found) = result.found else { return };
        self.add(&found);
        if result.done && found.position.cursor >= found.position.head {
            self.caught_up.insert(found.position.conversation, found);
        }
    }

    fn add(&mut self, Found { position, room }: &Found) {
        // An empty conversation is omitted, except for a room's members, who would all read it at its first
        // message.
        if position.head == Seq(0) && !room.as_ref().is_some_and(|(windows, _)| windows.is_open()) {
            return;
        }
        // A repair must also find what another session with the same cursor has confirmed.
        if self.job.all || self.job.scope.is_some() || position.cursor < position.head {
            self.positions.push(*position);
        }
    }

    fn report(self) {
        let Self {
            job,
            positions,
            complete,
            ..
        } = self;
        tracing::trace!(
            all = job.all,
            complete,
            ?positions,
            "looked for undelivered messages"
        );
        notify(&job.session.mailbox, Event::Undelivered { positions, complete });
    }
}

/// The result for one conversation of a search.
struct SearchResult {
    /// The index of the search.
    search: usize,
    found: Option<Found>,
    /// The position was read, and the class has a cursor if it needs one.
    done: bool,
}

impl Databases {
    /// Searches for messages that an account's device class has not confirmed, and posts the result to the
    /// session.
    pub fn fetch_undelivered(
        self: &Arc<Self>,
        session: Requester,
        account: AccountId,
        class: DeviceClass,
        all: bool,
        state: &Session,
        context: &Arc<impl SearchContext + 'static>,
    ) {
        let (name, epoch) = self.place(account.as_bytes());
        let queues = self.queues(&name);
        let scope = state.search_scope();
        let (queue, gather, priority, cause) = match scope {
            _ if all => (&queues.undelivered, GATHER, Priority::Login, LOGIN),
            _ if state.is_logging_in() => (&queues.offline, GATHER_CHECKS, Priority::Login, LOGIN),
            Some(_) => (&queues.checks, GATHER_CHECKS, Priority::Repair, "repair"),
            None => (&queues.checks, GATHER_CHECKS, Priority::Repair, "check"),
        };
        let job = UndeliveredJob {
            list: all.then(|| self.begin_list_load(&account)).flatten(),
            session,
            account,
            class,
            epoch,
            all,
            caught_up: state.caught_up().collect(),
            scope,
            cause,
        };
        let context = Arc::clone(context);
        let databases = Arc::clone(self);
        queue.add(job, gather, SEARCHES_AT_ONCE, move |jobs| {
            let context = Arc::clone(&context);
            let databases = Arc::clone(&databases);
            let name = name.clone();
            async move {
                let batch = priority.scope(databases.undelivered(&*context, &name, priority, jobs));
                databases.registry.watch_batch("offlineMessages", batch).await;
            }
        });
    }

    /// Runs the searches in groups whose lists fit into one statement.
    #[crate::boxed]
    async fn undelivered(
        &self,
        context: &dyn SearchContext,
        name: &DatabaseName,
        priority: Priority,
        mut jobs: Vec<UndeliveredJob>,
    ) {
        jobs.retain(|job| !job.session.mailbox.is_closed());
        let has_long_list =
            |job: &UndeliveredJob| job.cause == LOGIN && self.long_list(&job.account).is_some();
        let (of_long_lists, mut jobs): (Vec<_>, Vec<_>) = jobs.into_iter().partition(has_long_list);
        let mut count = jobs.len();
        while !jobs.is_empty() {
            count = count.min(jobs.len());
            let accounts = jobs[..count].iter().map(|job| (job.account.clone(), job.epoch));
            let accounts: Vec<(AccountId, Epoch)> = accounts.collect();
            let Ok(database) = self.store.database(name) else {
                break;
            };
            let rows_max = (count > 1).then_some(LIST_ROWS_MAX);
            let result = self
                .timed(name, roster::lists_within(&database, &accounts, rows_max))
                .await;
            self.note(name, &result, false);
            match result {
                Ok(Some(lists)) => {
                    let group = jobs.drain(..count).collect();
                    self.search_lists(context, name, priority, group, lists).await;
                }
                Ok(None) => count = count.div_ceil(4),
                Err(_) => break,
            }
        }
        for job in jobs {
            notify(&job.session.mailbox, Event::UndeliveredFailed);
        }
        for mut job in of_long_lists {
            let Ok(list) = context.list_of(&job.account).await else {
                notify(&job.session.mailbox, Event::UndeliveredFailed);
                continue;
            };
            // The list is cached already, so the session's sync need not wait.
            job.list = None;
            let lists = vec![Ok(list.unpack())];
            self.search_lists(context, name, priority, vec![job], lists).await;
        }
    }

    /// Returns the cached positions that a search may use.
    async fn cached_positions<'a>(
        &self,
        context: &'a dyn SearchContext,
        job: &UndeliveredJob,
        list: &AccountList,
    ) -> Known<'a, Found> {
        let count = list.conversations.len();
        if job.cause != LOGIN || count < LONG_LIST_MIN {
            return Known::default();
        }
        let changes = context.changes_of(list);
        self.caught_up.open(changes.await, &job.account, job.class, count)
    }

    #[crate::boxed]
    async fn search_lists(
        &self,
        context: &dyn SearchContext,
        name: &DatabaseName,
        priority: Priority,
        mut jobs: Vec<UndeliveredJob>,
        mut lists: Vec<Admitted<AccountList>>,
    ) {
        let mut searches = Vec::with_capacity(jobs.len());
        // One query per database, shared by all searches.
        let mut queries: HashMap<DatabaseName, Vec<(usize, PositionQuery)>> = HashMap::new();
        for (job, list) in jobs.iter_mut().zip(&mut lists) {
            if let Ok(list) = list {
                job.take_list(list);
            }
        }
        let undecided = self.drop_suspended(&jobs, &mut lists).await;
        for (index, (job, list)) in jobs.into_iter().zip(lists).enumerate() {
            let Ok(list) = list else {
                self.need_map.notify_one();
                notify(&job.session.mailbox, Event::UndeliveredFailed);
                continue;
            };
            let caught_up = self.cached_positions(context, &job, &list).await;
            let mut search = Search {
                is_new: job.scope.is_none() && !list.classes.contains(&job.class),
                job,
                positions: Vec::new(),
                complete: !undecided.contains(&index),
                caught_up,
            };
            let unknown = search.add_cached(&list);
            let job = &search.job;
            context.metrics().conversations_read(job.cause, unknown.len());
            // Every account has a system conversation, so it is not listed.
            let of_system = Some(placement::system_conversation(&job.account)).filter(|id| job.covers(id));
            for conversation in unknown.into_iter().chain(of_system) {
                let (database, epoch) = self.place(&conversation.0);
                let query = PositionQuery {
                    conversation,
                    epoch,
                    account: job.account.clone(),
                };
                queries.entry(database).or_default().push((searches.len(), query));
            }
            searches.push(search);
        }
        let stands = queries
            .into_iter()
            .map(|(database, queries)| self.stands(database, priority, &searches, queries));
        let stands = join_all(stands).await;
        for stand in stands.into_iter().flatten() {
            let index = stand.search;
            searches[index].add_read(stand);
        }
        self.list_new_classes(name, &mut searches).await;
        searches.into_iter().for_each(Search::report);
    }

    /// Removes the suspended conversations from the lists, and those whose tenant cannot be read now. Returns
    /// the indexes of the lists that had such a one.
    async fn drop_suspended(
        &self,
        jobs: &[UndeliveredJob],
        lists: &mut [Admitted<AccountList>],
    ) -> HashSet<usize> {
        let mut undecided = HashSet::new();
        if !self.has_tenants() {
            return undecided;
        }
        let mut entries = Vec::new();
        for (job, list) in jobs.iter().zip(&*lists) {
            for listed in list.as_ref().map_or(&[][..], |list| &list.conversations[..]) {
                entries.push((&job.account, listed));
            }
        }
        let active = tokio::time::timeout(POSITIONS_LIMIT, self.are_active(&entries)).await;
        let mut active = active.unwrap_or_default().into_iter();
        for (index, list) in lists.iter_mut().enumerate() {
            let Ok(list) = list else { continue };
            list.conversations.retain(|_| match active.next() {
                Some(Ok(is_active)) => is_active,
                Some(Err(_)) | None => {
                    undecided.insert(index);
                    false
                }
            });
        }
        undecided
    }

    /// Removes the conversations that repeated searches know to be unchanged. Returns `false` if the database
    /// does not respond.
    async fn skip_unchanged(
        &self,
        name: &DatabaseName,
        searches: &[Search<'_>],
        queries: &mut Vec<(usize, PositionQuery)>,
    ) -> bool {
        let is_repeated = |search: usize| !searches[search].job.all && !searches[search].is_new;
        let known: Vec<_> = queries
            .iter()
            .filter(|(search, _)| is_repeated(*search))
            .map(|(search, query)| {
                (
                    query.conversation,
                    query.epoch,
                    searches[*search].job.known(&query.conversation),
                )
            })
            .collect();
        let mut unchanged = Vec::with_capacity(known.len());
        for chunk in known.chunks(CONVERSATIONS_PER_QUERY_MAX) {
            let read = |database: Database| async move { heads::ends_by(&database, chunk).await };
            let Some(found) = Box::pin(self.read_in_time(name, read)).await else {
                return false;
            };
            unchanged.extend(found);
        }
        let mut unchanged = unchanged.into_iter();
        queries.retain(|(search, _)| !(is_repeated(*search) && unchanged.next() == Some(true)));
        true
    }

    /// Reads the positions of the searches in one database's conversations, and creates the cursors of new
    /// classes.
    #[crate::boxed]
    async fn stands(
        &self,
        name: DatabaseName,
        priority: Priority,
        searches: &[Search<'_>],
        mut queries: Vec<(usize, PositionQuery)>,
    ) -> Vec<SearchResult> {
        // One statement runs at a time.
        let rows = queries.len().min(CONVERSATIONS_PER_QUERY_MAX);
        let permit = self
            .while_responsive(&name, POSITIONS_LIMIT, self.admit(&name, priority, rows))
            .await;
        let responds =
            matches!(permit, Some(Ok(_))) && self.skip_unchanged(&name, searches, &mut queries).await;
        let (places, queries): (Vec<usize>, Vec<PositionQuery>) = queries.into_iter().unzip();
        let unread = |search: usize| SearchResult {
            search,
            found: None,
            done: false,
        };
        if !responds {
            return places.into_iter().map(unread).collect();
        }
        let Some(answers) = self.positions(&name, &queries).await else {
            return places.into_iter().map(unread).collect();
        };
        let mut stands = Vec::with_capacity(places.len());
        let mut begun = Vec::new();
        for ((place, query), answer) in places.into_iter().zip(queries).zip(answers) {
            let Search { job, is_new, .. } = &searches[place];
            let Ok(position) = answer else {
                self.need_map.notify_one();
                stands.push(unread(place));
                continue;
            };
            if position.windows.is_some() {
                job.session.found(query.conversation, &position);
            }
            let mut cursor = position.cursor(&job.account, job.class);
            // An empty conversation needs no cursor.
            if *is_new && position.head > Seq(0) && !position.has_cursor(job.class) {
                cursor = position.initial_cursor(&job.account, job.class);
                let begins = CursorAdvance {
                    conversation: query.conversation,
                    epoch: query.epoch,
                    account: query.account.clone(),
                    class: job.class,
                    from: cursor,
                    to: cursor,
                };
                begun.push((stands.len(), begins));
            }
            let found = Found {
                position: Position {
                    conversation: query.conversation,
                    cursor,
                    floor: position.floor(),
                    head: position.head,
                    settled: position.settled(&job.account, job.class),
                },
                room: position.windows.map(|windows| (windows, position.room_head)),
            };
            stands.push(SearchResult {
                search: place,
                found: Some(found),
                done: true,
            });
        }
        let (places, begun): (Vec<usize>, Vec<CursorAdvance>) = begun.into_iter().unzip();
        let cursors = self.create_first_cursors(&name, &begun).await;
        for (place, cursor) in places.into_iter().zip(cursors) {
            let stand = &mut stands[place];
            stand.done = cursor.is_some();
            if let (Some(found), Some(cursor)) = (&mut stand.found, cursor) {
                found.position.cursor = cursor;
            }
        }
        stands
    }

    pub(super) async fn positions(
        &self,
        name: &DatabaseName,
        queries: &[PositionQuery],
    ) -> Option<Vec<Admitted<tim_store::Position>>> {
        let mut positions = Vec::with_capacity(queries.len());
        for chunk in queries.chunks(CONVERSATIONS_PER_QUERY_MAX) {
            let read = |database: Database| async move { load::positions(&database, chunk).await };
            positions.extend(Box::pin(self.read_in_time(name, read)).await?);
        }
        Some(positions)
    }

    async fn read_in_time<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        name: &DatabaseName,
        read: impl FnOnce(Database) -> F,
    ) -> Option<T> {
        if self.health.refuses_reads(name, crate::clock::now()) {
            return None;
        }
        let database = self.store.database(name).ok()?;
        // The timeout is not recorded here. The probe reports an unresponsive database.
        let result = self
            .while_responsive(name, POSITIONS_LIMIT, self.timed(name, read(database)))
            .await?;
        self.note(name, &result, false);
        result.ok()
    }

    /// Adds new classes to their accounts' lists, once all their cursors exist.
    async fn list_new_classes(&self, name: &DatabaseName, searches: &mut [Search<'_>]) {
        let newcomers = searches
            .iter_mut()
            .filter(|search| search.is_new && search.complete);
        let (entries, newcomers): (Vec<ClassEntry>, Vec<&mut Search<'_>>) = newcomers
            .map(|search| {
                let entry = ClassEntry {
                    account: search.job.account.clone(),
                    epoch: search.job.epoch,
                    class: search.job.class,
                };
                (entry, search)
            })
            .unzip();
        for search in &newcomers {
            notify(
                &search.job.session.mailbox,
                Event::FoundEarly(search.positions.clone()),
            );
        }
        let listed = self.list_classes(name, &entries).await;
        for (search, listed) in newcomers.into_iter().zip(listed) {
            search.complete = listed;
        }
    }
}
