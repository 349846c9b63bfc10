//! `tim backup` and `tim restore`. For a local cluster, a `tim-node` process does the work, with the cluster's configuration.

mod node;
mod restore;

pub(super) use restore::check_finished as check_restore_finished;
pub use restore::run as restore;

use crate::arguments::{BackupAction, BackupArguments, Global, S3Options, VerifyArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::quantity::{bytes, count};
use crate::target::{LocalTarget, Target as _, find_cluster, means_kubernetes, shown_path};
use crate::terminal::Terminal;
use node::Node;
use serde_json::Value;

/// Takes or verifies a backup.
///
/// # Errors
/// The cluster does not exist, or `tim-node` reports a failure.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    kubectl_plugin: bool,
    arguments: &BackupArguments,
) -> Outcome {
    if let Some(BackupAction::Verify(arguments)) = &arguments.action {
        return verify(terminal, global, arguments).await;
    }
    if means_kubernetes(global, kubectl_plugin) {
        if arguments.s3 != S3Options::default() || global.output.is_document() {
            let failure = Failure::usage("the --s3 options and --output apply only to local clusters");
            return Err(failure.remedy("set spec.backup.s3, and read the result with kubectl get timbackups"));
        }
        return Box::pin(super::backup_kubernetes::run(
            terminal,
            global,
            arguments.cluster.as_deref(),
        ))
        .await;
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
    node.configure(target.directory(), &cluster)?;
    let manifest = node.run(terminal, global).await?;
    show(
        terminal,
        global,
        &format!("{name}: backed up to {place}"),
        &manifest,
    )?;
    let key = shown_path(&target.directory().cluster(&name).storage_key());
    terminal.message(format!(
        "A restore needs {key}, which is not in the backup. Keep a copy in a separate place."
    ));
    if cluster.spec.federation.is_some() {
        let key = shown_path(&target.directory().cluster(&name).federation_key());
        terminal.message(format!("It also needs {key}."));
    }
    Ok(Exit::Done)
}

async fn verify(terminal: &Terminal, global: &Global, arguments: &VerifyArguments) -> Outcome {
    let place = &arguments.place;
    let mut node = Node::new(terminal, "verify-backup", ("--from", place), &arguments.s3)?;
    let headline = match &arguments.storage_key_file {
        Some(file) => {
            node.command.env("TIM_TRUST__STORAGE_KEY_FILE", file);
            format!("{place}: intact, and the storage key opens it")
        }
        None => {
            node.command.arg("--without-key");
            format!("{place}: all checksums match; add --storage-key-file to check the key too")
        }
    };
    let manifest = node.run(terminal, global).await?;
    show(terminal, global, &headline, &manifest)?;
    Ok(Exit::Done)
}

/// Prints a manifest as a document, or a summary of it.
fn show(terminal: &Terminal, global: &Global, headline: &str, manifest: &Value) -> Outcome<()> {
    if global.output.is_document() {
        return write_document(terminal, global.output, manifest);
    }
    let number = |field: &str| manifest[field].as_u64().unwrap_or(0);
    let text = |value: &Value| value.as_str().unwrap_or_default().escape_debug().to_string();
    let point = jiff::Timestamp::from_millisecond(number("pointUnixMs").cast_signed()).unwrap_or_default();
    let key = manifest["keys"]
        .as_array()
        .and_then(|keys| keys.last())
        .unwrap_or(&Value::Null);
    let (rows, attachments) = (count(number("rows")), count(number("attachments")));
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
        (
            "Storage key",
            format!("{}-{}", key["generation"], text(&key["hash"])),
        ),
    ] {
        terminal.result(format!("  {label:<15}{value}"));
    }
    if let missing @ 1.. = number("attachmentsMissing") {
        let reason = "deleted during the backup, or lost from the attachment store";
        terminal.result(format!(
            "  {:<15}{} attachments ({reason})",
            "Missing",
            count(missing)
        ));
    }
    Ok(())
}
