//! Messages that grow piece by piece. The rules are in [`tim_core::streamed`].
//!
//! An adapter holds a [`Writer`], whose pieces are relayed without any I/O or task switch. One task per
//! stream runs its timers, rechecks its audience, and stores the message at the end.

mod audience;
pub mod input;
mod open;
mod registry;
mod repeat;
mod shared;
mod stop;
mod task;

pub use input::Start;
pub(crate) use stop::serve_stops;

use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::error::Error;
use crate::principal::Principal;
use crate::send::SendPath;
use crate::tenants::settings::tenant_for;
use futures::future::{OptionFuture, join3};
use open::OpenStreams;
use registry::{Name, Stoppable};
use repeat::Repeated;
use shared::Shared;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::node::DRAINING;
use tim_core::id::Mid;
use tim_core::rate::{Meter, Rate};
use tim_core::streamed::{Config, Ending};
use tim_node_runtime::{Runtime, clock};
use tim_wire::extension::TimEvent;
use tokio::sync::oneshot;

/// How long a drain waits for open streams to be stored, and how often it checks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const DRAIN_INTERVAL: Duration = Duration::from_millis(20);

/// The writing end of a stream. Dropping it before [`Self::finish`] leaves an incomplete message.
pub struct Writer {
    shared: Arc<Shared>,
    rate: Option<Rate>,
    meter: Meter,
    outcome: oneshot::Receiver<Result<Mid, Error>>,
    stopped: Option<oneshot::Receiver<TimEvent>>,
}

/// A node's streamed messages.
#[derive(Debug)]
pub struct Streams {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    send_path: Arc<SendPath>,
    open: Arc<OpenStreams>,
}

