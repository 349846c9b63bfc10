//! Sends a window's batches and files to the admin API.

use super::files;
use super::input::Input;
use super::progress::Progress;
use super::window::{Kind, Line, Window};
use crate::admin_api::{Call, Endpoint};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use tim_catalogue::command_line;
use tim_import_format::{self as format, Account, BatchResult, Id, Mode, Record};
use tim_import_upstream::IdRule;
use tokio::io::AsyncReadExt as _;

/// Attempts at a batch, a second apart. They outlast a node's restart or a database's failover.
const ATTEMPTS: u32 = 30;
const LINES: &str = "application/x-ndjson";

/// The result of a batch.
#[derive(Debug)]
pub(super) struct Sent {
    /// Its lines in the window.
    pub(super) range: Range<usize>,
    pub(super) result: BatchResult,
    /// Why a file is unusable, by the index of its line in the batch.
    pub(super) unusable: BTreeMap<usize, String>,
}

pub(super) struct Sender {
    endpoint: Endpoint,
    file_bytes_max: u64,
}

pub(super) fn stopped(observed: String) -> Failure {
    Failure::new(&command_line::BULK_IMPORT_STOPPED, observed)
}

fn post<'a>(path: &'a str, content_type: &'a str, body: &'a [u8]) -> Call<'a> {
    Call {
        method: Method::POST,
        path,
        content_type,
        body,
    }
}

/// Returns the line of an account's record that states nothing about it.
fn bare_account(account: Id) -> Vec<u8> {
    let record = Record::Account(Box::new(Account {
        account,
        domain: None,
        password_hash: None,
        created_at: None,
        profile: None,
    }));
    record.to_line()
}

impl Sender {
    /// Fails unless the node accepts imports from this token.
    pub(super) async fn connect(endpoint: Endpoint) -> Outcome<Self> {
        let call = post("/import?mode=validate", LINES, b"");
        let result: BatchResult = endpoint.retrying(&call).await.map_err(stopped)?;
        Ok(Self {
            endpoint,
            file_bytes_max: result.file_bytes_max,
        })
    }

    /// Fails if the cluster derives other IDs from login names than the source.
    pub(super) async fn check_id_rule(&self, terminal: &Terminal, rule: &IdRule) -> Outcome<()> {
        let sample = bare_account(Id::Name {
            name: rule.sample_name.clone(),
            domain: String::new(),
        });
        let result = self.lines(Mode::Validate, &sample, 1).await.map_err(stopped)?;
        match result.definitions.first() {
            Some(found) if found.subject.strip_prefix("account:") == Some(rule.sample_id.as_str()) => Ok(()),
            Some(_) => {
                let observed = "the cluster's accounts.salt, accounts.mask_seed, accounts.seed or accounts.ids does not match tim.json";
                Err(Failure::new(&command_line::OTHER_ID_RULE, observed).exit(Exit::Refused))
            }
            None => {
                let reason = result.notes.first().map_or("", |note| note.reason.as_str());
                terminal.message(sanitize(&format!(
                    "cannot check how the cluster derives IDs: {reason}"
                )));
                Ok(())
            }
        }
    }

    /// Returns those of `accounts` that the cluster has.
    pub(super) async fn existing(&self, accounts: Vec<String>) -> Result<Vec<String>, String> {
        let mut body = Vec::new();
        for id in &accounts {
            body.extend(bare_account(Id::Text(id.clone())));
        }
        let result = self.lines(Mode::Compare, &body, accounts.len()).await?;
        let existing = accounts.into_iter().zip(result.outcomes).filter(|(_, outcome)| {
            matches!(
                outcome,
                format::Outcome::Unchanged | format::Outcome::Updated | format::Outcome::Kept
            )
        });
        Ok(existing.map(|(id, _)| id).collect())
    }

    /// Reads a resource, unless it does not exist.
    pub(super) async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, String> {
        let call = Call {
            method: Method::GET,
            path,
            content_type: "application/json",
            body: b"",
        };
        self.endpoint.retrying_if_found(ATTEMPTS, &call).await
    }

