//! Invitation codes, with which clients register.

use super::OrProblem;
use super::body::{Domain, Path};
use super::idempotency::{IdempotencyKey, Replayable};
use crate::access::{Admin, Caller, Concerned, Operate, Read};
use crate::problem::Problem;
use axum::Json;
use axum::extract::RawQuery;
use axum::http::StatusCode;
use futures::future::{OptionFuture, join};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_core::invitation_code::Code;
use tim_core::tenant::Tenant;
use utoipa::ToSchema;

const DEFAULT_SECONDS: u64 = 7 * 86_400;

/// The limits of a new invitation code.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewInvitationCode {
    /// How many accounts the code can create, from 1 (default) to 1,000,000.
    uses: Option<u32>,
    /// Lifetime in seconds. Default: 7 days. Maximum: 366 days.
    seconds: Option<u64>,
    /// A text for administrators, of at most 200 bytes.
    note: Option<String>,
    /// The only tenant that the code admits to. Default: the token's tenant, or else the empty domain.
    /// Without `tenants.enabled`, a code without a domain admits to any.
    domain: Option<String>,
}

/// An invitation code.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct InvitationCode {
    /// Identifies the code, and admits no account.
    id: String,
    /// The code itself. Only the response to its creation has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    /// The administrator's note.
    note: String,
    /// How many accounts the code can create in total.
    uses: u32,
    /// How many it has created.
    used: u32,
    /// Uses held by registrations that are in progress or were interrupted.
    reserved: u64,
    /// Creation time, in Unix milliseconds.
    created_unix_millis: i64,
    /// Expiry, in Unix milliseconds.
    expires_unix_millis: i64,
}

/// The valid invitation codes of this data centre.
#[derive(Serialize, ToSchema)]
pub(super) struct InvitationCodes {
    /// The tenant that the codes belong to; absent for the codes without a domain.
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<String>,
    /// The mode of registration that applies to the domain. Codes have an effect only if it is `invitation`.
    registration: &'static str,
    /// Oldest first, at most 1000.
    codes: Vec<InvitationCode>,
    /// The tenants of `tenants.list`, and others with a valid code from feature level 8 or later. The search
    /// ends after 1000. Only with `domains=true`, and without a domain.
    #[serde(skip_serializing_if = "Option::is_none")]
    domains: Option<Vec<String>>,
}

/// The list's parameters beside the domain.
#[derive(Deserialize)]
struct ListOptions {
    domains: Option<bool>,
}

impl From<Code> for InvitationCode {
    fn from(code: Code) -> Self {
        Self {
            id: code.hash.id(),
            code: None,
            note: code.note,
            uses: code.uses_max,
            used: code.used,
            reserved: code.reservations.len() as u64,
            created_unix_millis: code.created_ms,
            expires_unix_millis: code.expires_ms,
        }
    }
}

fn concerning(tenant: Option<&Tenant>) -> Concerned {
    tenant.map_or_else(Concerned::default, |tenant| Concerned::default().tenant(tenant))
}

/// Creates an invitation code.
///
/// Only its hash is stored, so it cannot be read again.
#[utoipa::path(post, path = "/api/v1/invitation-codes", tag = "accounts",
    operation_id = "createInvitationCode", request_body = NewInvitationCode, params(IdempotencyKey),
    responses((status = 201, description = "The code.", body = InvitationCode), OrProblem))]
pub(super) async fn create(
    caller: Caller<Admin>,
    Replayable(replay, given): Replayable<NewInvitationCode>,
) -> Result<(StatusCode, Json<InvitationCode>), Problem> {
    let service = Arc::clone(&caller.service);
    let uses = given.uses.unwrap_or(1);
    let seconds = given.seconds.unwrap_or(DEFAULT_SECONDS);
    let note = given.note.unwrap_or_default();
    let tenant = given.domain.as_deref().map(Tenant::new);
    let concerned = concerning(tenant.as_ref());
    let work = async move {
        let (text, code) = service
            .accounts
            .create_invitation_code(tenant.as_ref(), uses, seconds, note)
            .await?;
        Ok(InvitationCode {
            code: Some(text),
            ..InvitationCode::from(code)
        })
    };
    let work = replay.once(&caller.service, work);
    let created = caller.change("create_invitation_code", concerned, work).await?;
    Ok((StatusCode::CREATED, Json(created)))
}

/// Lists the invitation codes that are not expired, revoked or used up.
///
/// It returns either one tenant's codes, or those without a domain.
#[utoipa::path(get, path = "/api/v1/invitation-codes", tag = "accounts",
    operation_id = "listInvitationCodes",
    params(("domain" = Option<String>, Query, description = "The codes' tenant. Default: the token's tenant, if it has one."),
        ("domains" = Option<bool>, Query, description = "Also lists the tenants that may have codes. Default: false.")),
    responses((status = 200, description = "The codes.", body = InvitationCodes), OrProblem))]
pub(super) async fn list(
    caller: Caller<Read>,
    Domain(tenant): Domain,
    RawQuery(query): RawQuery,
) -> Result<Json<InvitationCodes>, Problem> {
    let options = serde_urlencoded::from_str::<ListOptions>(&query.unwrap_or_default())
        .map_err(|_| Problem::field("domains", "must be true or false"))?;
    let accounts = &caller.service.accounts;
    // A tenant's token always has a domain, so it learns of no other tenant.
    let wants_domains = options.domains == Some(true) && tenant.is_none();
    let work = async {
        let domains = OptionFuture::from(wants_domains.then(|| accounts.domains_with_invitation_codes()));
        let (codes, domains) = join(accounts.invitation_codes(tenant.as_ref()), domains).await;
        Ok((codes?, domains.transpose()?))
    };
    let (codes, domains) = caller.read("list_invitation_codes", work).await?;
    let config = &caller.service.runtime.config;
    let domain = tenant.as_ref().map(Tenant::as_str);
    let admission = config.admission(domain.unwrap_or_default());
    Ok(Json(InvitationCodes {
        domain: domain.map(str::to_owned),
        registration: admission.registration().as_str(),
        codes: codes.into_iter().map(InvitationCode::from).collect(),
        domains,
    }))
}

/// Revokes an invitation code.
///
/// The accounts that it has created stay.
#[utoipa::path(delete, path = "/api/v1/invitation-codes/{id}", tag = "accounts",
    operation_id = "revokeInvitationCode", params(("id" = String, Path, description = "The code's ID, or the code itself."),
        ("domain" = Option<String>, Query, description = "The code's tenant. Default: the token's tenant, if it has one.")),
    responses((status = 200, description = "The revoked code.", body = InvitationCode), OrProblem))]
pub(super) async fn revoke(
    caller: Caller<Operate>,
    Path(id): Path<String>,
    Domain(tenant): Domain,
) -> Result<Json<InvitationCode>, Problem> {
    let service = Arc::clone(&caller.service);
    let concerned = concerning(tenant.as_ref());
    let work = async move {
        Ok(service
            .accounts
            .revoke_invitation_code(tenant.as_ref(), &id)
            .await?)
    };
    let code: Code = caller.change("revoke_invitation_code", concerned, work).await?;
    Ok(Json(InvitationCode::from(code)))
}
