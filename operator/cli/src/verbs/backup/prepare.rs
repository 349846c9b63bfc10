//! `tim prepare`: creates the Secrets that a manifest names, and keeps their keys in files. It can be
//! repeated, and never replaces a key.

use super::recovery::{create_key, read_text, write_secret};
use crate::arguments::{CreateKeyArguments, Global, PrepareArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::{KubernetesTarget, Target as _, only_kubernetes};
use crate::terminal::Terminal;
use crate::verbs::up::source_failure;
use kube::ResourceExt as _;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use tim_catalogue::{command_line, configuration};
use tim_crds::TimCluster;
use tim_crds::cluster::StorageKeySecret;
use tim_crds::document::{self, Object};
use tim_plan::names;
use tim_plan::provided_key::check_continues;
use tim_plan::trust::{RECOVERY_KEY_FILE, STORAGE_KEY_FILE, count_storage_keys, new_storage_key};

/// The file with the private recovery key.
const PRIVATE_RECOVERY_KEY_FILE: &str = "recovery.key";

/// Creates the Secrets.
///
/// # Errors
/// The manifest is invalid, the bucket's access keys are missing, or a file and its Secret have different
/// keys.
#[tim_macros::boxed]
pub async fn run(terminal: &Terminal, global: &Global, arguments: &PrepareArguments) -> Outcome {
    let cluster = read_manifest(&arguments.file)?;
    let name = cluster.name_any();
    let mut global = global.clone();
    if let Some(own) = cluster.namespace() {
        if global.namespace.as_ref().is_some_and(|given| *given != own) {
            let failure = Failure::usage(format!("the manifest names the namespace {own}"));
            return Err(failure.remedy("omit --namespace, or correct the manifest"));
        }
        global.namespace = Some(own);
    }
    let target = only_kubernetes(&global, global.is_plugin, "prepare").await?;
    // First, so that a forgotten option leaves nothing behind.
    bucket_secret(terminal, &target, &cluster, arguments).await?;
    let directory = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&arguments.keys);
    directory.map_err(|error| invalid(&arguments.keys, &format!("cannot be created: {error}")))?;
    if let Some(reference) = &cluster.spec.storage_key_secret_ref {
        let file = arguments.keys.join(STORAGE_KEY_FILE);
        storage_key(terminal, &target, &cluster, reference, &file).await?;
    }
    let recovery_key_file = arguments.keys.join(PRIVATE_RECOVERY_KEY_FILE);
    let secret = names::recovery_secret(&name);
    if !recovery_key_file.exists() && target.read_key(&secret, RECOVERY_KEY_FILE).await?.is_some() {
        let shown = recovery_key_file.display();
        terminal.result(format!(
            "Secret {secret} exists, but its private key is not in {shown}"
        ));
        return Ok(Exit::Done);
    }
    let recovery = CreateKeyArguments {
        cluster: Some(name),
        recovery_key_file,
        replace: false,
    };
    let created = create_key(terminal, &global, global.is_plugin, &recovery).await;
    created.map_err(|failure| {
        if failure.code() == command_line::OTHER_KEY_EXISTS.code {
            return failure.remedy("name the cluster's own directory in --keys");
        }
        failure
    })
}

fn read_manifest(file: &Path) -> Outcome<Box<TimCluster>> {
    let shown = file.display().to_string();
    let documents =
        document::read(&shown, &read_text(file)?).map_err(|problems| source_failure(problems.into()))?;
    let mut clusters = Vec::new();
    for found in documents.objects {
        if let Object::Cluster(cluster) = found.object {
            clusters.push(cluster);
        }
    }
    let count = clusters.len();
    match clusters.pop() {
        Some(cluster) if count == 1 => Ok(cluster),
        _ => {
            let failure = Failure::new(
                &command_line::NOT_ONE_CLUSTER,
                format!("{shown} has {count} TimClusters"),
            );
            Err(failure
                .remedy("name a manifest with one TimCluster")
                .exit(Exit::Usage))
        }
    }
}

