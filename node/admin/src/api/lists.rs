//! The lists of accounts, bots and rooms.

use super::OrProblem;
use super::body::Params;
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use super::tenants::{position, token};
use crate::access::{Caller, Read};
use crate::problem::Problem;
use axum::Json;
use serde::{Deserialize, Serialize};
use tim_core::border::account::Provenance;
use tim_core::border::account::profile::{display_name, is_unlisted};
use tim_core::conversation::Room;
use tim_core::name_search::{NameQuery, TEXT_BYTES_MAX};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_node_service::account_index::{ListedAccount, Selection};
use tim_node_service::accounts::is_unconfirmed;
use tim_node_service::profiles;
use tim_store::account_index::Kind;
use utoipa::{IntoParams, ToSchema};

const PAGE_DEFAULT: u32 = 50;
const PAGE_MAX: u32 = 200;

/// A page of a list.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PageQuery {
    /// The tenant; empty for the default one. A list without it has all tenants.
    pub(super) domain: Option<String>,
    /// Keeps those whose display name, handle or topic has words that start with these, and sorts each page
    /// by name.
    search: Option<String>,
    /// Page size, 1 to 200. Default: 50.
    limit: Option<u32>,
    /// `next` of the previous page.
    after: Option<String>,
}

/// A name to look up, or a page of a list.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct NameOrPage {
    /// The name of a declared or imported room.
    name: Option<String>,
    /// The tenant; empty for the default one. A list without it has all tenants.
    domain: Option<String>,
    /// Keeps those whose display name, handle or topic has words that start with these, and sorts each page
    /// by name.
    search: Option<String>,
    /// Page size, 1 to 200. Default: 50.
    limit: Option<u32>,
    /// `next` of the previous page.
    after: Option<String>,
}

/// A login name to look up, or a page of accounts.
#[derive(Deserialize, ToSchema, IntoParams)]
#[serde(rename_all = "camelCase")]
#[into_params(parameter_in = Query)]
pub(super) struct AccountQuery {
    /// The login name of an account.
    name: Option<String>,
    /// With `name`, also finds an account that a user has registered, and that may therefore belong to
    /// anyone. Default: false, which fails with 409 for such an account.
    self_registered: Option<bool>,
    /// The tenant; empty for the default one. A list without it has all tenants.
    domain: Option<String>,
    /// Keeps those whose display name, handle or topic has words that start with these, and sorts each page
    /// by name.
    search: Option<String>,
    /// Page size, 1 to 200. Default: 50.
    limit: Option<u32>,
    /// `next` of the previous page.
    after: Option<String>,
}

/// Who created an account. `adopted` means that a backend or an issuer has taken it over since.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) enum Creator {
    User,
    Administrator,
    Issuer,
    Import,
    Adopted,
}

/// An account in a list. Login names are not stored, except for declared accounts.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct AccountItem {
    /// Account ID.
    account: AccountIdentifier,
    /// Its tenant; empty for the default one.
    domain: String,
    /// The profile's nickname, or else its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<String>,
    /// The person's handle at a sign-on provider.
    #[serde(skip_serializing_if = "Option::is_none")]
    handle: Option<String>,
    /// Set if a sign-on provider has refused the person.
    #[serde(skip_serializing_if = "Option::is_none")]
    deactivated: Option<bool>,
    /// Whether it is a bot.
    bot: bool,
    /// Set if the person has chosen to stay out of the people directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    unlisted: Option<bool>,
    /// Creation time, in Unix milliseconds.
    created_unix_millis: i64,
    /// Absent for an account that is older than feature level 8, or comes from an export.
    #[serde(skip_serializing_if = "Option::is_none")]
    created_by: Option<Creator>,
    /// Set if it is declared, and has a password of unknown origin.
    #[serde(skip_serializing_if = "Option::is_none")]
    unconfirmed: Option<bool>,
    /// The end of its block, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    blocked_until_unix_millis: Option<i64>,
}

