//! One connection without a login: its running requests and its subscriptions.
//!
//! Requests start in order and finish in any order. One that must wait for a limit is held, and the adapter
//! reads no further one.

use super::admission::Place;
use super::errors::{flatten, refused};
use super::request::{Action, Proofs, Request};
use super::subscriptions::{SUBSCRIPTIONS_MAX, Subscriptions, Ticket};
use super::{Mailboxes, unix_seconds};
use crate::error::Error;
use crate::policy::Route;
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tim_core::budget::ROW_BYTES;
use tim_core::mailbox::{
    DAY_SECONDS, MailboxId, Operation, PAGE_BYTES, PERIOD_DAYS, Page, Position, RECENT_PUTS, Refusal,
};
use tim_node_runtime::session::Mailbox as SessionInbox;
use tim_wire::extension::mailbox::{ENTRY_BYTES_MAX, TimMailbox, TimMailboxEntry, TimMailboxInfo};
use tim_wire::extension::{TimEvent, TimRequest, TimResponse, event};
use tokio::time::Sleep;

/// No more puts are in flight than a mailbox recognises when they are repeated.
const RUNNING_MAX: usize = RECENT_PUTS;
/// The most reads of one connection at once.
const READS_MAX: usize = 8;
/// An upper bound on a page in JSON.
const PAGE_FRAME_BYTES: usize = PAGE_BYTES as usize * 3 / 2;

/// A frame for the adapter to send.
#[derive(Debug)]
pub enum Output<T> {
    /// The result of the request with this tag, without its `id`.
    Response(T, Result<TimResponse, Error>),
    Event(TimResponse),
}

/// A request that has not started.
struct Held<T> {
    tag: T,
    /// `None` for `mailboxInfo`.
    request: Result<Option<Request>, Error>,
    turn: Option<Pin<Box<Sleep>>>,
}

#[allow(clippy::large_enum_variant, reason = "it is moved once")]
enum Done<T> {
    Answered(T, Result<TimResponse, Error>),
    Fetched(T, MailboxId, Option<Ticket>, Result<Page, Error>),
    /// A subscription's read from this position.
    Read(Ticket, Position, Result<Page, Error>),
}

/// A mailbox connection. `T` is the adapter's tag of a request.
pub struct Client<T> {
    mailboxes: Arc<Mailboxes>,
    place: Place,
    proofs: Proofs,
    subscriptions: Subscriptions,
    held: Option<Held<T>>,
    /// A subscription's read counts as a request, and the next one waits for this.
    read_turn: Option<Pin<Box<Sleep>>>,
    running: FuturesUnordered<BoxFuture<'static, Done<T>>>,
    /// How many more reads may start. Their pages must fit in the half of the send queue that `may_read`
    /// keeps free.
    free_reads: usize,
}

