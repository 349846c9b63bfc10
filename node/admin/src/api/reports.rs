//! Users' reports of abuse. They hold the reported text, so the role `read` cannot see them, and reads are
//! audited.

use super::OrProblem;
use super::body::{Body, Params, Path};
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use crate::access::{AccountRef, Caller, Concerned, Operate};
use crate::problem::Problem;
use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures::future::join;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_catalogue::administration::{NO_SUCH_REPORT, REPORT_ALREADY_RESOLVED};
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_node_service::Service;
use tim_store::report::{Details, Evidence, Filed, IfResolved, Position, Query, ReportId, Resolution};
use utoipa::{IntoParams, ToSchema};

const LIMIT_DEFAULT: usize = 50;
const LIMIT_MAX: usize = 100;
const COUNT_MAX: usize = 1_000;
const NOTE_BYTES_MAX: usize = 2_000;

/// Whether a report has a resolution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ReportState {
    Open,
    Resolved,
}

/// Selects a page of reports.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct ReportFilter {
    /// `open` (default) or `resolved`.
    #[param(inline)]
    state: Option<ReportState>,
    /// Only the reports from this domain. Empty selects the default domain.
    domain: Option<String>,
    /// Only the reports about this account and its messages.
    account: Option<AccountRef>,
    /// Page size, 1 to 100 (default 50).
    limit: Option<usize>,
    /// `next` of the previous page.
    after: Option<String>,
}

/// A page of reports.
#[derive(Serialize, ToSchema)]
pub(super) struct Reports {
    /// Oldest first.
    reports: Vec<Report>,
    /// `after` for the next page; null on the last.
    next: Option<String>,
}

/// A user's report.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    /// Report ID.
    id: String,
    /// `message`, `account` or `room`.
    kind: String,
    /// The reporter's domain.
    domain: String,
    /// The account that reported.
    reporter: AccountIdentifier,
    /// The reported account, or the message's author.
    account: Option<AccountIdentifier>,
    /// Its display name when it was reported.
    account_name: Option<String>,
    /// Whether it has been deleted since. The report is then deleted when it is resolved.
    account_deleted: bool,
    /// The reported room, or the message's. Without it, a message is between `reporter` and `account`.
    room: Option<RoomIdentifier>,
    /// Its topic when it was reported.
    room_topic: Option<String>,
    /// `spam`, `harassment`, `violence`, `sexual`, `illegal` or `other`.
    reason: String,
    /// The reporter's own words.
    comment: String,
    /// Creation time, in Unix milliseconds.
    created_at_unix_millis: i64,
    /// When the report is deleted, in Unix milliseconds.
    expires_at_unix_millis: i64,
    /// The reported message.
    message: Option<ReportedMessage>,
    /// Null while the report is open.
    resolution: Option<ReportResolution>,
}

/// A message as it was when it was reported.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReportedMessage {
    /// The message's number in its conversation.
    mid: u64,
    /// When it was sent, in Unix milliseconds.
    sent_at_unix_millis: i64,
    /// Null if it has no text, or if it is encrypted and the reporter disclosed none.
    text: Option<String>,
    /// Whether the node cut the text at 16 KiB.
    truncated: bool,
    /// Whether it is end-to-end encrypted.
    encrypted: bool,
    /// If false, the text comes from the reporter, who may have made it up.
    verified: bool,
    /// Whether it has a file. `GET /reports/{report}/file` returns that.
    attachment: bool,
    /// When it was last edited before the report, in Unix milliseconds.
    edited_at_unix_millis: Option<i64>,
    /// Whether it had been deleted when the report arrived.
    deleted_before_report: bool,
    /// The text that the reporter saw before the edit or the deletion. It is never verified.
    seen_text: Option<String>,
}

/// Whether the administrator acted on a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ReportOutcome {
    Actioned,
    Dismissed,
}

