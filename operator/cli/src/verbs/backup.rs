//! `tim backup` and `tim restore`. For a local cluster, a `tim-node` process does the work, with the
//! cluster's configuration.

pub mod list;
mod markers;
pub(super) mod node;
mod prepare;
mod recovery;
mod restore;
mod verify;

pub(super) use markers::{abandon_restores, check_restore_finished};
pub use prepare::run as prepare;
pub use restore::run as restore;

use crate::arguments::{BackupAction, BackupArguments, Global, S3Options};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::quantity::{bytes, count};
use crate::target::{LocalTarget, Target as _, find_cluster, means_kubernetes, shown_path};
use crate::terminal::Terminal;
use node::Node;
use serde_json::Value;
use tim_catalogue::storage;
use tim_crds::backup::BackupLoss;

/// Takes, lists or verifies backups.
///
/// # Errors
/// The cluster does not exist, `tim-node` reports a failure, or the backup lacks data.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    kubectl_plugin: bool,
    arguments: &BackupArguments,
) -> Outcome {
    match &arguments.action {
        Some(BackupAction::List(arguments)) => {
            return list::run(terminal, global, kubectl_plugin, arguments).await;
        }
        Some(BackupAction::Verify(arguments)) => {
            return verify::run(terminal, global, kubectl_plugin, arguments).await;
        }
        Some(BackupAction::CreateKey(arguments)) => {
            return recovery::create_key(terminal, global, kubectl_plugin, arguments).await;
        }
        Some(BackupAction::RecoverKeys(arguments)) => {
            return recovery::recover_keys(terminal, global, kubectl_plugin, arguments).await;
        }
        None => {}
    }
    if means_kubernetes(global, kubectl_plugin) {
        if arguments.s3 != S3Options::default() || global.output.is_document() {
            let failure = Failure::usage("the --s3 options and --output apply only to local clusters");
            return Err(failure.remedy("set spec.backup.s3, and read the result with kubectl get timbackups"));
        }
        return super::backup_kubernetes::run(terminal, global, arguments.cluster.as_deref()).await;
    }
    let Some(place) = &arguments.to else {
        return Err(Failure::usage("the backup needs a place")
            .remedy("add --to DIRECTORY or --to s3://BUCKET/PREFIX"));
    };
    let target = LocalTarget::open(global)?;
    let name = find_cluster(&target, arguments.cluster.as_deref()).await?;
    terminal.message(target.describe(&name));
    let cluster = target.keys(&name).await?.cluster;
    let mut node = Node::new(terminal, "backup", ("--to", place), &arguments.s3)?;
    if arguments.incremental {
        node.command.arg("--incremental");
    }
    let folder = target.directory().cluster(&name);
    if folder.recovery_key().exists() {
        let key = recovery::read_text(&folder.recovery_key())?;
        node.command.arg(format!("--recovery-key={}", key.trim()));
    }
    node.configure(target.directory(), &cluster)?;
    let manifest = node.run(terminal, global).await?;
    show(
        terminal,
        global,
        &format!("{name}: backed up to {place}"),
        &manifest,
    )?;
    if let Some(fingerprint) = manifest["recovery"]["fingerprint"].as_str() {
        terminal.message(format!("The recovery key {fingerprint} opens it."));
    } else {
        let key = shown_path(&folder.storage_key());
        terminal.message(format!(
            "A restore needs {key}, which is not in the backup. Keep a copy in a separate place."
        ));
        if cluster.spec.federation.is_some() {
            terminal.message(format!("It also needs {}.", shown_path(&folder.federation_key())));
        }
    }
    check_whole(place, loss(&manifest))
}

/// Returns a manifest's loss, which version 0.3.0 did not record.
fn loss(manifest: &Value) -> Option<BackupLoss> {
    serde_json::from_value(manifest["loss"].clone()).ok()
}

/// Returns the newest storage key that a manifest needs, as GENERATION-HASH.
fn key_id(manifest: &Value) -> Option<String> {
    let key = manifest["keys"].as_array()?.last()?;
    Some(format!(
        "{}-{}",
        key["generation"],
        key["hash"].as_str()?.escape_debug()
    ))
}

/// Fails with exit code 3 if a complete backup lacks data.
pub(super) fn check_whole(place: &str, loss: Option<BackupLoss>) -> Outcome {
    match loss.filter(|loss| loss.total() > 0) {
        Some(loss) => {
            let observed = format!("{place} lacks data ({loss})");
            Err(Failure::new(&storage::BACKUP_LACKS_DATA, observed).exit(Exit::Unhealthy))
        }
        None => Ok(Exit::Done),
    }
}

/// Prints a manifest as a document, or a summary of it.
fn show(terminal: &Terminal, global: &Global, headline: &str, manifest: &Value) -> Outcome<()> {
    if global.output.is_document() {
        return write_document(terminal, global.output, manifest);
    }
    let number = |field: &str| manifest[field].as_u64().unwrap_or(0);
    let text = |value: &Value| value.as_str().unwrap_or_default().escape_debug().to_string();
    let point = jiff::Timestamp::from_millisecond(number("pointUnixMs").cast_signed()).unwrap_or_default();
    let rows = count(number("rows"));
    let attachments = count(number("attachments"));
    terminal.result(headline);
    for (label, value) in [
        ("Cluster", text(&manifest["cluster"])),
        ("Point in time", point.to_string()),
        (
            "Contents",
            format!(
                "{rows} rows, {attachments} attachments, {}",
                bytes(number("bytes"))
            ),
        ),
        ("Write pause", format!("{} ms", number("writePauseMs"))),
        ("Storage key", key_id(manifest).unwrap_or_default()),
    ] {
        terminal.result(format!("  {label:<15}{value}"));
    }
    if manifest["index"]["shared"] == true {
        let written = bytes(number("writtenBytes"));
        terminal.result(format!(
            "  {:<15}{written} added to .shared, which a restore needs",
            "Incremental"
        ));
    }
    for (field, reason) in [
        (
            "damagedObjects",
            "were damaged or missing; earlier backups still need them",
        ),
        ("expiredObjects", "had reached backup.reuse_days_max"),
    ] {
        if let Some(objects @ 1..) = manifest["reuse"][field].as_u64() {
            terminal.result(format!(
                "  {:<15}{} objects that {reason}",
                "Replaced",
                count(objects)
            ));
        }
    }
    let loss = loss(manifest);
    let lost = loss.map_or(0, |loss| loss.lost_attachments.cast_unsigned());
    if let left_out @ 1.. = number("attachmentsMissing").saturating_sub(lost) {
        let (label, reason) = match loss {
            Some(_) => ("Left out", "deleted during the backup"),
            None => (
                "Missing",
                "deleted during the backup or lost; verify it with the storage key",
            ),
        };
        terminal.result(format!("  {label:<15}{} attachments ({reason})", count(left_out)));
    }
    if let Some(loss) = loss.filter(|loss| loss.total() > 0) {
        terminal.result(format!("  {:<15}{loss}", "Lacks"));
    }
    Ok(())
}
