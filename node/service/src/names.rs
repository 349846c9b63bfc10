//! A backend's own names for rooms, and the names in the JSON that it receives.
//!
//! A name derives its ID, so no table maps one to the other. The way back needs the name that a declaration
//! has stored with the account or room.

use crate::error::Error;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use tim_catalogue::Report;
use tim_core::border::account::profile::declared_name;
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_store::account_index::names::default_room_seed;
use tim_store::{AccountRow, import};

/// The ID of a deleted room cannot be used again, so each default room has several.
pub(crate) const DEFAULT_ROOM_GENERATIONS: u8 = 16;

/// Marks a name where an ID is expected.
pub const PREFIX: &str = "name:";
/// The longest name, which is also the longest subject of a JWT.
pub const NAME_BYTES_MAX: usize = 256;
/// The fields that map an object's IDs to names.
pub const ACCOUNT_NAMES: &str = "accountNames";
pub const ROOM_NAMES: &str = "roomNames";
/// The fields of webhook events and send hook messages that hold an ID. Unlike the admin API's responses,
/// they have no schema that says so.
const EVENT_ACCOUNT_FIELDS: &[&str] = &["account", "by", "from", "reporter", "to"];
const EVENT_ROOM_FIELD: &str = "room";
/// The fields whose content users choose.
const OPAQUE_FIELDS: &[&str] = &["content", "extend"];
/// Rows per read. Each may hold a profile of 64 KiB.
pub const ROWS_PER_READ: usize = 500;

/// The effect of a declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Created,
    Updated,
    Unchanged,
}

/// Returns the ID of the room that a declaration or an import has given a name. It need not exist.
pub fn room_id(runtime: &Runtime, name: &str, domain: &str) -> Result<RoomId, Error> {
    let seed = import::room_seed(runtime.databases.store(), name, domain);
    RoomId::new(runtime.ids.room_id(seed, domain)).map_err(|error| Error::Invalid(format!("room: {error}")))
}

/// Returns the IDs that the default room of a name gets, one after the deletion of another.
pub(crate) fn default_room_ids(runtime: &Runtime, name: &str, tenant: &Tenant) -> Vec<RoomId> {
    let ids = (0..DEFAULT_ROOM_GENERATIONS).filter_map(|generation| {
        let seed = default_room_seed(runtime.databases.store(), tenant, name, generation);
        RoomId::new(runtime.ids.room_id(seed, tenant.as_str())).ok()
    });
    ids.collect()
}

/// Returns whether the requests to a tenant's endpoints carry names, or with `None` those to the cluster's.
pub(crate) fn are_included(runtime: &Runtime, tenant: Option<&Tenant>) -> bool {
    let config = &runtime.config;
    let own = tenant.and_then(|tenant| config.tenants.find(tenant.as_str())?.webhooks.as_ref());
    config.webhooks.include_names || own.is_some_and(|own| own.include_names)
}

/// The IDs in a JSON object.
#[derive(Debug, Default)]
pub struct Ids {
    pub accounts: BTreeSet<AccountId>,
    pub rooms: BTreeSet<RoomId>,
}

impl Ids {
    fn of_event(event: &Value) -> Self {
        let mut ids = Self::default();
        ids.collect("", event);
        ids
    }

    fn collect(&mut self, field: &str, value: &Value) {
        match value {
            Value::String(id) if EVENT_ACCOUNT_FIELDS.contains(&field) => {
                self.accounts.extend(AccountId::new(id).ok())
            }
            Value::String(id) if field == EVENT_ROOM_FIELD => self.rooms.extend(RoomId::new(id).ok()),
            Value::Array(items) => items.iter().for_each(|item| self.collect(field, item)),
            Value::Object(members) if !OPAQUE_FIELDS.contains(&field) => {
                members
                    .iter()
                    .for_each(|(field, value)| self.collect(field, value));
            }
            _ => {}
        }
    }
}

