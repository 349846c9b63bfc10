//! Accounts and rooms that a backend declares under its own names. Each request can be repeated.

use super::OrProblem;
use super::accounts::Profile;
use super::body::{self, Body, Params, Path};
use super::identifiers::{AccountIdentifier, RoomIdentifier, identifiers};
use super::rooms::RoomAudience;
use crate::access::{AccountRef, Admin, Caller, Concerned, names};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::{
    Audience, Declaration, MAX_SLOW_MODE_SECONDS, Redeclaration, RoomConfiguration, RoomProfile,
};
use tim_core::tenant::Tenant;
use tim_node_service::accounts::Adoption;
use tim_node_service::declared_rooms::WantedRoom;
use tim_node_service::names::{Change, PREFIX};
use utoipa::{IntoParams, ToSchema};

/// Maximum accounts per batch.
const BATCH_MAX: usize = 1_000;

/// The namespace of a request's names.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct Namespace {
    /// The domain of the names. Default: the token's tenant, or else the default domain.
    domain: Option<String>,
}

/// The namespace of the names, and what happens to an account that a user has registered.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[serde(rename_all = "camelCase")]
#[into_params(parameter_in = Query)]
pub(super) struct AccountOptions {
    /// The domain of the names. Default: the token's tenant, or else the default domain.
    domain: Option<String>,
    /// Takes over an account that a user has registered, or whose password has an unknown origin: removes its
    /// password, devices, encryption keys, blocks and profile, ends its sessions and revokes its credentials.
    /// That also applies to your own accounts from before feature level 8. Default: false, which refuses a
    /// registered account.
    adopt: Option<bool>,
    /// With `adopt`, leaves the account's password and sessions valid. Set it only if you have verified that
    /// they are your user's. Default: false.
    keep_password: Option<bool>,
}

impl AccountOptions {
    fn adoption(&self) -> Result<Option<Adoption>, Problem> {
        match (self.adopt.unwrap_or(false), self.keep_password.unwrap_or(false)) {
            (false, false) => Ok(None),
            (false, true) => Err(Problem::field("keepPassword", "needs adopt=true")),
            (true, false) => Ok(Some(Adoption::RevokeAccess)),
            (true, true) => Ok(Some(Adoption::KeepAccess)),
        }
    }
}

/// The effect of a declaration.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) enum DeclarationResult {
    Created,
    Updated,
    Unchanged,
}

/// A declared account.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DeclaredAccount {
    /// Account ID.
    account: AccountIdentifier,
    /// The name from the path.
    name: String,
    result: DeclarationResult,
}

/// Several accounts to declare.
#[derive(Deserialize, ToSchema)]
#[schema(examples(json!({"accounts": {"alice": {"nickname": "Alice"}, "bob": {}}})))]
pub(super) struct AccountDeclarations {
    /// Up to 1000 profiles by name, without the prefix `name:`, and at most 16 MiB together.
    #[schema(value_type = BTreeMap<String, Profile>)]
    accounts: BTreeMap<String, Map<String, Value>>,
}

/// The result of a batch.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct DeclaredAccounts {
    /// The names of the new accounts.
    created: Vec<String>,
    /// The names of the accounts that have changed.
    updated: Vec<String>,
    /// The number of accounts that were already as declared.
    unchanged: usize,
    /// The names that cannot be declared. All others were processed.
    refused: Vec<RefusedName>,
}

/// A name that cannot be declared.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RefusedName {
    /// The name.
    name: String,
    /// Error code. Run `tim explain CODE` for details.
    code: String,
    /// Error message.
    detail: String,
}

/// A room to declare. Omitted fields stay as they are.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(examples(json!({"topic": "Order 1001", "members": ["name:alice", "name:bob"]})))]
pub(super) struct RoomDeclaration {
    /// All members, each as `name:NAME` or as an account ID. Other members are removed.
    members: Option<Vec<AccountRef>>,
    /// All moderators: at most 256 of the members. They delete messages, mute, pin and ban.
    moderators: Option<Vec<AccountRef>>,
    /// Orders declarations: the room ignores one whose revision is lower than its highest so far.
    revision: Option<u64>,
    /// Whether members can no longer send, edit or revoke.
    closed: Option<bool>,
    /// Whether only the moderators can send.
    announcement: Option<bool>,
    /// Whether members can read only the messages sent during their membership.
    history_hidden: Option<bool>,
    /// The pause between two messages of a member who is no moderator: at most 300, or 0 for none.
    slow_mode_seconds: Option<u32>,
    /// Opens the room to all accounts of its domain, and to guests whose tokens name it. `none` withdraws
    /// that.
    audience: Option<RoomAudience>,
    /// Whether the room is off its members' lists and unread totals. It still takes messages unless it is
    /// closed.
    archived: Option<bool>,
    /// Room topic.
    topic: Option<String>,
    /// Cover image.
    cover: Option<String>,
    /// Label.
    label: Option<String>,
    /// Application-defined room type.
    kind: Option<i64>,
    /// Application-defined key-value pairs. They replace all present ones.
    extend: Option<BTreeMap<String, String>>,
    /// The keys of `extend` to set, or with `null` to remove. The other keys stay.
    extend_changes: Option<BTreeMap<String, Option<String>>>,
}

