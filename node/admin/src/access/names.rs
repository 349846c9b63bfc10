//! A backend's own names in place of IDs. The caller resolves each `name:NAME` in a reference, and the
//! response then lists the names of its IDs.

use super::tenant::DOMAIN;
use crate::problem::Problem;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_node_service::Service;
use tim_node_service::accounts::refuse_self_registered;
use tim_node_service::names::{self, Ids, NAME_BYTES_MAX, PREFIX, ROWS_PER_READ};
use tim_store::AccountRow;

/// The query parameter that requests names in the response to a request that has none.
pub(crate) const WANTS_NAMES: &str = "names";

/// Marks a name in base64url. A proxy may decode `%2F` and resolve `..`, but it rewrites none of that.
const ENCODED_PREFIX: &str = "name64:";

/// Set once a request has asked for names in its response. The route puts it into the extensions.
#[derive(Debug, Clone, Default)]
pub(crate) struct NamesWanted(Arc<OnceLock<(Arc<Service>, Option<Tenant>)>>);

/// Resolves the names of one request. An administrator's extractor also leaves it in the extensions.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    service: Arc<Service>,
    tenant: Option<Tenant>,
    /// The `domain` that the request gives for its names.
    domain: Option<String>,
    /// Whether the URL has a name, or asks for names.
    are_in_url: bool,
    wanted: NamesWanted,
}

/// The result of resolving an account's name.
#[derive(Debug)]
pub(super) enum Named {
    /// An account that no user has registered, that was deleted, or that an external user system may have.
    Account(AccountId),
    /// The name has no account. A user may register it at any moment, so nothing may go to its ID.
    Free(AccountId),
}

/// Returns the name in `name:NAME` or `name64:BASE64URL`.
pub(crate) fn parse(field: &str, text: &str) -> Result<String, Problem> {
    let observed = "must be name:NAME, with your own name for it, or name64: and that name in base64url";
    let name = name_in(text).ok_or_else(|| Problem::field(field, observed))?;
    check(field, &name)?;
    Ok(name)
}

fn name_in(text: &str) -> Option<String> {
    let Some(encoded) = text.strip_prefix(ENCODED_PREFIX) else {
        return text.strip_prefix(PREFIX).map(str::to_owned);
    };
    let bytes = URL_SAFE_NO_PAD.decode(encoded.trim_end_matches('=')).ok()?;
    String::from_utf8(bytes).ok().filter(|name| !name.is_empty())
}

fn is_name(text: &str) -> bool {
    name_in(text).is_some()
}

pub(crate) fn check(field: &str, name: &str) -> Result<(), Problem> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    let observed = format!("the name has {} bytes; valid: 1 to {NAME_BYTES_MAX}", name.len());
    Err(Problem::field(field, &observed))
}

impl Names {
    pub(super) fn new(
        service: &Arc<Service>,
        tenant: Option<&Tenant>,
        parts: &Parts,
        path: &[(String, String)],
    ) -> Result<Self, Problem> {
        let query = parts.uri.query().unwrap_or_default();
        let query: Vec<(String, String)> = serde_urlencoded::from_str(query).unwrap_or_default();
        let param = |wanted: &str| {
            query
                .iter()
                .find(|(name, _)| name == wanted)
                .map(|(_, value)| value)
        };
        let are_requested = match param(WANTS_NAMES).map(String::as_str) {
            Some("true") => true,
            Some("false") | None => false,
            Some(_) => return Err(Problem::field(WANTS_NAMES, "must be true or false")),
        };
        let has_name = path.iter().chain(&query).any(|(_, text)| is_name(text));
        let names = Self {
            service: Arc::clone(service),
            tenant: tenant.cloned(),
            domain: param(DOMAIN).cloned(),
            are_in_url: has_name || are_requested,
            wanted: parts.extensions.get().cloned().unwrap_or_default(),
        };
        if are_requested {
            names.add_to_response();
        }
        Ok(names)
    }

    /// Makes the response list the names of its IDs.
    fn add_to_response(&self) {
        self.wanted
            .0
            .get_or_init(|| (Arc::clone(&self.service), self.tenant.clone()));
    }

    /// Returns whether a query parameter is meant for the names, so that a route must accept it although it
    /// does not declare it. Without a name, `domain` would look like a filter and have no effect.
    pub(crate) fn takes_param(&self, param: &str) -> bool {
        param == WANTS_NAMES || (param == DOMAIN && self.are_in_url)
    }

    pub(super) fn use_domain(&mut self, domain: &str) {
        // With a tenant, a body's domain is always the tenant's, and must not hide another one in the query.
        if self.tenant.is_none() {
            self.domain = Some(domain.to_owned());
        }
    }