impl<T: Send + 'static> Client<T> {
    /// Admits a connection. A drain posts to its `inbox`.
    pub fn new(
        mailboxes: &Arc<Mailboxes>,
        address: IpAddr,
        inbox: &Arc<SessionInbox>,
    ) -> Result<Self, Error> {
        mailboxes.require_enabled()?;
        let free_bytes = mailboxes.runtime.config.limits.outbound_bytes_max as usize / 2;
        Ok(Self {
            place: Place::take(mailboxes, address, inbox)?,
            mailboxes: Arc::clone(mailboxes),
            proofs: Proofs::new(),
            subscriptions: Subscriptions::new(mailboxes),
            held: None,
            read_turn: None,
            running: FuturesUnordered::new(),
            free_reads: (free_bytes / PAGE_FRAME_BYTES).clamp(1, READS_MAX),
        })
    }

    /// Returns whether [`Self::submit`] must wait.
    pub fn is_busy(&self) -> bool {
        self.held.is_some()
    }

    /// Takes a request, or the reason why it cannot be decoded. [`Self::poll`] starts it.
    pub fn submit(&mut self, tag: T, route: Route, request: Result<TimRequest, Error>) {
        let request = request.and_then(|request| Request::parse(route, &request));
        let valid = request.as_ref().ok().and_then(Option::as_ref);
        let turn = self.reserve(valid.map_or(1, |request| self.proofs.cost(request)));
        self.held = Some(Held { tag, request, turn });
    }

    /// Counts work against the rate limits. Returns its wait, if any.
    fn reserve(&mut self, cost: u32) -> Option<Pin<Box<Sleep>>> {
        let wait = self.place.reserve(cost);
        (!wait.is_zero()).then(|| Box::pin(tokio::time::sleep(wait)))
    }

    /// Returns the next thing to send. Unless `may_read`, it starts nothing that yields a page.
    pub fn poll(&mut self, context: &mut Context<'_>, may_read: bool) -> Poll<Output<T>> {
        loop {
            self.start_held(context, may_read);
            self.subscriptions.poll(&self.mailboxes, context);
            while may_read
                && self.free_reads > 0
                && (self.read_turn.as_mut()).is_none_or(|turn| turn.poll_unpin(context).is_ready())
                && let Some((ticket, position)) = self.subscriptions.next_due()
            {
                self.read_turn = self.reserve(1);
                let page = self.read(ticket.id, position.clone());
                self.running
                    .push(page.map(move |page| Done::Read(ticket, position, page)).boxed());
            }
            let Poll::Ready(Some(done)) = self.running.poll_next_unpin(context) else {
                return Poll::Pending;
            };
            if let Some(output) = self.finish(done) {
                return Poll::Ready(output);
            }
        }
    }

    fn start_held(&mut self, context: &mut Context<'_>, may_read: bool) {
        let has_room = self.running.len() < RUNNING_MAX;
        let may_read = may_read && self.free_reads > 0;
        let may_start = |held: &mut Held<T>| {
            let reads = matches!(
                &held.request,
                Ok(Some(Request {
                    action: Action::Fetch { .. },
                    ..
                }))
            );
            let has_turn = (held.turn.as_mut()).is_none_or(|turn| turn.poll_unpin(context).is_ready());
            has_turn && has_room && (may_read || !reads)
        };
        let Some(Held { tag, request, .. }) = self.held.take_if(may_start) else {
            return;
        };
        let request = request.and_then(|request| {
            (request.iter()).try_for_each(|request| self.proofs.verify(request))?;
            Ok(request)
        });
        let work = match request {
            Ok(Some(request)) => self.start(tag, request),
            Ok(None) => ready(Done::Answered(tag, self.info())).boxed(),
            Err(error) => ready(Done::Answered(tag, Err(error))).boxed(),
        };
        self.running.push(work);
    }

    fn start(&mut self, tag: T, Request { id, action, .. }: Request) -> BoxFuture<'static, Done<T>> {
        let operation = match action {
            Action::Change(operation) => operation,
            Action::Create {
                key,
                invitation_seconds,
                period,
                token,
            } => {
                if let Err(error) = self.mailboxes.check_token(&id, period, &token) {
                    return ready(Done::Answered(tag, Err(error))).boxed();
                }
                let last_day =
                    invitation_seconds.map(|seconds| ((unix_seconds() + seconds) / DAY_SECONDS) as u32);
                Operation::Create { key, last_day }
            }
            Action::Fetch { position, subscribe } => return self.fetch(tag, id, position, subscribe),
        };
        let outcome = Arc::clone(&self.mailboxes).change(id, operation);
        let answer =
            |outcome: Result<(), Error>| Done::Answered(tag, outcome.map(|()| TimResponse::default()));
        outcome.map(answer).boxed()
    }

    fn fetch(
        &mut self,
        tag: T,
        id: MailboxId,
        position: Position,
        subscribe: Option<bool>,
    ) -> BoxFuture<'static, Done<T>> {
        if subscribe == Some(false) {
            self.subscriptions.remove(&id);
        }
        let ticket = (subscribe == Some(true)).then(|| self.subscriptions.add(&self.mailboxes, id));
        match ticket.transpose() {
            Ok(ticket) => (self.read(id, position))
                .map(move |page| Done::Fetched(tag, id, ticket, page))
                .boxed(),
            Err(error) => ready(Done::Answered(tag, Err(error))).boxed(),
        }
    }

    fn read(&mut self, id: MailboxId, position: Position) -> BoxFuture<'static, Result<Page, Error>> {
        self.free_reads -= 1;
        Arc::clone(&self.mailboxes).read(id, position)
    }

    fn finish(&mut self, done: Done<T>) -> Option<Output<T>> {
        match done {
            Done::Answered(tag, result) => Some(Output::Response(tag, result)),
            Done::Fetched(tag, id, ticket, page) => {
                self.free_reads += 1;
                if ticket.is_some_and(|ticket| self.subscriptions.is_current(ticket)) {
                    match &page {
                        Ok(page) => self.subscriptions.resume(id, page.end.clone(), page.more),
                        Err(_) => self.subscriptions.remove(&id),
                    }
                }
                Some(Output::Response(tag, page.map(|page| response(encode(id, page)))))
            }
            Done::Read(ticket, position, page) => {
                self.free_reads += 1;
                let is_current = self.subscriptions.is_current(ticket);
                let mailbox = is_current.then(|| self.advance(ticket.id, position, page))??;
                let event = TimEvent {
                    kind: event::MAILBOX.to_owned(),
                    ..TimEvent::default()
                };
                Some(Output::Event(TimResponse {
                    event: Some(event),
                    ..response(mailbox)
                }))
            }
        }
    }

    /// Ends a subscription's read, and returns the content of its event.
    fn advance(
        &mut self,
        id: MailboxId,
        position: Position,
        page: Result<Page, Error>,
    ) -> Option<TimMailbox> {
        match page {
            Ok(page) => {
                self.subscriptions.resume(id, page.end.clone(), page.more);
                (page.truncated || !page.entries.is_empty()).then(|| encode(id, page))
            }
            Err(error) if error.is_temporary() => {
                self.subscriptions.resume(id, position, false);
                self.subscriptions.check_soon(id);
                None
            }
            Err(_) => {
                self.subscriptions.remove(&id);
                Some(TimMailbox {
                    id: Bytes::copy_from_slice(&id.0),
                    deleted: Some(true),
                    ..TimMailbox::default()
                })
            }
        }
    }

    fn info(&self) -> Result<TimResponse, Error> {
        let context = self.mailboxes.context();
        let period = context.today / PERIOD_DAYS;
        let limits = context.limits;
        let seconds = |days: u32| (u64::from(days) * DAY_SECONDS).cast_signed();
        let info = TimMailboxInfo {
            nonce: Bytes::copy_from_slice(&self.proofs.nonce),
            period: period.cast_signed(),
            token_key: self.mailboxes.token_key(period)?.public.clone(),
            entry_bytes_max: ENTRY_BYTES_MAX as i32,
            bytes_max: limits.bytes.cast_signed(),
            entries_max: limits.entries.cast_signed(),
            entry_seconds: seconds(limits.entry_days),
            idle_seconds: seconds(limits.idle_days),
            subscriptions_max: SUBSCRIPTIONS_MAX as i32,
        };
        Ok(TimResponse {
            mailbox_info: Some(info),
            ..TimResponse::default()
        })
    }
}

