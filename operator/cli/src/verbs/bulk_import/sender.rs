//! Sends a window's batches and files to the admin API.

use super::checkpoint::Checkpoint;
use super::files;
use super::input::Input;
use super::line::{Kind, Line};
use super::progress::Progress;
use super::window::Window;
use crate::admin_api::{Call, Endpoint};
use crate::arguments::BulkImportArguments;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::Path;
use tim_catalogue::command_line;
use tim_import_format::{self as format, Account, BatchResult, Id, Late, Lookup, LookupResult, Mode, Record};
use tim_import_upstream::IdRule;
use tokio::io::AsyncReadExt as _;

/// Attempts at a batch, a second apart. They outlast a node's restart or a database's failover.
const ATTEMPTS: u32 = 30;
const LINES: &str = "application/x-ndjson";

/// The result of a batch.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// The checkpoint has it, so it was not sent.
    pub(super) is_resumed: bool,
    pub(super) result: BatchResult,
    /// Why a file is unusable, by the index of its line in the batch.
    pub(super) unusable: BTreeMap<usize, String>,
}

impl Sent {
    fn all(outcome: format::Outcome, lines: &[Line]) -> Self {
        let mut sent = Self::default();
        sent.result.outcomes = vec![outcome; lines.len()];
        sent
    }
}

/// One pass over the sorted source.
pub(super) struct Pass<'a> {
    pub(super) mode: Mode,
    pub(super) progress: &'a Progress<'a>,
    inputs: &'a [Input],
    checkpoint: Option<Checkpoint>,
    /// The last conversation of the previous window, if it waits for a refused message.
    held: Mutex<Option<String>>,
}

impl<'a> Pass<'a> {
    pub(super) fn new(
        mode: Mode,
        inputs: &'a [Input],
        progress: &'a Progress<'a>,
        checkpoint: Option<Checkpoint>,
    ) -> Self {
        Self {
            mode,
            progress,
            inputs,
            checkpoint,
            held: Mutex::default(),
        }
    }

    pub(super) fn finish(self) {
        if let Some(checkpoint) = self.checkpoint {
            checkpoint.remove();
        }
    }
}

/// Returns the conversation of a batch's last line if its later messages must wait. `before` is that of the
/// previous batch.
pub(super) fn held_after(before: Option<String>, lines: &[Line], holding: &[usize]) -> Option<String> {
    let last = lines.last().filter(|last| last.kind == Kind::Message)?;
    let mut refused = holding
        .iter()
        .filter_map(|number| lines.get(number.checked_sub(1)?));
    let is_held = last.conflict.is_some()
        || before.as_ref() == Some(&last.subject)
        || refused.any(|line| line.subject == last.subject);
    is_held.then(|| last.subject.clone())
}

pub(super) struct Sender {
    pub(super) rewind_epoch: Option<u64>,
    pub(super) rewind_unconfirmed: bool,
    /// The parameters of every batch.
    options: String,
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
    Record::Account(Box::new(Account::new(account))).to_line()
}

impl Sender {
    /// Fails unless the node accepts imports from this token.
    pub(super) async fn connect(endpoint: Endpoint, arguments: &BulkImportArguments) -> Outcome<Self> {
        let mut options = String::new();
        if arguments.late != Late::Refuse {
            options += &format!("&late={}", arguments.late.as_str());
        }
        if let Some(domain) = &arguments.fallback_domain {
            options += &format!(
                "&fallbackDomain={}",
                utf8_percent_encode(domain, NON_ALPHANUMERIC)
            );
        }
        let call = post("/import?mode=validate", LINES, b"");
        let result: BatchResult = endpoint.retrying(&call).await.map_err(stopped)?;
        Ok(Self {
            rewind_epoch: result.rewind_epoch,
            rewind_unconfirmed: result.rewind_unconfirmed,
            options,
            endpoint,
            file_bytes_max: result.file_bytes_max,
        })
    }

    pub(super) async fn look_up(&self, lookup: &Lookup) -> Outcome<LookupResult> {
        let body = serde_json::to_vec(lookup).map_err(|error| Failure::unexpected(&error))?;
        let call = post("/import/lookup", "application/json", &body);
        let result = self.endpoint.retrying_up_to(ATTEMPTS, &call).await;
        result.map_err(|reason| stopped(format!("a lookup has failed: {reason}")))
    }