    /// Sends all batches of a window, and returns their results in the window's order.
    pub(super) async fn window(
        &self,
        input: &Input,
        window: &Window,
        mode: Mode,
        progress: Option<&Progress<'_>>,
    ) -> Outcome<Vec<Sent>> {
        let lane = async |batches: &[Range<usize>]| -> Outcome<Vec<Sent>> {
            let mut all = Vec::new();
            for range in batches {
                let lines = &window.lines[range.clone()];
                let (result, unusable) = self.batch(input, lines, mode).await.map_err(|reason| {
                    stopped(format!(
                        "the batch with {}, {} has failed: {reason}",
                        input.name, lines[0].place.text
                    ))
                })?;
                if let Some(progress) = progress {
                    progress.advance(lines.len());
                }
                let range = range.clone();
                all.push(Sent {
                    range,
                    result,
                    unusable,
                });
            }
            Ok(all)
        };
        let mut all = Vec::new();
        for [one, other] in &window.steps {
            let (one, other) = futures::future::try_join(Box::pin(lane(one)), Box::pin(lane(other))).await?;
            all.extend(one.into_iter().chain(other));
        }
        Ok(all)
    }

    async fn batch(
        &self,
        input: &Input,
        lines: &[Line],
        mode: Mode,
    ) -> Result<(BatchResult, BTreeMap<usize, String>), String> {
        let unusable = match mode {
            Mode::Apply | Mode::Validate => self.files(input, lines, mode).await?,
            Mode::Compare => BTreeMap::new(),
        };
        let mut body = Vec::new();
        for line in lines {
            body.extend_from_slice(&line.bytes);
        }
        // A comparison lets a block satisfy any friendship's record, in case the block's own record follows. tim's records
        // state each pair once, so that would only hide a block that tim has lifted.
        let is_strict = input.is_tim() && lines.iter().any(|line| line.kind == Kind::Friendship);
        let mode = if mode == Mode::Compare && is_strict {
            Mode::Validate
        } else {
            mode
        };
        Ok((self.lines(mode, &body, lines.len()).await?, unusable))
    }

    /// Checks the files of the messages that the cluster lacks and, to apply, uploads them. Returns the unusable ones.
    async fn files(
        &self,
        input: &Input,
        lines: &[Line],
        mode: Mode,
    ) -> Result<BTreeMap<usize, String>, String> {
        let (mut uploads, mut body, mut unusable) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (index, line) in lines.iter().enumerate() {
            if let Some(upload) = &line.upload {
                body.extend_from_slice(&upload.record);
                uploads.push((index, upload));
            }
        }
        if uploads.is_empty() {
            return Ok(unusable);
        }
        let check = if mode == Mode::Apply { Mode::Compare } else { mode };
        let outcomes = self.lines(check, &body, uploads.len()).await?.outcomes;
        for ((index, upload), outcome) in uploads.into_iter().zip(outcomes) {
            if outcome != format::Outcome::Created {
                continue;
            }
            let cause = match files::locate(&input.directory, &upload.path, self.file_bytes_max).await {
                Ok(path) if mode == Mode::Apply => self.upload(&upload.record, &path).await?,
                located => located.err(),
            };
            unusable.extend(cause.map(|cause| (index, cause)));
        }
        Ok(unusable)
    }

    /// Returns why the file is not stored, if it is not.
    async fn upload(&self, record: &[u8], path: &Path) -> Result<Option<String>, String> {
        let mut body = record.to_vec();
        let read = async { tokio::fs::File::open(path).await?.read_to_end(&mut body).await };
        let size = match read.await {
            Ok(size) => size,
            Err(error) => return Ok(Some(format!("file.path: {}: {error}", path.display()))),
        };
        let route = format!("/import/files?size={size}");
        let call = post(&route, "application/octet-stream", &body);
        let result: BatchResult = self.endpoint.retrying_up_to(ATTEMPTS, &call).await?;
        Ok(result.notes.into_iter().next().map(|note| note.reason))
    }

    async fn lines(&self, mode: Mode, body: &[u8], count: usize) -> Result<BatchResult, String> {
        let route = format!("/import?mode={}", mode.as_str());
        let result: BatchResult = self
            .endpoint
            .retrying_up_to(ATTEMPTS, &post(&route, LINES, body))
            .await?;
        match result.outcomes.len() == count {
            true => Ok(result),
            false => Err(format!(
                "the server returned {} results for {count} records",
                result.outcomes.len()
            )),
        }
    }
}