/// A room in a list.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RoomItem {
    /// Room ID.
    room: RoomIdentifier,
    /// Its founder's tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<String>,
    /// Topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// Account ID of the founder. A mirror of an external member list has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    founder: Option<AccountIdentifier>,
    /// Whether joining needs approval.
    private: bool,
    /// Whether it is closed to new messages and members.
    closed: bool,
    /// Number of members.
    members: u32,
    /// Creation time, in Unix milliseconds.
    created_unix_millis: i64,
}

/// A page of accounts, in an arbitrary but fixed order.
#[derive(Serialize, ToSchema)]
pub(super) struct AccountPage {
    /// May be fewer than `limit` although more pages follow.
    accounts: Vec<AccountItem>,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// A page of bots, in an arbitrary but fixed order.
#[derive(Serialize, ToSchema)]
pub(super) struct BotPage {
    /// May be fewer than `limit` although more pages follow.
    bots: Vec<AccountItem>,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// A page of rooms, in an arbitrary but fixed order.
#[derive(Serialize, ToSchema)]
pub(super) struct RoomPage {
    /// May be fewer than `limit` although more pages follow.
    rooms: Vec<RoomItem>,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

impl AccountQuery {
    /// Returns whether a self-registered account may be found, and the other parameters.
    pub(super) fn split(self) -> Result<(bool, NameOrPage), Problem> {
        if self.self_registered.is_some() && self.name.is_none() {
            return Err(Problem::field("selfRegistered", "needs name"));
        }
        let rest = NameOrPage {
            name: self.name,
            domain: self.domain,
            search: self.search,
            limit: self.limit,
            after: self.after,
        };
        Ok((self.self_registered == Some(true), rest))
    }
}

impl NameOrPage {
    pub(super) fn split(self) -> Result<(Option<String>, PageQuery), Problem> {
        let Self {
            name,
            domain,
            search,
            limit,
            after,
        } = self;
        if name.is_some() && (limit.is_some() || after.is_some()) {
            return Err(Problem::field("name", "cannot be combined with limit or after"));
        }
        if name.is_some() && search.is_some() {
            return Err(Problem::field("name", "cannot be combined with search"));
        }
        Ok((
            name,
            PageQuery {
                domain,
                search,
                limit,
                after,
            },
        ))
    }
}

impl PageQuery {
    /// Returns `None` without a search, or for a blank one.
    fn name_query(&self) -> Result<Option<NameQuery>, Problem> {
        let text = self.search.as_deref().filter(|text| !text.trim().is_empty());
        let too_long = || {
            Problem::field(
                "search",
                &format!("longer than {TEXT_BYTES_MAX} bytes; shorten it"),
            )
        };
        text.map(|text| NameQuery::new(text).ok_or_else(too_long))
            .transpose()
    }

