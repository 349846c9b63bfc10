//! The bulk import of accounts, relations, rooms and history, in the format of `docs/reference/import.md`.

use super::OrProblem;
use super::body::Params;
use super::identifiers::{AccountIdentifier, RoomIdentifier};
use crate::access::{Admin, Caller, Concerned};
use crate::problem::Problem;
use axum::Json;
use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use futures::stream::{self, StreamExt as _};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, administration as causes};
use tim_import_format::{BatchResult, LINE_BYTES_MAX, Late, Lookup, LookupResult, Mode, Options};
use tim_node_runtime::listener::read_body;
use tim_node_runtime::metrics::Metrics;
use tim_node_service::Error;
use tim_node_service::attachments::UploadBody;
use tim_telemetry::{attribute, names};
use tokio::time::Instant;
use utoipa::ToSchema;

/// The longest record before a file's content.
const FILE_RECORD_BYTES_MAX: usize = 64 << 10;
/// The longest wait for that record.
const FILE_RECORD_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BatchOptions {
    mode: Option<String>,
    late: Option<String>,
    held: Option<bool>,
    fallback_domain: Option<String>,
}

impl BatchOptions {
    fn options(self) -> Result<Options, Problem> {
        let late = self.late.as_deref().map(str::parse::<Late>).transpose();
        Ok(Options {
            late: late
                .map_err(|cause| Problem::field("late", cause))?
                .unwrap_or_default(),
            is_held: self.held.unwrap_or_default(),
            fallback_domain: self.fallback_domain,
        })
    }

    fn mode(&self) -> Result<Mode, Problem> {
        let name = self.mode.as_deref().unwrap_or(Mode::Apply.as_str());
        let mut modes = [Mode::Apply, Mode::Validate, Mode::Compare].into_iter();
        let mode = modes.find(|mode| mode.as_str() == name);
        mode.ok_or_else(|| Problem::field("mode", "is unknown; valid: apply, validate, compare"))
    }
}

#[derive(Deserialize, ToSchema)]
pub(super) struct FileOptions {
    size: u64,
}

/// Gives the IDs in the import's responses their types in the OpenAPI document. The responses are defined in
/// `tim-import-format`, which cannot depend on this crate.
pub(super) fn mark_identifiers(document: &mut Value) {
    for (field, name) in [
        (
            "ImportLookupResult/properties/accounts/items",
            AccountIdentifier::name(),
        ),
        (
            "ImportLookupResult/properties/rooms/items",
            RoomIdentifier::name(),
        ),
        ("ImportStorage/properties/account", AccountIdentifier::name()),
    ] {
        if let Some(Value::Object(schema)) = document.pointer_mut(&format!("/components/schemas/{field}")) {
            schema.remove("type");
            schema.insert(
                "$ref".to_owned(),
                Value::from(format!("#/components/schemas/{name}")),
            );
        }
    }
}

/// Imports, validates or compares a batch of records.
///
/// The call is idempotent, and causes no delivery, push or webhook. Send all records of a relation in one
/// batch, and each conversation's batches one after another in the order of time. `tim bulk-import` does
/// that.
#[utoipa::path(post, path = "/api/v1/import", tag = "import", operation_id = "importRecords",
    params(("mode" = Option<String>, Query, description = "`apply` (the default), `validate` or `compare`. Only `apply` writes."),
        ("late" = Option<String>, Query, description = "For a message that is older than its conversation's newest: `refuse` (the default), `skip` or `append`."),
        ("held" = Option<bool>, Query, description = "Whether the first line's conversation waits for a message that an earlier batch has refused."),
        ("fallbackDomain" = Option<String>, Query, description = "The domain of accounts that are given by ID and have none.")),
    request_body(content = String, content_type = "application/x-ndjson",
        description = "One record per line, as in docs/reference/import.md. At most 10000 lines and 12 MiB."),
    responses((status = 200, description = "The outcome of each line.", body = BatchResult), OrProblem))]
pub(super) async fn records(
    caller: Caller<Admin>,
    Params(options): Params<BatchOptions>,
    body: Body,
) -> Result<Json<BatchResult>, Problem> {
    let service = Arc::clone(&caller.service);
    let mode = options.mode()?;
    let options = options.options()?;
    let permit = service.importer.admit_import()?;
    let lines = whole(body).await?;
    let work = async move {
        let _permit = permit;
        let begun = Instant::now();
        let result = service.importer.import(&lines, mode, options).await;
        measure(&service.runtime.metrics, mode, begun.elapsed(), &result);
        result.map_err(Problem::from)
    };
    let result = match mode {
        Mode::Apply => caller.change("import_records", Concerned::default(), work),
        Mode::Validate | Mode::Compare => caller.read("check_import", work),
    };
    Ok(Json(result.await?))
}

