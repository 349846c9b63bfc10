//! Rooms that a backend declares under its own names.
//!
//! The room's ID derives from its name, and a declaration submits only what differs from the stored room. So
//! it can be repeated after any failure, and [`Redeclaration`] orders concurrent ones.

use crate::account_index::Selection;
use crate::error::Error;
use crate::mirror::{self, Applied, Difference};
use crate::names::{self, Change};
use crate::service::Service;
use crate::tenants::limits::require_listed;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tim_catalogue::administration::{AGAINST_THE_RULES, NO_SUCH_ACCOUNT};
use tim_core::conversation::{
    Audience, Declaration, MAX_MANAGERS, MAX_PROFILE_BYTES, Redeclaration, Refusal, Room, RoomBody as _,
    RoomChange, RoomCreation, RoomOperation, RoomProfile, Standing,
};
use tim_core::id::{AccountId, ContentHash, RoomId};
use tim_core::tenant::Tenant;
use tim_store::{AccountPosition, AccountRow};
use tim_wire::ErrorCode;

/// The rooms that one step of a tenant's erasure deletes.
const ERASURE_STEP_ROOMS: usize = 100;

/// What a declaration asks for. `None` leaves a list as it is.
#[derive(Debug, Default)]
pub struct WantedRoom {
    /// [`Service::declare_room`] adds the claims.
    pub fields: Redeclaration,
    pub members: Option<Vec<AccountId>>,
    pub moderators: Option<Vec<AccountId>>,
}

impl WantedRoom {
    /// Returns whether it needs [`Redeclaration::LEVEL`].
    fn has_newer_fields(&self) -> bool {
        let details = Redeclaration {
            profile: self.fields.profile.clone(),
            ..Redeclaration::default()
        };
        self.moderators.is_some() || self.fields != details
    }
}

/// The result of [`Service::declare_room`].
#[derive(Debug)]
pub struct DeclaredRoom {
    pub id: RoomId,
    pub change: Change,
    /// The members that this call has added and removed, and why it has left others out.
    pub members: Applied,
}

fn conflict(detail: &str) -> Error {
    Error::refused(ErrorCode::PermissionDenied, &AGAINST_THE_RULES, detail)
}

fn hidden_from_audience() -> Error {
    conflict(
        "a room with an audience cannot hide its history: set historyHidden to false, or audience to none",
    )
}

fn needs_level(what: &str) -> Error {
    conflict(&format!(
        "{what} needs feature level 8: finish the upgrade, and remove upgrade.hold_feature_level"
    ))
}

/// Returns whether a step has changed the room. Being superseded is a result, and no error.
fn unless_superseded(step: Result<bool, Error>, applied: &mut Applied) -> Result<bool, Error> {
    match step {
        Err(Error::Rule(Refusal::Superseded)) => {
            applied.is_superseded = true;
            Ok(false)
        }
        other => other,
    }
}

fn check_size(profile: &RoomProfile) -> Result<(), Error> {
    if profile.to_body().len() > MAX_PROFILE_BYTES {
        let detail = format!("room: its details would exceed {MAX_PROFILE_BYTES} bytes");
        return Err(Error::Invalid(detail));
    }
    Ok(())
}