impl RoomDeclaration {
    /// Returns everything but the accounts.
    fn into_fields(self) -> Result<Redeclaration, Problem> {
        if let Some(seconds) = self
            .slow_mode_seconds
            .filter(|seconds| *seconds > MAX_SLOW_MODE_SECONDS)
        {
            let observed = format!("{seconds}; valid: 0 to {MAX_SLOW_MODE_SECONDS}");
            return Err(Problem::field("slowModeSeconds", &observed));
        }
        Ok(Redeclaration {
            revision: self.revision,
            profile: RoomProfile {
                topic: self.topic,
                cover: self.cover,
                label: self.label,
                kind: self.kind,
                extend: self.extend,
                extra: None,
            },
            extend_changes: self.extend_changes.unwrap_or_default(),
            settings: RoomConfiguration {
                closed: self.closed,
                history_hidden: self.history_hidden,
                announcement: self.announcement,
                ..RoomConfiguration::default()
            },
            slow_mode_seconds: self.slow_mode_seconds,
            archived: self.archived,
            audience: self.audience.map(Audience::from),
            ..Redeclaration::default()
        })
    }
}

/// A declared room.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DeclaredRoom {
    /// Room ID.
    room: RoomIdentifier,
    /// The name from the path.
    name: String,
    result: DeclarationResult,
    /// IDs of the members that this request has added.
    added: Vec<AccountIdentifier>,
    /// IDs of the members that this request has removed.
    removed: Vec<AccountIdentifier>,
    /// IDs of the listed members that were left out because they are banned. Omitted if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    banned: Option<Vec<AccountIdentifier>>,
    /// True if the room has a higher revision, or a concurrent declaration has stopped this one. Otherwise
    /// omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    superseded: Option<bool>,
}

fn outcome(change: Change) -> (StatusCode, DeclarationResult) {
    match change {
        Change::Created => (StatusCode::CREATED, DeclarationResult::Created),
        Change::Updated => (StatusCode::OK, DeclarationResult::Updated),
        Change::Unchanged => (StatusCode::OK, DeclarationResult::Unchanged),
    }
}

/// Creates or updates the account of a backend's user.
///
/// The name is the subject of the user's JWTs. A new account has no password. The fields of the body replace
/// those of the profile, and the others stay as they are. A name that a user has registered fails with 409,
/// unless `adopt` is set.
#[utoipa::path(put, path = "/api/v1/accounts/{account}", tag = "accounts", operation_id = "declareAccount",
    params(("account" = String, Path, description = "`name:` and your name for the user, 1 to 256 bytes.", example = "name:alice"), AccountOptions),
    request_body(content = Profile, example = json!({"nickname": "Alice"})),
    responses((status = 201, description = "The account is new.", body = DeclaredAccount),
        (status = 200, description = "The account existed.", body = DeclaredAccount), OrProblem))]
pub(super) async fn account(
    caller: Caller<Admin>,
    Path(account): Path<String>,
    Params(options): Params<AccountOptions>,
    Body(profile): Body<Profile>,
) -> Result<(StatusCode, Json<DeclaredAccount>), Problem> {
    let service = Arc::clone(&caller.service);
    let name = names::parse("account", &account)?;
    let adoption = options.adoption()?;
    let domain = options.domain.unwrap_or_default();
    let id = service.accounts.named(&name, &domain)?.id;
    let wanted = vec![(name.clone(), profile.update_of(&caller, &id).await?)];
    let work = async move {
        let declared = service.accounts.declare(&domain, wanted, adoption).await?.pop();
        Ok(declared.ok_or_else(Problem::no_such_account)??)
    };
    let (id, change) = caller.change("declare_account", &id, work).await?;
    let (status, result) = outcome(change);
    let account = AccountIdentifier::from(&id);
    Ok((
        status,
        Json(DeclaredAccount {
            account,
            name,
            result,
        }),
    ))
}

/// Creates or updates up to 1000 accounts, like `declareAccount`.
///
/// If the request fails, some may have been processed; repeat it.
#[utoipa::path(put, path = "/api/v1/accounts", tag = "accounts", operation_id = "declareAccounts",
    params(AccountOptions), request_body = AccountDeclarations,
    responses((status = 200, description = "The result for each name.", body = DeclaredAccounts), OrProblem))]