    fn selection<'a>(&self, tenant: Option<&'a Tenant>) -> Result<Selection<'a>, Problem> {
        let limit = self.limit.unwrap_or(PAGE_DEFAULT);
        if !(1..=PAGE_MAX).contains(&limit) {
            return Err(Problem::field(
                "limit",
                &format!("{limit}; valid: 1 to {PAGE_MAX}"),
            ));
        }
        Ok(Selection {
            tenant,
            after: position(self.after.as_deref())?,
            limit: limit as usize,
        })
    }
}

impl From<ListedAccount> for AccountItem {
    fn from(listed: ListedAccount) -> Self {
        let profile = profiles::profile(&listed.account);
        let attested = profiles::attested(&listed.account);
        Self {
            created_by: match listed.account.provenance {
                Provenance::Unknown => None,
                Provenance::Import => Some(Creator::Import),
                Provenance::Issuer => Some(Creator::Issuer),
                Provenance::Administrator => Some(Creator::Administrator),
                Provenance::Registration => Some(Creator::User),
                Provenance::Adopted => Some(Creator::Adopted),
            },
            unconfirmed: is_unconfirmed(&listed.account).then_some(true),
            handle: attested.handle,
            deactivated: attested.is_deactivated.then_some(true),
            account: AccountIdentifier::from(&listed.account.id),
            domain: listed.account.domain.unwrap_or_default(),
            bot: profile.is_bot(),
            unlisted: is_unlisted(&listed.account.profile).then_some(true),
            display_name: display_name(&listed.account.profile),
            created_unix_millis: listed.account.created_ns / 1_000_000,
            blocked_until_unix_millis: listed.blocked_until_ms,
        }
    }
}

impl RoomItem {
    fn new(room: &Room, tenant: Option<&Tenant>) -> Self {
        Self {
            room: RoomIdentifier::from(&room.id),
            domain: tenant.map(|tenant| tenant.as_str().to_owned()),
            topic: room.profile.topic.clone(),
            founder: room.founder().map(AccountIdentifier::from),
            private: room.private,
            closed: room.settings.closed,
            members: room.members,
            created_unix_millis: room.created_ns / 1_000_000,
        }
    }
}

async fn accounts(caller: &Caller<Read>, kind: Kind, query: &PageQuery) -> Result<AccountPage, Problem> {
    let tenant = query.domain.as_deref().map(Tenant::new);
    let account_index = &caller.service.account_index;
    let selection = query.selection(tenant.as_ref())?;
    let search = query.name_query()?;
    let page = match &search {
        Some(search) => account_index.search_accounts(kind, search, selection).await?,
        None => account_index.accounts(kind, selection).await?,
    };
    Ok(AccountPage {
        accounts: page.items.into_iter().map(AccountItem::from).collect(),
        next: page.next.map(token),
    })
}

pub(super) async fn people(caller: &Caller<Read>, query: &PageQuery) -> Result<AccountPage, Problem> {
    caller
        .read("list_accounts", accounts(caller, Kind::People, query))
        .await
}

/// Lists bot accounts.
#[utoipa::path(get, path = "/api/v1/bots", tag = "accounts", operation_id = "listBots", params(PageQuery),
    responses((status = 200, description = "One page.", body = BotPage), OrProblem))]
pub(super) async fn bots(
    caller: Caller<Read>,
    Params(query): Params<PageQuery>,
) -> Result<Json<BotPage>, Problem> {
    let page = caller
        .read("list_bots", accounts(&caller, Kind::Bots, &query))
        .await?;
    Ok(Json(BotPage {
        bots: page.accounts,
        next: page.next,
    }))
}

async fn named_room(
    caller: &Caller<Read>,
    name: String,
    domain: String,
) -> Result<Option<RoomItem>, Problem> {
    let Some(id) = caller.service.importer.room_named(name, domain) else {
        return Ok(None);
    };
    let databases = &caller.service.runtime.databases;
    let conversation = placement::room_conversation(&id);
    let room = databases.room(&id).await.map_err(Problem::database)?;
    let tenant = databases
        .recorded_room_tenant(&conversation)
        .await
        .map_err(Problem::database)?;
    let is_visible = caller.tenant().is_none() || caller.tenant() == tenant.as_ref();
    Ok(room
        .filter(|_| is_visible)
        .map(|room| RoomItem::new(&room, tenant.as_ref())))
}

/// Lists rooms or, with `name`, finds a declared or imported room.
#[utoipa::path(get, path = "/api/v1/rooms", tag = "rooms", operation_id = "listAllRooms", params(NameOrPage),
    responses((status = 200, description = "One page.", body = RoomPage), OrProblem))]
pub(super) async fn rooms(
    caller: Caller<Read>,
    Params(query): Params<NameOrPage>,
) -> Result<Json<RoomPage>, Problem> {
    let (name, query) = query.split()?;
    let tenant = query.domain.as_deref().map(Tenant::new);
    let work = async {
        if let Some(name) = name {
            let room = named_room(&caller, name, query.domain.clone().unwrap_or_default()).await?;
            return Ok(RoomPage {
                rooms: Vec::from_iter(room),
                next: None,
            });
        }
        let account_index = &caller.service.account_index;
        let selection = query.selection(tenant.as_ref())?;
        let search = query.name_query()?;
        let page = match &search {
            Some(search) => account_index.search_rooms(search, selection).await?,
            None => account_index.rooms(selection).await?,
        };
        Ok(RoomPage {
            rooms: page
                .items
                .iter()
                .map(|listed| RoomItem::new(&listed.room, listed.tenant.as_ref()))
                .collect(),
            next: page.next.map(token),
        })
    };
    Ok(Json(caller.read("list_all_rooms", work).await?))
}