impl Service {
    /// Creates a private room or updates it. An error identifies an account by its entry in `member_names`.
    #[crate::boxed]
    pub async fn declare_room(
        &self,
        declaration: &Declaration,
        mut wanted: WantedRoom,
        member_names: &BTreeMap<AccountId, String>,
    ) -> Result<DeclaredRoom, Error> {
        self.accounts.users.refuse_room_changes()?;
        let tenant = &declaration.tenant;
        require_listed(&self.runtime.config, tenant.as_str())?;
        let id = names::room_id(&self.runtime, &declaration.name, tenant.as_str())?;
        for accounts in [&mut wanted.members, &mut wanted.moderators]
            .into_iter()
            .flatten()
        {
            accounts.sort_unstable();
            accounts.dedup();
        }
        let is_ordered = self.orders_declarations();
        if is_ordered {
            wanted.fields.members_claim = wanted.members.as_deref().map(Redeclaration::claim);
            wanted.fields.moderators_claim = wanted.moderators.as_deref().map(Redeclaration::claim);
        } else if wanted.has_newer_fields() {
            return Err(needs_level("declaring more than a room's members and details"));
        }
        self.check_audience(&wanted.fields)?;
        if let Err(error) = self.check_lists(&id, tenant, &wanted, member_names).await {
            return self.superseded(&id, &wanted.fields).await?.ok_or(error);
        }

        let (room, is_new) = self.ensure_declared(&id, declaration, &wanted.fields).await?;
        let modified = if is_ordered {
            self.redeclare(&room, wanted.fields.clone()).await
        } else {
            self.modify_declared(&room, wanted.fields.profile.clone()).await
        };
        let mut applied = Applied::default();
        let mut is_changed = unless_superseded(modified, &mut applied)?;
        let is_accepted = !applied.is_superseded;
        if let Some(members) = wanted.members.as_ref().filter(|_| is_accepted) {
            // The claim is stored, so no different declaration changes the members after this read.
            let databases = &self.runtime.databases;
            let present = databases.stored_room_accounts(&id, &[Standing::MEMBER]).await?;
            let difference = Difference::between(&present, members);
            let claim = wanted.fields.members_claim;
            applied = mirror::change_claimed_members(&self.runtime, &id, difference, claim).await?;
            is_changed |= applied.changed != Difference::default();
        }
        // A later declaration may have listed only members, and so left the moderators to this one.
        if let Some(mut moderators) = wanted.moderators.filter(|_| is_accepted) {
            moderators.retain(|moderator| !applied.banned.contains(moderator));
            let claim = wanted.fields.moderators_claim;
            let appointed = self.set_moderators(&id, moderators, claim).await;
            is_changed |= unless_superseded(appointed, &mut applied)?;
        }

        let change = if is_new {
            Change::Created
        } else if is_changed {
            Change::Updated
        } else {
            Change::Unchanged
        };
        Ok(DeclaredRoom {
            id,
            change,
            members: applied,
        })
    }

    /// Refuses an audience before its declaration has created the room.
    fn check_audience(&self, fields: &Redeclaration) -> Result<(), Error> {
        if fields.audience.unwrap_or_default() == Audience::None {
            Ok(())
        } else if self.runtime.databases.store().topology().is_some() {
            Err(conflict(
                "an audience is not available with several data centres: list the viewers as members",
            ))
        } else if fields.settings.history_hidden == Some(true) {
            Err(hidden_from_audience())
        } else {
            Ok(())
        }
    }

    #[crate::boxed]
    async fn check_lists(
        &self,
        id: &RoomId,
        tenant: &Tenant,
        wanted: &WantedRoom,
        names: &BTreeMap<AccountId, String>,
    ) -> Result<(), Error> {
        if let Some(members) = &wanted.members {
            self.check_members(tenant, members, names).await?;
        }
        self.check_moderators(id, wanted).await
    }

    /// Returns the result of a declaration whose room has a higher revision. Call it once the members have
    /// been refused: a late retry may name an account that was deleted since.
    ///
    /// # Errors
    /// If the room cannot be read.
    #[crate::boxed]
    pub async fn superseded(
        &self,
        id: &RoomId,
        fields: &Redeclaration,
    ) -> Result<Option<DeclaredRoom>, Error> {
        if fields.revision.is_none() {
            return Ok(None);
        }
        let databases = &self.runtime.databases;
        let found = databases.rooms(std::slice::from_ref(id)).await?.pop().flatten();
        let found = found.filter(|room| !room.cancelled);
        if !found.is_some_and(|room| matches!(fields.apply(&room), Err(Refusal::Superseded))) {
            return Ok(None);
        }
        Ok(Some(DeclaredRoom {
            id: id.clone(),
            change: Change::Unchanged,
            members: Applied {
                is_superseded: true,
                ..Applied::default()
            },
        }))
    }

    fn orders_declarations(&self) -> bool {
        self.runtime.databases.store().features().level() >= Redeclaration::LEVEL
    }

    /// Stores a declaration's fields and claims. Returns whether more than the claims differed.
    #[crate::boxed]
    async fn redeclare(&self, room: &Room, mut fields: Redeclaration) -> Result<bool, Error> {
        check_size(&fields.changed_profile(&room.profile))?;
        let after = fields.apply(room)?;
        if after.hides_history_from_audience() {
            return Err(hidden_from_audience());
        }
        if after == *room {
            return Ok(false);
        }
        let is_changed = after.without_claims() != room.without_claims();
        fields.is_quiet = after.looks_like(room);
        match mirror::declare(&self.runtime, &room.id, fields.to_body(), None).await {
            // Another request has changed the room since it was read.
            Err(Error::Rule(Refusal::NotAllowed)) if fields.is_quiet => {
                fields.is_quiet = false;
                mirror::declare(&self.runtime, &room.id, fields.to_body(), None).await
            }
            result => Ok(result? && is_changed),
        }
    }