impl Streams {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        accounts: &Arc<Accounts>,
        access: &Arc<AccessControl>,
        send_path: &Arc<SendPath>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            send_path: Arc::clone(send_path),
            open: Arc::default(),
        }
    }

    /// Opens a stream, if the principal may send a plain message to the conversation.
    #[crate::boxed]
    pub async fn start_message(self: Arc<Self>, from: Principal, start: Start) -> Result<Writer, Error> {
        self.accounts
            .refuse_address(&from.account, "a streamed message")?;
        self.access.admit_chat(&from, &start.chat).await?;
        self.access.check_chat(&from.account, &start.chat)?;
        let moderation_interval = self.moderation_interval(self.access.has_send_hook(&from).await?);
        let config = self.stream_config(&start, moderation_interval.is_some())?;
        task::command(&self, &start, String::new(), false)?;
        let tenant = tenant_for(&self.runtime, &from).await?;
        let slot = self.open.admit(&self.runtime, &from.account, tenant.as_ref())?;
        if self.is_draining() {
            let detail = "this node is starting or shutting down; start the message on another node";
            return Err(Error::Unavailable(&DRAINING, detail.to_owned()));
        }
        let access = (!from.is_administered).then(|| self.accounts.access_of(&from));
        let (access, audience, repeated) = join3(
            OptionFuture::from(access),
            audience::find(&self, &from, &start, None),
            Repeated::find(&self, &from.account, &start),
        )
        .await;
        let access = access.transpose()?;
        let (audience, recipients) = audience?;
        let repeated = repeated?;
        let asker = self.asker(&from.account, &start).await?;
        let shared = Arc::new(Shared::new(
            Arc::clone(&self.runtime),
            &from.account,
            (&start, repeated, asker),
            config,
        ));
        shared.checked(audience.since, recipients);
        let name = Name {
            conversation: start.chat.conversation(&from.account),
            writer: from.account.clone(),
            id: start.id,
        };
        let (reply, outcome) = oneshot::channel();
        let (notify, stopped) = oneshot::channel();
        let stoppable: Arc<dyn Stoppable> = Arc::<Shared>::clone(&shared);
        let task = task::Task {
            storing: self.open.registry.insert(name.clone(), &stoppable),
            streams: self,
            shared: Arc::clone(&shared),
            from,
            start,
            access,
            moderation_interval,
        };
        tokio::spawn(async move {
            let outcome = task.run(audience).await;
            task.streams.open.registry.remove(&name, &stoppable);
            drop(slot);
            // The writer may be gone.
            if let Some(event) = task.shared.stop_event() {
                drop(notify.send(event));
            }
            drop(reply.send(outcome));
        });
        Ok(Writer {
            shared,
            rate: config.rate,
            meter: Meter::default(),
            outcome,
            stopped: Some(stopped),
        })
    }

    /// Waits, for a limited time, until the streams of a node that takes no more logins have been stored.
    #[crate::boxed]
    pub async fn until_streams_have_ended(&self) {
        let ended = async {
            while !self.open.is_empty() {
                tokio::time::sleep(DRAIN_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, ended).await;
    }

    fn is_draining(&self) -> bool {
        !self.runtime.takes_logins.load(Ordering::Relaxed)
    }

    /// How often the send hook sees the text of an open stream, if it does.
    fn moderation_interval(&self, has_send_hook: bool) -> Option<Duration> {
        let millis = self.runtime.config.streamed_messages.moderation_interval_millis;
        (millis > 0 && has_send_hook).then(|| Duration::from_millis(millis.into()))
    }

    fn stream_config(&self, start: &Start, is_moderated: bool) -> Result<Config, Error> {
        /// About the memory of an empty entry, so that many small ones count too.
        const ENTRY_BYTES: usize = 64;
        let config = &self.runtime.config.streamed_messages;
        let extend = start.extend.iter().flatten();
        let extend_bytes: usize = extend
            .map(|(key, value)| ENTRY_BYTES + key.len() + value.len())
            .sum();
        let max = config.message_bytes_max as usize;
        if extend_bytes >= max {
            return Err(Error::Invalid(format!(
                "request.extend: {extend_bytes} bytes leave no room for text; streamed_messages.message_bytes_max is {max}"
            )));
        }
        Ok(Config {
            bytes_max: max - extend_bytes,
            idle_ms: u64::from(config.idle_timeout_seconds) * 1_000,
            duration_ms: u64::from(config.duration_seconds_max) * 1_000,
            rate: Rate::per_second(config.pieces_per_second),
            is_moderated,
        })
    }
}

impl Writer {
    /// Returns whether its ID already names a message, so that it stores nothing.
    #[must_use]
    pub fn is_repeat(&self) -> bool {
        self.shared.repeated.is_some()
    }

    /// Adds `text` after the first `offset` bytes, and relays it. Repeating a failed call gives the same
    /// error.
    pub fn append(&self, offset: usize, text: &str) -> Result<(), Error> {
        let result = self
            .shared
            .update(|stream, now, effects| stream.append(now, (offset, text), effects));
        result.map_err(|rejection| self.shared.error(rejection))
    }

    /// Ends the message as complete, if its text has the expected `length`. [`Self::outcome`] returns whether
    /// it was stored.
    pub fn finish(&self, length: Option<usize>) -> Result<(), Error> {
        let result = self.shared.update(|stream, _, _| stream.finish(length));
        result.map_err(|rejection| self.shared.error(rejection))
    }

    /// Ends the message as incomplete, unless it has ended already.
    pub fn abort(&self) {
        self.shared.update(|stream, _, _| stream.end(Ending::Aborted));
    }

    /// The first call returns a channel that gets the event `stopped` if a reader stops the stream. It closes
    /// at any other end.
    pub fn take_stop_event(&mut self) -> Option<oneshot::Receiver<TimEvent>> {
        self.stopped.take()
    }

    pub fn is_stopped(&self) -> bool {
        self.shared
            .update(|stream, _, _| stream.ending() == Some(Ending::Stopped))
    }

    /// Waits until the stream has ended for any reason, and succeeds if [`Self::finish`] or [`Self::abort`]
    /// has stored the message. It is cancel-safe, but must not be called again after it has returned.
    pub async fn outcome(&mut self) -> Result<Mid, Error> {
        let outcome = (&mut self.outcome).await;
        outcome.unwrap_or_else(|_| Err(Error::overloaded("the node is shutting down")))
    }

    pub fn has_ended(&self) -> bool {
        self.shared.update(|stream, _, _| stream.ending().is_some())
    }

    /// Counts a request against `pieces_per_second`. Returns false if the adapter's general rate limit must
    /// apply instead.
    pub fn take_turn(&mut self) -> bool {
        self.rate
            .is_none_or(|rate| self.meter.take(&rate, clock::now()).is_ok())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared
            .update(|stream, _, _| stream.end(Ending::Disconnected));
    }
}
