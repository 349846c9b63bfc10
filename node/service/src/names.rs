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
use tim_store::{AccountRow, import};

/// Marks a name where an ID is expected.
pub const PREFIX: &str = "name:";
/// The longest name, which is also the longest subject of a JWT.
pub const NAME_BYTES_MAX: usize = 256;
/// The fields that map an object's IDs to names.
pub const ACCOUNT_NAMES: &str = "accountNames";
pub const ROOM_NAMES: &str = "roomNames";
/// The fields of responses and events that hold one ID or a list of them.
pub const ACCOUNT_FIELDS: &[&str] = &[
    "account",
    "accounts",
    "added",
    "by",
    "contested",
    "founder",
    "from",
    "invitedBy",
    "lost",
    "managers",
    "peer",
    "removed",
    "reporter",
    "to",
];
pub const ROOM_FIELDS: &[&str] = &["room", "rooms"];
/// The fields whose content users choose.
const OPAQUE_FIELDS: &[&str] = &["content", "extend"];
/// Rows per read. Each may hold a profile of 64 KiB.
const ROWS_PER_READ: usize = 500;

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

/// Returns whether the requests to a tenant's endpoints carry names, or with `None` those to the cluster's.
pub(crate) fn are_included(runtime: &Runtime, tenant: Option<&Tenant>) -> bool {
    let config = &runtime.config;
    let own = tenant.and_then(|tenant| config.tenants.find(tenant.as_str())?.webhooks.as_ref());
    config.webhooks.include_names || own.is_some_and(|own| own.include_names)
}

/// The IDs in a JSON value.
#[derive(Debug, Default)]
struct Ids {
    accounts: BTreeSet<AccountId>,
    rooms: BTreeSet<RoomId>,
}

impl Ids {
    fn collect(&mut self, field: &str, value: &Value) {
        match value {
            Value::String(id) if ACCOUNT_FIELDS.contains(&field) => {
                self.accounts.extend(AccountId::new(id).ok())
            }
            Value::String(id) if ROOM_FIELDS.contains(&field) => self.rooms.extend(RoomId::new(id).ok()),
            Value::Array(items) => items.iter().for_each(|item| self.collect(field, item)),
            Value::Object(by_account) if field == "reactions" => {
                let accounts = by_account.keys().filter_map(|id| AccountId::new(id).ok());
                self.accounts.extend(accounts);
            }
            Value::Object(members) if !OPAQUE_FIELDS.contains(&field) => {
                members
                    .iter()
                    .for_each(|(field, value)| self.collect(field, value));
            }
            _ => {}
        }
    }
}

/// Adds the names of the declared accounts and rooms that each object refers to. With a `tenant`, other
/// tenants' names are left out.
#[crate::boxed]
pub async fn add_names(
    runtime: &Runtime,
    objects: &mut [Value],
    tenant: Option<&Tenant>,
) -> Result<(), Report> {
    let mut all = Ids::default();
    let mut of_objects = Vec::with_capacity(objects.len());
    for object in objects.iter() {
        let mut ids = Ids::default();
        ids.collect("", object);
        all.accounts.extend(ids.accounts.iter().cloned());
        all.rooms.extend(ids.rooms.iter().cloned());
        of_objects.push(ids);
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
        let mut ids = Ids::default();
        let message = json!({
            "from": "a",
            "room": "r",
            "text": "x",
            "reactions": {"b": "x"},
            "extend": {"account": "x"},
            "content": {"to": "x"},
        });
        ids.collect(
            "",
            &json!({"messages": [message], "accounts": ["c", {"account": "d"}]}),
        );
        let accounts: Vec<&str> = ids.accounts.iter().map(AccountId::as_str).collect();
        assert_eq!(accounts, ["a", "b", "c", "d"]);
        assert_eq!(ids.rooms, [RoomId::new("r").unwrap()].into());
    }
}
