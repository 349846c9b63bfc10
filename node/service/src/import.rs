//! The bulk import: checks a batch of records, then writes accounts, list entries and conversations.
//!
//! Every write is idempotent, so a batch that fails at any point can be sent again. `docs/design/import.md`
//! has the design.

mod batch;
mod capacity;
mod lookup;
mod messages;
mod resolver;
mod state;

pub use capacity::Capacities;
pub use resolver::NUMBER_IN_KEYED_CLUSTER;

use crate::accounts::Accounts;
use crate::attachments::{Attachments, UploadBody};
use crate::error::Error;
use batch::Batch;
use capacity::Gate;
use resolver::{References, Resolver, Stop};
use state::State;
use std::sync::Arc;
use tim_catalogue::administration::IMPORT_WITH_DATA_CENTERS;
use tim_catalogue::storage::SPACE_LEFT_TO_CHAT;
use tim_import_format::{BatchResult, Mode, Options, Outcome, Record};
use tim_node_runtime::Runtime;
use tim_wire::ErrorCode;
use tokio::sync::OwnedSemaphorePermit;

/// Maximum lines per batch.
const LINES_MAX: usize = 10_000;
/// Records that are handled before other tasks get a turn.
const RECORDS_PER_TURN: usize = 64;

/// Runs the batches of bulk imports.
#[derive(Debug)]
pub struct Importer {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    attachments: Arc<Attachments>,
    state: State,
    gate: Gate,
}

impl Importer {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        accounts: &Arc<Accounts>,
        attachments: &Arc<Attachments>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            attachments: Arc::clone(attachments),
            state: State::default(),
            gate: Gate::default(),
        }
    }

    /// Returns the permit for one batch, or why this node cannot import it now.
    pub fn admit_import(&self) -> Result<OwnedSemaphorePermit, Error> {
        self.require_import()?;
        let permit = Arc::clone(&self.state.permits).try_acquire_owned();
        permit.map_err(|_| Error::overloaded("too many concurrent import batches; send the batch again"))
    }

    fn require_import(&self) -> Result<(), Error> {
        if self.runtime.data_centers.is_some() || self.runtime.databases.store().topology().is_some() {
            let detail = "this cluster is configured as one of several data centres";
            return Err(Error::refused(
                ErrorCode::Interface,
                &IMPORT_WITH_DATA_CENTERS,
                detail,
            ));
        }
        Ok(())
    }

    /// Limits imports for some minutes. The operator's calls repeat it.
    pub fn set_capacities(&self, capacities: Capacities) {
        self.gate.set_capacities(capacities);
    }

    /// Fails while a database needs the rest of its capacity or of its disk for chat.
    #[crate::boxed]
    pub async fn admit_bytes(&self, bytes: usize) -> Result<(), Error> {
        self.gate.admit(&self.runtime, bytes as u64).await?;
        let admitted = self.runtime.databases.admit_bulk_everywhere(bytes as u64).await;
        admitted.map_err(|report| Error::Unavailable(&SPACE_LEFT_TO_CHAT, report.observed().to_owned()))
    }

    /// Imports, validates or compares JSON Lines. The caller holds the permit of [`Self::admit_import`].
    #[crate::boxed]
    pub async fn import(&self, body: &[u8], mode: Mode, options: Options) -> Result<BatchResult, Error> {
        let lines = lines(body)?;
        if matches!(mode, Mode::Apply) {
            self.admit_bytes(body.len()).await?;
        }
        let mut records = Vec::with_capacity(lines.len());
        let mut invalid = Vec::new();
        for (index, line) in lines.iter().enumerate() {
            match Record::from_line(line) {
                Ok(record) => records.extend(record.map(|record| (index, record))),
                Err(reason) => invalid.push((index, reason)),
            }
        }
        records.sort_by_key(|(_, record)| match record {
            Record::Account(account) if account.password_hash.is_some() => 0,
            Record::Account(_) => 1,
            Record::Room(_) => 2,
            _ => 3,
        });
        let resolver = Resolver::load(self, &records, mode).await?;
        let mut batch = Batch::new(self, resolver, (mode, options), lines.len());
        for (index, reason) in invalid {
            batch.note(index, Outcome::Refused, reason);
        }
        for (index, record) in records {
            batch.add(index, record).await?;
            if index.is_multiple_of(RECORDS_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
        Box::pin(batch.finish()).await
    }

    /// Stores the file of the message in `line`, which a later batch imports. The future must not be dropped,
    /// or a failed upload is left to the sweep.
    #[crate::boxed]
    pub async fn import_file(
        &self,
        line: &[u8],
        size: u64,
        body: &mut UploadBody,
    ) -> Result<BatchResult, Error> {
        self.require_import()?;
        let records = match Record::from_line(line) {
            Ok(record) => Vec::from_iter(record.map(|record| (0, record))),
            Err(reason) => return Err(Error::Invalid(format!("body: {reason}"))),
        };
        let no_file = || Error::Invalid("body: the record is not a message with a file".to_owned());
        let Some((_, Record::Message(message))) = records.first() else {
            return Err(no_file());
        };
        let resolver = Resolver::load(self, &records, Mode::Apply).await?;
        let addressed = messages::address(self, &resolver, &mut References::default(), message);
        let mut batch = Batch::new(self, resolver, (Mode::Apply, Options::default()), 1);
        let stored = match addressed {
            Ok(addressed) => {
                let file = addressed.file.ok_or_else(no_file)?;
                match self.attachments.receive_imported(file, size, body).await {
                    Err(Error::Attachment(error)) => Err(Stop::Refused(format!("file: {error}"))),
                    Err(Error::Invalid(cause)) => Err(Stop::Refused(format!("file: {cause}"))),
                    stored => Ok(stored?),
                }
            }
            Err(stop) => Err(stop),
        };
        batch.settle(0, stored.map(|()| Outcome::Created))?;
        Box::pin(batch.finish()).await
    }
}

fn lines(mut body: &[u8]) -> Result<Vec<&[u8]>, Error> {
    let mut lines = Vec::new();
    while !body.is_empty() {
        if lines.len() == LINES_MAX {
            let detail = format!("body: more than {LINES_MAX} lines; send them in several batches");
            return Err(Error::Invalid(detail));
        }
        let (line, rest) = tim_import_format::split_line(body);
        lines.push(line);
        body = rest;
    }
    Ok(lines)
}
