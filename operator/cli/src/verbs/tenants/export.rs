//! `tim tenants export`: saves each page of the node's export with its files.

use super::summary::Summary;
use super::{SCHEMA_VERSION, domain};
use crate::admin_api::{Call, Endpoint, with_query};
use crate::arguments::TenantExportArguments;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::terminal::{Terminal, sanitize};
use crate::verbs::bulk_import::progress::Progress;
use crate::verbs::export_directory::{ExportDirectory, download};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use tim_catalogue::command_line::TENANT_JOB_STOPPED;
use tim_import_format::{Attachment, Id, VERSION};

/// Output of `tim tenants export`. The counts include those of the interrupted runs that it has resumed.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExportDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Whether the records were only counted.
    pub dry_run: bool,
    /// The tenant.
    pub domain: String,
    /// The number of records by type.
    pub records: BTreeMap<String, u64>,
    /// The number of files.
    pub files: u64,
    /// The number of things that an import would not restore as they are, by their description.
    pub warnings: BTreeMap<String, u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    document: ExportDocument,
    after: Option<String>,
    is_complete: bool,
    /// The format of the saved pages; `None` stands for 2.
    version: Option<u64>,
}

#[derive(Deserialize)]
struct Page {
    lines: String,
    warnings: BTreeMap<String, u64>,
    next: Option<String>,
}

/// The fields of a record that lead to its file.
#[derive(Deserialize)]
struct Line {
    r#type: String,
    id: Option<String>,
    from: Option<String>,
    to: Option<String>,
    room: Option<Id>,
    file: Option<Attachment>,
}

struct Export<'a> {
    terminal: &'a Terminal,
    endpoint: &'a Endpoint,
    arguments: &'a TenantExportArguments,
}

pub(super) async fn run(
    terminal: &Terminal,
    format: OutputFormat,
    endpoint: &Endpoint,
    arguments: &TenantExportArguments,
) -> Outcome {
    if let Some(version) = arguments.format_version.filter(|version| *version != VERSION) {
        return Err(Failure::usage(format!(
            "--format-version {version}: only format {VERSION} is written"
        ))
        .remedy("remove the flag, and import into a cluster that reads that format"));
    }
    let name = domain(&arguments.domain);
    let summary = Summary::fetch(terminal, endpoint, &arguments.domain).await?;
    if summary.accounts + summary.bots == 0 {
        return Err(Failure::usage(format!("tenant {name} has no accounts"))
            .remedy("tim accounts list shows the domains"));
    }
    terminal.message(format!("Tenant {name} has {summary}"));
    if summary.rewind_unconfirmed {
        terminal.message(
            "warning: a database has gone back in time, so the export may lack data; see tim status",
        );
    }
    let document = Export {
        terminal,
        endpoint,
        arguments,
    }
    .all()
    .await?;
    for (description, count) in &document.warnings {
        terminal.message(sanitize(&format!("warning: {description}: {count}")));
    }
    if format.is_document() {
        write_document(terminal, format, &document)?;
    } else {
        let records = document
            .records
            .iter()
            .map(|(kind, count)| (kind.as_str(), *count));
        for (kind, count) in records.chain([("file", document.files)]) {
            terminal.result(sanitize(&format!("{kind:<12}{count:>11}")));
        }
    }
    Ok(Exit::Done)
}

impl Export<'_> {
    fn stopped(&self, error: impl std::fmt::Display) -> Failure {
        Failure::new(
            &TENANT_JOB_STOPPED,
            format!("{}: {error}", self.arguments.directory.display()),
        )
    }

    async fn all(&self) -> Outcome<ExportDocument> {
        let TenantExportArguments {
            domain,
            directory,
            dry_run,
            ..
        } = self.arguments;
        let opened = (!dry_run)
            .then(|| ExportDirectory::open::<State>(directory))
            .transpose();
        let (mut directory, resumed) = opened.map_err(|error| self.stopped(error))?.unzip();
        let document = ExportDocument {
            schema_version: SCHEMA_VERSION,
            dry_run: *dry_run,
            domain: domain.clone(),
            ..ExportDocument::default()
        };
        let mut state = resumed.flatten().unwrap_or(State {
            document,
            version: Some(VERSION),
            ..State::default()
        });
        if state.document.domain != *domain {
            return Err(self.stopped("it holds a part of another tenant's export; name a new directory"));
        }
        if state.version != Some(VERSION) {
            return Err(self.stopped("it holds a part of an export in another format; name a new directory"));
        }
        let progress = Progress::new(
            self.terminal,
            if *dry_run { "Counting" } else { "Exporting" },
            None,
        );
        progress.advance(state.document.records.values().sum::<u64>() as usize);
        while !state.is_complete {
            let lines = self.page(&mut state, directory.as_ref()).await?;
            if let Some(directory) = &mut directory {
                directory
                    .append(&lines, &state)
                    .map_err(|error| self.stopped(error))?;
            }
            progress.advance(lines.lines().count());
        }
        if let Some(directory) = directory {
            let records = directory.finish().map_err(|error| self.stopped(error))?;
            progress.message(&format!(
                "Wrote {}, which holds messages and password hashes unencrypted",
                records.display()
            ));
        }
        Ok(state.document)
    }

    /// Saves the files of the next page, and returns its lines.
    async fn page(&self, state: &mut State, directory: Option<&ExportDirectory>) -> Outcome<String> {
        // Naming the format keeps it the same on all pages while the nodes are upgraded.
        let version = VERSION.to_string();
        let query = [
            ("version", Some(version.as_str())),
            ("domain", Some(self.arguments.domain.as_str())),
            ("after", state.after.as_deref()),
        ];
        let path = with_query("/tenants/export", &query);
        let page: Page = self.endpoint.waiting(self.terminal, &Call::get(&path)).await?;
        for line in page.lines.lines() {
            let line: Line = serde_json::from_str(line).map_err(|error| Failure::unexpected(&error))?;
            if let (Some(file), Some(directory)) = (&line.file, directory) {
                let file = directory
                    .create_file(&file.path)
                    .map_err(|error| self.stopped(error))?;
                self.download(&line, file).await?;
            }
            state.document.files += u64::from(line.file.is_some());
            if line.r#type != "header" {
                *state.document.records.entry(line.r#type).or_default() += 1;
            }
        }
        for (description, count) in page.warnings {
            *state.document.warnings.entry(description).or_default() += count;
        }
        state.is_complete = page.next.is_none();
        state.after = page.next;
        Ok(page.lines)
    }

    async fn download(&self, line: &Line, file: File) -> Outcome<()> {
        let is_direct = line.to.is_some();
        let (room, domain) = match line.room.as_ref().filter(|_| !is_direct) {
            Some(Id::Name { name, domain }) => (Some(format!("name:{name}")), Some(domain.as_str())),
            other => (other.map(Id::to_string), None),
        };
        let message = [
            ("account", line.from.as_deref().filter(|_| is_direct)),
            ("peer", line.to.as_deref()),
            ("room", room.as_deref()),
            ("domain", domain),
            ("number", line.id.as_deref()),
        ];
        download(self.terminal, self.endpoint, &message, file, |error| {
            self.stopped(error)
        })
        .await
    }
}
