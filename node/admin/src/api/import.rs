//! Bulk import of accounts with their password hashes, from another cluster or from upstream tim.

use super::OrProblem;
use super::accounts::Profile;
use super::body;
use crate::access::{Admin, AdminState, Caller, Concerned};
use crate::limits;
use crate::operations;
use crate::problem::Problem;
use axum::Json;
use axum::extract::{Request, State};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::sync::Arc;
use tim_catalogue::administration as causes;
use tim_core::id::AccountId;
use tim_node_service::Service;
use tim_node_service::accounts::LoginName;
use tim_store::Created;
use tim_wire::{Encoding, IdScheme, WireStruct};
use utoipa::ToSchema;

/// Maximum lines per call.
const LINES_MAX: usize = 10_000;
/// Each account is a transaction of its own.
const WRITES_AT_ONCE: usize = 8;

/// An account ID, or the signed 64-bit number that upstream tim stores as `timuser.uuid`.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
#[serde(expecting = "account: expected a string or a signed 64-bit integer")]
pub enum ImportedId {
    /// An account ID, or the number in decimal. With `accounts.ids = "names"`, it is always a name.
    Text(String),
    /// The number.
    Number(i64),
}

/// One account to import.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Line {
    /// Account ID. Alternatively, set `name` and `domain`.
    account: Option<ImportedId>,
    /// Login name, used if `account` is omitted.
    name: Option<String>,
    /// Namespace of the login name. With `account`, it is recorded as the account's domain.
    domain: Option<String>,
    /// An Argon2 hash in PHC format, a standard bcrypt hash, or a hash as stored by upstream tim.
    password_hash: String,
    /// Optional profile.
    #[schema(value_type = Option<Profile>)]
    profile: Option<Map<String, Value>>,
}

/// A rejected line.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Refused {
    /// Line number, starting at 1.
    line: usize,
    /// Reason for the rejection.
    reason: String,
}

/// Result of an import.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Imported {
    /// Number of accounts created.
    created: usize,
    /// Number of accounts skipped because they already exist or were deleted.
    existing: usize,
    /// Rejected lines. All other lines were processed.
    refused: Vec<Refused>,
}

/// Imports accounts from JSON Lines.
///
/// The call is idempotent: existing accounts are left unchanged. Password hashes from upstream tim are
/// replaced with argon2id hashes at first login.
#[utoipa::path(post, path = "/api/v1/accounts/import", tag = "accounts",
    operation_id = "importAccounts", request_body(content = Line, content_type = "application/x-ndjson", description = "One account per line, at most 10000 lines and 16 MiB."),
    responses((status = 200, description = "The import result.", body = Imported), OrProblem))]
pub(super) async fn import(
    caller: Caller<Admin>,
    State(state): State<AdminState>,
    request: Request,
) -> Result<Json<Imported>, Problem> {
    let (parts, body) = request.into_parts();
    let body = limits::route_body(&parts.extensions, body, &state).await?;
    let text = tim_config::text::decode(&body).map_err(|error| Problem::field("body", &error.to_string()))?;
    let count = text.lines().count();
    if count > LINES_MAX {
        let observed = format!("{count} lines; valid: at most {LINES_MAX}");
        return Err(Problem::field("body", &observed));
    }
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let service = Arc::clone(&caller.service);
    let work = async move { all(&service, &lines).await };
    let made = caller.make("import_accounts", Concerned::default(), work, |_, (_, made)| {
        Concerned::from(&made[..])
    });
    Ok(Json(made.await?.0))
}