/// Writes the access keys of `spec.objectStorage`. They encrypt nothing, so given ones replace the present.
#[tim_macros::boxed]
async fn bucket_secret(
    terminal: &Terminal,
    target: &KubernetesTarget,
    cluster: &TimCluster,
    arguments: &PrepareArguments,
) -> Outcome<()> {
    let bucket = cluster.spec.object_storage.as_ref();
    let reference = bucket.and_then(|bucket| bucket.credentials_secret_ref.as_ref());
    let files = (
        &arguments.s3_access_key_id_file,
        &arguments.s3_secret_access_key_file,
    );
    let Some(reference) = reference else {
        if files.0.is_some() {
            return Err(Failure::usage(
                "the --s3 options need spec.objectStorage.credentialsSecretRef",
            ));
        }
        return Ok(());
    };
    let secret = reference.name.as_str();
    let keys = [&reference.access_key_id_key, &reference.secret_access_key_key];
    let (Some(id_file), Some(secret_file)) = files else {
        for key in keys {
            let present = target.read_key(secret, key).await?;
            if present.is_none_or(|value| value.is_empty()) {
                let failure = Failure::usage(format!("Secret {secret} of spec.objectStorage lacks {key}"));
                return Err(failure.remedy("add --s3-access-key-id-file and --s3-secret-access-key-file"));
            }
        }
        terminal.result(format!("Secret {secret} exists"));
        return Ok(());
    };
    let values = [read_access_key(id_file)?, read_access_key(secret_file)?];
    let name = cluster.name_any();
    for (key, value) in keys.into_iter().zip(values) {
        target
            .write_key(&name, (secret, key.as_str()), &value, true)
            .await?;
    }
    terminal.result(format!("Secret {secret} has the bucket's access keys"));
    Ok(())
}

fn read_access_key(file: &Path) -> Outcome<String> {
    let text = read_text(file)?;
    let words: Vec<&str> = text.split_whitespace().collect();
    match words.as_slice() {
        [key] => Ok((*key).to_owned()),
        _ => Err(invalid(file, "must contain one access key and nothing else")),
    }
}

fn invalid(file: &Path, reason: &str) -> Failure {
    Failure::new(
        &configuration::INVALID_VALUE,
        format!("{} {reason}", file.display()),
    )
    .exit(Exit::Usage)
}

/// Creates whichever of the file and the Secret is missing.
#[tim_macros::boxed]
async fn storage_key(
    terminal: &Terminal,
    target: &KubernetesTarget,
    cluster: &TimCluster,
    reference: &StorageKeySecret,
    file: &Path,
) -> Outcome<()> {
    let secret = reference.name.as_str();
    let shown = file.display().to_string();
    let present = target.read_key(secret, &reference.key).await?;
    let present = present.filter(|ring| !ring.is_empty());
    if present
        .as_ref()
        .is_some_and(|ring| count_storage_keys(ring).is_none())
    {
        let observed = format!(
            "Secret {secret} has a {} that is not 32 bytes in base64",
            reference.key
        );
        return Err(Failure::new(&command_line::OTHER_KEY_EXISTS, observed).exit(Exit::Refused));
    }
    // The file comes first, so that nothing is encrypted with a key that only Kubernetes has.
    if !file.exists() {
        if let Some(ring) = &present {
            write_secret(file, &String::from_utf8_lossy(ring))?;
        } else if has_data(target, cluster).await? {
            let observed = format!("{shown} does not exist, and a new key would not open the cluster's data");
            return Err(Failure::new(&command_line::SAVED_KEY_MISSING, observed).exit(Exit::Refused));
        } else {
            let key = new_storage_key().map_err(|error| Failure::unexpected(&error))?;
            write_secret(file, key.as_str())?;
        }
    }
    let saved = read_text(file)?;
    if count_storage_keys(saved.as_bytes()).is_none() {
        return Err(invalid(
            file,
            "is not a storage key: each line must be 32 bytes in base64",
        ));
    }
    match present {
        // After a rotation, the Secret has further keys.
        Some(ring) if check_continues(reference, &ring, saved.as_bytes()).is_ok() => {}
        Some(_) => {
            let failure = Failure::new(
                &command_line::OTHER_KEY_EXISTS,
                format!("Secret {secret} lacks a key of {shown}"),
            );
            return Err(failure.exit(Exit::Refused));
        }
        None => {
            let place = (secret, reference.key.as_str());
            target.write_key(&cluster.name_any(), place, &saved, true).await?;
        }
    }
    terminal.result(format!("Secret {secret} has the storage key of {shown}"));
    Ok(())
}

/// Returns whether the cluster is about to be restored, or has already run.
#[tim_macros::boxed]
async fn has_data(target: &KubernetesTarget, cluster: &TimCluster) -> Outcome<bool> {
    if cluster.spec.restore.is_some() {
        return Ok(true);
    }
    let name = cluster.name_any();
    if !target.clusters().await?.contains(&name) {
        return Ok(false);
    }
    let live = target.stored_cluster(&name).await?;
    Ok(live.status.is_some_and(|status| status.partitions.is_some()))
}
