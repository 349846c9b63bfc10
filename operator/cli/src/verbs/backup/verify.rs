//! `tim backup verify`.

use super::node::Node;
use super::recovery::{read_text, recover};
use super::{check_whole, key_id, loss, show};
use crate::arguments::{Global, VerifyArguments};
use crate::failure::{Failure, Outcome};
use crate::target::{KubernetesTarget, means_kubernetes};
use crate::terminal::Terminal;
use serde_json::Value;
use tim_catalogue::storage;
use tim_federation::KeyFile;

const KEY_VARIABLE: &str = "TIM_TRUST__STORAGE_KEY_FILE";

#[tim_macros::boxed]
pub(super) async fn run(
    terminal: &Terminal,
    global: &Global,
    kubectl_plugin: bool,
    arguments: &VerifyArguments,
) -> Outcome {
    let place = &arguments.place;
    let recorded = match &arguments.cluster {
        Some(cluster) if means_kubernetes(global, kubectl_plugin) => {
            let target = KubernetesTarget::open(global).await?;
            // A wrong name must not show only after the download.
            target.cluster(cluster).await?;
            Some((target, cluster))
        }
        Some(_) => return Err(Failure::usage("--cluster applies only on Kubernetes")),
        None => None,
    };
    let mut node = Node::new(terminal, "verify-backup", ("--from", place), &arguments.s3)?;
    let verdict = if let Some(file) = &arguments.storage_key_file {
        node.command.env(KEY_VARIABLE, file);
        "intact, and the storage key opens it"
    } else if let Some(file) = &arguments.recovery_key_file {
        let recovered = recover(terminal, global, (place, &arguments.s3), file).await?;
        node.pass_as_file(KEY_VARIABLE, &recovered.files.storage)?;
        "intact, and the recovery key opens it"
    } else {
        node.command.arg("--without-key");
        "all checksums match; add --recovery-key-file or --storage-key-file to check the key too"
    };
    let manifest = node.run(terminal, global).await?;
    let outcome = check_whole(place, loss(&manifest));
    let verdict = if outcome.is_ok() {
        verdict
    } else {
        "can be restored, but lacks data"
    };
    show(terminal, global, &format!("{place}: {verdict}"), &manifest)?;
    if let Some((target, cluster)) = recorded {
        check_federation_key(arguments, &manifest)?;
        let key = key_id(&manifest).unwrap_or_default();
        target.record_saved_key(cluster, &key).await?;
        terminal.message(format!(
            "Recorded in TimCluster {cluster} that you have storage key {key}. Repeat this after a rotation."
        ));
    }
    outcome
}

/// Fails unless the administrator has the key of a backup whose cluster federates.
fn check_federation_key(arguments: &VerifyArguments, manifest: &Value) -> Outcome<()> {
    let Some(needed) = manifest["federationId"].as_str() else {
        return Ok(());
    };
    let text = arguments
        .federation_key_file
        .as_deref()
        .map(read_text)
        .transpose()?;
    let file = text.and_then(|text| KeyFile::parse(&text).ok());
    if file.is_some_and(|file| file.cluster().to_string() == needed) {
        return Ok(());
    }
    let observed = format!("{} also needs the federation key of {needed}", arguments.place);
    Err(Failure::new(&storage::BACKUP_KEY_MISSING, observed)
        .remedy("name your copy of cluster.key with --federation-key-file"))
}