/// A decision about a report.
#[derive(Deserialize, ToSchema)]
pub(super) struct ReportDecision {
    #[schema(inline)]
    outcome: ReportOutcome,
    /// A note for other administrators, at most 2,000 bytes.
    note: Option<String>,
    /// Replaces an earlier decision and its note. Default: false.
    replace: Option<bool>,
}

/// The latest decision about a report.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReportResolution {
    #[schema(inline)]
    outcome: ReportOutcome,
    /// The administrator's note.
    note: String,
    /// The name of the administrator's token.
    by: String,
    /// Time of the decision, in Unix milliseconds.
    at_unix_millis: i64,
}

/// The size of the queue.
#[derive(Serialize, ToSchema)]
pub(super) struct ReportCount {
    /// Open reports, at most 1,000.
    open: usize,
    /// Whether there are more than that.
    more: bool,
}

/// The present state of a reported message.
#[derive(Serialize, ToSchema)]
pub(super) struct ReportedMessageState {
    /// Whether it is still in its conversation. False for a report about an account or a room.
    exists: bool,
    /// Null unless the report is open and has a file that can be read.
    file: Option<ReportedFile>,
}

/// The file of a reported message.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReportedFile {
    /// The name that its sender gave it.
    name: String,
    /// As its sender declared it.
    media_type: String,
    /// In bytes.
    size: u64,
    /// Whether the report has its own copy. Otherwise the file is deleted with its message.
    kept: bool,
}

impl ReportedMessage {
    fn new(evidence: Evidence, details: &Details) -> Self {
        Self {
            mid: evidence.mid.0,
            sent_at_unix_millis: evidence.sent_ms,
            text: evidence.text,
            truncated: evidence.is_truncated,
            encrypted: evidence.is_encrypted,
            verified: !evidence.is_encrypted,
            attachment: evidence.has_attachment,
            edited_at_unix_millis: details.edited_ms,
            deleted_before_report: details.was_deleted,
            seen_text: details.seen_text.clone(),
        }
    }
}

impl From<Filed> for Report {
    fn from(filed: Filed) -> Self {
        let report = filed.report;
        Self {
            id: filed.id.to_string(),
            kind: report.kind().to_owned(),
            domain: report.domain,
            reporter: AccountIdentifier::from(&report.reporter),
            account: report.account.as_ref().map(AccountIdentifier::from),
            room: report.room.as_ref().map(RoomIdentifier::from),
            reason: report.reason,
            comment: report.comment,
            created_at_unix_millis: filed.created_ms,
            expires_at_unix_millis: filed.expires_ms,
            message: report
                .message
                .map(|message| ReportedMessage::new(message, &report.details)),
            account_name: report.details.account_name,
            account_deleted: filed.is_account_deleted,
            room_topic: report.details.room_topic,
            resolution: filed.resolution.map(|resolution| ReportResolution {
                outcome: if resolution.is_actioned {
                    ReportOutcome::Actioned
                } else {
                    ReportOutcome::Dismissed
                },
                note: resolution.note,
                by: resolution.by,
                at_unix_millis: resolution.at_ms,
            }),
        }
    }
}

fn no_such_report() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, &NO_SUCH_REPORT, "no report has this ID")
}

/// Another tenant's report gets the same error as a missing one.
async fn load(service: &Service, tenant: Option<&Tenant>, id: &str) -> Result<Filed, Problem> {
    let id = ReportId::parse(id).ok_or_else(no_such_report)?;
    let found = service.runtime.databases.find_report(id, clock::wall_ms()).await;
    let is_own = |filed: &Filed| tenant.is_none_or(|tenant| tenant.as_str() == filed.report.domain);
    found
        .map_err(Problem::database)?
        .filter(is_own)
        .ok_or_else(no_such_report)
}

/// The audit log names the reported account and room, and not the reporter.
fn subjects(mut concerned: Concerned, filed: &Filed) -> Concerned {
    concerned = concerned.report(&filed.id);
    if let Some(account) = &filed.report.account {
        concerned = concerned.account(account.as_str());
    }
    match &filed.report.room {
        Some(room) => concerned.room(room.as_str()),
        None => concerned,
    }
}

