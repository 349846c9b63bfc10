//! The task of one stream: rechecks and moderates it while it is open, then stores it.

use super::audience::Audience;
use super::open::{BATCH_DELAY, CHECK_TIMEOUT};
use super::registry::StoreLock;
use super::repeat::Repeated;
use super::shared::Shared;
use super::{Start, Streams};
use crate::accounts::access::Access;
use crate::chat::Chat;
use crate::command::Command;
use crate::error::Error;
use crate::principal::Principal;
use crate::send::submit::Outcome;
use crate::tim;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration::NOT_AUTHENTICATED;
use tim_core::backoff::Backoff;
use tim_core::id::Mid;
use tim_core::streamed::{Ending, Rejection, batch};
use tim_node_runtime::clock;
use tim_wire::extension::message::INCOMPLETE;
use tim_wire::structs::message_kind;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{ErrorCode, Tid, TimMessage};
use tokio::time::{sleep, timeout};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The backoff after each temporary failure to store the message, and the limits of all attempts.
const STORE_BACKOFF: Backoff = Backoff::from_millis(250, 4_000);
const STORE_RETRIES: u32 = 5;
const STORE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Task {
    pub(super) streams: Arc<Streams>,
    pub(super) shared: Arc<Shared>,
    pub(super) from: Principal,
    pub(super) start: Start,
    /// The access of the writer's session or bot credential. An administrator has none.
    pub(super) access: Option<Access>,
    pub(super) moderation_interval: Option<Duration>,
    pub(super) storing: StoreLock,
}

impl Task {
    /// Succeeds if the writer has ended the stream, and the message was stored.
    #[crate::boxed]
    pub(super) async fn run(&self, audience: Audience) -> Result<Mid, Error> {
        let ending = tokio::select! {
            ending = self.shared.until_ended() => ending,
            () = self.recheck(audience) => self.shared.until_ended().await,
            () = self.moderate() => self.shared.until_ended().await,
        };
        let text = self.shared.update(|stream, _, _| stream.text().to_owned());
        let text = if self.start.trim_start {
            text.trim_start()
        } else {
            text.as_str()
        };
        let is_finished = ending == Ending::Finished;
        let interrupted = self.shared.error(Rejection::Ended(ending));
        let stored = if is_finished && text.is_empty() {
            Err(Error::Invalid(
                "text: empty; a streamed message without text is not stored".to_owned(),
            ))
        } else if ending == Ending::Forbidden || text.is_empty() {
            Err(interrupted.clone())
        } else {
            let detail = "storing the streamed message timed out; check the history before sending it again";
            let stored = timeout(STORE_TIMEOUT, self.store(text, !is_finished)).await;
            stored.unwrap_or_else(|_| Err(Error::overloaded(detail)))
        };
        self.shared.close(stored.is_ok());
        self.streams.open.count_ended(match stored {
            Ok(_) if is_finished => "complete",
            Ok(_) if ending == Ending::Stopped => "stopped",
            Ok(_) => "incomplete",
            Err(_) => "discarded",
        });
        let is_wanted = is_finished || ending == Ending::Aborted;
        stored.and_then(|mid| if is_wanted { Ok(mid) } else { Err(interrupted) })
    }

    /// Shows the send hook the whole text so far, so that it sees words that span pieces. Returns after it
    /// has ended the stream.
    #[crate::boxed]
    async fn moderate(&self) {
        let Some(interval) = self
            .moderation_interval
            .filter(|_| self.shared.repeated.is_none())
        else {
            return std::future::pending().await;
        };
        let mut written = 0;
        let mut moderated = 0;
        loop {
            sleep(interval).await;
            let text = self.shared.update(|stream, _, _| stream.text().to_owned());
            let part = batch(&text, text.len() > written);
            written = text.len();
            if part.len() <= moderated {
                continue;
            }
            let partial = message(&self.start, part.to_owned());
            match self
                .streams
                .send_path
                .moderate_partial(&self.from, &self.start.chat, partial)
                .await
            {
                Ok(shown) => {
                    moderated = part.len();
                    self.shared
                        .update(|stream, now, effects| stream.approve(now, shown, effects));
                }
                Err(refusal) if !refusal.is_temporary() => return self.shared.forbid(refusal),
                // The text is held back until a call succeeds.
                Err(_) => {}
            }
        }
    }