    /// Returns the ID of a room's name, or `None` if the text is no name.
    #[crate::boxed]
    pub(super) async fn room(&self, field: &str, text: &str) -> Result<Option<RoomId>, Problem> {
        if !is_name(text) {
            return Ok(None);
        }
        self.add_to_response();
        let domain = self.namespace()?;
        let runtime = &self.service.runtime;
        // An external user database or an import may have given a room an ID that begins with the prefix.
        if runtime.ids.is_valid(text)
            && let Ok(literal) = RoomId::new(text)
            && self.service.access.room(&literal).await?.is_some()
        {
            return Ok(None);
        }
        Ok(Some(names::room_id(runtime, &parse(field, text)?, domain)?))
    }

    /// Takes each text with its field, and resolves those that are names. Fails if a user has registered one.
    #[crate::boxed]
    pub(super) async fn accounts(&self, texts: &[(&str, &str)]) -> Result<BTreeMap<String, Named>, Problem> {
        let mut texts = texts.to_vec();
        texts.retain(|(_, text)| is_name(text));
        let mut resolved = BTreeMap::new();
        if texts.is_empty() {
            return Ok(resolved);
        }
        self.add_to_response();
        for texts in texts.chunks(ROWS_PER_READ) {
            self.resolve_accounts(texts, &mut resolved).await?;
        }
        Ok(resolved)
    }

    async fn resolve_accounts(
        &self,
        texts: &[(&str, &str)],
        resolved: &mut BTreeMap<String, Named>,
    ) -> Result<(), Problem> {
        let domain = self.namespace()?;
        let service = &self.service;
        let mut names = Vec::with_capacity(texts.len());
        for (field, text) in texts {
            names.push(service.accounts.named(&parse(field, text)?, domain)?);
        }
        let ids: Vec<AccountId> = names.iter().map(|name| name.id.clone()).collect();
        let rows = service.accounts.records.current_rows(&ids).await?;
        let literals = self.existing_literals(texts).await?;
        for ((&(field, text), name), row) in texts.iter().zip(names).zip(rows) {
            let is_literal = literals.iter().any(|literal| literal.as_str() == text);
            match row.account() {
                None if is_literal => {}
                // Neither may win: whoever registered the second one would receive the other's messages.
                Some(_) if is_literal => {
                    let observed = "one account has this text as its ID, and another as its name; write the \
                                    former as name:name:NAME, and the latter by its ID";
                    return Err(Problem::field(field, observed));
                }
                Some(account) if !name.matches(account) => return Err(Problem::no_such_account()),
                None if row == AccountRow::Missing && !service.accounts.users.are_external() => {
                    resolved.insert(text.to_owned(), Named::Free(name.id));
                }
                found => {
                    if let Some(account) = found {
                        refuse_self_registered(account, &format!("{field} {text:?}"))?;
                    }
                    resolved.insert(text.to_owned(), Named::Account(name.id));
                }
            }
        }
        Ok(())
    }

    /// Returns the domain that the request's names belong to.
    fn namespace(&self) -> Result<&str, Problem> {
        match (&self.tenant, self.domain.as_deref()) {
            (Some(tenant), Some(domain)) if domain != tenant.as_str() => Err(super::tenant::outside(tenant)),
            (Some(tenant), _) => Ok(tenant.as_str()),
            (None, domain) => Ok(domain.unwrap_or_default()),
        }
    }

    /// With `accounts.ids = "names"`, an ID can begin with the prefix. Returns those that have an account.
    async fn existing_literals(&self, texts: &[(&str, &str)]) -> Result<Vec<AccountId>, Problem> {
        let runtime = &self.service.runtime;
        let mut ids = Vec::new();
        for (_, text) in texts {
            if runtime.ids.is_valid(text) {
                ids.extend(AccountId::new(text).ok());
            }
        }
        let rows = runtime.databases.find_accounts(&ids).await;
        let rows = rows.map_err(Problem::database)?;
        let existing = ids.into_iter().zip(rows);
        let existing = existing.filter(|(_, row)| !matches!(row, AccountRow::Missing));
        Ok(existing.map(|(id, _)| id).collect())
    }
}

impl NamesWanted {
    /// Adds the names to a successful JSON response, if its request has asked for them. `find_ids` returns
    /// the IDs in its body.
    #[crate::boxed]
    pub(crate) async fn complete(
        self,
        response: Response,
        find_ids: &(dyn Fn(&Value) -> Ids + Sync),
    ) -> Response {
        let json = HeaderValue::from_static("application/json");
        let is_json = response.headers().get(header::CONTENT_TYPE) == Some(&json);
        let Some((service, tenant)) = self.0.get().filter(|_| is_json) else {
            return response;
        };
        let (mut parts, body) = response.into_parts();
        // A handler has built it in memory, within its own limits.
        let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        let Ok(value) = serde_json::from_slice::<Value>(&bytes) else {
            return Response::from_parts(parts, Body::from(bytes));
        };
        let ids = [find_ids(&value)];
        let mut objects = [value];
        let added = names::add_names_of(&service.runtime, &mut objects, &ids, tenant.as_ref());
        if let Err(report) = added.await {
            return Problem::database(report).into_response();
        }
        parts.headers.remove(header::CONTENT_LENGTH);
        Response::from_parts(parts, Body::from(objects[0].to_string()))
    }
}