    /// Fails if the cluster derives other IDs from login names than the source.
    pub(super) async fn check_id_rule(&self, terminal: &Terminal, rule: &IdRule) -> Outcome<()> {
        let sample = Id::Name {
            name: rule.sample_name.clone(),
            domain: String::new(),
        };
        let result = self
            .lines(Mode::Validate, &bare_account(sample.clone()), 1)
            .await
            .map_err(stopped)?;
        let defined = result
            .definitions
            .first()
            .and_then(|found| found.subject.strip_prefix("account:"));
        let mut id = defined.map(str::to_owned);
        // The cluster may refuse accounts in the default domain.
        if id.is_none() {
            let lookup = Lookup {
                accounts: vec![sample],
                ..Lookup::default()
            };
            id = self.look_up(&lookup).await?.accounts.pop();
        }
        match id {
            Some(id) if id == rule.sample_id => Ok(()),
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
    pub(super) async fn window(&self, pass: &Pass<'_>, window: &Window) -> Outcome<Vec<Sent>> {
        let (one, other) = window.lanes();
        let held = pass.held.lock().take();
        let lanes = (self.lane(pass, one, held), self.lane(pass, other, None));
        let ((mut all, of_one), (rest, of_other)) = futures::future::try_join(lanes.0, lanes.1).await?;
        *pass.held.lock() = of_other.or(of_one);
        all.extend(rest);
        Ok(all)
    }

    /// Also returns the [held](held_after) conversation.
    async fn lane(
        &self,
        pass: &Pass<'_>,
        batches: &[Vec<Line>],
        mut held: Option<String>,
    ) -> Outcome<(Vec<Sent>, Option<String>)> {
        let mut all = Vec::new();
        for lines in batches {
            let first = &lines[0];
            let is_held = held.as_ref() == Some(&first.subject);
            let sent = self.batch(pass, lines, is_held).await.map_err(|reason| {
                let input = &pass.inputs[first.place.input].name;
                let place = &first.place.text;
                stopped(format!("the batch with {input}, {place} has failed: {reason}"))
            })?;
            pass.progress.advance(lines.len());
            held = held_after(held, lines, &sent.result.holding);
            all.push(sent);
        }
        Ok((all, held))
    }

    async fn batch(&self, pass: &Pass<'_>, lines: &[Line], is_held: bool) -> Result<Sent, String> {
        if lines[0].conflict.is_some() {
            return Ok(Sent::all(format::Outcome::Refused, lines));
        }
        if pass
            .checkpoint
            .as_ref()
            .is_some_and(|checkpoint| checkpoint.has(lines))
        {
            // The cluster may have been replaced since.
            let sample = self
                .lines(Mode::Compare, &lines[lines.len() - 1].bytes, 1)
                .await?;
            if sample.outcomes == [format::Outcome::Unchanged] {
                return Ok(Sent {
                    is_resumed: true,
                    ..Sent::all(format::Outcome::Unchanged, lines)
                });
            }
        }
        let unusable = match pass.mode {
            Mode::Apply | Mode::Validate => self.files(pass, lines).await?,
            Mode::Compare => BTreeMap::new(),
        };
        let mut body = Vec::new();
        for line in lines {
            body.extend_from_slice(&line.bytes);
        }
        let held = if is_held { "&held=true" } else { "" };
        let route = self.route(pass.mode, held);
        let result = self.write(pass, &post(&route, LINES, &body)).await?;
        let result = require_count(result, lines.len())?;
        if let Some(checkpoint) = &pass.checkpoint {
            checkpoint.add(lines, &result);
        }
        Ok(Sent {
            is_resumed: false,
            result,
            unusable,
        })
    }

    /// Checks the files of the messages that the cluster lacks and, to apply, uploads them. Returns the
    /// unusable ones.
    async fn files(&self, pass: &Pass<'_>, lines: &[Line]) -> Result<BTreeMap<usize, String>, String> {
        let mode = pass.mode;
        let mut uploads = Vec::new();
        let mut body = Vec::new();
        let mut unusable = BTreeMap::new();
        for (index, line) in lines.iter().enumerate() {
            if let Some(upload) = line.upload() {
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
            let input = &pass.inputs[lines[index].place.input];
            let cause = match files::locate(&input.directory, &upload.path, self.file_bytes_max).await {
                Ok(path) if mode == Mode::Apply => self.upload(pass, &upload.record, &path).await?,
                located => located.err(),
            };
            unusable.extend(cause.map(|cause| (index, cause)));
        }
        Ok(unusable)
    }

    /// Returns why the file is not stored, if it is not.
    async fn upload(&self, pass: &Pass<'_>, record: &[u8], path: &Path) -> Result<Option<String>, String> {
        let mut body = record.to_vec();
        let read = async { tokio::fs::File::open(path).await?.read_to_end(&mut body).await };
        let size = match read.await {
            Ok(size) => size,
            Err(error) => return Ok(Some(format!("file.path: {}: {error}", path.display()))),
        };
        let route = format!("/import/files?size={size}");
        let call = post(&route, "application/octet-stream", &body);
        let result = self.write(pass, &call).await?;
        Ok(result.notes.into_iter().next().map(|note| note.reason))
    }

    /// Makes a call that may have to wait for space.
    async fn write(&self, pass: &Pass<'_>, call: &Call<'_>) -> Result<BatchResult, String> {
        let notify = |line: &str| pass.progress.message(line);
        self.endpoint.waiting_for_space(ATTEMPTS, call, notify).await
    }

    /// Validates or compares lines.
    async fn lines(&self, mode: Mode, body: &[u8], count: usize) -> Result<BatchResult, String> {
        let route = self.route(mode, "");
        let call = post(&route, LINES, body);
        require_count(self.endpoint.retrying_up_to(ATTEMPTS, &call).await?, count)
    }

    fn route(&self, mode: Mode, more: &str) -> String {
        format!("/import?mode={}{}{more}", mode.as_str(), self.options)
    }
}

fn require_count(result: BatchResult, count: usize) -> Result<BatchResult, String> {
    if result.outcomes.len() == count {
        Ok(result)
    } else {
        Err(format!(
            "the server returned {} results for {count} records",
            result.outcomes.len()
        ))
    }
}
