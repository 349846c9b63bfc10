//! `tim backup create-key` and `tim backup recover-keys`. The private recovery key never leaves this machine.

use super::node::Node;
use crate::arguments::{CreateKeyArguments, Global, RecoverKeysArguments, S3Options};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::{KubernetesTarget, LocalTarget, find_cluster, means_kubernetes, shown_path};
use crate::terminal::Terminal;
use std::path::{Path, PathBuf};
use tim_backup_format::{KeyFiles, Manifest, RecoveryKey, RecoveryPublicKey};
use tim_catalogue::{command_line, configuration};
use tim_local::file::{Readers, read_optional, write_atomically};
use tim_plan::trust::{FEDERATION_KEY_FILE, RECOVERY_KEY_FILE, STORAGE_KEY_FILE};
use tim_plan::{SecretKind, names};

/// Where a cluster's key files are.
enum Keys {
    Secrets(Box<KubernetesTarget>, String),
    Directory(PathBuf),
}

fn secret_of(cluster: &str, file: &str) -> String {
    match file {
        STORAGE_KEY_FILE => names::secret(cluster, SecretKind::Storage),
        FEDERATION_KEY_FILE => names::secret(cluster, SecretKind::Federation),
        _ => names::recovery_secret(cluster),
    }
}

impl Keys {
    fn shown(&self, file: &str) -> String {
        match self {
            Self::Secrets(_, cluster) => format!("Secret {}", secret_of(cluster, file)),
            Self::Directory(directory) => shown_path(&directory.join(file)),
        }
    }