/// Imports the lines. Returns the summary and the created accounts.
#[crate::boxed]
async fn all(service: &Service, lines: &[String]) -> Result<(Imported, Vec<AccountId>), Problem> {
    service
        .importer
        .admit_bytes(lines.iter().map(String::len).sum())
        .await?;
    let mut imported = Imported::default();
    // The accounts of a group are written concurrently. A repeated ID begins a new one, so its first line
    // wins.
    let mut groups: Vec<Vec<Wanted>> = Vec::new();
    for (index, text) in lines.iter().enumerate() {
        if text.trim().is_empty() {
            continue;
        }
        match (parse(service, index + 1, text), groups.last_mut()) {
            (Ok(wanted), Some(group))
                if group.len() < WRITES_AT_ONCE && group.iter().all(|one| one.name.id != wanted.name.id) =>
            {
                group.push(wanted);
            }
            (Ok(wanted), _) => groups.push(vec![wanted]),
            (Err(problem), _) => imported.refuse(index + 1, problem)?,
        }
    }
    let mut made = Vec::new();
    for group in &groups {
        let mut writes = Vec::with_capacity(group.len());
        for wanted in group {
            let hash = wanted.password_hash.clone();
            writes.push(
                service
                    .accounts
                    .import(&wanted.name, hash, wanted.profile.clone()),
            );
        }
        let results = join_all(writes).await;
        for (wanted, result) in group.iter().zip(results) {
            match result {
                Ok(Created::New) => made.push(wanted.name.id.clone()),
                Ok(Created::Exists) => imported.existing += 1,
                Err(error) => imported.refuse(wanted.line, error.into())?,
            }
        }
    }
    imported.created = made.len();
    imported.refused.sort_by_key(|refused| refused.line);
    Ok((imported, made))
}

impl Imported {
    fn refuse(&mut self, line: usize, problem: Problem) -> Result<(), Problem> {
        // A server error is not this line's fault, and the following lines would fail too.
        if problem.status().is_server_error() {
            return Err(problem);
        }
        let reason = problem.told().1.to_owned();
        self.refused.push(Refused { line, reason });
        Ok(())
    }
}

/// A valid line.
struct Wanted {
    line: usize,
    name: LoginName,
    password_hash: String,
    profile: Vec<u8>,
}

fn parse(service: &Service, number: usize, text: &str) -> Result<Wanted, Problem> {
    let line: Line =
        serde_json::from_str(text).map_err(|error| Problem::field("line", &error.to_string()))?;
    let name = account_of(service, &line)?;
    let profile = line.profile.map(body::nested::<Profile>).transpose()?;
    let profile = profile
        .map(|given| given.into_update(&Profile::default()))
        .transpose()?;
    Ok(Wanted {
        line: number,
        name,
        password_hash: line.password_hash,
        profile: profile.map_or_else(Vec::new, |bean| bean.encode_payload(Encoding::Thrift).to_vec()),
    })
}

fn account_of(service: &Service, line: &Line) -> Result<LoginName, Problem> {
    let name = line.name.as_deref().filter(|name| !name.is_empty());
    let name = name.and_then(|name| operations::login_name(service, name, line.domain.as_deref()));
    if let Some(id) = &line.account {
        let id = id_text(&service.runtime.ids, id).map_err(|reason| Problem::field("account", reason))?;
        let id = operations::account("account", &id)?;
        let name = name.filter(|name| name.id == id);
        return Ok(name.unwrap_or_else(|| LoginName::from(id).in_domain(line.domain.as_deref())));
    }
    name.ok_or_else(|| {
        Problem::invalid(
            &causes::INVALID_REQUEST,
            "account",
            "an account ID or a valid login name is required",
        )
    })
}

/// Converts upstream tim's number to an ID. A text that is a valid ID is never read as a number.
pub fn id_text(ids: &IdScheme, id: &ImportedId) -> Result<String, &'static str> {
    let number = match id {
        ImportedId::Text(text) => match text.parse::<i64>() {
            Ok(number) if !ids.is_valid(text) => number,
            _ => return Ok(text.clone()),
        },
        ImportedId::Number(number) if ids.derives_ids() => *number,
        ImportedId::Number(_) => {
            return Err("with accounts.ids = \"names\", an ID is a name; write it as a string");
        }
    };
    if ids.without_key().is_some() {
        return Err(tim_node_service::NUMBER_IN_KEYED_CLUSTER);
    }
    ids.id_of_number(number).ok_or(
        "the number's check byte does not match; set accounts.seed or accounts.mask_seed to upstream tim's value, \
         and check that the export did not round the number",
    )
}
