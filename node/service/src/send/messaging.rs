//! Stored messages: direct, to rooms, and from the system.

use super::mention_rule::mentions_everyone;
use super::{SendPath, watchers};
use crate::chat::Chat;
use crate::command::Body;
use crate::draft::Draft;
use crate::error::Error;
use crate::listing::list_own;
use crate::principal::Principal;
use tim_core::conversation::{Operation, Refusal, RoomOperation};
use tim_core::id::{AccountId, Mid, RoomId};
use tim_core::placement;
use tim_node_runtime::session::Envelope;
use tim_wire::Tid;

impl SendPath {
    pub(super) async fn send_direct(
        &self,
        from: &Principal,
        (to, within): (AccountId, Option<RoomId>),
        operation: Operation,
        mut body: Body,
    ) -> Result<Draft, Error> {
        let chat = || Chat::Peer(to.clone());
        let removal = match operation {
            Operation::React(mid) => self.removal_key((&from.account, chat()), mid, &body).await,
            _ => None,
        };
        if let (Some(_), Some(mid)) = (&within, operation.erases()) {
            body.0.room_tid = self.room_of_message(&from.account, &to, mid).await;
        }
        let erases_own = removal.is_some() || matches!(operation, Operation::Revoke(_));
        let authorised = self.authorise_direct(from, (&to, within.as_ref()), operation, erases_own);
        let vouched = match authorised.await {
            Err(refusal) if !refusal.is_temporary() => {
                let draft = Draft::direct(from, to, operation, body);
                // Refusing a retry would tell its sender that nothing was stored.
                let stored = self.runtime.databases.repeated_entry(&draft.submission).await?;
                return stored.map(|_| draft).ok_or(refusal);
            }
            vouched => vouched?,
        };
        let key = removal.or(self.attachment_key(from, chat, &mut body).await?);
        let mut draft = Draft::direct(from, to, operation, body).with_key(key);
        draft.submission.vouched = vouched;
        self.if_available(draft)
    }

    async fn authorise_direct(
        &self,
        from: &Principal,
        (to, within): (&AccountId, Option<&RoomId>),
        operation: Operation,
        erases_own: bool,
    ) -> Result<bool, Error> {
        if let Operation::Burn(mid) = operation {
            self.access.check_burn(from, to, mid).await?;
        }
        let burnt = match operation {
            Operation::Burn(mid) if !from.is_administered => Some(mid),
            _ => None,
        };
        // An author can erase a private message also after such messages have been turned off.
        let within = within.filter(|_| !erases_own || self.runtime.config.rooms.private_messages);
        let vouched = if *to == from.account {
            list_own(&self.runtime.databases, to).await?;
            true
        } else {
            match self.access.authorise(from, to, within, burnt).await {
                // The home lets an author erase its own content without any basis.
                Err(Error::Rule(_) | Error::DeniedByPolicy) if erases_own => false,
                basis => basis?,
            }
        };
        if let Some(room) = within.filter(|_| !erases_own && operation.erases().is_none()) {
            Box::pin(self.access.writable_room(room, &from.account)).await?;
        }
        Ok(vouched)
    }

    /// Returns the room of a private message within a room. An erasure needs no membership, so the room that
    /// it names is unverified.
    #[crate::boxed]
    async fn room_of_message(&self, from: &AccountId, to: &AccountId, mid: Mid) -> Option<Tid> {
        let conversation = placement::direct_conversation(from, to);
        let entry = self
            .runtime
            .databases
            .entry_by_mid(&conversation, mid)
            .await
            .ok()??;
        Envelope::open(&entry.body).ok()?.message().ok()?.room_tid
    }

    /// The room's home checks membership.
    pub(super) async fn send_to_room(
        &self,
        from: &Principal,
        room: RoomId,
        operation: RoomOperation,
        mut body: Body,
    ) -> Result<Draft, Error> {
        if !self.accounts.align_room(&room).await? {
            return Err(Error::NoSuchRoom(None));
        }
        let mut written_hash = None;
        if let RoomOperation::Edit(mid) = operation {
            let found = Box::pin(self.access.room(&room)).await?;
            if found.is_some_and(|room| room.settings.history_hidden) {
                // A retry must be recognised also if the setting has changed since.
                written_hash = Some(body.clone().seal(from, None, Some(mid)).1);
                body.withhold_content();
            }
        }
        let chat = || Chat::Room(room.clone());
        let key = match operation {
            RoomOperation::React(mid) => self.removal_key((&from.account, chat()), mid, &body).await,
            _ => self.attachment_key(from, chat, &mut body).await?,
        };
        let client_id = body.client_id();
        let in_room = Operation::Room(operation);
        let key_epoch = body.key_epoch();
        let permitted = match operation {
            RoomOperation::Revoke(mid) => self.access.check_room_revoke(from, &room, mid).await,
            _ if !from.account.is_reserved() && mentions_everyone(body.0.extend.as_ref()) => {
                match from.watching(&room) {
                    Some(_) => Err(watchers::mention_refused()),
                    None => self.check_mention_rule(&room, &from.account).await,
                }
            }
            _ => Ok(()),
        };
        let (bytes, hash) = body.seal(from, None, in_room.target());
        let sealed = (bytes, written_hash.unwrap_or(hash));
        let vouched = match from.watching(&room) {
            Some(watched) => self.vouch_for_watcher(from, watched, operation).await?,
            None => false,
        };
        let draft = Draft::in_room(from, (room, from.account.clone()), operation, sealed);
        let mut draft = draft.with_client_id(client_id).with_key_epoch(key_epoch);
        draft.submission.vouched = vouched;
        if let Err(refusal) = permitted {
            // Refusing a retry would tell its sender that nothing was stored.
            let stored = self.runtime.databases.repeated_entry(&draft.submission).await?;
            stored.ok_or(refusal)?;
        }
        self.if_available(draft.with_key(key))
    }

    #[crate::boxed]
    pub(super) async fn notify(&self, from: &Principal, to: AccountId, body: Body) -> Result<Draft, Error> {
        if from.account != AccountId::system() {
            return Err(Refusal::NotAllowed.into());
        }
        self.accounts.require(&to).await?;
        let client_id = body.client_id();
        let sealed = Envelope::seal_system(*body.0, Tid::of(to.as_str()));
        let draft = Draft::new(
            from,
            (placement::system_conversation(&to), to),
            Operation::System,
            sealed,
        );
        Ok(draft.with_client_id(client_id))
    }

    /// Fails fast while the conversation's database is down.
    pub(super) fn if_available(&self, draft: Draft) -> Result<Draft, Error> {
        let problem = self
            .runtime
            .databases
            .write_error_of(&draft.submission.conversation);
        problem.map_or(Ok(draft), |report| Err(report.into()))
    }
}
