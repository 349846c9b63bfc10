//! `tim restore`: creates a local cluster from its manifests and a backup, without starting it.

use super::node::{IF_EMPTY, Node};
use super::recovery::{read_text, recover};
use super::{markers, show};
use crate::arguments::{Global, RestoreArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::target::{parent_directory, shown_path};
use crate::terminal::Terminal;
use crate::verbs::up::{files, source_failure};
use kube::ResourceExt as _;
use serde_json::Value;
use std::path::PathBuf;
use tim_catalogue::{command_line, storage};
use tim_crds::TimCluster;
use tim_local::databases::{Location, places};
use tim_local::directory::{ClusterDirectory, LocalDirectory, RESERVED_NAMES};
use tim_local::documents::{Loaded, Source};
use tim_local::file::{FileError, Readers, read_optional, remove_file, write_atomically, write_if_changed};
use tim_local::lock::{Holder, LockError, SupervisorLock};
use tim_local::objects::ObjectStore;
use tim_local::process::ProcessId;
use tim_local::{managed, view};
use tim_plan::restore::{capacity_variables, further_databases};

const OTHER_DIRECTORY: &str = "restore into another directory with --dir, or move .tim away first";

/// Restores a backup. If that fails for a new cluster, only a marker stays in `.tim`, unless the databases
/// may have been committed: the next attempt would not copy the attachments again.
///
/// # Errors
/// The manifests or keys are unusable, the cluster has data, or `tim-node` reports a failure.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &RestoreArguments) -> Outcome {
    let directory = LocalDirectory::of(&parent_directory(global));
    markers::begin(&directory, None)?;
    check_original(arguments)?;
    let (source, loaded) = load(terminal, &directory, arguments)?;
    let name = loaded.cluster.name_any();
    markers::begin(&directory, Some(&name))?;
    let outcome = Box::pin(restore(terminal, global, arguments, (source, loaded))).await;
    markers::end(&directory, &name)?;
    outcome
}

async fn restore(
    terminal: &Terminal,
    global: &Global,
    arguments: &RestoreArguments,
    (source, loaded): (Source, Loaded),
) -> Outcome {
    let directory = LocalDirectory::of(&parent_directory(global));
    let name = loaded.cluster.name_any();
    let folder = directory.cluster(&name);
    let store = ObjectStore::new(directory.objects());
    let command = || Node::new(terminal, "restore", ("--from", &arguments.place), &arguments.s3);
    let mut node = command()?;
    let keys = read_keys(terminal, global, arguments, (&loaded.cluster, &folder)).await?;
    let _lock = lock(&folder, &name)?;
    let present = store
        .get::<TimCluster>(&name)
        .map_err(|error| Failure::unexpected(&error))?;
    let is_new = present.is_none() && !folder.root().exists();
    // Applying the manifests would change a cluster that the restore then refuses.
    let status = present.and_then(|present| present.status);
    if status.is_some_and(|status| status.current_revision.is_some()) {
        let observed = format!("{name} has already run in {}", shown_path(directory.root()));
        let failure = Failure::new(&storage::RESTORE_TARGET_NOT_EMPTY, observed);
        return Err(failure.remedy(OTHER_DIRECTORY).exit(Exit::Refused));
    }
    let marker = markers::unfinished(&folder);
    let is_repeated = marker.exists();
    let restored: Outcome<Value> = async {
        let id = markers::identify(&folder).map_err(|error| Failure::unexpected(&error))?;
        let mut flags = Vec::from_iter(id.map(|id| format!("--id={id}")));
        flags.extend(is_repeated.then(|| IF_EMPTY.to_owned()));
        let skipped = arguments.skip_damaged.iter();
        flags.extend(skipped.map(|parts| format!("--skip-damaged={parts}")));
        let volumes = original_volumes(arguments).into_iter();
        flags.extend(volumes.map(|volume| format!("--withdrawals-from={}", volume.display())));
        install(&directory, &keys)?;
        loaded.check_keys(&directory).map_err(source_failure)?;
        let cluster = loaded.cluster.clone();
        loaded.apply(&store, &source).map_err(source_failure)?;
        loop {
            node.command.args(&flags);
            node.configure(&directory, &cluster)?;
            let (effective, _) =
                managed::read(&folder, &cluster).map_err(|error| Failure::unexpected(&error))?;
            node.command.envs(capacity_variables(&effective.spec));
            match node.run(terminal, global).await {
                Err(failure) if add_databases(&folder, &cluster, &failure)? => node = command()?,
                Err(failure) if is_about_own_files(&store, &folder, &cluster, &failure) => {
                    break Err(failure.remedy(OTHER_DIRECTORY));
                }
                result => break result,
            }
        }
    }
    .await;
    match &restored {
        Err(failure) if is_repeated || may_have_committed(failure) => {}
        Err(_) if is_new => view::discard(&directory, &name).map_err(|error| Failure::unexpected(&error))?,
        Err(failure) if !shows_other_data(failure) => {}
        _ => remove_file(&marker).map_err(|error| Failure::unexpected(&error))?,
    }
    Box::pin(report(terminal, global, arguments, &name, restored?)).await
}

