//! The relations between tenants, and the domains of accounts that have none recorded.

use super::OrProblem;
use super::body::Params;
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use crate::access::{Admin, Caller, Concerned, Read};
use crate::problem::Problem;
use axum::Json;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_node_service::accounts::Inferred;
use tim_node_service::messenger::Chat;
use tim_node_service::tenants;
use tim_store::AccountPosition;
use utoipa::{IntoParams, ToSchema};

/// Where a scan of all accounts continues.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct CrossingsQuery {
    /// `next` of the previous page.
    after: Option<String>,
}

/// Where a scan of all accounts continues, and whether it changes them.
#[derive(Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct InferenceQuery {
    /// `next` of the previous page.
    after: Option<String>,
    /// Only lists the domains. Default: false.
    dry_run: Option<bool>,
}

/// A relation of an account to an account or room of another tenant.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Crossing {
    /// `friendship`, `request` or `block` with a peer; `member`, `application`, `invitation`, `ban` or
    /// `block` with a room.
    kind: &'static str,
    /// The account. It is the author of a request or block.
    account: AccountIdentifier,
    /// Its domain; empty for the default one, or if none is recorded.
    tenant: String,
    /// The other account.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<AccountIdentifier>,
    /// The room.
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<RoomIdentifier>,
    /// The domain of the other account, or of the room's founder.
    other_tenant: String,
}

/// The crossings of some accounts.
#[derive(Serialize, ToSchema)]
pub(super) struct Crossings {
    /// May be empty although more pages follow.
    crossings: Vec<Crossing>,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// An account without a recorded domain whose own entries name one.
#[derive(Serialize, ToSchema)]
pub(super) struct InferredDomain {
    /// The account.
    account: AccountIdentifier,
    /// The domains in its entries. It gets one only if there is no other.
    domains: Vec<String>,
    /// Whether this call has recorded the domain.
    recorded: bool,
}

/// The inferred domains of some accounts.
#[derive(Serialize, ToSchema)]
pub(super) struct InferredDomains {
    /// May be empty although more pages follow.
    accounts: Vec<InferredDomain>,
    /// The `after` of the next page; absent on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

impl From<tenants::Crossing> for Crossing {
    fn from(crossing: tenants::Crossing) -> Self {
        let (peer, room) = match crossing.other {
            Chat::Peer(peer) => (Some(AccountIdentifier::from(&peer)), None),
            Chat::Room(room) => (None, Some(RoomIdentifier::from(&room))),
        };
        Self {
            kind: crossing.kind.name(),
            account: AccountIdentifier::from(&crossing.account),
            tenant: crossing.tenant.as_str().to_owned(),
            peer,
            room,
            other_tenant: crossing.other_tenant.as_str().to_owned(),
        }
    }
}

impl From<Inferred> for InferredDomain {
    fn from(inferred: Inferred) -> Self {
        Self {
            account: AccountIdentifier::from(&inferred.account),
            domains: inferred.domains.into_iter().collect(),
            recorded: inferred.is_recorded,
        }
    }
}

pub fn token(position: AccountPosition) -> String {
    position.token()
}

pub fn position(after: Option<&str>) -> Result<AccountPosition, Problem> {
    let position = after.map_or(Some(AccountPosition::default()), AccountPosition::from_token);
    position.ok_or_else(|| Problem::field("after", "not the next of a previous page; omit it to start again"))
}

/// Lists the relations between tenants.
///
/// With `tenants.enabled` they are suspended; without it, they are those that the setting would suspend. A
/// page covers a bounded number of accounts, and changes nothing.
#[utoipa::path(get, path = "/api/v1/tenants/crossings", tag = "tenants",
    operation_id = "listCrossings", params(CrossingsQuery),
    responses((status = 200, description = "One page.", body = Crossings), OrProblem))]
pub(super) async fn crossings(
    caller: Caller<Read>,
    Params(query): Params<CrossingsQuery>,
) -> Result<Json<Crossings>, Problem> {
    let after = position(query.after.as_deref())?;
    let work = async { Ok(caller.service.tenants.crossings(after).await?) };
    let (found, next) = caller.read("list_crossings", work).await?;
    Ok(Json(Crossings {
        crossings: found.into_iter().map(Crossing::from).collect(),
        next: next.map(token),
    }))
}

/// Records the domains of accounts that have none, from the sender's address in their own entries.
///
/// A client that logged in with a login token could claim any domain there, so review a dry run first. A
/// later login with a name and password corrects the domain.
#[utoipa::path(post, path = "/api/v1/tenants/inferences", tag = "tenants",
    operation_id = "inferDomains", params(InferenceQuery),
    responses((status = 200, description = "One page.", body = InferredDomains), OrProblem))]
pub(super) async fn infer(
    caller: Caller<Admin>,
    Params(query): Params<InferenceQuery>,
) -> Result<Json<InferredDomains>, Problem> {
    let service = Arc::clone(&caller.service);
    let after = position(query.after.as_deref())?;
    let is_dry_run = query.dry_run == Some(true);
    let work = async move {
        let (inferred, next) = service.accounts.infer_domains(after, is_dry_run).await?;
        Ok(InferredDomains {
            accounts: inferred.into_iter().map(InferredDomain::from).collect(),
            next: next.map(token),
        })
    };
    let page = caller.make("infer_domains", Concerned::default(), work, recorded);
    Ok(Json(page.await?))
}

/// Names the changed accounts in the audit log.
fn recorded(concerned: Concerned, page: &InferredDomains) -> Concerned {
    let changed = page.accounts.iter().filter(|one| one.recorded);
    changed.fold(concerned, |all, one| all.account(one.account.as_str()))
}