    #[tim_macros::boxed]
    async fn read(&self, file: &str) -> Outcome<Option<String>> {
        let bytes = match self {
            Self::Secrets(target, cluster) => target.read_key(&secret_of(cluster, file), file).await?,
            Self::Directory(directory) => {
                read_optional(&directory.join(file)).map_err(|error| Failure::unexpected(&error))?
            }
        };
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    #[tim_macros::boxed]
    async fn write(&self, file: &str, content: &str, may_replace: bool) -> Outcome<()> {
        match self {
            Self::Secrets(target, cluster) => {
                let secret = secret_of(cluster, file);
                target
                    .write_key(cluster, (&secret, file), content, may_replace)
                    .await
            }
            Self::Directory(directory) => write_secret(&directory.join(file), content),
        }
    }
}

pub(super) fn write_secret(path: &Path, content: &str) -> Outcome<()> {
    write_atomically(path, content.as_bytes(), Readers::Owner).map_err(|error| Failure::unexpected(&error))
}

pub(super) fn read_text(file: &Path) -> Outcome<String> {
    tim_config::text::read(file).map_err(|error| {
        let observed = format!("{}: {error}", file.display());
        Failure::new(&configuration::UNREADABLE_FILE, observed).exit(Exit::Usage)
    })
}

fn does_not_fit(observed: String) -> Failure {
    Failure::new(&command_line::RECOVERY_KEY_DOES_NOT_FIT, observed)
}

fn read_private(file: &Path) -> Outcome<RecoveryKey> {
    RecoveryKey::parse(&read_text(file)?)
        .ok_or_else(|| does_not_fit(format!("{} is not a private recovery key", file.display())))
}

fn public_of(key: &RecoveryKey) -> Outcome<RecoveryPublicKey> {
    key.public_key().map_err(|error| Failure::unexpected(&error))
}

/// Gives a cluster a recovery key. An existing file is used as it is, so the command can be repeated.
#[tim_macros::boxed]
pub(super) async fn create_key(
    terminal: &Terminal,
    global: &Global,
    kubectl_plugin: bool,
    arguments: &CreateKeyArguments,
) -> Outcome {
    let keys = if means_kubernetes(global, kubectl_plugin) {
        let target = KubernetesTarget::open(global).await?;
        let cluster = match &arguments.cluster {
            Some(name) => name.clone(),
            None => find_cluster(&target, None).await?,
        };
        Keys::Secrets(Box::new(target), cluster)
    } else {
        let target = LocalTarget::open(global)?;
        let name = find_cluster(&target, arguments.cluster.as_deref()).await?;
        let file = target.directory().cluster(&name).recovery_key();
        Keys::Directory(file.with_file_name(""))
    };
    let file = &arguments.recovery_key_file;
    let is_new = !file.exists();
    let key = if is_new {
        RecoveryKey::new(rand::random())
    } else {
        read_private(file)?
    };
    let public = public_of(&key)?;
    let shown = keys.shown(RECOVERY_KEY_FILE);
    let present = keys.read(RECOVERY_KEY_FILE).await?;
    let is_other = |text: &String| RecoveryPublicKey::parse(text) != Some(public);
    if present.as_ref().is_some_and(is_other) && !arguments.replace {
        let failure = Failure::new(
            &command_line::OTHER_KEY_EXISTS,
            format!("{shown} has another recovery key"),
        );
        return Err(failure
            .remedy("add --replace, and keep the old file as long as the backups that it opens")
            .exit(Exit::Refused));
    }
    // First, so that no backup is encrypted to a key that nobody has.
    if is_new {
        write_secret(file, &key.to_text())?;
    }
    keys.write(RECOVERY_KEY_FILE, &format!("{public}\n"), present.is_some())
        .await?;
    terminal.result(format!("{shown} has the recovery key {}", public.fingerprint()));
    terminal.message(format!(
        "{} opens every backup from now on. Keep it apart from the cluster and the backups, and take a backup.",
        file.display()
    ));
    Ok(Exit::Done)
}

/// The keys in a backup.
pub(super) struct Recovered {
    pub(super) files: KeyFiles,
    pub(super) public: RecoveryPublicKey,
    place: String,
}

/// Decrypts the keys of the newest backup at `place`, or directly below it, that the recovery key opens.
#[tim_macros::boxed]
pub(super) async fn recover(
    terminal: &Terminal,
    global: &Global,
    (place, s3): (&str, &S3Options),
    file: &Path,
) -> Outcome<Recovered> {
    let key = read_private(file)?;
    let public = public_of(&key)?;
    let node = Node::new(terminal, "list-backups", ("--from", place), s3)?;
    let listed = node.run(terminal, global).await?;
    let mut opened = Vec::new();
    for entry in listed.as_array().into_iter().flatten() {
        if let Ok(manifest) = serde_json::from_value::<Manifest>(entry["manifest"].clone())
            && let Some(encrypted) = &manifest.recovery
            && let Ok(files) = key.decrypt(encrypted, &manifest.id)
        {
            let place = entry["place"].as_str().unwrap_or_default().to_owned();
            opened.push((manifest, Recovered { files, public, place }));
        }
    }
    opened.sort_by_key(|(manifest, _)| manifest.point_unix_ms);
    let Some((newest, recovered)) = opened.pop() else {
        let fingerprint = public.fingerprint();
        return Err(does_not_fit(format!(
            "the recovery key {fingerprint} opens no backup at {place}"
        )));
    };
    if opened
        .iter()
        .any(|(other, _)| other.key_check != newest.key_check)
    {
        let failure = Failure::usage(format!("{place} has backups of several clusters"));
        return Err(failure.remedy("name one backup; tim backup list shows them"));
    }
    Ok(recovered)
}

/// Returns whether an existing file can take the place of a recovered one, as after a later rotation.
fn continues(file: &str, present: &str, recovered: &str) -> bool {
    let lines = match file {
        STORAGE_KEY_FILE => usize::MAX,
        // The identity key.
        FEDERATION_KEY_FILE => 1,
        _ => 0,
    };
    let needed = Vec::from_iter(recovered.split_whitespace().take(lines));
    Vec::from_iter(present.split_whitespace()).starts_with(&needed)
}

/// Recreates a cluster's keys. It replaces none, and writes nothing if one is in the way.
#[tim_macros::boxed]
pub(super) async fn recover_keys(
    terminal: &Terminal,
    global: &Global,
    kubectl_plugin: bool,
    arguments: &RecoverKeysArguments,
) -> Outcome {
    let keys = match (&arguments.to, &arguments.cluster) {
        (Some(directory), _) => Keys::Directory(directory.clone()),
        (None, Some(cluster)) if means_kubernetes(global, kubectl_plugin) => {
            Keys::Secrets(Box::new(KubernetesTarget::open(global).await?), cluster.clone())
        }
        (None, _) => {
            return Err(Failure::usage("the keys need a place")
                .remedy("add --cluster NAME and --namespace for Secrets, or --to DIRECTORY for files"));
        }
    };
    let source = (arguments.place.as_str(), &arguments.s3);
    let recovered = recover(terminal, global, source, &arguments.recovery_key_file).await?;
    let public = format!("{}\n", recovered.public);
    let mut wanted = vec![
        (STORAGE_KEY_FILE, &recovered.files.storage),
        (RECOVERY_KEY_FILE, &public),
    ];
    if let Some(key) = &recovered.files.federation {
        wanted.push((FEDERATION_KEY_FILE, key));
    }
    let mut missing = Vec::new();
    for (file, content) in wanted {
        match keys.read(file).await? {
            None => missing.push((file, content)),
            Some(present) if continues(file, &present, content) => {
                terminal.result(format!("{} exists", keys.shown(file)));
            }
            Some(_) => {
                let observed = format!("{} lacks a key of {}", keys.shown(file), recovered.place);
                return Err(Failure::new(&command_line::OTHER_KEY_EXISTS, observed).exit(Exit::Refused));
            }
        }
    }
    for (file, content) in missing {
        keys.write(file, content, false).await?;
        terminal.result(format!("{} recovered from {}", keys.shown(file), recovered.place));
    }
    Ok(Exit::Done)
}