/// Lists the reports that users have filed in this data centre.
#[utoipa::path(get, path = "/api/v1/reports", tag = "reports", params(ReportFilter),
    operation_id = "listReports", responses((status = 200, description = "A page of reports.", body = Reports), OrProblem))]
pub(super) async fn list(
    caller: Caller<Operate>,
    Params(filter): Params<ReportFilter>,
) -> Result<Json<Reports>, Problem> {
    let limit = filter.limit.unwrap_or(LIMIT_DEFAULT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(Problem::field("limit", &format!("must be 1 to {LIMIT_MAX}")));
    }
    let after = filter
        .after
        .as_deref()
        .map_or(Some(Position::default()), Position::parse);
    let account = caller
        .optional_account("account", filter.account.as_ref())
        .await?;
    let query = Query {
        account,
        is_resolved: filter.state == Some(ReportState::Resolved),
        domain: caller
            .tenant()
            .map(|tenant| tenant.as_str().to_owned())
            .or(filter.domain),
        after: after.ok_or_else(|| Problem::field("after", "must be next of an earlier page"))?,
        limit,
        now_ms: clock::wall_ms(),
    };
    let service = Arc::clone(&caller.service);
    let work = async move {
        service
            .runtime
            .databases
            .reports(&query)
            .await
            .map_err(Problem::database)
    };
    let (page, next) = caller.change("list_reports", Concerned::default(), work).await?;
    Ok(Json(Reports {
        reports: page.into_iter().map(Report::from).collect(),
        next: next.as_ref().map(Position::to_string),
    }))
}

/// Counts the open reports in this data centre, or those of the token's tenant.
#[utoipa::path(get, path = "/api/v1/reports/count", tag = "reports",
    operation_id = "countReports", responses((status = 200, description = "The count.", body = ReportCount), OrProblem))]
pub(super) async fn count(caller: Caller<Operate>) -> Result<Json<ReportCount>, Problem> {
    let query = Query {
        domain: caller.tenant().map(|tenant| tenant.as_str().to_owned()),
        limit: COUNT_MAX + 1,
        now_ms: clock::wall_ms(),
        ..Query::default()
    };
    let databases = &caller.service.runtime.databases;
    let work = async {
        databases
            .count_open_reports(&query)
            .await
            .map_err(Problem::database)
    };
    let open = caller.read("count_reports", work).await?;
    Ok(Json(ReportCount {
        open: open.min(COUNT_MAX),
        more: open > COUNT_MAX,
    }))
}

/// Returns a report.
#[utoipa::path(get, path = "/api/v1/reports/{report}", tag = "reports",
    operation_id = "getReport", params(("report" = String, Path, description = "Report ID.")),
    responses((status = 200, description = "The report.", body = Report), OrProblem))]
pub(super) async fn find(caller: Caller<Operate>, Path(id): Path<String>) -> Result<Json<Report>, Problem> {
    let service = Arc::clone(&caller.service);
    let tenant = caller.tenant().cloned();
    let work = async move { load(&service, tenant.as_ref(), &id).await };
    let filed = caller
        .make("read_report", Concerned::default(), work, subjects)
        .await?;
    Ok(Json(filed.into()))
}

/// Returns whether a reported message still exists, and describes its file.
#[utoipa::path(get, path = "/api/v1/reports/{report}/message", tag = "reports",
    operation_id = "getReportedMessage", params(("report" = String, Path, description = "Report ID.")),
    responses((status = 200, description = "The message's state.", body = ReportedMessageState), OrProblem))]
pub(super) async fn message(
    caller: Caller<Operate>,
    Path(id): Path<String>,
) -> Result<Json<ReportedMessageState>, Problem> {
    let service = &caller.service;
    let work = async {
        let filed = load(service, caller.tenant(), &id).await?;
        let (entry, found) = join(service.reported_message(&filed), service.reported_file(&filed)).await;
        Ok(ReportedMessageState {
            exists: entry?.is_some(),
            file: found?.map(|(download, kept)| ReportedFile {
                name: download.name,
                media_type: download.media_type,
                size: download.size,
                kept,
            }),
        })
    };
    Ok(Json(caller.read("read_reported_message", work).await?))
}