/// Returns whether it has added managed databases, because the restore has failed for lack of them.
fn add_databases(folder: &ClusterDirectory, cluster: &TimCluster, failure: &Failure) -> Outcome<bool> {
    let report = failure.report();
    let Some(further) = further_databases(report.cause(), report.observed()) else {
        return Ok(false);
    };
    managed::add_for_restore(folder, cluster, further).map_err(|error| Failure::unexpected(&error))
}

/// Returns whether the databases that are not empty are files in `.tim`, which have no DSN to replace.
fn is_about_own_files(
    store: &ObjectStore,
    folder: &ClusterDirectory,
    cluster: &TimCluster,
    failure: &Failure,
) -> bool {
    failure.code() == storage::RESTORE_TARGET_NOT_EMPTY.code
        && places(store, folder, cluster).is_ok_and(|all| {
            all.iter()
                .all(|place| matches!(place.location, Location::File(_)))
        })
}

/// With a mistyped directory, the restore would lack the withdrawals that the administrator still has.
fn check_original(arguments: &RestoreArguments) -> Outcome<()> {
    let Some(original) = &arguments.withdrawals_from else {
        return Ok(());
    };
    if !original_volumes(arguments).is_empty() {
        return Ok(());
    }
    let observed = format!(
        "--withdrawals-from: {} has no volumes of nodes",
        original.display()
    );
    let remedy =
        "name the original cluster's directory, such as .tim/chat, or omit the option if that is lost";
    Err(Failure::usage(observed).remedy(remedy))
}

/// Returns the volumes of the cluster that was backed up, if it is on this machine.
fn original_volumes(arguments: &RestoreArguments) -> Vec<PathBuf> {
    let key_file = arguments.storage_key_file.as_deref();
    let beside_key = key_file.and_then(|file| file.ancestors().nth(2));
    let original = arguments.withdrawals_from.as_deref().or(beside_key);
    let nodes = original.and_then(|original| std::fs::read_dir(original.join("nodes")).ok());
    let nodes = nodes.into_iter().flatten().flatten();
    nodes.map(|node| node.path().join("volume")).collect()
}

/// Prints the result. The manifest is null if an earlier attempt had completed the restore.
async fn report(
    terminal: &Terminal,
    global: &Global,
    arguments: &RestoreArguments,
    name: &str,
    mut manifest: Value,
) -> Outcome {
    let lacking = |details: &str| {
        let observed = format!(
            "{name} is restored without the damaged parts of {} ({details})",
            arguments.place
        );
        Err(Failure::new(&storage::RESTORE_SKIPPED_DAMAGE, observed).exit(Exit::Unhealthy))
    };
    if manifest.is_null() {
        let mut node = Node::new(
            terminal,
            "verify-backup",
            ("--from", &arguments.place),
            &arguments.s3,
        )?;
        node.command.arg("--without-key");
        manifest = match node.run(terminal, global).await {
            Err(failure)
                if arguments.skip_damaged.is_some() && failure.code() == storage::BACKUP_DAMAGED.code =>
            {
                return lacking("tim backup verify names them");
            }
            other => other?,
        };
    }
    show(
        terminal,
        global,
        &format!("{name}: restored from {}", arguments.place),
        &manifest,
    )?;
    if manifest["protections"].is_null() {
        terminal.message("This backup records no settings. Check that tenants.enabled and [accounts] are as in its cluster.");
    }
    terminal.message(format!(
        "Start it with: {}",
        Invocation::of(global, false).command("up")
    ));
    terminal.message(format!(
        "It sends no webhooks or push notifications. If it replaces the original, then run: {}",
        Invocation::of(global, false).command(&format!("takeover {name}"))
    ));
    match &manifest["skipped"] {
        Value::Null => Ok(Exit::Done),
        skipped => lacking(&format!(
            "rows: {}, attachments: {}",
            skipped["rows"], skipped["attachments"]
        )),
    }
}