    /// Returns whether the moderators differed.
    #[crate::boxed]
    async fn set_moderators(
        &self,
        id: &RoomId,
        moderators: Vec<AccountId>,
        claim: Option<ContentHash>,
    ) -> Result<bool, Error> {
        let room = self.runtime.databases.room(id).await?;
        if room.is_some_and(|room| room.managers == moderators) {
            return Ok(false);
        }
        let change = RoomChange {
            managers: Some(moderators),
            ..RoomChange::default()
        };
        mirror::declare(&self.runtime, id, change.to_body(), claim).await
    }

    /// Fails unless the moderators are among the declared members, or without those among the present ones.
    #[crate::boxed]
    async fn check_moderators(&self, id: &RoomId, wanted: &WantedRoom) -> Result<(), Error> {
        let moderators = wanted.moderators.as_deref().unwrap_or_default();
        let count = moderators.len();
        if count > MAX_MANAGERS {
            let detail = format!("moderators: {count} accounts; valid: at most {MAX_MANAGERS}");
            return Err(Error::Invalid(detail));
        }
        for moderator in moderators {
            let is_member = match &wanted.members {
                Some(members) => members.binary_search(moderator).is_ok(),
                None => self.runtime.databases.is_member(id, moderator).await?,
            };
            if !is_member {
                let detail = "moderators: one of them is not a member; list each in members too";
                return Err(Error::Invalid(detail.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the room of a name in an account's domain, if the account is a member. Others do not learn
    /// whether it exists.
    #[crate::boxed]
    pub async fn find_declared_room(&self, viewer: &AccountId, name: &str) -> Result<Option<RoomId>, Error> {
        let databases = &self.runtime.databases;
        let tenant = databases.recorded_tenant(viewer).await?.unwrap_or_default();
        let room = names::room_id(&self.runtime, name, tenant.as_str())?;
        Ok(databases.is_member(&room, viewer).await?.then_some(room))
    }

    /// Returns the room, and whether this call has created it.
    #[crate::boxed]
    async fn ensure_declared(
        &self,
        id: &RoomId,
        declaration: &Declaration,
        fields: &Redeclaration,
    ) -> Result<(Arc<Room>, bool), Error> {
        let databases = &self.runtime.databases;
        let mut found = databases.rooms(std::slice::from_ref(id)).await?.pop().flatten();
        let mut is_new = false;
        if found.is_none() {
            let creation = RoomCreation {
                id: id.clone(),
                private: true,
                profile: fields.changed_profile(&RoomProfile {
                    extra: Some(declaration.to_extra()),
                    ..RoomProfile::default()
                }),
            };
            check_size(&creation.profile)?;
            is_new =
                mirror::change_room(&self.runtime, id, RoomOperation::Create, creation.to_body()).await?;
            found = databases.rooms(std::slice::from_ref(id)).await?.pop().flatten();
        }
        let room = found.ok_or(Error::NoSuchRoom(None))?;
        if room.cancelled {
            return Err(conflict(
                "the room of this name was deleted, and a name cannot be used again: choose another name",
            ));
        }
        if room.declaration().as_ref() != Some(declaration) {
            return Err(conflict(
                "an import has created the room of this name with a founder: use PATCH and the routes for members",
            ));
        }
        Ok((room, is_new))
    }

    /// Fails unless the accounts fit into a room and exist in its tenant.
    #[crate::boxed]
    async fn check_members(
        &self,
        tenant: &Tenant,
        members: &[AccountId],
        names: &BTreeMap<AccountId, String>,
    ) -> Result<(), Error> {
        let count = members.len();
        let count_max = self.runtime.config.limits.room_members_max;
        if count > count_max as usize {
            return Err(Error::Invalid(format!(
                "members: {count} accounts; valid: at most {count_max} (limits.room_members_max)"
            )));
        }
        for member in members {
            self.accounts
                .refuse_address(member, "membership of a declared room")?;
        }
        for members in members.chunks(names::ROWS_PER_READ) {
            self.require_accounts(tenant, members, names).await?;
        }
        Ok(())
    }

    /// Fails unless the accounts exist in a tenant.
    #[crate::boxed]
    async fn require_accounts(
        &self,
        tenant: &Tenant,
        members: &[AccountId],
        names: &BTreeMap<AccountId, String>,
    ) -> Result<(), Error> {
        let exist = self.accounts.records.all_exist(members.to_vec()).await?;
        let own = self
            .runtime
            .databases
            .accounts_in(tenant, members.to_vec())
            .await?;
        if exist && own.len() == members.len() {
            return Ok(());
        }
        let own = BTreeSet::from_iter(own);
        let rows = self.runtime.databases.find_accounts(members).await?;
        let mut all = members.iter().zip(rows);
        let unknown = all.find(|(member, row)| row.account().is_none() || !own.contains(*member));
        // An ID may be another tenant's, so only a name shows whether its account was deleted.
        let detail = match unknown.map(|(member, row)| (member, names.get(member), row)) {
            Some((_, Some(name), AccountRow::Deleted)) => format!(
                "members: the account {name:?} was deleted, and its name cannot be used again: leave it out"
            ),
            Some((_, Some(name), _)) => format!(
                "members: {name:?} has no account in the room's domain: declare it with PUT /accounts/name:NAME"
            ),
            Some((member, None, _)) => format!(
                "{member} has no account in the room's domain: declare the user, unless it was deleted"
            ),
            None => "a member has no account in the room's domain: leave it out".to_owned(),
        };
        Err(Error::refused(ErrorCode::Account, &NO_SUCH_ACCOUNT, detail))
    }

    /// Sets the fields that `profile` has. Returns whether any of them differed.
    #[crate::boxed]
    pub async fn modify_declared(&self, room: &Room, profile: RoomProfile) -> Result<bool, Error> {
        let after = room.profile.changed_by(&profile);
        if after == room.profile {
            return Ok(false);
        }
        check_size(&after)?;
        let change = RoomChange {
            profile,
            ..RoomChange::default()
        };
        mirror::change_room(&self.runtime, &room.id, RoomOperation::Modify, change.to_body()).await
    }

    /// Makes a member the founder of a default room, and sets the fields that `profile` has.
    #[crate::boxed]
    pub async fn appoint_founder(
        &self,
        room: &RoomId,
        founder: AccountId,
        profile: RoomProfile,
    ) -> Result<(), Error> {
        if !self.runtime.databases.is_member(room, &founder).await? {
            return Err(conflict("the founder must be a member: add the account first"));
        }
        let change = RoomChange {
            founder: Some(founder),
            managers: None,
            // This removes the declaration.
            profile: RoomProfile {
                extra: Some(BTreeMap::new()),
                ..profile
            },
        };
        mirror::change_room(&self.runtime, room, RoomOperation::Modify, change.to_body()).await?;
        Ok(())
    }

    /// Applies an administrator's operation on one member of a declared room. Repeating it is no error.
    #[crate::boxed]
    pub async fn change_declared_member(
        &self,
        room: &Room,
        operation: RoomOperation,
        account: Option<AccountId>,
    ) -> Result<(), Error> {
        let declaration = room.declaration().ok_or(Error::NoSuchRoom(None))?;
        let mut difference = Difference::default();
        match (operation, account) {
            (RoomOperation::Pull, Some(account)) => {
                difference.admit.push(account);
                self.check_members(&declaration.tenant, &difference.admit, &BTreeMap::new())
                    .await?;
            }
            (RoomOperation::Kick, Some(account)) => difference.dismiss.push(account),
            (RoomOperation::Ban, Some(account)) => {
                if room.private && !self.orders_declarations() {
                    return Err(needs_level("a ban in a declared room"));
                }
                self.accounts.require(&account).await?;
                return mirror::ban(&self.runtime, &room.id, account).await;
            }
            (RoomOperation::Cancel, _) if room.members == 0 => return self.delete_declared(&room.id).await,
            (RoomOperation::Cancel, _) => return Err(conflict("the room has members: set removeMembers")),
            _ => {
                return Err(conflict(
                    "a declared room has no join requests: add or remove the member instead",
                ));
            }
        }
        mirror::change_members(&self.runtime, &room.id, difference).await?;
        Ok(())
    }

    /// Removes the members of a declared room and cancels it.
    #[crate::boxed]
    pub(crate) async fn delete_declared(&self, room: &RoomId) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        let present = databases.stored_room_accounts(room, &[Standing::MEMBER]).await?;
        mirror::change_members(&self.runtime, room, Difference::between(&present, &[])).await?;
        mirror::change_room(&self.runtime, room, RoomOperation::Cancel, Bytes::new()).await?;
        Ok(())
    }

    /// Deletes some of a tenant's declared rooms, and returns their number. No account's deletion ends them,
    /// because they have no founder.
    #[crate::boxed]
    pub async fn erase_declared_rooms(&self, tenant: &Tenant) -> Result<usize, Error> {
        let mut count = 0;
        let mut next = Some(AccountPosition::default());
        while let Some(after) = next.filter(|_| count == 0) {
            let selection = Selection {
                tenant: Some(tenant),
                after,
                limit: ERASURE_STEP_ROOMS,
            };
            let page = self.account_index.rooms(selection).await?;
            for listed in page.items.iter().filter(|one| one.room.declaration().is_some()) {
                self.delete_declared(&listed.room.id).await?;
                count += 1;
            }
            next = page.next;
        }
        Ok(count)
    }
}
