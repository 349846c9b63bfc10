//! The entry point for commands.

use crate::command::Command;
use crate::draft::Draft;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use crate::transient::Relay;
use tim_core::conversation::Refusal;
use tim_core::id::{Mid, RoomId};
use tim_core::submit;

/// An authorised command.
#[derive(Debug)]
pub enum Prepared {
    Store(Draft),
    Relay(Relay),
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The entry is durable.
    Stored { mid: Mid, room: Option<RoomId> },
    /// The content was passed to the recipients' open sessions.
    Relayed,
    /// The command's result already held, so nothing was stored.
    Unchanged,
}

impl Service {
    /// Runs a command and waits for its outcome.
    #[crate::boxed]
    pub async fn submit(&self, principal: &Principal, command: Command) -> Result<Outcome, Error> {
        match Box::pin(self.prepare(principal, command)).await? {
            Prepared::Store(draft) => Box::pin(self.commit(draft)).await,
            Prepared::Relay(relay) => {
                let route = Box::pin(self.route(principal, &relay)).await?;
                self.relay(principal, relay, &route);
                Ok(Outcome::Relayed)
            }
        }
    }

    /// The first half of [`Self::submit`], for adapters that pipeline drafts through a session's own ordered queue.
    /// For a message between local friends or to a local room, the future is ready when it is first polled.
    #[crate::boxed]
    pub async fn prepare(&self, principal: &Principal, command: Command) -> Result<Prepared, Error> {
        self.check_command(principal, &command)?;
        if principal.is_administered {
            Box::pin(self.accounts.require(&principal.account)).await?;
        }
        self.limit_unsolicited(principal, &command).await?;
        let draft = match command {
            Command::SendDirect {
                to,
                within,
                operation,
                body,
            } => self.send_direct(principal, (to, within), operation, body).await?,
            Command::SendToRoom {
                room,
                operation,
                body,
            } => self.send_to_room(principal, room, operation, body).await?,
            Command::Relay { to, within, content } => {
                return self
                    .prepare_relay(principal, (to, within), content)
                    .await
                    .map(Prepared::Relay);
            }
            Command::Notify { to, body } => Box::pin(self.notify(principal, to, body)).await?,
            Command::Roster {
                peer,
                operation,
                text,
            } => Box::pin(self.change_roster(principal, peer, operation, text)).await?,
            Command::CreateRoom { topic, private } => {
                Box::pin(self.create_room(principal, topic, private)).await?
            }
            Command::Membership {
                room,
                operation,
                target,
                text,
            } => Box::pin(self.change_membership(principal, (room, target), operation, text)).await?,
            Command::UpdateRoom { room, change } => self.update_room(principal, room, &change)?,
        };
        self.finish(draft).await.map(Prepared::Store)
    }

    pub(crate) async fn commit(&self, draft: Draft) -> Result<Outcome, Error> {
        draft.check_size()?;
        let Draft { submission, room } = self.finish(self.if_available(draft)?).await?;
        let operation = submission.operation;
        match self.runtime.engine.tell(submission).await {
            Some(submit::Outcome::Stored {
                refusal: None, entry, ..
            }) => {
                self.runtime.metrics.accepted(operation);
                Ok(Outcome::Stored {
                    mid: entry.mid(),
                    room,
                })
            }
            Some(submit::Outcome::Refused(Refusal::Unchanged)) => Ok(Outcome::Unchanged),
            Some(
                submit::Outcome::Stored {
                    refusal: Some(refusal),
                    ..
                }
                | submit::Outcome::Refused(refusal),
            ) => Err(Error::rejected(operation, refusal)),
            Some(submit::Outcome::Busy) | None => Err(Error::overloaded("too many pending admin operations")),
        }
    }
}
