//! Granting a session to the members whose keys were unavailable when it started.

use super::send::{Audience, BOXES_MAX};
use super::{Access, Device};
use crate::encoding::Bytes;
use crate::host::{Grant, KeyBox, Request};
use crate::session::{self, Inbound, InboundId};
use crate::state::PendingGrant;
use crate::{Chat, Error, Host};

/// Attempts back off between these intervals, because each one can wait for a host that is down.
const RETRY_MIN_MS: u64 = 5_000;
const RETRY_MAX_MS: u64 = 600_000;

impl<H: Host> Device<H> {
    /// Retries the pending grants of all rooms.
    pub(super) async fn grant_all_pending(&mut self) {
        let mut rooms: Vec<String> = Vec::new();
        for pending in &self.state.pending_grants {
            if !rooms.contains(&pending.room) {
                rooms.push(pending.room.clone());
            }
        }
        for room in rooms {
            Box::pin(self.grant_pending(&room)).await.ok();
        }
    }

    /// Retries the pending grants of a conversation after the backoff. A failure leaves them pending.
    pub(super) async fn grant_pending_if_due(&mut self, chat: &Chat) {
        let now_ms = self.host.now_ms();
        let is_due = |pending: &PendingGrant| {
            let backoff = pending.tried_ms.abs_diff(pending.since_ms) / 2;
            now_ms.abs_diff(pending.tried_ms) >= backoff.clamp(RETRY_MIN_MS, RETRY_MAX_MS)
        };
        if let Chat::Room(room) = chat
            && (self.state.pending_grants.iter()).any(|pending| pending.room == *room && is_due(pending))
        {
            Box::pin(self.grant_pending(room)).await.ok();
        }
    }

    async fn grant_pending(&mut self, room: &str) -> Result<(), Error> {
        let chat = Chat::Room(room.to_owned());
        let now_ms = self.host.now_ms();
        for pending in &mut self.state.pending_grants {
            if pending.room == room {
                pending.tried_ms = now_ms;
            }
        }
        let audience = match self.audience(&chat).await {
            // The account has left the room, or the room is gone.
            Err(Error::Server {
                code: 4104..=4109, ..
            }) => Audience::new(String::new()),
            result => result?.1,
        };
        self.check_named_versions(&chat, &audience)?;
        let is_served = |pending: &PendingGrant| {
            let mut records = audience.records.iter();
            pending.room == room && records.any(|record| record.account == pending.member.account)
        };
        while let Some(first) = self
            .state
            .pending_grants
            .iter()
            .find(|pending| is_served(pending))
        {
            let id = InboundId {
                chat: chat.clone(),
                sender: self.account.clone(),
                session: first.session,
            };
            self.grant_late(&id, &audience).await?;
            self.state
                .pending_grants
                .retain(|pending| pending.session != id.session || !is_served(pending));
            // It still reports the member as excluded.
            self.outbound.remove(&chat);
        }
        self.state.pending_grants.retain(|pending| {
            let account = &pending.member.account;
            let mut members = audience.members.iter();
            pending.room != room
                || audience.pending.iter().any(|member| member.account == *account)
                || members.any(|member| member.account == *account && member.access != Access::NoKeys)
        });
        self.save().await
    }

    /// Takes a session's key from the own grant, and boxes it for the pending members that still have the
    /// same identity.
    async fn grant_late(&self, id: &InboundId, audience: &Audience) -> Result<(), Error> {
        let (grants, _) = self.fetch_grants(&id.chat, std::slice::from_ref(id)).await?;
        let vault = &self.state.vault;
        // Retention may have deleted it. Opening it proves that it holds the key of this session.
        let is_genuine = |grant: &&Grant| Inbound::open(id, grant, &self.account, vault).is_ok();
        let Some(grant) = grants.iter().find(is_genuine) else {
            return Ok(());
        };
        let key = session::open_box(grant, vault).map_err(|_| Error::InvalidResponse)?;
        let mut boxes = Vec::new();
        for record in &audience.records {
            let is_owed = |pending: &PendingGrant| {
                pending.session == id.session
                    && pending.member.account == record.account
                    && pending.member.master == record.master
            };
            if self.state.pending_grants.iter().any(is_owed)
                && let Some(data) = self.olm.make_box(record.reader, &key)
            {
                boxes.push(KeyBox {
                    account: record.account.clone(),
                    data: Bytes(data),
                });
            }
        }
        for boxes in boxes.chunks(BOXES_MAX) {
            let request = Request::PutGrants {
                chat: &id.chat,
                epoch: &audience.epoch,
                session: &id.session.to_base64(),
                header: &grant.header,
                boxes,
            };
            self.call(&request).await?;
        }
        Ok(())
    }
}
