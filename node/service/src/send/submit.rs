//! The entry point for commands.

use super::SendPath;
use super::moderate::{Subject, Unmoderated};
use super::transient::Relay;
use crate::command::Command;
use crate::draft::Draft;
use crate::error::Error;
use crate::limits::budget::Prepaid;
use crate::principal::Principal;
use crate::tenants::limits::is_message;
use crate::tenants::settings::tenant_for;
use std::sync::Arc;
use tim_core::conversation::{Entry, Operation, Refusal};
use tim_core::id::{Mid, RoomId};
use tim_core::submit;
use tim_core::tenant::Tenant;
use tokio::time::Instant;

/// An authorised command.
#[derive(Debug)]
pub enum Prepared {
    Store(Draft),
    /// The send hook must see it first.
    Moderate(Box<Unmoderated>),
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

impl SendPath {
    /// Runs a command and waits for its outcome.
    #[crate::boxed]
    pub async fn submit(&self, principal: &Principal, command: Command) -> Result<Outcome, Error> {
        match self.prepare(principal, command).await? {
            Prepared::Store(draft) => Box::pin(self.commit_prepared(draft)).await,
            Prepared::Moderate(unmoderated) => {
                let draft = self.await_send_hook(unmoderated).await?;
                Box::pin(self.commit_prepared(draft)).await
            }
            Prepared::Relay(relay) => {
                let route = self.route(principal, &relay, None).await?;
                self.relay(principal, relay, &route);
                Ok(Outcome::Relayed)
            }
        }
    }

    /// The first half of [`Self::submit`], for adapters that pipeline drafts through a session's own ordered
    /// queue. For a message between local friends or to a local room, the future is ready when it is first
    /// polled.
    #[crate::boxed]
    pub async fn prepare(&self, principal: &Principal, command: Command) -> Result<Prepared, Error> {
        self.addresses.check_command(principal, &command)?;
        if self.access.has_tenants() {
            self.access.admit_command(principal, &command).await?;
        }
        if self.access.limits_reach_of(principal) {
            self.access.check_reach_of_command(principal, &command).await?;
        }
        if let Some(path) = command.write_path() {
            self.access.require_moderation(principal, path).await?;
        }
        let mut bot = None;
        if principal.is_administered {
            self.accounts.require(&principal.account).await?;
            if self.accounts.records.is_bot(&principal.account).await? {
                bot = Some(principal.clone().with_bot(true));
            }
        }
        let principal = bot.as_ref().unwrap_or(principal);
        self.limit_unsolicited(principal, &command).await?;
        let tenant = self.admit_for_tenant(principal, &command).await?;
        let prepaid = self.budgets.admit_command(principal, &command).await?;
        let subject = match self.send_hooks.of(tenant.as_ref()) {
            Some(_) => Subject::of(principal, tenant, &command),
            None => None,
        };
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
            Command::Notify { to, body } => self.notify(principal, to, body).await?,
            Command::Roster {
                peer,
                operation,
                text,
            } => self.change_roster(principal, peer, operation, text).await?,
            Command::CreateRoom {
                earlier: Some(earlier),
                ..
            } => self.continue_room(principal, &earlier).await?,
            Command::CreateRoom { topic, private, .. } => self.create_room(principal, topic, private).await?,
            Command::Membership {
                room,
                operation,
                target,
                text,
            } => {
                self.change_membership(principal, (room, target), operation, text)
                    .await?
            }
            Command::UpdateRoom { room, mut change } => {
                self.update_room(principal, room, &mut change).await?
            }
        };
        let draft = self.addresses.finish(draft).await?;
        self.budgets.check_size(principal, &draft)?;
        self.budgets.admit(&draft, prepaid).await?;
        Ok(match subject {
            Some(subject) => Prepared::Moderate(subject.with(draft)),
            None => Prepared::Store(draft),
        })
    }

    /// Applies the tenant's limits to a new message, and returns the principal's tenant.
    async fn admit_for_tenant(
        &self,
        principal: &Principal,
        command: &Command,
    ) -> Result<Option<Tenant>, Error> {
        let Some(tenant) = tenant_for(&self.runtime, principal).await? else {
            return Ok(None);
        };
        let is_counted = match command {
            Command::SendDirect { operation, .. } => is_message(*operation),
            Command::SendToRoom { operation, .. } => is_message(Operation::Room(*operation)),
            _ => false,
        };
        if is_counted {
            self.tenants.limits.count_message(&tenant)?;
            // A session's frame has already waited for its turn.
            if principal.session.is_none()
                && let Some(turn) = self.tenants.limits.turn(&tenant)
            {
                _ = turn.await;
            }
        }
        Ok(Some(tenant))
    }

    /// Stores a draft without calling the send hook, so users' text must come through [`Self::submit`].
    #[crate::boxed]
    pub(crate) async fn commit(&self, draft: Draft) -> Result<Outcome, Error> {
        self.budgets.admit(&draft, Prepaid::default()).await?;
        self.commit_prepared(draft).await
    }

    /// Stores a draft that has been charged to its sender's budget.
    async fn commit_prepared(&self, draft: Draft) -> Result<Outcome, Error> {
        let room = draft.room.clone();
        Ok(match self.store(draft).await? {
            Some((entry, _)) => Outcome::Stored {
                mid: entry.mid(),
                room,
            },
            None => Outcome::Unchanged,
        })
    }

    /// Returns the entry and whether an earlier submission has stored it, or `None` if the draft changes
    /// nothing.
    pub(super) async fn store(&self, draft: Draft) -> Result<Option<(Arc<Entry>, bool)>, Error> {
        draft.check_size()?;
        let Draft { submission, .. } = self.addresses.finish(self.if_available(draft)?).await?;
        let operation = submission.operation;
        let since = Instant::now();
        match self.runtime.engine.tell(submission).await {
            Some(submit::Outcome::Stored {
                refusal: None,
                entry,
                repeated,
                ..
            }) => {
                let metrics = &self.runtime.metrics;
                metrics.accepted(operation);
                if !repeated && (is_message(operation) || operation == Operation::System) {
                    metrics.record_traffic(since, Instant::now(), tim_telemetry::current_trace());
                }
                if is_message(operation) {
                    self.tenants.limits.committed(since);
                }
                Ok(Some((entry, repeated)))
            }
            Some(submit::Outcome::Refused(Refusal::Unchanged)) => Ok(None),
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