fn measure(metrics: &Metrics, mode: Mode, took: Duration, result: &Result<BatchResult, Error>) {
    let mode = attribute(&names::IMPORT_MODE, mode.as_str());
    let mut labels = vec![mode.clone()];
    match result {
        Ok(batch) => {
            for equal in batch.outcomes.chunk_by(|one, next| one == next) {
                let outcome = attribute(&names::IMPORT_OUTCOME, format!("{:?}", equal[0]).to_lowercase());
                metrics
                    .import_records
                    .add(equal.len() as u64, &[mode.clone(), outcome]);
            }
        }
        Err(error) => labels.push(attribute(&names::ERROR_TYPE, error.name())),
    }
    metrics.import_duration.record(took.as_secs_f64(), &labels);
}

async fn whole(body: Body) -> Result<Bytes, Problem> {
    read_body(body, LINE_BYTES_MAX).await.ok_or_else(|| {
        let observed = format!("the batch exceeds {LINE_BYTES_MAX} bytes or is truncated");
        let report =
            Report::new(&causes::BODY_TOO_LARGE, observed).with_remedy("send fewer records per batch");
        Problem::of(StatusCode::PAYLOAD_TOO_LARGE, report)
    })
}

/// Maps the names and message IDs of an import's source to the cluster's.
#[utoipa::path(post, path = "/api/v1/import/lookup", tag = "import", operation_id = "importLookup",
    request_body = Lookup,
    responses((status = 200, description = "One result per item.", body = LookupResult), OrProblem))]
pub(super) async fn lookup(caller: Caller<Admin>, body: Body) -> Result<Json<LookupResult>, Problem> {
    let service = Arc::clone(&caller.service);
    let permit = service.importer.admit_import()?;
    let lookup = serde_json::from_slice::<Lookup>(&whole(body).await?);
    let lookup =
        lookup.map_err(|error| Problem::field("body", &format!("is invalid: {:.200}", error.to_string())))?;
    let work = async move {
        let _permit = permit;
        service.importer.look_up(lookup).await.map_err(Problem::from)
    };
    Ok(Json(caller.read("check_import", work).await?))
}

/// Uploads the file of a message that a later batch imports.
///
/// The batch must follow within `attachments.pending_seconds`. The sender's quota does not limit the upload.
#[utoipa::path(post, path = "/api/v1/import/files", tag = "import", operation_id = "importFile",
    params(("size" = u64, Query, description = "Size of the file in bytes.")),
    request_body(content = String, content_type = "application/octet-stream",
        description = "The message's record as one line of at most 64 KiB, followed by the file's content."),
    responses((status = 200, description = "The outcome of the upload, as that of one line.", body = BatchResult), OrProblem))]
pub(super) async fn file(
    caller: Caller<Admin>,
    Params(options): Params<FileOptions>,
    body: Body,
) -> Result<Json<BatchResult>, Problem> {
    let chunks = body.into_data_stream();
    let mut rest: UploadBody = chunks.map(|chunk| chunk.map_err(std::io::Error::other)).boxed();
    let first = tokio::time::timeout(FILE_RECORD_TIMEOUT, first_line(&mut rest)).await;
    let Ok(Some((line, start))) = first else {
        let observed =
            format!("must begin with a record and a line feed, within {FILE_RECORD_BYTES_MAX} bytes");
        return Err(Problem::field("body", &observed));
    };
    let mut content: UploadBody = stream::iter([Ok::<_, std::io::Error>(start)]).chain(rest).boxed();
    let service = Arc::clone(&caller.service);
    let work = async move {
        let imported = service
            .importer
            .import_file(&line, options.size, &mut content)
            .await;
        imported.map_err(Problem::from)
    };
    Ok(Json(
        caller.change("import_file", Concerned::default(), work).await?,
    ))
}

/// Returns the first line of a body, and the bytes after it that have been read.
async fn first_line(body: &mut UploadBody) -> Option<(Vec<u8>, Bytes)> {
    let mut line = Vec::new();
    loop {
        let chunk = body.next().await?.ok()?;
        let end = chunk.iter().position(|byte| *byte == b'\n');
        line.extend_from_slice(&chunk[..end.unwrap_or(chunk.len())]);
        match end {
            _ if line.len() > FILE_RECORD_BYTES_MAX => return None,
            Some(end) => return Some((line, chunk.slice(end + 1..))),
            None => {}
        }
    }
}
