//! The identities with which an account signs on.

use super::OrProblem;
use super::body::{Body, Path};
use crate::access::{AccountRef, Admin, Caller, Read};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::device::sign_on::Identity;
use utoipa::ToSchema;

/// An account's identities at sign-on providers.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct LinkedIdentities {
    /// The users who sign on to this account.
    identities: Vec<LinkedIdentity>,
    /// IDs of the providers of the account's tenant.
    providers: Vec<String>,
    /// Those that cannot prove a new authentication. After a forced logout, a browser's cookie at such a
    /// provider may open the account again.
    #[serde(rename = "withoutAuthTime", skip_serializing_if = "Vec::is_empty")]
    without_auth_time: Vec<String>,
}

/// A user of a sign-on provider.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct LinkedIdentity {
    /// Identifies the link.
    id: String,
    /// The provider's issuer.
    issuer: String,
    /// The claim that must have this value.
    claim: String,
    /// Value of the provider's `account_claim`.
    subject: String,
}

impl From<&Identity> for LinkedIdentity {
    fn from(identity: &Identity) -> Self {
        Self {
            id: hex::encode(identity.key()),
            issuer: identity.issuer.clone(),
            claim: identity.claim.clone(),
            subject: identity.subject.clone(),
        }
    }
}

/// The user to link.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewIdentity {
    /// ID of a provider of the account's tenant. The default is the first.
    provider: Option<String>,
    /// In place of `provider`: an issuer, which need not be configured yet.
    issuer: Option<String>,
    /// With `issuer`: its `account_claim`. The default is the configured one, or `sub` if the issuer is not
    /// configured yet.
    claim: Option<String>,
    /// Value of the provider's `account_claim`, which is usually the user's ID there.
    subject: String,
}

/// Lists an account's sign-on identities.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/identities", tag = "accounts",
    operation_id = "listIdentities", params(("account" = AccountRef, Path, description = "Account ID.")),
    responses((status = 200, description = "The account's identities.", body = LinkedIdentities), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Path(account): Path<AccountRef>,
) -> Result<Json<LinkedIdentities>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = &caller.service;
    let work = async {
        service.accounts.require(&account).await?;
        let databases = &service.runtime.databases;
        let (found, list) = tokio::join!(databases.find_account(&account), databases.device_list(&account));
        Ok((
            found.map_err(Problem::database)?,
            list.map_err(Problem::database)?,
        ))
    };
    let (found, list) = caller.read("list_identities", work).await?;
    let domain = found.and_then(|found| found.domain).unwrap_or_default();
    let providers = service.accounts.providers.configs_of(&domain);
    Ok(Json(LinkedIdentities {
        without_auth_time: service.accounts.providers.without_auth_time(&domain).await,
        identities: list
            .sign_ons
            .links()
            .map(|link| LinkedIdentity::from(&link.identity))
            .collect(),
        providers: providers.iter().map(|provider| provider.id.clone()).collect(),
    }))
}

/// Links a provider's user to an account.
///
/// The user's next sign-on opens this account. Another account that had the identity loses it, and its
/// sign-ons with it end. An identity that this account already has stays bound to its user's `sub`. Unlink it
/// first to admit another `sub`.
#[utoipa::path(post, path = "/api/v1/accounts/{account}/identities", tag = "accounts",
    operation_id = "linkIdentity", params(("account" = AccountRef, Path, description = "Account ID.")), request_body = NewIdentity,
    responses((status = 200, description = "The identity is linked.", body = LinkedIdentity), OrProblem))]
pub(super) async fn link(
    caller: Caller<Admin>,
    Path(account): Path<AccountRef>,
    Body(given): Body<NewIdentity>,
) -> Result<Json<LinkedIdentity>, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let owner = account.clone();
    let work = async move {
        let provider = given.provider.as_deref();
        let issuer = given.issuer.as_deref();
        let identity = service
            .accounts
            .links
            .link_subject(&owner, provider, issuer, given.claim.as_deref(), &given.subject)
            .await?;
        Ok(Json(LinkedIdentity::from(&identity)))
    };
    caller.change("link_identity", Some(&account), work).await
}

/// Unlinks an identity, and ends its sign-ons.
///
/// The user's next sign-on creates a new account, if the provider's `create_accounts` allows it.
#[utoipa::path(delete, path = "/api/v1/accounts/{account}/identities/{identity}", tag = "accounts",
    operation_id = "unlinkIdentity",
    params(("account" = AccountRef, Path, description = "Account ID."), ("identity" = String, Path, description = "ID of the link.")),
    responses((status = 204, description = "The identity is unlinked."), OrProblem))]
pub(super) async fn unlink(
    caller: Caller<Admin>,
    Path((account, id)): Path<(AccountRef, String)>,
) -> Result<StatusCode, Problem> {
    let account = caller.account("account", &account).await?;
    let service = Arc::clone(&caller.service);
    let owner = account.clone();
    let work = async move {
        service.accounts.require(&owner).await?;
        let list = service
            .runtime
            .databases
            .device_list(&owner)
            .await
            .map_err(Problem::database)?;
        let found = list
            .sign_ons
            .links()
            .find(|link| LinkedIdentity::from(&link.identity).id == id);
        let Some(link) = found else {
            let observed = "the account has no identity with this ID";
            return Err(Problem::new(
                StatusCode::NOT_FOUND,
                &tim_catalogue::protocol::NO_SUCH_OBJECT,
                observed,
            ));
        };
        service
            .accounts
            .links
            .unlink_identity(&owner, &link.identity.key())
            .await?;
        Ok(StatusCode::NO_CONTENT)
    };
    caller.change("unlink_identity", Some(&account), work).await
}