impl Mailboxes {
    /// Queues an operation at once. At the cluster's ceiling, it fails if it would store more.
    fn change(self: Arc<Self>, id: MailboxId, operation: Operation) -> BoxFuture<'static, Result<(), Error>> {
        let bytes = match &operation {
            Operation::Create { .. } => Some(ROW_BYTES),
            Operation::Put { data, .. } => Some(ROW_BYTES + data.len() as u64),
            _ => None,
        };
        let space = bytes.map(|bytes| self.ceiling.reserve(&self.runtime, bytes));
        let operation = match &space {
            Some(Err(_)) => Operation::WithoutGrowth(Box::new(operation)),
            Some(Ok(_)) | None => operation,
        };
        let outcome = self
            .runtime
            .databases
            .change_mailbox(id, operation, self.context());
        Box::pin(async move {
            let outcome = outcome.await;
            match (space, &outcome) {
                (Some(Ok(space)), Ok(Ok(_))) => space.keep(),
                (Some(Err(shortage)), Ok(Err(Refusal::Full))) => {
                    return Err(self.ceiling.refusal(&self.runtime, shortage));
                }
                _ => {}
            }
            flatten(outcome).map(drop)
        })
    }

    /// Reads a page for the mailbox's reader, which counts as use.
    fn read(self: Arc<Self>, id: MailboxId, position: Position) -> BoxFuture<'static, Result<Page, Error>> {
        Box::pin(async move {
            let databases = &self.runtime.databases;
            let context = self.context();
            let mut page = flatten(databases.read_mailbox((id, position)).await)?;
            if page.mailbox.is_deleted() {
                return Err(refused(Refusal::Deleted));
            }
            // The database has lost entries that the reader has seen, and may number new ones below its
            // position.
            if page.end.get(context.origin) > page.mailbox.heads().get(context.origin) {
                page = flatten(databases.read_mailbox((id, Position::default())).await)?;
            }
            if page.mailbox.needs_touch(context.today) {
                // It is queued at once. If it fails, the next read repeats it.
                drop(databases.change_mailbox(id, Operation::Touch, context));
            }
            Ok(page)
        })
    }
}

fn encode(id: MailboxId, page: Page) -> TimMailbox {
    let mut position = page.start;
    let entries = page.entries.into_iter().map(|entry| {
        position.advance(entry.stamp);
        TimMailboxEntry {
            position: position.encode().into(),
            data: entry.data,
        }
    });
    TimMailbox {
        id: Bytes::copy_from_slice(&id.0),
        entries: entries.collect(),
        more: page.more,
        truncated: page.truncated,
        used_bytes: page.mailbox.bytes.cast_signed(),
        used_entries: page.mailbox.entries.cast_signed(),
        deleted: None,
    }
}

fn response(mailbox: TimMailbox) -> TimResponse {
    TimResponse {
        mailbox: Some(mailbox),
        ..TimResponse::default()
    }
}
