//! Users' reports of abuse. They hold the reported text, so the role `read` cannot see them, and reads are audited.

use super::OrProblem;
use super::body::{Body, Params, Path};
use crate::access::{Caller, Concerned, Operate};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_catalogue::administration::NO_SUCH_REPORT;
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_node_service::Service;
use tim_store::report::{Evidence, Filed, Position, Query, ReportId, Resolution};
use utoipa::{IntoParams, ToSchema};

const LIMIT_DEFAULT: usize = 50;
const LIMIT_MAX: usize = 100;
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
    reporter: String,
    /// The reported account, or the message's author.
    account: Option<String>,
    /// The reported room, or the message's. Without it, a message is between `reporter` and `account`.
    room: Option<String>,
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
    /// Whether it has a file. The report holds no copy of that.
    attachment: bool,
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
    /// `actioned` or `dismissed`.
    #[schema(inline)]
    outcome: ReportOutcome,
    /// A note for other administrators, at most 2,000 bytes.
    note: Option<String>,
}

/// The latest decision about a report.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReportResolution {
    /// `actioned` or `dismissed`.
    #[schema(inline)]
    outcome: ReportOutcome,
    /// The administrator's note.
    note: String,
    /// The name of the administrator's token.
    by: String,
    /// Time of the decision, in Unix milliseconds.
    at_unix_millis: i64,
}

impl From<Evidence> for ReportedMessage {
    fn from(evidence: Evidence) -> Self {
        Self {
            mid: evidence.mid.0,
            sent_at_unix_millis: evidence.sent_ms,
            text: evidence.text,
            truncated: evidence.is_truncated,
            encrypted: evidence.is_encrypted,
            verified: !evidence.is_encrypted,
            attachment: evidence.has_attachment,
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
            reporter: report.reporter.as_str().to_owned(),
            account: report.account.map(|account| account.as_str().to_owned()),
            room: report.room.map(|room| room.as_str().to_owned()),
            reason: report.reason,
            comment: report.comment,
            created_at_unix_millis: filed.created_ms,
            expires_at_unix_millis: filed.expires_ms,
            message: report.message.map(ReportedMessage::from),
            resolution: filed.resolution.map(|resolution| ReportResolution {
                outcome: match resolution.is_actioned {
                    true => ReportOutcome::Actioned,
                    false => ReportOutcome::Dismissed,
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
    let query = Query {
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

/// Returns a report.
#[utoipa::path(get, path = "/api/v1/reports/{report}", tag = "reports",
    operation_id = "getReport", params(("report" = String, Path, description = "Report ID.")),
    responses((status = 200, description = "The report.", body = Report), OrProblem))]
pub(super) async fn find(caller: Caller<Operate>, Path(id): Path<String>) -> Result<Json<Report>, Problem> {
    let (service, tenant) = (Arc::clone(&caller.service), caller.tenant().cloned());
    let work = async move { load(&service, tenant.as_ref(), &id).await };
    let filed = caller
        .make("read_report", Concerned::default(), work, subjects)
        .await?;
    Ok(Json(filed.into()))
}

/// Resolves a report.
///
/// It only records the decision, in place of any earlier one, and notifies no user. Ban or delete through the other routes.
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
    let (service, tenant) = (Arc::clone(&caller.service), caller.tenant().cloned());
    let work = async move {
        let filed = load(&service, tenant.as_ref(), &id).await?;
        service
            .resolve_report(&filed, &resolution)
            .await?
            .ok_or_else(no_such_report)
    };
    let filed = caller
        .make("resolve_report", Concerned::default(), work, subjects)
        .await?;
    Ok(Json(filed.into()))
}