/// [`add_names_of`] for webhook events and send hook messages.
#[crate::boxed]
pub(crate) async fn add_names(
    runtime: &Runtime,
    events: &mut [Value],
    tenant: Option<&Tenant>,
) -> Result<(), Report> {
    let ids: Vec<Ids> = events.iter().map(Ids::of_event).collect();
    add_names_of(runtime, events, &ids, tenant).await
}

/// Adds to each object the names of the declared accounts and rooms among its IDs. With a `tenant`, other
/// tenants' names are left out.
#[crate::boxed]
pub async fn add_names_of(
    runtime: &Runtime,
    objects: &mut [Value],
    of_objects: &[Ids],
    tenant: Option<&Tenant>,
) -> Result<(), Report> {
    let mut all = Ids::default();
    for ids in of_objects {
        all.accounts.extend(ids.accounts.iter().cloned());
        all.rooms.extend(ids.rooms.iter().cloned());
    }
    let accounts = account_names(runtime, all.accounts.into_iter().collect(), tenant).await?;
    let rooms = room_names(runtime, all.rooms.into_iter().collect(), tenant).await?;
    for (object, ids) in objects.iter_mut().zip(of_objects) {
        if let Value::Object(object) = object {
            insert_names(object, ACCOUNT_NAMES, &ids.accounts, &accounts);
            insert_names(object, ROOM_NAMES, &ids.rooms, &rooms);
        }
    }
    Ok(())
}

fn insert_names<Id: Ord + ToString>(
    object: &mut Map<String, Value>,
    field: &str,
    ids: &BTreeSet<Id>,
    names: &BTreeMap<Id, String>,
) {
    if !ids.is_empty() {
        let named = ids
            .iter()
            .filter_map(|id| Some((id.to_string(), Value::from(names.get(id)?.as_str()))));
        object.insert(field.to_owned(), Value::Object(named.collect()));
    }
}

async fn account_names(
    runtime: &Runtime,
    accounts: Vec<AccountId>,
    tenant: Option<&Tenant>,
) -> Result<BTreeMap<AccountId, String>, Report> {
    let mut names = BTreeMap::new();
    for accounts in accounts.chunks(ROWS_PER_READ) {
        let rows = runtime.databases.find_accounts(accounts).await?;
        for account in rows.iter().filter_map(AccountRow::account) {
            let domain = account.domain.as_deref().unwrap_or_default();
            // Another cluster may have written the profile of an address.
            if let Some(name) = declared_name(&account.profile)
                && tenant.is_none_or(|tenant| tenant.as_str() == domain)
                && !runtime.ids.is_address(account.id.as_str())
            {
                names.insert(account.id.clone(), name);
            }
        }
    }
    Ok(names)
}

async fn room_names(
    runtime: &Runtime,
    rooms: Vec<RoomId>,
    tenant: Option<&Tenant>,
) -> Result<BTreeMap<RoomId, String>, Report> {
    let mut names = BTreeMap::new();
    for rooms in rooms.chunks(ROWS_PER_READ) {
        for room in runtime.databases.rooms(rooms).await?.into_iter().flatten() {
            if let Some(declaration) = room.declaration()
                && declaration.name != room.id.as_str()
                && tenant.is_none_or(|tenant| *tenant == declaration.tenant)
            {
                names.insert(room.id.clone(), declaration.name);
            }
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ids_are_found_at_any_depth_but_not_in_what_users_write() {
        let message = json!({
            "from": "a",
            "to": "b",
            "room": "r",
            "text": "x",
            "extend": {"account": "x"},
            "content": {"to": "x"},
        });
        let event = json!({"message": message, "by": "c", "offlineRecipients": [{"account": "d"}]});
        let ids = Ids::of_event(&event);
        let accounts: Vec<&str> = ids.accounts.iter().map(AccountId::as_str).collect();
        assert_eq!(accounts, ["a", "b", "c", "d"]);
        assert_eq!(ids.rooms, [RoomId::new("r").unwrap()].into());
    }
}
