//! The bulk import of accounts, relations, rooms and history, in the format of `docs/reference/import.md`.

use super::OrProblem;
use super::body::Params;
use crate::access::{Admin, Caller, Concerned};
use crate::problem::Problem;
use axum::Json;
use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use futures::stream::{self, StreamExt as _};
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration as causes;
use tim_import_format::{BatchResult, LINE_BYTES_MAX, Mode};
use tim_node_service::attachments::UploadBody;
use utoipa::ToSchema;

/// The longest record before a file's content.
const FILE_RECORD_BYTES_MAX: usize = 64 << 10;
/// The longest wait for that record.
const FILE_RECORD_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Deserialize, ToSchema)]
pub(super) struct BatchOptions {
    mode: Option<String>,
}

impl BatchOptions {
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

/// Imports, validates or compares a batch of records.
///
/// The call is idempotent, and causes no delivery, push or webhook. A refused line does not affect the others. Wait for the
/// result before sending a batch that refers to this one or continues one of its conversations. `tim bulk-import` does that.
#[utoipa::path(post, path = "/api/v1/import", tag = "import", operation_id = "importRecords",
    params(("mode" = Option<String>, Query, description = "`apply` (the default), `validate` or `compare`. Only `apply` writes.")),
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
    let permit = service.importer.admit_import()?;
    let lines = axum::body::to_bytes(body, LINE_BYTES_MAX).await.map_err(|_| {
        let observed =
            format!("the batch exceeds {LINE_BYTES_MAX} bytes or is truncated; send fewer records");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, &causes::BODY_TOO_LARGE, observed)
    })?;
    let work = async move {
        let _permit = permit;
        service.importer.import(&lines, mode).await.map_err(Problem::from)
    };
    let result = match mode {
        Mode::Apply => caller.change("import_records", Concerned::default(), work),
        Mode::Validate | Mode::Compare => caller.read("check_import", work),
    };
    Ok(Json(result.await?))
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
