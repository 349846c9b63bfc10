//! Rooms that a backend declares under its own names.
//!
//! The room's ID derives from its name, and a declaration submits only what differs from the stored room. So
//! it can be repeated after any failure, and equal declarations can run concurrently.

use crate::account_index::Selection;
use crate::error::Error;
use crate::mirror::{self, Difference};
use crate::names::{self, Change};
use crate::service::Service;
use crate::tenants::limits::require_listed;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tim_catalogue::administration::{AGAINST_THE_RULES, NO_SUCH_ACCOUNT};
use tim_core::conversation::{
    Declaration, MAX_PROFILE_BYTES, Room, RoomBody as _, RoomChange, RoomCreation, RoomOperation,
    RoomProfile, Standing,
};
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_store::{AccountPosition, AccountRow};
use tim_wire::ErrorCode;

/// The rooms that one step of a tenant's erasure deletes.
const ERASURE_STEP_ROOMS: usize = 100;

/// The result of [`Service::declare_room`].
#[derive(Debug)]
pub struct DeclaredRoom {
    pub id: RoomId,
    pub change: Change,
    /// The members that this call has added and removed.
    pub members: Difference,
}

fn conflict(detail: &str) -> Error {
    Error::refused(ErrorCode::PermissionDenied, &AGAINST_THE_RULES, detail)
}

fn check_size(profile: &RoomProfile) -> Result<(), Error> {
    if profile.to_body().len() > MAX_PROFILE_BYTES {
        let detail = format!("room: its details would exceed {MAX_PROFILE_BYTES} bytes");
        return Err(Error::Invalid(detail));
    }
    Ok(())
}

impl Service {
    /// Creates a private room or updates it. Fields that `profile` lacks stay as they are, and so do the
    /// members without `members`. An error identifies a member by its entry in `member_names`.
    #[crate::boxed]
    pub async fn declare_room(
        &self,
        declaration: &Declaration,
        profile: RoomProfile,
        mut members: Option<Vec<AccountId>>,
        member_names: &BTreeMap<AccountId, String>,
    ) -> Result<DeclaredRoom, Error> {
        self.accounts.users.refuse_room_changes()?;
        let tenant = &declaration.tenant;
        require_listed(&self.runtime.config, tenant.as_str())?;
        let id = names::room_id(&self.runtime, &declaration.name, tenant.as_str())?;
        if let Some(members) = &mut members {
            members.sort_unstable();
            members.dedup();
            self.check_members(tenant, members, member_names).await?;
        }

        let (room, is_new) = self.ensure_declared(&id, declaration, &profile).await?;
        let is_modified = self.modify_declared(&room, profile).await?;
        let mut changed = Difference::default();
        if let Some(wanted) = members {
            let databases = &self.runtime.databases;
            let present = databases.stored_room_accounts(&id, &[Standing::MEMBER]).await?;
            changed =
                mirror::change_members(&self.runtime, &id, Difference::between(&present, &wanted)).await?;
        }

        let change = if is_new {
            Change::Created
        } else if is_modified || changed != Difference::default() {
            Change::Updated
        } else {
            Change::Unchanged
        };
        Ok(DeclaredRoom {
            id,
            change,
            members: changed,
        })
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
        profile: &RoomProfile,
    ) -> Result<(Arc<Room>, bool), Error> {
        let databases = &self.runtime.databases;
        let mut found = databases.rooms(std::slice::from_ref(id)).await?.pop().flatten();
        let mut is_new = false;
        if found.is_none() {
            let creation = RoomCreation {
                id: id.clone(),
                private: true,
                profile: RoomProfile {
                    extra: Some(declaration.to_extra()),
                    ..profile.clone()
                },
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
            (RoomOperation::Ban, Some(account)) if !room.private => {
                self.accounts.require(&account).await?;
                return mirror::ban(&self.runtime, &room.id, account).await;
            }
            (RoomOperation::Cancel, _) if room.members == 0 => return self.delete_declared(&room.id).await,
            (RoomOperation::Cancel, _) => return Err(conflict("the room has members: set removeMembers")),
            _ => {
                return Err(conflict(
                    "a declared room has no bans or join requests: add or remove the member instead",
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