pub(super) async fn accounts(
    caller: Caller<Admin>,
    Params(options): Params<AccountOptions>,
    Body(given): Body<AccountDeclarations>,
) -> Result<Json<DeclaredAccounts>, Problem> {
    let count = given.accounts.len();
    if count > BATCH_MAX {
        let observed = format!("{count} accounts; valid: at most {BATCH_MAX}");
        return Err(Problem::field("accounts", &observed));
    }
    let service = Arc::clone(&caller.service);
    let adoption = options.adoption()?;
    let domain = options.domain.unwrap_or_default();
    let mut wanted = Vec::with_capacity(count);
    let mut ids = Vec::with_capacity(count);
    for (name, profile) in given.accounts {
        names::check("accounts", &name)?;
        if name.starts_with(PREFIX) {
            let observed = format!(
                "write the key {name:?} without {PREFIX}; if the name itself begins with that, declare it \
                 alone with PUT /accounts/name:NAME"
            );
            return Err(Problem::field("accounts", &observed));
        }
        let id = service.accounts.named(&name, &domain)?.id;
        let of_account = |problem: Problem| problem.within(&format!("accounts.{name}"));
        let profile = body::nested::<Profile>(profile).map_err(of_account)?;
        let update = profile.update_of(&caller, &id).await.map_err(of_account)?;
        ids.push(id);
        wanted.push((name, update));
    }
    let work = async move {
        let all_names: Vec<String> = wanted.iter().map(|(name, _)| name.clone()).collect();
        let results = service.accounts.declare(&domain, wanted, adoption).await?;
        let mut summary = DeclaredAccounts::default();
        for (name, result) in all_names.into_iter().zip(results) {
            match result.map_err(Problem::from) {
                Ok((_, Change::Created)) => summary.created.push(name),
                Ok((_, Change::Updated)) => summary.updated.push(name),
                Ok((_, Change::Unchanged)) => summary.unchanged += 1,
                // It is not this name's fault, and a repeat may succeed.
                Err(problem) if problem.status().is_server_error() => return Err(problem),
                Err(problem) => {
                    let (code, detail) = problem.told();
                    summary.refused.push(RefusedName {
                        name,
                        code: code.to_owned(),
                        detail: detail.to_owned(),
                    });
                }
            }
        }
        Ok(summary)
    };
    Ok(Json(caller.change("declare_accounts", &ids[..], work).await?))
}

/// Creates or updates a private room that has no founder.
///
/// Only the admin API changes its members and details. If the request fails, it may have taken effect in
/// part; repeat it. Concurrent declarations end in the state of one of them, and with `revision` in that of
/// the highest.
#[utoipa::path(put, path = "/api/v1/rooms/{room}", tag = "rooms", operation_id = "declareRoom",
    params(("room" = String, Path, description = "`name:` and your name for the room, 1 to 256 bytes.", example = "name:order-1001"), Namespace),
    request_body = RoomDeclaration,
    responses((status = 201, description = "The room is new.", body = DeclaredRoom),
        (status = 200, description = "The room existed.", body = DeclaredRoom), OrProblem))]
pub(super) async fn room(
    caller: Caller<Admin>,
    Path(room): Path<String>,
    Params(namespace): Params<Namespace>,
    Body(given): Body<RoomDeclaration>,
) -> Result<(StatusCode, Json<DeclaredRoom>), Problem> {
    let service = Arc::clone(&caller.service);
    let name = names::parse("room", &room)?;
    let declaration = Declaration {
        name: name.clone(),
        tenant: Tenant::new(&namespace.domain.unwrap_or_default()),
    };
    let members = caller.members("members", given.members.as_deref()).await;
    let moderators = caller.members("moderators", given.moderators.as_deref()).await;
    let fields = given.into_fields()?;
    let id = tim_node_service::names::room_id(&service.runtime, &name, declaration.tenant.as_str())?;
    let listed = members.as_ref().ok().and_then(|members| members.ids.as_deref());
    let concerned = Concerned::from(listed.unwrap_or_default()).room(id.as_str());
    let work = async move {
        let (members, moderators) = match (members, moderators) {
            (Ok(members), Ok(moderators)) => (members, moderators),
            (Err(problem), _) | (_, Err(problem)) => {
                return service.superseded(&id, &fields).await?.ok_or(problem);
            }
        };
        let wanted = WantedRoom {
            fields,
            members: members.ids,
            moderators: moderators.ids,
        };
        Ok(service.declare_room(&declaration, wanted, &members.names).await?)
    };
    let declared = caller.make("declare_room", concerned, work, |concerned, declared| {
        let removed = declared.members.changed.dismiss.iter();
        removed.fold(concerned, |all, account| all.account(account.as_str()))
    });
    let declared = declared.await?;
    let (status, result) = outcome(declared.change);
    let room = DeclaredRoom {
        room: RoomIdentifier::from(&declared.id),
        name,
        result,
        added: identifiers(&declared.members.changed.admit),
        removed: identifiers(&declared.members.changed.dismiss),
        banned: Some(identifiers(&declared.members.banned)).filter(|banned| !banned.is_empty()),
        superseded: declared.members.is_superseded.then_some(true),
    };
    Ok((status, Json(room)))
}