/// Downloads the file of an open report, even if its message has been deleted.
#[utoipa::path(get, path = "/api/v1/reports/{report}/file", tag = "reports",
    operation_id = "getReportedFile", params(("report" = String, Path, description = "Report ID.")),
    responses((status = 200, description = "The content.", body = String, content_type = "application/octet-stream"), OrProblem))]
pub(super) async fn file(caller: Caller<Operate>, Path(id): Path<String>) -> Result<Response, Problem> {
    let service = Arc::clone(&caller.service);
    let tenant = caller.tenant().cloned();
    let work = async move {
        let filed = load(&service, tenant.as_ref(), &id).await?;
        let (size, content) = service.read_reported_file(&filed).await?;
        let headers = [
            (header::CONTENT_TYPE, "application/octet-stream"),
            (header::CONTENT_DISPOSITION, "attachment"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::CACHE_CONTROL, "no-store"),
        ];
        let length = [(header::CONTENT_LENGTH, size.to_string())];
        Ok((
            filed,
            (headers, length, axum::body::Body::from_stream(content)).into_response(),
        ))
    };
    let name_it = |concerned: Concerned, (filed, _): &(Filed, Response)| subjects(concerned, filed);
    let (_, response) = caller
        .make("read_reported_file", Concerned::default(), work, name_it)
        .await?;
    Ok(response)
}

fn outcome_word(resolution: &Resolution) -> &'static str {
    if resolution.is_actioned {
        "actioned"
    } else {
        "dismissed"
    }
}

fn already_resolved(earlier: &Resolution) -> Problem {
    let outcome = outcome_word(earlier);
    let observed = format!("{} has already marked the report as {outcome}", earlier.by);
    Problem::new(StatusCode::CONFLICT, &REPORT_ALREADY_RESOLVED, observed)
}

/// Resolves a report.
///
/// It records the decision, deletes the report's copy of a file, and notifies no user. Ban or delete through
/// the other routes. Unless `replace` is set, an earlier decision stays: a request with the same outcome and
/// no other note returns it, and any other gets 409.
#[utoipa::path(put, path = "/api/v1/reports/{report}/resolution", tag = "reports", request_body = ReportDecision,
    operation_id = "resolveReport", params(("report" = String, Path, description = "Report ID.")),
    responses((status = 200, description = "The resolved report.", body = Report), OrProblem))]
pub(super) async fn resolve(
    caller: Caller<Operate>,
    Path(id): Path<String>,
    Body(decision): Body<ReportDecision>,
) -> Result<Json<Report>, Problem> {
    let resolution = Resolution {
        is_actioned: decision.outcome == ReportOutcome::Actioned,
        note: decision.note.unwrap_or_default(),
        by: caller.name().to_owned(),
        at_ms: clock::wall_ms(),
    };
    if resolution.note.len() > NOTE_BYTES_MAX {
        return Err(Problem::field(
            "note",
            &format!("longer than {NOTE_BYTES_MAX} bytes"),
        ));
    }
    let concerned = Concerned::default().outcome(outcome_word(&resolution));
    let if_resolved = if decision.replace == Some(true) {
        IfResolved::Replace
    } else {
        IfResolved::Keep
    };
    let service = Arc::clone(&caller.service);
    let tenant = caller.tenant().cloned();
    let work = async move {
        let filed = load(&service, tenant.as_ref(), &id).await?;
        let resolved = service.resolve_report(&filed, &resolution, if_resolved).await?;
        let resolved = resolved.ok_or_else(no_such_report)?;
        if let Some(standing) = &resolved.resolution
            && !resolution.repeats(standing)
        {
            return Err(already_resolved(standing));
        }
        Ok(resolved)
    };
    let filed = caller.make("resolve_report", concerned, work, subjects).await?;
    Ok(Json(filed.into()))
}
