//! The managed databases of a local cluster: SQLite files, and their ledger beside them.

use crate::directory::ClusterDirectory;
use crate::file::{FileError, Readers, create_folder, read_optional, remove_file, write_atomically};
use jiff::Timestamp;
use std::io;
use std::path::PathBuf;
use tim_catalogue::{Report, configuration::UNREADABLE_FILE};
use tim_crds::TimCluster;
use tim_plan::managed::{self, Action, Found, Inventory};
use tim_plan::observed::Dsn;
use tim_plan::platform::Platform;
use tim_plan::short_forms::class;

fn ledger_file(directory: &ClusterDirectory) -> PathBuf {
    directory.data().join("managed-databases.json")
}

fn file(directory: &ClusterDirectory, database: &str, extension: &str) -> PathBuf {
    directory.data().join(format!("{database}.{extension}"))
}

/// Returns the cluster with its effective spec, and its managed databases.
///
/// # Errors
/// The data directory cannot be read.
pub fn read(
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<(TimCluster, Inventory), FileError> {
    let mut cluster = cluster.clone();
    class::expand(&mut cluster, &Platform::default());
    let mut inventory = Inventory::default();
    let Some(spec) = &mut cluster.spec.managed_databases else {
        return Ok((cluster, inventory));
    };
    spec.template = None;
    let path = ledger_file(directory);
    match read_optional(&path)?
        .map(|text| serde_json::from_slice(&text))
        .transpose()
    {
        Ok(stored) => inventory.stored = stored,
        Err(error) => {
            let report = Report::new(&UNREADABLE_FILE, format!("{}: {error}", path.display()));
            inventory.problem = Some(report.with_remedy("delete the file to have it rebuilt"));
        }
    }
    for name in existing(directory)? {
        let dsn = Dsn::Found {
            scheme: "sqlite".into(),
        };
        inventory.dsns.insert(name.clone(), dsn);
        inventory.objects.push(Found {
            is_retired: file(directory, &name, "retired").exists(),
            name,
            ..Found::default()
        });
    }
    inventory.adopt(&cluster, Timestamp::now());
    Ok((inventory.merge(&cluster).into_owned(), inventory))
}

/// Returns the managed databases that have a file.
fn existing(directory: &ClusterDirectory) -> Result<Vec<String>, FileError> {
    let folder = directory.data();
    let entries = match std::fs::read_dir(&folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(FileError::at(&folder))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let file = entry.map_err(FileError::at(&folder))?.file_name();
        let name = file.to_str().and_then(|file| file.strip_suffix(".db"));
        names.extend(
            name.filter(|name| managed::number(name).is_some())
                .map(str::to_owned),
        );
    }
    Ok(names)
}

/// Creates the first databases of a cluster that no supervisor has run, for a restore.
///
/// # Errors
/// The data directory cannot be read or written.
pub fn create_first(directory: &ClusterDirectory, cluster: &TimCluster) -> Result<(), FileError> {
    let Some(spec) = &cluster.spec.managed_databases else {
        return Ok(());
    };
    if !ledger_file(directory).exists() && existing(directory)?.is_empty() {
        for number in 1..=spec.count {
            carry_out(directory, &Action::Create(managed::name(number)))?;
        }
    }
    Ok(())
}

/// Adds up to `further` databases for a restore that does not fit, within `maxCount`. Returns whether it has
/// added any.
///
/// # Errors
/// The data directory cannot be read or written.
pub fn add_for_restore(
    directory: &ClusterDirectory,
    cluster: &TimCluster,
    further: u32,
) -> Result<bool, FileError> {
    let spec = cluster.spec.managed_databases.as_ref();
    let limit = spec.and_then(|spec| spec.max_count).unwrap_or(0);
    let names = existing(directory)?;
    let highest = names
        .iter()
        .filter_map(|name| managed::number(name))
        .max()
        .unwrap_or(0);
    let added = further.min(limit.saturating_sub(names.len() as u32));
    for number in highest + 1..=highest + added {
        carry_out(directory, &Action::Create(managed::name(number)))?;
    }
    Ok(added > 0)
}

pub(crate) fn carry_out(directory: &ClusterDirectory, action: &Action) -> Result<(), FileError> {
    create_folder(&directory.data())?;
    match action {
        Action::WriteLedger(ledger) => {
            let text = serde_json::to_vec_pretty(ledger).unwrap_or_default();
            write_atomically(&ledger_file(directory), &text, Readers::Everyone)
        }
        // An empty file is an empty SQLite database.
        Action::Create(name) if !file(directory, name, "db").exists() => {
            write_atomically(&file(directory, name, "db"), b"", Readers::Owner)
        }
        Action::Label {
            name,
            is_retired: true,
        } => write_atomically(&file(directory, name, "retired"), b"", Readers::Everyone),
        Action::Label {
            name,
            is_retired: false,
        } => remove_file(&file(directory, name, "retired")),
        Action::Delete(name) => {
            for extension in ["db-wal", "db-shm", "db", "retired"] {
                remove_file(&file(directory, name, extension))?;
            }
            Ok(())
        }
        // A file has no template and no volume.
        Action::Create(_)
        | Action::Update(_)
        | Action::UpdateCompanions(_)
        | Action::ReplaceWorkload(_)
        | Action::ReplaceClaim(_)
        | Action::GrowVolume(_) => Ok(()),
    }
}
