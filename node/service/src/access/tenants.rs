//! The boundary between tenants. Every account or room that a request names passes
//! [`AccessControl::is_within`], for which a foreign ID and one that never existed are the same. The
//! runtime's lists and deliveries omit relations that are older than the setting.

pub(super) mod names;

use super::AccessControl;
use crate::chat::Chat;
use crate::command::Command;
use crate::error::Error;
use crate::policy::MissingRoom;
use crate::principal::Principal;
use tim_catalogue::protocol::CROSSES_TENANTS;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_wire::ErrorCode;
use tim_wire::extension::TimRequest;

impl AccessControl {
    /// Returns `tenants.enabled`.
    pub fn has_tenants(&self) -> bool {
        self.runtime.config.tenants.enabled
    }

    /// Returns whether an account or room exists for a tenant. With tenants off, every ID passes.
    #[crate::boxed]
    pub async fn is_within(&self, tenant: &Tenant, named: &Chat) -> Result<bool, Error> {
        match named {
            _ if !self.has_tenants() => Ok(true),
            Chat::Peer(account) => self.accounts.records.belongs_to(tenant, account).await,
            Chat::Room(room) => {
                let conversation = placement::room_conversation(room);
                Ok(self.runtime.databases.is_room_in(tenant, &conversation).await?)
            }
        }
    }

    /// [`Self::is_within`] for the tenant of an account.
    #[crate::boxed]
    pub(crate) async fn exists_for(&self, viewer: &AccountId, named: &Chat) -> Result<bool, Error> {
        match self.runtime.tenant_of(viewer).await? {
            Some(tenant) => self.is_within(&tenant, named).await,
            None => Ok(false),
        }
    }

    /// Keeps the accounts that exist for a viewer, in order: those of its tenant that are within its reach.
    #[crate::boxed]
    pub async fn accounts_for(
        &self,
        viewer: &AccountId,
        mut accounts: Vec<AccountId>,
    ) -> Result<Vec<AccountId>, Error> {
        if self.limits_reach() {
            accounts = self.known_accounts(viewer, accounts).await?;
        }
        match self.runtime.tenant_of(viewer).await? {
            Some(tenant) => Ok(self.runtime.databases.accounts_in(&tenant, accounts).await?),
            None => Ok(Vec::new()),
        }
    }

    /// [`Self::accounts_for`] for rooms.
    #[crate::boxed]
    pub(super) async fn rooms_for(
        &self,
        viewer: &AccountId,
        mut rooms: Vec<RoomId>,
    ) -> Result<Vec<RoomId>, Error> {
        if self.limits_reach() {
            rooms = self.listed_among(viewer, &rooms.into_iter().collect()).await?;
        }
        if !self.has_tenants() {
            return Ok(rooms);
        }
        let listed = rooms.iter().map(names::listed_room).collect();
        let active = self.runtime.databases.active_in_list(viewer, listed).await?;
        rooms.retain(|room| active.contains(&names::listed_room(room)));
        Ok(rooms)
    }

    /// Fails with `missing` if an account or room does not exist for the principal. An administrator without
    /// a tenant is told instead that it belongs to another tenant than the account that it acts for.
    #[crate::boxed]
    pub(crate) async fn admit_id(&self, from: &Principal, named: &Chat, missing: Error) -> Result<(), Error> {
        if from.is_confined {
            return self
                .is_within(from.tenant(), named)
                .await?
                .then_some(())
                .ok_or(missing);
        }
        if from.account.is_reserved() {
            return Ok(());
        }
        let own = self.runtime.tenant_of(&from.account).await?;
        let other = match named {
            Chat::Peer(account) => self.runtime.tenant_of(account).await?,
            Chat::Room(room) => self.runtime.tenant_of_room(room).await?,
        };
        match own.zip(other) {
            Some((own, other)) if own != other => {
                let own = own.as_str();
                let other = other.as_str();
                let detail = format!(
                    "the request would join the tenants {own:?} and {other:?}: name accounts and rooms of one tenant"
                );
                Err(Error::refused(
                    ErrorCode::PermissionDenied,
                    &CROSSES_TENANTS,
                    detail,
                ))
            }
            _ => Ok(()),
        }
    }

    /// [`Self::admit_id`] with the error of a message, for a chat within the principal's reach. It reads
    /// nothing with tenants off and an unlimited reach.
    pub(crate) async fn admit_chat(&self, from: &Principal, chat: &Chat) -> Result<(), Error> {
        if self.limits_reach_of(from) {
            let named = vec![(chat.clone(), names::missing(chat))];
            self.require_known(&from.account, named).await?;
        }
        if self.has_tenants() {
            self.admit_id(from, chat, names::missing(chat)).await
        } else {
            Ok(())
        }
    }

    /// Checks every ID in a command. An administrator without a tenant may remove a suspended relation.
    #[crate::boxed]
    pub(crate) async fn admit_command(&self, from: &Principal, command: &Command) -> Result<(), Error> {
        if !from.is_confined && names::is_removal(command) {
            return Ok(());
        }
        for (named, missing) in names::of_command(command) {
            self.admit_id(from, &named, missing).await?;
        }
        Ok(())
    }

    /// Checks every ID in a request of command 98, except in the lists whose handlers omit what does not
    /// exist.
    #[crate::boxed]
    pub(crate) async fn admit_request(
        &self,
        from: &Principal,
        request: &TimRequest,
        missing_room: MissingRoom,
    ) -> Result<(), Error> {
        for (named, missing) in names::of_request(&self.runtime.ids, request, missing_room) {
            self.admit_id(from, &named, missing).await?;
        }
        Ok(())
    }
}