/// Returns whether a cluster that has never run is not empty, and may start although this restore has failed.
fn shows_other_data(failure: &Failure) -> bool {
    [
        storage::RESTORE_TARGET_NOT_EMPTY.code,
        command_line::KEY_FILE_DIFFERS.code,
    ]
    .contains(&failure.code())
}

fn may_have_committed(failure: &Failure) -> bool {
    [
        &command_line::BACKUP_PROCESS_FAILED,
        &command_line::WAIT_RAN_OUT,
        &storage::BACKUP_INTERRUPTED,
        &storage::RESTORE_FAILED,
    ]
    .iter()
    .any(|cause| cause.code == failure.code())
}

fn load(
    terminal: &Terminal,
    directory: &LocalDirectory,
    arguments: &RestoreArguments,
) -> Outcome<(Source, Loaded)> {
    let source = Source {
        files: files::choose(terminal, directory, &arguments.files, false)?,
        cluster: arguments.cluster.clone(),
        replicas: None,
    };
    if source.cluster.is_none() && source.load_all().map_err(source_failure)?.len() > 1 {
        return Err(Failure::usage("the manifests have several clusters").remedy("add --cluster NAME"));
    }
    let loaded = source.load().map_err(source_failure)?;
    let name = loaded.cluster.name_any();
    if RESERVED_NAMES.contains(&name.as_str()) {
        let observed = format!("the cluster name \"{name}\" is reserved in .tim; choose another name");
        return Err(Failure::new(&command_line::NAMES_COLLIDE, observed));
    }
    Ok((source, loaded))
}

/// Returns each key with the file in which the cluster keeps it.
#[tim_macros::boxed]
async fn read_keys(
    terminal: &Terminal,
    global: &Global,
    arguments: &RestoreArguments,
    (cluster, folder): (&TimCluster, &ClusterDirectory),
) -> Outcome<Vec<(PathBuf, Vec<u8>)>> {
    let is_federated = cluster.spec.federation.is_some();
    let mut keys = Vec::new();
    if let Some(file) = &arguments.recovery_key_file {
        let recovered = recover(terminal, global, (&arguments.place, &arguments.s3), file).await?;
        keys.push((folder.storage_key(), recovered.files.storage.clone()));
        keys.push((folder.recovery_key(), format!("{}\n", recovered.public)));
        let federation = recovered.files.federation.clone().filter(|_| is_federated);
        keys.extend(federation.map(|key| (folder.federation_key(), key)));
    } else if arguments.federation_key_file.is_some() != is_federated {
        return Err(Failure::usage(
            "--federation-key-file is required with spec.federation, and only then",
        ));
    }
    for (place, file) in [
        (folder.storage_key(), &arguments.storage_key_file),
        (folder.federation_key(), &arguments.federation_key_file),
    ] {
        if let Some(file) = file {
            keys.push((place, read_text(file)?));
        }
    }
    Ok(keys
        .into_iter()
        .map(|(place, key)| (place, key.into_bytes()))
        .collect())
}

fn lock(folder: &ClusterDirectory, name: &str) -> Outcome<SupervisorLock> {
    let process = ProcessId::own().unwrap_or(ProcessId {
        pid: std::process::id(),
        start_ticks: 0,
    });
    let holder = Holder {
        process,
        detached: false,
    };
    SupervisorLock::take(&folder.lock(), &holder).map_err(|error| match error {
        LockError::Held { .. } => Failure::new(
            &command_line::ALREADY_RUNNING,
            format!("{name} is running or being restored"),
        )
        .remedy("restore into another directory with --dir")
        .exit(Exit::Refused),
        LockError::File(error) => Failure::unexpected(&error),
    })
}

/// Writes the keys, but replaces none.
fn install(directory: &LocalDirectory, keys: &[(PathBuf, Vec<u8>)]) -> Outcome<()> {
    let failed = |error: FileError| Failure::unexpected(&error);
    write_if_changed(&directory.root().join(".gitignore"), b"*\n", Readers::Everyone).map_err(failed)?;
    for (file, key) in keys {
        match read_optional(file).map_err(failed)? {
            None => write_atomically(file, key, Readers::Owner).map_err(failed)?,
            Some(present) if present.trim_ascii() == key.trim_ascii() => {}
            Some(_) => {
                let observed = format!("{} differs from the key that was given", shown_path(file));
                return Err(Failure::new(&command_line::KEY_FILE_DIFFERS, observed).exit(Exit::Refused));
            }
        }
    }
    Ok(())
}