    /// Returns after it has ended the stream.
    #[crate::boxed]
    async fn recheck(&self, mut audience: Audience) {
        loop {
            sleep(CHECK_INTERVAL.saturating_sub(BATCH_DELAY)).await;
            if self.streams.is_draining() {
                return self.shared.update(|stream, _, _| stream.end(Ending::Drain));
            }
            let since = clock::now();
            let refresh = async {
                if audience.is_due(since) {
                    self.require_access().await?;
                }
                audience
                    .refresh(&self.streams, &self.from, &self.start, since)
                    .await
            };
            match timeout(CHECK_TIMEOUT, refresh).await {
                Ok(Ok(recipients)) => self.shared.checked(since, recipients),
                Ok(Err(refusal)) if !refusal.is_temporary() => return self.shared.forbid(refusal),
                // The stream holds its text back until a check succeeds.
                Ok(Err(_)) | Err(_) => {}
            }
        }
    }

    async fn require_access(&self) -> Result<(), Error> {
        let accounts = &self.streams.accounts;
        let account = &self.from.account;
        let is_revoked = match (self.access, self.from.session) {
            (None, _) => false,
            (Some(access), Some(_)) => accounts.is_logged_out(account, access).await?,
            (Some(access), None) => accounts.is_revoked(account, access).await?,
        };
        if is_revoked {
            let detail =
                "the writer's login or bot credential was revoked, so the streamed message is not stored";
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &NOT_AUTHENTICATED,
                detail,
            ));
        }
        Ok(())
    }

    /// The home recognises a retry only by the message's ID and content, and another attempt may have taken
    /// the ID meanwhile.
    #[crate::boxed]
    async fn store(&self, text: &str, is_incomplete: bool) -> Result<Mid, Error> {
        let _storing = self.storing.lock().await;
        let repeated = match self.shared.repeated {
            None => retried(|| Repeated::find(&self.streams, &self.from.account, &self.start)).await?,
            known => known,
        };
        retried(|| self.submit(text, is_incomplete, repeated)).await
    }

    async fn submit(
        &self,
        text: &str,
        is_incomplete: bool,
        repeated: Option<Repeated>,
    ) -> Result<Mid, Error> {
        if is_incomplete {
            // Deleting an account disconnects its writers, which must then leave nothing.
            self.streams.accounts.require(&self.from.account).await?;
        }
        self.require_access().await?;
        let command = command(&self.streams, &self.start, text.to_owned(), is_incomplete)?;
        if let Some(repeated) = repeated {
            return repeated.confirm(command);
        }
        let from = self.from.clone().streaming();
        match self.streams.send_path.submit(&from, command).await? {
            Outcome::Stored { mid, .. } => Ok(mid),
            _ => Err(Error::overloaded("the streamed message was not stored")),
        }
    }
}

async fn retried<T, F>(attempt: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut backoff = (0..STORE_RETRIES).map(|failures| STORE_BACKOFF.delay_ms(failures));
    loop {
        let wait_ms = match (attempt().await, backoff.next()) {
            (Err(error), Some(wait_ms)) if error.is_temporary() => wait_ms,
            (result, _) => return result,
        };
        sleep(Duration::from_millis(wait_ms)).await;
    }
}

fn message(start: &Start, text: String) -> TimMessage {
    let mut message = TimMessage {
        od_type: NORMAL,
        id: Some(start.id),
        data_string: Some(text),
        extend: start.extend.clone().filter(|extend| !extend.is_empty()),
        ..TimMessage::default()
    };
    match &start.chat {
        Chat::Peer(peer) => {
            message.ms_type = message_kind::DIRECT;
            message.to_tid = Some(Tid::of(peer.as_str()));
        }
        Chat::Room(room) => {
            message.ms_type = message_kind::ROOM;
            message.room_tid = Some(Tid::of(room.as_str()));
        }
    }
    message
}

/// Validates the message like one from a client. That removes [`INCOMPLETE`], so the mark is added
/// afterwards.
pub(super) fn command(
    streams: &Streams,
    start: &Start,
    text: String,
    is_incomplete: bool,
) -> Result<Command, Error> {
    let mut command = tim::message_command(&streams.runtime.ids, message(start, text))?;
    if is_incomplete && let Command::SendDirect { body, .. } | Command::SendToRoom { body, .. } = &mut command
    {
        body.0
            .extend
            .get_or_insert_default()
            .insert(INCOMPLETE.to_owned(), "1".to_owned());
    }
    Ok(command)
}
